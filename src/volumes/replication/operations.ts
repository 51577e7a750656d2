/**
 * A writer's operations, both requested and internal: the order in which they start, which copies must respond, and
 * when they complete.
 */
import type {
  RegionResync,
  VolumeCopyPeer,
  VolumeIoRequest,
  VolumeWriterCore,
  VolumeWriterEndReason,
  VolumeWriterOperation,
  VolumeWriterResponse,
} from './core.ts';
import { noteFlushBesideFill } from './fill-pace.ts';
import { regionsOfByteRange, VOLUME_BLOCK_BYTES, type VolumeDiskResult } from './messages.ts';
import { copyReportsProgress } from './proof.ts';

/**
 * The number of regions that copies mark as written in advance while Pods are writing. After a crash, the next writer
 * compares these regions too.
 */
const HOT_REGIONS = 256;
const BATCHED_OPERATIONS_MAX = 64;

export function submitVolumeIoRequest(
  core: VolumeWriterCore,
  wanted: VolumeIoRequest & { request: number },
  nowMs: number,
): void {
  if (core.state === 'ended' || core.closing !== undefined) {
    core.out.answers.push({ request: wanted.request, error: 'ended' });
    if (wanted.type === 'write') core.out.freed.push(wanted.request);
    return;
  }
  core.requests += 1;
  beginVolumeOperation(core, wanted, nowMs);
}

export function beginVolumeOperation(core: VolumeWriterCore, wanted: VolumeIoRequest, nowMs: number): void {
  // All operations get the same fields. V8 then gives them one shape, which makes every later access cheap.
  const { type, at, length, data, isLost, request, resync, source, targets } = wanted;
  const operation = {
    type,
    at,
    length,
    data,
    isLost,
    request,
    resync,
    source,
    targets,
    id: core.nextId++,
    askedMs: nowMs,
    sentMs: 0,
    mark: 0,
    waiting: 0,
    // The outcome of a `discard` is not reported.
    isAnswered: type === 'write' && request === undefined,
  };
  core.bytes += type === 'write' ? (data?.length ?? 0) : 0;
  if (mayStart(core, operation)) start(core, operation, nowMs);
  else hold(core, operation, nowMs);
}

/**
 * Queues an operation behind the operations that must precede it. Those may be acknowledged writes that are still
 * batched in the links (`mayWait`), so a heartbeat is sent to flush the batches in both directions.
 */
function hold(core: VolumeWriterCore, operation: VolumeWriterOperation, nowMs: number): void {
  core.held.push(operation);
  let late = 0;
  for (const other of core.operations.values()) {
    if (other.type !== 'write' || other.isHurried === true || !mustFollow(core, operation, other)) continue;
    other.isHurried = true;
    late |= other.waiting;
  }
  for (const peer of core.peers.values())
    if ((late & peer.bit) !== 0 && peer.link === 'here' && peer.node !== core.node)
      core.send(peer, { type: 'beat', sentMs: nowMs });
}

function mayStart(core: VolumeWriterCore, operation: VolumeWriterOperation): boolean {
  const { type, request } = operation;
  if (request !== undefined && core.state !== 'serving') return false;
  const isSnapshotting = core.pendingSnapshot?.hasBegun === true;
  if (type === 'write' && isSnapshotting && core.safe.mustWaitForSnapshot()) return false;
  // A discard is acknowledged while it is still queued, and a flush must cover every acknowledged request, so the flush
  // waits for it.
  if (type === 'flush' && request !== undefined) return !core.held.some(isAnswered);
  // The `compare` of a resync has locked the region for its other operations.
  if (operation.length === 0 || (operation.resync !== undefined && type !== 'compare')) return true;
  if (operation.followsRepair === true && isUnderRepair(core, operation)) return false;
  for (const other of core.operations.values()) if (mustFollow(core, operation, other)) return false;
  // A snapshot may wait for this resync, and the queued writes wait for the snapshot.
  if (type === 'compare' && isSnapshotting) return true;
  return !core.held.some((other) => mustFollow(core, operation, other));
}

export const isBacklogSync = ({ type, targets }: VolumeWriterOperation): boolean =>
  type === 'flush' && targets !== undefined;

const isAnswered = (operation: VolumeWriterOperation): boolean => operation.isAnswered;

function isUnderRepair({ toRepair, resyncs }: VolumeWriterCore, { at, length }: VolumeWriterOperation): boolean {
  const [first, last] = regionsOfByteRange(at, length);
  return [first, last].some((region) => toRepair.has(region) || resyncs.get(region)?.purpose === 'repair');
}

/**
 * Whether an operation must wait for an overlapping one. Reads wait too, because a write in flight may have reached one
 * copy but not the one that is read next.
 */
function mustFollow(core: VolumeWriterCore, operation: VolumeWriterOperation, other: VolumeWriterOperation): boolean {
  if (other.type !== 'write' && (other.type !== 'compare' || operation.type === 'read')) return false;
  const overlaps = operation.at < other.at + other.length && other.at < operation.at + operation.length;
  return overlaps && core.safe.mustFollow();
}

/** Starts the queued operations whose preceding operations have finished. */
export function startUnblockedVolumeOperations(core: VolumeWriterCore, nowMs: number): void {
  const { held } = core;
  core.held = [];
  for (const operation of held)
    if (mayStart(core, operation)) start(core, operation, nowMs);
    else hold(core, operation, nowMs);
}

function start(core: VolumeWriterCore, operation: VolumeWriterOperation, nowMs: number): void {
  const { type, at, length } = operation;
  core.operations.set(operation.id, operation);
  operation.mark = core.mark;
  operation.sentMs = nowMs;
  if (type === 'read') {
    readFromOneVolumeCopy(core, operation);
    return;
  }
  if (operation.resync !== undefined && type !== 'flush') {
    startResyncOperation(core, operation, nowMs);
    return;
  }
  operation.waiting = operation.targets ?? core.counting;
  if (type === 'write') {
    core.isDirty = true;
    const [first, last] = regionsOfByteRange(at, length);
    const mayAnswer = core.marks.subarray(first, last + 1).every((mark) => mark > 0);
    core.marks.fill(core.mark, first, last + 1);
    // The write can be acknowledged before the copies have it, because flushes and overlapping reads and writes wait
    // for it.
    if (mayAnswer && !operation.isAnswered) answerVolumeOperation(core, operation);
  }
  for (const peer of core.peers.values()) {
    const isHere = peer.link === 'here';
    if (type === 'write' && isHere) operation.waiting |= peer.bit;
    if ((operation.waiting & peer.bit) === 0) {
      if (type === 'write') recordMissedWrite(peer, operation);
    } else if (isHere) sendOperationToVolumeCopy(core, peer, operation);
  }
}

function startResyncOperation(core: VolumeWriterCore, operation: VolumeWriterOperation, nowMs: number): void {
  const { type, source, targets } = operation;
  const resync = operation.resync!;
  if (type === 'compare') resync.lock = operation;
  const asked = (type === 'fetch' ? source : targets) ?? 0;
  for (const { peer, session } of resync.sides) {
    if (type === 'compare' ? !core.hasBlockChecksums(peer) : (asked & peer.bit) === 0) continue;
    if (peer.link !== 'here' || peer.session !== session || core.peers.get(peer.node) !== peer) {
      resync.failure ??= 'interrupted';
      continue;
    }
    operation.waiting |= peer.bit;
    if (type === 'fill' && peer.isWhole) {
      core.marks[resync.region] = core.mark;
      core.isDirty = true;
    }
    sendOperationToVolumeCopy(core, peer, operation);
  }
  settleVolumeOperation(core, operation, nowMs);
}

/** Unlocks the region of a resync that has no operation in flight. */
export function endRegionResync(core: VolumeWriterCore, { region, lock }: RegionResync, nowMs: number): void {
  core.resyncs.delete(region);
  core.operations.delete(lock!.id);
  core.isDue = true;
  if (core.held.length > 0) startUnblockedVolumeOperations(core, nowMs);
}

/** Reads from the local copy, or from another that has this range in sync and has not failed to read it. */
function readFromOneVolumeCopy(core: VolumeWriterCore, operation: VolumeWriterOperation): void {
  const [first, last] = regionsOfByteRange(operation.at, operation.length);
  let source: VolumeCopyPeer | undefined;
  let isAnywhere = false;
  for (const peer of core.peers.values()) {
    if (!core.isSource(peer, first) || !core.isSource(peer, last) || (operation.failedOn ?? 0) & peer.bit) continue;
    isAnywhere = true;
    if (peer.link !== 'here' || core.isGone(peer)) continue;
    if (source === undefined || peer.node === core.node) source = peer;
  }
  operation.waiting = source?.bit ?? 0;
  if (source !== undefined) sendOperationToVolumeCopy(core, source, operation);
  if (isAnywhere) return;
  // A repair can piece the range together from several copies, including those that are behind.
  if (operation.followsRepair !== true) repeatAfterRepair(core, operation);
  else {
    core.operations.delete(operation.id);
    answerVolumeOperation(core, operation, 'damaged');
    core.isDue = true;
  }
}

function repeatAfterRepair(core: VolumeWriterCore, read: VolumeWriterOperation): void {
  for (const region of regionsOfByteRange(read.at, read.length)) core.scheduleRepair(region);
  core.operations.delete(read.id);
  // The read gets a new id, so that a late response from before the repair is ignored.
  core.held.push({ ...read, id: core.nextId++, waiting: 0, failedOn: 0, followsRepair: true });
}

/** Records that a copy could not read a range. It is read from another copy, and this one is repaired. */
export function failReadOnCopy(core: VolumeWriterCore, peer: VolumeCopyPeer, operation: VolumeWriterOperation): void {
  operation.failedOn = (operation.failedOn ?? 0) | peer.bit;
  if (operation.followsRepair !== true)
    for (const region of regionsOfByteRange(operation.at, operation.length)) core.scheduleRepair(region, peer);
  readFromOneVolumeCopy(core, operation);
}

export function sendOperationToVolumeCopy(
  core: VolumeWriterCore,
  peer: VolumeCopyPeer,
  { id, type, at, length, data, mark, isAnswered, isLost, resync }: VolumeWriterOperation,
): void {
  // A copy that has reconnected may run an earlier release by now, and would store zeros as if they were data.
  if (isLost === true && !core.storesLostBlocks(peer)) return stopVolumeWriter(core, 'lost');
  if (peer.expected !== undefined) peer.expected.acknowledgedAtMost += 1;
  if (type === 'write' || type === 'fill') {
    const write: Parameters<VolumeWriterCore['send']>[1] = { type: 'write', id, mark, at, length };
    if (data !== undefined) write.data = data;
    if (isLost === true) write.isLost = true;
    if (isAnswered && type === 'write' && !endsBatch(core, id)) write.mayWait = true;
    core.send(peer, write);
  } else if (type === 'read' || type === 'fetch') core.send(peer, { type: 'read', id, at, length });
  else if (type === 'compare' || type === 'adopt') {
    // A copy that has reconnected may run an earlier release by now.
    if (!core.hasBlockChecksums(peer)) core.send(peer, { type: 'flush', id });
    else if (type === 'adopt') core.send(peer, { type, id, at, length, data: data! });
    else core.send(peer, { type: 'checksums', id, at, length, isQuick: resync!.isQuick });
  } else if (type === 'settle') {
    // No regions are marked in advance for a snapshot, which would have to save them immediately while writes wait.
    const hot = core.isDirty && data === undefined ? HOT_REGIONS : 0;
    const floor = copyReportsProgress(peer.welcome!) && { floor: core.durableMark };
    core.send(peer, { type, id, syncedMark: mark, hot, ...floor, ...(data && { data }) });
  } else core.send(peer, { type, id });
}

/** While many operations are in flight, some writes do not wait, or the writer would be full until the batches are due. */
const endsBatch = ({ operations }: VolumeWriterCore, id: number): boolean =>
  operations.size >= BATCHED_OPERATIONS_MAX && id % BATCHED_OPERATIONS_MAX === 0;

/** Records that a copy has completed its part of an operation. */
export function completeOperationOnCopy(
  core: VolumeWriterCore,
  { peer, operation, result }: { peer: VolumeCopyPeer; operation: VolumeWriterOperation; result: VolumeDiskResult },
  nowMs: number,
): void {
  const { type, resync } = operation;
  const { data, isUnverified } = result;
  operation.waiting &= ~peer.bit;
  noteAcknowledgement(peer, operation);
  if (type === 'read' && isUnverified === true && operation.followsRepair !== true && canVerify(core)) {
    repeatAfterRepair(core, operation);
    return;
  }
  if (type === 'read' || type === 'fetch') operation.data = data;
  else if (type === 'compare') resync!.sides.find((side) => side.peer === peer)!.checksums = data;
  else if (type === 'settle' && data !== undefined) core.pendingSnapshot?.nodes.push(peer.node);
  settleVolumeOperation(core, operation, nowMs);
}

/** Whether a resync would give checksums to unverified blocks: by comparing them, or because no other copy exists. */
function canVerify(core: VolumeWriterCore): boolean {
  const peers = [...core.peers.values()];
  const able = peers.filter((peer) => (peer.isWhole || peer.isWitness === true) && core.hasBlockChecksums(peer));
  return able.length > 1 || peers.length === 1;
}

/** Records an acknowledgement, which the copy must account for at its next handshake (proof.ts). */
function noteAcknowledgement({ expected }: VolumeCopyPeer, { type, mark }: VolumeWriterOperation): void {
  if (expected === undefined) return;
  const isWrite = type === 'write' || type === 'fill';
  if (isWrite || type === 'flush') expected.acknowledged += 1;
  if (isWrite) expected.mark = Math.max(expected.mark, mark);
  if (type === 'settle') expected.syncedMark = mark;
}

/**
 * Answers and completes an operation once the copies have finished it. Its data is not needed afterwards.
 *
 * A flush is answered only when every copy that the record lists as in sync has synced all earlier writes. That
 * includes unresponsive copies until the record marks them as behind, because the next writer could otherwise start
 * from a copy without those writes. A read is answered only while all in-sync copies have granted a lease. Otherwise
 * another writer may already have started, and this one would return old data.
 */
export function settleVolumeOperation(core: VolumeWriterCore, operation: VolumeWriterOperation, nowMs: number): void {
  const { id, type, waiting, data, request } = operation;
  if (!core.operations.has(id)) return;
  if (operation.resync !== undefined) {
    if (waiting === 0) settleResyncOperation(core, operation, nowMs);
    return;
  }
  if (isBacklogSync(operation)) {
    if (waiting === 0) endBacklogSync(core, operation, nowMs);
    return;
  }
  if (type === 'read' && data === undefined) {
    if (waiting === 0) readFromOneVolumeCopy(core, operation);
    return;
  }
  if (!operation.isAnswered && core.safe.mustHave(waiting, core.silent) === 0) {
    if (type === 'read' && !isLeased(core, nowMs)) core.unleased.push(operation);
    else if (
      type === 'flush' &&
      (core.safe.mustFinish(isBehindWrites(core, operation)) || lacksMark(core, operation))
    ) {
      if (!core.behindWrites.includes(operation)) core.behindWrites.push(operation);
      return;
    } else {
      if (type === 'flush' && request !== undefined)
        noteFlushBesideFill(core.fillPace, operation.askedMs, nowMs, isSyncingFill(core));
      answerVolumeOperation(core, operation);
    }
  }
  if (waiting !== 0) return;
  core.operations.delete(id);
  if (type === 'write') {
    core.bytes -= data?.length ?? 0;
    core.finishedBytes += data?.length ?? 0;
    if (request !== undefined) core.out[operation.isAbandoned === true ? 'abandoned' : 'freed'].push(request);
    settleVolumeFlushes(core, nowMs);
    if (core.held.length > 0) startUnblockedVolumeOperations(core, nowMs);
    if (core.markPhase === 'writes') core.isDue = true;
  } else if ((type === 'flush' && request === undefined) || type === 'settle') {
    core.markPhase = type === 'settle' ? 'settled' : 'flushed';
    core.isDue = true;
  } else if (type === 'bye') stopVolumeWriter(core, 'closed');
  if (core.closing !== undefined) core.isDue = true;
}

function isSyncingFill({ peers }: VolumeWriterCore): boolean {
  for (const peer of peers.values()) if (peer.isSyncingFill) return true;
  return false;
}

function endBacklogSync(core: VolumeWriterCore, { id, targets }: VolumeWriterOperation, nowMs: number): void {
  core.operations.delete(id);
  core.fillPace.workedMs = nowMs;
  for (const peer of core.peers.values()) if (peer.bit === targets) peer.isSyncingFill = false;
  core.isDue = true;
}

function settleResyncOperation(core: VolumeWriterCore, operation: VolumeWriterOperation, nowMs: number): void {
  const { id, type, at, length, data, targets = 0, isAnswered } = operation;
  const resync = operation.resync!;
  if (isAnswered) return;
  operation.isAnswered = true;
  if (type !== 'compare') core.operations.delete(id);
  if (type === 'fetch' && resync.failure === undefined)
    beginVolumeOperation(core, { type: 'fill', at, length, data: data!, targets, resync }, nowMs);
  else {
    resync.pending -= 1;
    core.isDue = true;
  }
}

export function settleVolumeFlushes(core: VolumeWriterCore, nowMs: number): void {
  const flushes = core.behindWrites;
  if (flushes.length > 0) core.behindWrites = [];
  for (const flush of flushes) settleVolumeOperation(core, flush, nowMs);
}

/**
 * Whether a flush must wait for a new mark. That is the case after a copy was excluded, until the remaining copies have
 * a newer mark than the excluded one. Without that mark, nothing on the disks would show which copies have the flushed
 * writes. marks.ts starts the mark.
 */
function lacksMark(core: VolumeWriterCore, { request }: VolumeWriterOperation): boolean {
  if (request === undefined || core.durableMark >= core.durableMarkNeeded) return false;
  core.isDue = true;
  return true;
}

/**
 * Whether a flush must wait for an earlier write. A copy that failed that write may still have completed the flush, and
 * the record still lists it as in sync.
 */
function isBehindWrites(core: VolumeWriterCore, flush: VolumeWriterOperation): boolean {
  for (const other of core.operations.values()) {
    if (other === flush) return false;
    if (other.type === 'write' && core.safe.mustHave(other.waiting, core.silent) !== 0) return true;
  }
  return false;
}

export function settleAllVolumeOperations(core: VolumeWriterCore, nowMs: number): void {
  for (const operation of [...core.operations.values()]) {
    const { type, data, waiting } = operation;
    // Stop waiting for unresponsive copies, because another copy may respond sooner.
    if (type === 'read' && data === undefined) operation.waiting = waiting & ~core.silent;
    settleVolumeOperation(core, operation, nowMs);
  }
  answerVolumeReadsUnderLease(core, nowMs);
}

function isLeased(core: VolumeWriterCore, nowMs: number): boolean {
  for (const { bit, leaseMs } of core.peers.values())
    if ((core.counting & bit) !== 0 && leaseMs <= nowMs) return !core.safe.mustBeLeased();
  return true;
}

export function answerVolumeReadsUnderLease(core: VolumeWriterCore, nowMs: number): void {
  if (core.unleased.length === 0 || !isLeased(core, nowMs)) return;
  const reads = core.unleased;
  core.unleased = [];
  for (const read of reads) answerVolumeOperation(core, read);
  core.isDue = true;
}

export function answerVolumeOperation(
  core: VolumeWriterCore,
  operation: VolumeWriterOperation,
  error?: VolumeWriterResponse['error'],
): void {
  operation.isAnswered = true;
  const { request, type, data } = operation;
  if (request === undefined) return;
  core.requests -= 1;
  if (error !== undefined) core.out.answers.push({ request, error });
  else core.out.answers.push(type === 'read' ? { request, data: data! } : { request });
}

/** Stops waiting for this copy, and tracks the writes it misses. */
export function stopWaitingForCopy(core: VolumeWriterCore, peer: VolumeCopyPeer, nowMs: number): void {
  for (const operation of [...core.operations.values()]) {
    if ((operation.waiting & peer.bit) === 0) continue;
    operation.waiting &= ~peer.bit;
    if (operation.type === 'write') {
      operation.isAbandoned = true;
      recordMissedWrite(peer, operation);
    }
    if (operation.resync !== undefined) operation.resync.failure ??= 'interrupted';
    settleVolumeOperation(core, operation, nowMs);
  }
}

export function recordMissedWrite(peer: VolumeCopyPeer, { at, length }: VolumeWriterOperation): void {
  // A block that was written in part stays unverified on the source, and this copy's version of it is now outdated.
  if (at % VOLUME_BLOCK_BYTES !== 0 || length % VOLUME_BLOCK_BYTES !== 0) peer.isWitness = false;
  const [first, last] = regionsOfByteRange(at, length);
  for (let region = first; region <= last; region += 1) peer.todo?.add(region);
}

export function stopVolumeWriter(core: VolumeWriterCore, reason: VolumeWriterEndReason): void {
  if (core.state === 'ended') return;
  core.state = 'ended';
  core.endReason = reason;
  for (const operation of [...core.operations.values(), ...core.held, ...core.unleased])
    if (!operation.isAnswered) answerVolumeOperation(core, operation, 'ended');
  if (core.pendingSnapshot !== undefined)
    core.out.answers.push({ request: core.pendingSnapshot.request, error: 'ended' });
  core.pendingSnapshot = undefined;
  core.operations.clear();
  core.resyncs.clear();
  core.behindWrites = [];
  core.bytes = 0;
  core.held = [];
  core.unleased = [];
}
