/**
 * A file server's session for one machine's mount: its open files, and as much of its requests as retries need. Pure.
 */
import { assert } from '#src/base/errors.ts';
import type { SharedFileLock } from './locks.ts';
import { FUSE_OP, type SharedMountHello } from './protocol.ts';

/** The number of responses that are kept for a machine's retries. A machine has fewer such requests in flight. */
const ANSWERS_MAX = 512;

/** A change that a request has made to its machine's state, which the machine learns only from the response. */
type Effect = { node: bigint; opens: 1 | -1 } | { lock: SharedFileLock };

/** The operations that take or release locks. Their effect ends with the session, so their responses do too. */
const LOCKING_OPCODES: ReadonlySet<number> = new Set([FUSE_OP.SETLK, FUSE_OP.SETLKW, FUSE_OP.RELEASE]);

export interface RetainedFiles {
  retain(node: bigint, count?: number): void;
  release(node: bigint, count?: number): void;
}

export class SharedVolumeClientSession {
  readonly client: string;
  readonly id: string;
  /** Whether the machine responds to recalls. */
  readonly remembers: boolean;
  /** The time since which the machine has had no link, or undefined while it has one. */
  silentSinceMs: number | undefined;
  /**
   * The numbers of the waiting and running requests. A request that is removed from this set is neither executed nor
   * answered.
   */
  readonly running = new Set<bigint>();
  /** The number of waiting requests that are writes the machine has already acknowledged. */
  waitingWrites = 0;
  /** The number of already acknowledged writes that have failed, and whose error has not been sent yet. */
  failedWrites = 0;
  /**
   * The files whose locks the machine could not reclaim. They are remembered because the response that reports this may
   * be lost.
   */
  lost: Set<bigint> = new Set();
  #open = new Map<bigint, number>();
  readonly #answers = new Map<bigint, { operation: number; answer: Buffer }>();
  /**
   * The numbers of the kept responses, as a ring buffer. A Map could find its oldest entry only by skipping all deleted
   * ones.
   */
  readonly #order: bigint[] = [];
  #next = 0;
  readonly #effects = new Map<bigint, Effect>();
  readonly #files: RetainedFiles;

  constructor(client: string, { session, remembers = false }: SharedMountHello, files: RetainedFiles) {
    this.client = client;
    this.id = session;
    this.remembers = remembers;
    this.#files = files;
  }

  // ── retries ─────────────────────────────────────────────────────────────────────────────────

  answerTo(unique: bigint): Buffer | undefined {
    return this.#answers.get(unique)?.answer;
  }

  keepAnswer(unique: bigint, operation: number, answer: Buffer): void {
    const oldest = this.#order[this.#next];
    if (oldest !== undefined) {
      this.#answers.delete(oldest);
      if (this.#effects.size > 0) this.#effects.delete(oldest);
    }
    this.#order[this.#next] = unique;
    this.#next = (this.#next + 1) % ANSWERS_MAX;
    this.#answers.set(unique, { operation, answer });
    assert(this.#answers.size === this.#order.length, 'a request of % was executed twice', this.client);
  }

  /** Takes over the responses of the same mount's session that has timed out, so that its changes are not repeated. */
  inheritAnswers(expired: SharedVolumeClientSession): void {
    for (const [unique, { operation, answer }] of expired.#answers) {
      if (LOCKING_OPCODES.has(operation)) continue;
      this.keepAnswer(unique, operation, answer);
      const effect = expired.#effects.get(unique);
      if (effect !== undefined) this.#effects.set(unique, effect);
    }
  }

  /** Returns the locks that were granted to these requests. */
  locksOf(pending: ReadonlySet<bigint>): SharedFileLock[] {
    return [...this.#effects].flatMap(([unique, effect]) =>
      pending.has(unique) && 'lock' in effect ? effect.lock : [],
    );
  }

  locked(unique: bigint, lock: SharedFileLock): void {
    this.#effects.set(unique, { lock });
    this.lost.delete(lock.file);
  }

  // ── open files ──────────────────────────────────────────────────────────────────────────────

  /** Records that a request has opened and retained a file. */
  opened(unique: bigint, node: bigint): void {
    this.#open.set(node, (this.#open.get(node) ?? 0) + 1);
    this.#effects.set(unique, { node, opens: 1 });
  }

  /** Cancels a waiting or running request that the machine has abandoned. The hello that says so lists its open files. */
  cancel(unique: bigint): void {
    this.running.delete(unique);
    this.#effects.delete(unique);
  }

  /** Undoes `opened` for a request that has failed afterwards. */
  openFailed(unique: bigint, node: bigint): void {
    this.closed(unique, node);
    this.#effects.delete(unique);
  }

  /** Records a close, and returns whether the machine still has the file open. */
  closed(unique: bigint, node: bigint): boolean {
    const count = this.#open.get(node) ?? 0;
    this.#effects.set(unique, { node, opens: -1 });
    if (count > 0) this.#files.release(node);
    if (count > 1) this.#open.set(node, count - 1);
    else this.#open.delete(node);
    return count > 1;
  }

  /** Retains a file that the machine has opened without a request. */
  retain(node: bigint, count: number): void {
    try {
      this.#files.retain(node, count);
      this.#open.set(node, (this.#open.get(node) ?? 0) + count);
    } catch {
      // The file was deleted while open, and vanished with the last file server. Programs that have it open get ESTALE.
    }
  }

  /** Replaces the open files with those in a hello, adjusted for what its pending requests have done here. */
  reopen({ open, closing = [] }: SharedMountHello, pending: ReadonlySet<bigint>): void {
    const counts = new Map<bigint, number>();
    const add = (node: bigint, count: number): void => void counts.set(node, (counts.get(node) ?? 0) + count);
    for (const { node, count } of [...open, ...closing]) add(BigInt(node), count);
    for (const [unique, effect] of this.#effects)
      if (pending.has(unique) && 'node' in effect) add(effect.node, effect.opens);
    const before = this.#open;
    this.#open = new Map();
    // Retain before releasing, so that a deleted file that stays open does not vanish.
    for (const [node, count] of counts) if (count > 0) this.retain(node, count);
    for (const [node, count] of before) this.#files.release(node, count);
  }

  end(): void {
    this.running.clear();
    for (const [node, count] of this.#open) this.#files.release(node, count);
    this.#open.clear();
  }
}
