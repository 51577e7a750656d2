/** Encodes and decodes the records of a store snapshot: versions, events, sessions and leases. */
import type { StoreKey } from '#src/base/store/command.ts';
import { ByteReader, type ByteWriter } from './bytes.ts';
import { skipBatchItemOutcome } from './outcome.ts';
import type { ProposerSession } from './sessions.ts';
import { alignValueInPlace, type Slab, type SlabAllocator } from './slabs.ts';
import type { StoreState } from './state.ts';
import { KeyVersion, type KeyVersionEvent, storeEventMemoryBytes } from './version.ts';

export function writeSnapshotKeyVersion(writer: ByteWriter, version: KeyVersion): void {
  writer.varint(version.createRevision);
  writer.varint(version.modRevision);
  writer.varint(version.revisionAt);
  writer.varint(version.revisionLength);
  writer.bytes(version.bytes);
}

/** Decodes a key's version. `slab` is the reader's own memory, if the value may stay there instead of being copied. */
export function readSnapshotKeyVersion(
  reader: ByteReader,
  at: { deleted: boolean; older: KeyVersion | undefined; slabs: SlabAllocator; slab: Slab | undefined },
): KeyVersion {
  const createRevision = reader.varint();
  const modRevision = reader.varint();
  const revisionAt = reader.varint();
  const revisionLength = reader.varint();
  const stored = reader.bytes();
  const { deleted, older, slabs, slab } = at;
  // Aligning may overwrite the preceding bytes, which held the numbers that were just read.
  const bytes = slab === undefined ? copied(stored, slabs) : alignValueInPlace(stored);
  return new KeyVersion({
    bytes,
    revisionAt,
    revisionLength,
    modRevision,
    createRevision,
    deleted,
    older,
    slabs,
    slab,
  });
}

/** Copies a value into a slab, so that it does not keep the chunk alive. (A Buffer's `slice` would not copy.) */
function copied(stored: Uint8Array, slabs: SlabAllocator): Uint8Array {
  const bytes = slabs.take(stored.length);
  bytes.set(stored);
  return bytes;
}

export function writeSnapshotEvent(writer: ByteWriter, event: KeyVersionEvent): void {
  writer.byte(event.type === 'delete' ? 1 : 0);
  writer.byte(event.value.endsTransaction ? 1 : 0);
  writer.string(event.key);
  writeSnapshotKeyVersion(writer, event.value);
}

export function readSnapshotEvent(reader: ByteReader, state: StoreState, slab: Slab | undefined): void {
  const deleted = reader.byte() === 1;
  const endsTransaction = reader.byte() === 1;
  const key = reader.string();
  const record = state.index.search(key);
  const older = record?.latest;
  const value = readSnapshotKeyVersion(reader, { deleted, older, slabs: state.slabs, slab });
  value.endsTransaction = endsTransaction;
  const previous = older === undefined || older.deleted ? undefined : older;
  if (record === undefined) state.index.load({ key, latest: value });
  else state.index.setLatest(record, value);
  const revision = value.modRevision;
  // For a deletion exactly at the compaction floor, the previous value has been compacted. Watches start above the
  // floor, so no watch receives this event.
  const event: KeyVersionEvent = deleted
    ? { type: 'delete', key, revision, value, previous: previous ?? value }
    : { type: 'put', key, revision, value, previous };
  state.history.push(event);
  state.historyBytes += storeEventMemoryBytes(event);
}

export function writeSnapshotSession(writer: ByteWriter, id: string, session: ProposerSession): void {
  writer.string(id);
  writer.varint(session.low);
  writer.varint(session.usedAt);
  writer.varint(session.outcomes.size);
  for (const [sequence, { bytes }] of session.outcomes) {
    writer.varint(sequence);
    writer.raw(bytes);
  }
}

export function readSnapshotSession(reader: ByteReader, state: StoreState): void {
  const id = reader.string();
  const session: ProposerSession = { low: reader.varint(), results: 0, usedAt: reader.varint(), outcomes: new Map() };
  // Copy the bytes, because the chunk's memory is reused.
  const saved = new ByteReader(new Uint8Array(reader.rest()));
  for (let left = saved.varint(); left > 0; left--) {
    const sequence = saved.varint();
    const before = saved.rest();
    const results = skipBatchItemOutcome(saved);
    session.outcomes.set(sequence, { results, bytes: before.subarray(0, before.length - saved.remaining) });
    session.results += results;
  }
  state.sessions.adopt(id, session);
}

export function writeSnapshotLease(
  writer: ByteWriter,
  lease: ReturnType<StoreState['leases']['capture']>[number],
): void {
  writer.string(lease.id);
  writer.varint(lease.ttlMs);
  writer.varint(lease.renewedAt);
  writer.varint(lease.keys.length);
  for (const key of lease.keys) writer.string(key);
}

export function readSnapshotLease(reader: ByteReader, state: StoreState): void {
  const id = reader.string();
  const lease = { ttlMs: reader.varint(), renewedAt: reader.varint(), keys: new Set<StoreKey>() };
  for (let left = reader.varint(); left > 0; left--) lease.keys.add(reader.string());
  state.leases.restore(id, lease);
}
