/**
 * The decisions on which the durability of the log depends. Each is a separate small function, so that a planted bug
 * can replace it (mutations.ts). The tests and the simulator must find every such bug.
 */
import type { Log } from '#src/base/ports/log.ts';
import type { Disk, DiskFile } from '#src/base/ports/disk.ts';
import { buildWalBatchRecords, type WalBatchPart } from './batch.ts';
import { saveTornWriteMarker } from './doubt.ts';
import type { WalCoverageMark } from './marks.ts';

export interface WalContext {
  disk: Disk;
  log: Log;
  directory: string;
  clusterId: string;
  nodeId: string;
  /** The safeguards to use. The default is `WAL_SAFEGUARDS` in this file. */
  safeguards?: WalSafeguards;
  mark?: ((mark: WalCoverageMark) => void) | undefined;
}

/** The context of a log that is open for writing. */
export interface WritableWalContext extends WalContext {
  safeguards: WalSafeguards;
}

export const WAL_SAFEGUARDS = {
  /**
   * Syncs a written batch; its parts are acknowledged when this resolves. A failed sync is never retried. After a
   * failure, the kernel may mark the unwritten pages as clean, so a second sync would succeed although the data never
   * reached the disk (Rebello et al., ATC 2020). The node would then acknowledge entries that exist only in the page
   * cache, and lose them at the next power failure. Instead the log fails and the process exits, and the next start
   * rewrites the newest batch before trusting it (docs/developers/raft-traps.md A3.17).
   */
  async syncBatch(file: DiskFile, _parts: readonly WalBatchPart[]): Promise<void> {
    await file.sync();
  },
  /** Syncs the directory, so that a new segment's name is durable before entries in it are acknowledged. */
  syncNames: (disk: Disk, directory: string): Promise<void> => disk.syncDirectory(directory),
  /**
   * Syncs the end marker, which distinguishes damage in the newest batch from a torn tail and must survive a power
   * failure.
   */
  syncNote: (slot: DiskFile | undefined): Promise<void> | undefined => slot?.sync(),
  /**
   * Returns true if a batch that is known to have been synced is missing from the log. The log is then damaged rather
   * than just torn, since the batch may have been acknowledged (Alagappan et al., FAST 2018).
   */
  isMissing: (foundEpoch: number, syncedEpoch: number): boolean => syncedEpoch > foundEpoch,
  /** Releases the older snapshot and the covered segments only after the log has recorded the new snapshot. */
  async replaceSnapshot(record: () => Promise<void>, release: () => Promise<void>): Promise<void> {
    await record();
    await release();
  },
  /** Builds a batch's records, which include the term and vote whenever they change. */
  recordsOf: buildWalBatchRecords,
  noteDoubt: saveTornWriteMarker,
};

export type WalSafeguards = typeof WAL_SAFEGUARDS;
