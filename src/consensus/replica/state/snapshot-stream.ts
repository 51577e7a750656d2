/**
 * Sends and receives snapshots over a byte stream, in two forms. A state that is read from memory is followed by its
 * CRC-32C (four bytes, big endian). A snapshot file, whose length and SHA-256 were sent with the offer, resumes at the
 * offset that the receiver sends first (eight bytes, big endian). In both cases the receiver responds with one byte
 * once everything is installed.
 */
import { backoffMs } from '#src/base/backoff.ts';
import { crc32c } from '#src/base/crc32c.ts';
import { pause } from '#src/base/loop.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { ByteStream } from '#src/base/ports/peers.ts';
import { errorMessageOf, KontikiError, isKontikiError } from '#src/base/errors.ts';
import {
  SNAPSHOT_ACK_TIMEOUT_MS,
  SNAPSHOT_BYTES_MAX,
  SNAPSHOT_STALL_MS,
  SNAPSHOT_RETRY_MS,
  SNAPSHOT_RETRY_MS_MAX,
  SNAPSHOT_BYTES_PER_LOOP_TURN,
} from '../settings.ts';
import type { NodeId, SnapshotMeta } from '#src/consensus/raft/types.ts';
import type { WalSnapshotReader } from '#src/consensus/wal/wal.ts';
import type { ReplicaContext } from '../parts.ts';
import type { RaftDriver } from '../consensus/consensus.ts';
import type { StateSnapshotter } from './snapshots.ts';
import { type RaftSnapshotHeader, validateRaftSnapshotHeader } from '../message-validation.ts';
import { StoreSnapshotReader } from '#src/consensus/store/store.ts';
import type { ExpiringProblemKind } from '#src/base/ports/problems.ts';

/** A log message that the simulator counts. */
export const SNAPSHOT_INSTALLED_MESSAGE = 'snapshot installed';

const NOT_INSTALLED: ExpiringProblemKind = {
  part: 'consensus',
  effect: 'This member does not catch up with the leader.',
  remedy: 'Check the free space and the permissions of the data directory.',
  afterMs: 30_000,
  expiresMs: 60_000,
};

const TRAILER_BYTES = 4;
const RECEIVED = 1;

/** Sends all chunks and waits for the receiver's acknowledgement. Rejects with the stream's fault. */
export async function sendRaftSnapshot(
  stream: ByteStream,
  chunks: AsyncIterable<Uint8Array> | Iterable<Uint8Array>,
): Promise<void> {
  let crc = 0;
  for await (const chunk of chunks) {
    crc = crc32c(chunk, crc);
    await stream.write(chunk);
  }
  await stream.write(Uint8Array.of(crc >>> 24, (crc >>> 16) & 0xff, (crc >>> 8) & 0xff, crc & 0xff));
  stream.end();
  const answer = await stream.read();
  if (answer?.[0] !== RECEIVED)
    throw new KontikiError('REPLICA_SNAPSHOT_REFUSED', 'the receiver did not install the snapshot', 'later');
}

/**
 * Yields the received chunks without the trailing checksum. It ends normally only if the checksum matches, and
 * otherwise throws REPLICA_SNAPSHOT_BROKEN, so that a corrupt snapshot is never made durable.
 */
export async function* receiveRaftSnapshot(stream: ByteStream): AsyncGenerator<Uint8Array, void, void> {
  let held: Uint8Array = new Uint8Array(0);
  let crc = 0;
  let total = 0;
  for (let chunk = await stream.read(); chunk !== undefined; chunk = await stream.read()) {
    total += chunk.length;
    if (total > SNAPSHOT_BYTES_MAX) {
      throw new KontikiError('REPLICA_SNAPSHOT_BROKEN', `snapshot of more than ${SNAPSHOT_BYTES_MAX} bytes`, 'later');
    }
    const all = new Uint8Array(held.length + chunk.length);
    all.set(held, 0);
    all.set(chunk, held.length);
    const body = all.subarray(0, Math.max(0, all.length - TRAILER_BYTES));
    held = all.slice(body.length);
    if (body.length === 0) continue;
    crc = crc32c(body, crc);
    yield body;
  }
  const wanted = held.length === TRAILER_BYTES ? new DataView(held.buffer).getUint32(0) : undefined;
  if (wanted !== crc) {
    throw new KontikiError('REPLICA_SNAPSHOT_BROKEN', `snapshot of ${total} bytes does not fit its checksum`, 'later');
  }
}

/** Tells the sender that the snapshot is durable on this node. */
export async function acknowledgeRaftSnapshot(stream: ByteStream): Promise<void> {
  await stream.write(Uint8Array.of(RECEIVED));
  stream.end();
}

/** Waits for a stream operation. On timeout the stream is cancelled, so that both sides notice. */
async function within<T>(stream: ByteStream, clock: Clock, wait: Promise<T>, ms: number): Promise<T> {
  const timer = clock.after(ms, () => stream.cancel(`no data was received for ${ms} ms`));
  try {
    return await wait;
  } finally {
    timer.cancel();
  }
}

const OFFSET_BYTES = 8;
/** The number of bytes sent between two checks of the rate limit. */
const PACED_BYTES = 256 * 1024;

/** Tells the sender how many bytes have already been received. This is the first message on the stream. */
async function askFrom(stream: ByteStream, offset: number): Promise<void> {
  const word = new Uint8Array(OFFSET_BYTES);
  new DataView(word.buffer).setBigUint64(0, BigInt(offset));
  await stream.write(word);
}

/**
 * Sends a snapshot file from the offset that the receiver requests, within the rate limit, and waits for its
 * acknowledgement.
 */
async function sendSnapshotFile(
  stream: ByteStream,
  file: { bytes: number; read(): AsyncIterable<Uint8Array> },
  { clock, bytesPerSecond }: { clock: Clock; bytesPerSecond: number },
): Promise<{ from: number }> {
  const from = await within(stream, clock, readOffset(stream, file.bytes), SNAPSHOT_ACK_TIMEOUT_MS);
  const startedMs = clock.monotonicMs();
  let passed = 0;
  let sent = 0;
  for await (const block of file.read()) {
    const skipped = Math.min(block.length, Math.max(0, from - passed));
    passed += block.length;
    if (skipped === block.length) continue;
    for (let at = skipped; at < block.length; at += PACED_BYTES) {
      const chunk = block.subarray(at, at + PACED_BYTES);
      await within(stream, clock, stream.write(chunk), SNAPSHOT_STALL_MS);
      sent += chunk.length;
      const aheadMs = (sent / bytesPerSecond) * 1000 - (clock.monotonicMs() - startedMs);
      if (aheadMs > 0) await pause(clock, aheadMs);
    }
  }
  stream.end();
  const answer = await within(stream, clock, stream.read(), SNAPSHOT_ACK_TIMEOUT_MS);
  if (answer?.[0] !== RECEIVED)
    throw new KontikiError('REPLICA_SNAPSHOT_REFUSED', 'the receiver did not install the snapshot', 'later');
  return { from };
}

async function readOffset(stream: ByteStream, bytes: number): Promise<number> {
  let word = new Uint8Array(0);
  while (word.length < OFFSET_BYTES) {
    const chunk = await stream.read();
    if (chunk === undefined)
      throw new KontikiError('REPLICA_SNAPSHOT_REFUSED', 'the receiver wants nothing of it', 'later');
    const joined = new Uint8Array(word.length + chunk.length);
    joined.set(word);
    joined.set(chunk, word.length);
    word = joined;
  }
  const from = Number(new DataView(word.buffer).getBigUint64(0));
  if (from > bytes)
    throw new KontikiError(
      'REPLICA_SNAPSHOT_BROKEN',
      `the receiver wants a snapshot of ${bytes} bytes from byte ${from}`,
      'later',
    );
  return from;
}

/**
 * Yields the bytes of a snapshot file after `offset`. Throws REPLICA_SNAPSHOT_BROKEN if more or fewer arrive than were
 * offered.
 */
async function* receiveSnapshotFile(
  stream: ByteStream,
  { bytes, offset, clock }: { bytes: number; offset: number; clock: Clock },
): AsyncGenerator<Uint8Array, void, void> {
  let came = offset;
  const next = (): Promise<Uint8Array | undefined> => within(stream, clock, stream.read(), SNAPSHOT_STALL_MS);
  for (let chunk = await next(); chunk !== undefined; chunk = await next()) {
    came += chunk.length;
    if (came > bytes)
      throw new KontikiError('REPLICA_SNAPSHOT_BROKEN', `more than the ${bytes} bytes that were offered`, 'later');
    yield chunk;
  }
  if (came < bytes)
    throw new KontikiError(
      'REPLICA_SNAPSHOT_BROKEN',
      `${came} of ${bytes} bytes came; the rest is asked for later`,
      'later',
    );
}

/** The dependencies of sending and installing snapshots. */
interface Parts extends ReplicaContext {
  readonly consensus: RaftDriver;
  readonly state: {
    readonly snapshots: StateSnapshotter;
    readonly snapshotReceiver: RaftSnapshotReceiver;
    readonly isSaving: boolean;
    /** The reason why the state cannot be trusted, if any. */
    readonly alarm: string | undefined;
    install(meta: SnapshotMeta, reader: StoreSnapshotReader, from: NodeId): boolean;
  };
}

/**
 * The number of attempts to get a usable snapshot. A snapshot that is already being taken may be older than the log in
 * memory, but the next snapshot is not.
 */
const SEND_TRIES = 3;

/**
 * Sends snapshots to members that need compacted entries, with increasing backoff for a member that cannot accept them.
 */
export class RaftSnapshotSender {
  readonly #parts: Parts;
  /** The number of consecutive failures for each member. */
  readonly #failures = new Map<NodeId, number>();

  constructor(parts: Parts) {
    this.#parts = parts;
  }

  /**
   * Sends a snapshot, and returns true if the member installed it. From the second consecutive failure on, it returns
   * only after a delay that doubles each time: a member with a full disk rejects immediately, and the core retries as
   * soon as it learns of the failure.
   */
  async give(to: NodeId): Promise<boolean> {
    if (await this.#send(to)) {
      this.#failures.delete(to);
      return true;
    }
    const failures = (this.#failures.get(to) ?? 0) + 1;
    this.#failures.set(to, failures);
    if (failures > 1) {
      const pauseMs = backoffMs({ firstMs: SNAPSHOT_RETRY_MS, maxMs: SNAPSHOT_RETRY_MS_MAX }, failures - 1);
      await pause(this.#parts.clock, pauseMs);
    }
    return false;
  }

  /** Returns true once the newest snapshot is on the member's disk. */
  async #send(to: NodeId): Promise<boolean> {
    const { clock, log, peers, raft, settings, state } = this.#parts;
    // Read the term before the first await, because a node that has stopped leading must not offer a snapshot in
    // another leader's term.
    const term = raft.currentTerm;
    try {
      const newest = await this.#newest(to);
      const { meta, bytes, sha256 } = newest;
      const header: RaftSnapshotHeader = { term, meta, bytes, sha256 };
      const stream = await peers.openStream(to, SNAPSHOT_METHOD, header);
      try {
        const pace = { clock, bytesPerSecond: settings.snapshotBytesPerSecond };
        const { from } = await sendSnapshotFile(stream, newest, pace);
        log.info('snapshot sent', { to, index: meta.index, bytes, from });
      } catch (error) {
        stream.cancel(errorMessageOf(error));
        throw error;
      }
      return true;
    } catch (error) {
      // The snapshot on this disk is damaged, so take a new snapshot from the state in memory.
      if (isKontikiError(error, 'WAL_CORRUPT')) state.snapshots.distrustSaved();
      // The core will retry; the member may just be unreachable.
      log.warn('failed to send a Raft snapshot', { to, error: errorMessageOf(error) });
      return false;
    }
  }

  /**
   * Returns a snapshot that the in-memory log directly continues. If the log starts after the snapshot on disk, a new
   * snapshot is taken.
   */
  async #newest(to: NodeId): Promise<WalSnapshotReader> {
    const { mark, raft, state, wal } = this.#parts;
    const { snapshots } = state;
    for (let tries = 0; tries < SEND_TRIES && state.alarm === undefined; tries += 1) {
      const saved = await wal.openSnapshot();
      if (saved !== undefined && snapshots.isSavedTrusted && saved.meta.index >= raft.log.firstIndex - 1) {
        snapshots.awaitedBy.delete(to);
        return saved;
      }
      const isInstalling = state.snapshotReceiver.installing !== undefined;
      if (isInstalling || !this.#parts.isRunning || state.alarm !== undefined) break;
      mark('replica: snapshot taken for a member');
      await snapshots.take();
      if (snapshots.foundNoRoom) {
        snapshots.awaitedBy.add(to);
        throw new KontikiError('DISK_FULL', 'there is no room here to save it; free some', 'later');
      }
    }
    throw new KontikiError(
      'REPLICA_SNAPSHOT_OLD',
      'failed to take a snapshot that matches the log; try again',
      'later',
    );
  }
}

const SNAPSHOT_METHOD = 'replica.snapshot';

/**
 * Receives and installs a snapshot from the leader.
 *
 * The order matters (docs/developers/raft-traps.md A3.13). First all bytes are received and verified. Then they are
 * made durable in the log's directory. Only then is the store replaced, and finally the Raft core is told, which
 * acknowledges the snapshot's index to the leader. If the core or the store changed first, a crash could leave a member
 * that has acknowledged an index but has neither the snapshot nor the entries on disk. Appends are refused during the
 * transfer, because they would not follow the log on disk.
 */
export class RaftSnapshotReceiver {
  readonly #parts: Parts;
  #installing: { from: NodeId; term: number; meta: SnapshotMeta; stream: ByteStream } | undefined;
  /** The last offered snapshot that this node has no space for or cannot read, with the reason. */
  #untaken: { index: number; why: string } | undefined;
  #isStopped = false;

  constructor(parts: Parts) {
    this.#parts = parts;
    parts.peers.onStream(SNAPSHOT_METHOD, (from, header, stream) => this.#receive(from, header, stream));
  }

  /** The snapshot that is being received. */
  get installing(): { from: NodeId; meta: SnapshotMeta } | undefined {
    return this.#installing;
  }

  /**
   * Returns why this replica, which has applied up to `appliedIndex`, cannot install the leader's snapshot, or
   * undefined if nothing prevents it.
   */
  lacking(appliedIndex: number): string | undefined {
    const untaken = this.#untaken;
    return untaken !== undefined && appliedIndex < untaken.index ? untaken.why : undefined;
  }

  /**
   * Returns true if a snapshot is being received, during which appends are refused. A transfer from a leader older than
   * `term` is cancelled first.
   */
  refusesAppends(term: number): boolean {
    this.#giveUpBefore(term);
    return this.#installing !== undefined;
  }

  stop(): void {
    this.#isStopped = true;
  }

  /**
   * Cancels a transfer from a leader older than `term`, since it may never finish. The bytes already received are kept
   * for the next offer.
   */
  #giveUpBefore(term: number): void {
    if (this.#installing === undefined || this.#installing.term >= term) return;
    this.#parts.mark('replica: snapshot of an older leader given up for a newer one');
    this.#installing.stream.cancel(`there is a leader of term ${term}`);
  }

  async #receive(from: NodeId, header: unknown, stream: ByteStream): Promise<void> {
    const offered = validateRaftSnapshotHeader(header);
    const { meta, term, bytes, sha256 } = offered;
    const { clock, log, mark, state, store, wal } = this.#parts;
    const refusal = this.#refuse(from, offered);
    if (refusal !== undefined) throw refusal;
    this.#installing = { from, term, meta, stream };
    const reader = new StoreSnapshotReader({ commands: store.commands });
    try {
      const offer = { bytes, sha256 };
      const partial = await wal.partialSnapshot(offer);
      await askFrom(stream, partial.bytes);
      if (partial.bytes > 0) {
        mark('replica: snapshot goes on where it was cut off');
        log.info('resuming an interrupted snapshot transfer', {
          from,
          index: meta.index,
          offset: partial.bytes,
          bytes,
        });
      }
      const rest = receiveSnapshotFile(stream, { bytes, offset: partial.bytes, clock });
      await wal.saveSnapshot(meta, fed(reader, joined(partial.read(), rest), clock), offer);
      if (this.#isStopped) return;
      if (state.install(meta, reader, from)) {
        state.snapshots.installed(bytes);
        log.info(SNAPSHOT_INSTALLED_MESSAGE, { from, index: meta.index });
      }
      await acknowledgeRaftSnapshot(stream);
    } catch (error) {
      stream.cancel(errorMessageOf(error));
      log.warn(
        'failed to install a Raft snapshot',
        { from, index: meta.index, error: errorMessageOf(error) },
        NOT_INSTALLED,
      );
      // A member that is being sent snapshots receives no entries, so no other write would notice that the log has
      // failed.
      if (isKontikiError(error, 'WAL_FAILED')) this.#parts.fail(error);
      // Record only lasting reasons why a snapshot cannot be installed. A broken link is temporary.
      const why = isKontikiError(error, 'DISK_FULL') ? noRoom(bytes) : whyNever(error);
      if (why !== undefined) this.#untaken = { index: meta.index, why };
      throw error;
    } finally {
      this.#installing = undefined;
    }
  }

  #refuse(from: NodeId, { term, meta, bytes }: RaftSnapshotHeader): KontikiError | undefined {
    if (this.#isStopped) return new KontikiError('REPLICA_STOPPED', 'this replica stopped', 'later');
    this.#giveUpBefore(term);
    if (this.#parts.state.isSaving) {
      return new KontikiError(
        'REPLICA_SNAPSHOT_REFUSED',
        'another snapshot is being saved here; try again later',
        'later',
      );
    }
    if (bytes > SNAPSHOT_BYTES_MAX)
      return new KontikiError(
        'REPLICA_SNAPSHOT_REFUSED',
        `a snapshot of ${bytes} bytes; ${SNAPSHOT_BYTES_MAX} are the limit`,
        'never',
      );
    if (this.#parts.consensus.drive((raft) => raft.offersSnapshot(from, term, meta))) return undefined;
    // The offer was delayed, or comes from an old leader (etcd #18055), and this log is already past it.
    const message = `snapshot at index ${meta.index} of term ${term} is not wanted here any more`;
    return new KontikiError('REPLICA_SNAPSHOT_REFUSED', message, 'later');
  }
}

function noRoom(bytes: number): string {
  const mb = Math.ceil(bytes / 1e6);
  return `DISK_FULL: there is no room for the leader's snapshot of ${mb} MB, without which this node cannot follow; free some, and it resumes automatically`;
}

const whyNever = (error: unknown): string | undefined =>
  isKontikiError(error) && error.retry === 'never' ? `${error.code}: ${error.message}` : undefined;

async function* joined(...parts: AsyncIterable<Uint8Array>[]): AsyncGenerator<Uint8Array, void, void> {
  for (const part of parts) yield* part;
}

/**
 * Decodes the chunks as they are written to disk. Buffered chunks would be processed back to back, so it yields to
 * other work in between.
 */
async function* fed(
  reader: StoreSnapshotReader,
  chunks: AsyncIterable<Uint8Array>,
  clock: Clock,
): AsyncGenerator<Uint8Array, void, void> {
  let taken = 0;
  for await (const chunk of chunks) {
    reader.push(chunk);
    yield chunk;
    taken += chunk.length;
    if (taken < SNAPSHOT_BYTES_PER_LOOP_TURN) continue;
    taken = 0;
    await new Promise<void>((resolve) => clock.soon(resolve));
  }
}
