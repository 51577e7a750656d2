/**
 * The one way in which copies are made equal, region by region. It serves a copy that is behind, a takeover, the repair
 * of a damaged block, and the comparison of in-sync copies (verification.ts).
 *
 * A resync locks its region against writes, collects the copies' block checksums, and moves only the blocks that differ
 * (resync-plan.ts). Each finished region stays finished, so an interrupted resync continues where it stopped.
 */
import { mayFill, syncFilledRegions } from './backlog.ts';
import { decodeBlockChecksums, encodeBlockChecksums } from './block-checksums.ts';
import type { RegionResync, VolumeCopyPeer, VolumeIoRequest, VolumeWriterCore } from './core.ts';
import { beginVolumeOperation, endRegionResync } from './operations.ts';
import { planRegionResync, type ResyncSide } from './resync-plan.ts';

/** The number of regions that are resynced concurrently, unless the Pods are busy or the last region was slow. */
const REGIONS_AT_ONCE = 4;
const SLOW_REGION_MS = 500;
/** The number of a region's transfers that are in flight. */
const TRANSFERS_AT_ONCE = 16;
/**
 * The delay before an unreadable region is retried. The damage may persist, and the other regions must be copied
 * meanwhile.
 */
const RETRY_MS = 5000;

/** Continues the running resyncs, and starts those that are due: first repairs, then the copies that are behind. */
export function advanceRegionResyncs(core: VolumeWriterCore, nowMs: number): void {
  for (const resync of [...core.resyncs.values()]) if (resync.pending === 0) advance(core, resync, nowMs);
  if (core.state !== 'serving' || core.closing === 'bye') return;
  for (const peer of core.peers.values()) if (takesPart(core, peer)) syncFilledRegions(core, peer, nowMs);
  for (const region of core.toRepair.keys()) {
    if (core.resyncs.size >= REGIONS_AT_ONCE) return;
    beginRegionResync(core, { region, purpose: 'repair', isQuick: false }, nowMs);
  }
  const most = core.requests > 0 || core.lastResyncMs > SLOW_REGION_MS ? 1 : REGIONS_AT_ONCE;
  if (!isAbleToResync(core)) return;
  // A copy that counts is filled without a rest, since marks and snapshots wait for its regions.
  const mayFillNow = (peer: VolumeCopyPeer): boolean =>
    takesPart(core, peer) && mayFill(peer) && (nowMs >= core.fillPace.restsUntilMs || (core.counting & peer.bit) !== 0);
  for (const peer of core.peers.values())
    for (const region of mayFillNow(peer) ? peer.todo! : []) {
      if (core.resyncs.size >= most) return;
      if (nowMs < (core.unreadable.get(region) ?? 0)) continue;
      core.fillPace.workedMs = nowMs;
      beginRegionResync(core, { region, purpose: 'catch-up', isQuick: peer.isComparedInFull !== true }, nowMs);
    }
}

const takesPart = (core: VolumeWriterCore, peer: VolumeCopyPeer): boolean =>
  peer.link === 'here' && peer.todo !== undefined && !core.isGone(peer);

/** A resync waits for the witnesses, because it would otherwise accept the blocks that they could correct. */
function isAbleToResync(core: VolumeWriterCore): boolean {
  const peers = [...core.peers.values()];
  return (
    peers.some((peer) => peer.isWhole && takesPart(core, peer)) &&
    peers.every((peer) => peer.isWitness !== true || takesPart(core, peer))
  );
}

/** Starts the resync of a region. Returns false if that is not possible now. */
export function beginRegionResync(
  core: VolumeWriterCore,
  wanted: Pick<RegionResync, 'region' | 'purpose' | 'isQuick'>,
  nowMs: number,
): boolean {
  const { region, purpose } = wanted;
  if (core.resyncs.has(region) || !isAbleToResync(core)) return false;
  const reporters = purpose === 'repair' ? core.toRepair.get(region)! : 0;
  // A copy that is behind may have the right content of a damaged block.
  const mayHelp = (peer: VolumeCopyPeer): boolean =>
    (purpose === 'repair' || peer.isWitness === true) && core.hasBlockChecksums(peer);
  const peers = [...core.peers.values()]
    .filter((peer) => takesPart(core, peer) && (peer.isWhole || peer.todo!.has(region) || mayHelp(peer)))
    .toSorted((a, b) => Number(b.node === core.node) - Number(a.node === core.node));
  if (!peers.some((peer) => core.isSource(peer, region))) return false;
  if (purpose === 'repair') core.toRepair.delete(region);
  const resync: RegionResync = {
    ...wanted,
    isQuick: wanted.isQuick && !peers.some((peer) => peer.isComparedInFull === true && peer.todo!.has(region)),
    // A copy without block checksums cannot say which blocks are damaged, so it receives the entire region.
    sides: peers.map((peer) => ({
      peer,
      session: peer.session,
      hasFailed: (reporters & peer.bit) !== 0 && !core.hasBlockChecksums(peer),
    })),
    phase: 'comparing',
    transfers: [],
    pending: 1,
    startedMs: nowMs,
  };
  core.resyncs.set(region, resync);
  core.unreadable.delete(region);
  beginVolumeOperation(core, { type: 'compare', ...core.rangeOf(region), resync }, nowMs);
  return true;
}

/** Runs the next phases of a resync that has no operation in flight. */
function advance(core: VolumeWriterCore, resync: RegionResync, nowMs: number): void {
  const isCurrent = resync.sides.every(({ peer, session }) => peer.link === 'here' && peer.session === session);
  if (!isCurrent) resync.failure ??= 'interrupted';
  if (resync.failure === undefined && resync.phase === 'comparing') plan(core, resync);
  if (resync.failure !== undefined || (resync.phase === 'confirming' && resync.transfers.length === 0)) {
    finish(core, resync, nowMs);
    return;
  }
  if (resync.transfers.length === 0) {
    resync.phase = 'confirming';
    resync.transfers = confirmations(core, resync);
  }
  const next = resync.transfers.splice(0, TRANSFERS_AT_ONCE);
  resync.pending = next.length;
  if (next.length === 0) advance(core, resync, nowMs);
  for (const request of next) beginVolumeOperation(core, { ...request, resync }, nowMs);
}

function plan(core: VolumeWriterCore, resync: RegionResync): void {
  const { region, sides } = resync;
  const described = sides.map(({ peer, checksums, hasFailed }): ResyncSide => ({
    role: core.isSource(peer, region) ? 'source' : peer.isWitness === true ? 'witness' : 'target',
    isFilled: peer.todo!.has(region),
    checksums: hasFailed ? 'unreadable' : checksums === undefined ? 'unknown' : decodeBlockChecksums(checksums),
  }));
  const mayGiveUp = [...core.peers.values()].every((peer) =>
    sides.some((side) => side.peer === peer) ? !peer.todo!.has(region) || core.storesLostBlocks(peer) : !peer.isWhole,
  );
  const planned = planRegionResync(described, { isOnlyCopy: core.peers.size === 1, mayGiveUp });
  const { at, length } = core.rangeOf(region);
  const blockBytes = length / planned.blocks;
  resync.phase = 'transferring';
  resync.plan = planned;
  resync.transfers = planned.transfers.map(({ first, count, from, to, isLost }) => ({
    type: from === undefined ? 'fill' : 'fetch',
    at: at + first * blockBytes,
    length: count * blockBytes,
    ...(isLost && { isLost }),
    source: from === undefined ? 0 : sides[from]!.peer.bit,
    targets: to.reduce((bits, side) => bits | sides[side]!.peer.bit, 0),
  }));
}

/** Returns the operations that end a resync, once its blocks have moved. */
function confirmations(core: VolumeWriterCore, resync: RegionResync): VolumeIoRequest[] {
  const { region, sides, plan: planned } = resync;
  const range = core.rangeOf(region);
  const requests: VolumeIoRequest[] = [];
  for (const [side, { peer }] of sides.entries()) {
    const adopted = planned!.adoptions.get(side);
    if (adopted !== undefined)
      requests.push({ type: 'adopt', ...range, data: encodeBlockChecksums(adopted), targets: peer.bit });
    // The region needs the mark of its last write even if its data is equal, because this copy may become the source of
    // a partial resync. An empty write sets the mark.
    const lacksMark = peer.todo!.has(region) && (peer.welcome!.marks[region] ?? 0) < core.marks[region]!;
    if (lacksMark && !hasReceivedBlocks(resync, side))
      requests.push({ type: 'fill', at: range.at, length: 0, targets: peer.bit });
  }
  // What a Pod reads next must not be undone by a power cut.
  if (hasRepairedInSyncCopy(resync)) requests.push({ type: 'flush', at: 0, length: 0 });
  return requests;
}

const hasReceivedBlocks = ({ plan: planned }: RegionResync, side: number): boolean =>
  planned?.transfers.some(({ to }) => to.includes(side)) === true;

export const hasRepairedInSyncCopy = (resync: RegionResync): boolean =>
  resync.sides.some(({ peer }, side) => peer.isWhole && hasReceivedBlocks(resync, side));

function finish(core: VolumeWriterCore, resync: RegionResync, nowMs: number): void {
  const { region, purpose, isQuick, failure, sides, plan: planned } = resync;
  core.lastResyncMs = nowMs - resync.startedMs;
  if (failure === undefined && !isQuick) core.lostRegions.delete(region);
  if (planned?.isUnreadable === true) core.lostRegions.add(region);
  if (failure === 'interrupted') {
    if (purpose === 'repair') core.scheduleRepair(region);
  } else if (failure === undefined && !planned!.isIncomplete)
    for (const [side, { peer }] of sides.entries()) {
      if ((core.counting & peer.bit) === 0 && hasReceivedBlocks(resync, side)) peer.unsyncedRegions += 1;
      peer.todo!.delete(region);
      if (peer.todo!.size === 0) peer.isWitness = peer.isComparedInFull = false;
    }
  // Stored checksums do not show damage, so the data is read next.
  else if (isQuick) core.scheduleRepair(region);
  else {
    core.unreadable.set(region, nowMs + RETRY_MS);
    // Reads that wait for the witnesses must not wait for a disk that fails.
    if (failure !== undefined) for (const peer of core.peers.values()) peer.isWitness = false;
  }
  if (purpose === 'verification') core.verified.push(resync);
  endRegionResync(core, resync, nowMs);
}
