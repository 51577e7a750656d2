/**
 * A writer's operations, both requested and internal: the order in which they start, which copies must respond, and
 * when they complete.
 */
import type {
  RegionComparison,
  VolumeCopyPeer,
  VolumeIoRequest,
  VolumeWriterCore,
  VolumeWriterEndReason,
  VolumeWriterOperation,
  VolumeWriterResponse,
} from './core.ts';
import { type DiskError, regionsOfByteRange, VOLUME_REGION_BYTES } from './messages.ts';
import { copySupportsComparison } from './proof.ts';

/**
 * The number of regions that copies mark as written in advance while Pods are writing. After a crash, the next writer
 * compares these regions too.
 */
const HOT_REGIONS = 256;
/**
 * The delay before an unreadable region is retried. The damage may persist, and the other regions must be copied
 * meanwhile.
 */
const UNREADABLE_RETRY_MS = 5000;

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
  const operation = {
    ...wanted,
    id: core.nextId++,
    askedMs: nowMs,
    sentMs: 0,
    mark: 0,
    waiting: 0,
    // The outcome of a `discard` is not reported.
    isAnswered: wanted.type === 'write' && wanted.request === undefined,
  };
  core.bytes += wanted.type === 'write' ? (wanted.data?.length ?? 0) : 0;
  if (mayStart(core, operation)) start(core, operation, nowMs);
  else hold(core, operation, nowMs);
}

/** Requests the checksums of a region from these copies. The result arrives in `core.compared`. */
export function beginRegionComparison(
  core: VolumeWriterCore,
  { peers, ...about }: Omit<RegionComparison, 'sides'> & { peers: readonly VolumeCopyPeer[] },
  nowMs: number,
): void {
  const comparison = { ...about, sides: peers.map((peer) => ({ peer, session: peer.session })) };
  beginVolumeOperation(core, { type: 'compare', ...core.rangeOf(about.region), comparison }, nowMs);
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
  if (operation.request !== undefined && core.state !== 'serving') return false;
  if (operation.type === 'write' && core.pendingSnapshot !== undefined && core.safe.mustWaitForSnapshot()) return false;
  // A discard is acknowledged while it is still queued, and a flush must cover every acknowledged request, so the flush
  // waits for it.
  if (operation.type === 'flush' && operation.request !== undefined) return !core.held.some(isAnswered);
  if (operation.length === 0) return true;
  for (const other of core.operations.values()) if (mustFollow(core, operation, other)) return false;
  return !core.held.some((other) => mustFollow(core, operation, other));
}

const isAnswered = (operation: VolumeWriterOperation): boolean => operation.isAnswered;

/**
 * Whether an operation must wait for an overlapping one. Reads wait too, because a write in flight may have reached one
 * copy but not the one that is read next.
 */
function mustFollow(core: VolumeWriterCore, operation: VolumeWriterOperation, other: VolumeWriterOperation): boolean {
  if (other.type !== 'write' && other.type !== 'fill' && other.type !== 'compare') return false;
  if (operation.type === 'read' && other.type !== 'write') return false;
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
  if (type === 'read' || type === 'fill') {
    readFromOneVolumeCopy(core, operation, nowMs);
    return;
  }
  if (operation.comparison !== undefined) {
    for (const { peer } of operation.comparison.sides) {
      if (peer.link !== 'here' || core.peers.get(peer.node) !== peer) continue;
      operation.waiting |= peer.bit;
      sendOperationToVolumeCopy(core, peer, operation);
    }
    settleVolumeOperation(core, operation, nowMs);
    return;
  }
  operation.waiting = core.counting;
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

/** Reads from the local copy, or from another that has this range in sync. */
export function readFromOneVolumeCopy(core: VolumeWriterCore, operation: VolumeWriterOperation, nowMs: number): void {
  const [first, last] = regionsOfByteRange(operation.at, operation.length);
  let source: VolumeCopyPeer | undefined;
  let isAnywhere = false;
  for (const peer of core.peers.values()) {
    if (!peer.isWhole || peer.todo?.has(first) === true || peer.todo?.has(last) === true) continue;
    isAnywhere = true;
    if (peer.link !== 'here' || core.isGone(peer)) continue;
    if (source === undefined || peer.node === core.node) source = peer;
  }
  operation.waiting = source?.bit ?? 0;
  if (source !== undefined) sendOperationToVolumeCopy(core, source, operation);
  else if (!isAnywhere) fail(core, operation, 'damaged', nowMs);
}

export function sendOperationToVolumeCopy(
  core: VolumeWriterCore,
  peer: VolumeCopyPeer,
  { id, type, at, length, data, mark, isAnswered, comparison }: VolumeWriterOperation,
): void {
  if (peer.expected !== undefined) peer.expected.acknowledgedAtMost += 1;
  if (type === 'write' || (type === 'fill' && data !== undefined))
    core.send(peer, {
      type: 'write',
      id,
      mark,
      at,
      length,
      ...(data && { data }),
      ...(isAnswered && { mayWait: true }),
    });
  else if (type === 'read' || type === 'fill') core.send(peer, { type: 'read', id, at, length });
  else if (type === 'compare') core.send(peer, { type: 'checksums', id, at, length, isQuick: comparison!.isQuick });
  else if (type === 'even') {
    // No regions are marked in advance for a snapshot, which would have to save them immediately while writes wait.
    const hot = core.isDirty && data === undefined ? HOT_REGIONS : 0;
    const floor = copySupportsComparison(peer.welcome!) && { floor: core.durableMark };
    core.send(peer, { type, id, even: mark, hot, ...floor, ...(data && { data }) });
  } else core.send(peer, { type, id });
}

/** Records that a copy has completed its part of an operation. */
export function completeOperationOnCopy(
  core: VolumeWriterCore,
  { peer, operation, data }: { peer: VolumeCopyPeer; operation: VolumeWriterOperation; data?: Uint8Array | undefined },
  nowMs: number,
): void {
  operation.waiting &= ~peer.bit;
  noteAcknowledgement(peer, operation);
  if (operation.type === 'even' && data !== undefined) core.pendingSnapshot?.nodes.push(peer.node);
  if (operation.type === 'read') operation.data = data;
  else if (operation.comparison !== undefined)
    operation.comparison.sides.find((side) => side.peer === peer)!.checksums = data!;
  else if (operation.type === 'fill') {
    const [region] = regionsOfByteRange(operation.at, operation.length);
    if (operation.data !== undefined) filled(peer, region, operation);
    else {
      operation.data = data;
      for (const target of core.peers.values()) {
        if (target.link !== 'here' || target.todo?.has(region) !== true) continue;
        if ((operation.target ?? target) !== target) continue;
        operation.waiting |= target.bit;
        sendOperationToVolumeCopy(core, target, operation);
      }
    }
  }
  settleVolumeOperation(core, operation, nowMs);
}

/** Records an acknowledgement, which the copy must account for at its next handshake (proof.ts). */
function noteAcknowledgement({ expected }: VolumeCopyPeer, { type, data, mark }: VolumeWriterOperation): void {
  if (expected === undefined) return;
  const isWrite = type === 'write' || (type === 'fill' && data !== undefined);
  if (isWrite || type === 'flush') expected.acknowledged += 1;
  if (isWrite) expected.mark = Math.max(expected.mark, mark);
  if (type === 'even') expected.even = mark;
}

function filled(peer: VolumeCopyPeer, region: number, { at, target }: VolumeWriterOperation): void {
  if (target !== undefined) {
    // If there is no entry, the copy has missed a write since the comparison, and needs the whole region.
    const left = peer.differences.get(region)?.filter((range) => range.at !== at);
    if (left === undefined) return;
    peer.differences.set(region, left);
    if (left.length > 0) return;
  }
  markRegionResynced(peer, region);
}

/** Records that a copy has the current content of a region. */
export function markRegionResynced({ todo, toCompare, differences }: VolumeCopyPeer, region: number): void {
  todo?.delete(region);
  toCompare.delete(region);
  differences.delete(region);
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
  if ((type === 'read' || type === 'fill') && data === undefined) {
    if (waiting === 0) readFromOneVolumeCopy(core, operation, nowMs);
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
    } else answerVolumeOperation(core, operation);
  }
  if (waiting !== 0) return;
  core.operations.delete(id);
  if (type === 'write') {
    core.bytes -= data?.length ?? 0;
    if (request !== undefined) core.out.freed.push(request);
    settleVolumeFlushes(core, nowMs);
  }
  if (type === 'write' || type === 'fill' || type === 'compare') {
    if (core.held.length > 0) startUnblockedVolumeOperations(core, nowMs);
    if (core.markPhase === 'writes') core.isDue = true;
  }
  if (type === 'fill') {
    core.filling.delete(Math.floor(operation.at / VOLUME_REGION_BYTES));
    core.isDue = true;
  } else if (operation.comparison !== undefined) {
    core.compared[operation.comparison.purpose].push(operation.comparison);
    core.isDue = true;
  } else if ((type === 'flush' && request === undefined) || type === 'even') {
    core.markPhase = type === 'even' ? 'evened' : 'flushed';
    core.isDue = true;
  } else if (type === 'bye') stopVolumeWriter(core, 'closed');
  if (core.closing !== undefined) core.isDue = true;
}

export function settleVolumeFlushes(core: VolumeWriterCore, nowMs: number): void {
  const flushes = core.behindWrites;
  if (flushes.length > 0) core.behindWrites = [];
  for (const flush of flushes) settleVolumeOperation(core, flush, nowMs);
}

/**
 * Whether a flush must wait for a new mark. That is the case after a copy was excluded, until the remaining copies have
 * a newer mark than the excluded one. Without that mark, nothing on the disks would show which copies have the flushed
 * writes. marks-and-resync.ts starts the mark.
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
    if ((type === 'read' || type === 'fill') && data === undefined) operation.waiting = waiting & ~core.silent;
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

/** Fails a read of a range that no copy can read. That range cannot be repaired on any copy either. */
function fail(core: VolumeWriterCore, operation: VolumeWriterOperation, error: DiskError, nowMs: number): void {
  const [first, last] = regionsOfByteRange(operation.at, operation.length);
  for (const { isWhole, todo } of core.peers.values())
    for (let region = first; isWhole && region <= last; region += 1) todo?.delete(region);
  answerVolumeOperation(core, operation, error);
  core.operations.delete(operation.id);
  if (operation.type === 'fill') {
    core.filling.delete(first);
    core.unreadable.set(first, nowMs + UNREADABLE_RETRY_MS);
  }
  if (core.held.length > 0) startUnblockedVolumeOperations(core, nowMs);
}

/** Stops waiting for this copy, and tracks the writes it misses. */
export function stopWaitingForCopy(core: VolumeWriterCore, peer: VolumeCopyPeer, nowMs: number): void {
  for (const operation of [...core.operations.values()]) {
    if ((operation.waiting & peer.bit) === 0) continue;
    operation.waiting &= ~peer.bit;
    if (operation.type === 'write') recordMissedWrite(peer, operation);
    settleVolumeOperation(core, operation, nowMs);
  }
}

export function recordMissedWrite({ todo, differences }: VolumeCopyPeer, { at, length }: VolumeWriterOperation): void {
  if (todo === undefined) return;
  const [first, last] = regionsOfByteRange(at, length);
  for (let region = first; region <= last; region += 1) {
    todo.add(region);
    differences.delete(region);
  }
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
  core.behindWrites = [];
  core.bytes = 0;
  core.held = [];
  core.unleased = [];
}
