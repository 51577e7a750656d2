/** Marks track which regions may differ between copies (core.ts). The writer starts a new mark every few seconds. */
import { assert } from '#src/base/errors.ts';
import { hasBacklog } from './backlog.ts';
import type { VolumeCopyPeer, VolumeWriterCore } from './core.ts';
import { beginVolumeOperation, settleVolumeFlushes, startUnblockedVolumeOperations } from './operations.ts';

/** The interval between new marks, as long as something is being written. */
const MARK_MS = 5000;

/**
 * Starts a new mark. New writes get it at once. The writer then waits for all writes with an older mark, flushes all
 * counting copies, and only then sends them the new synced mark (`advanceVolumeSyncMark`).
 *
 * This order upholds the invariant behind partial resyncs: every region with a mark below a copy's synced mark is
 * durable there, and equal on all in-sync copies. Marks only rise, and a copy gets a synced mark only when it lacks no region.
 * If it were sent earlier, a later resync would skip a region that was in fact never written to that copy.
 */
export function beginVolumeSyncMark(core: VolumeWriterCore, nowMs: number): void {
  if (core.markPhase !== undefined) return;
  core.mark += 1;
  core.markedMs = nowMs;
  core.isDirty = false;
  if (isSnapshotDue(core)) core.pendingSnapshot!.hasBegun = true;
  for (const peer of core.peers.values()) if (mayJoin(core, peer)) peer.joining = 'marking';
  core.count();
  core.markPhase = 'writes';
  core.isDue = true;
}

/**
 * Whether a resynced copy may rejoin with the next mark. `continuedFrom` must first have been removed from the copy's
 * entry in the volume record. Otherwise the new mark would make the next writer consider the copy newer than the
 * volume.
 */
function mayJoin(core: VolumeWriterCore, peer: VolumeCopyPeer): boolean {
  const { isWhole, link, joining, todo, trouble } = peer;
  const isFilled = !isWhole && link === 'here' && joining === undefined && todo?.size === 0 && trouble === undefined;
  return isFilled && !hasBacklog(peer) && core.entryOf(peer).continuedFrom === undefined;
}

export function tickVolumeSyncMarks(core: VolumeWriterCore, nowMs: number): void {
  if (core.state !== 'serving') return;
  const isFilled = [...core.peers.values()].some((peer) => mayJoin(core, peer));
  if (isFilled || (core.isDirty && nowMs - core.markedMs >= MARK_MS)) beginVolumeSyncMark(core, nowMs);
}

/** Advances a new mark to its next phase, unless it still has to wait. */
export function advanceVolumeSyncMark(core: VolumeWriterCore, nowMs: number): void {
  if (core.markPhase === 'writes' && isOlderDone(core)) {
    core.markPhase = 'flush';
    beginVolumeOperation(core, { type: 'flush', at: 0, length: 0 }, nowMs);
  } else if (core.markPhase === 'flushed') {
    assert(core.syncedMark < core.mark, `the mark ${core.mark} does not follow the synced mark ${core.syncedMark}`);
    core.syncedMark = core.mark;
    core.markPhase = 'settle';
    const snapshot = core.pendingSnapshot?.hasBegun === true ? core.pendingSnapshot : undefined;
    beginVolumeOperation(core, { type: 'settle', at: 0, length: 0, data: snapshot?.about }, nowMs);
  } else if (core.markPhase === 'settled') {
    core.markPhase = undefined;
    core.durableMark = core.syncedMark;
    settleVolumeFlushes(core, nowMs);
    for (const peer of core.peers.values()) if (peer.joining === 'marking') peer.joining = 'ready';
    if (core.pendingSnapshot?.hasBegun === true) endSnapshot(core, core.pendingSnapshot, nowMs);
    core.isDue = true;
  } else if (core.markPhase === undefined && core.state === 'serving' && isMarkAwaited(core))
    beginVolumeSyncMark(core, nowMs);
}

/** A snapshot waits for the witnesses, because it would otherwise keep the unverified blocks that they can correct. */
const isSnapshotDue = (core: VolumeWriterCore): boolean =>
  core.state === 'serving' && core.pendingSnapshot?.hasBegun === false && !core.hasWitness;

const isMarkAwaited = (core: VolumeWriterCore): boolean =>
  isSnapshotDue(core) || (core.behindWrites.length > 0 && core.durableMark < core.durableMarkNeeded);

/**
 * Requests a snapshot of the volume at one point in time. Copies tell old and new writes apart by their marks
 * (snapshot-chain.ts).
 */
export function requestWriterSnapshot(
  core: VolumeWriterCore,
  { request, about }: { request: number; about: Uint8Array },
): void {
  if (core.state === 'ended' || core.closing !== undefined) core.out.answers.push({ request, error: 'ended' });
  else if (core.pendingSnapshot !== undefined) core.out.answers.push({ request, error: 'failed' });
  else {
    core.requests += 1;
    core.pendingSnapshot = { request, about, nodes: [], hasBegun: false };
  }
}

function endSnapshot(
  core: VolumeWriterCore,
  { request, nodes }: NonNullable<VolumeWriterCore['pendingSnapshot']>,
  nowMs: number,
): void {
  core.pendingSnapshot = undefined;
  core.requests -= 1;
  // Regions that were repaired meanwhile already have the last mark. New writes get a new one, so that copies can tell
  // them apart.
  core.mark += 1;
  core.out.answers.push({ request, snapshot: { nodes, mark: core.mark } });
  startUnblockedVolumeOperations(core, nowMs);
}

function isOlderDone(core: VolumeWriterCore): boolean {
  for (const { type, mark } of core.operations.values())
    if (mark < core.mark && (type === 'write' || type === 'compare')) return false;
  // The synced mark is not advanced until all differing regions are resynced, because their marks must
  // keep showing that they may differ.
  for (const { bit, todo } of core.peers.values())
    if ((core.counting & bit) !== 0 && todo !== undefined && todo.size > 0) return false;
  return true;
}
