/**
 * The binary format of a log entry: one version byte, one type byte, then the body. A replica that does not support an
 * entry's version stops, since skipping the entry would make it diverge.
 *
 *   batch       │1│1│ (u32 length, item)*       item: session, sequence, transactions
 *   openSession │1│2│ session
 *   compact     │1│3│ revision
 *   setVersion  │2│4│ to
 *   checkpoint  │2│5│ deep
 *
 * A batch has version 2 if an item has operations or conditions of version 2. Version 3 adds nothing to the entries; it
 * means that every member can read values that are stored encrypted (`ENCRYPTION_MARKER_KEY` in command.ts). Items are
 * length-prefixed, so that a leader can concatenate the proposers' encoded items without decoding them.
 */
import { KontikiError, assert, assertUnreachable } from '#src/base/errors.ts';
import { ByteReader, ByteWriter, type ByteArena } from './bytes.ts';
import type { StoreCommand, StoreCommandVersion, Transaction, TransactionBatchItem } from '#src/base/store/command.ts';
import { PROPOSER_SEQUENCE_MAX } from './sessions.ts';
import { writeTransaction, readTransaction, skipTransactions } from './transaction-codec.ts';

/** The command versions that this program can apply. */
export const STORE_COMMAND_VERSIONS: CommandVersionRange = { min: 1, max: 3 };
const BATCH = 1;
const OPEN_SESSION = 2;
const COMPACT = 3;
const SET_VERSION = 4;
const CHECKPOINT = 5;
/** The header sizes of a batch and of each item in it. */
export const BATCH_HEADER_BYTES = 2;
export const BATCH_ITEM_HEADER_BYTES = 4;

/** The command versions that a release can apply, both ends included. */
export type CommandVersionRange = { min: number; max: number };

/** Returns the lowest command version that supports everything that these transactions use. */
export function commandVersionNeeded(transactions: readonly Transaction[]): StoreCommandVersion {
  for (const { conditions, operations } of transactions) {
    for (const { type } of conditions) if (type === 'leaseRenewed') return 2;
    for (const operation of operations) {
      switch (operation.type) {
        case 'put':
          if (operation.lease !== undefined) return 2;
          break;
        case 'grantLease':
        case 'keepAlive':
        case 'revokeLease':
          return 2;
        case 'delete':
        case 'deleteRange':
        case 'addBounded':
          break;
        default:
          return assertUnreachable(operation);
      }
    }
  }
  return 1;
}

/** Encode one batch item, to be joined by `joinBatchItems`. */
export function encodeTransactionBatchItem(item: TransactionBatchItem): Uint8Array {
  const writer = new ByteWriter(sizeHint(item.transactions));
  writeItem(writer, item);
  return writer.take();
}

/**
 * Encodes transactions back to back for `assembleBatchItem`, so that their size is known before they get a sequence number.
 */
export function encodeTransactions(transactions: readonly Transaction[], arena?: ByteArena): Uint8Array {
  const hint = sizeHint(transactions);
  const writer = new ByteWriter(arena?.room(hint) ?? hint);
  for (const transaction of transactions) writeTransaction(writer, transaction);
  // Return the writer's own memory, because a copy may be large.
  const encoded = writer.view();
  arena?.keep(encoded);
  return encoded;
}

/**
 * Verifies, without decoding them, that `bytes` are `count` version 1 transactions as `encodeTransactions` writes them.
 * Returns their number of operations. Invalid bytes cause an assertion failure.
 */
export function checkTransactions(bytes: Uint8Array, count: number): number {
  const reader = new ByteReader(bytes);
  const operations = skipTransactions(reader, count, 1);
  assert(reader.remaining === 0, '% bytes follow % transactions', reader.remaining, count);
  return operations;
}

/**
 * Verifies, without decoding them, that `bytes` are a valid proposer's item for an entry of this version. Invalid bytes
 * cause an assertion failure.
 */
export function checkEncodedBatchItem(bytes: Uint8Array, version: StoreCommandVersion): void {
  const reader = new ByteReader(bytes);
  reader.skip(reader.varint());
  const sequence = reader.varint();
  assert(sequence < PROPOSER_SEQUENCE_MAX, 'sequence % is one that no proposer comes to', sequence);
  skipTransactions(reader, reader.varint(), version);
  assert(reader.remaining === 0, 'batch item has % bytes too many', reader.remaining);
}

/** Builds one batch item from outputs of `encodeTransactions`. `count` is the total number of transactions in them. */
export function assembleBatchItem(options: {
  session: string;
  sequence: number;
  count: number;
  bodies: readonly Uint8Array[];
}): Uint8Array {
  const writer = new ByteWriter(options.bodies.reduce((sum, body) => sum + body.length, 96));
  writer.string(options.session);
  writer.varint(options.sequence);
  writer.varint(options.count);
  for (const body of options.bodies) writer.raw(body);
  return writer.view();
}

/**
 * Builds the data of a batch entry from encoded items, in order. `version` is the highest version that any item needs.
 */
export function joinBatchItems(items: readonly Uint8Array[], version: StoreCommandVersion = 1): Uint8Array {
  let length = BATCH_HEADER_BYTES;
  for (const item of items) length += BATCH_ITEM_HEADER_BYTES + item.length;
  const joined = new ByteWriter(length);
  joined.byte(version);
  joined.byte(BATCH);
  for (const item of items) {
    joined.u32(item.length);
    joined.raw(item);
  }
  return joined.view();
}

export function encodeStoreCommand(command: StoreCommand): Uint8Array {
  if (command.type === 'batch') return joinBatchItems(command.items.map(encodeTransactionBatchItem), command.version);
  const writer = new ByteWriter();
  switch (command.type) {
    case 'openSession':
      writer.byte(command.version);
      writer.byte(OPEN_SESSION);
      writer.string(command.session);
      return writer.take();
    case 'compact':
      writer.byte(command.version);
      writer.byte(COMPACT);
      writer.varint(command.revision);
      return writer.take();
    case 'setVersion':
      writer.byte(command.version);
      writer.byte(SET_VERSION);
      writer.varint(command.to);
      return writer.take();
    case 'checkpoint':
      writer.byte(command.version);
      writer.byte(CHECKPOINT);
      writer.byte(command.deep ? 1 : 0);
      return writer.take();
    default:
      return assertUnreachable(command);
  }
}

/** Returns true if the entry changes the cluster's command version. */
export function isSetVersionCommand(data: Uint8Array): boolean {
  return data[0] === 2 && data[1] === SET_VERSION;
}

/** Returns true if a release that supports this version range can apply the entry. */
export function isCommandVersionSupported(data: Uint8Array, range: CommandVersionRange): boolean {
  return data[0] !== undefined && data[0] >= range.min && data[0] <= range.max;
}

function checkCommandVersion(version: number, { min, max }: CommandVersionRange): void {
  if (version >= min && version <= max) return;
  const [which, remedy] =
    version > max
      ? ['too old for this cluster: a log', 'run a newer release on this node']
      : ['too new for this log: an', 'run an older release once, until it has saved a snapshot'];
  throw new KontikiError(
    'COMMAND_VERSION',
    `this node is ${which} entry has command version ${version}, this release supports ${min} to ${max}; ${remedy}`,
    'never',
  );
}

/**
 * Decodes a log entry's command.
 * @throws COMMAND_VERSION if this release does not support its version; the replica must
 * then stop rather than skip the entry (docs/developers/raft-traps.md A3.21). An unknown command type is an assertion
 * failure.
 */
export function decodeStoreCommand(
  data: Uint8Array,
  range: CommandVersionRange = STORE_COMMAND_VERSIONS,
): StoreCommand {
  const reader = new ByteReader(data);
  const version = reader.byte() as StoreCommandVersion;
  checkCommandVersion(version, range);
  const type = reader.byte();
  switch (type) {
    case BATCH: {
      const items: TransactionBatchItem[] = [];
      while (reader.remaining > 0) {
        const length = reader.u32();
        items.push(decodeTransactionBatchItem(reader.raw(length), version));
      }
      return { version, type: 'batch', items };
    }
    case OPEN_SESSION:
      return { version: 1, type: 'openSession', session: reader.string() };
    case COMPACT:
      return { version: 1, type: 'compact', revision: reader.varint() };
    case SET_VERSION:
      return { version: 2, type: 'setVersion', to: reader.varint() };
    case CHECKPOINT:
      return { version: 2, type: 'checkpoint', deep: reader.byte() === 1 };
    default:
      assert(false, `log entry has command type ${type}, unknown to this release; run a newer release on this node`);
  }
}

export function decodeTransactionBatchItem(
  bytes: Uint8Array,
  version: StoreCommandVersion = STORE_COMMAND_VERSIONS.max as StoreCommandVersion,
): TransactionBatchItem {
  const reader = new ByteReader(bytes);
  const session = reader.string();
  const sequence = reader.varint();
  const transactions: Transaction[] = [];
  for (let left = reader.varint(); left > 0; left--) transactions.push(readTransaction(reader, version));
  assert(reader.remaining === 0, 'batch item has % bytes too many', reader.remaining);
  return { session, sequence, transactions };
}

function writeItem(writer: ByteWriter, item: TransactionBatchItem): void {
  writer.string(item.session);
  writer.varint(item.sequence);
  writer.varint(item.transactions.length);
  for (const transaction of item.transactions) writeTransaction(writer, transaction);
}

/** Estimates an item's encoded size, so that one allocation usually suffices. The writer grows if it does not. */
function sizeHint(transactions: readonly Transaction[]): number {
  let bytes = 64;
  for (const { conditions, operations } of transactions) {
    bytes += 8 + conditions.length * 80;
    for (const operation of operations) {
      bytes += 96 + (operation.type === 'put' ? operation.head.length + operation.tail.length : 0);
    }
  }
  return bytes;
}
