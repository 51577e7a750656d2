/** The interface of the write-ahead log, which `openWal` returns. */
import type { HardState, RaftEntry, SnapshotMeta } from '#src/consensus/raft/types.ts';
import type { SnapshotChunks } from './snapshot-file.ts';

export interface WalStats {
  /** The duration of the last sync. */
  lastSyncMs: number;
  /** The monotonic start time of the sync in progress, if any. A watchdog uses it to detect hung disks. */
  syncSinceMs: number | undefined;
  syncs: number;
  /** The bytes of the appends that are waiting for the next sync. */
  queuedBytes: number;
  segments: number;
  failed: boolean;
}

export interface WalSnapshotReader {
  meta: SnapshotMeta;
  bytes: number;
  /** The SHA-256 of the whole snapshot, in lower-case hex. */
  sha256: string;
  /**
   * Yields verified blocks of at most 1 MiB, each in its own memory. A snapshot that is replaced meanwhile can still be
   * read to its end.
   * @throws WAL_CORRUPT.
   */
  read(): AsyncIterable<Uint8Array>;
}

/** The length and hash of the snapshot that a leader offers to send. */
export interface SnapshotOffer {
  bytes: number;
  /** The SHA-256 of the whole snapshot, in lower-case hex. */
  sha256: string;
}

export interface PartialSnapshot {
  bytes: number;
  read(): AsyncIterable<Uint8Array>;
}

export interface Wal {
  /**
   * Appends entries and stores the hard state; both are durable when this resolves. The entries must be contiguous,
   * start above the snapshot, and leave no gap after the last entry. An entry at or below the last index replaces the
   * entry there and all later ones. Recovery finds either everything from a call or nothing. Calls made in one
   * event-loop turn, or during a sync, share the next sync.
   * @throws DISK_FULL (nothing from this call or from those queued after it is kept; the log continues once there is
   * space), WAL_BUSY (too much is queued), WAL_FAILED (a write or sync failed, and the disk's content is unknown until
   * it is read again, so the process must exit), WAL_CLOSED.
   */
  append(batch: { hardState?: HardState; entries?: RaftEntry[] }): Promise<void>;
  /**
   * Saves a snapshot. The steps are: write the file, sync it, rename it, sync the directory, verify the file, and
   * append a log record for it with the hard state. Only then are the older snapshot and the covered segments released.
   * Releasing them earlier would let a crash leave neither the entries nor a usable snapshot
   * (docs/developers/raft-traps.md A3.13). A snapshot at or below the current one is ignored. If the log has a
   * different entry or none at `meta.index`, as with a snapshot from a leader, the log is emptied.
   * @throws as for `append`.
   *
   * With an `offer`, the snapshot comes from a leader. Bytes received before a failure are kept for `partialSnapshot`,
   * and the next attempt's chunks must start with them. WAL_SNAPSHOT_MISMATCH means that the result has a different
   * length or hash than offered.
   */
  saveSnapshot(meta: SnapshotMeta, chunks: SnapshotChunks, offer?: SnapshotOffer): Promise<void>;
  /** On a small disk, keeps this many bytes free for the next snapshot until it has been saved or has failed. */
  keepForSnapshot(bytes: number): void;
  /**
   * Returns the verified start of a snapshot whose transfer was interrupted, possibly by a crash. It has 0 bytes if
   * nothing is left.
   */
  partialSnapshot(offer: SnapshotOffer): Promise<PartialSnapshot>;
  openSnapshot(): Promise<WalSnapshotReader | undefined>;
  /**
   * Returns the disk space available to the log: what it and its snapshot occupy, plus the free space.
   * @throws those of the disk.
   */
  spaceBytes(): Promise<number>;
  /** Releases the segments whose entries are all at or below both `index` and the snapshot. */
  compact(index: number): Promise<void>;
  /** The index of the last appended entry, durable or not, or the snapshot's index if there is no entry after it. */
  readonly lastIndex: number;
  /**
   * The index of the newest snapshot, even while its record is still being written; 0 if there is none. Entries at or
   * below it are no longer accepted.
   */
  readonly snapshotIndex: number;
  /**
   * Makes the log use new files from the next write on, and delete the older ones instead of recycling them. Returns
   * false if there is currently no space for that.
   */
  renewFiles(): Promise<boolean>;
  readonly lastSyncMs: number;
  /** On a small disk: the space that was available to the log when it was opened. Undefined otherwise. */
  readonly scarceBytes: number | undefined;
  stats(): WalStats;
  /**
   * Records that the disk has lost synced entries up to this one, although nothing on the disk shows it. The next start
   * then treats the log as being under repair.
   */
  beginRepair(lost: { index: number; term: number }): Promise<void>;
  /** Ends the repair, once the leader has resent the lost entries. */
  endRepair(): Promise<void>;
  /** Removes the torn-write marker file, once it no longer matters whether the torn write had been acknowledged. */
  endDoubt(): Promise<void>;
  /** Finishes the queued writes and closes the files. */
  close(): Promise<void>;
}
