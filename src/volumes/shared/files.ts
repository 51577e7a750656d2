/**
 * Answers FUSE requests from a mounted file system, as its only user. It addresses files by inode number, with libc functions
 * that Node lacks. The client's kernel has checked the caller's permissions (`default_permissions`), so everything runs as
 * root, and new files are chowned to their owners.
 *
 * A file's number is its inode number with the generation in the upper bits, as in an ext4 file handle (linux/exportfs.h,
 * FILEID_INO32_GEN).
 */
import { FileError, type HomeFileSystem } from '#src/base/ports/home-file-system.ts';
import { LIMITS, type Limits } from './limits.ts';
import {
  ATTRIBUTES,
  ENTRY,
  ERRNO,
  IS_NEW_AT,
  nodesIn,
  O,
  OP,
  OPEN_BYTES,
  ROOT,
  versionIn,
  type Request,
} from './protocol.ts';

/** How long a kernel may cache a name or attributes. */
const VALID_SECONDS = 1n;
const NAMES_BYTES = 64 * 1024;
const COPY_BYTES_MAX = 16 * 1024 * 1024;
const AT_SYMLINK_NOFOLLOW = 0x100;
const AT_EMPTY_PATH = 0x1000;
const AT_REMOVEDIR = 0x200;
const STATX_ALL = 0xfff;
/** POSIX_FADV_WILLNEED. */
const WILL_NEED = 3;
const O_PATH = 0o10000000;
/** O_RDONLY with O_NONBLOCK: a FIFO of this name does not wait for its writer. */
const READ = 0o4000;
const O_RDWR = 2;
const EXT4_ROOT = 2n;
const HANDLE_BYTES = 8;
const HANDLE_TYPE = 1;
const S_IFMT = 0o170000;
const S_IFREG = 0o100000;
const S_IFDIR = 0o40000;
const S_ISUID = 0o4000;
const S_ISGID = 0o2000;
const S_IXGRP = 0o10;
/** FATTR_ of linux/fuse.h. */
const SET = {
  MODE: 1,
  UID: 2,
  GID: 4,
  SIZE: 8,
  ATIME: 16,
  MTIME: 32,
  ATIME_NOW: 128,
  MTIME_NOW: 256,
  KILL_MARKS: 2048,
} as const;
const UTIME_NOW = 0x3fffffffn;
const UTIME_OMIT = 0x3ffffffen;
const UNCHANGED = 0xffffffff;
/** Flags that ask to clear S_ISUID and S_ISGID: FUSE_WRITE_KILL_SUIDGID, FUSE_OPEN_KILL_SUIDGID. */
const WRITE_KILL_SUIDGID = 4;
const OPEN_KILL_SUIDGID = 1;
/** A file's time that is at most this far ahead of the kernel's clock was put there by `#modify`. */
const AHEAD_NS_MAX = 1_000_000n;
const SECOND_NS = 1_000_000_000n;
const EMPTY = Buffer.from('\0');

interface OpenNode {
  descriptor: number;
  count: number;
}

const textTo = (bytes: Buffer, from: number): [text: Buffer, next: number] => {
  const end = bytes.indexOf(0, from) + 1;
  if (end === 0) throw new FileError(ERRNO.EINVAL);
  return [bytes.subarray(from, end), end];
};
/** Refuses ACLs, which the kernels that check permissions do not see here. */
function refuseAcls(name: Buffer): void {
  if (name.toString('latin1').startsWith('system.posix_acl')) throw new FileError(ERRNO.EOPNOTSUPP);
}
const pathOf = (descriptor: number): Buffer => Buffer.from(`/proc/self/fd/${descriptor}\0`);

export class Files {
  readonly #libc: HomeFileSystem;
  readonly #limits: Limits;
  readonly #root: number;
  readonly #rootNode: bigint;
  readonly #open = new Map<bigint, OpenNode>();
  /** In order of last use. */
  readonly #folders = new Map<bigint, number>();
  readonly #handle = Buffer.alloc(8 + 128);
  readonly #mount = Buffer.alloc(8);
  readonly #status = Buffer.alloc(256);
  readonly #names = Buffer.allocUnsafeSlow(NAMES_BYTES);
  /** Other machines have just read the file that the present request writes. */
  #isDisputed = false;

  constructor(fileSystem: HomeFileSystem, limits: Limits = LIMITS) {
    this.#limits = limits;
    this.#libc = fileSystem;
    this.#root = fileSystem.root;
    this.#rootNode = this.#nodeAt(this.#root, Buffer.from('.\0'));
    if ((this.#rootNode & 0xffffffffn) !== EXT4_ROOT || this.#handle.readInt32LE(4) !== HANDLE_TYPE)
      throw new Error('the folder of the home is not the root of an ext4 file system');
  }

  /** Keeps the file, even if unlinked, until it is released as many times. */
  retain(node: bigint, count = 1): void {
    const known = this.#open.get(node);
    if (known !== undefined) {
      known.count += count;
      return;
    }
    const descriptor = this.#openNode(node, O_RDWR | READ);
    this.#open.set(node, { descriptor, count });
  }

  release(node: bigint, count = 1): void {
    const known = this.#open.get(node);
    if (known === undefined || (known.count -= count) > 0) return;
    this.#open.delete(node);
    this.#libc.close(known.descriptor);
  }

  /** The file with this name, which ends with a zero; undefined if there is none. */
  child(folder: bigint, name: Buffer): bigint | undefined {
    try {
      return this.#nodeAt(this.#folder(folder), name);
    } catch {
      // A caller that needs more than its number gets the error.
      return undefined;
    }
  }

  attributes(node: bigint): Buffer {
    return this.#withNode(node, (at) => this.#attributesAnswer(at)).subarray(16);
  }

  /** The free space for unprivileged programs. */
  get freeBytes(): number {
    const { bavail, bsize } = this.#libc.space();
    return Number(bavail * bsize);
  }

  /** Returns the content of the answer. Throws a FileError. */
  answer(request: Request, isDisputed = false): Buffer | Promise<Buffer> {
    this.#isDisputed = isDisputed;
    const { operation, node, body } = request;
    const libc = this.#libc;
    switch (operation) {
      case OP.LOOKUP:
        return this.#entry(this.#folder(node), textTo(body, 0)[0]);
      case OP.GETATTR:
        return this.#withNode(node, (at) => this.#attributesAnswer(at));
      case OP.SETATTR:
        return this.#withNode(node, (at) => this.#setAttributes(at, body));
      case OP.READLINK:
        return this.#withNode(node, (at) => {
          const target = Buffer.allocUnsafe(4096);
          return target.subarray(0, libc.readlinkat(at, EMPTY, target, 4096n));
        });
      case OP.SYMLINK:
      case OP.MKNOD:
      case OP.MKDIR:
      case OP.CREATE:
        return this.#make(request);
      case OP.UNLINK:
      case OP.RMDIR:
        libc.unlinkat(this.#folder(node), textTo(body, 0)[0], operation === OP.RMDIR ? AT_REMOVEDIR : 0);
        return EMPTY.subarray(1);
      case OP.RENAME:
      case OP.RENAME2: {
        const [from, next] = textTo(body, operation === OP.RENAME ? 8 : 16);
        const to = textTo(body, next)[0];
        const flags = operation === OP.RENAME ? 0 : body.readUInt32LE(8);
        // The second folder may evict the first from the cache of open folders.
        const target = this.#folder(body.readBigUInt64LE(0));
        libc.renameat2(this.#folder(node), from, target, to, flags);
        return EMPTY.subarray(1);
      }
      case OP.LINK:
        return this.#withNode(body.readBigUInt64LE(0), (at) => {
          const name = textTo(body, 8)[0];
          libc.linkat(at, EMPTY, this.#folder(node), name, AT_EMPTY_PATH);
          return this.#entry(this.#folder(node), name);
        });
      case OP.OPEN:
        return this.#retained(node, () =>
          this.#withContent(node, body, this.#opened(node, body.readUInt32LE(0), body.readUInt32LE(4))),
        );
      case OP.READ:
        return this.#readAt(node, body.readUInt32LE(16), body.readBigInt64LE(8));
      case OP.WRITE:
        return this.#write(request);
      case OP.STATFS:
        return this.#freeSpace();
      case OP.FSYNC:
      case OP.FSYNCDIR:
        return this.#sync(node, body);
      case OP.SYNCFS:
        return this.#syncAll();
      case OP.READDIR:
      case OP.READDIRPLUS:
        return this.#list(node, body, operation === OP.READDIRPLUS);
      case OP.BRING:
        return this.#prefetch(nodesIn(body));
      default:
        return this.#rare(request);
    }
  }

  #rare({ operation, node, body }: Request): Buffer {
    const libc = this.#libc;
    switch (operation) {
      case OP.SETXATTR: {
        const [name, next] = textTo(body, 8);
        refuseAcls(name);
        const size = body.readUInt32LE(0);
        const value = size === 0 ? EMPTY : body.subarray(next, next + size);
        return this.#withNode(node, (at) => {
          libc.setxattr(pathOf(at), name, value, BigInt(size), body.readInt32LE(4));
          return EMPTY.subarray(1);
        });
      }
      case OP.GETXATTR:
      case OP.LISTXATTR:
        if (operation === OP.GETXATTR) refuseAcls(textTo(body, 8)[0]);
        return this.#withNode(node, (at) => {
          const size = body.readUInt32LE(0);
          const value = Buffer.alloc(Math.max(8, size));
          const length =
            operation === OP.GETXATTR
              ? libc.getxattr(pathOf(at), textTo(body, 8)[0], value, BigInt(size))
              : libc.listxattr(pathOf(at), value, BigInt(size));
          if (size > 0) return value.subarray(0, length);
          value.writeUInt32LE(length, 0);
          return value;
        });
      case OP.REMOVEXATTR:
        return this.#withNode(node, (at) => {
          libc.removexattr(pathOf(at), textTo(body, 0)[0]);
          return EMPTY.subarray(1);
        });
      case OP.FALLOCATE:
        return this.#withData(node, (file) => {
          this.#modify(file, () =>
            libc.fallocate(file, body.readInt32LE(24), body.readBigInt64LE(8), body.readBigInt64LE(16)),
          );
          return EMPTY.subarray(1);
        });
      case OP.LSEEK:
        return this.#withData(node, (file) => {
          const answer = Buffer.alloc(8);
          answer.writeBigUInt64LE(BigInt(libc.lseek(file, body.readBigInt64LE(8), body.readInt32LE(16))), 0);
          return answer;
        });
      case OP.COPY_FILE_RANGE:
        return this.#withData(node, (from) =>
          this.#withData(body.readBigUInt64LE(16), (to) => {
            const wanted = Math.min(Number(body.readBigUInt64LE(40)), COPY_BYTES_MAX);
            const fromAt = Buffer.from(body.subarray(8, 16));
            const toAt = Buffer.from(body.subarray(32, 40));
            const answer = Buffer.alloc(8);
            answer.writeUInt32LE(
              this.#modify(to, () => libc.copy_file_range(from, fromAt, to, toAt, BigInt(wanted), 0)),
              0,
            );
            return answer;
          }),
        );
      default:
        throw new FileError(ERRNO.ENOSYS);
    }
  }

  // ── inodes ──────────────────────────────────────────────────────────────────────────────────

  #nodeAt(folder: number, name: Buffer): bigint {
    this.#handle.writeUInt32LE(this.#handle.length - 8, 0);
    this.#libc.name_to_handle_at(folder, name, this.#handle, this.#mount, 0);
    const node = this.#handle.readBigUInt64LE(8);
    return node === this.#rootNode ? ROOT : node;
  }

  #openNode(node: bigint, flags: number): number {
    this.#handle.writeUInt32LE(HANDLE_BYTES, 0);
    this.#handle.writeInt32LE(HANDLE_TYPE, 4);
    this.#handle.writeBigUInt64LE(node === ROOT ? this.#rootNode : node, 8);
    return this.#libc.open_by_handle_at(this.#root, this.#handle, flags);
  }

  #folder(node: bigint): number {
    const known = this.#folders.get(node);
    if (known !== undefined) {
      this.#folders.delete(node);
      this.#folders.set(node, known);
      return known;
    }
    const descriptor = this.#openNode(node, READ);
    this.#folders.set(node, descriptor);
    if (this.#folders.size > this.#limits.openFolders) {
      const [oldest, old] = this.#folders.entries().next().value!;
      this.#folders.delete(oldest);
      this.#libc.close(old);
    }
    return descriptor;
  }

  /** `at` is open only as a path; reading and writing need `#withData`. */
  #withNode(node: bigint, use: (at: number) => Buffer): Buffer {
    const known = this.#open.get(node)?.descriptor ?? this.#folders.get(node);
    if (known !== undefined) return use(known);
    const descriptor = this.#openNode(node, O_PATH);
    try {
      return use(descriptor);
    } finally {
      this.#libc.close(descriptor);
    }
  }

  #withData(node: bigint, use: (file: number) => Buffer): Buffer {
    const known = this.#open.get(node);
    if (known !== undefined) return use(known.descriptor);
    const descriptor = this.#openNode(node, O_RDWR | READ);
    try {
      return use(descriptor);
    } finally {
      this.#libc.close(descriptor);
    }
  }

  // ── names ───────────────────────────────────────────────────────────────────────────────────

  #entry(folder: number, name: Buffer): Buffer {
    const entry = Buffer.alloc(ENTRY);
    this.#putEntry(entry, 0, folder, name);
    return entry;
  }

  #putEntry(entry: Buffer, from: number, folder: number, name: Buffer): void {
    const node = this.#nodeAt(folder, name);
    this.#libc.statx(folder, name, AT_SYMLINK_NOFOLLOW, STATX_ALL, this.#status);
    entry.fill(0, from, from + 40);
    entry.writeBigUInt64LE(node, from);
    entry.writeBigUInt64LE(VALID_SECONDS, from + 16);
    entry.writeBigUInt64LE(VALID_SECONDS, from + 24);
    this.#putAttributes(entry, from + 40);
  }

  /** Of the last `statx`. */
  #putAttributes(to: Buffer, at: number): void {
    const status = this.#status;
    status.copy(to, at, 32, 40); // ino
    status.copy(to, at + 8, 40, 48); // size
    status.copy(to, at + 16, 48, 56); // blocks
    status.copy(to, at + 24, 64, 72); // atime
    status.copy(to, at + 32, 112, 120); // mtime
    status.copy(to, at + 40, 96, 104); // ctime
    status.copy(to, at + 48, 72, 76);
    status.copy(to, at + 52, 120, 124);
    status.copy(to, at + 56, 104, 108);
    to.writeUInt32LE(status.readUInt16LE(28), at + 60); // mode
    status.copy(to, at + 64, 16, 20); // links
    status.copy(to, at + 68, 20, 28); // owner, group
    const major = status.readUInt32LE(128);
    const minor = status.readUInt32LE(132);
    to.writeUInt32LE(((minor & 0xff) | (major << 8) | ((minor & ~0xff) << 12)) >>> 0, at + 76);
    status.copy(to, at + 80, 4, 8); // size of blocks
    to.writeUInt32LE(0, at + 84);
  }

  #attributesAnswer(at: number): Buffer {
    this.#libc.statx(at, EMPTY, AT_EMPTY_PATH, STATX_ALL, this.#status);
    const answer = Buffer.alloc(16 + ATTRIBUTES);
    answer.writeBigUInt64LE(VALID_SECONDS, 0);
    this.#putAttributes(answer, 16);
    return answer;
  }

  #make({ operation, node, uid, gid, body }: Request): Buffer {
    const libc = this.#libc;
    const folder = this.#folder(node);
    const flags = operation === OP.CREATE ? body.readUInt32LE(0) : 0;
    const headBytes = { [OP.SYMLINK]: 0, [OP.MKDIR]: 8, [OP.MKNOD]: 16, [OP.CREATE]: 16 }[operation]!;
    const [name, next] = textTo(body, headBytes);
    const modeAt = operation === OP.CREATE ? 4 : 0;
    const mode = operation === OP.SYMLINK ? 0 : body.readUInt32LE(modeAt);
    let isNew = true;
    if (operation === OP.SYMLINK) libc.symlinkat(textTo(body, next)[0], folder, name);
    else if (operation === OP.MKDIR) libc.mkdirat(folder, name, mode);
    else if (operation === OP.MKNOD) libc.mknodat(folder, name, mode, BigInt(body.readUInt32LE(4)));
    else
      try {
        libc.mknodat(folder, name, S_IFREG | (mode & 0o7777), 0n);
      } catch (error) {
        // Another machine was faster.
        if (!(error instanceof FileError) || error.errno !== ERRNO.EEXIST || (flags & O.EXCL) !== 0) throw error;
        isNew = false;
      }
    if (isNew) this.#setOwner(uid, gid, folder, name);
    const entry = this.#entry(folder, name);
    if (operation !== OP.CREATE) return entry;
    // ext4 flushes a file that was truncated to zero when it is closed, and would do so for each new file.
    const openFlags = isNew ? flags & ~O.TRUNC : flags;
    const file = entry.readBigUInt64LE(0);
    const opened = this.#retained(file, () => this.#opened(file, openFlags, body.readUInt32LE(12)));
    if (isNew) opened[IS_NEW_AT] = 1;
    return Buffer.concat([entry, opened]);
  }

  /** A folder with S_ISGID has already set the group. */
  #setOwner(uid: number, gid: number, folder: number, name: Buffer): void {
    const libc = this.#libc;
    libc.statx(folder, EMPTY, AT_EMPTY_PATH, STATX_ALL, this.#status);
    const keepsGroup = (this.#status.readUInt16LE(28) & S_ISGID) !== 0;
    if (uid === 0 && (gid === 0 || keepsGroup)) return;
    libc.statx(folder, name, AT_SYMLINK_NOFOLLOW, STATX_ALL, this.#status);
    const mode = this.#status.readUInt16LE(28);
    libc.fchownat(folder, name, uid, keepsGroup ? UNCHANGED : gid, AT_SYMLINK_NOFOLLOW);
    if ((mode & (S_ISUID | S_ISGID)) !== 0 && (mode & S_IFMT) !== S_IFDIR)
      libc.fchmodat(folder, name, mode & 0o7777, 0);
  }

  #setAttributes(at: number, body: Buffer): Buffer {
    const libc = this.#libc;
    const valid = body.readUInt32LE(0);
    const path = pathOf(at);
    if ((valid & SET.SIZE) !== 0) {
      this.#modify(at, () => libc.truncate(path, body.readBigInt64LE(16)));
      if ((valid & SET.KILL_MARKS) !== 0) this.#clearSetId(at);
    }
    if ((valid & (SET.UID | SET.GID)) !== 0) {
      const uid = (valid & SET.UID) === 0 ? UNCHANGED : body.readUInt32LE(76);
      const gid = (valid & SET.GID) === 0 ? UNCHANGED : body.readUInt32LE(80);
      libc.fchownat(at, EMPTY, uid, gid, AT_EMPTY_PATH);
    }
    if ((valid & SET.MODE) !== 0) libc.fchmodat(-1, path, body.readUInt32LE(68) & 0o7777, 0);
    if ((valid & (SET.ATIME | SET.MTIME)) !== 0) {
      const times = Buffer.alloc(32);
      [SET.ATIME, SET.MTIME].forEach((flag, index) => {
        const isNow = (valid & [SET.ATIME_NOW, SET.MTIME_NOW][index]!) !== 0;
        body.copy(times, index * 16, 32 + index * 8, 40 + index * 8);
        const part = (valid & flag) === 0 ? UTIME_OMIT : isNow ? UTIME_NOW : BigInt(body.readUInt32LE(56 + index * 4));
        times.writeBigUInt64LE(part, index * 16 + 8);
      });
      libc.utimensat(at, EMPTY, times, AT_EMPTY_PATH);
    }
    return this.#attributesAnswer(at);
  }

  // ── content ─────────────────────────────────────────────────────────────────────────────────

  /** Keeps the file open if `open` succeeds. No RELEASE follows an open that has failed. */
  #retained(node: bigint, open: () => Buffer): Buffer {
    this.retain(node);
    try {
      return open();
    } catch (error) {
      this.release(node);
      throw error;
    }
  }

  /** The attributes follow, so that a machine can tell whether its cached content is current. */
  #opened(node: bigint, flags: number, openFlags: number): Buffer {
    const { descriptor } = this.#open.get(node)!;
    if ((flags & O.TRUNC) !== 0) {
      this.#modify(descriptor, () => this.#libc.truncate(pathOf(descriptor), 0n));
      if ((openFlags & OPEN_KILL_SUIDGID) !== 0) this.#clearSetId(descriptor);
    }
    return Buffer.concat([Buffer.alloc(16), this.#attributesAnswer(descriptor).subarray(16)]);
  }

  /** Opening a small file for reading returns its content, unless the caller has this version. */
  #withContent(node: bigint, body: Buffer, opened: Buffer): Buffer {
    const size = Number(opened.readBigUInt64LE(16 + 8));
    const isRead = (body.readUInt32LE(0) & (O.ACCMODE | O.TRUNC)) === 0;
    if (!isRead || size === 0 || size > this.#limits.smallFileBytes) return opened;
    if (body.toString('latin1', OPEN_BYTES) === versionIn(opened.subarray(16))) return opened;
    const answer = Buffer.allocUnsafe(opened.length + size);
    opened.copy(answer);
    const content = answer.subarray(opened.length);
    const length = this.#libc.pread(this.#open.get(node)!.descriptor, content, BigInt(size), 0n);
    return answer.subarray(0, opened.length + length);
  }

  /** Prefetches small files: for each its number (u64), length (u64), attributes and content. Other files are skipped. */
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
        // All reads are started before the first is awaited.
        this.#libc.posix_fadvise(this.#open.get(node)!.descriptor, 0n, BigInt(size), WILL_NEED);
      } catch {
        // It was deleted, or is no file.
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

  /**
   * Makes a change of the content, and sees to it that the time of a disputed file rises. Kernels keep their pages while a file's
   * size and time are the same, and before Linux 6.13 the time moves only every few milliseconds. A program that takes a lock
   * would then read what the file was before the last holder's write.
   */
  #modify(at: number, change: () => number): number {
    if (!this.#isDisputed) return change();
    const beforeNs = this.#modifiedNs(at);
    const result = change();
    const aheadNs = beforeNs - this.#modifiedNs(at);
    if (aheadNs < 0n || aheadNs > AHEAD_NS_MAX) return result;
    const times = BigInt64Array.of(0n, UTIME_OMIT, (beforeNs + 1n) / SECOND_NS, (beforeNs + 1n) % SECOND_NS);
    this.#libc.utimensat(at, EMPTY, Buffer.from(times.buffer), AT_EMPTY_PATH);
    return result;
  }

  #modifiedNs(at: number): bigint {
    this.#libc.statx(at, EMPTY, AT_EMPTY_PATH, STATX_ALL, this.#status);
    return this.#status.readBigInt64LE(112) * SECOND_NS + BigInt(this.#status.readUInt32LE(120));
  }

  #clearSetId(at: number): void {
    this.#libc.statx(at, EMPTY, AT_EMPTY_PATH, STATX_ALL, this.#status);
    const mode = this.#status.readUInt16LE(28);
    const marks = (mode & S_ISUID) | ((mode & S_IXGRP) === 0 ? 0 : mode & S_ISGID);
    if (marks !== 0) this.#libc.fchmodat(-1, pathOf(at), mode & 0o7777 & ~marks, 0);
  }

  #readAt(node: bigint, size: number, at: bigint): Buffer {
    const data = Buffer.allocUnsafe(size);
    return this.#withData(node, (file) => data.subarray(0, this.#libc.pread(file, data, BigInt(size), at)));
  }

  #write({ node, body }: Request): Buffer | Promise<Buffer> {
    const libc = this.#libc;
    const size = body.readUInt32LE(16);
    const marks = body.readUInt32LE(20);
    const flags = body.readUInt32LE(32);
    const answer = Buffer.alloc(8);
    this.#withData(node, (file) => {
      let at = body.readBigInt64LE(8);
      // The calling kernel may not know the file's current length.
      if ((flags & O.APPEND) !== 0) {
        libc.statx(file, EMPTY, AT_EMPTY_PATH, STATX_ALL, this.#status);
        at = this.#status.readBigInt64LE(40);
      }
      if ((marks & WRITE_KILL_SUIDGID) !== 0) this.#clearSetId(file);
      answer.writeUInt32LE(
        this.#modify(file, () => libc.pwrite(file, body.subarray(40, 40 + size), BigInt(size), at)),
        0,
      );
      return answer;
    });
    if ((flags & O.DSYNC) === 0) return answer;
    return this.#sync(node, Buffer.alloc(16, 1)).then(() => answer);
  }

  async #sync(node: bigint, body: Buffer): Promise<Buffer> {
    const known = this.#open.get(node)?.descriptor;
    const descriptor = known ?? this.#openNode(node, READ);
    // It must not be closed meanwhile.
    if (known !== undefined) this.retain(node);
    try {
      await this.#libc.sync(descriptor, (body.readUInt32LE(8) & 1) !== 0);
    } finally {
      if (known === undefined) this.#libc.close(descriptor);
      else this.release(node);
    }
    return EMPTY.subarray(1);
  }

  async #syncAll(): Promise<Buffer> {
    try {
      await this.#libc.syncAll();
    } catch {
      // The caller falls back to syncing each file, and so learns which one fails.
      throw new FileError(ERRNO.ENOSYS);
    }
    return EMPTY.subarray(1);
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

  /** Names with their offsets, as from getdents64(2); with `isPlus`, also their attributes. */
  #list(node: bigint, body: Buffer, isPlus: boolean): Buffer {
    const libc = this.#libc;
    const folder = this.#folder(node);
    const answer = Buffer.alloc(Math.min(body.readUInt32LE(16), 1024 * 1024));
    let length = 0;
    let place = body.readBigInt64LE(8);
    for (;;) {
      libc.lseek(folder, place, 0);
      const filled = libc.getdents64(folder, this.#names, BigInt(isPlus ? NAMES_BYTES / 8 : NAMES_BYTES));
      if (filled === 0) return answer.subarray(0, length);
      for (let at = 0; at < filled; at += this.#names.readUInt16LE(at + 16)) {
        const name = this.#names.subarray(at + 19, this.#names.indexOf(0, at + 19) + 1);
        const headBytes = isPlus ? ENTRY : 0;
        const next = length + headBytes + ((24 + name.length - 1 + 7) & ~7);
        if (next > answer.length) return answer.subarray(0, length);
        if (isPlus) {
          // The kernel makes no inodes of `.` and `..`.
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
