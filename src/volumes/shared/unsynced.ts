/**
 * Files with changes that the home has acknowledged but not synced. If it dies first they may be lost, and the next sync or
 * close of such a file reports that. Pure; mount.ts reports the events.
 */
import { LIMITS } from './limits.ts';
import { ERRNO } from './protocol.ts';

/** With this many times the limit of files during a sync, programs wait for it. */
const WAITING_FACTOR = 4;
/** Changes are synced after this time, like ext4's journal commit interval. */
const AGE_MS = 5000;
/** The longest rest after a slow sync. One that took longer has probably waited for a link or a home, not for the disk. */
const REST_MS_MAX = 30_000;

export class Unsynced {
  /** Since when they have changes, the oldest first. */
  #files = new Map<bigint, number>();
  /** By the request that syncs them. */
  readonly #syncing = new Map<bigint, readonly bigint[]>();
  /** The request that syncs all. */
  #whole: { request: bigint; sinceMs: number } | undefined;
  /** The disk has other work until then. */
  #pausedUntilMs = 0;
  /** Errors of writes that were acknowledged locally, or lost with their home. */
  readonly #lost: Map<bigint, number>;

  readonly #filesMax: number;

  /** The caller sets this before it reports an event. */
  nowMs = 0;

  /** It is unknown how old the changes of these files are, so they are due. */
  constructor(files: Iterable<bigint> = [], lost: Iterable<[bigint, number]> = [], filesMax = LIMITS.unsyncedFiles) {
    this.#filesMax = filesMax;
    this.#lost = new Map(lost);
    for (const node of files) this.changed(node);
  }

  get all(): bigint[] {
    return [...this.#files.keys(), ...[...this.#syncing.values()].flat()];
  }

  changed(node: bigint): void {
    if (!this.#files.has(node)) this.#files.set(node, this.nowMs);
  }

  /** The home should sync them. */
  get isFull(): boolean {
    return this.#whole === undefined && this.#files.size > this.#filesMax;
  }

  /** Whether some are old enough to sync. After a slow sync, the disk is left alone for as long as that took. */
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

  /** A request syncs this file, or all. It may miss writes from now on. */
  begin(request: bigint, node?: bigint): void {
    if (node !== undefined) {
      if (this.#files.delete(node)) this.#syncing.set(request, [node]);
      return;
    }
    this.#syncing.set(request, [...this.#files.keys()]);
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

  // ── what is lost ────────────────────────────────────────────────────────────────────────────

  /** The errors that no program has got yet. */
  get lost(): ReadonlyMap<bigint, number> {
    return this.#lost;
  }

  /** The home has ended, and its file system was remounted. */
  loseAll(): void {
    for (const node of this.all) this.#lost.set(node, ERRNO.EIO);
    this.#files.clear();
    this.#syncing.clear();
  }

  lose(node: bigint, errno: number): void {
    this.#lost.set(node, errno);
  }

  /** The next sync of a file with lost writes reports the error, and so does the next close. */
  takeLost(node: bigint): number | undefined {
    const errno = this.#lost.get(node);
    this.#lost.delete(node);
    return errno;
  }
}
