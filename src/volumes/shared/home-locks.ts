/**
 * The file server's side of file locks. It handles GETLK, SETLK and SETLKW with a lock table (locks.ts), and restores
 * the locks that machines held before. After the file server has changed, it grants no new lock until all machines have
 * had time to reclaim theirs. Pure.
 */
import { evictOldestEntries } from './cache.ts';
import { LOCK_END_OF_FILE, FileLockTable, wholeFileLockRange, type SharedFileLock } from './locks.ts';
import {
  SHARED_VOLUME_ERRNO,
  isFuseUnlockRequest,
  FUSE_LOCK_TYPE,
  parseLockRequest,
  FILE_OFFSET_MAX,
  FUSE_OP,
  type HeldFileLock,
  type FuseRequest,
} from './protocol.ts';
import type { SharedVolumeClientSession } from './session.ts';

const LOCKS_MAX = 100_000;

interface Asked {
  session: SharedVolumeClientSession;
  request: FuseRequest;
}

const ticketOf = ({ client }: SharedVolumeClientSession, unique: bigint): string => `${client} ${unique}`;

export class FileServerLocks {
  readonly #table = new FileLockTable((ticket) => this.#woken(ticket));
  /** Requests that wait for a lock, by ticket. */
  readonly #waiting = new Map<string, Asked>();
  /** The requests that wait for the end of the grace period, keyed by ticket. Undefined once it is over. */
  #delayed: Map<string, Asked> | undefined;
  /** The number of locks granted so far, which serves as this class's logical clock. */
  #grants = 0;
  /** For each file, the logical time of the last lock grant, and of the last exclusive one. */
  readonly #granted = new Map<bigint, { any: number; exclusive: number }>();
  /** The logical time at which each machine's locks were last dropped. */
  readonly #dropped = new Map<string, number>();
  readonly #answer: (session: SharedVolumeClientSession, request: FuseRequest, errno: number, body?: Buffer) => void;

  constructor(
    hasGrace: boolean,
    answer: (session: SharedVolumeClientSession, request: FuseRequest, errno: number, body?: Buffer) => void,
  ) {
    this.#delayed = hasGrace ? new Map() : undefined;
    this.#answer = answer;
  }

  /** Handles GETLK, SETLK or SETLKW. */
  ask(session: SharedVolumeClientSession, request: FuseRequest): void {
    const { operation, node, body, unique } = request;
    const wish = parseLockRequest(session.client, node, body);
    const isDelayed = this.#delayed !== undefined && !this.#table.covers(wish);
    const isFull = this.#table.size >= LOCKS_MAX;
    // As with flock(2), a conversion ends the old lock even if it fails. The machine has already forgotten that lock.
    if (wish.kind === 'flock' && (isDelayed || isFull) && !this.#table.covers(wish)) this.#table.free(wish);
    if (operation !== FUSE_OP.GETLK && isFuseUnlockRequest(body)) {
      this.#table.free(wish);
      this.#answer(session, request, 0);
    } else if (isDelayed) this.#keep(this.#delayed!, session, request);
    else if (operation === FUSE_OP.GETLK) this.#answer(session, request, 0, this.#holderFor(wish, body));
    else if (isFull) this.#answer(session, request, SHARED_VOLUME_ERRNO.ENOLCK);
    else if (operation === FUSE_OP.SETLK && !this.#table.take(wish))
      this.#answer(session, request, SHARED_VOLUME_ERRNO.EAGAIN);
    else {
      const outcome = operation === FUSE_OP.SETLK ? 'taken' : this.#table.wait(ticketOf(session, unique), wish);
      if (outcome === 'taken') this.#grant({ session, request });
      else if (outcome === 'waits') this.#keep(this.#waiting, session, request);
      else this.#answer(session, request, SHARED_VOLUME_ERRNO.EDEADLK);
    }
  }

  endGrace(): void {
    const delayed = this.#delayed?.values() ?? [];
    this.#delayed = undefined;
    for (const { session, request } of delayed) this.ask(session, request);
  }

  /**
   * Releases locks on close. FLUSH ends the fcntl locks of its process, and RELEASE ends the flock of its open file.
   * Both requests have the owner at the same offset.
   */
  closed({ client }: SharedVolumeClientSession, { node, body }: FuseRequest, kind: SharedFileLock['kind']): void {
    this.#table.free(wholeFileLockRange({ client, owner: String(body.readBigUInt64LE(16)), file: node, kind }));
  }

  interrupt(session: SharedVolumeClientSession, unique: bigint): void {
    const asked = this.cancel(session, unique);
    if (asked !== undefined) this.#answer(session, asked.request, SHARED_VOLUME_ERRNO.EINTR);
  }

  /** Cancels a waiting lock request. Returns it if it was waiting. */
  cancel(session: SharedVolumeClientSession, unique: bigint): Asked | undefined {
    const ticket = ticketOf(session, unique);
    const asked = this.#waiting.get(ticket) ?? this.#delayed?.get(ticket);
    this.#delayed?.delete(ticket);
    if (this.#waiting.delete(ticket)) this.#table.cancel(ticket);
    return asked;
  }

  /**
   * Restores a reconnecting machine's locks: exactly those in its hello, plus those granted to its pending requests.
   *
   * The machine loses all its locks on any file that another machine has locked in a conflicting way in between, even
   * if that lock is free again. The other machine may have changed the file under its lock. If the old lock were simply
   * restored, the returning program would go on writing as if it had held the lock all along, based on data that is out
   * of date.
   */
  reclaim(
    session: SharedVolumeClientSession,
    held: readonly HeldFileLock[],
    { pending, isNew }: { pending: ReadonlySet<bigint>; isNew: boolean },
  ): void {
    const { client } = session;
    const locks = held.map(({ node, end = LOCK_END_OF_FILE, ...lock }): SharedFileLock => ({
      ...lock,
      client,
      file: BigInt(node),
      end,
    }));
    const isLost = ({ file, isExclusive }: SharedFileLock): boolean =>
      isNew
        ? (this.#granted.get(file)?.[isExclusive ? 'any' : 'exclusive'] ?? 0) > (this.#dropped.get(client) ?? 0)
        : session.lost.has(file);
    const lost = new Set(locks.filter(isLost).map(({ file }) => file));
    const kept = [...locks, ...session.locksOf(pending)].filter(({ file }) => !lost.has(file));
    session.lost = lost.union(this.#table.reclaim(client, kept));
  }

  /** Drops the locks and waiting requests of a machine whose session has ended. */
  forget(session: SharedVolumeClientSession): void {
    for (const unique of session.running) this.cancel(session, unique);
    this.#dropped.set(session.client, this.#grants);
    this.#table.forget(session.client);
  }

  #keep(among: Map<string, Asked>, session: SharedVolumeClientSession, request: FuseRequest): void {
    session.running.add(request.unique);
    among.set(ticketOf(session, request.unique), { session, request: { ...request, body: Buffer.from(request.body) } });
  }

  #woken(ticket: string): void {
    const asked = this.#waiting.get(ticket)!;
    this.#waiting.delete(ticket);
    this.#grant(asked);
  }

  #grant({ session, request }: Asked): void {
    const lock = parseLockRequest(session.client, request.node, request.body);
    // During the grace period, an owner is granted only locks that it already holds, so these are not recorded as new
    // grants.
    if (this.#delayed === undefined) this.#noteGrant(lock);
    session.locked(request.unique, lock);
    this.#answer(session, request, 0);
  }

  #noteGrant({ file, isExclusive }: SharedFileLock): void {
    const any = (this.#grants += 1);
    const exclusive = isExclusive ? any : (this.#granted.get(file)?.exclusive ?? 0);
    this.#granted.delete(file);
    this.#granted.set(file, { any, exclusive });
    evictOldestEntries(this.#granted, LOCKS_MAX);
  }

  /** Builds the response to GETLK, which describes a conflicting lock. */
  #holderFor(wish: SharedFileLock, body: Buffer): Buffer {
    const other = this.#table.conflict(wish);
    const answer = Buffer.from(body.subarray(16, 40));
    if (other === undefined) answer.writeUInt32LE(FUSE_LOCK_TYPE.NONE, 16);
    else {
      answer.writeBigUInt64LE(BigInt(other.start), 0);
      answer.writeBigUInt64LE(other.end === LOCK_END_OF_FILE ? FILE_OFFSET_MAX : BigInt(other.end), 8);
      answer.writeUInt32LE(other.isExclusive ? FUSE_LOCK_TYPE.EXCLUSIVE : FUSE_LOCK_TYPE.SHARED, 16);
      // The pid of a process on another machine means nothing to the caller, so it is reported as 0.
      answer.writeInt32LE(other.client === wish.client ? other.pid : 0, 20);
    }
    return answer;
  }
}
