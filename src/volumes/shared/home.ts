/**
 * The file server of a shared volume (called its home in the code). It runs on the node that has the only ext4 mount,
 * takes the machines' frames, and keeps their open files and locks (session.ts, home-locks.ts) until their sessions end.
 * Pure, except for the files that it is given.
 *
 * A machine whose link broke reconnects with its session and repeats its unanswered requests. None is executed twice,
 * or a retry would append twice. The session has the responses, and request-log.ts what the next file server needs.
 *
 * Read next: home-requests.ts and home-responder.ts (a request's path), leases.ts, home-grace.ts (after a takeover).
 */
import { FileServerGrace } from './home-grace.ts';
import { FileServerLocks } from './home-locks.ts';
import { FileServerRequests } from './home-requests.ts';
import { FileServerResponder } from './home-responder.ts';
import { FileLeaseTable } from './leases.ts';
import type { SharedVolumeLimits } from './limits.ts';
import type { FileServerFiles } from './ports.ts';
import {
  decodeInodeNumbers,
  encodeInodeNumbers,
  encodeSharedVolumeFrame,
  type FileServerWelcome,
  FUSE_OP,
  type FuseRequest,
  type OpenFileCount,
  parseFuseRequest,
  SHARED_VOLUME_FRAME,
  type SharedMountHello,
  splitFrameBatch,
} from './protocol.ts';
import { SharedVolumeClientSession } from './session.ts';

/** A machine without a link loses its locks after this time. */
export const FILE_SERVER_SESSION_TIMEOUT_MS = 30_000;

export interface SharedVolumeFileServerOptions {
  files: FileServerFiles;
  /** A token that changes whenever the file system is remounted. */
  mounted: string;
  /** True if the node knows of an earlier file server, so that machines may hold locks. */
  hasGrace: boolean;
  /** The name of the machine that the shared volume's file server runs on. */
  node?: string;
  /** True if programs on this machine also use the volume. */
  isUsedHere?: boolean;
  limits?: SharedVolumeLimits;
  send(client: string, frame: Buffer): void;
  nowMs: number;
}

export class SharedVolumeFileServer {
  readonly #options: SharedVolumeFileServerOptions;
  readonly #sessions = new Map<string, SharedVolumeClientSession>();
  /** Each machine's last session that has timed out. The machine may still return and repeat its requests. */
  readonly #expired = new Map<string, SharedVolumeClientSession>();
  readonly #locks: FileServerLocks;
  readonly #leases: FileLeaseTable;
  readonly #grace: FileServerGrace;
  readonly #responder: FileServerResponder;
  readonly #requests: FileServerRequests;
  #sessionsFailure: string | undefined;

  constructor(options: SharedVolumeFileServerOptions) {
    this.#options = options;
    const recall = (client: string, nodes: bigint[]): void =>
      this.#responder.send(client, encodeSharedVolumeFrame(SHARED_VOLUME_FRAME.RECALL, encodeInodeNumbers(nodes)));
    this.#leases = new FileLeaseTable(recall, options.limits?.leases);
    // A server that stops cleanly leaves no trace in the cluster's record, and this node may never have met it.
    const hasGrace = options.hasGrace || options.files.hasSessions;
    this.#grace = new FileServerGrace(hasGrace ? options.nowMs : undefined);
    if (options.isUsedHere === true) this.#grace.expect([options.node!], options.nowMs);
    const parts = { files: options.files, sessions: this.#sessions, leases: this.#leases };
    this.#responder = new FileServerResponder({ ...parts, send: (client, frame) => options.send(client, frame) });
    this.#requests = new FileServerRequests({ ...parts, grace: this.#grace, responder: this.#responder });
    this.#locks = new FileServerLocks(hasGrace, (session, request, errno, body) =>
      this.#responder.answer(session, request, errno, body),
    );
  }

  /** The number of machines with a session, including those that are briefly unresponsive. */
  get clients(): number {
    return this.#sessions.size;
  }

  receive(client: string, bytes: Buffer, nowMs: number): void {
    this.#requests.nowMs = nowMs;
    const content = bytes.subarray(1);
    switch (bytes[0]) {
      case SHARED_VOLUME_FRAME.MANY:
        this.#responder.batch(client, () => {
          for (const one of splitFrameBatch(content)) this.receive(client, one, nowMs);
        });
        return;
      case SHARED_VOLUME_FRAME.HELLO:
        this.#hello(client, JSON.parse(content.toString()) as SharedMountHello, nowMs);
        return;
      case SHARED_VOLUME_FRAME.BEAT:
        this.#responder.send(client, encodeSharedVolumeFrame(SHARED_VOLUME_FRAME.BEAT));
        return;
      case SHARED_VOLUME_FRAME.BYE:
        this.#forget(client);
        this.#options.files.forgetRequests(client);
        this.#noteSessions(nowMs);
        return;
      case SHARED_VOLUME_FRAME.REQUEST: {
        const session = this.#sessions.get(client);
        // A machine must send a hello first on each link.
        if (session !== undefined) this.#request(session, parseFuseRequest(content));
        return;
      }
      case SHARED_VOLUME_FRAME.TRUST:
        this.#renewLeases(client, content, nowMs);
        return;
      case SHARED_VOLUME_FRAME.OPENED: {
        const session = this.#sessions.get(client);
        for (const { node, count } of JSON.parse(content.toString()) as OpenFileCount[])
          session?.retain(BigInt(node), count);
        return;
      }
      case SHARED_VOLUME_FRAME.RECALLED:
        this.#leases.confirmed(client, decodeInodeNumbers(content));
        return;
      default:
    }
  }

  /** Stops starting requests. `done` is called when all running ones are answered. */
  finish(done: () => void): void {
    this.#requests.finish(done);
  }

  /** Called when the link to a machine has closed. */
  closed(client: string, nowMs: number): void {
    const session = this.#sessions.get(client);
    if (session !== undefined) session.silentSinceMs ??= nowMs;
  }

  tick(nowMs: number): void {
    this.#requests.nowMs = nowMs;
    for (const [client, session] of this.#sessions) {
      if (nowMs - (session.silentSinceMs ?? nowMs) <= FILE_SERVER_SESSION_TIMEOUT_MS) continue;
      this.#forget(client);
      this.#expired.set(client, session);
    }
    this.#leases.tick(nowMs);
    this.#requests.releaseErrors();
    this.#noteSessions(nowMs);
    if (!this.#grace.isOver(nowMs)) return;
    this.#grace.end();
    this.#locks.endGrace();
  }

  /** Why the volume does not say whether machines have sessions. */
  get sessionsFailure(): string | undefined {
    return this.#sessionsFailure;
  }

  /** During the grace period, the machines of the last server may still return. */
  #noteSessions(nowMs: number): void {
    if (this.#sessions.size === 0 && !this.#grace.isOver(nowMs)) return;
    this.#sessionsFailure = this.#options.files.noteSessions(this.#sessions.size > 0);
  }

  #hello(client: string, hello: SharedMountHello, nowMs: number): void {
    let session = this.#sessions.get(client);
    const isNew = session?.id !== hello.session;
    if (session === undefined || isNew) {
      this.#forget(client);
      session = new SharedVolumeClientSession(client, hello, this.#options.files);
      this.#sessions.set(client, session);
      const expired = this.#expired.get(client);
      if (expired?.id === session.id) session.inheritAnswers(expired);
      this.#expired.delete(client);
      this.#grace.expect([...(hello.others ?? []), ...(session.remembers ? [client] : [])], nowMs);
    }
    this.#noteSessions(nowMs);
    const pending = new Set(hello.pending?.map(BigInt));
    // Cancel the requests that the machine no longer lists as pending.
    for (const unique of session.running.difference(pending)) {
      session.cancel(unique);
      this.#locks.cancel(session, unique);
    }
    session.silentSinceMs = undefined;
    session.reopen(hello, pending);
    // Any open file may have had a delegation from an earlier file server.
    if (isNew && pending.size > 0)
      for (const { node } of [...hello.open, ...(hello.closing ?? [])]) this.#leases.lapsed(client, BigInt(node));
    this.#locks.reclaim(session, hello.locks, { pending, isNew });
    const welcome: FileServerWelcome = {
      mounted: this.#options.mounted,
      lost: [...session.lost].map(String),
      commits: true,
      hello: hello.number,
    };
    this.#responder.send(client, encodeSharedVolumeFrame(SHARED_VOLUME_FRAME.WELCOME, welcome));
    if (session.remembers) this.#leases.begin(client, nowMs);
    // Resend the list of other machines, because the last one may have been lost with the link.
    this.#notifyOthers();
  }

  #notifyOthers(): void {
    const names = [...this.#sessions.keys()].filter((name) => name !== this.#options.node);
    for (const client of this.#sessions.keys())
      this.#responder.send(
        client,
        encodeSharedVolumeFrame(
          SHARED_VOLUME_FRAME.OTHERS,
          names.filter((name) => name !== client),
        ),
      );
  }

  /**
   * Renews a machine's leases. The machine may then use its cache, and acknowledge writes locally up to a byte budget.
   * The budget is the volume's free space divided by twice the number of machines.
   */
  #renewLeases(client: string, content: Buffer, nowMs: number): void {
    if (this.#sessions.get(client)?.remembers !== true) return;
    // The machine's earlier writes have arrived before this renewal.
    this.#grace.returned(client);
    this.#leases.asked(client, nowMs);
    const answer = Buffer.alloc(16);
    content.copy(answer, 0, 0, 8);
    answer.writeDoubleLE(this.#options.files.freeBytes / (2 * this.#sessions.size), 8);
    this.#responder.send(client, encodeSharedVolumeFrame(SHARED_VOLUME_FRAME.TRUST, answer));
  }

  #forget(client: string): void {
    const session = this.#sessions.get(client);
    if (session === undefined) return;
    this.#sessions.delete(client);
    this.#locks.forget(session);
    session.end();
    this.#leases.forget(client);
    this.#notifyOthers();
  }

  #request(session: SharedVolumeClientSession, request: FuseRequest): void {
    const { operation, unique } = request;
    if (session.running.size > 0 && session.running.has(unique)) return;
    const known = session.answerTo(unique);
    if (known !== undefined) {
      this.#responder.send(session.client, encodeSharedVolumeFrame(SHARED_VOLUME_FRAME.ANSWER, known));
      return;
    }
    switch (operation) {
      case FUSE_OP.GETLK:
      case FUSE_OP.SETLK:
      case FUSE_OP.SETLKW:
        return this.#locks.ask(session, request);
      case FUSE_OP.INTERRUPT:
        return this.#locks.interrupt(session, request.body.readBigUInt64LE(0));
      case FUSE_OP.FLUSH:
        this.#locks.closed(session, request, 'fcntl');
        return this.#responder.answer(session, request, 0);
      case FUSE_OP.RELEASE:
        this.#locks.closed(session, request, 'flock');
        if (!session.closed(unique, request.node)) this.#leases.closed(session.client, request.node);
        return this.#responder.answer(session, request, 0);
      default:
        return this.#requests.start(session, request);
    }
  }
}
