/**
 * Checks that the quick validation of a proposal batch (item) accepts exactly what can be decoded, and that everything
 * decodable can be applied.
 */
import test from 'ava';
import fc, { runs } from '#test/support/fast-check.ts';
import {
  checkEncodedBatchItem,
  commandVersionNeeded,
  decodeTransactionBatchItem,
  encodeTransactionBatchItem,
  encodeStoreCommand,
} from '#src/consensus/store/codec.ts';
import type { StoreOperation, Transaction, TransactionCondition } from '#src/base/store/command.ts';
import { PROPOSER_SEQUENCE_MAX } from '#src/consensus/store/sessions.ts';
import { createStore } from '#src/consensus/store/store.ts';

const key = fc.constantFrom('', 'a', 'pods/ü', 'k'.repeat(200));
const count = fc.oneof(fc.nat(300), fc.maxSafeNat());
const value = fc.uint8Array({ maxLength: 5 });

const condition: fc.Arbitrary<TransactionCondition> = fc.oneof(
  fc.record({ type: fc.constant('modRevision'), key, revision: count }),
  fc.record({ type: fc.constantFrom('exists', 'absent'), key }),
  fc.record({ type: fc.constant('entryTerm'), term: count }),
  fc.record({ type: fc.constant('leaseRenewed'), lease: key, index: count }),
);

const operation: fc.Arbitrary<StoreOperation> = fc.oneof(
  fc.record({ type: fc.constant('put'), key, head: value, tail: value }),
  fc.record({ type: fc.constant('put'), key, head: value, tail: value, lease: key }),
  fc.record({ type: fc.constant('delete'), key }),
  fc.record({ type: fc.constant('deleteRange'), from: key, to: key, limit: count }),
  fc.record({ type: fc.constant('addBounded'), key, delta: fc.maxSafeInteger(), max: count }),
  fc.record({ type: fc.constant('grantLease'), lease: key, ttlMs: fc.oneof(count, fc.constant(5000)) }),
  fc.record({ type: fc.constantFrom('keepAlive', 'revokeLease'), lease: key }),
);

const transactions: fc.Arbitrary<Transaction[]> = fc.array(
  fc.record({ conditions: fc.array(condition, { maxLength: 3 }), operations: fc.array(operation, { maxLength: 3 }) }),
  { maxLength: 3 },
);

const succeeds = (act: () => unknown): boolean => {
  try {
    act();
    return true;
  } catch {
    return false;
  }
};

test('property: a corrupted proposal batch passes validation exactly when every replica can decode it', async (t) => {
  const change = fc.record({ at: fc.nat(), to: fc.nat(255) });
  let broken = 0;
  await fc.assert(
    fc.property(transactions, fc.array(change, { maxLength: 3 }), fc.nat(3), (list, changes, cut) => {
      const bytes = encodeTransactionBatchItem({ session: 's', sequence: 7, transactions: list });
      for (const { at, to } of changes) bytes[at % bytes.length] = to;
      const item = bytes.subarray(0, bytes.length - cut);
      for (const version of [1, 2] as const) {
        const decodes = succeeds(() => decodeTransactionBatchItem(item, version));
        const isLate = decodes && decodeTransactionBatchItem(item, version).sequence >= PROPOSER_SEQUENCE_MAX;
        t.is(
          succeeds(() => checkEncodedBatchItem(item, version)),
          decodes && !isLate,
        );
        if (!decodes) broken += 1;
      }
      if (changes.length === 0 && cut === 0) t.notThrows(() => checkEncodedBatchItem(item, commandVersionNeeded(list)));
    }),
    { numRuns: runs(2000) },
  );
  t.true(broken > runs(2000), `${broken} were broken`);
});

test('property: every decodable command can be applied, and the resulting state survives a snapshot round trip', async (t) => {
  await fc.assert(
    fc.property(fc.array(fc.tuple(transactions, fc.nat(2000)), { minLength: 1, maxLength: 12 }), (batches) => {
      const store = createStore();
      const entry = (data: Uint8Array): unknown => store.apply({ index: store.appliedIndex + 1, term: 1, data });
      entry(encodeStoreCommand({ version: 2, type: 'setVersion', to: 2 }));
      entry(encodeStoreCommand({ version: 1, type: 'openSession', session: 's' }));
      for (const [list, sequence] of batches) {
        const items = [{ session: 's', sequence, transactions: list }];
        entry(encodeStoreCommand({ version: 2, type: 'batch', items }));
        entry(encodeStoreCommand({ version: 1, type: 'compact', revision: sequence }));
      }
      const copy = createStore();
      copy.restore(store.snapshot().chunks());
      t.deepEqual([copy.stateHash(), copy.deepHash()], [store.stateHash(), store.deepHash()]);
    }),
    { numRuns: runs(500) },
  );
});
