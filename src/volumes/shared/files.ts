/**
 * Answers FUSE requests from a mounted file system, as its only user. It addresses files by inode number, with libc functions
 * that Node lacks. The client's kernel has checked the caller's permissions (`default_permissions`), so everything runs as
 * root, and new files are chowned to their owners.
 * Read next: inodes.ts (opens files by number), file-attributes.ts, request-log.ts.
 */
import { ErrnoError, type SharedVolumeFileSystem } from '#src/base/ports/home-file-system.ts';
import { FileAttributes } from './file-attributes.ts';
import { SharedVolumeInodeTable } from './inodes.ts';
import { AT_EMPTY_PATH, AT_REMOVEDIR, EMPTY_C_PATH, procFdPathOf, S_IFMT, S_IFREG } from './libc-values.ts';
import { SHARED_VOLUME_LIMITS, type SharedVolumeLimits } from './limits.ts';
import { filesWrittenBy, fuseOpChangesName, isAppendRequest, nameChangedBy } from './operations.ts';
import { NAME_CREATING_OPCODES } from './kernel-answers.ts';
import {
  FUSE_ENTRY_BYTES,
  SHARED_VOLUME_ERRNO,
  NEW_FILE_FLAG_OFFSET,
  decodeInodeNumbers,
  OPEN_FLAG,
  FUSE_OP,
  FUSE_OPEN_IN_BYTES,
  fileContentVersion,
  type FuseRequest,
} from './protocol.ts';
import { isRequestLogFolder, type LoggedRequest, RequestLog, type RequestSender } from './request-log.ts';

const NAMES_BYTES = 64 * 1024;
const COPY_BYTES_MAX = 16 * 1024 * 1024;
/** The value of POSIX_FADV_WILLNEED. */
const WILL_NEED = 3;
/** Flags that ask to clear S_ISUID and S_ISGID: FUSE_WRITE_KILL_SUIDGID, FUSE_OPEN_KILL_SUIDGID. */
const WRITE_KILL_SUIDGID = 4;
const OPEN_KILL_SUIDGID = 1;

const textTo = (bytes: Buffer, from: number): [text: Buffer, next: number] => {
  const end = bytes.indexOf(0, from) + 1;
  if (end === 0) throw new ErrnoError(SHARED_VOLUME_ERRNO.EINVAL);
  return [bytes.subarray(from, end), end];
};
/** Rejects ACLs, because the client kernels that check permissions would not see them. */
function refuseAcls(name: Buffer): void {
  if (name.toString('latin1').startsWith('system.posix_acl')) throw new ErrnoError(SHARED_VOLUME_ERRNO.EOPNOTSUPP);
}

export class FileServerOperations {
  readonly #libc: SharedVolumeFileSystem;
  readonly #limits: SharedVolumeLimits;
  readonly #inodes: SharedVolumeInodeTable;
  readonly #attributes: FileAttributes;
  readonly #log: RequestLog;
  readonly #names = Buffer.allocUnsafeSlow(NAMES_BYTES);

  constructor(fileSystem: SharedVolumeFileSystem, limits: SharedVolumeLimits = SHARED_VOLUME_LIMITS) {
    this.#limits = limits;
    this.#libc = fileSystem;
    this.#inodes = new SharedVolumeInodeTable(fileSystem, limits);
    this.#attributes = new FileAttributes(fileSystem);
    this.#log = new RequestLog(fileSystem, this.#inodes, this.#attributes);
  }

  retain(node: bigint, count = 1): void {
    this.#inodes.retain(node, count);
  }

  release(node: bigint, count = 1): void {
    this.#inodes.release(node, count);
  }

  /** Looks up a null-terminated name in a folder. Returns undefined if there is no such file. */
  child(folder: bigint, name: Buffer): bigint | undefined {
    try {
      return this.#inodes.nodeAt(this.#inodes.folder(folder), name);
    } catch {
      // The error is ignored here. A caller that needs more than the file's number gets it later.
      return undefined;
    }
  }

  attributes(node: bigint): Buffer {
    return this.#inodes.withNode(node, (at) => this.#attributes.answer(at)).subarray(16);
  }

  /** The free space for unprivileged programs. */
  get freeBytes(): number {
    const { bavail, bsize } = this.#libc.space();
    return Number(bavail * bsize);
  }

  /** Executes a request and returns the response body. Throws an ErrnoError. */
  answer(request: FuseRequest, isDisputed: boolean, sender: RequestSender): Buffer | Promise<Buffer> {
    this.#attributes.isDisputed = isDisputed;
    if (request.operation === FUSE_OP.WRITE) return this.#write(request, sender);
    if (!fuseOpChangesName(request.operation)) return this.#execute(request);
    const { holder, name } = nameChangedBy(request);
    if (name.length === 0) throw new ErrnoError(SHARED_VOLUME_ERRNO.EINVAL);
    if (isRequestLogFolder(holder, name)) throw new ErrnoError(SHARED_VOLUME_ERRNO.EPERM);
    let answer: Buffer | undefined;
    try {
      return this.#log.change(sender, request, () => (answer = this.#execute(request) as Buffer));
    } catch (error) {
      // The kernel sends no RELEASE after a failed open.
      if (answer !== undefined && request.operation === FUSE_OP.CREATE) this.release(answer.readBigUInt64LE(0));
      throw error;
    }
  }

  /** Returns the response body for a request that was executed before, usually by an earlier file server. */
  replay(request: FuseRequest, sender: RequestSender): Buffer | undefined {
    const logged = this.#log.find(sender, request);
    if (logged === undefined) return undefined;
    const { operation, node, body } = request;
    if (NAME_CREATING_OPCODES.has(operation)) return this.#replayCreation(operation, logged);
    if (operation !== FUSE_OP.WRITE) return EMPTY_C_PATH.subarray(1);
    const isThere = this.#readAt(node, logged.length, logged.offset).equals(body.subarray(40, 40 + logged.length));
    return isThere ? Buffer.concat([body.subarray(16, 20)], 8) : undefined;
  }

  #replayCreation(operation: number, { node, mode }: LoggedRequest): Buffer {
    const entry = Buffer.alloc(FUSE_ENTRY_BYTES);
    entry.writeBigUInt64LE(node, 0);
    entry.writeUInt32LE(mode, 40 + 60);
    try {
      this.attributes(node).copy(entry, 40);
      if (operation === FUSE_OP.CREATE) this.retain(node);
    } catch (error) {
      // The request has succeeded, even if another machine has deleted the file since.
      if (!(error instanceof ErrnoError) || error.errno !== SHARED_VOLUME_ERRNO.ESTALE) throw error;
    }
    if (operation !== FUSE_OP.CREATE) return entry;
    const opened = Buffer.alloc(16);
    opened[NEW_FILE_FLAG_OFFSET] = 1;
    return Buffer.concat([entry, opened, entry.subarray(40)]);
  }

  /** Makes the effect of a request durable. */
  commit(request: FuseRequest): Promise<void> {
    const isContent = request.operation !== FUSE_OP.CREATE && filesWrittenBy(request, [request.node]).length > 0;
    return isContent ? this.#inodes.sync(request.node, false) : this.#log.commit();
  }

  /** Forgets the requests of a machine that has unmounted the volume. */
  forgetRequests(client: string): void {
    this.#log.forget(client);
  }

  get hasSessions(): boolean {
    return this.#log.hasSessions;
  }

  noteSessions(hasSessions: boolean): string | undefined {
    return this.#log.noteSessions(hasSessions);
  }

  #execute(request: FuseRequest): Buffer | Promise<Buffer> {
    const { operation, node, body } = request;
    const libc = this.#libc;
    switch (operation) {
      case FUSE_OP.LOOKUP:
        if (isRequestLogFolder(node, textTo(body, 0)[0])) throw new ErrnoError(SHARED_VOLUME_ERRNO.ENOENT);
        return this.#entry(this.#inodes.folder(node), textTo(body, 0)[0]);
      case FUSE_OP.GETATTR:
        return this.#inodes.withNode(node, (at) => this.#attributes.answer(at));
      case FUSE_OP.SETATTR:
        return this.#inodes.withNode(node, (at) => this.#attributes.set(at, body));
      case FUSE_OP.READLINK:
        return this.#inodes.withNode(node, (at) => {
          const target = Buffer.allocUnsafe(4096);
          return target.subarray(0, libc.readlinkat(at, EMPTY_C_PATH, target, 4096n));
        });
      case FUSE_OP.SYMLINK:
      case FUSE_OP.MKNOD:
      case FUSE_OP.MKDIR:
      case FUSE_OP.CREATE:
        return this.#make(request);
      case FUSE_OP.UNLINK:
      case FUSE_OP.RMDIR:
        libc.unlinkat(this.#inodes.folder(node), textTo(body, 0)[0], operation === FUSE_OP.RMDIR ? AT_REMOVEDIR : 0);
        return EMPTY_C_PATH.subarray(1);
      case FUSE_OP.RENAME:
      case FUSE_OP.RENAME2: {
        const [from, next] = textTo(body, operation === FUSE_OP.RENAME ? 8 : 16);
        const to = textTo(body, next)[0];
        const flags = operation === FUSE_OP.RENAME ? 0 : body.readUInt32LE(8);
        // The second folder may evict the first from the cache of open folders.
        const target = this.#inodes.folder(body.readBigUInt64LE(0));
        libc.renameat2(this.#inodes.folder(node), from, target, to, flags);
        return EMPTY_C_PATH.subarray(1);
      }
      case FUSE_OP.LINK:
        return this.#inodes.withNode(body.readBigUInt64LE(0), (at) => {
          const name = textTo(body, 8)[0];
          libc.linkat(at, EMPTY_C_PATH, this.#inodes.folder(node), name, AT_EMPTY_PATH);
          return this.#entry(this.#inodes.folder(node), name);
        });
      case FUSE_OP.OPEN:
        return this.#retained(node, () =>
          this.#withContent(node, body, this.#opened(node, body.readUInt32LE(0), body.readUInt32LE(4))),
        );
      case FUSE_OP.READ:
        return this.#readAt(node, body.readUInt32LE(16), body.readBigInt64LE(8));
      case FUSE_OP.STATFS:
        return this.#freeSpace();
      case FUSE_OP.FSYNC:
      case FUSE_OP.FSYNCDIR:
        return this.#sync(node, body);
      case FUSE_OP.SYNCFS:
        return this.#syncAll();
      case FUSE_OP.READDIR:
      case FUSE_OP.READDIRPLUS:
        return this.#list(node, body, operation === FUSE_OP.READDIRPLUS);
      case FUSE_OP.BRING:
        return this.#prefetch(decodeInodeNumbers(body));
      default:
        return this.#rare(request);
    }
  }

  #rare({ operation, node, body }: FuseRequest): Buffer {
    const libc = this.#libc;
    switch (operation) {
      case FUSE_OP.SETXATTR: {
        const [name, next] = textTo(body, 8);
        refuseAcls(name);
        const size = body.readUInt32LE(0);
        const value = size === 0 ? EMPTY_C_PATH : body.subarray(next, next + size);
        return this.#inodes.withNode(node, (at) => {
          libc.setxattr(procFdPathOf(at), name, value, BigInt(size), body.readInt32LE(4));
          return EMPTY_C_PATH.subarray(1);
        });
      }
      case FUSE_OP.GETXATTR:
      case FUSE_OP.LISTXATTR:
        if (operation === FUSE_OP.GETXATTR) refuseAcls(textTo(body, 8)[0]);
        return this.#inodes.withNode(node, (at) => {
          const size = body.readUInt32LE(0);
          const value = Buffer.alloc(Math.max(8, size));
          const length =
            operation === FUSE_OP.GETXATTR
              ? libc.getxattr(procFdPathOf(at), textTo(body, 8)[0], value, BigInt(size))
              : libc.listxattr(procFdPathOf(at), value, BigInt(size));
          if (size > 0) return value.subarray(0, length);
          value.writeUInt32LE(length, 0);
          return value;
        });
      case FUSE_OP.REMOVEXATTR:
        return this.#inodes.withNode(node, (at) => {
          libc.removexattr(procFdPathOf(at), textTo(body, 0)[0]);
          return EMPTY_C_PATH.subarray(1);
        });
      case FUSE_OP.FALLOCATE:
        return this.#inodes.withData(node, (file) => {
          this.#attributes.modify(file, () =>
            libc.fallocate(file, body.readInt32LE(24), body.readBigInt64LE(8), body.readBigInt64LE(16)),
          );
          return EMPTY_C_PATH.subarray(1);
        });
      case FUSE_OP.LSEEK:
        return this.#inodes.withData(node, (file) => {
          const answer = Buffer.alloc(8);
          answer.writeBigUInt64LE(BigInt(libc.lseek(file, body.readBigInt64LE(8), body.readInt32LE(16))), 0);
          return answer;
        });
      case FUSE_OP.COPY_FILE_RANGE:
        return this.#inodes.withData(node, (from) =>
          this.#inodes.withData(body.readBigUInt64LE(16), (to) => {
            const wanted = Math.min(Number(body.readBigUInt64LE(40)), COPY_BYTES_MAX);
            const fromAt = Buffer.from(body.subarray(8, 16));
            const toAt = Buffer.from(body.subarray(32, 40));
            const answer = Buffer.alloc(8);
            answer.writeUInt32LE(
              this.#attributes.modify(to, () => libc.copy_file_range(from, fromAt, to, toAt, BigInt(wanted), 0)),
              0,
            );
            return answer;
          }),
        );
      default:
        throw new ErrnoError(SHARED_VOLUME_ERRNO.ENOSYS);
    }
  }

  // ── names ───────────────────────────────────────────────────────────────────────────────────

  #entry(folder: number, name: Buffer): Buffer {
    const entry = Buffer.alloc(FUSE_ENTRY_BYTES);
    this.#putEntry(entry, 0, folder, name);
    return entry;
  }

  #putEntry(entry: Buffer, from: number, folder: number, name: Buffer): void {
    const node = this.#inodes.nodeAt(folder, name);
    this.#attributes.putEntry(entry, from, { node, folder, name });
  }

  #make(request: FuseRequest): Buffer {
    const { operation, node, uid, gid, body } = request;
    const libc = this.#libc;
    const folder = this.#inodes.folder(node);
    const flags = operation === FUSE_OP.CREATE ? body.readUInt32LE(0) : 0;
    const { name } = nameChangedBy(request);
    const modeAt = operation === FUSE_OP.CREATE ? 4 : 0;
    const mode = operation === FUSE_OP.SYMLINK ? 0 : body.readUInt32LE(modeAt);
    let isNew = true;
    if (operation === FUSE_OP.SYMLINK) libc.symlinkat(textTo(body, name.length)[0], folder, name);
    else if (operation === FUSE_OP.MKDIR) libc.mkdirat(folder, name, mode);
    else if (operation === FUSE_OP.MKNOD) libc.mknodat(folder, name, mode, BigInt(body.readUInt32LE(4)));
    else
      try {
        libc.mknodat(folder, name, S_IFREG | (mode & 0o7777), 0n);
      } catch (error) {
        // Another machine created the file first.
        if (
          !(error instanceof ErrnoError) ||
          error.errno !== SHARED_VOLUME_ERRNO.EEXIST ||
          (flags & OPEN_FLAG.EXCL) !== 0
        )
          throw error;
        isNew = false;
      }
    if (isNew) this.#attributes.setOwner(uid, gid, folder, name);
    const entry = this.#entry(folder, name);
    if (operation !== FUSE_OP.CREATE) return entry;
    // ext4 flushes a file that was truncated to zero when it is closed, and would do so for each new file.
    const openFlags = isNew ? flags & ~OPEN_FLAG.TRUNC : flags;
    const file = entry.readBigUInt64LE(0);
    const opened = this.#retained(file, () => this.#opened(file, openFlags, body.readUInt32LE(12)));
    if (isNew) opened[NEW_FILE_FLAG_OFFSET] = 1;
    return Buffer.concat([entry, opened]);
  }

  // ── content ─────────────────────────────────────────────────────────────────────────────────

  /**
   * Runs `open` with the file retained, and releases the file if `open` throws, because the kernel sends no RELEASE
   * after a failed open.
   */
  #retained(node: bigint, open: () => Buffer): Buffer {
    this.retain(node);
    try {
      return open();
    } catch (error) {
      this.release(node);
      throw error;
    }
  }

  /**
   * Builds the response to an open. The attributes are appended, so that a machine can tell whether its cached content
   * is current.
   */
  #opened(node: bigint, flags: number, openFlags: number): Buffer {
    const descriptor = this.#inodes.descriptorOf(node);
    if ((flags & OPEN_FLAG.TRUNC) !== 0) {
      this.#attributes.modify(descriptor, () => this.#libc.truncate(procFdPathOf(descriptor), 0n));
      if ((openFlags & OPEN_KILL_SUIDGID) !== 0) this.#attributes.clearSetId(descriptor);
    }
    return Buffer.concat([Buffer.alloc(16), this.#attributes.answer(descriptor).subarray(16)]);
  }

  /**
   * Appends the content to the response when a small file is opened for reading, unless the caller already has this
   * version.
   */
  #withContent(node: bigint, body: Buffer, opened: Buffer): Buffer {
    const size = Number(opened.readBigUInt64LE(16 + 8));
    const isRead = (body.readUInt32LE(0) & (OPEN_FLAG.ACCMODE | OPEN_FLAG.TRUNC)) === 0;
    if (!isRead || size === 0 || size > this.#limits.smallFileBytes) return opened;
    if (body.toString('latin1', FUSE_OPEN_IN_BYTES) === fileContentVersion(opened.subarray(16))) return opened;
    const answer = Buffer.allocUnsafe(opened.length + size);
    opened.copy(answer);
    const content = answer.subarray(opened.length);
    const length = this.#libc.pread(this.#inodes.descriptorOf(node), content, BigInt(size), 0n);
    return answer.subarray(0, opened.length + length);
  }

  /**
   * Returns small files for a prefetch: for each its number (u64), length (u64), attributes and content. Other files
   * are skipped.
   */
  #prefetch(nodes: readonly bigint[]): Buffer {
    const found: { node: bigint; head: Buffer; size: number }[] = [];
    let bytes = 0;
    for (const node of nodes) {
      if (bytes > this.#limits.prefetchBytes) break;
      try {
        const head = Buffer.concat([Buffer.alloc(16), this.attributes(node)]);
        const size = Number(head.readBigUInt64LE(16 + 8));
        // Opening anything but a regular file may have side effects.
        if ((head.readUInt32LE(16 + 60) & S_IFMT) !== S_IFREG || size === 0 || size > this.#limits.smallFileBytes)
          continue;
        this.retain(node);
        found.push({ node, head, size });
        bytes += head.length + size;
        // Read-ahead is started for all files before any of them is read.
        this.#libc.posix_fadvise(this.#inodes.descriptorOf(node), 0n, BigInt(size), WILL_NEED);
      } catch {
        // The file was deleted, or is not a regular file.
      }
    }
    const parts = found.flatMap(({ node, head, size }) => {
      try {
        const data = this.#readAt(node, size, 0n);
        head.writeBigUInt64LE(node, 0);
        head.writeBigUInt64LE(BigInt(data.length), 8);
        return [head, data];
      } catch {
        // The error is reported when the file is opened.
        return [];
      } finally {
        this.release(node);
      }
    });
    return Buffer.concat(parts);
  }

  #readAt(node: bigint, size: number, at: bigint): Buffer {
    const data = Buffer.allocUnsafe(size);
    return this.#inodes.withData(node, (file) => data.subarray(0, this.#libc.pread(file, data, BigInt(size), at)));
  }

  #write(request: FuseRequest, sender: RequestSender): Buffer | Promise<Buffer> {
    const { node, body } = request;
    const libc = this.#libc;
    const size = body.readUInt32LE(16);
    const marks = body.readUInt32LE(20);
    const flags = body.readUInt32LE(32);
    const answer = Buffer.alloc(8);
    this.#inodes.withData(node, (file) => {
      // The calling kernel may not know the file's current length.
      const isAppend = isAppendRequest(request);
      const offset = isAppend ? this.#attributes.sizeOf(file) : body.readBigInt64LE(8);
      if ((marks & WRITE_KILL_SUIDGID) !== 0) this.#attributes.clearSetId(file);
      const write = (): number =>
        this.#attributes.modify(file, () => libc.pwrite(file, body.subarray(40, 40 + size), BigInt(size), offset));
      answer.writeUInt32LE(isAppend ? this.#log.append(sender, request, { offset, length: size }, write) : write(), 0);
      return answer;
    });
    if ((flags & OPEN_FLAG.DSYNC) === 0) return answer;
    return this.#sync(node, Buffer.alloc(16, 1)).then(() => answer);
  }

  async #sync(node: bigint, body: Buffer): Promise<Buffer> {
    await this.#inodes.sync(node, (body.readUInt32LE(8) & 1) !== 0);
    return EMPTY_C_PATH.subarray(1);
  }

  async #syncAll(): Promise<Buffer> {
    try {
      await this.#libc.syncAll();
    } catch {
      // The caller falls back to syncing each file, and so learns which one fails.
      throw new ErrnoError(SHARED_VOLUME_ERRNO.ENOSYS);
    }
    return EMPTY_C_PATH.subarray(1);
  }

  #freeSpace(): Buffer {
    const room = this.#libc.space();
    const answer = Buffer.alloc(80);
    [room.blocks, room.bfree, room.bavail, room.files, room.ffree].forEach((value, index) =>
      answer.writeBigUInt64LE(value, index * 8),
    );
    answer.writeUInt32LE(Number(room.bsize), 40);
    answer.writeUInt32LE(255, 44);
    answer.writeUInt32LE(Number(room.bsize), 48);
    return answer;
  }

  /** Lists a folder's names with their offsets, as getdents64(2) does. With `isPlus`, their attributes are included. */
  #list(node: bigint, body: Buffer, isPlus: boolean): Buffer {
    const libc = this.#libc;
    const folder = this.#inodes.folder(node);
    const answer = Buffer.alloc(Math.min(body.readUInt32LE(16), 1024 * 1024));
    let length = 0;
    let place = body.readBigInt64LE(8);
    for (;;) {
      libc.lseek(folder, place, 0);
      const filled = libc.getdents64(folder, this.#names, BigInt(isPlus ? NAMES_BYTES / 8 : NAMES_BYTES));
      if (filled === 0) return answer.subarray(0, length);
      for (let at = 0; at < filled; at += this.#names.readUInt16LE(at + 16)) {
        const name = this.#names.subarray(at + 19, this.#names.indexOf(0, at + 19) + 1);
        if (isRequestLogFolder(node, name)) {
          place = this.#names.readBigInt64LE(at + 8);
          continue;
        }
        const headBytes = isPlus ? FUSE_ENTRY_BYTES : 0;
        const next = length + headBytes + ((24 + name.length - 1 + 7) & ~7);
        if (next > answer.length) return answer.subarray(0, length);
        if (isPlus) {
          // The kernel creates no inodes for `.` and `..`.
          const isDots = name.length <= 3 && name[0] === 46 && (name.length === 2 || name[1] === 46);
          if (!isDots) this.#putEntry(answer, length, folder, name);
        }
        const entry = length + headBytes;
        this.#names.copy(answer, entry, at, at + 16);
        answer.writeUInt32LE(name.length - 1, entry + 16);
        answer.writeUInt32LE(this.#names[at + 18]!, entry + 20);
        this.#names.copy(answer, entry + 24, at + 19, at + 19 + name.length - 1);
        place = this.#names.readBigInt64LE(at + 8);
        length = next;
      }
    }
  }
}
