/**
 * A shared volume as a file system on this machine. It forwards the kernel's requests (kernel.ts) to the volume's file
 * server, and returns the responses. It keeps what is needed to continue with the next file server: unanswered
 * requests, open files and locks (open-state.ts), and the files with unsynced changes (unsynced.ts). shares.ts finds
 * the file server and connects to it.
 *
 * The kernel caches names, attributes and data for a second. Opening a file or taking a lock always reaches this
 * process, so that a program sees everything that was written before the file was closed elsewhere. Many requests are
 * answered locally. local-answers.ts holds the responses that have not been recalled, and a machine with a write
 * delegation need not wait for its writes (leases.ts).
 */
import type { Clock } from '#src/base/ports/clock.ts';
import type { Random } from '#src/base/ports/random.ts';
import { lockOwnerInRequest, OpenFilesAndLocks } from './open-state.ts';
import { FrameBatcher } from './frame-batcher.ts';
import { SharedFuseKernel } from './kernel.ts';
import { SHARED_VOLUME_LIMITS, type SharedVolumeLimits } from './limits.ts';
import { LocalFuseResponder } from './local-answers.ts';
import {
  WRITE_DELEGATION_FLAG_OFFSET,
  FUSE_ATTR_BYTES,
  encodeInodeNumbers,
  NAME_CHANGING_OPCODES,
  EARLY_ACK_FLAG_OFFSET,
  FUSE_ENTRY_BYTES,
  SHARED_VOLUME_ERRNO,
  SHARED_VOLUME_FRAME,
  encodeSharedVolumeFrame,
  splitFrameBatch,
  FUSE_IN_HEADER_BYTES,
  NEW_FILE_FLAG_OFFSET,
  isEarlyAckedWrite,
  readFuseName,
  decodeInodeNumbers,
  OPEN_FLAG,
  FUSE_OP,
  FUSE_OUT_HEADER_BYTES,
  parseFuseRequest,
  encodeUnlockRequest,
  FUSE_ROOT_ID,
  SHARED_VOLUME_CACHE_LEASE_MS,
  type SharedMountHello,
  type FuseRequest,
  type FileServerWelcome,
} from './protocol.ts';
import { type PendingFuseRequest, PendingFuseRequests } from './pending-requests.ts';
import type { FuseConnection } from './ports.ts';
import { UnsyncedFileTracker } from './unsynced.ts';
import { filesChangedBy, filesWrittenBy, fuseOpMayDeleteFile, SESSION_CHANGING_OPCODES } from './operations.ts';
import {
  NAME_CREATING_OPCODES,
  assignFuseFileHandle,
  truncateFuseResponse,
  disableKernelCaching,
  fuseWriteSuccessResponse,
} from './kernel-answers.ts';

const LOCK_WAITS_MAX = 10_000;
/** After this long without a shared volume's file server, all pending and new requests fail until there is one. */
const HOME_MS = 60_000;
/** The timeout for a shared volume's file server that is connected but does not respond. */
const ANSWER_MS = 180_000;
/** How long the kernel caches attributes, plus a margin. */
const KERNEL_CACHE_MS = 1100;
const CAPABILITIES = 'security.capability\0';
/**
 * The first number for this process's own requests. The kernel's requests have even numbers, and its interrupts odd
 * ones.
 */
const OWN_FROM = 2n ** 62n;

/** The operations that the shared volume's file server handles. The kernel stops sending the others after ENOSYS. */
const FORWARDED: ReadonlySet<number> = new Set(Object.values(FUSE_OP));

export interface SharedVolumeMountState {
  session: string;
  /** The unanswered requests, as the kernel wrote them. */
  pending: string[];
  hello: SharedMountHello;
  mounted?: string | undefined;
  unsynced: string[];
  /** The files with lost changes that have not been reported to any program yet, each with its errno. */
  lost?: [string, number][];
}

export interface SharedVolumeMountOptions {
  connection: FuseConnection;
  clock: Clock;
  random: Random;
  limits?: SharedVolumeLimits;
  /** Called when the volume was unmounted. */
  ended: () => void;
  /** The state handed over by the previous process. */
  before?: SharedVolumeMountState | undefined;
}

export class SharedVolumeMount {
  readonly #clock: Clock;
  readonly #limits: SharedVolumeLimits;
  readonly #kernel: SharedFuseKernel;
  #isReleasing = false;
  readonly #session: string;
  readonly #pending = new PendingFuseRequests();
  readonly #held: OpenFilesAndLocks;
  readonly #unsynced: UnsyncedFileTracker;
  readonly #known: LocalFuseResponder;
  /** The time until which the cache may be used, or 0 if the shared volume's file server sends no recalls. */
  #trustedUntilMs = 0;
  /** The time until which the kernel may still cache attributes whose leases have ended. */
  #unleasedUntilMs: number;
  /**
   * The files that the shared volume's file server has delegated to this machine. Writes to them are acknowledged
   * locally.
   */
  readonly #alone = new Set<bigint>();
  /**
   * The number of bytes that may still be acknowledged locally. The volume has space for them regardless of what others
   * write.
   */
  #writableBytes = 0;
  /** The other machines that use the volume, which the next file server must wait for. */
  #others: readonly string[] = [];
  /** The files that were recently created here, and that have no capabilities as long as their leases last. */
  readonly #made = new Set<bigint>();
  /**
   * The number of this process's latest own request. It starts at a random value, because the shared volume's file
   * server may still have cached responses to a previous process's requests.
   */
  #nextOwn: bigint;
  /** Sends a frame to the shared volume's file server. Undefined while there is no link. */
  #send: ((frame: Buffer) => void) | undefined;
  readonly #frames: FrameBatcher;
  #isWelcome = false;
  /**
   * True if a request was abandoned since the last hello, so that the shared volume's file server may have recorded an
   * open file or a lock that no program has.
   */
  #needsHello = false;
  /**
   * Whether the shared volume's file server can sync all files at once. False for an earlier release, which syncs only
   * single files, and after such a sync has failed.
   */
  #syncsAll = true;
  #mounted: string | undefined;
  #disconnectedSinceMs: number | undefined;

  constructor({ connection, clock, random, limits = SHARED_VOLUME_LIMITS, ended, before }: SharedVolumeMountOptions) {
    this.#clock = clock;
    this.#limits = limits;
    this.#frames = new FrameBatcher(clock, (bytes) => this.#send?.(bytes));
    this.#session = before?.session ?? random.uuid();
    this.#nextOwn = OWN_FROM + 2n ** 29n * BigInt(random.below(2 ** 32));
    this.#disconnectedSinceMs = clock.monotonicMs();
    this.#unleasedUntilMs = before === undefined ? 0 : clock.monotonicMs() + KERNEL_CACHE_MS;
    this.#kernel = new SharedFuseKernel(connection, { take: (request, bytes) => this.#take(request, bytes), ended });
    this.#held = new OpenFilesAndLocks(before?.hello);
    this.#unsynced = new UnsyncedFileTracker(
      before?.unsynced.map(BigInt),
      before?.lost?.map(([node, errno]) => [BigInt(node), errno]),
      limits.unsyncedFiles,
    );
    this.#known = new LocalFuseResponder({
      held: this.#held,
      limits,
      bring: (folder, files) => this.#ask(FUSE_OP.BRING, folder, files),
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
  get state(): SharedVolumeMountState {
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
    this.#sendFrame(encodeSharedVolumeFrame(SHARED_VOLUME_FRAME.BYE));
    this.#kernel.close();
  }

  // ── the home ────────────────────────────────────────────────────────────────────────────────

  /** Called when a link to the shared volume's file server opens, or is replaced. */
  connect(send: (frame: Buffer) => void): void {
    this.#leaveHome();
    this.#needsHello = false;
    this.#send = send;
    const hello = this.#hello();
    this.#held.takeQuiet();
    send(encodeSharedVolumeFrame(SHARED_VOLUME_FRAME.HELLO, hello));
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
    for (const [unique, { isInterrupted }] of this.#pending.all)
      if (isInterrupted) this.#fail(unique, SHARED_VOLUME_ERRNO.EINTR);
  }

  receive(bytes: Buffer, nowMs: number): void {
    this.#unsynced.nowMs = nowMs;
    const content = bytes.subarray(1);
    switch (bytes[0]) {
      case SHARED_VOLUME_FRAME.WELCOME:
        // The welcome frame may respond to a hello that was sent before the link was abandoned. It is then ignored,
        // because nothing could be sent to this file server.
        if (this.#send !== undefined) this.#welcome(JSON.parse(content.toString()) as FileServerWelcome);
        return;
      case SHARED_VOLUME_FRAME.MANY:
        for (const one of splitFrameBatch(content)) this.receive(one, nowMs);
        return;
      case SHARED_VOLUME_FRAME.ANSWER:
      case SHARED_VOLUME_FRAME.KNOWN:
        // A new mount may receive responses to requests of the previous mount, which used the same request numbers.
        if (this.hadHome) this.#answered(content, bytes[0] === SHARED_VOLUME_FRAME.KNOWN && this.#isTrusting);
        return;
      case SHARED_VOLUME_FRAME.RECALL:
        this.#recalled(decodeInodeNumbers(content));
        return;
      case SHARED_VOLUME_FRAME.TRUST:
        // This frame responds to a lease renewal from before the last hello. That hello has ended those leases, so the
        // frame is ignored.
        if (!this.#isWelcome) return;
        if (!this.#isTrusting) this.#dropLeases();
        this.#trustedUntilMs = content.readDoubleLE(0) + SHARED_VOLUME_CACHE_LEASE_MS;
        this.#writableBytes = content.readDoubleLE(8);
        if (this.#needsHello && this.#send !== undefined) this.connect(this.#send);
        return;
      case SHARED_VOLUME_FRAME.OTHERS:
        this.#others = JSON.parse(content.toString()) as string[];
        return;
      case SHARED_VOLUME_FRAME.WAIT:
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
        ? ({ operation, sinceMs }: PendingFuseRequest) => operation !== FUSE_OP.SETLKW && nowMs - sinceMs > ANSWER_MS
        : () => nowMs - this.#disconnectedSinceMs! > HOME_MS;
    for (const [unique, pending] of this.#pending.all) if (isLate(pending)) this.#fail(unique, SHARED_VOLUME_ERRNO.EIO);
  }

  #renewLeases(): void {
    const content = Buffer.alloc(8);
    content.writeDoubleLE(this.#clock.monotonicMs(), 0);
    this.#sendFrame(encodeSharedVolumeFrame(SHARED_VOLUME_FRAME.TRUST, content));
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
    if (open.length > 0) this.#sendFrame(encodeSharedVolumeFrame(SHARED_VOLUME_FRAME.OPENED, open));
  }

  /**
   * Handles a recall: another machine wants to change these files.
   *
   * This machine may have acknowledged writes to them that the file server does not have yet, and may have opened them
   * without telling it. Both are sent before the confirmation, over the same ordered link. The file server lets the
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
    this.#sendFrame(encodeSharedVolumeFrame(SHARED_VOLUME_FRAME.RECALLED, encodeInodeNumbers(nodes)));
  }

  #hello(): SharedMountHello {
    const closing = [...this.#pending.all.values()].flatMap(({ operation, node }) =>
      operation === FUSE_OP.RELEASE ? { node: String(node), count: 1 } : [],
    );
    const pending = [...this.#pending.all.keys()].map(String);
    return { session: this.#session, remembers: true, others: this.#others, closing, pending, ...this.#held.all };
  }

  #welcome({ mounted, lost }: FileServerWelcome): void {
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
      if (this.#isLockLost(parseFuseRequest(bytes))) this.#fail(unique, SHARED_VOLUME_ERRNO.EIO);
      else this.#send?.(encodeSharedVolumeFrame(SHARED_VOLUME_FRAME.REQUEST, bytes));
    // The renewal is sent after the repeated requests, so that the shared volume's file server knows that it has them
    // all.
    this.#renewLeases();
  }

  // ── requests ────────────────────────────────────────────────────────────────────────────────

  #take(request: FuseRequest, bytes: Buffer): void {
    const { operation, unique, node } = request;
    if (this.#isLockLost(request)) {
      this.#kernel.answer(unique, SHARED_VOLUME_ERRNO.EIO);
      return;
    }
    // The shared volume's file server must know of each open file before it deletes one, or the file vanishes under its
    // program.
    const isLocal = this.#isTrusting && (operation !== FUSE_OP.OPEN || this.#pending.removals === 0);
    if (fuseOpMayDeleteFile(operation) && this.#held.hasQuiet && this.#isWelcome) this.#announceOpen();
    const known = isLocal ? this.#known.answer(request) : undefined;
    if (known !== undefined) {
      if (operation === FUSE_OP.OPEN) assignFuseFileHandle(known, FUSE_OUT_HEADER_BYTES);
      this.#kernel.write(known);
      return;
    }
    switch (operation) {
      case FUSE_OP.GETXATTR:
        // The kernel requests the capabilities before the first write to each file.
        if (isLocal && this.#made.has(node) && request.body.toString('latin1', 8) === CAPABILITIES) {
          this.#kernel.answer(unique, SHARED_VOLUME_ERRNO.ENODATA);
          return;
        }
        break;
      case FUSE_OP.INTERRUPT:
        this.#interrupt(bytes, request.body.readBigUInt64LE(0));
        return;
      case FUSE_OP.FLUSH:
        if (this.#flushHere(request)) return;
        break;
      case FUSE_OP.SETLK:
      case FUSE_OP.SETLKW:
        this.#held.locking(node, request.body);
        break;
      case FUSE_OP.FSYNC:
      case FUSE_OP.FSYNCDIR:
        if (this.#failLost(request)) return;
        break;
      case FUSE_OP.RELEASE:
        if (this.#closed(request)) return;
        break;
      case FUSE_OP.SETXATTR:
        this.#made.delete(node);
        break;
      default:
        if (!FORWARDED.has(operation)) {
          this.#kernel.answer(unique, SHARED_VOLUME_ERRNO.ENOSYS);
          return;
        }
    }
    const isHomeless =
      this.#disconnectedSinceMs !== undefined && this.#clock.monotonicMs() - this.#disconnectedSinceMs > HOME_MS;
    if (isHomeless) {
      this.#needsHello ||= SESSION_CHANGING_OPCODES.has(operation);
      this.#kernel.answer(unique, SHARED_VOLUME_ERRNO.EIO);
      return;
    }
    if (operation === FUSE_OP.SETLKW && this.#pending.lockWaits >= LOCK_WAITS_MAX) {
      this.#kernel.answer(unique, SHARED_VOLUME_ERRNO.ENOLCK);
      return;
    }
    // Append the cached version, so that the shared volume's file server need not send content that the kernel already
    // has.
    const version = operation === FUSE_OP.OPEN ? this.#known.versionOf(node) : undefined;
    const copy = version === undefined ? Buffer.from(bytes) : Buffer.concat([bytes, Buffer.from(version, 'latin1')]);
    if (this.#mayWrite(request)) copy.writeUInt32LE(1, FUSE_IN_HEADER_BYTES + EARLY_ACK_FLAG_OFFSET);
    const pending = this.#keep(copy);
    if (pending.isAnswered)
      this.#kernel.answer(unique, 0, operation === FUSE_OP.WRITE ? fuseWriteSuccessResponse(request) : undefined);
    if (this.#isWelcome)
      this.#sendFrame(encodeSharedVolumeFrame(SHARED_VOLUME_FRAME.REQUEST, copy), pending.isAnswered);
  }

  /**
   * Whether a request uses a file whose lock another machine has taken. A program must not continue with such a file.
   */
  #isLockLost(request: FuseRequest): boolean {
    if (!this.#held.hasLost) return false;
    const { operation, node } = request;
    const uses = operation === FUSE_OP.READ || operation === FUSE_OP.SETLK || operation === FUSE_OP.SETLKW;
    return (uses ? [node] : filesWrittenBy(request, filesChangedBy(request))).some((file) => this.#held.isLost(file));
  }

  /** Sends a request of this process's own to the shared volume's file server. */
  #ask(operation: number, node: bigint, body: Buffer): void {
    const bytes = Buffer.concat([Buffer.alloc(FUSE_IN_HEADER_BYTES), body]);
    bytes.writeUInt32LE(bytes.length, 0);
    bytes.writeUInt32LE(operation, 4);
    bytes.writeBigUInt64LE((this.#nextOwn += 2n), 8);
    bytes.writeBigUInt64LE(node, 16);
    this.#keep(bytes);
    if (this.#isWelcome) this.#sendFrame(encodeSharedVolumeFrame(SHARED_VOLUME_FRAME.REQUEST, bytes));
  }

  /** Syncs the whole file system. Programs that close a file without syncing it rely on this. */
  #syncAll(): void {
    this.#ask(FUSE_OP.SYNCFS, FUSE_ROOT_ID, Buffer.alloc(8));
  }

  #keep(bytes: Buffer): PendingFuseRequest {
    const request = parseFuseRequest(bytes);
    const { operation, unique, node } = request;
    const changes = filesChangedBy(request);
    for (const changed of changes) this.#known.memory.begin(changed);
    if (operation === FUSE_OP.SYNCFS) this.#unsynced.begin(unique);
    else if (operation === FUSE_OP.FSYNC || operation === FUSE_OP.FSYNCDIR) this.#unsynced.begin(unique, node);
    // A RELEASE is answered at once, because no program waits for a file to be closed.
    const isAnswered = operation === FUSE_OP.RELEASE || isEarlyAckedWrite(request);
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

  #settle(unique: bigint, errno: number): PendingFuseRequest | undefined {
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

  /** Abandons a request. The shared volume's file server may have executed it, or may still do so. */
  #fail(unique: bigint, errno: number): void {
    const pending = this.#settle(unique, errno)!;
    this.#needsHello ||= SESSION_CHANGING_OPCODES.has(pending.operation);
    if (NAME_CHANGING_OPCODES.has(pending.operation)) this.#dropLeases();
    if (!this.#isHeard(pending, unique, errno)) this.#kernel.answer(unique, errno);
  }

  /**
   * Whether the kernel no longer waits for this response. A failed write that was already acknowledged is recorded as
   * lost.
   */
  #isHeard({ isAnswered, operation, node }: PendingFuseRequest, unique: bigint, errno: number): boolean {
    if (isAnswered && errno !== 0 && operation === FUSE_OP.WRITE) this.#loseWrite(node, errno);
    return isAnswered || unique >= OWN_FROM;
  }

  #loseWrite(node: bigint, errno: number): void {
    this.#unsynced.lose(node, errno);
    this.#known.forgetVersion(node);
  }

  #failLost({ unique, node }: FuseRequest): boolean {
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
    if (pending?.operation !== FUSE_OP.SETLKW) return;
    pending.isInterrupted = true;
    if (this.#isWelcome) this.#sendFrame(encodeSharedVolumeFrame(SHARED_VOLUME_FRAME.REQUEST, Buffer.from(bytes)));
    else this.#fail(unique, SHARED_VOLUME_ERRNO.EINTR);
  }

  /**
   * Handles FLUSH locally if possible. Writes are already acknowledged, so closing a file without locks needs no
   * request to the shared volume's file server.
   */
  #flushHere(request: FuseRequest): boolean {
    const hadLocks = this.#held.flushed(request);
    if (this.#failLost(request)) {
      if (hadLocks)
        this.#ask(
          FUSE_OP.SETLK,
          request.node,
          encodeUnlockRequest({ owner: lockOwnerInRequest(request.body), kind: 'fcntl' }),
        );
      return true;
    }
    if (!hadLocks) this.#kernel.answer(request.unique, 0);
    return !hadLocks;
  }

  /**
   * Whether a write may be acknowledged locally. That requires a delegated file and reserved space, and the file server
   * then gets the write before any other machine can read the file.
   */
  #mayWrite({ operation, node, body }: FuseRequest): boolean {
    if (operation !== FUSE_OP.WRITE || !this.#alone.has(node) || !this.#isTrusting) return false;
    const size = body.readUInt32LE(16);
    // An append could be applied twice if the file server's process died in between.
    if ((body.readUInt32LE(32) & (OPEN_FLAG.APPEND | OPEN_FLAG.DSYNC)) !== 0 || size > this.#writableBytes)
      return false;
    this.#writableBytes -= size;
    return true;
  }

  /** Handles RELEASE. Returns true if the shared volume's file server need not be notified. */
  #closed(request: FuseRequest): boolean {
    const locks = this.#held.released(request);
    const isQuiet = this.#held.closed(request);
    // A RELEASE that is sent to the shared volume's file server ends the flock there. All other locks are released
    // explicitly.
    for (const lock of locks)
      if (isQuiet || lock.kind === 'fcntl') this.#ask(FUSE_OP.SETLK, request.node, encodeUnlockRequest(lock));
    if (!this.#held.isOpenThere(request.node)) this.#alone.delete(request.node);
    if (isQuiet) this.#kernel.answer(request.unique, 0);
    return isQuiet;
  }

  // ── answers ─────────────────────────────────────────────────────────────────────────────────

  /**
   * Handles a response from the shared volume's file server. `isKnown` means that it may be cached until it is
   * recalled.
   */
  #answered(answer: Buffer, isKnown: boolean): void {
    const unique = answer.readBigUInt64LE(8);
    const errno = -answer.readInt32LE(4);
    const pending = this.#settle(unique, errno);
    if (pending === undefined) return;
    const { operation, node, bytes } = pending;
    const { memory } = this.#known;
    if (isKnown)
      this.#known.learn(
        { operation, node, body: bytes.subarray(FUSE_IN_HEADER_BYTES) },
        answer.subarray(FUSE_OUT_HEADER_BYTES),
        errno,
      );
    else if (NAME_CREATING_OPCODES.has(operation) || (errno !== 0 && NAME_CHANGING_OPCODES.has(operation)))
      memory.forgetFolder(node);
    if (operation === FUSE_OP.SYNCFS) this.#syncsAll = errno !== SHARED_VOLUME_ERRNO.ENOSYS;
    const noted = errno === 0 ? this.#noted(pending, answer, isKnown) : answer;
    if (!isKnown && errno === 0) disableKernelCaching(operation, noted);
    // Earlier writes may have been acknowledged here, and then failed at the shared volume's file server.
    const isSync = operation === FUSE_OP.FSYNC || operation === FUSE_OP.FSYNCDIR;
    const lost = isSync && errno === 0 && unique < OWN_FROM ? this.#unsynced.takeLost(node) : undefined;
    if (lost !== undefined) this.#kernel.answer(unique, lost);
    else if (!this.#isHeard(pending, unique, errno)) this.#kernel.write(noted);
  }

  /** Records the effect of a request for the next file server. Returns the response for the kernel. */
  #noted(
    { operation, node, bytes, changes, isAnswered }: PendingFuseRequest,
    answer: Buffer,
    isKnown: boolean,
  ): Buffer {
    // A new hard link counts only as a change of its folder.
    for (const changed of operation === FUSE_OP.LINK ? [node] : changes) this.#changed(changed);
    const body = bytes.subarray(FUSE_IN_HEADER_BYTES);
    switch (operation) {
      case FUSE_OP.OPEN:
        return this.#opened(node, body.readUInt32LE(0), answer, FUSE_OUT_HEADER_BYTES);
      case FUSE_OP.CREATE:
        return this.#created(body.readUInt32LE(0), answer, isKnown);
      case FUSE_OP.RENAME:
      case FUSE_OP.RENAME2:
        this.#known.renamed(node, operation, body);
        return this.#withoutNames(answer);
      case FUSE_OP.UNLINK:
      case FUSE_OP.RMDIR:
        this.#known.memory.forgetName(node, readFuseName(body));
        return this.#withoutNames(answer);
      case FUSE_OP.SYMLINK:
      case FUSE_OP.MKNOD:
      case FUSE_OP.MKDIR:
      case FUSE_OP.LINK:
        return truncateFuseResponse(answer, FUSE_OUT_HEADER_BYTES + FUSE_ENTRY_BYTES);
      case FUSE_OP.WRITE:
        // The program was already told that all of the data was written.
        if (isAnswered && answer.readUInt32LE(FUSE_OUT_HEADER_BYTES) < body.readUInt32LE(16))
          this.#loseWrite(node, SHARED_VOLUME_ERRNO.ENOSPC);
        return truncateFuseResponse(answer, FUSE_OUT_HEADER_BYTES + 8);
      case FUSE_OP.SETLK:
      case FUSE_OP.SETLKW:
        // Invalidate the file before the lock is granted, so that the kernel rereads what others may have changed.
        if (this.#held.locked(node, body)) this.#kernel.forget(node);
        return answer;
      default:
        return answer;
    }
  }

  /**
   * Drops the files that had the affected names from the cache. The shared volume's file server lists them in its
   * response, after the attributes of their folder.
   */
  #withoutNames(answer: Buffer): Buffer {
    for (const node of decodeInodeNumbers(answer.subarray(FUSE_OUT_HEADER_BYTES + FUSE_ATTR_BYTES)))
      this.#known.memory.forgetFile(node);
    return truncateFuseResponse(answer, FUSE_OUT_HEADER_BYTES);
  }

  #changed(node: bigint): void {
    this.#unsynced.changed(node);
    if (!this.#unsynced.isFull) return;
    if (this.#syncsAll) this.#syncAll();
    else this.#ask(FUSE_OP.FSYNC, this.#unsynced.oldest, Buffer.alloc(16));
  }

  #created(flags: number, answer: Buffer, isKnown: boolean): Buffer {
    const node = answer.readBigUInt64LE(FUSE_OUT_HEADER_BYTES);
    const isNew = answer[FUSE_OUT_HEADER_BYTES + FUSE_ENTRY_BYTES + NEW_FILE_FLAG_OFFSET] === 1;
    if (!isNew && (flags & OPEN_FLAG.TRUNC) !== 0) {
      this.#known.memory.forgetFile(node);
      this.#changed(node);
    }
    const opened = this.#opened(node, flags, answer, FUSE_OUT_HEADER_BYTES + FUSE_ENTRY_BYTES);
    if (isNew && (isKnown || this.#alone.has(node))) this.#made.add(node);
    if (this.#made.size > this.#limits.newFiles) this.#made.delete(this.#made.values().next().value!);
    return opened;
  }

  /** Handles the response to an open. `at` is the offset of fuse_open_out in it. */
  #opened(node: bigint, flags: number, answer: Buffer, at: number): Buffer {
    this.#held.opened(node, false);
    // Invalidate the attributes, or the kernel would read only up to the size that it has cached.
    if (this.#clock.monotonicMs() < this.#unleasedUntilMs) this.#kernel.forget(node);
    if (answer.readUInt32LE(at + WRITE_DELEGATION_FLAG_OFFSET) === 1 && this.#isTrusting) this.#alone.add(node);
    answer.writeUInt32LE(0, at + WRITE_DELEGATION_FLAG_OFFSET);
    this.#known.opened(node, flags, answer, at);
    assignFuseFileHandle(answer, at);
    return truncateFuseResponse(answer, at + 16);
  }
}
