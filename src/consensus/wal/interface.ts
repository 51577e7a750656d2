/** The interface of the log; `openWal` gives it. */
import type { Entry, HardState, SnapshotMeta } from '#src/consensus/raft/types.ts';
import type { Chunks } from './snapshot-file.ts';

export interface WalStats {
  /** The duration of the last sync. */
  lastSyncMs: number;
  /** Set while a sync is on its way: the clock's monotonic time at its start. For a watchdog of hung disks. */
  syncSinceMs: number | undefined;
  syncs: number;
  /** Bytes of appends that wait for the sync after the present one. */
  queuedBytes: number;
  segments: number;
  failed: boolean;
}

export interface SnapshotReader {
  meta: SnapshotMeta;
  bytes: number;
  /** Lower-case hex, of all bytes. */
  sha256: string;
  /**
   * Verified blocks of at most 1 MiB, each with memory of its own. Faults: WAL_CORRUPT. A snapshot replaced meanwhile can be read to its end.
   */
  read(): AsyncIterable<Uint8Array>;
}

/** The facts that a leader gives about the snapshot that it sends. */
export interface SnapshotOffer {
  bytes: number;
  /** Lower-case hex, of all bytes. */
  sha256: string;
}

export interface PartialSnapshot {
  bytes: number;
  read(): AsyncIterable<Uint8Array>;
}

export interface Wal {
  /**
   * Append entries, and store the hard state. Both are durable when this resolves. Entries are contiguous; they begin at most one behind
   * the last entry and above the snapshot. An entry at or below the last index replaces the one there and all behind it. A start finds
   * either everything of a call or nothing. Calls made in one turn, or during a sync, share the next sync.
   * Faults: DISK_FULL (nothing of this call, or of those queued behind it, is kept; the log continues when there is space), WAL_BUSY (too
   * much is queued), WAL_FAILED (the disk refused a write or sync, and its content is unknown until it is read again, so the process
   * must end), WAL_CLOSED.
   */
  append(batch: { hardState?: HardState; entries?: Entry[] }): Promise<void>;
  /**
   * Take a snapshot into the log: file, sync, rename, sync of the directory, verification, record
   * with hard state, and only then release of the older snapshot and of segments below (trap 13).
   * A snapshot at or below the present one is ignored. Where the log has another entry or none at
   * `meta.index`, the log is emptied (a snapshot from a leader). Faults as `append`.
   *
   * With an `offer` it comes from a leader: what came before a failure is kept for `partialSnapshot`, with whose bytes the
   * chunks of the next attempt begin. WAL_SNAPSHOT_MISMATCH when the whole has another length or hash.
   */
  saveSnapshot(meta: SnapshotMeta, chunks: Chunks, offer?: SnapshotOffer): Promise<void>;
  /**
   * The next snapshot will take this many bytes, and the disk is small: until the snapshot is saved or has failed, the log leaves them
   * free.
   */
  keepForSnapshot(bytes: number): void;
  /** The verified beginning of a snapshot whose receipt was cut off, also by a crash; 0 bytes when nothing is left of it. */
  partialSnapshot(offer: SnapshotOffer): Promise<PartialSnapshot>;
  openSnapshot(): Promise<SnapshotReader | undefined>;
  /** The space that the log takes on the disk, with its snapshot, and the space that is free. Faults: those of the disk. */
  spaceBytes(): Promise<number>;
  /** Release segments all of whose entries are at or below both `index` and the snapshot. */
  compact(index: number): Promise<void>;
  /** Index of the last entry appended, durable or not; the snapshot's when there is none behind it. */
  readonly lastIndex: number;
  /**
   * The index of the newest snapshot, also while its record is on its way to the disk; 0 when there is none. Entries at or below it are no
   * longer taken.
   */
  readonly snapshotIndex: number;
  /**
   * From the next write on the log uses new files, and removes the older ones when it releases them. Returns false when there is no
   * space for that now.
   */
  renewFiles(): Promise<boolean>;
  readonly lastSyncMs: number;
  /** Set on a small disk: the space that the log had when it was opened. */
  readonly scarceBytes: number | undefined;
  stats(): WalStats;
  /**
   * The disk has lost entries up to this one, which it had called safe, and nothing on the disk shows it. This is noted, and the next start
   * takes it for a repair that is under way.
   */
  beginRepair(lost: { index: number; term: number }): Promise<void>;
  /** The leader has refilled what was lost to damage. */
  endRepair(): Promise<void>;
  /** It no longer matters whether the write that was cut off had been acknowledged. */
  endDoubt(): Promise<void>;
  /** Finish what was queued and close the files. */
  close(): Promise<void>;
}
