/** The copies of a volume as its writer sees them: who is greeted, who is left out, and which changes of the record it asks for. */
import type { Core, Operation, Peer, WriterRecord } from './core.ts';
import { type DiskError, type FromCopy, REGION_BYTES, regionsOf, SILENT_MS } from './messages.ts';
import { answer, end, forget, missed, readFromOne, sendOperation, settle } from './operations.ts';
import { grown } from './snapshot-chain.ts';

/** A copy whose disk has not done a work for so long is left out, if another has. */
const STUCK_MS = 10_000;
/** A copy whose disk refused something is tried again. */
const RETRY_MS = 15_000;
/** While somebody uses the volume, and otherwise. Several fit into a promise (LEASE_MS). */
const [BEAT_MS, IDLE_BEAT_MS] = [1000, 4000];

type Welcome = Extract<FromCopy, { type: 'welcome' }>;

export function newPeer(core: Core, node: string, nowMs: number): Peer {
  const used = [...core.peers.values()].reduce((bits, { bit }) => bits | bit, 0);
  const bit = ~used & (used + 1);
  const peer: Peer = {
    ...{ node, bit, session: 0, link: 'none', isWhole: false, retryMs: 0, beatMs: 0, leaseMs: 0 },
    silentSinceMs: nowMs,
  };
  core.peers.set(node, peer);
  return peer;
}

export function greet(core: Core, peer: Peer, nowMs: number): void {
  core.session += 1;
  peer.session = core.session;
  peer.link = 'greeted';
  peer.beatMs = nowMs;
  peer.silentSinceMs ??= nowMs;
  core.send(peer, { type: 'hello' });
  // Pods do not wait for it before it is here. It gets what it misses when it is filled.
  if ((core.counting & peer.bit) === 0) forget(core, peer, nowMs);
}

export function beat(core: Core, peer: Peer, nowMs: number): void {
  peer.beatMs = nowMs;
  peer.silentSinceMs ??= nowMs;
  core.send(peer, { type: 'beat', sentMs: nowMs });
}

/** Continues without a copy that is behind. What it misses from now on is noted, and it is greeted again. */
export function leave(core: Core, peer: Peer, nowMs: number): void {
  const isGreeted = peer.link === 'greeted';
  if (!isGreeted) peer.link = 'none';
  peer.joining = undefined;
  core.count();
  forget(core, peer, nowMs);
  if (!isGreeted && core.state === 'serving' && peer.trouble === undefined) greet(core, peer, nowMs);
}

function postpone(peer: Peer, nowMs: number): void {
  peer.trouble = 'failed';
  peer.retryMs = nowMs + RETRY_MS;
}

/** A copy is here again, while the volume is used. */
export function returned(core: Core, peer: Peer, welcome: Welcome, nowMs: number): void {
  const isEmpty = core.safe.isEmpty(welcome.even);
  core.isDue = true;
  if ((welcome.lost || isEmpty) && (peer.isWhole || peer.joining === 'asked')) {
    // It lacks writes that were acknowledged: first it leaves the record, then it is filled.
    peer.link = 'none';
    peer.trouble = 'lost';
    if ([...core.peers.values()].every(({ isWhole, trouble }) => !isWhole || trouble === 'lost')) end(core, 'lost');
    return;
  }
  const { todo } = peer;
  // What it was filled with already has a mark there, unless its files are gone since.
  const isGone = (mark: number, region: number): boolean =>
    mark > 0 && !(welcome.marks[region]! > 0) && todo?.has(region) === false;
  const hasLost = welcome.lost || (isEmpty && core.marks.some(isGone));
  if (hasLost) {
    peer.joining = undefined;
    core.count();
  }
  if (!peer.isWhole && (hasLost || todo === undefined)) {
    const since = isEmpty ? 1 : (core.record.copies.find(({ node }) => node === peer.node)?.since ?? 1);
    const own = core.safe.marksOfReturned(welcome.marks);
    peer.todo = new Set();
    for (let region = 0; region < core.marks.length; region += 1)
      if (core.marks[region]! >= since || (own[region] ?? 0) >= since) peer.todo.add(region);
  }
  beat(core, peer, nowMs);
  for (const operation of core.operations.values())
    if ((operation.waiting & peer.bit) !== 0) sendOperation(core, peer, operation);
}

/** The region is copied again, if another copy has it. */
export function repair(core: Core, peer: Peer, region: number): void {
  const hasIt = (other: Peer): boolean => other !== peer && other.isWhole && other.todo?.has(region) === false;
  if (core.state !== 'serving' || peer.todo === undefined || ![...core.peers.values()].some(hasIt)) return;
  peer.todo.add(region);
  core.isDue = true;
}

export interface Refusal {
  peer: Peer;
  operation: Operation;
  error: DiskError;
}

export function refusedByDisk(core: Core, { peer, operation, error }: Refusal, nowMs: number): void {
  const isRead = operation.data === undefined && (operation.type === 'read' || operation.type === 'fill');
  core.isDue = true;
  if (isRead && core.state === 'serving') {
    // Another copy has the block, and this one gets it from there.
    const [first, last] = regionsOf(operation.at, operation.length);
    peer.todo!.add(first).add(last);
    readFromOne(core, operation, nowMs);
    return;
  }
  const hasOther = [...core.peers.values()].some((one) => one !== peer && one.isWhole && one.trouble === undefined);
  if (!peer.isWhole || hasOther) {
    postpone(peer, nowMs);
    if (!peer.isWhole && peer.joining !== 'asked') leave(core, peer, nowMs);
    return;
  }
  // The last whole copy cannot be left out: whoever asked is told. Others may have the write now, so they get the region from this one.
  operation.waiting &= ~peer.bit;
  const isReported = !operation.isAnswered;
  if (isReported) answer(core, operation, error);
  if (operation.type === 'write' && !core.safe.mustEnd(!isReported)) {
    for (const other of core.peers.values()) if (other !== peer) missed(other, operation);
    settle(core, operation, nowMs);
  }
  // What a failed sync has dropped is not known, and who wrote believes that the data is there.
  else end(core, 'lost');
}

/** Notices who is silent, greets those that may be back, and keeps up the promises. `stoodStill`: answers may wait to be read. */
export function tickCopies(core: Core, stoodStill: boolean, nowMs: number): void {
  const stuck = stoodStill ? 0 : stuckCopies(core, nowMs);
  core.silent = 0;
  const beatMs = core.operations.size + core.held.length > 0 || core.isDirty ? BEAT_MS : IDLE_BEAT_MS;
  for (const peer of core.peers.values()) {
    if (stoodStill && peer.silentSinceMs !== undefined) peer.silentSinceMs = nowMs;
    if (nowMs - (peer.silentSinceMs ?? nowMs) >= SILENT_MS || (stuck & peer.bit) !== 0) core.silent |= peer.bit;
  }
  for (const peer of [...core.peers.values()]) {
    const isSilent = (core.silent & peer.bit) !== 0;
    if (isSilent && !peer.isWhole && peer.joining !== 'asked') {
      // A slow disk would hold up the Pods again at once.
      if ((stuck & peer.bit) !== 0) postpone(peer, nowMs);
      leave(core, peer, nowMs);
    }
    if (peer.trouble === 'failed' && nowMs >= peer.retryMs) {
      peer.trouble = undefined;
      greet(core, peer, nowMs);
    }
    if (peer.link === 'here' && nowMs - peer.beatMs >= beatMs) beat(core, peer, nowMs);
    // The answer may have gone to a link that had ended.
    if (peer.link === 'greeted' && nowMs - peer.beatMs >= RETRY_MS) greet(core, peer, nowMs);
  }
}

/** Copies whose disks have not done something for long. Those that are behind hold up the Pods for a shorter time. */
function stuckCopies(core: Core, nowMs: number): number {
  let stuck = 0;
  for (const { sentMs, waiting } of core.operations.values()) {
    if (nowMs - sentMs < SILENT_MS) break;
    stuck |= nowMs - sentMs < STUCK_MS ? waiting & ~core.counting : waiting;
  }
  return stuck;
}

// ── the record ────────────────────────────────────────────────────────────────────────────────

/** Its files are new, and the volume is not. Before it serves, a writer knows only what the copies have said. */
export function mayLackAll(core: Core, { welcome }: Peer): boolean {
  if (core.state === 'serving' || welcome === undefined || !core.safe.isEmpty(welcome.even)) return false;
  return core.record.formatted === true || [...core.peers.values()].some((peer) => (peer.welcome?.even ?? 0) > 0);
}

/** The copies as the record should have them: without those that are gone, and with those that are whole again. Undefined: as it is. */
export function desiredCopies(core: Core): { copies: WriterRecord['copies']; joined: Peer[] } | undefined {
  const peers = [...core.peers.values()];
  // The last whole copy is never taken out.
  const isSafe = peers.some(
    (peer) => peer.isWhole && peer.link === 'here' && !core.isGone(peer) && !mayLackAll(core, peer),
  );
  const even = Math.max(...peers.map(({ isWhole, link, welcome }) => (isWhole && link === 'here' ? welcome!.even : 0)));
  const since = core.state === 'greeting' ? even : core.syncedMark;
  const joined: Peer[] = [];
  let isOther = false;
  const copies = core.record.copies.map((copy): WriterRecord['copies'][number] => {
    const { node } = copy;
    const peer = core.peers.get(node)!;
    if (peer.isWhole) {
      if (!isSafe || !core.isGone(peer)) return copy;
      isOther = true;
      const lacksAll = peer.trouble === 'lost' && core.safe.isEmpty(peer.welcome!.even);
      return { node, state: 'behind', since: lacksAll ? 1 : since };
    }
    if (peer.joining !== 'ready' && peer.joining !== 'asked') return copy;
    // If the copy was asked for as whole and is gone since, a change that keeps it out takes the place of that one.
    isOther = true;
    if (core.isGone(peer)) return copy;
    joined.push(peer);
    return { node, state: 'whole' };
  });
  return isOther ? { copies, joined } : undefined;
}

/** Brings the peers in line with the record. Returns those that have left it, that are no longer whole, and that are new. */
export function meet(core: Core, nowMs: number): { gone: Peer[]; left: Peer[]; added: Peer[] } {
  const { copies } = core.record;
  const gone = [...core.peers.values()].filter((peer) => !copies.some(({ node }) => node === peer.node));
  for (const { node } of gone) core.peers.delete(node);
  const [left, added]: [Peer[], Peer[]] = [[], []];
  for (const { node, state } of copies) {
    let peer = core.peers.get(node);
    if (peer === undefined) added.push((peer = newPeer(core, node, nowMs)));
    const { isWhole: wasWhole, joining } = peer;
    peer.isWhole = state === 'whole';
    if (peer.isWhole) peer.joining = undefined;
    else if (wasWhole) {
      peer.todo = undefined;
      left.push(peer);
    } else if (joining === 'asked') {
      // Somebody else changed the record first.
      peer.joining = 'ready';
      if (core.isGone(peer)) left.push(peer);
    }
    if (!peer.isWhole && peer.trouble === 'lost') {
      peer.trouble = undefined;
      peer.todo = undefined;
    }
  }
  core.count();
  core.marks = grown(core.marks, Math.ceil(core.record.bytes / REGION_BYTES));
  return { gone, left, added };
}
