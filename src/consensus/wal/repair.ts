/**
 * Builds a valid log from a damaged one.
 *
 * The new log lacks entries that this node may have acknowledged, yet it looks intact. If the node forgot that, it
 * could vote for a candidate without a committed entry. So before the files are swapped, a durable marker records how
 * far the node may have acknowledged. Until the leader has resent the entries up to there, the node does not campaign,
 * and votes only for candidates that have them all (`impaired` in raft). The damaged files of the latest repair are
 * kept in `<directory>/damaged`. Every step can be repeated after a crash:
 *
 *   new log in <directory>/repaired → marker {stage: 'built'} → old files to damaged/ → new files up → {stage: 'refilling'}
 */
import type { Disk } from '#src/base/ports/disk.ts';
import { errorMessageOf, KontikiError, isKontikiError } from '#src/base/errors.ts';
import { writeFileAtomic } from '#src/base/ports/atomic-file.ts';
import type { Wal } from './interface.ts';
import {
  damagedWalDirectory,
  isSpareSegmentFileName,
  isWalFileName,
  repairedWalDirectory,
  walSpaceReserveFile,
} from './names.ts';
import { isWalMarkerName, readWalMarker, removeWalMarker, walMarkerPath, writeWalMarker } from './marker-files.ts';
import { salvageWal, type SalvagedWal } from './salvage.ts';
import { readSnapshotFile } from './snapshot-file.ts';
import type { WalContext } from './safeguards.ts';

const NOTE = 'repair';
const ASIDE = damagedWalDirectory;
const FRESH = repairedWalDirectory;
/**
 * The advice for a log that cannot be repaired. This directory may be the last copy, so it should be discarded only if
 * other nodes have all the data.
 */
export const WAL_REJOIN_REMEDY =
  "While other nodes have a leader, end its membership (kontiki member remove) and let it rejoin ('kontiki join --anew' keeps volumes); " +
  "otherwise 'kontiki recover DIR' shows what is intact, and creates a new cluster from it";

/** Damage to the log that the node cannot repair by itself. */
export class UnrepairableWalError extends KontikiError {
  readonly obstacle: 'marker-damaged' | 'only-voter' | 'vote-uncertain';

  constructor(obstacle: UnrepairableWalError['obstacle'], message: string) {
    super('WAL_CORRUPT', `${message}. ${WAL_REJOIN_REMEDY}`, 'never');
    this.obstacle = obstacle;
  }
}

export interface WalRepairMarker {
  stage: 'built' | 'refilling';
  repairTo: number;
  /** The node's term at the time of the repair; no lost entry has a newer term. Markers from older releases lack it. */
  repairTerm?: number;
  why: string;
  /**
   * The sequence number of this repair. It is part of the name of the file that shows that all damaged files have been
   * moved aside.
   */
  generation: number;
}

/**
 * Reads the marker of a repair in progress, or returns undefined if there is none.
 * @throws WAL_CORRUPT if the marker itself is damaged.
 */
export async function readWalRepairMarker({
  disk,
  directory,
}: Pick<WalContext, 'disk' | 'directory'>): Promise<WalRepairMarker | undefined> {
  const path = walMarkerPath(directory, NOTE);
  const note = await readWalMarker<WalRepairMarker>(disk, path);
  if (note === undefined || 'says' in note) return note?.says;
  throw new UnrepairableWalError(
    'marker-damaged',
    `${path} is damaged, so the last entry that this node acknowledged is unknown`,
  );
}

/**
 * Writes a repair marker for missing entries up to the given entry, a loss that only the leader has reported. The disk
 * shows no damage, so without the marker the next start would treat the log as intact and vote with it.
 */
export async function recordLostWalEntries(
  context: WalContext,
  { index, term }: { index: number; term: number },
): Promise<void> {
  const earlier = await readWalRepairMarker(context);
  try {
    await note(context, {
      stage: 'refilling',
      repairTo: Math.max(index, earlier?.repairTo ?? 0),
      // Clamp the term, because JSON cannot represent Infinity.
      repairTerm: Math.max(Math.min(term, Number.MAX_SAFE_INTEGER), earlier?.repairTerm ?? 0),
      why: 'the disk had lost entries that it had synced, according to the leader',
      generation: earlier?.generation ?? 0,
    });
  } catch (error) {
    if (!isKontikiError(error, 'DISK_FULL')) throw error;
    context.log.warn(
      'failed to record the loss of Raft entries, since the disk is full; after a restart this node may vote without them',
      { error: errorMessageOf(error) },
    );
  }
}

/** Ends a repair after the leader has resent the lost entries, removing the marker and the damaged files. */
export async function clearWalRepairMarker({ disk, directory }: Pick<WalContext, 'disk' | 'directory'>): Promise<void> {
  await removeWalMarker(disk, walMarkerPath(directory, NOTE));
  await removeAll(disk, `${directory}/${ASIDE}`);
  try {
    await disk.syncDirectory(`${directory}/${ASIDE}`);
  } catch (error) {
    // The files may have been removed before, to free space.
    if (!isKontikiError(error, 'DISK_NOT_FOUND')) throw error;
  }
}

/** Deletes the log and the leftovers of its repairs, so that a new log can start in this directory. */
export async function removeWal({ disk, directory }: Pick<WalContext, 'disk' | 'directory'>): Promise<void> {
  for (const inner of [ASIDE, FRESH]) await removeAll(disk, `${directory}/${inner}`);
  for (const name of await disk.list(directory)) if (isWalFileName(name)) await disk.remove(`${directory}/${name}`);
  await disk.syncDirectory(directory);
}

/**
 * Replaces a damaged log with its salvageable part.
 * @throws WAL_CORRUPT if no other member could resend the lost
 * entries, or if the node's vote is uncertain; the directory is then unchanged.
 */
export async function repairWal(
  context: WalContext,
  options: { why: string; distrustSnapshots: boolean; makeLog: (directory: string) => Promise<Wal> },
): Promise<void> {
  const { disk, directory } = context;
  const salvage = await salvageWal(context, await disk.list(directory), options);
  // If not even the configuration is readable, assume that there may be other voters. The damaged files are kept in any
  // case.
  const others = salvage.configuration?.voters.filter((id) => id !== context.nodeId);
  if (others?.length === 0)
    throw new UnrepairableWalError(
      'only-voter',
      `${options.why}. No other node votes, as far as it can be read, so nobody could refill it`,
    );
  if (salvage.isVoteUncertain)
    throw new UnrepairableWalError(
      'vote-uncertain',
      `${options.why}. The newest term and vote may stand there, so this node cannot know how it voted`,
    );
  const earlier = await readWalRepairMarker(context);
  await freeSpaceForRepair(context);
  await disk.makeDirectory(`${directory}/${FRESH}`);
  await disk.syncDirectory(directory);
  await fill(context, salvage, await options.makeLog(`${directory}/${FRESH}`));
  const repairTo = Math.max(salvage.repairTo, earlier?.repairTo ?? 0);
  await disk.syncDirectory(directory);
  await note(context, {
    stage: 'built',
    repairTo,
    repairTerm: Math.max(salvage.hardState.currentTerm, earlier?.repairTerm ?? 0),
    why: options.why,
    generation: (earlier?.generation ?? 0) + 1,
  });
  await swapInRepairedWal(context);
}

/**
 * Deletes what neither log needs, because a small disk has no room for two logs with their spares and reserves. Only one
 * repair's damaged files are kept, so those of an earlier repair go too.
 */
async function freeSpaceForRepair({ disk, directory }: WalContext): Promise<void> {
  for (const inner of [ASIDE, FRESH]) await removeAll(disk, `${directory}/${inner}`);
  for (const name of await disk.list(directory))
    if (isSpareSegmentFileName(name) || name === walSpaceReserveFile) await disk.remove(`${directory}/${name}`);
}

/**
 * Swaps in the log that a repair has built, also after a crash partway through. Does nothing if no repair is at that
 * stage.
 */
export async function swapInRepairedWal(context: WalContext): Promise<void> {
  const { disk, directory } = context;
  const built = await readWalRepairMarker(context);
  if (built?.stage !== 'built') return;
  const fresh = await disk.list(`${directory}/${FRESH}`);
  const isMoving = (name: string): boolean => isWalFileName(name) && !isWalMarkerName(name);
  // This file shows that all old files have been moved aside. It is needed after a crash, because new and old files can
  // have the same names.
  const mark = `${directory}/${ASIDE}/complete-${built.generation}`;
  const moved = await disk.exists(mark);
  if (moved) context.mark?.('wal: repair finished after a crash');
  if (!moved) {
    await disk.makeDirectory(`${directory}/${ASIDE}`);
    for (const name of await disk.list(directory))
      if (isMoving(name)) await disk.rename(`${directory}/${name}`, `${directory}/${ASIDE}/${name}`);
    await writeFileAtomic(disk, mark, new Uint8Array([1]));
    await disk.syncDirectory(directory);
  }
  for (const name of fresh) await disk.rename(`${directory}/${FRESH}/${name}`, `${directory}/${name}`);
  await disk.syncDirectory(directory);
  await note(context, { ...built, stage: 'refilling' });
  context.mark?.('wal: damaged log salvaged');
  context.log.error(
    'the Raft log was damaged; this node cannot become leader until the leader has resent the lost entries',
    {
      repairTo: built.repairTo,
      reason: built.why,
      savedIn: `${directory}/${ASIDE}`,
    },
  );
}

async function fill(
  { disk, directory }: WalContext,
  { hardState, snapshot, entries }: SalvagedWal,
  log: Wal,
): Promise<void> {
  if (snapshot !== undefined)
    await log.saveSnapshot(snapshot.meta, readSnapshotFile(disk, `${directory}/${snapshot.file}`, snapshot));
  await log.append({ hardState, entries });
  await log.close();
}

async function note({ disk, directory }: WalContext, says: WalRepairMarker): Promise<void> {
  await writeWalMarker(disk, walMarkerPath(directory, NOTE), says);
}

async function removeAll(disk: Disk, directory: string): Promise<void> {
  for (const name of await disk.list(directory)) await disk.remove(`${directory}/${name}`);
}
