/**
 * Encodes and decodes transactions, with their conditions and operations. Bytes from other members can be validated
 * without creating objects.
 */
import { assert, assertUnreachable } from '#src/base/errors.ts';
import type { ByteReader, ByteWriter } from './bytes.ts';
import type {
  StoreCommandVersion,
  StoreOperation,
  Transaction,
  TransactionCondition,
} from '#src/base/store/command.ts';

const CONDITION_CODES = { modRevision: 1, exists: 2, absent: 3, entryTerm: 4, leaseRenewed: 5 } as const;

const OPERATION_CODES = {
  put: 1,
  delete: 2,
  deleteRange: 3,
  addBounded: 4,
  putLeased: 5,
  grantLease: 6,
  keepAlive: 7,
  revokeLease: 8,
} as const;

/** The highest operation code of command version 1. Higher codes belong to version 2. */
const OPERATION_CODE_MAX_1 = 4;

const CONDITION_CODE_MAX_1 = 4;

export function writeTransaction(writer: ByteWriter, transaction: Transaction): void {
  writer.varint(transaction.conditions.length);
  for (const condition of transaction.conditions) writeCondition(writer, condition);
  writer.varint(transaction.operations.length);
  for (const operation of transaction.operations) writeOperation(writer, operation);
}

function writeCondition(writer: ByteWriter, condition: TransactionCondition): void {
  writer.byte(CONDITION_CODES[condition.type]);
  if (condition.type === 'entryTerm') {
    writer.varint(condition.term);
    return;
  }
  if (condition.type === 'leaseRenewed') {
    writer.string(condition.lease);
    writer.varint(condition.index);
    return;
  }
  writer.string(condition.key);
  if (condition.type === 'modRevision') writer.varint(condition.revision);
}

function writeOperation(writer: ByteWriter, operation: StoreOperation): void {
  const leased = operation.type === 'put' && operation.lease !== undefined;
  writer.byte(leased ? OPERATION_CODES.putLeased : OPERATION_CODES[operation.type]);
  switch (operation.type) {
    case 'put':
      writer.string(operation.key);
      writer.bytes(operation.head);
      writer.bytes(operation.tail);
      if (operation.lease !== undefined) writer.string(operation.lease);
      return;
    case 'delete':
      writer.string(operation.key);
      return;
    case 'deleteRange':
      writer.string(operation.from);
      writer.string(operation.to);
      writer.varint(operation.limit);
      return;
    case 'addBounded':
      writer.string(operation.key);
      writer.signed(operation.delta);
      writer.varint(operation.max);
      return;
    case 'grantLease':
      writer.string(operation.lease);
      writer.varint(operation.ttlMs);
      return;
    case 'keepAlive':
    case 'revokeLease':
      writer.string(operation.lease);
      return;
    default:
      assertUnreachable(operation);
  }
}

export function readTransaction(reader: ByteReader, version: StoreCommandVersion): Transaction {
  // Start with a one-element array: most transactions have one condition and one operation, and an array that grows
  // from empty allocates seventeen slots.
  let left = reader.varint();
  const conditions = left === 0 ? [] : [readCondition(reader, version)];
  while (--left > 0) conditions.push(readCondition(reader, version));
  left = reader.varint();
  const operations = left === 0 ? [] : [readOperation(reader, version)];
  while (--left > 0) operations.push(readOperation(reader, version));
  return { conditions, operations };
}

function readCondition(reader: ByteReader, version: StoreCommandVersion): TransactionCondition {
  const code = reader.byte();
  assert(version > 1 || code <= CONDITION_CODE_MAX_1, 'condition type % in a log entry of version %', code, version);
  switch (code) {
    case CONDITION_CODES.modRevision:
      return { type: 'modRevision', key: reader.string(), revision: reader.varint() };
    case CONDITION_CODES.exists:
      return { type: 'exists', key: reader.string() };
    case CONDITION_CODES.absent:
      return { type: 'absent', key: reader.string() };
    case CONDITION_CODES.entryTerm:
      return { type: 'entryTerm', term: reader.varint() };
    case CONDITION_CODES.leaseRenewed:
      return { type: 'leaseRenewed', lease: reader.string(), index: reader.varint() };
    default:
      assert(false, `log entry has condition type ${code}, unknown to this release`);
  }
}

/** Skips transactions without decoding them, and returns their number of operations. */
export function skipTransactions(reader: ByteReader, count: number, version: StoreCommandVersion): number {
  let passed = 0;
  for (let left = count; left > 0; left--) {
    for (let conditions = reader.varint(); conditions > 0; conditions--) skipCondition(reader, version);
    for (let operations = reader.varint(); operations > 0; operations--, passed++) skipOperation(reader, version);
  }
  return passed;
}

function skipCondition(reader: ByteReader, version: StoreCommandVersion): void {
  const code = reader.byte();
  const last = version > 1 ? CONDITION_CODES.leaseRenewed : CONDITION_CODE_MAX_1;
  assert(
    code >= CONDITION_CODES.modRevision && code <= last,
    'condition type % is unknown in version %',
    code,
    version,
  );
  if (code !== CONDITION_CODES.entryTerm) reader.skip(reader.varint());
  if (code !== CONDITION_CODES.exists && code !== CONDITION_CODES.absent) reader.varint();
}

function skipOperation(reader: ByteReader, version: StoreCommandVersion): void {
  const code = reader.byte();
  const last = version > 1 ? OPERATION_CODES.revokeLease : OPERATION_CODE_MAX_1;
  assert(code >= OPERATION_CODES.put && code <= last, 'operation type % is unknown in version %', code, version);
  // This field is a key or a lease.
  reader.skip(reader.varint());
  switch (code) {
    case OPERATION_CODES.put:
    case OPERATION_CODES.putLeased:
      reader.skip(reader.varint());
      reader.skip(reader.varint());
      if (code === OPERATION_CODES.putLeased) reader.skip(reader.varint());
      return;
    case OPERATION_CODES.deleteRange:
      reader.skip(reader.varint());
      reader.varint();
      return;
    case OPERATION_CODES.addBounded:
      reader.signed();
      reader.varint();
      return;
    case OPERATION_CODES.grantLease:
      reader.varint();
      return;
    default:
  }
}

function readOperation(reader: ByteReader, version: StoreCommandVersion): StoreOperation {
  const code = reader.byte();
  assert(version > 1 || code <= OPERATION_CODE_MAX_1, 'operation type % in a log entry of version %', code, version);
  switch (code) {
    case OPERATION_CODES.put:
      return { type: 'put', key: reader.string(), head: reader.bytes(), tail: reader.bytes() };
    case OPERATION_CODES.delete:
      return { type: 'delete', key: reader.string() };
    case OPERATION_CODES.deleteRange:
      return { type: 'deleteRange', from: reader.string(), to: reader.string(), limit: reader.varint() };
    case OPERATION_CODES.addBounded:
      return { type: 'addBounded', key: reader.string(), delta: reader.signed(), max: reader.varint() };
    case OPERATION_CODES.putLeased: {
      const key = reader.string();
      const head = reader.bytes();
      const tail = reader.bytes();
      return { type: 'put', key, head, tail, lease: reader.string() };
    }
    case OPERATION_CODES.grantLease:
      return { type: 'grantLease', lease: reader.string(), ttlMs: reader.varint() };
    case OPERATION_CODES.keepAlive:
      return { type: 'keepAlive', lease: reader.string() };
    case OPERATION_CODES.revokeLease:
      return { type: 'revokeLease', lease: reader.string() };
    default:
      assert(false, `log entry has operation type ${code}, unknown to this release`);
  }
}
