/** Encodes a batch the way a real proposal is encoded, and applies the leader's checks to it. */
import type { StoreCommandVersion, Transaction, TransactionBatchItem } from '#src/base/store/command.ts';
import type { ByteArena } from '#src/consensus/store/bytes.ts';
import {
  assembleBatchItem,
  checkEncodedBatchItem,
  checkTransactions,
  commandVersionNeeded,
  encodeTransactions,
  joinBatchItems,
} from '#src/consensus/store/codec.ts';
import { assertEqualToModel, assertGuarantee } from '../../modelled.ts';

const RULE = 'Encoding';

const usesLeases = ({ conditions, operations }: Transaction): boolean =>
  [...conditions, ...operations].some((part) => 'lease' in part);

function throws(act: () => void): boolean {
  try {
    act();
    return false;
  } catch {
    // The leader rejects a proposal if its check throws any error.
    return true;
  }
}

export function encodeAndCheckBatch(items: readonly TransactionBatchItem[], arena: ByteArena): Uint8Array {
  const versionOf = (transactions: Transaction[]): StoreCommandVersion => (transactions.some(usesLeases) ? 2 : 1);
  const encoded = items.map(({ session, sequence, transactions }) => {
    const version = versionOf(transactions);
    assertEqualToModel(RULE, 'the version of a proposal', {
      found: commandVersionNeeded(transactions),
      wanted: version,
    });
    const bodies = transactions.map((one) => encodeTransactions([one], arena));
    if (version === 1)
      assertEqualToModel(RULE, 'the number of operations', {
        found: bodies.map((body) => checkTransactions(body, 1)),
        wanted: transactions.map(({ operations }) => operations.length),
      });
    const item = assembleBatchItem({ session, sequence, count: transactions.length, bodies });
    checkEncodedBatchItem(item, version);
    assertGuarantee(
      version === 1 || throws(() => checkEncodedBatchItem(item, 1)),
      RULE,
      'a proposal with leases passes as version 1',
    );
    assertGuarantee(
      sequence % 8 > 0 || throws(() => checkEncodedBatchItem(item.subarray(0, -1), version)),
      RULE,
      'a cut proposal passes',
    );
    return item;
  });
  return joinBatchItems(encoded, versionOf(items.flatMap(({ transactions }) => transactions)));
}
