/**
 * The open files and locks that this machine's programs hold on a shared volume. A new file server learns them in the
 * handshake.
 * Pure; the mount reports the events.
 */
import { LOCK_END_OF_FILE, FileLockTable, wholeFileLockRange, type SharedFileLock } from './locks.ts';
import {
  isFuseUnlockRequest,
  parseLockRequest,
  OPEN_FLAG,
  type SharedMountHello,
  type OpenFileCount,
  type FuseRequest,
} from './protocol.ts';

export const lockOwnerInRequest = (body: Buffer): string => String(body.readBigUInt64LE(16));
const listOf = (files: ReadonlyMap<bigint, number>): OpenFileCount[] =>
  [...files].map(([node, count]) => ({ node: String(node), count }));

export class OpenFilesAndLocks {
  readonly #open = new Map<bigint, number>();
  /** The open counts that have not been reported to the shared volume's file server. */
  readonly #unreported = new Map<bigint, number>();
  readonly #locks = new FileLockTable(() => undefined);
  /** For each file and owner of fcntl locks, the handle of the open file through which the owner took its last lock. */
  readonly #lockers = new Map<bigint, Map<string, bigint>>();
  /** Files whose locks another machine has taken. They cannot be used until they are closed. */
  readonly #lost = new Set<bigint>();

  constructor(before?: SharedMountHello) {
    if (before === undefined) return;
    for (const { node, count } of before.open) this.#open.set(BigInt(node), count);
    for (const { node, count } of before.quiet ?? []) this.#unreported.set(BigInt(node), count);
    for (const { node, end, ...lock } of before.locks)
      this.#locks.take({ ...lock, client: '', file: BigInt(node), end: end ?? LOCK_END_OF_FILE });
    for (const node of before.lost ?? []) this.#lost.add(BigInt(node));
    for (const { node, owner, handle } of before.lockers ?? []) this.#noteLocker(BigInt(node), owner, BigInt(handle));
  }

  get all(): Pick<SharedMountHello, 'open' | 'quiet' | 'locks' | 'lockers' | 'lost'> {
    const locks = this.#locks.all.map(({ client: _, file, end, ...lock }) => ({
      ...lock,
      node: String(file),
      ...(end === LOCK_END_OF_FILE ? {} : { end }),
    }));
    const lockers = [...this.#lockers].flatMap(([node, owners]) =>
      [...owners].map(([owner, handle]) => ({ node: String(node), owner, handle: String(handle) })),
    );
    return {
      open: listOf(this.#open),
      quiet: listOf(this.#unreported),
      locks,
      lockers,
      lost: [...this.#lost].map(String),
    };
  }

  // ── files ───────────────────────────────────────────────────────────────────────────────────

  /** Records an open. `isQuiet` means that it was answered locally, without the shared volume's file server. */
  opened(node: bigint, isQuiet: boolean): void {
    this.#open.set(node, (this.#open.get(node) ?? 0) + 1);
    if (isQuiet) this.#unreported.set(node, (this.#unreported.get(node) ?? 0) + 1);
  }

  /** Records a RELEASE. Returns true if the shared volume's file server need not be notified. */
  closed({ node, body }: FuseRequest): boolean {
    const count = this.#open.get(node) ?? 0;
    const quiet = this.#unreported.get(node) ?? 0;
    const isQuiet = quiet > 0 && ((body.readUInt32LE(8) & OPEN_FLAG.ACCMODE) === 0 || quiet >= count);
    if (quiet > 1 && isQuiet) this.#unreported.set(node, quiet - 1);
    else if (isQuiet) this.#unreported.delete(node);
    if (count > 1) this.#open.set(node, count - 1);
    else {
      this.#open.delete(node);
      this.#lost.delete(node);
    }
    return isQuiet;
  }

  get hasQuiet(): boolean {
    return this.#unreported.size > 0;
  }

  /** Whether the shared volume's file server knows that a program here has the file open. */
  isOpenThere(node: bigint): boolean {
    return (this.#open.get(node) ?? 0) > (this.#unreported.get(node) ?? 0);
  }

  /** Returns the unreported opens of these files, or of all files, and marks them as reported. */
  takeQuiet(nodes: readonly bigint[] = [...this.#unreported.keys()]): OpenFileCount[] {
    const files = new Map<bigint, number>();
    for (const node of nodes) {
      const count = this.#unreported.get(node);
      if (count !== undefined) files.set(node, count);
      this.#unreported.delete(node);
    }
    return listOf(files);
  }

  // ── locks ───────────────────────────────────────────────────────────────────────────────────

  /**
   * Records a SETLK or SETLKW before it is sent. Any lock that the request releases is treated as released from now on.
   * The file server may grant that range to another machine and die before it responds. If this machine still claimed
   * the lock, the next file server would see two conflicting locks and treat one of them as lost.
   */
  locking(node: bigint, body: Buffer): void {
    const lock = parseLockRequest('', node, body);
    if (isFuseUnlockRequest(body)) this.#locks.free(lock);
    else if (this.#locks.covers(lock)) this.#locks.take(lock);
    else if (lock.kind === 'flock') this.#locks.free(lock);
  }

  /** Whether a SETLKW can wait. One that only releases or weakens a lock cannot. */
  mayWait(node: bigint, body: Buffer): boolean {
    return !isFuseUnlockRequest(body) && !this.#locks.covers(parseLockRequest('', node, body));
  }

  /**
   * Records a SETLK or SETLKW that the shared volume's file server has answered. Returns whether a lock was acquired.
   */
  locked(node: bigint, body: Buffer): boolean {
    if (isFuseUnlockRequest(body)) return false;
    const lock = parseLockRequest('', node, body);
    // Since the lock was granted, any conflicting local lock has already been released by its owner, although the
    // response to that unlock has not arrived yet.
    for (let other; (other = this.#locks.conflict(lock)) !== undefined;)
      this.#locks.free({ ...other, start: Math.max(other.start, lock.start), end: Math.min(other.end, lock.end) });
    this.#locks.take(lock);
    if (lock.kind === 'fcntl') this.#noteLocker(node, lock.owner, body.readBigUInt64LE(0));
    return true;
  }

  /**
   * Records the handle through which an owner took a lock. Handle 0 is skipped, because all files opened by an earlier
   * release have it.
   */
  #noteLocker(node: bigint, owner: string, handle: bigint): void {
    if (handle !== 0n)
      this.#lockers.set(node, (this.#lockers.get(node) ?? new Map<string, bigint>()).set(owner, handle));
  }

  #forgetLocker(node: bigint, owner: string): void {
    const owners = this.#lockers.get(node);
    if (owners?.delete(owner) === true && owners.size === 0) this.#lockers.delete(node);
  }

  /**
   * On RELEASE, frees and returns the locks that belong to the open file itself: flock and F_OFD_SETLK locks. FUSE
   * neither identifies F_OFD_SETLK locks nor unlocks them. But FLUSH has already released the locks owned by a process,
   * so any owner that remains for this handle is the open file.
   */
  released({ node, body }: FuseRequest): SharedFileLock[] {
    const handle = body.readBigUInt64LE(0);
    const owners = [...(this.#lockers.get(node) ?? [])].flatMap(([owner, through]) =>
      through === handle ? [owner] : [],
    );
    const locks = [
      wholeFileLockRange({ client: '', owner: lockOwnerInRequest(body), file: node, kind: 'flock' }),
      ...owners.map((owner) => wholeFileLockRange({ client: '', owner, file: node, kind: 'fcntl' })),
    ].filter(({ owner, kind }) => this.#locks.has(node, owner, kind));
    for (const owner of owners) this.#forgetLocker(node, owner);
    for (const lock of locks) this.#locks.free(lock);
    return locks;
  }

  /** On FLUSH, drops the fcntl locks of the process that closes the file. Returns whether it had any. */
  flushed({ node, body }: FuseRequest): boolean {
    const owner = lockOwnerInRequest(body);
    this.#forgetLocker(node, owner);
    const hadLocks = this.#locks.has(node, owner);
    if (hadLocks) this.#locks.free(wholeFileLockRange({ client: '', owner, file: node, kind: 'fcntl' }));
    return hadLocks;
  }

  lose(node: bigint): void {
    if (this.#open.has(node)) this.#lost.add(node);
    this.#locks.forgetFile(node);
  }

  get hasLost(): boolean {
    return this.#lost.size > 0;
  }

  isLost(node: bigint): boolean {
    return this.#lost.has(node);
  }
}
