/** What a home records of one machine's mount: its open files, and its requests as far as a retry needs them. Pure. */
import { assert } from '#src/base/fault.ts';
import type { Lock } from './locks.ts';
import type { Hello } from './protocol.ts';

/** How many responses are kept for a machine's retries. It has fewer such requests in flight. */
const ANSWERS_MAX = 512;

/** What a request has added to the state of its machine, which learns that only from the response. */
type Effect = { node: bigint; opens: 1 | -1 } | { lock: Lock };

export interface RetainedFiles {
  retain(node: bigint, count?: number): void;
  release(node: bigint, count?: number): void;
}

export class Session {
  readonly client: string;
  readonly id: string;
  /** It answers recalls. */
  readonly remembers: boolean;
  /** Undefined if it has a link. */
  silentSinceMs: number | undefined;
  /** Requests that wait or run, by their number. One that is no longer here is neither executed nor answered. */
  readonly running = new Set<bigint>();
  /** How many of them are writes that the machine has acknowledged already. */
  waitingWrites = 0;
  /** How many such writes have failed, and wait for the error to be sent. */
  failedWrites = 0;
  /** Files whose locks it could not reclaim. The response that says so may be lost. */
  lost: Set<bigint> = new Set();
  #open = new Map<bigint, number>();
  readonly #answers = new Map<bigint, Buffer>();
  /** Their numbers, as a ring: a Map finds its oldest entry only by passing all that were deleted. */
  readonly #order: bigint[] = [];
  #next = 0;
  readonly #effects = new Map<bigint, Effect>();
  readonly #files: RetainedFiles;

  constructor(client: string, { session, remembers = false }: Hello, files: RetainedFiles) {
    this.client = client;
    this.id = session;
    this.remembers = remembers;
    this.#files = files;
  }

  // ── retries ─────────────────────────────────────────────────────────────────────────────────

  answerTo(unique: bigint): Buffer | undefined {
    return this.#answers.get(unique);
  }

  keepAnswer(unique: bigint, answer: Buffer): void {
    const oldest = this.#order[this.#next];
    if (oldest !== undefined) {
      this.#answers.delete(oldest);
      if (this.#effects.size > 0) this.#effects.delete(oldest);
    }
    this.#order[this.#next] = unique;
    this.#next = (this.#next + 1) % ANSWERS_MAX;
    this.#answers.set(unique, answer);
    assert(this.#answers.size === this.#order.length, 'a request of % was executed twice', this.client);
  }

  /** The locks that these requests were granted. */
  locksOf(pending: ReadonlySet<bigint>): Lock[] {
    return [...this.#effects].flatMap(([unique, effect]) =>
      pending.has(unique) && 'lock' in effect ? effect.lock : [],
    );
  }

  locked(unique: bigint, lock: Lock): void {
    this.#effects.set(unique, { lock });
    this.lost.delete(lock.file);
  }

  // ── open files ──────────────────────────────────────────────────────────────────────────────

  /** The request has opened and retained it. */
  opened(unique: bigint, node: bigint): void {
    this.#open.set(node, (this.#open.get(node) ?? 0) + 1);
    this.#effects.set(unique, { node, opens: 1 });
  }

  /** Returns whether the machine still has the file open. */
  closed(unique: bigint, node: bigint): boolean {
    const count = this.#open.get(node) ?? 0;
    this.#effects.set(unique, { node, opens: -1 });
    if (count > 0) this.#files.release(node);
    if (count > 1) this.#open.set(node, count - 1);
    else this.#open.delete(node);
    return count > 1;
  }

  /** The machine has opened it without a request. */
  retain(node: bigint, count: number): void {
    try {
      this.#files.retain(node, count);
      this.#open.set(node, (this.#open.get(node) ?? 0) + count);
    } catch {
      // It was deleted while open, and vanished with the last home; programs that have it open get ESTALE.
    }
  }

  /** Takes the open files from a hello, with what its pending requests have done here. */
  reopen({ open, closing = [] }: Hello, pending: ReadonlySet<bigint>): void {
    const counts = new Map<bigint, number>();
    const add = (node: bigint, count: number): void => void counts.set(node, (counts.get(node) ?? 0) + count);
    for (const { node, count } of [...open, ...closing]) add(BigInt(node), count);
    for (const [unique, effect] of this.#effects)
      if (pending.has(unique) && 'node' in effect) add(effect.node, effect.opens);
    const before = this.#open;
    this.#open = new Map();
    // In this order, a deleted file that stays open does not vanish.
    for (const [node, count] of counts) if (count > 0) this.retain(node, count);
    for (const [node, count] of before) this.#files.release(node, count);
  }

  end(): void {
    this.running.clear();
    for (const [node, count] of this.#open) this.#files.release(node, count);
    this.#open.clear();
  }
}
