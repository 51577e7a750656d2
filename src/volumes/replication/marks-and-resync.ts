/**
 * Marks track what may differ between copies (core.ts). The writer starts a new one every few seconds, and fills copies that
 * are behind.
 */
import type { Core, Peer } from './core.ts';
import { REGION_BYTES } from './messages.ts';
import { begin, release, settleFlushes } from './operations.ts';

/** The interval of new marks, if something was written. */
const MARK_MS = 5000;
/** How many regions are copied concurrently: while the Pods write, and while they do not. */
const FILLS_BUSY = 1;
const FILLS_IDLE = 4;

/** New writes get a new mark at once. Those with an older one are finished and flushed, and then known to be equal everywhere. */
export function beginMark(core: Core, nowMs: number): void {
  if (core.markPhase !== undefined) return;
  core.mark += 1;
  core.markedMs = nowMs;
  core.isDirty = false;
  if (core.pendingSnapshot !== undefined) core.pendingSnapshot.hasBegun = true;
  for (const peer of core.peers.values()) if (mayJoin(peer)) peer.joining = 'marking';
  core.count();
  core.markPhase = 'writes';
  core.isDue = true;
}

/** A copy that has been filled joins with a new mark. */
function mayJoin({ isWhole, link, joining, todo, trouble }: Peer): boolean {
  return !isWhole && link === 'here' && joining === undefined && todo?.size === 0 && trouble === undefined;
}

export function tickMarks(core: Core, nowMs: number): void {
  if (core.state !== 'serving') return;
  const isFilled = [...core.peers.values()].some((peer) => mayJoin(peer));
  if (isFilled || (core.isDirty && nowMs - core.markedMs >= MARK_MS)) beginMark(core, nowMs);
}

/** The next step of a new mark, unless it has to wait. */
export function stepMark(core: Core, nowMs: number): void {
  if (core.markPhase === 'writes' && isOlderDone(core)) {
    core.markPhase = 'flush';
    begin(core, { type: 'flush', at: 0, length: 0 }, nowMs);
  } else if (core.markPhase === 'flushed') {
    core.syncedMark = core.mark;
    core.markPhase = 'even';
    const snapshot = core.pendingSnapshot?.hasBegun === true ? core.pendingSnapshot : undefined;
    begin(core, { type: 'even', at: 0, length: 0, data: snapshot?.about }, nowMs);
  } else if (core.markPhase === 'evened') {
    core.markPhase = undefined;
    core.durableMark = core.syncedMark;
    settleFlushes(core, nowMs);
    for (const peer of core.peers.values()) if (peer.joining === 'marking') peer.joining = 'ready';
    if (core.pendingSnapshot?.hasBegun === true) endSnapshot(core, core.pendingSnapshot, nowMs);
    core.isDue = true;
  } else if (core.markPhase === undefined && core.state === 'serving' && isMarkAwaited(core)) beginMark(core, nowMs);
}

const isMarkAwaited = ({
  pendingSnapshot: snapshot,
  behindWrites,
  durableMark: evened,
  durableMarkNeeded: evenNeeded,
}: Core): boolean => snapshot?.hasBegun === false || (behindWrites.length > 0 && evened < evenNeeded);

/** Snapshots the volume at one moment; copies tell old and new writes apart by their marks (snapshot-chain.ts). */
export function askSnapshot(core: Core, { request, about }: { request: number; about: Uint8Array }): void {
  if (core.state === 'ended' || core.closing !== undefined) core.out.answers.push({ request, error: 'ended' });
  else if (core.pendingSnapshot !== undefined) core.out.answers.push({ request, error: 'failed' });
  else {
    core.requests += 1;
    core.pendingSnapshot = { request, about, nodes: [], hasBegun: false };
  }
}

function endSnapshot(core: Core, { request, nodes }: NonNullable<Core['pendingSnapshot']>, nowMs: number): void {
  core.pendingSnapshot = undefined;
  core.requests -= 1;
  // Regions that were repaired meanwhile have the last mark already. New writes get one of their own, so that copies tell them apart.
  core.mark += 1;
  core.out.answers.push({ request, snapshot: { nodes, mark: core.mark } });
  release(core, nowMs);
}

function isOlderDone(core: Core): boolean {
  for (const { type, mark } of core.operations.values())
    if (mark < core.mark && (type === 'write' || type === 'fill')) return false;
  // Regions that are still different must keep a mark that says so.
  for (const { bit, todo } of core.peers.values())
    if ((core.counting & bit) !== 0 && todo !== undefined && todo.size > 0) return false;
  return true;
}

/** Copies regions to the copies that lack them, with less concurrency while the Pods are busy. */
export function fill(core: Core, nowMs: number): void {
  if (core.state !== 'evening' && core.state !== 'serving') return;
  const peers = [...core.peers.values()];
  const sources = peers.filter((peer) => peer.isWhole && peer.link === 'here' && !core.isGone(peer));
  const most = core.requests > 0 && core.state === 'serving' ? FILLS_BUSY : FILLS_IDLE;
  if (sources.length === 0) return;
  for (const { link, todo, trouble, isWhole } of peers) {
    if (link !== 'here' || trouble !== undefined || todo === undefined) continue;
    if (core.state === 'evening' && !isWhole) continue;
    for (const region of todo) {
      if (core.filling.size >= most) return;
      if (core.filling.has(region) || sources.every((source) => source.todo!.has(region))) continue;
      if (nowMs < (core.unreadable.get(region) ?? 0)) continue;
      core.unreadable.delete(region);
      core.filling.add(region);
      const at = region * REGION_BYTES;
      begin(core, { type: 'fill', at, length: Math.min(REGION_BYTES, core.record.bytes - at) }, nowMs);
    }
  }
}
