/**
 * The file locks that programs on several machines hold on one volume, with the single-machine semantics of fcntl(2)
 * and flock(2).
 * Pure: waiters are notified through `granted`.
 */
import { assert } from '#src/base/errors.ts';

/** The range end that means "to the end of the file", however long it becomes. */
export const LOCK_END_OF_FILE = Infinity;

export interface SharedFileLock {
  /** The machine that holds the lock. */
  client: string;
  /** The lock owner: the open file (flock) or the process (fcntl), as numbered by its kernel. */
  owner: string;
  file: bigint;
  kind: 'flock' | 'fcntl';
  isExclusive: boolean;
  /** The first and the last byte of the locked range. */
  start: number;
  end: number;
  pid: number;
}

interface Waiting {
  ticket: string;
  wish: SharedFileLock;
}

/** Returns a range that covers all of an owner's locks on a file. */
export const wholeFileLockRange = (
  owner: Pick<SharedFileLock, 'client' | 'owner' | 'file' | 'kind'>,
): SharedFileLock => ({
  ...owner,
  isExclusive: false,
  start: 0,
  end: LOCK_END_OF_FILE,
  pid: 0,
});

const isSameOwner = (a: SharedFileLock, b: SharedFileLock): boolean => a.owner === b.owner && a.client === b.client;
const overlap = (a: SharedFileLock, b: SharedFileLock): boolean => a.start <= b.end && b.start <= a.end;
const ownerKeyOf = ({ client, owner }: SharedFileLock): string => `${client} ${owner}`;

export class FileLockTable {
  /** The held locks, keyed by file. */
  readonly #held = new Map<bigint, SharedFileLock[]>();
  readonly #waiting = new Map<bigint, Waiting[]>();
  readonly #granted: (ticket: string) => void;

  constructor(granted: (ticket: string) => void) {
    this.#granted = granted;
  }

  get all(): SharedFileLock[] {
    return [...this.#held.values()].flat();
  }

  /** The number of files with locks plus the number of files with waiting requests. */
  get size(): number {
    return this.#held.size + this.#waiting.size;
  }

  /** Whether an owner has locks of this kind on a file. */
  has(file: bigint, owner: string, kind: SharedFileLock['kind'] = 'fcntl'): boolean {
    return this.#held.get(file)?.some((lock) => lock.kind === kind && lock.owner === owner) === true;
  }

  /** Whether the owner already holds the whole range, in a lock that is at least as strong. */
  covers(wish: SharedFileLock): boolean {
    const isEnough = (lock: SharedFileLock): boolean =>
      lock.kind === wish.kind &&
      isSameOwner(lock, wish) &&
      (lock.isExclusive || !wish.isExclusive) &&
      lock.start <= wish.start &&
      lock.end >= wish.end;
    return this.#held.get(wish.file)?.some(isEnough) === true;
  }

  /** Returns a held lock that conflicts with this one. */
  conflict(wish: SharedFileLock): SharedFileLock | undefined {
    return this.#held
      .get(wish.file)
      ?.find(
        (lock) =>
          lock.kind === wish.kind &&
          !isSameOwner(lock, wish) &&
          (lock.isExclusive || wish.isExclusive) &&
          overlap(lock, wish),
      );
  }

  /**
   * Acquires a lock, or returns false if there is a conflict. As with flock(2), the owner has then lost the flock that
   * it tried to convert.
   */
  take(wish: SharedFileLock): boolean {
    if (this.conflict(wish) !== undefined) {
      if (wish.kind === 'flock') this.free(wish);
      return false;
    }
    this.#replace(wish, wish);
    // Downgrading a lock may unblock waiters.
    this.#wake(wish.file);
    return true;
  }

  /** Acquires a lock or queues the request. Returns `deadlock` if waiting would create a cycle. */
  wait(ticket: string, wish: SharedFileLock): 'taken' | 'waits' | 'deadlock' {
    if (this.take(wish)) return 'taken';
    if (wish.kind === 'fcntl' && this.#waitsFor(wish, ownerKeyOf(wish))) return 'deadlock';
    const waiting = this.#waiting.get(wish.file);
    if (waiting === undefined) this.#waiting.set(wish.file, [{ ticket, wish }]);
    else waiting.push({ ticket, wish });
    return 'waits';
  }

  /** Cancels a waiting request. Returns false if it was not waiting. */
  cancel(ticket: string): boolean {
    for (const [file, waiting] of this.#waiting) {
      const left = waiting.filter((one) => one.ticket !== ticket);
      if (left.length === waiting.length) continue;
      if (left.length === 0) this.#waiting.delete(file);
      else this.#waiting.set(file, left);
      return true;
    }
    return false;
  }

  /** Unlocks this range, as far as its owner holds it. */
  free(range: SharedFileLock): void {
    this.#replace(range);
    this.#wake(range.file);
  }

  /** Drops all locks and waiting requests of a machine whose session has ended. */
  forget(client: string): void {
    for (const [file, waiting] of this.#waiting) {
      const left = waiting.filter(({ wish }) => wish.client !== client);
      if (left.length === 0) this.#waiting.delete(file);
      else this.#waiting.set(file, left);
    }
    this.reclaim(client, []);
  }

  /**
   * Replaces the locks of a machine, given in the order in which it got them, without letting waiters in between. Returns
   * the files on which one of the locks conflicts. The machine gets no lock on those files.
   */
  reclaim(client: string, granted: readonly SharedFileLock[]): Set<bigint> {
    // A later shared lock may have replaced an exclusive one, and let others in. Only what is left can conflict.
    const own = new FileLockTable(() => undefined);
    for (const lock of granted) own.#replace(lock, lock);
    const locks = own.all;
    const files = new Set<bigint>();
    for (const [file, held] of this.#held) {
      const left = held.filter((lock) => lock.client !== client);
      if (left.length === held.length) continue;
      this.#keep(file, left);
      files.add(file);
    }
    const refused = new Set(locks.flatMap((lock) => (this.conflict(lock) === undefined ? [] : [lock.file])));
    for (const lock of locks) if (!refused.has(lock.file)) this.#replace(lock, lock);
    for (const file of files) this.#wake(file);
    return refused;
  }

  /** Drops all locks on the file. */
  forgetFile(file: bigint): void {
    this.#held.delete(file);
    this.#wake(file);
  }

  #keep(file: bigint, locks: SharedFileLock[]): void {
    if (locks.length === 0) this.#held.delete(file);
    else this.#held.set(file, locks);
  }

  /**
   * Removes the range from its owner's locks and inserts `lock` there, merged with adjacent locks of the same strength.
   */
  #replace(range: SharedFileLock, lock?: SharedFileLock): void {
    assert(
      lock === undefined || this.conflict(lock) === undefined,
      'a lock of % conflicts with a held one',
      range.client,
    );
    const kept: SharedFileLock[] = [];
    let added = lock && { ...lock };
    for (const held of this.#held.get(range.file) ?? []) {
      if (held.kind !== range.kind || !isSameOwner(held, range)) kept.push(held);
      else if (added?.isExclusive === held.isExclusive && held.start <= added.end + 1 && added.start <= held.end + 1)
        added = { ...added, start: Math.min(added.start, held.start), end: Math.max(added.end, held.end) };
      else {
        if (held.start < range.start) kept.push({ ...held, end: Math.min(held.end, range.start - 1) });
        if (held.end > range.end) kept.push({ ...held, start: Math.max(held.start, range.end + 1) });
      }
    }
    if (added !== undefined) kept.push(added);
    this.#keep(range.file, kept);
  }

  /** Grants waiting requests for a file, in order of arrival. */
  #wake(file: bigint): void {
    let hasShared = false;
    for (const { ticket, wish } of this.#waiting.get(file) ?? []) {
      if (this.conflict(wish) !== undefined) continue;
      this.cancel(ticket);
      this.#replace(wish, wish);
      this.#granted(ticket);
      hasShared ||= !wish.isExclusive;
    }
    // A shared lock may have replaced an exclusive one for which an earlier request waits.
    if (hasShared) this.#wake(file);
  }

  #waitsFor(wish: SharedFileLock, person: string, seen = new Set<string>()): boolean {
    const holders = (this.#held.get(wish.file) ?? []).filter(
      (lock) =>
        lock.kind === 'fcntl' &&
        !isSameOwner(lock, wish) &&
        (lock.isExclusive || wish.isExclusive) &&
        overlap(lock, wish),
    );
    return holders.some((holder) => {
      const name = ownerKeyOf(holder);
      if (name === person) return true;
      if (seen.has(name)) return false;
      seen.add(name);
      return [...this.#waiting.values()]
        .flat()
        .some(
          (other) =>
            other.wish.kind === 'fcntl' && ownerKeyOf(other.wish) === name && this.#waitsFor(other.wish, person, seen),
        );
    });
  }
}
