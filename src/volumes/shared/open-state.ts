/**
 * The open files and locks that this machine's programs hold on a shared volume. A new home learns them in the handshake.
 * Pure; mount.ts reports the events.
 */
import { END, LockTable, wholeFile } from './locks.ts';
import { isUnlock, lockIn, O, type Hello, type OpenFile, type Request } from './protocol.ts';

const ownerIn = (body: Buffer): string => String(body.readBigUInt64LE(16));
const listOf = (files: ReadonlyMap<bigint, number>): OpenFile[] =>
  [...files].map(([node, count]) => ({ node: String(node), count }));

export class OpenState {
  readonly #open = new Map<bigint, number>();
  /** Those that the home has not been told about. */
  readonly #unreported = new Map<bigint, number>();
  readonly #locks = new LockTable(() => undefined);
  /** By file and owner of fcntl locks: the handle of the open file through which it took the last one. */
  readonly #lockers = new Map<bigint, Map<string, bigint>>();
  /** Files whose locks another machine has taken. They cannot be used until they are closed. */
  readonly #lost = new Set<bigint>();

  constructor(before?: Hello) {
    if (before === undefined) return;
    for (const { node, count } of before.open) this.#open.set(BigInt(node), count);
    for (const { node, count } of before.quiet ?? []) this.#unreported.set(BigInt(node), count);
    for (const { node, end, ...lock } of before.locks)
      this.#locks.take({ ...lock, client: '', file: BigInt(node), end: end ?? END });
    for (const { node, owner, handle } of before.lockers ?? []) this.#noteLocker(BigInt(node), owner, BigInt(handle));
  }

  get all(): Pick<Hello, 'open' | 'quiet' | 'locks' | 'lockers'> {
    const locks = this.#locks.all.map(({ client: _, file, end, ...lock }) => ({
      ...lock,
      node: String(file),
      ...(end === END ? {} : { end }),
    }));
    const lockers = [...this.#lockers].flatMap(([node, owners]) =>
      [...owners].map(([owner, handle]) => ({ node: String(node), owner, handle: String(handle) })),
    );
    return { open: listOf(this.#open), quiet: listOf(this.#unreported), locks, lockers };
  }

  // ── files ───────────────────────────────────────────────────────────────────────────────────

  /** `isQuiet`: the home was not asked. */
  opened(node: bigint, isQuiet: boolean): void {
    this.#open.set(node, (this.#open.get(node) ?? 0) + 1);
    if (isQuiet) this.#unreported.set(node, (this.#unreported.get(node) ?? 0) + 1);
  }

  /** On RELEASE. Returns true if the home need not be told. */
  closed({ node, body }: Request): boolean {
    this.#locks.free(wholeFile({ client: '', owner: ownerIn(body), file: node, kind: 'flock' }));
    const [count, quiet] = [this.#open.get(node) ?? 0, this.#unreported.get(node) ?? 0];
    const isQuiet = quiet > 0 && ((body.readUInt32LE(8) & O.ACCMODE) === 0 || quiet >= count);
    if (quiet > 1 && isQuiet) this.#unreported.set(node, quiet - 1);
    else if (isQuiet) this.#unreported.delete(node);
    if (count > 1) this.#open.set(node, count - 1);
    else {
      this.#open.delete(node);
      this.#lost.delete(node);
    }
    return isQuiet;
  }

  /** The home knows that a program here has it open. */
  isOpenThere(node: bigint): boolean {
    return (this.#open.get(node) ?? 0) > (this.#unreported.get(node) ?? 0);
  }

  /** The opens of these files, or of all, that the home does not know yet. They count as reported afterwards. */
  takeQuiet(nodes: readonly bigint[] = [...this.#unreported.keys()]): OpenFile[] {
    const files = new Map<bigint, number>();
    for (const node of nodes) {
      const count = this.#unreported.get(node);
      if (count !== undefined) files.set(node, count);
      this.#unreported.delete(node);
    }
    return listOf(files);
  }

  // ── locks ───────────────────────────────────────────────────────────────────────────────────

  /** By SETLK or SETLKW, which the home has answered. Returns whether it is a new lock. */
  locked(node: bigint, body: Buffer): boolean {
    const lock = lockIn('', node, body);
    if (isUnlock(body)) this.#locks.free(lock);
    else this.#locks.take(lock);
    if (lock.kind === 'fcntl' && !isUnlock(body)) this.#noteLocker(node, lock.owner, body.readBigUInt64LE(0));
    return !isUnlock(body);
  }

  /** A file that an earlier release has opened has the handle 0, like all others. */
  #noteLocker(node: bigint, owner: string, handle: bigint): void {
    if (handle !== 0n)
      this.#lockers.set(node, (this.#lockers.get(node) ?? new Map<string, bigint>()).set(owner, handle));
  }

  #forgetLocker(node: bigint, owner: string): void {
    const owners = this.#lockers.get(node);
    if (owners?.delete(owner) === true && owners.size === 0) this.#lockers.delete(node);
  }

  /**
   * By RELEASE: frees the locks of the open file itself (F_OFD_SETLK), and returns their owners. FUSE neither marks such locks nor unlocks
   * them. But a process has lost its own by FLUSH before, so an owner that is left with this handle is the open file.
   */
  released({ node, body }: Request): string[] {
    const handle = body.readBigUInt64LE(0);
    const owners = [...(this.#lockers.get(node) ?? [])].flatMap(([owner, through]) =>
      through === handle ? [owner] : [],
    );
    const holders = owners.filter((owner) => this.#locks.has(node, owner));
    for (const owner of owners) this.#forgetLocker(node, owner);
    for (const owner of holders) this.#locks.free(wholeFile({ client: '', owner, file: node, kind: 'fcntl' }));
    return holders;
  }

  /** By FLUSH: a process that closes a file loses its locks of fcntl there. Returns whether it had some. */
  flushed({ node, body }: Request): boolean {
    const owner = ownerIn(body);
    this.#forgetLocker(node, owner);
    const hadLocks = this.#locks.has(node, owner);
    if (hadLocks) this.#locks.free(wholeFile({ client: '', owner, file: node, kind: 'fcntl' }));
    return hadLocks;
  }

  lose(node: bigint): void {
    this.#lost.add(node);
    this.#locks.forgetFile(node);
  }

  isLost(node: bigint): boolean {
    return this.#lost.has(node);
  }
}
