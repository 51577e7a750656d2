/**
 * Sends a mount's requests to the file server, and keeps each until it is answered or abandoned, so that it can be sent
 * again to the next file server. It stops reading from the kernel while too many are pending.
 */
import type { Clock } from '#src/base/ports/clock.ts';
import type { Random } from '#src/base/ports/random.ts';
import { fuseWriteSuccessResponse } from '../kernel-answers.ts';
import type { SharedFuseKernel } from '../kernel.ts';
import type { SharedVolumeLimits } from '../limits.ts';
import type { LocalFuseResponder } from '../local-answers.ts';
import type { OpenFilesAndLocks } from '../open-state.ts';
import { filesChangedBy, filesWrittenBy, needsRequestSlot, SESSION_CHANGING_OPCODES } from '../operations.ts';
import type { PendingFuseRequest, PendingFuseRequests } from '../pending-requests.ts';
import {
  NAME_CHANGING_OPCODES,
  EARLY_ACK_FLAG_OFFSET,
  SHARED_VOLUME_ERRNO,
  SHARED_VOLUME_FRAME,
  encodeSharedVolumeFrame,
  FUSE_IN_HEADER_BYTES,
  isEarlyAckedWrite,
  FUSE_OP,
  parseFuseRequest,
  FUSE_ROOT_ID,
  REQUEST_SLOT_OFFSET,
  type FuseRequest,
} from '../protocol.ts';
import type { UnsyncedFileTracker } from '../unsynced.ts';
import type { MountLeases } from './leases.ts';
import type { FileServerLink } from './link.ts';

const LOCK_WAITS_MAX = 10_000;
/** The timeout for a file server that is connected but does not respond. */
const RESPONSE_TIMEOUT_MS = 180_000;
/**
 * The first number for this process's own requests. The kernel's requests have even numbers, and its interrupts odd
 * ones.
 */
export const FIRST_OWN_REQUEST = 2n ** 62n;

interface Parts {
  clock: Clock;
  limits: SharedVolumeLimits;
  kernel: SharedFuseKernel;
  pending: PendingFuseRequests;
  openFiles: OpenFilesAndLocks;
  unsynced: UnsyncedFileTracker;
  local: LocalFuseResponder;
  link: FileServerLink;
  leases: MountLeases;
}

export class RequestForwarder {
  readonly #clock: Clock;
  readonly #limits: SharedVolumeLimits;
  readonly #kernel: SharedFuseKernel;
  readonly #pending: PendingFuseRequests;
  readonly #openFiles: OpenFilesAndLocks;
  readonly #unsynced: UnsyncedFileTracker;
  readonly #local: LocalFuseResponder;
  readonly #link: FileServerLink;
  readonly #leases: MountLeases;
  #isPaused = false;
  /**
   * The number of this process's latest own request. It starts at a random value, because the shared volume's file
   * server may still have cached responses to a previous process's requests.
   */
  #nextOwn: bigint;

  constructor(parts: Parts, random: Random) {
    this.#clock = parts.clock;
    this.#limits = parts.limits;
    this.#kernel = parts.kernel;
    this.#pending = parts.pending;
    this.#openFiles = parts.openFiles;
    this.#unsynced = parts.unsynced;
    this.#local = parts.local;
    this.#link = parts.link;
    this.#leases = parts.leases;
    this.#nextOwn = FIRST_OWN_REQUEST + 2n ** 29n * BigInt(random.below(2 ** 32));
  }

  /** Forwards a request of the kernel. `bytes` is copied. */
  forward(request: FuseRequest, bytes: Buffer): void {
    const { operation, unique, node } = request;
    if (this.#link.hasTimedOut(this.#clock.monotonicMs())) {
      this.#link.needsHello ||= SESSION_CHANGING_OPCODES.has(operation);
      this.#kernel.answer(unique, SHARED_VOLUME_ERRNO.EIO);
      return;
    }
    if (operation === FUSE_OP.SETLKW && this.#pending.lockWaits >= LOCK_WAITS_MAX) {
      // The request may have ended a lock here, which the file server still has.
      this.#link.needsHello = true;
      this.#kernel.answer(unique, SHARED_VOLUME_ERRNO.ENOLCK);
      return;
    }
    // Append the cached version, so that the file server need not send content that the kernel already has.
    const version = operation === FUSE_OP.OPEN ? this.#local.versionOf(node) : undefined;
    const copy = version === undefined ? Buffer.from(bytes) : Buffer.concat([bytes, Buffer.from(version, 'latin1')]);
    if (this.#leases.reserveEarlyAck(request)) copy.writeUInt32LE(1, FUSE_IN_HEADER_BYTES + EARLY_ACK_FLAG_OFFSET);
    if (needsRequestSlot(request)) copy.writeUInt16LE(this.#pending.freeSlot, REQUEST_SLOT_OFFSET);
    const pending = this.track(copy);
    if (pending.isAnswered)
      this.#kernel.answer(unique, 0, operation === FUSE_OP.WRITE ? fuseWriteSuccessResponse(request) : undefined);
    if (this.#link.isWelcome)
      this.#link.send(
        encodeSharedVolumeFrame(SHARED_VOLUME_FRAME.REQUEST, copy),
        pending.isAnswered && this.#leases.areValid,
      );
  }

  /** Sends a request of this process's own to the file server. */
  sendOwnRequest(operation: number, node: bigint, body: Buffer): void {
    const bytes = Buffer.concat([Buffer.alloc(FUSE_IN_HEADER_BYTES), body]);
    bytes.writeUInt32LE(bytes.length, 0);
    bytes.writeUInt32LE(operation, 4);
    bytes.writeBigUInt64LE((this.#nextOwn += 2n), 8);
    bytes.writeBigUInt64LE(node, 16);
    this.track(bytes);
    if (this.#link.isWelcome) this.#link.send(encodeSharedVolumeFrame(SHARED_VOLUME_FRAME.REQUEST, bytes));
  }

  /** Syncs the whole file system. Programs that keep a file open without syncing it rely on this. */
  syncAll(): void {
    this.sendOwnRequest(FUSE_OP.SYNCFS, FUSE_ROOT_ID, Buffer.alloc(8));
  }

  /**
   * Handles an interrupt. Only a request that waits for a lock can be interrupted, because all others are answered
   * soon.
   */
  interrupt(bytes: Buffer, unique: bigint): void {
    const pending = this.#pending.all.get(unique);
    if (pending?.operation !== FUSE_OP.SETLKW) return;
    // `locking` has already recorded its effect, so EINTR would tell the program that it still has the former lock.
    if (!this.#openFiles.mayWait(pending.node, pending.bytes.subarray(FUSE_IN_HEADER_BYTES))) return;
    pending.isInterrupted = true;
    if (this.#link.isWelcome) this.#link.send(encodeSharedVolumeFrame(SHARED_VOLUME_FRAME.REQUEST, Buffer.from(bytes)));
    else this.fail(unique, SHARED_VOLUME_ERRNO.EINTR);
  }

  /** Sends the pending requests again, after a welcome. */
  resendAll(): void {
    for (const [unique, { bytes }] of this.#pending.all)
      if (this.isLockLost(parseFuseRequest(bytes))) this.fail(unique, SHARED_VOLUME_ERRNO.EIO);
      else this.#link.send(encodeSharedVolumeFrame(SHARED_VOLUME_FRAME.REQUEST, bytes));
  }

  /**
   * Whether a request uses a file whose lock another machine has taken. A program must not continue with such a file.
   */
  isLockLost(request: FuseRequest): boolean {
    if (!this.#openFiles.hasLost) return false;
    const { operation, node } = request;
    const uses = operation === FUSE_OP.READ || operation === FUSE_OP.SETLK || operation === FUSE_OP.SETLKW;
    return (uses ? [node] : filesWrittenBy(request, filesChangedBy(request))).some((file) =>
      this.#openFiles.isLost(file),
    );
  }

  track(bytes: Buffer): PendingFuseRequest {
    const request = parseFuseRequest(bytes);
    const { operation, unique, node } = request;
    const changes = filesChangedBy(request);
    for (const changed of changes) this.#local.memory.begin(changed);
    if (operation === FUSE_OP.SYNCFS) this.#unsynced.begin(unique);
    else if (operation === FUSE_OP.FSYNC || operation === FUSE_OP.FSYNCDIR) this.#unsynced.begin(unique, node);
    if (operation === FUSE_OP.FSYNC && unique < FIRST_OWN_REQUEST)
      for (const write of this.#pending.earlyWritesTo(node)) write.coveredBy ??= unique;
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
    this.#applyBackpressure();
    return pending;
  }

  settle(unique: bigint, errno: number): PendingFuseRequest | undefined {
    const pending = this.#pending.remove(unique);
    if (pending === undefined) return undefined;
    for (const changed of pending.changes) this.#local.memory.end(changed);
    this.#unsynced.end(unique, errno === 0);
    this.#applyBackpressure();
    return pending;
  }

  /** Stops reading requests from the kernel. */
  pause(): void {
    this.#isPaused = true;
    this.#applyBackpressure();
  }

  resume(): void {
    this.#isPaused = false;
    this.#applyBackpressure();
  }

  #applyBackpressure(): void {
    this.#kernel.isPaused =
      this.#isPaused ||
      this.#pending.all.size - this.#pending.lockWaits >= this.#limits.requests ||
      this.#pending.usedSlots >= this.#limits.requestSlots ||
      this.#pending.bytes >= this.#limits.requestBytes ||
      this.#unsynced.mustWait;
  }

  failOverdue(nowMs: number): void {
    const isLate = this.#link.isServerMissing
      ? () => this.#link.hasTimedOut(nowMs)
      : ({ operation, sinceMs }: PendingFuseRequest) =>
          operation !== FUSE_OP.SETLKW && nowMs - sinceMs > RESPONSE_TIMEOUT_MS;
    for (const [unique, pending] of this.#pending.all) if (isLate(pending)) this.fail(unique, SHARED_VOLUME_ERRNO.EIO);
  }

  /** Abandons a request. The file server may have executed it, or may still do so. */
  fail(unique: bigint, errno: number): void {
    const pending = this.settle(unique, errno)!;
    this.#link.needsHello ||= SESSION_CHANGING_OPCODES.has(pending.operation);
    if (NAME_CHANGING_OPCODES.has(pending.operation)) this.#leases.dropAll();
    if (!this.absorbResult(pending, unique, errno)) this.#kernel.answer(unique, errno);
  }

  /**
   * Returns true if the kernel no longer waits for this response. A failed write that was already acknowledged is
   * recorded as lost.
   */
  absorbResult({ isAnswered, operation, node }: PendingFuseRequest, unique: bigint, errno: number): boolean {
    if (isAnswered && errno !== 0 && operation === FUSE_OP.WRITE) this.loseWrite(node, errno);
    return isAnswered || unique >= FIRST_OWN_REQUEST;
  }

  loseWrite(node: bigint, errno: number): void {
    this.#unsynced.lose(node, errno);
    this.#local.forgetVersion(node);
  }
}
