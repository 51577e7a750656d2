/**
 * The home of a shared volume: it answers the machines' file requests, and keeps their open files and locks until they are
 * gone. Pure except for the `Files` that it is given.
 *
 * A machine whose link broke reconnects with its session and repeats unanswered requests; none is executed twice. After a
 * change of home, machines reclaim their state. Until all have had time for that, no lock that may be theirs is granted. Data
 * that their programs wrote and closed may not have arrived yet, so no file is opened until the machines that the others know
 * of are back.
 *
 * Machines cache responses (leases.ts). A request that changes something waits until the others have given up their leases.
 */
import { END, LockTable, wholeFile, type Lock } from './locks.ts';
import {
  ALONE_AT,
  answerTo,
  bytesOf,
  CHANGES_NAMES,
  ENTRY,
  ERRNO,
  FRAME,
  frame,
  framesIn,
  isEarly,
  isUnlock,
  LOCK,
  lockIn,
  nodesIn,
  O,
  OFFSET_MAX,
  OP,
  requestIn,
  together,
  type HeldLock,
  type Hello,
  type OpenFile,
  type Request,
  type Welcome,
} from './protocol.ts';
import { Leases } from './leases.ts';
import { isOnce, repeatable, writtenBy, foundIn } from './operations.ts';

/** A machine without a link loses its locks after this time. */
export const SESSION_MS = 30_000;
/** After a change of home, machines have this long to reclaim their locks. They notice the change within a few seconds. */
export const GRACE_MS = 10_000;
/** How many responses are kept for a machine's retries. It has fewer such requests in flight. */
const ANSWERS_MAX = 512;
const LOCKS_MAX = 100_000;
/** Delays disk errors: one may mean that another node is the home now, so machines should learn that first and retry there. */
const ERROR_DELAY_MS = 3000;

export interface HomeFiles {
  answer(request: Request): Buffer | Promise<Buffer>;
  retain(node: bigint, count?: number): void;
  release(node: bigint, count?: number): void;
  /** The file with this name, which ends with a zero. */
  child(folder: bigint, name: Buffer): bigint | undefined;
  attributes(node: bigint): Buffer;
  readonly freeBytes: number;
}

interface Session {
  id: string;
  open: Map<bigint, number>;
  /** By the number of their request. Undefined if it is in flight. */
  answers: Map<bigint, Buffer | undefined>;
  /** Undefined if it has a link. */
  silentSinceMs: number | undefined;
  /** It answers recalls. */
  remembers: boolean;
}

export interface HomeOptions {
  files: HomeFiles;
  /** Changes when the file system is remounted. */
  mounted: string;
  /** There was an earlier home, so machines may hold locks. */
  hasGrace: boolean;
  /** This machine. */
  node?: string;
  /** Its programs have the volume, too. */
  isUsedHere?: boolean;
  send(client: string, frame: Buffer): void;
  nowMs: number;
}

const EMPTY = Buffer.alloc(0);
const errnoOf = (error: unknown): number => (error as { errno?: number }).errno ?? ERRNO.EIO;

export class Home {
  readonly #options: HomeOptions;
  readonly #sessions = new Map<string, Session>();
  readonly #locks: LockTable;
  readonly #leases = new Leases((client, nodes) => this.#send(client, frame(FRAME.RECALL, bytesOf(nodes))));
  /** Requests for locks that wait, by ticket: the machine and the number of its request. */
  readonly #tickets = new Map<string, { client: string; unique: bigint }>();
  /** Until then, only reclaimed locks are granted. */
  #graceUntilMs: number;
  #delayed: (() => void)[] = [];
  /** Machines that had the volume before, and may still have writes for it. */
  readonly #awaited = new Set<string>();
  #held: (() => void)[] = [];
  /** Errors of the disk, from the first one on. */
  #failed: { sinceMs: number; answer: () => void }[] = [];
  /** Requests that the file system works on. */
  #working = 0;
  #finished: (() => void) | undefined;
  #nowMs = 0;

  constructor(options: HomeOptions) {
    this.#options = options;
    this.#graceUntilMs = options.hasGrace ? options.nowMs + GRACE_MS : 0;
    if (options.hasGrace && options.isUsedHere === true) this.#awaited.add(options.node!);
    this.#locks = new LockTable((ticket) => this.#granted(ticket));
  }

  /** The responses to one machine, batched while a batch of its frames is read. */
  #answers: { client: string; frames: Buffer[] } | undefined;

  /** Machines that have the volume, also those that are silent for a short time. */
  get clients(): number {
    return this.#sessions.size;
  }

  #send(client: string, bytes: Buffer): void {
    if (this.#answers?.client === client) this.#answers.frames.push(bytes);
    else this.#options.send(client, bytes);
  }

  receive(client: string, bytes: Buffer, nowMs: number): void {
    this.#nowMs = nowMs;
    const content = bytes.subarray(1);
    switch (bytes[0]) {
      case FRAME.MANY: {
        const frames: Buffer[] = [];
        this.#answers = { client, frames };
        for (const one of framesIn(content)) this.receive(client, one, nowMs);
        this.#answers = undefined;
        if (frames.length > 0) this.#options.send(client, together(frames));
        return;
      }
      case FRAME.HELLO:
        this.#hello(client, JSON.parse(content.toString()) as Hello, nowMs);
        return;
      case FRAME.BEAT:
        this.#send(client, frame(FRAME.BEAT));
        return;
      case FRAME.BYE:
        this.#forget(client);
        return;
      case FRAME.REQUEST: {
        const session = this.#sessions.get(client);
        // It has to say hello first, on each link.
        if (session !== undefined) this.#request(client, session, requestIn(content), nowMs);
        return;
      }
      case FRAME.TRUST:
        this.#renewLeases(client, content, nowMs);
        return;
      case FRAME.OPENED: {
        const session = this.#sessions.get(client);
        if (session !== undefined) this.#retain(session, JSON.parse(content.toString()) as OpenFile[]);
        return;
      }
      case FRAME.RECALLED:
        this.#leases.confirmed(client, nodesIn(content));
        return;
      default:
    }
  }

  /** Starts no more requests. `done` is called when all running ones are answered. */
  finish(done: () => void): void {
    this.#finished = done;
    if (this.#working === 0) done();
  }

  /** The link to this machine is closed. */
  closed(client: string, nowMs: number): void {
    const session = this.#sessions.get(client);
    if (session !== undefined) session.silentSinceMs ??= nowMs;
  }

  tick(nowMs: number): void {
    for (const [client, { silentSinceMs }] of this.#sessions)
      if (silentSinceMs !== undefined && nowMs - silentSinceMs > SESSION_MS) this.#forget(client);
    this.#leases.tick(nowMs);
    while (this.#failed.length > 0 && nowMs - this.#failed[0]!.sinceMs >= ERROR_DELAY_MS)
      this.#failed.shift()!.answer();
    if (nowMs < this.#graceUntilMs) return;
    this.#awaited.clear();
    this.#endGrace();
    for (const ask of this.#delayed.splice(0)) ask();
  }

  #hello(
    client: string,
    { session: id, open, quiet = [], locks, remembers = false, others = [] }: Hello,
    nowMs: number,
  ): void {
    const lost = new Set<string>();
    let session = this.#sessions.get(client);
    const isNew = session?.id !== id;
    if (session?.id !== id) {
      this.#forget(client);
      session = { id, open: new Map(), answers: new Map(), silentSinceMs: undefined, remembers };
      this.#sessions.set(client, session);
      this.#retain(session, open);
      for (const lock of locks) if (!this.#locks.take(lockOf(client, lock))) lost.add(lock.node);
      if (nowMs < this.#graceUntilMs)
        for (const other of others) if (!this.#sessions.has(other)) this.#awaited.add(other);
    } else this.#retain(session, quiet);
    session.silentSinceMs = undefined;
    if (remembers) this.#leases.begin(client, nowMs);
    const welcome: Welcome = { mounted: this.#options.mounted, lost: [...lost] };
    this.#send(client, frame(FRAME.WELCOME, welcome));
    if (isNew) this.#notifyOthers();
  }

  #notifyOthers(): void {
    const names = [...this.#sessions.keys()].filter((name) => name !== this.#options.node);
    for (const client of this.#sessions.keys())
      this.#send(
        client,
        frame(
          FRAME.OTHERS,
          names.filter((name) => name !== client),
        ),
      );
  }

  /** All machines are back, or their grace period is over. */
  #endGrace(): void {
    if (this.#awaited.size === 0) for (const ask of this.#held.splice(0)) ask();
  }

  #retain({ open: opened }: Session, open: readonly OpenFile[]): void {
    for (const { node: text, count } of open)
      try {
        const node = BigInt(text);
        this.#options.files.retain(node, count);
        opened.set(node, (opened.get(node) ?? 0) + count);
      } catch {
        // It was deleted while open, and vanished with the last home; programs that have it open get ESTALE.
      }
  }

  /**
   * Lets the machine use its cache, and acknowledge this many bytes of writes locally. The volume has space for twice the sum
   * over all machines.
   */
  #renewLeases(client: string, content: Buffer, nowMs: number): void {
    if (this.#sessions.get(client)?.remembers !== true) return;
    // Its earlier writes arrived before this.
    if (this.#awaited.delete(client)) this.#endGrace();
    this.#leases.asked(client, nowMs);
    const answer = Buffer.alloc(16);
    content.copy(answer, 0, 0, 8);
    answer.writeDoubleLE(this.#options.files.freeBytes / (2 * this.#sessions.size), 8);
    this.#send(client, frame(FRAME.TRUST, answer));
  }

  #forget(client: string): void {
    const session = this.#sessions.get(client);
    if (session === undefined) return;
    this.#sessions.delete(client);
    for (const [ticket, { client: other }] of this.#tickets) if (other === client) this.#tickets.delete(ticket);
    this.#locks.forget(client);
    this.#leases.forget(client);
    for (const [node, count] of session.open) this.#options.files.release(node, count);
    this.#notifyOthers();
  }

  /** `isKnown`: the response may be cached until it is recalled. */
  #answer(client: string, { operation, unique }: Request, errno: number, body?: Buffer, isKnown = false): void {
    const answer = answerTo(unique, errno, body);
    const answers = this.#sessions.get(client)?.answers;
    if (answers?.has(unique) === true || isOnce(operation)) answers?.set(unique, repeatable(operation, answer));
    if (answers !== undefined && answers.size > ANSWERS_MAX) answers.delete(answers.keys().next().value!);
    this.#send(client, frame(isKnown ? FRAME.KNOWN : FRAME.ANSWER, answer));
  }

  #request(client: string, session: Session, request: Request, nowMs: number): void {
    const { operation, unique } = request;
    if (session.answers.has(unique)) {
      const known = session.answers.get(unique);
      if (known !== undefined) this.#send(client, frame(FRAME.ANSWER, known));
      return;
    }
    try {
      if (operation === OP.GETLK || operation === OP.SETLK || operation === OP.SETLKW) {
        if (nowMs >= this.#graceUntilMs || isUnlock(request.body)) this.#lock(client, request);
        else if (!this.#isHeld(client, request)) this.#later(client, request);
        return;
      }
      if (operation === OP.INTERRUPT) {
        this.#interrupt(client, request.body.readBigUInt64LE(0));
        return;
      }
      if (operation === OP.FLUSH) {
        this.#locks.free(ownedBy(client, request, 'fcntl'));
        this.#answer(client, request, 0);
        return;
      }
      if (operation === OP.RELEASE) {
        this.#release(client, session, request);
        return;
      }
      if (isEarly(request)) {
        if (this.#leases.isOvertaken(client, request.node)) {
          this.#answer(client, request, ERRNO.ESTALE);
          return;
        }
      } else if (this.#awaited.size > 0) {
        this.#hold(client, session, request);
        return;
      }
      const { changed, read } = this.#touched(request);
      if (!this.#waits(client, session, request, changed, read)) this.#perform(client, session, request, changed);
    } catch (error) {
      this.#answer(client, request, errnoOf(error));
    }
  }

  #hold(client: string, session: Session, request: Request): void {
    const copy = { ...request, body: Buffer.from(request.body) };
    session.answers.set(request.unique, undefined);
    this.#held.push(() => {
      if (this.#sessions.get(client) !== session) return;
      session.answers.delete(request.unique);
      this.#request(client, session, copy, this.#nowMs);
    });
  }

  /** True if other machines must first give up their leases on these files. */
  #waits(client: string, session: Session, request: Request, changed: bigint[], read: bigint[]): boolean {
    if (this.#sessions.size === 1) return false;
    const waits = this.#leases.waits(client, changed, read, () => {
      if (this.#sessions.get(client) === session) this.#perform(client, session, request, changed);
    });
    if (waits) session.answers.set(request.unique, undefined);
    return waits;
  }

  #perform(client: string, session: Session, request: Request, changed: readonly bigint[]): void {
    if (this.#finished !== undefined) return;
    const { operation, unique, node } = request;
    try {
      const answer = this.#options.files.answer(request);
      for (const written of writtenBy(request, changed)) this.#leases.wrote(client, written);
      if (answer instanceof Promise) {
        // Writes and syncs are idempotent, except for appends.
        session.answers.set(unique, undefined);
        this.#working += 1;
        void answer
          .then(
            (body) => this.#answer(client, request, 0, body),
            (error: unknown) => this.#refuse(client, session, request, errnoOf(error)),
          )
          .finally(() => {
            this.#working -= 1;
            if (this.#working === 0) this.#finished?.();
          });
        return;
      }
      // Only the answer says which files these are.
      const others = this.#sessions.size > 1 ? foundIn(operation, answer) : [];
      if (others.some((other) => this.#leases.isAloneElsewhere(client, other)))
        if (this.#waits(client, session, request, [], others)) return;
      if (operation === OP.OPEN) keepOpen(session, node);
      if (operation === OP.CREATE) keepOpen(session, answer.readBigUInt64LE(0));
      if (session.remembers) this.#answerAndLease(client, request, answer, changed);
      else this.#answer(client, request, 0, answer);
    } catch (error) {
      const errno = errnoOf(error);
      const isNoName = session.remembers && operation === OP.LOOKUP && errno === ERRNO.ENOENT;
      if (isNoName) this.#answer(client, request, errno, undefined, this.#leases.grant(client, [node]));
      else this.#refuse(client, session, request, errno);
    }
  }

  #refuse(client: string, session: Session, request: Request, errno: number): void {
    const answer = (): void => {
      if (this.#sessions.get(client) === session) this.#answer(client, request, errno);
    };
    if (errno !== ERRNO.EIO && errno !== ERRNO.EROFS) {
      answer();
      return;
    }
    session.answers.set(request.unique, undefined);
    this.#failed.push({ sinceMs: this.#nowMs, answer });
  }

  /**
   * Answers a machine that caches responses. Its kernel asks for a folder's attributes after each change there, so they are
   * included.
   */
  #answerAndLease(client: string, request: Request, answer: Buffer, changed: readonly bigint[]): void {
    const { operation, node, body } = request;
    const leases = this.#leases;
    const folder = CHANGES_NAMES.has(operation) ? this.#options.files.attributes(node) : EMPTY;
    switch (operation) {
      case OP.GETATTR:
      case OP.SETATTR:
        this.#answer(client, request, 0, answer, leases.grant(client, [node]));
        return;
      case OP.WRITE: {
        const attributes = this.#options.files.attributes(node);
        this.#answer(client, request, 0, Buffer.concat([answer, attributes]), leases.grant(client, [node]));
        return;
      }
      case OP.OPEN:
      case OP.CREATE: {
        const file = operation === OP.OPEN ? node : answer.readBigUInt64LE(0);
        const knowsFile = leases.grant(client, [file]);
        const isKnown = knowsFile && (operation === OP.OPEN || leases.grant(client, [node]));
        const isWritten = (body.readUInt32LE(0) & O.ACCMODE) !== 0;
        if (knowsFile && isWritten && leases.leaveAlone(client, file))
          answer.writeUInt32LE(1, (operation === OP.OPEN ? 0 : ENTRY) + ALONE_AT);
        this.#answer(client, request, 0, Buffer.concat([answer, folder]), isKnown);
        return;
      }
      case OP.BRING:
        this.#answer(client, request, 0, answer, leases.grant(client, nodesIn(body)));
        return;
      case OP.UNLINK:
      case OP.RMDIR:
      case OP.RENAME:
      case OP.RENAME2:
        // It may not know which files had these names.
        this.#answer(
          client,
          request,
          0,
          Buffer.concat([folder, bytesOf(changed.slice(1))]),
          leases.grant(client, [node]),
        );
        return;
      default: {
        const found = foundIn(operation, answer);
        const isKnown = found.length > 0 && leases.grant(client, [node, ...found]);
        this.#answer(client, request, 0, Buffer.concat([answer, folder]), isKnown);
      }
    }
  }

  /** The files that others may have cached and that the request changes, and those whose latest state it reads. */
  #touched({ operation, node, body }: Request): { changed: bigint[]; read: bigint[] } {
    const child = (folder: bigint, from: number): bigint[] => {
      const name = body.subarray(from, body.indexOf(0, from) + 1);
      const known = this.#options.files.child(folder, name);
      return known === undefined ? [] : [known];
    };
    switch (operation) {
      case OP.SETATTR:
      case OP.WRITE:
      case OP.FALLOCATE:
      case OP.SETXATTR:
      case OP.REMOVEXATTR:
      case OP.SYMLINK:
      case OP.MKNOD:
      case OP.MKDIR:
        return { changed: [node], read: [] };
      case OP.CREATE: {
        const known = this.#sessions.size === 1 ? [] : child(node, 16);
        return (body.readUInt32LE(0) & O.TRUNC) === 0
          ? { changed: [node], read: known }
          : { changed: [node, ...known], read: [] };
      }
      case OP.OPEN:
        return (body.readUInt32LE(0) & O.TRUNC) === 0 ? { changed: [], read: [node] } : { changed: [node], read: [] };
      case OP.UNLINK:
      case OP.RMDIR:
        return { changed: [node, ...child(node, 0)], read: [] };
      case OP.RENAME:
      case OP.RENAME2: {
        const [from, to] = [operation === OP.RENAME ? 8 : 16, body.readBigUInt64LE(0)];
        return { changed: [node, to, ...child(node, from), ...child(to, body.indexOf(0, from) + 1)], read: [] };
      }
      case OP.LINK:
        return { changed: [node, body.readBigUInt64LE(0)], read: [] };
      case OP.COPY_FILE_RANGE:
        return { changed: [body.readBigUInt64LE(16)], read: [node] };
      case OP.BRING:
        return { changed: [], read: nodesIn(body) };
      default:
        return { changed: [], read: [node] };
    }
  }

  #release(client: string, session: Session, request: Request): void {
    const { node } = request;
    // The open file is gone, and its flock with it.
    this.#locks.free(ownedBy(client, request, 'flock'));
    const count = session.open.get(node) ?? 0;
    if (count > 0) this.#options.files.release(node);
    if (count > 1) session.open.set(node, count - 1);
    else {
      session.open.delete(node);
      this.#leases.closed(client, node);
    }
    this.#answer(client, request, 0);
  }

  // ── locks ───────────────────────────────────────────────────────────────────────────────────

  /** A machine may take a lock again that it has already reclaimed. */
  #isHeld(client: string, request: Request): boolean {
    const wish = lockIn(client, request.node, request.body);
    const isTheirs = this.#locks.all.some(
      (lock) =>
        lock.client === client &&
        lock.owner === wish.owner &&
        lock.file === wish.file &&
        lock.kind === wish.kind &&
        lock.start <= wish.start &&
        lock.end >= wish.end,
    );
    if (isTheirs) this.#lock(client, request);
    return isTheirs;
  }

  #later(client: string, request: Request): void {
    const session = this.#sessions.get(client);
    session?.answers.set(request.unique, undefined);
    const copy = { ...request, body: Buffer.from(request.body) };
    this.#delayed.push(() => {
      if (session !== undefined && this.#sessions.get(client) === session) this.#lock(client, copy);
    });
  }

  #lock(client: string, request: Request): void {
    const { operation, body, unique } = request;
    const wish = lockIn(client, request.node, request.body);
    if (operation === OP.GETLK) {
      const other = this.#locks.conflict(wish);
      const answer = Buffer.from(body.subarray(16, 40));
      if (other === undefined) answer.writeUInt32LE(LOCK.NONE, 16);
      else {
        answer.writeBigUInt64LE(BigInt(other.start), 0);
        answer.writeBigUInt64LE(other.end === END ? OFFSET_MAX : BigInt(other.end), 8);
        answer.writeUInt32LE(other.isExclusive ? LOCK.EXCLUSIVE : LOCK.SHARED, 16);
        // A process of another machine has no pid here.
        answer.writeInt32LE(other.client === client ? other.pid : 0, 20);
      }
      this.#answer(client, request, 0, answer);
      return;
    }
    if (isUnlock(body)) {
      this.#locks.free(wish);
      this.#answer(client, request, 0);
      return;
    }
    if (this.#locks.size >= LOCKS_MAX) {
      this.#answer(client, request, ERRNO.ENOLCK);
      return;
    }
    if (operation === OP.SETLK) {
      this.#answer(client, request, this.#locks.take(wish) ? 0 : ERRNO.EAGAIN);
      return;
    }
    const ticket = `${client} ${unique}`;
    const outcome = this.#locks.wait(ticket, wish);
    if (outcome === 'waits') {
      this.#tickets.set(ticket, { client, unique });
      this.#sessions.get(client)?.answers.set(unique, undefined);
    } else this.#answer(client, request, outcome === 'taken' ? 0 : ERRNO.EDEADLK);
  }

  #granted(ticket: string): void {
    const asked = this.#tickets.get(ticket);
    this.#tickets.delete(ticket);
    if (asked !== undefined) this.#answerLock(asked, 0);
  }

  #interrupt(client: string, unique: bigint): void {
    const ticket = `${client} ${unique}`;
    if (!this.#locks.cancel(ticket)) return;
    this.#tickets.delete(ticket);
    this.#answerLock({ client, unique }, ERRNO.EINTR);
  }

  #answerLock({ client, unique }: { client: string; unique: bigint }, errno: number): void {
    const answer = answerTo(unique, errno);
    this.#sessions.get(client)?.answers.set(unique, answer);
    this.#send(client, frame(FRAME.ANSWER, answer));
  }
}

function keepOpen({ open }: Session, node: bigint): void {
  open.set(node, (open.get(node) ?? 0) + 1);
}

/** FLUSH and RELEASE have the owner at the same offset. */
const ownedBy = (client: string, { node, body }: Request, kind: Lock['kind']): Lock =>
  wholeFile({ client, owner: String(body.readBigUInt64LE(16)), file: node, kind });

const lockOf = (client: string, { node, end, ...others }: HeldLock): Lock => ({
  ...others,
  client,
  file: BigInt(node),
  end: end ?? END,
});
