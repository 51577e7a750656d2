/**
 * Serializes the whole store state, and reads it back. The stream consists of framed records in this order:
 *
 *   (u32 length, type, body)*    header · base* · event* · counter* · session* · lease* · end
 *
 * A `base` record is a key's newest value before the first event, in key order. An `event` record is a write at or
 * above the compaction floor, including tombstones, in revision order. The stream may be split into chunks anywhere.
 * The format's version is the cluster's command version, so a release can install any snapshot whose commands it can
 * apply. Version 2 adds the command version to the header, and leases.
 */
import { assert, KontikiError } from '#src/base/errors.ts';
import { ByteReader, ByteWriter } from './bytes.ts';
import { type CommandVersionRange, STORE_COMMAND_VERSIONS } from './codec.ts';
import type { StoreKey } from '#src/base/store/command.ts';
import { compactionFloorsAfterRestore } from './floors.ts';
import type { Slab } from './slabs.ts';
import {
  readSnapshotEvent,
  readSnapshotKeyVersion,
  readSnapshotLease,
  readSnapshotSession,
  writeSnapshotEvent,
  writeSnapshotKeyVersion,
  writeSnapshotLease,
  writeSnapshotSession,
} from './snapshot-records.ts';
import type { ProposerSession } from './sessions.ts';
import { StoreState } from './state.ts';
import { isKeyVersionIntact, type KeyVersion } from './version.ts';

/** The maximum size of a snapshot chunk. */
export const SNAPSHOT_CHUNK_BYTES_MAX = 256 * 1024;
/** The number of keys that are scanned before searching the index again, since it may have changed in the meantime. */
const SCAN_KEYS = 256;
/**
 * The number of key versions that are scanned before a snapshot chunk ends early. This bounds the time per chunk: a
 * frequently written key has many versions, and the snapshot may need none of them.
 */
const SCAN_VERSIONS = 8192;
export const SNAPSHOT_FRAME_HEADER_BYTES = 4;
const NOTHING: Uint8Array = new Uint8Array(0);

export const SNAPSHOT_RECORD_HEADER = 1;
export const SNAPSHOT_RECORD_BASE = 2;
export const SNAPSHOT_RECORD_EVENT = 3;
export const SNAPSHOT_RECORD_COUNTER = 4;
export const SNAPSHOT_RECORD_SESSION = 5;
export const SNAPSHOT_RECORD_END = 6;
export const SNAPSHOT_RECORD_LEASE = 7;

export interface StoreSnapshot {
  readonly revision: number;
  readonly appliedIndex: number;
  /**
   * Yields the encoded state in chunks of at most 256 KiB, some of them short or empty. It can be read only once, and
   * reaching the end releases the snapshot. Each chunk takes a few ms, and entries may be applied between chunks.
   * @throws STATE_ROTTEN if a value fails its checksum.
   */
  chunks(): Generator<Uint8Array, void, void>;
  /** Releases the snapshot early. Until this call or the last chunk, compaction frees no memory. Idempotent. */
  release(): void;
}

/**
 * Captures a consistent snapshot without copying the values or stopping writes.
 *
 * A snapshot must equal the state at exactly its log index, because the entries after that index are replayed on top of
 * it. But encoding takes many event-loop turns, during which more entries are applied. This works because versions are
 * immutable: a later write adds a version and leaves the older ones reachable. The capture pins the state, which stops
 * pruning, and later reads each key as of the captured revision. Without the pin, a compaction could free versions that
 * the snapshot has not written yet. Small mutable parts, such as sessions and leases, are copied immediately.
 */
export function captureStoreSnapshot(
  state: StoreState,
  options: { jumpBy?: number; known?: number; unchecked?: boolean } = {},
): StoreSnapshot {
  const { jumpBy, known = 0, unchecked = false } = options;
  const capture = {
    state,
    revision: state.revision + (jumpBy ?? 0),
    // After a revision jump, all history counts as compacted, and no proposer is still waiting for an outcome.
    floor: jumpBy === undefined ? state.compactedRevision : state.revision + jumpBy,
    appliedIndex: state.appliedIndex,
    hash: state.hash,
    counters:
      jumpBy === undefined
        ? [...state.counters]
        : compactionFloorsAfterRestore(state, { known, begins: state.revision + jumpBy }),
    sessions: jumpBy === undefined ? state.sessions.capture() : [],
    leases: state.leases.capture(),
    commandVersion: state.commandVersion,
    unchecked,
  };
  let pinned = true;
  state.pins++;
  const release = (): void => {
    if (pinned) state.pins--;
    pinned = false;
  };
  function* chunks(): Generator<Uint8Array, void, void> {
    assert(pinned, `the snapshot at revision ${capture.revision} was released or read already`);
    try {
      yield* cut(capture);
    } finally {
      release();
    }
  }
  return { revision: capture.revision, appliedIndex: capture.appliedIndex, chunks, release };
}

export type StoreStateCapture = {
  state: StoreState;
  revision: number;
  floor: number;
  appliedIndex: number;
  hash: number;
  counters: [StoreKey, number][];
  sessions: { id: string; session: ProposerSession }[];
  leases: ReturnType<StoreState['leases']['capture']>;
  commandVersion: number;
  unchecked: boolean;
};

/**
 * Splits the stream of records into chunks. Each chunk is a copy, since the writer's memory is reused. A short chunk
 * signals that a pause is due.
 */
function* cut(capture: StoreStateCapture): Generator<Uint8Array, void, void> {
  const out = new ByteWriter(SNAPSHOT_CHUNK_BYTES_MAX + SNAPSHOT_CHUNK_BYTES_MAX / 4);
  for (const isPause of records(capture, out)) {
    const all = out.view();
    let at = 0;
    for (; all.length - at >= SNAPSHOT_CHUNK_BYTES_MAX; at += SNAPSHOT_CHUNK_BYTES_MAX)
      yield all.slice(at, at + SNAPSHOT_CHUNK_BYTES_MAX);
    out.drop(at);
    if (isPause) yield out.take();
  }
  if (out.length > 0) yield out.take();
}

/**
 * Writes the snapshot's framed records. Yields false when there is enough data for a chunk, and true when a pause is
 * due.
 */
function* records(capture: StoreStateCapture, out: ByteWriter): Generator<boolean, void, void> {
  const { state, revision, floor } = capture;
  const check = (key: StoreKey, version: KeyVersion): void => {
    if (!capture.unchecked && !isKeyVersionIntact(version)) throw rotten(key, version);
  };
  let count = 0;
  let start = 0;
  const begin = (type: number): ByteWriter => {
    count++;
    start = out.length;
    out.u32(0);
    out.byte(type);
    return out;
  };
  /** Finishes the current record. Returns true if there is enough data for a chunk. */
  const end = (): boolean => {
    out.patchU32(start, out.length - start - SNAPSHOT_FRAME_HEADER_BYTES);
    return out.length >= SNAPSHOT_CHUNK_BYTES_MAX;
  };
  begin(SNAPSHOT_RECORD_HEADER).byte(capture.commandVersion);
  out.varint(revision);
  out.varint(floor);
  const historyFirst = floor > 0 && state.history.at(floor) !== undefined ? floor : floor + 1;
  out.varint(historyFirst);
  out.varint(capture.appliedIndex);
  out.u32(capture.hash >>> 0);
  if (end()) yield false;
  for (const found of baseVersions(state, historyFirst)) {
    if (found === undefined) {
      yield true;
      continue;
    }
    check(found.key, found.version);
    begin(SNAPSHOT_RECORD_BASE).string(found.key);
    writeSnapshotKeyVersion(out, found.version);
    if (end()) yield false;
  }
  for (let at = historyFirst; at <= revision; at++) {
    const event = state.history.at(at);
    assert(event !== undefined, `the event of revision ${at} is not in the history`);
    check(event.key, event.value);
    writeSnapshotEvent(begin(SNAPSHOT_RECORD_EVENT), event);
    if (end()) yield false;
  }
  for (const [key, value] of capture.counters) {
    begin(SNAPSHOT_RECORD_COUNTER).string(key);
    out.varint(value);
    if (end()) yield false;
  }
  for (const { id, session } of capture.sessions) {
    writeSnapshotSession(begin(SNAPSHOT_RECORD_SESSION), id, session);
    if (end()) yield false;
  }
  for (const lease of capture.leases) {
    writeSnapshotLease(begin(SNAPSHOT_RECORD_LEASE), lease);
    if (end()) yield false;
  }
  begin(SNAPSHOT_RECORD_END).varint(count);
  if (end()) yield false;
}

/**
 * Creates the fault for a value that fails its checksum. A snapshot with such a value would spread it to other nodes,
 * or be the only copy after a restart.
 */
function rotten(key: StoreKey, { modRevision }: KeyVersion): KontikiError {
  return new KontikiError(
    'STATE_ROTTEN',
    `the value of ${key} of revision ${modRevision} is not what was written: its bytes do not fit their checksum; ` +
      'the memory of this machine may be faulty',
    'elsewhere',
  );
}

/** Yields each key's newest version before the first event. Yields undefined when a pause is due. */
function* baseVersions(
  state: StoreState,
  firstEvent: number,
): Generator<{ key: StoreKey; version: KeyVersion } | undefined, void, void> {
  let from: StoreKey = '';
  let looked = 0;
  for (;;) {
    const found: { key: StoreKey; version: KeyVersion }[] = [];
    let last: StoreKey | undefined;
    let seen = 0;
    state.index.scan(from, undefined, ({ key, latest }) => {
      last = key;
      let version: KeyVersion | undefined = latest;
      for (; version !== undefined && version.modRevision >= firstEvent; version = version.older) looked++;
      if (version !== undefined && !version.deleted) found.push({ key, version });
      looked++;
      return ++seen < SCAN_KEYS && looked < SCAN_VERSIONS;
    });
    yield* found;
    if (last === undefined || (seen < SCAN_KEYS && looked < SCAN_VERSIONS)) return;
    if (looked >= SCAN_VERSIONS) {
      looked = 0;
      yield undefined;
    }
    from = `${last}\0`;
  }
}

/**
 * Builds a store state from snapshot chunks, which may be split anywhere. A malformed stream is an assertion failure,
 * because checksums are verified where it is stored or sent.
 */
export class StoreSnapshotReader {
  #pending = NOTHING;
  #state: StoreState | undefined;
  /** The slab made from the current chunk, if the caller handed over its memory. */
  #slab: Slab | undefined;
  #records = 0;
  #ended = false;
  readonly #commands: CommandVersionRange;
  readonly #isWanted: (key: StoreKey) => boolean;

  /**
   * Keys for which `isWanted` returns false are omitted, except in the newest events. Such a partial state is only for
   * reading.
   */
  constructor(options: { commands?: CommandVersionRange; isWanted?: (key: StoreKey) => boolean } = {}) {
    this.#commands = options.commands ?? STORE_COMMAND_VERSIONS;
    this.#isWanted = options.isWanted ?? (() => true);
  }

  /**
   * Decodes a chunk. With `isGiven`, the reader takes ownership of the chunk's memory and the values stay in it. That
   * saves startup the time to copy them into new memory, which the kernel must first zero.
   */
  push(chunk: Uint8Array, { isGiven } = { isGiven: false }): void {
    let at = this.#finishCutRecord(chunk);
    this.#slab = isGiven ? this.#state?.slabs.adopt(chunk) : undefined;
    while (chunk.length - at >= SNAPSHOT_FRAME_HEADER_BYTES) {
      const end = at + SNAPSHOT_FRAME_HEADER_BYTES + frameLength(chunk, at);
      if (end > chunk.length) break;
      this.#record(new ByteReader(chunk, at + SNAPSHOT_FRAME_HEADER_BYTES, end));
      at = end;
    }
    if (at < chunk.length) this.#pending = new Uint8Array(chunk.subarray(at));
    if (this.#slab !== undefined) this.#state?.slabs.adopted(this.#slab);
    this.#slab = undefined;
  }

  /**
   * Completes the record that was split at the end of the previous chunk, copying only its missing part. Returns the
   * offset of the next record.
   */
  #finishCutRecord(chunk: Uint8Array): number {
    if (this.#pending.length === 0) return 0;
    let at = 0;
    for (;;) {
      const held = this.#pending;
      const wanted =
        held.length < SNAPSHOT_FRAME_HEADER_BYTES
          ? SNAPSHOT_FRAME_HEADER_BYTES
          : SNAPSHOT_FRAME_HEADER_BYTES + frameLength(held, 0);
      if (held.length === wanted) break;
      const more = Math.min(wanted - held.length, chunk.length - at);
      if (more === 0) return at;
      this.#pending = joined(held, chunk.subarray(at, at + more));
      at += more;
    }
    const record = this.#pending;
    this.#pending = NOTHING;
    this.#record(new ByteReader(record, SNAPSHOT_FRAME_HEADER_BYTES));
    return at;
  }

  finish(): StoreState {
    assert(this.#ended && this.#state !== undefined, `snapshot ends early, after ${this.#records} records`);
    assert(this.#pending.length === 0, `snapshot has ${this.#pending.length} bytes after its end`);
    return this.#state;
  }

  #record(reader: ByteReader): void {
    assert(!this.#ended, 'snapshot has a record after its end');
    const type = reader.byte();
    this.#records++;
    if (type === SNAPSHOT_RECORD_HEADER) {
      this.#header(reader);
      return;
    }
    const state = this.#state;
    assert(state !== undefined, 'snapshot does not begin with its header');
    switch (type) {
      case SNAPSHOT_RECORD_BASE: {
        const key = reader.string();
        if (!this.#isWanted(key)) return;
        state.index.load({
          key,
          latest: readSnapshotKeyVersion(reader, {
            deleted: false,
            older: undefined,
            slabs: state.slabs,
            slab: this.#slab,
          }),
        });
        return;
      }
      case SNAPSHOT_RECORD_EVENT:
        readSnapshotEvent(reader, state, this.#slab);
        return;
      case SNAPSHOT_RECORD_COUNTER:
        state.counters.set(reader.string(), reader.varint());
        return;
      case SNAPSHOT_RECORD_SESSION:
        readSnapshotSession(reader, state);
        return;
      case SNAPSHOT_RECORD_LEASE:
        readSnapshotLease(reader, state);
        return;
      case SNAPSHOT_RECORD_END: {
        const count = reader.varint();
        assert(count === this.#records, `snapshot has ${this.#records} records, ${count} were written`);
        const { next } = state.history;
        assert(next === state.revision + 1, `snapshot at revision ${state.revision} has events up to ${next - 1}`);
        this.#ended = true;
        return;
      }
      default:
        assert(false, `snapshot has record type ${type}, unknown to this release`);
    }
  }

  #header(reader: ByteReader): void {
    assert(this.#state === undefined, 'snapshot has two headers');
    const version = reader.byte();
    checkVersion(version, this.#commands);
    const revision = reader.varint();
    const compactedRevision = reader.varint();
    this.#state = new StoreState({ revision, compactedRevision, historyFirst: reader.varint() });
    this.#state.appliedIndex = reader.varint();
    this.#state.hash = reader.u32() | 0;
    this.#state.commandVersion = version;
  }
}

/**
 * Checks the snapshot's format version.
 * @throws SNAPSHOT_VERSION if it is newer or older than the versions that this release can read.
 */
function checkVersion(version: number, { min, max }: CommandVersionRange): void {
  if (version >= min && version <= max) return;
  const which = version > max ? 'too old' : 'too new';
  throw new KontikiError(
    'SNAPSHOT_VERSION',
    `this node is ${which} for this cluster: the snapshot has version ${version}, this release supports ${min} to ${max}; ` +
      `run a${which === 'too old' ? ' newer' : 'n older'} release on this node`,
    'never',
  );
}

function frameLength(bytes: Uint8Array, at: number): number {
  return (bytes[at]! | (bytes[at + 1]! << 8) | (bytes[at + 2]! << 16) | (bytes[at + 3]! << 24)) >>> 0;
}

function joined(a: Uint8Array, b: Uint8Array): Uint8Array {
  const both = new Uint8Array(a.length + b.length);
  both.set(a, 0);
  both.set(b, a.length);
  return both;
}
