/** Applies the file server's responses to a mount's cache, open files and unsynced changes, and passes them to the kernel. */
import {
  NAME_CREATING_OPCODES,
  assignFuseFileHandle,
  truncateFuseResponse,
  disableKernelCaching,
} from '../kernel-answers.ts';
import type { SharedFuseKernel } from '../kernel.ts';
import type { LocalFuseResponder } from '../local-answers.ts';
import type { OpenFilesAndLocks } from '../open-state.ts';
import type { PendingFuseRequest } from '../pending-requests.ts';
import {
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
} from '../protocol.ts';
import type { UnsyncedFileTracker } from '../unsynced.ts';
import { FIRST_OWN_REQUEST, type RequestForwarder } from './forwarder.ts';
import type { MountLeases } from './leases.ts';

interface Parts {
  kernel: SharedFuseKernel;
  openFiles: OpenFilesAndLocks;
  unsynced: UnsyncedFileTracker;
  local: LocalFuseResponder;
  leases: MountLeases;
  forwarder: RequestForwarder;
}

export class FileServerResponseHandler {
  readonly #kernel: SharedFuseKernel;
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

  constructor(parts: Parts) {
    this.#kernel = parts.kernel;
    this.#openFiles = parts.openFiles;
    this.#unsynced = parts.unsynced;
    this.#local = parts.local;
    this.#leases = parts.leases;
    this.#forwarder = parts.forwarder;
  }

  /** Forgets what the previous file server could not do. */
  welcomed(): void {
    this.#syncsAll = true;
  }

  /** Handles a response from the file server. `isLeased` means that it may be cached until it is recalled. */
  handle(answer: Buffer, isLeased: boolean): void {
    const unique = answer.readBigUInt64LE(8);
    const errno = -answer.readInt32LE(4);
    const pending = this.#forwarder.settle(unique, errno);
    if (pending === undefined) return;
    const { operation, node, bytes } = pending;
    const { memory } = this.#local;
    if (isLeased)
      this.#local.learn(
        { operation, node, body: bytes.subarray(FUSE_IN_HEADER_BYTES) },
        answer.subarray(FUSE_OUT_HEADER_BYTES),
        errno,
      );
    else if (NAME_CREATING_OPCODES.has(operation) || (errno !== 0 && NAME_CHANGING_OPCODES.has(operation)))
      memory.forgetFolder(node);
    if (operation === FUSE_OP.SYNCFS) this.#syncsAll = errno !== SHARED_VOLUME_ERRNO.ENOSYS;
    const noted = errno === 0 ? this.#recordEffect(pending, answer, isLeased) : answer;
    if (!isLeased && errno === 0) disableKernelCaching(operation, noted);
    // Earlier writes may have been acknowledged here, and then failed at the file server.
    const isSync = operation === FUSE_OP.FSYNC || operation === FUSE_OP.FSYNCDIR;
    const lost = isSync && errno === 0 && unique < FIRST_OWN_REQUEST ? this.#unsynced.takeLost(node) : undefined;
    if (lost !== undefined) this.#kernel.answer(unique, lost);
    else if (!this.#forwarder.absorbResult(pending, unique, errno)) this.#kernel.write(noted);
  }

  /** Records the effect of a request for the next file server. Returns the response for the kernel. */
  #recordEffect(
    { operation, node, bytes, changes, isAnswered }: PendingFuseRequest,
    answer: Buffer,
    isLeased: boolean,
  ): Buffer {
    // A new hard link counts only as a change of its folder.
    for (const changed of operation === FUSE_OP.LINK ? [node] : changes) this.#noteUnsynced(changed);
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
