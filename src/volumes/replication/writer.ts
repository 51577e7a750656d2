/**
 * The single writer of a volume. It takes the volume over, sends each write to all copies, excludes unresponsive
 * copies, and resyncs those that return. Requests are answered in any order, and data is passed by reference.
 *
 * Its states are handshake → starting → serving → ended. A writer that has ended fails all requests, and the
 * next writer has a new generation.
 * Read next: core.ts (its state, and which file does what).
 */
import { assert } from '#src/base/errors.ts';
import type { VolumeVerifyProgress } from '#src/volumes/record.ts';
import {
  confirmInSyncCopies,
  sendHelloToCopy,
  continueWithoutVolumeCopy,
  syncCopyPeersWithVolumeRecord,
  handleCopyDiskFailure,
  handleReconnectedVolumeCopy,
  tickVolumeCopyPeers,
  desiredVolumeCopies,
  keepRegionsWithoutSource,
  hasRecentHeartbeatAck,
} from './copies.ts';
import {
  type MessageFromVolumeCopy,
  regionsOfByteRange,
  VOLUME_COPY_UNRESPONSIVE_MS,
  VOLUME_REGION_BYTES,
  VOLUME_WRITER_LEASE_MARGIN_MS,
  VOLUME_WRITER_LEASE_MS,
  VOLUME_WRITER_REQUEST_TIMEOUT_MS,
  VOLUME_WRITER_TICK_MS,
} from './messages.ts';
import { VolumeWriterTakeover } from './takeover.ts';
import {
  VolumeWriterCore,
  type VolumeWriterEndReason,
  type VolumeWriterOperation,
  type VolumeWriterOutput,
  type VolumeWriterState,
  type WriterVolumeRecord,
} from './core.ts';
import { advanceVolumeSyncMark, beginVolumeSyncMark, requestWriterSnapshot, tickVolumeSyncMarks } from './marks.ts';
import {
  answerVolumeReadsUnderLease,
  beginVolumeOperation,
  completeOperationOnCopy,
  settleAllVolumeOperations,
  stopVolumeWriter,
  stopWaitingForCopy,
  submitVolumeIoRequest,
} from './operations.ts';
import { advanceRegionResyncs } from './resync.ts';
import { VOLUME_SAFEGUARDS, type VolumeSafeguards } from './safeguards.ts';
import { VolumeCopyVerifier } from './verification.ts';

export type { VolumeWriterResponse, VolumeWriterSnapshotResult, WriterVolumeRecord } from './core.ts';

/** The limits on requests and on bytes of writes in flight, at which `isFull` becomes true. */
export const VOLUME_WRITER_REQUESTS_MAX = 256;
export const VOLUME_WRITER_BYTES_MAX = 16 * VOLUME_REGION_BYTES;
/**
 * The bytes in flight are also limited to this, plus what the copies have finished in about the last second. On a slow
 * link, heartbeats and flushes would otherwise queue for so long that a healthy copy counts as stalled.
 */
const BYTES_IN_FLIGHT_MIN = 2 * VOLUME_REGION_BYTES;
/** The retry delay for a change of the volume record that got no response. */
const RETRY_MS = 2000;

export class VolumeWriter<R extends WriterVolumeRecord = WriterVolumeRecord> {
  readonly #core: VolumeWriterCore;
  readonly #takeover: VolumeWriterTakeover;
  readonly #verification: VolumeCopyVerifier;
  #tickedMs: number;
  /** The bytes of the writes that the copies have finished between the last two ticks. */
  #finishedBytes = 0;
  #discards: { request: number; at: number; length: number }[] = [];
  #asked: { revision: number | undefined; text: string; atMs: number } | undefined;

  /**
   * `record` must be committed, with this node as the writer and a new generation. The caller then opens links to all
   * copies, and reports them with `linked`.
   */
  constructor(options: { node: string; record: R; nowMs: number; safeguards?: VolumeSafeguards }) {
    const { node, record, nowMs, safeguards = VOLUME_SAFEGUARDS } = options;
    assert(record.writer === node, `the writer in the record is ${record.writer}, not ${node}`);
    this.#core = new VolumeWriterCore({ node, record, nowMs, safeguards });
    this.#takeover = new VolumeWriterTakeover(this.#core);
    this.#verification = new VolumeCopyVerifier(this.#core, nowMs);
    this.#tickedMs = nowMs;
    syncCopyPeersWithVolumeRecord(this.#core, nowMs);
  }

  get state(): VolumeWriterState {
    return this.#core.state;
  }
  get generation(): number {
    return this.#core.record.generation;
  }
  get bytes(): number {
    return this.#core.record.bytes;
  }
  get endReason(): VolumeWriterEndReason | undefined {
    return this.#core.endReason;
  }
  /** The send time of the newest heartbeat that all copies from which a successor could start have answered. */
  get confirmedMs(): number {
    const { peers, counting } = this.#core;
    return Math.min(...[...peers.values()].flatMap(({ bit, confirmedMs }) => (counting & bit ? [confirmedMs] : [])));
  }
  /** Since when no flush can succeed, because this node's own disk fails and the record still lists its copy as in sync. */
  get ownDiskFailedMs(): number | undefined {
    const own = this.#core.peers.get(this.#core.node);
    return own?.isWhole === true && own.trouble === 'failed' ? own.failedMs : undefined;
  }
  /** Tells the writer whether Pods run under its lease (../fencing/pod-lease.ts). */
  set hasPods(hasPods: boolean) {
    this.#core.hasPods = hasPods;
  }
  /** A counter that increases with every operation sent to the copies. */
  get asked(): number {
    return this.#core.nextId;
  }
  /** Whether the caller should stop reading requests until some are answered. */
  get isFull(): boolean {
    const { operations, held, bytes, finishedBytes } = this.#core;
    const bytesMax = Math.min(VOLUME_WRITER_BYTES_MAX, BYTES_IN_FLIGHT_MIN + finishedBytes + this.#finishedBytes);
    return operations.size + held.length >= VOLUME_WRITER_REQUESTS_MAX || bytes >= bytesMax;
  }
  /** Whether an operation waits for another, which a copy should therefore not delay. */
  get hasWaitingOperations(): boolean {
    return this.#core.held.length > 0;
  }
  /** The number of regions that each copy lacks, or undefined for a copy that has not responded yet. */
  get missing(): Record<string, number | undefined> {
    return Object.fromEntries([...this.#core.peers.values()].map(({ node, todo }) => [node, todo?.size]));
  }
  /** False if a copy runs a release that cannot mark blocks as lost. */
  get storesLostBlocks(): boolean {
    return [...this.#core.peers.values()].every(
      (peer) => peer.welcome === undefined || this.#core.storesLostBlocks(peer),
    );
  }
  /** Whether a resync has found a block that no copy has, and no later one has found it cured. */
  get hasLostBlocks(): boolean {
    return this.#core.lostRegions.size > 0;
  }
  /** The progress of the comparison that `kontiki volume verify` requested, or undefined if none is running. */
  get verifying(): VolumeVerifyProgress | undefined {
    return this.#verification.requestedProgress;
  }
  /** The number of regions that have been compared between in-sync copies. */
  get comparedRegions(): number {
    return this.#verification.comparedRegions;
  }
  /** Whether a comparison requested by `compareNow` is unfinished, or its result is not in the record yet. */
  get isComparing(): boolean {
    return this.#verification.isBusy;
  }

  // ── requests ────────────────────────────────────────────────────────────────────────────────

  /**
   * Writes data. The request is answered at once, as by a disk with a write cache, so unflushed data may be lost in a
   * crash. Writes to new regions are answered only when all copies have them, because a disk may be full. `data` is not
   * copied, and must not change until it is freed (`take`).
   */
  write(request: number, at: number, data: Uint8Array, nowMs: number): void {
    submitVolumeIoRequest(this.#core, { type: 'write', at, length: data.length, data, request }, nowMs);
  }

  /** Marks whole blocks as lost, like a write. It needs `storesLostBlocks`. */
  lose(request: number, at: number, length: number, nowMs: number): void {
    submitVolumeIoRequest(this.#core, { type: 'write', at, length, isLost: true, request }, nowMs);
  }

  /** Zeroes a range, which then takes no disk space. */
  discard(request: number, at: number, length: number, nowMs: number): void {
    this.#discards.push({ request, at, length });
    this.#advance(nowMs, true);
  }

  read(request: number, at: number, length: number, nowMs: number): void {
    submitVolumeIoRequest(this.#core, { type: 'read', at, length, request }, nowMs);
  }

  /**
   * Flushes the volume. The request is answered when all previously acknowledged writes are durable on all in-sync
   * copies.
   */
  flush(request: number, nowMs: number): void {
    submitVolumeIoRequest(this.#core, { type: 'flush', at: 0, length: 0, request }, nowMs);
  }

  /**
   * Takes a snapshot. The request is answered when the copies have a snapshot with all earlier writes and no later
   * ones. Only one is taken at a time.
   */
  snapshot(request: number, about: Uint8Array, nowMs: number): void {
    requestWriterSnapshot(this.#core, { request, about });
    this.#advance(nowMs, true);
  }

  /** Compares the in-sync copies by their stored checksums, without the throttling that protects a Pod. */
  compareNow(nowMs: number): void {
    this.#verification.hurry();
    this.#advance(nowMs, true);
  }

  /**
   * Syncs what has been written, and returns true once `close` would have nothing to wait for. Unlike `close`, it leaves
   * the writer usable. Call it repeatedly, and send no requests meanwhile.
   */
  prepareClose(nowMs: number): boolean {
    const core = this.#core;
    if (core.state !== 'serving') return true;
    if (core.requests > 0 || core.markPhase !== undefined) return false;
    if (!core.isDirty) return true;
    beginVolumeSyncMark(core, nowMs);
    this.#advance(nowMs);
    return false;
  }

  /**
   * Stops the writer once all requests are answered. The next writer then has nothing to resync, and unless Pods
   * still run under the lease, nothing to wait for.
   */
  close(nowMs: number): void {
    this.#core.closing ??= 'asked';
    if (this.state !== 'serving') stopVolumeWriter(this.#core, 'closed');
    this.#advance(nowMs, true);
  }

  /** Stops the writer at once, because its volume record is no longer valid. */
  abandon(): void {
    stopVolumeWriter(this.#core, 'replaced');
  }

  take(): VolumeWriterOutput<R> {
    const { out } = this.#core;
    this.#core.out = { messages: [], answers: [], freed: [], abandoned: [] };
    return out as VolumeWriterOutput<R>;
  }

  // ── events from links, the cluster and the clock ────────────────────────────────────────────

  /** Called when a link to the given node has opened. Messages sent over an older link may or may not have arrived. */
  linked(node: string, nowMs: number): void {
    const peer = this.#core.peers.get(node);
    if (peer === undefined || this.state === 'ended') return;
    if (peer.isWhole || (this.state === 'serving' && peer.trouble === undefined))
      sendHelloToCopy(this.#core, peer, nowMs);
    this.#advance(nowMs);
  }

  /** Receives the newest volume record after any change. */
  learn(record: R, nowMs: number): void {
    const core = this.#core;
    if (core.state === 'ended' || (record.revision ?? 0) <= (core.record.revision ?? 0)) return;
    if (record.generation !== core.record.generation || record.writer !== core.node) {
      stopVolumeWriter(core, 'replaced');
      return;
    }
    core.record = record;
    const { gone, left, added } = syncCopyPeersWithVolumeRecord(core, nowMs);
    if (core.state === 'serving') {
      keepRegionsWithoutSource(core);
      for (const peer of gone) stopWaitingForCopy(core, peer, nowMs);
      for (const peer of left) continueWithoutVolumeCopy(core, peer, nowMs);
      // Greet new copies now, because a link to their node may already be open.
      for (const peer of added) sendHelloToCopy(core, peer, nowMs);
    } else {
      for (const peer of left) peer.link = 'none';
      // Restart the takeover, because its source may be among the copies that left.
      if (core.state === 'starting' && left.length + gone.length > 0) this.#takeover.restart(nowMs);
    }
    settleAllVolumeOperations(core, nowMs);
    this.#advance(nowMs, true);
  }

  receive(from: string, message: MessageFromVolumeCopy, nowMs: number): void {
    const core = this.#core;
    const peer = core.peers.get(from);
    if (peer === undefined || core.state === 'ended') return;
    if (message.type === 'refused') {
      // If the copy has seen this session before, this process was rolled back with its machine, or has a clone.
      if (message.generation > core.record.generation || message.session === peer.session)
        stopVolumeWriter(core, 'replaced');
      return;
    }
    if (message.session !== peer.session) return;
    peer.silentSinceMs = undefined;
    if (message.type === 'welcome') {
      peer.welcome = message;
      peer.link = 'here';
      if (core.state === 'serving') handleReconnectedVolumeCopy(core, peer, message, nowMs);
      else this.#takeover.welcomed(peer, message, nowMs);
    } else if (message.type === 'done') {
      const operation = core.operations.get(message.id);
      if (operation === undefined || (operation.waiting & peer.bit) === 0) return;
      const { error } = message;
      if (error === undefined) completeOperationOnCopy(core, { peer, operation, result: message }, nowMs);
      else handleCopyDiskFailure(core, { peer, operation, error }, nowMs);
    } else if (message.type === 'damaged') core.scheduleRepair(message.region, peer);
    else {
      // A change of the volume record may have been waiting for this heartbeat response.
      core.isDue ||= !hasRecentHeartbeatAck(peer, nowMs);
      peer.confirmedMs = message.sentMs;
      peer.leaseMs = message.sentMs + VOLUME_WRITER_LEASE_MS - VOLUME_WRITER_LEASE_MARGIN_MS;
      answerVolumeReadsUnderLease(core, nowMs);
    }
    this.#advance(nowMs);
  }

  /** Runs the writer's timers. Call it every `VOLUME_WRITER_TICK_MS`. */
  tick(nowMs: number): void {
    const core = this.#core;
    if (core.state === 'ended') return;
    // If this process was paused, the copies' responses may be waiting to be read.
    const stoodStill = nowMs - this.#tickedMs > 4 * VOLUME_WRITER_TICK_MS;
    this.#tickedMs = nowMs;
    this.#finishedBytes = core.finishedBytes;
    core.finishedBytes = 0;
    tickVolumeCopyPeers(core, stoodStill, nowMs);
    if (core.state === 'serving' && this.#hasTimedOut(nowMs)) {
      stopVolumeWriter(core, core.closing === 'bye' ? 'closed' : 'unreachable');
      return;
    }
    settleAllVolumeOperations(core, nowMs);
    tickVolumeSyncMarks(core, nowMs);
    this.#verification.tick();
    this.#advance(nowMs, true);
  }

  /** Runs all work that has become possible. */
  #advance(nowMs: number, isDue = false): void {
    const core = this.#core;
    core.isDue ||= isDue;
    while (core.isDue && core.state !== 'ended') {
      core.isDue = false;
      advanceVolumeSyncMark(core, nowMs);
      this.#takeover.step(nowMs);
      this.#verification.step(nowMs);
      this.#requestRecordChange(nowMs);
      advanceRegionResyncs(core, nowMs);
      this.#discard(nowMs);
      this.#finish(nowMs);
    }
    if (core.state === 'ended') this.#discard(nowMs);
  }

  /** Returns true if no copy that is in sync has ever been written in this region, so that it is all zeros. */
  isUnwritten(region: number): boolean {
    // Until it serves, the writer has not collected the marks of the copies.
    return this.#core.state === 'serving' && this.#core.marks[region] === 0;
  }

  /**
   * Processes queued discards. Regions that were never written are skipped, because they are already zero. A discard is
   * answered at once, like a write.
   */
  #discard(nowMs: number): void {
    const core = this.#core;
    if (core.state !== 'serving' && core.state !== 'ended') return;
    for (const { request, at, length } of this.#discards.splice(0)) {
      const [first, last] = regionsOfByteRange(at, length);
      for (let from = first, to = first; core.state === 'serving' && from <= last; from = to) {
        const isWritten = core.marks[from]! > 0;
        while (to <= last && core.marks[to]! > 0 === isWritten) to += 1;
        const start = Math.max(at, from * VOLUME_REGION_BYTES);
        const end = Math.min(at + length, to * VOLUME_REGION_BYTES);
        if (isWritten) beginVolumeOperation(core, { type: 'write', at: start, length: end - start }, nowMs);
      }
      core.out.answers.push(core.state === 'ended' ? { request, error: 'ended' } : { request });
    }
  }

  /** Requests a change of the volume record: which copies are in sync, and the results of comparing them. */
  #requestRecordChange(nowMs: number): void {
    const core = this.#core;
    if (core.state === 'ended') return;
    confirmInSyncCopies(core, nowMs);
    const wished = desiredVolumeCopies(core, nowMs);
    const findings = this.#verification.unrecorded();
    if (wished === undefined && findings === undefined) return;
    const { revision, ...record } = findings ?? core.record;
    const to = { ...record, copies: wished?.copies ?? record.copies };
    const text = JSON.stringify([to.copies, to.verified, to.mismatch]);
    const last = this.#asked;
    if (last?.revision === revision && last?.text === text && nowMs - last.atMs < RETRY_MS) return;
    this.#asked = { revision, text, atMs: nowMs };
    for (const peer of wished?.joined ?? []) peer.joining = 'asked';
    core.out.change = { revision: revision ?? 0, to };
  }

  #hasTimedOut(nowMs: number): boolean {
    const { closing, markedMs, operations, held, unleased } = this.#core;
    if (closing === 'bye') return nowMs - markedMs >= VOLUME_COPY_UNRESPONSIVE_MS;
    const isOld = ({ request, type, isAnswered, askedMs }: VolumeWriterOperation): boolean =>
      request !== undefined && (!isAnswered || type === 'write') && nowMs - askedMs >= VOLUME_WRITER_REQUEST_TIMEOUT_MS;
    return [...operations.values()].some(isOld) || held.some(isOld) || unleased.some(isOld);
  }

  #finish(nowMs: number): void {
    const core = this.#core;
    if (core.closing !== 'asked' || core.state !== 'serving' || core.requests > 0 || core.markPhase !== undefined)
      return;
    if (core.isDirty) beginVolumeSyncMark(core, nowMs);
    // A `bye` gives the lease back, and a successor could then start beside these Pods.
    else if (core.hasPods) stopVolumeWriter(core, 'closed');
    else {
      core.closing = 'bye';
      core.markedMs = nowMs;
      beginVolumeOperation(core, { type: 'bye', at: 0, length: 0 }, nowMs);
    }
  }
}
