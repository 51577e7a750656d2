/**
 * A writer's operations, requested or its own: the order in which they start, which copies must answer, and when they
 * complete.
 */
import type { Answer, Comparison, Core, EndReason, Operation, Peer, Wanted } from './core.ts';
import { type DiskError, REGION_BYTES, regionsOf } from './messages.ts';
import { canCompare } from './proof.ts';

/** While Pods write, copies mark this many regions in advance. After a crash the next writer compares them too. */
const HOT_REGIONS = 256;
/** The damage may last, and the other regions must be copied meanwhile. */
const UNREADABLE_RETRY_MS = 5000;

export function ask(core: Core, wanted: Wanted & { request: number }, nowMs: number): void {
  if (core.state === 'ended' || core.closing !== undefined) {
    core.out.answers.push({ request: wanted.request, error: 'ended' });
    if (wanted.type === 'write') core.out.freed.push(wanted.request);
    return;
  }
  core.requests += 1;
  begin(core, wanted, nowMs);
}

export function begin(core: Core, wanted: Wanted, nowMs: number): void {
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

/** Asks these copies for the checksums of a region. The result arrives in `core.compared`. */
export function beginComparison(
  core: Core,
  { peers, ...about }: Omit<Comparison, 'sides'> & { peers: readonly Peer[] },
  nowMs: number,
): void {
  const comparison = { ...about, sides: peers.map((peer) => ({ peer, session: peer.session })) };
  begin(core, { type: 'compare', ...core.rangeOf(about.region), comparison }, nowMs);
}

/**
 * It waits for acknowledged writes that may still be batched in the links (`mayWait`); a heartbeat flushes them and their
 * responses.
 */
function hold(core: Core, operation: Operation, nowMs: number): void {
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

function mayStart(core: Core, operation: Operation): boolean {
  if (operation.request !== undefined && core.state !== 'serving') return false;
  if (operation.type === 'write' && core.pendingSnapshot !== undefined && core.safe.mustWaitForSnapshot()) return false;
  // A discard is answered before it starts, and a flush covers all that was answered.
  if (operation.type === 'flush' && operation.request !== undefined) return !core.held.some(isAnswered);
  if (operation.length === 0) return true;
  for (const other of core.operations.values()) if (mustFollow(core, operation, other)) return false;
  return !core.held.some((other) => mustFollow(core, operation, other));
}

const isAnswered = (operation: Operation): boolean => operation.isAnswered;

/** Reads wait too: a write in flight may be on one copy, and not on the next one that is read. */
function mustFollow(core: Core, operation: Operation, other: Operation): boolean {
  if (other.type !== 'write' && other.type !== 'fill' && other.type !== 'compare') return false;
  if (operation.type === 'read' && other.type !== 'write') return false;
  const overlaps = operation.at < other.at + other.length && other.at < operation.at + operation.length;
  return overlaps && core.safe.mustFollow();
}

/** Starts operations that were waiting for others. */
export function release(core: Core, nowMs: number): void {
  const { held } = core;
  core.held = [];
  for (const operation of held)
    if (mayStart(core, operation)) start(core, operation, nowMs);
    else hold(core, operation, nowMs);
}

function start(core: Core, operation: Operation, nowMs: number): void {
  const { type, at, length } = operation;
  core.operations.set(operation.id, operation);
  operation.mark = core.mark;
  operation.sentMs = nowMs;
  if (type === 'read' || type === 'fill') {
    readFromOne(core, operation, nowMs);
    return;
  }
  if (operation.comparison !== undefined) {
    for (const { peer } of operation.comparison.sides) {
      if (peer.link !== 'here' || core.peers.get(peer.node) !== peer) continue;
      operation.waiting |= peer.bit;
      sendOperation(core, peer, operation);
    }
    settle(core, operation, nowMs);
    return;
  }
  operation.waiting = core.counting;
  if (type === 'write') {
    core.isDirty = true;
    const [first, last] = regionsOf(at, length);
    const mayAnswer = core.marks.subarray(first, last + 1).every((mark) => mark > 0);
    core.marks.fill(core.mark, first, last + 1);
    // Flushes wait for it, and so do overlapping reads and writes.
    if (mayAnswer && !operation.isAnswered) answer(core, operation);
  }
  for (const peer of core.peers.values()) {
    const isHere = peer.link === 'here';
    if (type === 'write' && isHere) operation.waiting |= peer.bit;
    if ((operation.waiting & peer.bit) === 0) {
      if (type === 'write') missed(peer, operation);
    } else if (isHere) sendOperation(core, peer, operation);
  }
}

/** Reads from the local copy, or from another that has this range in sync. */
export function readFromOne(core: Core, operation: Operation, nowMs: number): void {
  const [first, last] = regionsOf(operation.at, operation.length);
  let source: Peer | undefined;
  let isAnywhere = false;
  for (const peer of core.peers.values()) {
    if (!peer.isWhole || peer.todo?.has(first) === true || peer.todo?.has(last) === true) continue;
    isAnywhere = true;
    if (peer.link !== 'here' || core.isGone(peer)) continue;
    if (source === undefined || peer.node === core.node) source = peer;
  }
  operation.waiting = source?.bit ?? 0;
  if (source !== undefined) sendOperation(core, source, operation);
  else if (!isAnywhere) fail(core, operation, 'damaged', nowMs);
}

export function sendOperation(
  core: Core,
  peer: Peer,
  { id, type, at, length, data, mark, isAnswered, comparison }: Operation,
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
    // A snapshot would have to save them immediately, while writes wait for it.
    const hot = core.isDirty && data === undefined ? HOT_REGIONS : 0;
    const floor = canCompare(peer.welcome!) && { floor: core.durableMark };
    core.send(peer, { type, id, even: mark, hot, ...floor, ...(data && { data }) });
  } else core.send(peer, { type, id });
}

/** A copy has done its part. */
export function done(
  core: Core,
  { peer, operation, data }: { peer: Peer; operation: Operation; data?: Uint8Array | undefined },
  nowMs: number,
): void {
  operation.waiting &= ~peer.bit;
  noteAcknowledgement(peer, operation);
  if (operation.type === 'even' && data !== undefined) core.pendingSnapshot?.nodes.push(peer.node);
  if (operation.type === 'read') operation.data = data;
  else if (operation.comparison !== undefined)
    operation.comparison.sides.find((side) => side.peer === peer)!.checksums = data!;
  else if (operation.type === 'fill') {
    const [region] = regionsOf(operation.at, operation.length);
    if (operation.data !== undefined) filled(peer, region, operation);
    else {
      operation.data = data;
      for (const target of core.peers.values()) {
        if (target.link !== 'here' || target.todo?.has(region) !== true) continue;
        if ((operation.target ?? target) !== target) continue;
        operation.waiting |= target.bit;
        sendOperation(core, target, operation);
      }
    }
  }
  settle(core, operation, nowMs);
}

/** The copy has to show this at its next handshake (proof.ts). */
function noteAcknowledgement({ expected }: Peer, { type, data, mark }: Operation): void {
  if (expected === undefined) return;
  const isWrite = type === 'write' || (type === 'fill' && data !== undefined);
  if (isWrite || type === 'flush') expected.acknowledged += 1;
  if (isWrite) expected.mark = Math.max(expected.mark, mark);
  if (type === 'even') expected.even = mark;
}

function filled(peer: Peer, region: number, { at, target }: Operation): void {
  if (target !== undefined) {
    // Without an entry the copy has missed a write since the comparison, and needs the whole region.
    const left = peer.differences.get(region)?.filter((range) => range.at !== at);
    if (left === undefined) return;
    peer.differences.set(region, left);
    if (left.length > 0) return;
  }
  caughtUp(peer, region);
}

/** The copy has the current content of this region. */
export function caughtUp({ todo, toCompare, differences }: Peer, region: number): void {
  todo?.delete(region);
  toCompare.delete(region);
  differences.delete(region);
}

/** Completes the operations that all copies which take writes have finished. Their data is not needed afterwards. */
export function settle(core: Core, operation: Operation, nowMs: number): void {
  const { id, type, waiting, data, request } = operation;
  if (!core.operations.has(id)) return;
  if ((type === 'read' || type === 'fill') && data === undefined) {
    if (waiting === 0) readFromOne(core, operation, nowMs);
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
    } else answer(core, operation);
  }
  if (waiting !== 0) return;
  core.operations.delete(id);
  if (type === 'write') {
    core.bytes -= data?.length ?? 0;
    if (request !== undefined) core.out.freed.push(request);
    settleFlushes(core, nowMs);
  }
  if (type === 'write' || type === 'fill' || type === 'compare') {
    if (core.held.length > 0) release(core, nowMs);
    if (core.markPhase === 'writes') core.isDue = true;
  }
  if (type === 'fill') {
    core.filling.delete(Math.floor(operation.at / REGION_BYTES));
    core.isDue = true;
  } else if (operation.comparison !== undefined) {
    core.compared[operation.comparison.purpose].push(operation.comparison);
    core.isDue = true;
  } else if ((type === 'flush' && request === undefined) || type === 'even') {
    core.markPhase = type === 'even' ? 'evened' : 'flushed';
    core.isDue = true;
  } else if (type === 'bye') end(core, 'closed');
  if (core.closing !== undefined) core.isDue = true;
}

export function settleFlushes(core: Core, nowMs: number): void {
  const flushes = core.behindWrites;
  if (flushes.length > 0) core.behindWrites = [];
  for (const flush of flushes) settle(core, flush, nowMs);
}

/** A copy was excluded, and the others do not have a newer mark than it yet. marks-and-resync.ts starts one. */
function lacksMark(core: Core, { request }: Operation): boolean {
  if (request === undefined || core.safe.mustHaveDurableMark(core.durableMark >= core.durableMarkNeeded)) return false;
  core.isDue = true;
  return true;
}

/** A copy that failed a write may have flushed the others, and the record still calls it in sync. */
function isBehindWrites(core: Core, flush: Operation): boolean {
  for (const other of core.operations.values()) {
    if (other === flush) return false;
    if (other.type === 'write' && core.safe.mustHave(other.waiting, core.silent) !== 0) return true;
  }
  return false;
}

export function settleAll(core: Core, nowMs: number): void {
  for (const operation of [...core.operations.values()]) {
    const { type, data, waiting } = operation;
    // Another copy may answer sooner.
    if ((type === 'read' || type === 'fill') && data === undefined) operation.waiting = waiting & ~core.silent;
    settle(core, operation, nowMs);
  }
  answerLeased(core, nowMs);
}

function isLeased(core: Core, nowMs: number): boolean {
  for (const { bit, leaseMs } of core.peers.values())
    if ((core.counting & bit) !== 0 && leaseMs <= nowMs) return !core.safe.mustBeLeased();
  return true;
}

export function answerLeased(core: Core, nowMs: number): void {
  if (core.unleased.length === 0 || !isLeased(core, nowMs)) return;
  const reads = core.unleased;
  core.unleased = [];
  for (const read of reads) answer(core, read);
  core.isDue = true;
}

export function answer(core: Core, operation: Operation, error?: Answer['error']): void {
  operation.isAnswered = true;
  const { request, type, data } = operation;
  if (request === undefined) return;
  core.requests -= 1;
  if (error !== undefined) core.out.answers.push({ request, error });
  else core.out.answers.push(type === 'read' ? { request, data: data! } : { request });
}

/** No copy can be read there, so none can be repaired. */
function fail(core: Core, operation: Operation, error: DiskError, nowMs: number): void {
  const [first, last] = regionsOf(operation.at, operation.length);
  for (const { isWhole, todo } of core.peers.values())
    for (let region = first; isWhole && region <= last; region += 1) todo?.delete(region);
  answer(core, operation, error);
  core.operations.delete(operation.id);
  if (operation.type === 'fill') {
    core.filling.delete(first);
    core.unreadable.set(first, nowMs + UNREADABLE_RETRY_MS);
  }
  if (core.held.length > 0) release(core, nowMs);
}

/** Stops waiting for this copy, and tracks the writes it misses. */
export function forget(core: Core, peer: Peer, nowMs: number): void {
  for (const operation of [...core.operations.values()]) {
    if ((operation.waiting & peer.bit) === 0) continue;
    operation.waiting &= ~peer.bit;
    if (operation.type === 'write') missed(peer, operation);
    settle(core, operation, nowMs);
  }
}

export function missed({ todo, differences }: Peer, { at, length }: Operation): void {
  if (todo === undefined) return;
  const [first, last] = regionsOf(at, length);
  for (let region = first; region <= last; region += 1) {
    todo.add(region);
    differences.delete(region);
  }
}

export function end(core: Core, reason: EndReason): void {
  if (core.state === 'ended') return;
  core.state = 'ended';
  core.endReason = reason;
  for (const operation of [...core.operations.values(), ...core.held, ...core.unleased])
    if (!operation.isAnswered) answer(core, operation, 'ended');
  if (core.pendingSnapshot !== undefined)
    core.out.answers.push({ request: core.pendingSnapshot.request, error: 'ended' });
  core.pendingSnapshot = undefined;
  core.operations.clear();
  core.behindWrites = [];
  core.bytes = 0;
  core.held = [];
  core.unleased = [];
}
