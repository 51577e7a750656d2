/**
 * The home's side of file locks: it answers GETLK, SETLK and SETLKW from a table (locks.ts), and takes back the locks that
 * machines had before. After a change of home it grants no new lock until all machines have had time for that. Pure.
 */
import { dropOldest } from './cache.ts';
import { END, LockTable, wholeFile, type Lock } from './locks.ts';
import { ERRNO, isUnlock, LOCK, lockIn, OFFSET_MAX, OP, type HeldLock, type Request } from './protocol.ts';
import type { Session } from './session.ts';

const LOCKS_MAX = 100_000;

interface Asked {
  session: Session;
  request: Request;
}

const ticketOf = ({ client }: Session, unique: bigint): string => `${client} ${unique}`;

export class HomeLocks {
  readonly #table = new LockTable((ticket) => this.#woken(ticket));
  /** Requests that wait for a lock, by ticket. */
  readonly #waiting = new Map<string, Asked>();
  /** Requests that wait for the end of the grace period, by ticket; undefined after it. */
  #delayed: Map<string, Asked> | undefined;
  /** The number of locks that were granted so far: the time of this class. */
  #grants = 0;
  /** When a lock was last granted on each file, and when an exclusive one. */
  readonly #granted = new Map<bigint, { any: number; exclusive: number }>();
  /** When the locks of each machine were last dropped. */
  readonly #dropped = new Map<string, number>();
  readonly #answer: (session: Session, request: Request, errno: number, body?: Buffer) => void;

  constructor(hasGrace: boolean, answer: (session: Session, request: Request, errno: number, body?: Buffer) => void) {
    this.#delayed = hasGrace ? new Map() : undefined;
    this.#answer = answer;
  }

  /** GETLK, SETLK or SETLKW. */
  ask(session: Session, request: Request): void {
    const { operation, node, body, unique } = request;
    const wish = lockIn(session.client, node, body);
    if (operation !== OP.GETLK && isUnlock(body)) {
      this.#table.free(wish);
      this.#answer(session, request, 0);
    } else if (this.#delayed !== undefined && !this.#table.covers(wish)) this.#keep(this.#delayed, session, request);
    else if (operation === OP.GETLK) this.#answer(session, request, 0, this.#holderFor(wish, body));
    else if (this.#table.size >= LOCKS_MAX) this.#answer(session, request, ERRNO.ENOLCK);
    else if (operation === OP.SETLK && !this.#table.take(wish)) this.#answer(session, request, ERRNO.EAGAIN);
    else {
      const outcome = operation === OP.SETLK ? 'taken' : this.#table.wait(ticketOf(session, unique), wish);
      if (outcome === 'taken') this.#grant({ session, request });
      else if (outcome === 'waits') this.#keep(this.#waiting, session, request);
      else this.#answer(session, request, ERRNO.EDEADLK);
    }
  }

  endGrace(): void {
    const delayed = this.#delayed?.values() ?? [];
    this.#delayed = undefined;
    for (const { session, request } of delayed) this.ask(session, request);
  }

  /** FLUSH ends the locks of fcntl of its process, and RELEASE the flock of its open file. Both have the owner at one offset. */
  closed({ client }: Session, { node, body }: Request, kind: Lock['kind']): void {
    this.#table.free(wholeFile({ client, owner: String(body.readBigUInt64LE(16)), file: node, kind }));
  }

  interrupt(session: Session, unique: bigint): void {
    const asked = this.cancel(session, unique);
    if (asked !== undefined) this.#answer(session, asked.request, ERRNO.EINTR);
  }

  /** The request no longer waits, if it did. */
  cancel(session: Session, unique: bigint): Asked | undefined {
    const ticket = ticketOf(session, unique);
    const asked = this.#waiting.get(ticket) ?? this.#delayed?.get(ticket);
    this.#delayed?.delete(ticket);
    if (this.#waiting.delete(ticket)) this.#table.cancel(ticket);
    return asked;
  }

  /**
   * Gives the machine exactly the locks of its hello, and those that its pending requests were granted. It loses all on a file
   * that another machine has locked in between, even if that lock is free again: the file may have changed under it.
   */
  reclaim(
    session: Session,
    held: readonly HeldLock[],
    { pending, isNew }: { pending: ReadonlySet<bigint>; isNew: boolean },
  ): void {
    const { client } = session;
    const locks = held.map(({ node, end = END, ...lock }): Lock => ({ ...lock, client, file: BigInt(node), end }));
    const isLost = ({ file, isExclusive }: Lock): boolean =>
      isNew
        ? (this.#granted.get(file)?.[isExclusive ? 'any' : 'exclusive'] ?? 0) > (this.#dropped.get(client) ?? 0)
        : session.lost.has(file);
    const lost = new Set(locks.filter(isLost).map(({ file }) => file));
    const kept = [...locks, ...session.locksOf(pending)].filter(({ file }) => !lost.has(file));
    session.lost = lost.union(this.#table.reclaim(client, kept));
  }

  /** The machine is gone. */
  forget(session: Session): void {
    for (const unique of session.running) this.cancel(session, unique);
    this.#dropped.set(session.client, this.#grants);
    this.#table.forget(session.client);
  }

  #keep(among: Map<string, Asked>, session: Session, request: Request): void {
    session.running.add(request.unique);
    among.set(ticketOf(session, request.unique), { session, request: { ...request, body: Buffer.from(request.body) } });
  }

  #woken(ticket: string): void {
    const asked = this.#waiting.get(ticket)!;
    this.#waiting.delete(ticket);
    this.#grant(asked);
  }

  #grant({ session, request }: Asked): void {
    const lock = lockIn(session.client, request.node, request.body);
    // During the grace period an owner gets only what it has already.
    if (this.#delayed === undefined) this.#noteGrant(lock);
    session.locked(request.unique, lock);
    this.#answer(session, request, 0);
  }

  #noteGrant({ file, isExclusive }: Lock): void {
    const any = (this.#grants += 1);
    const exclusive = isExclusive ? any : (this.#granted.get(file)?.exclusive ?? 0);
    this.#granted.delete(file);
    this.#granted.set(file, { any, exclusive });
    dropOldest(this.#granted, LOCKS_MAX);
  }

  /** The response to GETLK. */
  #holderFor(wish: Lock, body: Buffer): Buffer {
    const other = this.#table.conflict(wish);
    const answer = Buffer.from(body.subarray(16, 40));
    if (other === undefined) answer.writeUInt32LE(LOCK.NONE, 16);
    else {
      answer.writeBigUInt64LE(BigInt(other.start), 0);
      answer.writeBigUInt64LE(other.end === END ? OFFSET_MAX : BigInt(other.end), 8);
      answer.writeUInt32LE(other.isExclusive ? LOCK.EXCLUSIVE : LOCK.SHARED, 16);
      // A process of another machine has no pid here.
      answer.writeInt32LE(other.client === wish.client ? other.pid : 0, 20);
    }
    return answer;
  }
}
