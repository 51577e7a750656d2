/** Reads and writes individual records of the state that the clusters of a federation share. */
import type { StoreOperation, TransactionCondition } from '#src/base/store/command.ts';
import type { StoreView } from '#src/base/store/view.ts';

export function readSimFederationRecord<T extends object>(view: StoreView, key: string): T | undefined {
  const value = view.get(key);
  if (value === undefined) return undefined;
  // The store adds the revision to each record.
  const { revision: _own, ...record } = JSON.parse(new TextDecoder().decode(value.bytes)) as { revision?: number };
  return record as T;
}

/**
 * Builds the operation that writes a record, or deletes it if `record` is undefined. The store inserts the revision
 * between head and tail.
 */
export function federationRecordWriteOp(key: string, record: object | undefined): StoreOperation {
  if (record === undefined) return { type: 'delete', key };
  const head = `${JSON.stringify(record).slice(0, -1)},"revision":`;
  return { type: 'put', key, head: new TextEncoder().encode(head), tail: new TextEncoder().encode('}') };
}

/** Builds the condition that the key has not been written since `revision`. */
export const unchangedSinceCondition = (key: string, revision: number): TransactionCondition => ({
  type: 'modRevision',
  key,
  revision,
});
