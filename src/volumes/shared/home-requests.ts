/**
 * Executes a file server's requests on its files. Pure, except for those.
 *
 * A request that changes something waits until the other machines have released their leases (leases.ts). A change of
 * names or attributes is answered when it is durable. Content becomes durable when its file is closed.
 */
import { assert, AssertionFailure } from '#src/base/errors.ts';
import type { FileServerGrace } from './home-grace.ts';
import type { FileServerResponder, RequestOutcome } from './home-responder.ts';
import type { FileLeaseTable } from './leases.ts';
import { filesFoundInResponse, filesWrittenBy, isCommittedFuseOp } from './operations.ts';
import type { FileServerFiles } from './ports.ts';
import {
  decodeInodeNumbers,
  FUSE_OP,
  type FuseRequest,
  isEarlyAckedWrite,
  OPEN_FLAG,
  SHARED_VOLUME_ERRNO,
} from './protocol.ts';
import type { SharedVolumeClientSession } from './session.ts';

/**
 * How long disk errors are held back. An error may mean that another node is now the shared volume's file server, so
 * machines should learn that first and retry there.
 */
const ERROR_DELAY_MS = 3000;

interface Parts {
  files: FileServerFiles;
  sessions: ReadonlyMap<string, SharedVolumeClientSession>;
  leases: FileLeaseTable;
  grace: FileServerGrace;
  responder: FileServerResponder;
}

export class FileServerRequests {
  /** The current time, which the caller sets before it reports an event. */
  nowMs = 0;
  readonly #files: FileServerFiles;
  readonly #sessions: Parts['sessions'];
  readonly #leases: FileLeaseTable;
  readonly #grace: FileServerGrace;
  readonly #responder: FileServerResponder;
  /** The responses with disk errors that are being held back, oldest first. `write` is set for an acknowledged write. */
  #failed: { sinceMs: number; answer: () => void; write?: { client: string; node: bigint } }[] = [];
  /** The number of requests that the file system is working on. */
  #working = 0;
  /** The responses that wait for a commit, each with the files that it describes. */
  readonly #committing = new Map<RequestOutcome, readonly bigint[]>();
  #finished: (() => void) | undefined;

  constructor(parts: Parts) {
    this.#files = parts.files;
    this.#sessions = parts.sessions;
    this.#leases = parts.leases;
    this.#grace = parts.grace;
    this.#responder = parts.responder;
  }

  /** Stops starting requests. `done` is called when all running ones are answered. */
  finish(done: () => void): void {
    this.#finished = done;
    if (this.#working === 0) done();
  }

  /** Sends the disk errors that have been held back for long enough. */
  releaseErrors(): void {
    while (this.#failed.length > 0 && this.nowMs - this.#failed[0]!.sinceMs >= ERROR_DELAY_MS)
      this.#failed.shift()!.answer();
  }

  /** Fails the held writes that another machine has overtaken. The next file server would not know that, and apply them. */
  #releaseOvertakenWrites(): void {
    const overtaken = this.#failed.filter(({ write }) => write && this.#leases.isOvertaken(write.client, write.node));
    this.#failed = this.#failed.filter((one) => !overtaken.includes(one));
    for (const { answer } of overtaken) answer();
  }

  /**
   * Postpones a request, and returns the function that restarts it. It restarts from the beginning, because names and
   * leases may change meanwhile.
   */
  #postpone(session: SharedVolumeClientSession, request: FuseRequest): () => void {
    const writes = isEarlyAckedWrite(request) ? 1 : 0;
    session.running.add(request.unique);
    session.waitingWrites += writes;
    return () => {
      session.waitingWrites -= writes;
      if (session.running.delete(request.unique)) this.start(session, request);
    };
  }

  /**
   * Executes a file system request as soon as nothing blocks it.
   *
   * No file may change while another machine has a lease on it, or that machine would answer from an outdated cache. A
   * request that had to wait comes through here again and repeats all checks. A write that its machine has already
   * acknowledged locally is rejected with ESTALE if another machine has written the file since. Otherwise a machine
   * that was cut off would overwrite newer data when it returns.
   */
  start(session: SharedVolumeClientSession, request: FuseRequest): void {
    if (this.#finished !== undefined) return;
    const { client } = session;
    try {
      if (!isEarlyAckedWrite(request) && this.#grace.holdsRequests) {
        this.#grace.hold(this.#postpone(session, { ...request, body: Buffer.from(request.body) }));
      } else if (request.operation === FUSE_OP.FSYNC && session.failedWrites > 0) {
        // The machine must learn of the failed write first, or its program would consider the data durable.
        this.#failed.push({ sinceMs: this.nowMs, answer: this.#postpone(session, request) });
      } else if (isEarlyAckedWrite(request) && this.#leases.isOvertaken(client, request.node)) {
        this.#responder.answer(session, request, SHARED_VOLUME_ERRNO.ESTALE);
      } else {
        const { changed, read } = filesTouchedBy(request, { files: this.#files, isShared: this.#sessions.size > 1 });
        // A sync or a read must not overtake a write that its machine has already acknowledged, so it waits for the
        // same recall.
        const recalled = session.waitingWrites > 0 ? [...changed, ...read] : changed;
        if (!this.#waits(session, request, recalled, read)) this.#perform(session, request, changed);
      }
    } catch (error) {
      const errno = errnoOf(error);
      const isNoName =
        session.remembers && request.operation === FUSE_OP.LOOKUP && errno === SHARED_VOLUME_ERRNO.ENOENT;
      if (isNoName)
        this.#responder.answer(session, request, errno, undefined, this.#leases.grant(client, [request.node]));
      else this.#refuse(session, request, errno);
    }
  }

  /** Whether a request must wait for other machines to release their leases on these files. */
  #waits(session: SharedVolumeClientSession, request: FuseRequest, changed: bigint[], read: bigint[]): boolean {
    if (this.#sessions.size === 1) return false;
    let resume: () => void;
    const waits = this.#leases.waits(session.client, changed, read, () => resume());
    if (waits) resume = this.#postpone(session, request);
    return waits;
  }

  #perform(session: SharedVolumeClientSession, request: FuseRequest, changed: readonly bigint[]): void {
    const { client } = session;
    const { operation, unique, node } = request;
    const replayed = this.#files.replay(request, session);
    if (replayed !== undefined)
      return this.#answerDurably(session, request, { answer: replayed, changed, isOutdated: true });
    const isShared = this.#sessions.size > 1;
    for (const file of changed)
      assert(
        !isShared || !this.#leases.isLeasedElsewhere(client, file),
        '% changes a file on which another machine has a lease',
        client,
      );
    for (const [outcome, files] of this.#committing)
      outcome.isOutdated ||= changed.some((file) => files.includes(file));
    const written = filesWrittenBy(request, changed);
    const answer = this.#files.answer(
      request,
      isShared && written.some((file) => this.#leases.isDisputed(file)),
      session,
    );
    for (const file of written) this.#leases.wrote(client, file);
    if (this.#failed.length > 0) this.#releaseOvertakenWrites();
    if (answer instanceof Promise) {
      void this.#answerLater(session, request, answer, (body) => this.#responder.answer(session, request, 0, body));
      return;
    }
    const outcome = { answer, changed, isOutdated: false };
    if (isCommittedFuseOp(operation)) return this.#answerDurably(session, request, outcome);
    // The files that a request looked up by name are known only from its response.
    const others = isShared ? filesFoundInResponse(operation, answer) : [];
    if (others.some((other) => this.#leases.isAloneElsewhere(client, other)))
      if (this.#waits(session, request, [], others)) return;
    if (operation === FUSE_OP.OPEN) session.opened(unique, node);
    this.#answerAndLease(session, request, outcome);
  }

  /**
   * Grants no lease or delegation while the error of another machine's write is held back. The next file server may apply
   * that write first, and would then refuse the newer writes that this machine has acknowledged.
   */
  #answerAndLease(session: SharedVolumeClientSession, request: FuseRequest, outcome: RequestOutcome): void {
    outcome.isOutdated ||= this.#failed.some(({ write }) => write !== undefined && write.client !== session.client);
    this.#responder.answerAndLease(session, request, outcome);
  }

  /**
   * Responds once the request's effect is durable. Other requests run meanwhile, so leases are granted only then, and only
   * if the response still describes its files.
   */
  #answerDurably(session: SharedVolumeClientSession, request: FuseRequest, outcome: RequestOutcome): void {
    const { operation, unique } = request;
    const created = operation === FUSE_OP.CREATE ? [outcome.answer.readBigUInt64LE(0)] : [];
    const files = [...outcome.changed, ...created, ...filesFoundInResponse(operation, outcome.answer)];
    for (const file of created) session.opened(unique, file);
    this.#committing.set(outcome, files);
    const committed = this.#files.commit(request).catch((error: unknown) => {
      if (session.running.has(unique)) for (const file of created) session.openFailed(unique, file);
      throw error;
    });
    void this.#answerLater(session, request, committed, () => {
      outcome.isOutdated ||= files.some((file) => this.#leases.isAloneElsewhere(session.client, file));
      this.#answerAndLease(session, request, outcome);
    }).then(() => this.#committing.delete(outcome));
  }

  /** Responds to a request when its sync has finished, unless it was cancelled meanwhile. */
  async #answerLater<T>(
    session: SharedVolumeClientSession,
    request: FuseRequest,
    work: Promise<T>,
    respond: (result: T) => void,
  ): Promise<void> {
    session.running.add(request.unique);
    this.#working += 1;
    try {
      const result = await work;
      if (session.running.has(request.unique)) respond(result);
    } catch (error) {
      const errno = errnoOf(error);
      if (session.running.has(request.unique)) this.#refuse(session, request, errno);
    }
    this.#working -= 1;
    if (this.#working === 0) this.#finished?.();
  }

  #refuse(session: SharedVolumeClientSession, request: FuseRequest, errno: number): void {
    if (errno !== SHARED_VOLUME_ERRNO.EIO && errno !== SHARED_VOLUME_ERRNO.EROFS) {
      this.#responder.answer(session, request, errno);
      return;
    }
    const writes = isEarlyAckedWrite(request) ? 1 : 0;
    session.failedWrites += writes;
    const answer = (): void => {
      session.failedWrites -= writes;
      if (session.running.has(request.unique)) this.#responder.answer(session, request, errno);
    };
    session.running.add(request.unique);
    const write = { client: session.client, node: request.node };
    this.#failed.push({ sinceMs: this.nowMs, answer, ...(writes > 0 && { write }) });
  }
}

/**
 * Returns the errno of an error. A broken invariant is rethrown and ends the process, and machines continue with the
 * next file server.
 */
function errnoOf(error: unknown): number {
  if (error instanceof AssertionFailure) throw error;
  return (error as { errno?: number }).errno ?? SHARED_VOLUME_ERRNO.EIO;
}

/**
 * Returns the files that the request changes and that others may have cached, and the files whose latest state it
 * reads.
 */
function filesTouchedBy(
  { operation, node, body }: FuseRequest,
  { files, isShared }: { files: FileServerFiles; isShared: boolean },
): { changed: bigint[]; read: bigint[] } {
  const child = (folder: bigint, from: number): bigint[] => {
    const name = body.subarray(from, body.indexOf(0, from) + 1);
    const known = files.child(folder, name);
    return known === undefined ? [] : [known];
  };
  switch (operation) {
    case FUSE_OP.SETATTR:
    case FUSE_OP.WRITE:
    case FUSE_OP.FALLOCATE:
    case FUSE_OP.SETXATTR:
    case FUSE_OP.REMOVEXATTR:
    case FUSE_OP.SYMLINK:
    case FUSE_OP.MKNOD:
    case FUSE_OP.MKDIR:
      return { changed: [node], read: [] };
    case FUSE_OP.CREATE: {
      const known = isShared ? child(node, 16) : [];
      return (body.readUInt32LE(0) & OPEN_FLAG.TRUNC) === 0
        ? { changed: [node], read: known }
        : { changed: [node, ...known], read: [] };
    }
    case FUSE_OP.OPEN:
      return (body.readUInt32LE(0) & OPEN_FLAG.TRUNC) === 0
        ? { changed: [], read: [node] }
        : { changed: [node], read: [] };
    case FUSE_OP.UNLINK:
    case FUSE_OP.RMDIR:
      return { changed: [node, ...child(node, 0)], read: [] };
    case FUSE_OP.RENAME:
    case FUSE_OP.RENAME2: {
      const from = operation === FUSE_OP.RENAME ? 8 : 16;
      const to = body.readBigUInt64LE(0);
      return { changed: [node, to, ...child(node, from), ...child(to, body.indexOf(0, from) + 1)], read: [] };
    }
    case FUSE_OP.LINK:
      return { changed: [node, body.readBigUInt64LE(0)], read: [] };
    case FUSE_OP.COPY_FILE_RANGE:
      return { changed: [body.readBigUInt64LE(16)], read: [node] };
    case FUSE_OP.BRING:
      return { changed: [], read: decodeInodeNumbers(body) };
    default:
      return { changed: [], read: [node] };
  }
}
