/** Applies the file server's responses to a mount's cache, open files and unsynced changes, and passes them to the kernel. */
import { assignFuseFileHandle, truncateFuseResponse, disableKernelCaching } from '../kernel-answers.ts';
import type { SharedFuseKernel } from '../kernel.ts';
import type { LocalFuseResponder } from '../local-answers.ts';
import type { OpenFilesAndLocks } from '../open-state.ts';
import { fuseOpMayDeleteFile, isCommittedFuseOp } from '../operations.ts';
import type { PendingFuseRequest, PendingFuseRequests } from '../pending-requests.ts';
import {
  CLOSE_FLAG_OFFSET,
  WRITE_DELEGATION_FLAG_OFFSET,
  FUSE_ATTR_BYTES,
  NAME_CHANGING_OPCODES,
  FUSE_ENTRY_BYTES,
  SHARED_VOLUME_ERRNO,
  FUSE_IN_HEADER_BYTES,
  NEW_FILE_FLAG_OFFSET,
  readFuseName,
  decodeInodeNumbers,
  OPEN_FLAG,
  FUSE_OP,
  FUSE_OUT_HEADER_BYTES,
  type FileServerWelcome,
} from '../protocol.ts';
import type { UnsyncedFileTracker } from '../unsynced.ts';
import { FIRST_OWN_REQUEST, type RequestForwarder } from './forwarder.ts';
import type { MountLeases } from './leases.ts';

const COMMIT_ERRNOS = new Set<number>([SHARED_VOLUME_ERRNO.EIO, SHARED_VOLUME_ERRNO.EROFS, SHARED_VOLUME_ERRNO.ENOSPC]);

/** Whether a successful response is that of a copy from beyond the end of a file, which changes nothing. */
const isEmptyCopy = (operation: number, answer: Buffer): boolean =>
  operation === FUSE_OP.COPY_FILE_RANGE && answer.readUInt32LE(FUSE_OUT_HEADER_BYTES) === 0;

interface Parts {
  kernel: SharedFuseKernel;
  pending: PendingFuseRequests;
  openFiles: OpenFilesAndLocks;
  unsynced: UnsyncedFileTracker;
  local: LocalFuseResponder;
  leases: MountLeases;
  forwarder: RequestForwarder;
}

export class FileServerResponseHandler {
  readonly #kernel: SharedFuseKernel;
  readonly #pending: PendingFuseRequests;
  readonly #openFiles: OpenFilesAndLocks;
  readonly #unsynced: UnsyncedFileTracker;
  readonly #local: LocalFuseResponder;
  readonly #leases: MountLeases;
  readonly #forwarder: RequestForwarder;
  /**
   * Whether the file server can sync all files at once. False for an earlier release, which syncs only single files,
   * and after such a sync has failed.
   */
  #syncsAll = true;
  /** Whether the file server answers changes of names and attributes only when they are durable. */
  #commits = false;
  /**
   * For each file, the responses to locally acknowledged writes that a pending sync covers. These writes stay pending, so
   * if the file server is lost during a close, the next one gets them again and the close succeeds.
   */
  readonly #held = new Map<bigint, { sync: bigint; answer: Buffer }[]>();

  constructor(parts: Parts) {
    this.#kernel = parts.kernel;
    this.#pending = parts.pending;
    this.#openFiles = parts.openFiles;
    this.#unsynced = parts.unsynced;
    this.#local = parts.local;
    this.#leases = parts.leases;
    this.#forwarder = parts.forwarder;
  }

  /** Forgets what the previous file server has answered, and what it could not do. */
  welcomed({ commits = false }: FileServerWelcome): void {
    this.#syncsAll = true;
    this.#commits = commits;
    this.#held.clear();
  }

  /** Handles a response from the file server. `isLeased` means that it may be cached until it is recalled. */
  handle(answer: Buffer, isLeased: boolean): void {
    const unique = answer.readBigUInt64LE(8);
    const isSuccess = answer.readInt32LE(4) === 0;
    const pending = this.#pending.all.get(unique);
    if (pending === undefined) return;
    const { operation, node, changes, coveredBy: sync } = pending;
    // Without the delegation, no recall would release the write before another machine overwrites it.
    if (isSuccess && sync !== undefined && this.#pending.all.has(sync) && this.#leases.isDelegated(node)) {
      this.#held.getOrInsert(node, []).push({ sync, answer: Buffer.from(answer) });
      return;
    }
    if (operation === FUSE_OP.FSYNC) this.releaseWrites([node], isSuccess && unique < FIRST_OWN_REQUEST ? unique : 0n);
    else this.releaseWrites(changes);
    this.#apply(answer, { isLeased, isSynced: this.#commits && isCommittedFuseOp(operation) });
  }

  /**
   * Completes the held writes to these files. That is due before any other change of a file, which a repeated write
   * would undo. `synced` is the sync that has just succeeded.
   */
  releaseWrites(nodes: readonly bigint[], synced = 0n): void {
    for (const node of nodes) {
      const held = this.#held.get(node) ?? [];
      this.#held.delete(node);
      for (const { sync, answer } of held) this.#apply(answer, { isLeased: false, isSynced: sync <= synced });
    }
  }

  #apply(answer: Buffer, { isLeased, isSynced }: { isLeased: boolean; isSynced: boolean }): void {
    const unique = answer.readBigUInt64LE(8);
    const errno = -answer.readInt32LE(4);
    const pending = this.#forwarder.settle(unique, errno);
    if (pending === undefined) return;
    const { operation, node, bytes, changes } = pending;
    const { memory } = this.#local;
    if (isLeased)
      this.#local.learn(
        { operation, node, body: bytes.subarray(FUSE_IN_HEADER_BYTES) },
        answer.subarray(FUSE_OUT_HEADER_BYTES),
        errno,
      );
    else if (NAME_CHANGING_OPCODES.has(operation)) for (const folder of changes) memory.forgetFolder(folder);
    // The name may be gone although its commit has failed, and an error does not say which file has lost it.
    if (fuseOpMayDeleteFile(operation) && COMMIT_ERRNOS.has(errno)) this.#leases.dropAll();
    if (operation === FUSE_OP.SYNCFS) this.#syncsAll = errno !== SHARED_VOLUME_ERRNO.ENOSYS;
    if (errno === 0 && !isSynced && !isEmptyCopy(operation, answer)) this.#noteChanges(pending);
    const noted = errno === 0 ? this.#recordEffect(pending, answer, isLeased) : answer;
    if (!isLeased && errno === 0) disableKernelCaching(operation, noted);
    // Earlier writes may have been acknowledged here, and then failed at the file server.
    const isSync = operation === FUSE_OP.FSYNC || operation === FUSE_OP.FSYNCDIR;
    const lost = isSync && errno === 0 && unique < FIRST_OWN_REQUEST ? this.#takeLost(pending) : undefined;
    if (lost !== undefined) this.#kernel.answer(unique, lost);
    else if (!this.#forwarder.absorbResult(pending, unique, errno)) this.#kernel.write(noted);
  }

  #takeLost({ node, bytes }: PendingFuseRequest): number | undefined {
    const isClose = bytes.readUInt32LE(FUSE_IN_HEADER_BYTES + CLOSE_FLAG_OFFSET) === 1;
    return isClose ? this.#unsynced.takeLostForClose(node) : this.#unsynced.takeLost(node);
  }

  /** Records the effect of a request for the next file server. Returns the response for the kernel. */
  #recordEffect({ operation, node, bytes, isAnswered }: PendingFuseRequest, answer: Buffer, isLeased: boolean): Buffer {
    const body = bytes.subarray(FUSE_IN_HEADER_BYTES);
    switch (operation) {
      case FUSE_OP.OPEN:
        return this.#opened(node, body.readUInt32LE(0), answer, FUSE_OUT_HEADER_BYTES);
      case FUSE_OP.CREATE:
        return this.#created(body.readUInt32LE(0), answer, isLeased);
      case FUSE_OP.RENAME:
      case FUSE_OP.RENAME2:
        this.#local.renamed(node, operation, body);
        return this.#forgetUnlinkedFiles(answer);
      case FUSE_OP.UNLINK:
      case FUSE_OP.RMDIR:
        this.#local.memory.forgetName(node, readFuseName(body));
        return this.#forgetUnlinkedFiles(answer);
      case FUSE_OP.SYMLINK:
      case FUSE_OP.MKNOD:
      case FUSE_OP.MKDIR:
      case FUSE_OP.LINK:
        return truncateFuseResponse(answer, FUSE_OUT_HEADER_BYTES + FUSE_ENTRY_BYTES);
      case FUSE_OP.WRITE:
        // The program was already told that all of the data was written.
        if (isAnswered && answer.readUInt32LE(FUSE_OUT_HEADER_BYTES) < body.readUInt32LE(16))
          this.#forwarder.loseWrite(node, SHARED_VOLUME_ERRNO.ENOSPC);
        return truncateFuseResponse(answer, FUSE_OUT_HEADER_BYTES + 8);
      case FUSE_OP.SETLK:
      case FUSE_OP.SETLKW:
        // Invalidate the file before the lock is granted, so that the kernel rereads what others may have changed.
        if (this.#openFiles.locked(node, body)) this.#kernel.forget(node);
        return answer;
      default:
        return answer;
    }
  }

  /**
   * Drops the files that had the affected names from the cache. The file server lists them in its response, after the
   * attributes of their folder.
   */
  #forgetUnlinkedFiles(answer: Buffer): Buffer {
    for (const node of decodeInodeNumbers(answer.subarray(FUSE_OUT_HEADER_BYTES + FUSE_ATTR_BYTES)))
      this.#local.memory.forgetFile(node);
    return truncateFuseResponse(answer, FUSE_OUT_HEADER_BYTES);
  }

  #noteChanges({ operation, node, changes, coveredBy: sync }: PendingFuseRequest): void {
    // If the file counted as unsynced after that sync, the loss of the file server would fail its next close for nothing.
    if (sync !== undefined && this.#pending.all.has(sync)) return this.#unsynced.changedBefore(sync, node);
    // A new hard link counts only as a change of its folder.
    for (const file of operation === FUSE_OP.LINK ? [node] : changes) this.#noteUnsynced(file);
  }

  #noteUnsynced(node: bigint): void {
    this.#unsynced.changed(node);
    if (!this.#unsynced.isFull) return;
    if (this.#syncsAll) this.#forwarder.syncAll();
    else this.#forwarder.sendOwnRequest(FUSE_OP.FSYNC, this.#unsynced.oldest, Buffer.alloc(16));
  }

  #created(flags: number, answer: Buffer, isLeased: boolean): Buffer {
    const node = answer.readBigUInt64LE(FUSE_OUT_HEADER_BYTES);
    const isNew = answer[FUSE_OUT_HEADER_BYTES + FUSE_ENTRY_BYTES + NEW_FILE_FLAG_OFFSET] === 1;
    if (!isNew && (flags & OPEN_FLAG.TRUNC) !== 0) {
      this.#local.memory.forgetFile(node);
      this.releaseWrites([node]);
      this.#noteUnsynced(node);
    }
    const opened = this.#opened(node, flags, answer, FUSE_OUT_HEADER_BYTES + FUSE_ENTRY_BYTES);
    if (isNew) this.#leases.fileCreated(node, isLeased);
    return opened;
  }

  /** Handles the response to an open. `at` is the offset of fuse_open_out in it. */
  #opened(node: bigint, flags: number, answer: Buffer, at: number): Buffer {
    this.#openFiles.opened(node, false);
    this.#leases.fileOpened(node, answer.readUInt32LE(at + WRITE_DELEGATION_FLAG_OFFSET) === 1);
    answer.writeUInt32LE(0, at + WRITE_DELEGATION_FLAG_OFFSET);
    this.#local.opened(node, flags, answer, at);
    assignFuseFileHandle(answer, at);
    return truncateFuseResponse(answer, at + 16);
  }
}
