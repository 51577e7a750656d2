/**
 * The decisions on which the durability of the log hangs. Each is a small function of its own, so that a mistake can take its place
 * (mutations.ts): tests and the simulator have to find each mistake.
 */
import type { Log } from '#src/base/ports/log.ts';
import type { Disk, DiskFile } from '#src/base/ports/disk.ts';
import { type BatchPart, recordsOf } from './batch.ts';
import { noteDoubt } from './doubt.ts';
import type { WalMark } from './marks.ts';

export interface Place {
  disk: Disk;
  log: Log;
  directory: string;
  clusterId: string;
  nodeId: string;
  /** Absent: the safeguards of safeguards.ts. */
  safeguards?: Safeguards;
  mark?: ((mark: WalMark) => void) | undefined;
}

/** The place of a log that is written. */
export interface OpenPlace extends Place {
  safeguards: Safeguards;
}

export const SAFEGUARDS = {
  /**
   * Sync a batch that was written; its parts are acknowledged when this resolves. It is never tried again: a failed sync may have lost pages
   * that the kernel now calls clean (Rebello et al., ATC 2020).
   */
  async syncBatch(file: DiskFile, _parts: readonly BatchPart[]): Promise<void> {
    await file.sync();
  },
  /** The name of a new segment is durable before entries in it are acknowledged. */
  syncNames: (disk: Disk, directory: string): Promise<void> => disk.syncDirectory(directory),
  /** The note that distinguishes damage in the newest batch from a torn tail has to outlive a power cut. */
  syncNote: (slot: DiskFile | undefined): Promise<void> | undefined => slot?.sync(),
  /**
   * Returns true if a batch was on the disk that the log does not have: then it is damaged, since the batch may have been
   * acknowledged, and not just torn (Alagappan et al., FAST 2018).
   */
  isMissing: (foundEpoch: number, syncedEpoch: number): boolean => syncedEpoch > foundEpoch,
  /** The older snapshot and the segments below the new one go when the log names the new one. */
  async replaceSnapshot(record: () => Promise<void>, release: () => Promise<void>): Promise<void> {
    await record();
    await release();
  },
  /** Term and vote are in every batch that changes them. */
  recordsOf,
  noteDoubt,
};

export type Safeguards = typeof SAFEGUARDS;
