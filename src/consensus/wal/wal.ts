/**
 * The write-ahead log of one node: entries, hard state and snapshots, on the Disk port.
 * Owns: the files in its directory, group commit, and the meaning of "acknowledged": once the promise of `append` or
 * `saveSnapshot` resolves, a power failure does not lose the data.
 * Imports: base, ports, raft's types. Never: consensus, clocks of its own, the network.
 * Read next: interface.ts, format.ts (the bytes), writer.ts and durable-log.ts (group commit), segments.ts and
 * snapshot-files.ts (the files), recovery.ts (torn tail or damage), repair.ts and salvage.ts (a damaged log),
 * marker-files.ts.
 */
import type { Clock } from '#src/base/ports/clock.ts';
import type { Log } from '#src/base/ports/log.ts';
import type { Disk } from '#src/base/ports/disk.ts';
import type { HardState, RaftEntry, SnapshotMeta } from '#src/consensus/raft/types.ts';
import { isKontikiError } from '#src/base/errors.ts';
import type { WalCoverageMark } from './marks.ts';
import { walSafeguardsWithBugs } from './mutations.ts';
import type { WalContext, WritableWalContext } from './safeguards.ts';
import type { Wal } from './interface.ts';
import { isSnapshotFileName, parseRaftSnapshotFileName } from './names.ts';
import { readWalRepairMarker, repairWal, swapInRepairedWal } from './repair.ts';
import { recoverWal, walCorruptError } from './recovery.ts';
import { WalSegmentFiles, type RecoveredWalContents } from './segments.ts';
import { repairSnapshotFile } from './snapshot-file.ts';
import { WalWriter } from './writer.ts';

export type { SnapshotOffer, Wal, WalSnapshotReader } from './interface.ts';

/**
 * The default size of a segment, and of the reserve file that is deleted when the disk is full. On a small disk both
 * are smaller.
 */
export const walSegmentBytesDefault = 16 * 1024 * 1024;
const segmentBytesMin = 1024 * 1024;
const segmentsOfSpace = 16;

export interface WalOptions {
  disk: Disk;
  log: Log;
  /** The log's directory, which is created if it does not exist. */
  directory: string;
  clusterId: string;
  nodeId: string;
  /** The size of a segment, at least 4096. The default is `walSegmentBytesDefault`, or less on a small disk. */
  segmentBytes?: number;
  /** The clock for the times in `stats`; without it they stay 0. */
  clock?: Clock;
  /** The bugs to plant for tests and the simulator, which must find each of them (safeguards.ts). */
  mutations?: ReadonlySet<string>;
  /** Called with the name of a rare situation, for the simulator's coverage. */
  mark?: ((mark: WalCoverageMark) => void) | undefined;
  /**
   * If set, a damaged log is repaired where other nodes can resend the lost entries (see repair.ts), instead of failing
   * the start. `distrustSnapshots` means that a snapshot turned out to be damaged when it was read.
   */
  repair?: { distrustSnapshots: boolean };
}

export interface RecoveredRaftState {
  hardState: HardState;
  snapshot: SnapshotMeta | undefined;
  /** The contiguous entries after the snapshot, or from index 1 if there is none. */
  entries: RaftEntry[];
  /**
   * Set if the log was damaged: entries up to this index may have been acknowledged, and some are missing (`repairTo`
   * in raft).
   */
  repairTo?: number;
  /** The highest term that any of the missing entries can have. */
  repairTerm?: number;
  /** The last entry of a torn final write, found at this start or an earlier start (raft/doubt.ts). */
  doubt?: { index: number; term: number };
}

/**
 * Opens the log, or creates a new one.
 * @throws WAL_CORRUPT (the message names the segment, offset and index),
 * WAL_FOREIGN (the directory belongs to another node or cluster), WAL_VERSION, and those of the disk.
 */
export async function openWal(options: WalOptions): Promise<{ wal: Wal; recovered: RecoveredRaftState }> {
  const { disk, directory, clusterId, nodeId, repair } = options;
  const context: WritableWalContext = {
    disk,
    directory,
    clusterId,
    nodeId,
    log: options.log.scope('wal'),
    safeguards: walSafeguardsWithBugs(options.mutations),
    mark: options.mark,
  };
  await swapInRepairedWal(context);
  const note = await readWalRepairMarker(context);
  if (repair?.distrustSnapshots && !(await mendNewest(context)))
    await repaired(context, options, 'the newest snapshot is damaged');
  let opened: { wal: Wal; recovered: RecoveredRaftState };
  try {
    opened = await openSound(context, options);
  } catch (error) {
    if (repair === undefined || !isKontikiError(error, 'WAL_CORRUPT')) throw error;
    await repaired(context, options, error.message);
    opened = await openSound(context, options);
  }
  const repairing = (await readWalRepairMarker(context)) ?? note;
  if (repairing === undefined) return opened;
  const { repairTo, repairTerm } = repairing;
  return {
    ...opened,
    recovered: { ...opened.recovered, repairTo, ...(repairTerm === undefined ? {} : { repairTerm }) },
  };
}

/**
 * Repairs wrong bytes in the newest snapshot where the checksums allow it. This is tried even if other members could
 * resend the data, because until then this node's vote would be restricted, and with another member down there would be
 * no quorum.
 */
async function mendNewest(context: WalContext): Promise<boolean> {
  const { snapshot } = await recoverWal(context, await context.disk.list(context.directory));
  if (snapshot === undefined) return false;
  const path = `${context.directory}/${snapshot.file}`;
  if (!(await context.disk.exists(path)) || !(await repairSnapshotFile(context.disk, path, snapshot))) return false;
  context.log.warn('repaired a corrupt byte in a Raft snapshot; its SHA-256 matches again', { path });
  return true;
}

async function repaired(context: WritableWalContext, options: WalOptions, why: string): Promise<void> {
  const { repair: _no, ...plain } = options;
  await repairWal(context, {
    why,
    distrustSnapshots: options.repair?.distrustSnapshots === true,
    makeLog: async (directory) => (await openSound({ ...context, directory }, { ...plain, directory })).wal,
  });
}

async function openSound(
  context: WritableWalContext,
  options: WalOptions,
): Promise<{ wal: Wal; recovered: RecoveredRaftState }> {
  const { disk, directory } = context;
  await disk.makeDirectory(directory);
  await disk.syncDirectory(directory.includes('/') ? directory.slice(0, directory.lastIndexOf('/')) : '');
  const names = await disk.list(directory);
  const contents = await recoverWal(context, names);
  const replaced = await checkSnapshots(context, contents, names);
  const held = contents.segments.reduce((sum, { bytes }) => sum + bytes, contents.snapshot?.bytes ?? 0);
  const space = options.segmentBytes === undefined ? held + (await disk.freeBytes()) : Infinity;
  const isSmallDisk = space < walSegmentBytesDefault * segmentsOfSpace;
  const segmentBytes = Math.max(4096, options.segmentBytes ?? segmentBytesFor(space));
  const segments = new WalSegmentFiles(context, { segmentBytes, isSmallDisk, contents, names });
  await segments.start(names);
  const writer = new WalWriter({
    context,
    segments,
    contents,
    clock: options.clock,
    scarceBytes: isSmallDisk ? space : undefined,
  });
  if (contents.segments.length === 0) await writer.append({ hardState: contents.hardState });
  writer.maintain();
  writer.noteStart();
  const { hardState, entries, snapshot } = contents;
  // Save the torn-write marker file before anything overwrites the torn batch.
  const doubt = await context.safeguards.noteDoubt(context, contents);
  if (replaced.length > 0) {
    await writer.removeSnapshots(replaced);
    writer.maintain();
  }
  return {
    wal: writer,
    recovered: { hardState, entries, snapshot: snapshot?.meta, ...(doubt === undefined ? {} : { doubt }) },
  };
}

/**
 * Chooses the segment size. A small disk must have space for at least three segments, and for a new snapshot in
 * addition to the log and the previous snapshot.
 */
function segmentBytesFor(space: number): number {
  let bytes = walSegmentBytesDefault;
  while (bytes > segmentBytesMin && bytes * segmentsOfSpace > space) bytes /= 2;
  return bytes;
}

/**
 * Checks that the snapshot file named in the log exists. Other snapshot files are left from an unfinished save: newer
 * files are removed here, and older files are returned for the writer to remove.
 */
async function checkSnapshots(context: WalContext, contents: RecoveredWalContents, names: string[]): Promise<string[]> {
  const wanted = contents.snapshot;
  if (wanted !== undefined && !names.includes(wanted.file)) {
    throw walCorruptError(context, {
      segment: wanted.file,
      offset: 0,
      index: wanted.meta.index,
      why: 'the file is missing',
    });
  }
  const replaced: string[] = [];
  for (const name of names) {
    if (!isSnapshotFileName(name) || name === wanted?.file) continue;
    context.mark?.('wal: snapshot file left by a save that did not finish');
    if ((parseRaftSnapshotFileName(name)?.index ?? Infinity) < (wanted?.meta.index ?? 0)) replaced.push(name);
    else await context.disk.remove(`${context.directory}/${name}`);
  }
  return replaced;
}
