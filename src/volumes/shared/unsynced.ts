/**
 * Tracks the files with changes that the file server has acknowledged but not synced. Pure; the mount reports the
 * events.
 *
 * Each change is tracked until a sync covers it. If the file server's file system is remounted before that, for example
 * after a power cut or a failover, those changes may be lost. The next file server has no record of them, so only this
 * machine can tell. It marks all tracked files as lost, and the next close and the next sync of such a file return an error.
 * Without this, a later `fsync` would succeed for data that no longer exists.
 */
import { SHARED_VOLUME_LIMITS } from './limits.ts';
import { SHARED_VOLUME_ERRNO } from './protocol.ts';

/** Programs must wait for a running sync once the number of unsynced files reaches this multiple of the limit. */
const WAITING_FACTOR = 4;
/** Changes are synced after this time, like ext4's journal commit interval. */
const AGE_MS = 5000;
/**
 * The longest pause after a slow sync. A sync that took longer has probably waited for a link or a shared volume's file
 * server, not for the disk.
 */
const REST_MS_MAX = 30_000;

export class UnsyncedFileTracker {
  /** The time of each file's first unsynced change, oldest first. */
  #files = new Map<bigint, number>();
  /** The files that are being synced, keyed by the request that syncs them. */
  readonly #syncing = new Map<bigint, ReadonlySet<bigint>>();
  /** The running request that syncs all files, if any. */
  #whole: { request: bigint; sinceMs: number } | undefined;
  /** The time until which periodic syncs are paused, so that the disk can do other work. */
  #pausedUntilMs = 0;
  /** The errors of writes that failed after being acknowledged locally, or that were lost with their file server. */
  readonly #lost: Map<bigint, number>;
  /** The files in `#lost` whose error a close has returned. A sync returns it too, since many programs ignore a close. */
  readonly reportedByClose = new Set<bigint>();

  readonly #filesMax: number;

  /** The current time, which the caller sets before it reports an event. */
  nowMs = 0;

  /** The age of the changes to `files` is unknown, so they are due for a sync at once. */
  constructor(
    files: Iterable<bigint> = [],
    lost: Iterable<[bigint, number]> = [],
    filesMax = SHARED_VOLUME_LIMITS.unsyncedFiles,
  ) {
    this.#filesMax = filesMax;
    this.#lost = new Map(lost);
    for (const node of files) this.changed(node);
  }

  get all(): bigint[] {
    return [...this.#files.keys(), ...this.#syncing.values().flatMap((files) => files)];
  }

  has(node: bigint): boolean {
    return this.#files.has(node) || this.#syncing.values().some((files) => files.has(node));
  }

  changed(node: bigint): void {
    if (!this.#files.has(node)) this.#files.set(node, this.nowMs);
  }

  /** Records a change that the file server has made before it began this running sync of the file. */
  changedBefore(request: bigint, node: bigint): void {
    this.#syncing.set(request, new Set(this.#syncing.get(request)).add(node));
  }

  /** Whether there are so many unsynced files that the shared volume's file server should sync them. */
  get isFull(): boolean {
    return this.#whole === undefined && this.#files.size > this.#filesMax;
  }

  /**
   * Whether some changes are old enough to sync. After a slow sync, the next one is delayed for as long as that one
   * took.
   */
  get isDue(): boolean {
    const [sinceMs = Infinity] = this.#files.values();
    return this.#whole === undefined && this.nowMs >= Math.max(sinceMs + AGE_MS, this.#pausedUntilMs);
  }

  get mustWait(): boolean {
    return this.#whole !== undefined && this.#files.size > WAITING_FACTOR * this.#filesMax;
  }

  get oldest(): bigint {
    return this.#files.keys().next().value!;
  }

  /** Records that a request starts to sync this file, or all files. Writes from now on may not be covered by it. */
  begin(request: bigint, node?: bigint): void {
    if (node !== undefined) {
      if (this.#files.delete(node)) this.#syncing.set(request, new Set([node]));
      return;
    }
    this.#syncing.set(request, new Set(this.#files.keys()));
    this.#whole = { request, sinceMs: this.nowMs };
    this.#files.clear();
  }

  end(request: bigint, isSynced: boolean): void {
    const files = this.#syncing.get(request);
    this.#syncing.delete(request);
    if (this.#whole?.request === request) {
      this.#pausedUntilMs = this.nowMs + Math.min(this.nowMs - this.#whole.sinceMs, REST_MS_MAX);
      this.#whole = undefined;
    }
    if (files !== undefined && !isSynced) for (const node of files) this.changed(node);
  }

  // ── lost changes ────────────────────────────────────────────────────────────────────────────

  /** The errors that no sync has reported yet. */
  get lost(): ReadonlyMap<bigint, number> {
    return this.#lost;
  }

  /**
   * Marks all unsynced changes as lost, because the shared volume's file server has stopped and its file system was
   * remounted.
   */
  loseAll(): void {
    for (const node of this.all) this.lose(node, SHARED_VOLUME_ERRNO.EIO);
    this.#files.clear();
    this.#syncing.clear();
  }

  lose(node: bigint, errno: number): void {
    this.#lost.set(node, errno);
    this.reportedByClose.delete(node);
  }

  /** Returns and clears the error of a file with lost writes, for a sync. */
  takeLost(node: bigint): number | undefined {
    const errno = this.#lost.get(node);
    this.#lost.delete(node);
    this.reportedByClose.delete(node);
    return errno;
  }

  /** Returns the error of a file with lost writes, unless an earlier close has got it. */
  takeLostForClose(node: bigint): number | undefined {
    if (!this.#lost.has(node) || this.reportedByClose.has(node)) return undefined;
    this.reportedByClose.add(node);
    return this.#lost.get(node);
  }
}
