/**
 * A shared volume as a file system on this machine. It forwards the kernel's requests (kernel.ts) to the volume's home
 * server, and returns the responses. It keeps what is needed to continue with the next home server: unanswered
 * requests, open files and locks (open-state.ts), and the files with unsynced changes (unsynced.ts). shares.ts finds
 * the home server and connects to it.
 *
 * The kernel caches names, attributes and data for a second. Opening a file or taking a lock always reaches this
 * process, so that a program sees everything that was written before the file was closed elsewhere. Many requests are
 * answered locally. local-answers.ts holds the responses that have not been recalled, and a machine with a write
 * delegation need not wait for its writes (leases.ts).
 */
import type { Clock } from '#src/base/ports/clock.ts';
import type { Random } from '#src/base/ports/random.ts';
import { OpenState, ownerIn } from './open-state.ts';
import { FrameBatcher } from './frame-batcher.ts';
import { Kernel } from './kernel.ts';
import { LIMITS, type Limits } from './limits.ts';
import { LocalAnswers } from './local-answers.ts';
import {
  ALONE_AT,
  ATTRIBUTES,
  bytesOf,
  CHANGES_NAMES,
  EARLY_AT,
  ENTRY,
  ERRNO,
  FRAME,
  frame,
  framesIn,
  IN_HEAD,
  IS_NEW_AT,
  isEarly,
  nameIn,
  nodesIn,
  O,
  OP,
  OUT_HEAD,
  requestIn,
  unlockOf,
  ROOT,
  TRUST_MS,
  type Hello,
  type Request,
  type Welcome,
} from './protocol.ts';
import { type PendingRequest, PendingRequests } from './pending-requests.ts';
import type { FuseConnection } from './ports.ts';
import { Unsynced } from './unsynced.ts';
import { CHANGES_SESSION, changesOf, removesName, writtenBy } from './operations.ts';
import { MAKES_NAMES, giveHandle, shortened, askAgain, writtenAll } from './kernel-answers.ts';

const LOCK_WAITS_MAX = 10_000;
/** After this long without a home server, all pending and new requests fail until there is one. */
const HOME_MS = 60_000;
/** The timeout for a home server that is connected but does not respond. */
const ANSWER_MS = 180_000;
/** How long the kernel caches attributes, plus a margin. */
const KERNEL_CACHE_MS = 1100;
const CAPABILITIES = 'security.capability\0';
/**
 * The first number for this process's own requests. The kernel's requests have even numbers, and its interrupts odd
 * ones.
 */
const OWN_FROM = 2n ** 62n;

/** The operations that the home server handles. The kernel stops sending the others after ENOSYS. */
const FORWARDED: ReadonlySet<number> = new Set(Object.values(OP));

export interface MountState {
  session: string;
  /** The unanswered requests, as the kernel wrote them. */
  pending: string[];
  hello: Hello;
  mounted?: string | undefined;
  unsynced: string[];
  /** The files with lost changes that have not been reported to any program yet, each with its errno. */
  lost?: [string, number][];
}

export interface MountOptions {
  connection: FuseConnection;
  clock: Clock;
  random: Random;
  limits?: Limits;
  /** Called when the volume was unmounted. */
  ended: () => void;
  /** The state handed over by the previous process. */
  before?: MountState | undefined;
}

export class SharedMount {
  readonly #clock: Clock;
  readonly #limits: Limits;
  readonly #kernel: Kernel;
  #isReleasing = false;
  readonly #session: string;
  readonly #pending = new PendingRequests();
  readonly #held: OpenState;
  readonly #unsynced: Unsynced;
  readonly #known: LocalAnswers;
  /** The time until which the cache may be used, or 0 if the home server sends no recalls. */
  #trustedUntilMs = 0;
  /** The time until which the kernel may still cache attributes whose leases have ended. */
  #unleasedUntilMs: number;
  /** The files that the home server has delegated to this machine. Writes to them are acknowledged locally. */
  readonly #alone = new Set<bigint>();
  /**
   * The number of bytes that may still be acknowledged locally. The volume has space for them regardless of what others
   * write.
   */
  #writableBytes = 0;
  /** The other machines that use the volume, which the next home server must wait for. */
  #others: readonly string[] = [];
  /** The files that were recently created here, and that have no capabilities as long as their leases last. */
  readonly #made = new Set<bigint>();
  /**
   * The number of this process's latest own request. It starts at a random value, because the home server may still
   * have cached responses to a previous process's requests.
   */
  #nextOwn: bigint;
  /** Sends a frame to the home server. Undefined while there is no link. */
  #send: ((frame: Buffer) => void) | undefined;
  readonly #frames: FrameBatcher;
  #isWelcome = false;
  /**
   * True if a request was abandoned since the last hello, so that the home server may have recorded an open file or a
   * lock that no program has.
   */
  #needsHello = false;
  /**
   * Whether the home server can sync all files at once. False for an earlier release, which syncs only single files,
   * and after such a sync has failed.
   */
  #syncsAll = true;
  #mounted: string | undefined;
  #disconnectedSinceMs: number | undefined;

  constructor({ connection, clock, random, limits = LIMITS, ended, before }: MountOptions) {
    this.#clock = clock;
    this.#limits = limits;
    this.#frames = new FrameBatcher(clock, (bytes) => this.#send?.(bytes));
    this.#session = before?.session ?? random.uuid();
    this.#nextOwn = OWN_FROM + 2n ** 29n * BigInt(random.below(2 ** 32));
    this.#disconnectedSinceMs = clock.monotonicMs();
    this.#unleasedUntilMs = before === undefined ? 0 : clock.monotonicMs() + KERNEL_CACHE_MS;
    this.#kernel = new Kernel(connection, { take: (request, bytes) => this.#take(request, bytes), ended });
    this.#held = new OpenState(before?.hello);
    this.#unsynced = new Unsynced(
      before?.unsynced.map(BigInt),
      before?.lost?.map(([node, errno]) => [BigInt(node), errno]),
      limits.unsyncedFiles,
    );
    this.#known = new LocalAnswers({
      held: this.#held,
      limits,
      bring: (folder, files) => this.#ask(OP.BRING, folder, files),
    });
    if (before === undefined) return;
    this.#mounted = before.mounted;
    this.#others = before.hello.others ?? [];
    for (const text of before.pending) this.#keep(Buffer.from(text, 'base64'));
  }

  get descriptor(): number {
    return this.#kernel.descriptor;
  }
  get hadHome(): boolean {
    return this.#mounted !== undefined;
  }
  get hasHome(): boolean {
    return this.#isWelcome;
  }

  async serve(): Promise<void> {
    await this.#kernel.serve();
  }

  /** Whether a request is pending, other than one that waits for a lock. */
  get isBusy(): boolean {
    return this.#pending.all.size > this.#pending.lockWaits;
  }

  /** Stops reading requests from the kernel. */
  pause(): void {
    this.#isReleasing = true;
    this.#pace();
  }

  resume(): void {
    this.#isReleasing = false;
    this.#pace();
  }

  /** The state from which a successor process continues, together with the descriptor. */
  get state(): MountState {
    return {
      session: this.#session,
      // This process's own requests are left out. A successor makes its own, because a response to this process would
      // say nothing about later changes.
      pending: [...this.#pending.all].flatMap(([unique, { bytes }]) =>
        unique < OWN_FROM ? bytes.toString('base64') : [],
      ),
      hello: this.#hello(),
      mounted: this.#mounted,
      unsynced: this.#unsynced.all.map(String),
      lost: [...this.#unsynced.lost].map(([node, errno]) => [String(node), errno]),
    };
  }

  close(): void {
    // Sync now, because after the unmount nobody is left to request it.
    if (this.#isWelcome && this.#unsynced.all.length > 0) this.#syncAll();
    this.#sendFrame(frame(FRAME.BYE));
    this.#kernel.close();
  }

  // ── the home ────────────────────────────────────────────────────────────────────────────────

  /** Called when a link to the home server opens, or is replaced. */
  connect(send: (frame: Buffer) => void): void {
    this.#leaveHome();
    this.#needsHello = false;
    this.#send = send;
    const hello = this.#hello();
    this.#held.takeQuiet();
    send(frame(FRAME.HELLO, hello));
  }

  disconnect(nowMs: number): void {
    this.#leaveHome();
    this.#send = undefined;
    this.#disconnectedSinceMs ??= nowMs;
  }

  #leaveHome(): void {
    this.#dropLeases();
    this.#isWelcome = false;
    // The kernel sends each interrupt once, and it may be lost with the link.
    for (const [unique, { isInterrupted }] of this.#pending.all) if (isInterrupted) this.#fail(unique, ERRNO.EINTR);
  }

  receive(bytes: Buffer, nowMs: number): void {
    this.#unsynced.nowMs = nowMs;
    const content = bytes.subarray(1);
    switch (bytes[0]) {
      case FRAME.WELCOME:
        // The welcome may respond to a hello from before the link was abandoned. It is then ignored, because nothing
        // could be sent to this home server.
        if (this.#send !== undefined) this.#welcome(JSON.parse(content.toString()) as Welcome);
        return;
      case FRAME.MANY:
        for (const one of framesIn(content)) this.receive(one, nowMs);
        return;
      case FRAME.ANSWER:
      case FRAME.KNOWN:
        // A new mount may get responses to the previous one's requests, which had the same numbers.
        if (this.hadHome) this.#answered(content, bytes[0] === FRAME.KNOWN && this.#isTrusting);
        return;
      case FRAME.RECALL:
        this.#recalled(nodesIn(content));
        return;
      case FRAME.TRUST:
        // This responds to a renewal from before the last hello, which has ended those leases.
        if (!this.#isWelcome) return;
        if (!this.#isTrusting) this.#dropLeases();
        this.#trustedUntilMs = content.readDoubleLE(0) + TRUST_MS;
        this.#writableBytes = content.readDoubleLE(8);
        if (this.#needsHello && this.#send !== undefined) this.connect(this.#send);
        return;
      case FRAME.OTHERS:
        this.#others = JSON.parse(content.toString()) as string[];
        return;
      case FRAME.WAIT:
        if (this.#disconnectedSinceMs !== undefined) this.#disconnectedSinceMs = nowMs;
        for (const pending of this.#pending.all.values()) pending.sinceMs = nowMs;
        return;
      default:
    }
  }

  /** Sends a frame, or delays it if `mayWait` is set. Frames are sent in the order of the calls. */
  #sendFrame(bytes: Buffer, mayWait = false): void {
    if (mayWait && this.#isTrusting) this.#frames.sendSoon(bytes);
    else this.#frames.send(bytes);
  }

  /** Runs the mount's timers. Called every second. */
  tick(nowMs: number): void {
    this.#unsynced.nowMs = nowMs;
    if (!this.#isTrusting) this.#dropLeases();
    // Report the files that were opened locally while the cache was trusted.
    if (!this.#isTrusting && this.#isWelcome) this.#announceOpen();
    if (this.#isWelcome) this.#renewLeases();
    if (this.#isWelcome && this.#unsynced.isDue) this.#syncAll();
    const isLate =
      this.#disconnectedSinceMs === undefined
        ? ({ operation, sinceMs }: PendingRequest) => operation !== OP.SETLKW && nowMs - sinceMs > ANSWER_MS
        : () => nowMs - this.#disconnectedSinceMs! > HOME_MS;
    for (const [unique, pending] of this.#pending.all) if (isLate(pending)) this.#fail(unique, ERRNO.EIO);
  }

  #renewLeases(): void {
    const content = Buffer.alloc(8);
    content.writeDoubleLE(this.#clock.monotonicMs(), 0);
    this.#sendFrame(frame(FRAME.TRUST, content));
  }

  get #isTrusting(): boolean {
    return this.#clock.monotonicMs() < this.#trustedUntilMs;
  }

  /** Drops all leases. No more recalls will arrive, so the cache cannot be trusted. */
  #dropLeases(): void {
    this.#frames.flush();
    if (this.#trustedUntilMs > 0) {
      this.#unleasedUntilMs = this.#clock.monotonicMs() + KERNEL_CACHE_MS;
      this.#kernel.forgetNames();
    }
    this.#trustedUntilMs = 0;
    this.#known.memory.clear();
    this.#alone.clear();
    this.#made.clear();
  }

  #announceOpen(nodes?: readonly bigint[]): void {
    const open = this.#held.takeQuiet(nodes);
    if (open.length > 0) this.#sendFrame(frame(FRAME.OPENED, open));
  }

  /**
   * Handles a recall: another machine wants to change these files.
   *
   * This machine may have acknowledged writes to them that the home server does not have yet, and may have opened them
   * without telling it. Both are sent before the confirmation, over the same ordered link. The home server lets the
   * other request proceed as soon as the confirmation arrives. If the confirmation came first, a reader elsewhere would
   * miss an acknowledged write, or a file that a program has open here could be deleted under it.
   */
  #recalled(nodes: readonly bigint[]): void {
    const { memory } = this.#known;
    this.#announceOpen(nodes);
    if (nodes.some((node) => !memory.isFile(node))) this.#kernel.forgetNames();
    for (const node of nodes) {
      memory.forget(node);
      this.#alone.delete(node);
      this.#made.delete(node);
      this.#kernel.forget(node);
    }
    this.#sendFrame(frame(FRAME.RECALLED, bytesOf(nodes)));
  }

  #hello(): Hello {
    const closing = [...this.#pending.all.values()].flatMap(({ operation, node }) =>
      operation === OP.RELEASE ? { node: String(node), count: 1 } : [],
    );
    const pending = [...this.#pending.all.keys()].map(String);
    return { session: this.#session, remembers: true, others: this.#others, closing, pending, ...this.#held.all };
  }

  #welcome({ mounted, lost }: Welcome): void {
    if (this.#mounted !== undefined && this.#mounted !== mounted) {
      this.#unsynced.loseAll();
      this.#known.forgetVersions();
    }
    this.#mounted = mounted;
    this.#isWelcome = true;
    this.#syncsAll = true;
    this.#disconnectedSinceMs = undefined;
    for (const node of lost) this.#held.lose(BigInt(node));
    for (const [unique, { bytes }] of this.#pending.all)
      if (this.#isLockLost(requestIn(bytes))) this.#fail(unique, ERRNO.EIO);
      else this.#send?.(frame(FRAME.REQUEST, bytes));
    // The renewal is sent after the repeated requests, so that the home server knows that it has them all.
    this.#renewLeases();
  }

  // ── requests ────────────────────────────────────────────────────────────────────────────────

  #take(request: Request, bytes: Buffer): void {
    const { operation, unique, node } = request;
    if (this.#isLockLost(request)) {
      this.#kernel.answer(unique, ERRNO.EIO);
      return;
    }
    // The home server must know of each open file before it deletes one, or the file vanishes under its program.
    const isLocal = this.#isTrusting && (operation !== OP.OPEN || this.#pending.removals === 0);
    if (removesName(operation) && this.#held.hasQuiet && this.#isWelcome) this.#announceOpen();
    const known = isLocal ? this.#known.answer(request) : undefined;
    if (known !== undefined) {
      if (operation === OP.OPEN) giveHandle(known, OUT_HEAD);
      this.#kernel.write(known);
      return;
    }
    switch (operation) {
      case OP.GETXATTR:
        // The kernel requests the capabilities before the first write to each file.
        if (isLocal && this.#made.has(node) && request.body.toString('latin1', 8) === CAPABILITIES) {
          this.#kernel.answer(unique, ERRNO.ENODATA);
          return;
        }
        break;
      case OP.INTERRUPT:
        this.#interrupt(bytes, request.body.readBigUInt64LE(0));
        return;
      case OP.FLUSH:
        if (this.#flushHere(request)) return;
        break;
      case OP.SETLK:
      case OP.SETLKW:
        this.#held.locking(node, request.body);
        break;
      case OP.FSYNC:
      case OP.FSYNCDIR:
        if (this.#failLost(request)) return;
        break;
      case OP.RELEASE:
        if (this.#closed(request)) return;
        break;
      case OP.SETXATTR:
        this.#made.delete(node);
        break;
      default:
        if (!FORWARDED.has(operation)) {
          this.#kernel.answer(unique, ERRNO.ENOSYS);
          return;
        }
    }
    const isHomeless =
      this.#disconnectedSinceMs !== undefined && this.#clock.monotonicMs() - this.#disconnectedSinceMs > HOME_MS;
    if (isHomeless) {
      this.#needsHello ||= CHANGES_SESSION.has(operation);
      this.#kernel.answer(unique, ERRNO.EIO);
      return;
    }
    if (operation === OP.SETLKW && this.#pending.lockWaits >= LOCK_WAITS_MAX) {
      this.#kernel.answer(unique, ERRNO.ENOLCK);
      return;
    }
    // Append the cached version, so that the home server need not send content that the kernel already has.
    const version = operation === OP.OPEN ? this.#known.versionOf(node) : undefined;
    const copy = version === undefined ? Buffer.from(bytes) : Buffer.concat([bytes, Buffer.from(version, 'latin1')]);
    if (this.#mayWrite(request)) copy.writeUInt32LE(1, IN_HEAD + EARLY_AT);
    const pending = this.#keep(copy);
    if (pending.isAnswered) this.#kernel.answer(unique, 0, operation === OP.WRITE ? writtenAll(request) : undefined);
    if (this.#isWelcome) this.#sendFrame(frame(FRAME.REQUEST, copy), pending.isAnswered);
  }

  /**
   * Whether a request uses a file whose lock another machine has taken. A program must not continue with such a file.
   */
  #isLockLost(request: Request): boolean {
    if (!this.#held.hasLost) return false;
    const { operation, node } = request;
    const uses = operation === OP.READ || operation === OP.SETLK || operation === OP.SETLKW;
    return (uses ? [node] : writtenBy(request, changesOf(request))).some((file) => this.#held.isLost(file));
  }

  /** Sends a request of this process's own to the home server. */
  #ask(operation: number, node: bigint, body: Buffer): void {
    const bytes = Buffer.concat([Buffer.alloc(IN_HEAD), body]);
    bytes.writeUInt32LE(bytes.length, 0);
    bytes.writeUInt32LE(operation, 4);
    bytes.writeBigUInt64LE((this.#nextOwn += 2n), 8);
    bytes.writeBigUInt64LE(node, 16);
    this.#keep(bytes);
    if (this.#isWelcome) this.#sendFrame(frame(FRAME.REQUEST, bytes));
  }

  /** Syncs the whole file system. Programs that close a file without syncing it rely on this. */
  #syncAll(): void {
    this.#ask(OP.SYNCFS, ROOT, Buffer.alloc(8));
  }

  #keep(bytes: Buffer): PendingRequest {
    const request = requestIn(bytes);
    const { operation, unique, node } = request;
    const changes = changesOf(request);
    for (const changed of changes) this.#known.memory.begin(changed);
    if (operation === OP.SYNCFS) this.#unsynced.begin(unique);
    else if (operation === OP.FSYNC || operation === OP.FSYNCDIR) this.#unsynced.begin(unique, node);
    // A RELEASE is answered at once, because no program waits for a file to be closed.
    const isAnswered = operation === OP.RELEASE || isEarly(request);
    const pending = {
      bytes,
      operation,
      node,
      sinceMs: this.#clock.monotonicMs(),
      isAnswered,
      isInterrupted: false,
      changes,
    };
    this.#pending.add(unique, pending);
    this.#pace();
    return pending;
  }

  #settle(unique: bigint, errno: number): PendingRequest | undefined {
    const pending = this.#pending.remove(unique);
    if (pending === undefined) return undefined;
    for (const changed of pending.changes) this.#known.memory.end(changed);
    this.#unsynced.end(unique, errno === 0);
    this.#pace();
    return pending;
  }

  #pace(): void {
    this.#kernel.isPaused =
      this.#isReleasing ||
      this.#pending.all.size - this.#pending.lockWaits >= this.#limits.requests ||
      this.#pending.bytes >= this.#limits.requestBytes ||
      this.#unsynced.mustWait;
  }

  /** Abandons a request. The home server may have executed it, or may still do so. */
  #fail(unique: bigint, errno: number): void {
    const pending = this.#settle(unique, errno)!;
    this.#needsHello ||= CHANGES_SESSION.has(pending.operation);
    if (CHANGES_NAMES.has(pending.operation)) this.#dropLeases();
    if (!this.#isHeard(pending, unique, errno)) this.#kernel.answer(unique, errno);
  }

  /**
   * Whether the kernel no longer waits for this response. A failed write that was already acknowledged is recorded as
   * lost.
   */
  #isHeard({ isAnswered, operation, node }: PendingRequest, unique: bigint, errno: number): boolean {
    if (isAnswered && errno !== 0 && operation === OP.WRITE) this.#loseWrite(node, errno);
    return isAnswered || unique >= OWN_FROM;
  }

  #loseWrite(node: bigint, errno: number): void {
    this.#unsynced.lose(node, errno);
    this.#known.forgetVersion(node);
  }

  #failLost({ unique, node }: Request): boolean {
    const errno = this.#unsynced.takeLost(node);
    if (errno !== undefined) this.#kernel.answer(unique, errno);
    return errno !== undefined;
  }

  /**
   * Handles an interrupt. Only a request that waits for a lock can be interrupted, because all others are answered
   * soon.
   */
  #interrupt(bytes: Buffer, unique: bigint): void {
    const pending = this.#pending.all.get(unique);
    if (pending?.operation !== OP.SETLKW) return;
    pending.isInterrupted = true;
    if (this.#isWelcome) this.#sendFrame(frame(FRAME.REQUEST, Buffer.from(bytes)));
    else this.#fail(unique, ERRNO.EINTR);
  }

  /**
   * Handles FLUSH locally if possible. Writes are already acknowledged, so closing a file without locks needs no
   * request to the home server.
   */
  #flushHere(request: Request): boolean {
    const hadLocks = this.#held.flushed(request);
    if (this.#failLost(request)) {
      if (hadLocks) this.#ask(OP.SETLK, request.node, unlockOf({ owner: ownerIn(request.body), kind: 'fcntl' }));
      return true;
    }
    if (!hadLocks) this.#kernel.answer(request.unique, 0);
    return !hadLocks;
  }

  /**
   * Whether a write may be acknowledged locally. That requires a delegated file and reserved space, and the home server
   * then gets the write before any other machine can read the file.
   */
  #mayWrite({ operation, node, body }: Request): boolean {
    if (operation !== OP.WRITE || !this.#alone.has(node) || !this.#isTrusting) return false;
    const size = body.readUInt32LE(16);
    // An append could be applied twice if the home server's process died in between.
    if ((body.readUInt32LE(32) & (O.APPEND | O.DSYNC)) !== 0 || size > this.#writableBytes) return false;
    this.#writableBytes -= size;
    return true;
  }

  /** Handles RELEASE. Returns true if the home server need not be notified. */
  #closed(request: Request): boolean {
    const locks = this.#held.released(request);
    const isQuiet = this.#held.closed(request);
    // A RELEASE that is sent to the home server ends the flock there. All other locks are released explicitly.
    for (const lock of locks) if (isQuiet || lock.kind === 'fcntl') this.#ask(OP.SETLK, request.node, unlockOf(lock));
    if (!this.#held.isOpenThere(request.node)) this.#alone.delete(request.node);
    if (isQuiet) this.#kernel.answer(request.unique, 0);
    return isQuiet;
  }

  // ── answers ─────────────────────────────────────────────────────────────────────────────────

  /** Handles a response from the home server. `isKnown` means that it may be cached until it is recalled. */
  #answered(answer: Buffer, isKnown: boolean): void {
    const unique = answer.readBigUInt64LE(8);
    const errno = -answer.readInt32LE(4);
    const pending = this.#settle(unique, errno);
    if (pending === undefined) return;
    const { operation, node, bytes } = pending;
    const { memory } = this.#known;
    if (isKnown)
      this.#known.learn({ operation, node, body: bytes.subarray(IN_HEAD) }, answer.subarray(OUT_HEAD), errno);
    else if (MAKES_NAMES.has(operation) || (errno !== 0 && CHANGES_NAMES.has(operation))) memory.forgetFolder(node);
    if (operation === OP.SYNCFS) this.#syncsAll = errno !== ERRNO.ENOSYS;
    const noted = errno === 0 ? this.#noted(pending, answer, isKnown) : answer;
    if (!isKnown && errno === 0) askAgain(operation, noted);
    // Earlier writes may have been acknowledged here, and then failed at the home server.
    const isSync = operation === OP.FSYNC || operation === OP.FSYNCDIR;
    const lost = isSync && errno === 0 && unique < OWN_FROM ? this.#unsynced.takeLost(node) : undefined;
    if (lost !== undefined) this.#kernel.answer(unique, lost);
    else if (!this.#isHeard(pending, unique, errno)) this.#kernel.write(noted);
  }

  /** Records the effect of a request for the next home server. Returns the response for the kernel. */
  #noted({ operation, node, bytes, changes, isAnswered }: PendingRequest, answer: Buffer, isKnown: boolean): Buffer {
    // A new hard link counts only as a change of its folder.
    for (const changed of operation === OP.LINK ? [node] : changes) this.#changed(changed);
    const body = bytes.subarray(IN_HEAD);
    switch (operation) {
      case OP.OPEN:
        return this.#opened(node, body.readUInt32LE(0), answer, OUT_HEAD);
      case OP.CREATE:
        return this.#created(body.readUInt32LE(0), answer, isKnown);
      case OP.RENAME:
      case OP.RENAME2:
        this.#known.renamed(node, operation, body);
        return this.#withoutNames(answer);
      case OP.UNLINK:
      case OP.RMDIR:
        this.#known.memory.forgetName(node, nameIn(body));
        return this.#withoutNames(answer);
      case OP.SYMLINK:
      case OP.MKNOD:
      case OP.MKDIR:
      case OP.LINK:
        return shortened(answer, OUT_HEAD + ENTRY);
      case OP.WRITE:
        // The program was already told that all of the data was written.
        if (isAnswered && answer.readUInt32LE(OUT_HEAD) < body.readUInt32LE(16)) this.#loseWrite(node, ERRNO.ENOSPC);
        return shortened(answer, OUT_HEAD + 8);
      case OP.SETLK:
      case OP.SETLKW:
        // Invalidate the file before the lock is granted, so that the kernel rereads what others may have changed.
        if (this.#held.locked(node, body)) this.#kernel.forget(node);
        return answer;
      default:
        return answer;
    }
  }

  /**
   * Drops the files that had the affected names from the cache. The home server lists them in its response, after the
   * attributes of their folder.
   */
  #withoutNames(answer: Buffer): Buffer {
    for (const node of nodesIn(answer.subarray(OUT_HEAD + ATTRIBUTES))) this.#known.memory.forgetFile(node);
    return shortened(answer, OUT_HEAD);
  }

  #changed(node: bigint): void {
    this.#unsynced.changed(node);
    if (!this.#unsynced.isFull) return;
    if (this.#syncsAll) this.#syncAll();
    else this.#ask(OP.FSYNC, this.#unsynced.oldest, Buffer.alloc(16));
  }

  #created(flags: number, answer: Buffer, isKnown: boolean): Buffer {
    const node = answer.readBigUInt64LE(OUT_HEAD);
    const isNew = answer[OUT_HEAD + ENTRY + IS_NEW_AT] === 1;
    if (!isNew && (flags & O.TRUNC) !== 0) {
      this.#known.memory.forgetFile(node);
      this.#changed(node);
    }
    const opened = this.#opened(node, flags, answer, OUT_HEAD + ENTRY);
    if (isNew && (isKnown || this.#alone.has(node))) this.#made.add(node);
    if (this.#made.size > this.#limits.newFiles) this.#made.delete(this.#made.values().next().value!);
    return opened;
  }

  /** Handles the response to an open. `at` is the offset of fuse_open_out in it. */
  #opened(node: bigint, flags: number, answer: Buffer, at: number): Buffer {
    this.#held.opened(node, false);
    // Invalidate the attributes, or the kernel would read only up to the size that it has cached.
    if (this.#clock.monotonicMs() < this.#unleasedUntilMs) this.#kernel.forget(node);
    if (answer.readUInt32LE(at + ALONE_AT) === 1 && this.#isTrusting) this.#alone.add(node);
    answer.writeUInt32LE(0, at + ALONE_AT);
    this.#known.opened(node, flags, answer, at);
    giveHandle(answer, at);
    return shortened(answer, at + 16);
  }
}
