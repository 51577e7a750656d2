/**
 * The simulated file system port of a file server: the descriptors and system calls of one process on a mount of
 * ext4.ts.
 */
import { assert } from '#src/base/errors.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import { ErrnoError, type FileSystemSpace, type SharedVolumeFileSystem } from '#src/base/ports/home-file-system.ts';
import { FUSE_ROOT_ID, readFuseName, SHARED_VOLUME_ERRNO } from '#src/volumes/shared/protocol.ts';
import {
  SIM_EXT4_BLOCK_BYTES,
  isFolderInode,
  isRegularFileInode,
  EMPTY_EXT4_INODE,
  INODE_TYPE_BITS,
  type Ext4Mount,
  type Ext4Inode,
} from './ext4.ts';

export const SIM_ERRNO = {
  ...SHARED_VOLUME_ERRNO,
  ENXIO: 6,
  EBADF: 9,
  ENOTDIR: 20,
  EISDIR: 21,
  ERANGE: 34,
  ENAMETOOLONG: 36,
  ENOTEMPTY: 39,
  ELOOP: 40,
  ENOTCONN: 107,
} as const;
export const RENAME_FLAGS = { NOREPLACE: 1, EXCHANGE: 2 } as const;
export const SET_ID_MODE_BITS = { SETUID: 0o4000, SETGID: 0o2000, GROUP_RUNS: 0o10 } as const;
/** The description of the timestamp adjustment by which a file server gives two writes different modification times. */
export const MTIME_BUMP_DESCRIPTION = 'nudge the time';
export const SEEK_HOLE = 4;
/** FALLOC_FL_PUNCH_HOLE with FALLOC_FL_KEEP_SIZE. */
export const FALLOCATE_PUNCH_HOLE = 3;
const O_PATH = 0o10000000;
const O_RDWR = 2;
const AT_REMOVEDIR = 0x200;
const UNCHANGED = 0xffffffff;
const UTIME_NOW = 0x3fffffff;
const UTIME_OMIT = 0x3ffffffe;
const EXT4_ROOT = 2n;
const NAME_BYTES_MAX = 255;
/** The offsets of `.` and `..` come before those of all names. */
const DOTS = 2;
const SYNC_MS = [0.3, 0.3, 2, 2, 30, 400];
const RETRY_MS = 500;

/** Formats a file's id for the descriptions of changes. */
export const simFileLabel = (node: bigint): string => `#${node >> 32n}`;
/**
 * Formats a block for the descriptions of changes. Programs fill each block with their operation's number and the
 * block's index.
 */
export const simBlockLabel = (data: Buffer, at: number): string =>
  `${data.readUInt32LE(at)}.${data.readUInt32LE(at + 4)}`;

/** Creates an ErrnoError without a stack trace, because these errors are thrown often. */
export function createSimFileError(errno: number): ErrnoError {
  return Object.assign(Object.create(ErrnoError.prototype) as ErrnoError, { errno, message: `errno ${errno}` });
}

function refuseIf(isRefused: boolean, errno: number): void {
  if (isRefused) throw createSimFileError(errno);
}

export class SimSystemCalls implements SharedVolumeFileSystem {
  readonly root: number;
  readonly #mount: Ext4Mount;
  readonly #clock: Pick<Clock, 'after'>;
  readonly #descriptors = new Map<number, { node: bigint; flags: number; place: number }>();

  constructor(mount: Ext4Mount, clock: Pick<Clock, 'after'>) {
    this.#mount = mount;
    this.#clock = clock;
    this.root = this.#open(FUSE_ROOT_ID, 0);
  }

  /** Closes all descriptors, as when the process exits. */
  closeAll(): void {
    for (const descriptor of this.#descriptors.keys()) this.close(descriptor);
  }

  // ── descriptors ─────────────────────────────────────────────────────────────────────────────

  /** Allocates the lowest free descriptor, so that a descriptor used after its close refers to another file. */
  #open(node: bigint, flags: number): number {
    let descriptor = 3;
    while (this.#descriptors.has(descriptor)) descriptor += 1;
    this.#descriptors.set(descriptor, { node, flags, place: 0 });
    this.#mount.retain(node);
    return descriptor;
  }

  #opened(descriptor: number): { node: bigint; flags: number; place: number } {
    const opened = this.#descriptors.get(descriptor);
    assert(opened !== undefined, 'the home uses the descriptor %, which is not open', descriptor);
    return opened;
  }

  close(descriptor: number): void {
    this.#mount.release(this.#opened(descriptor).node);
    this.#descriptors.delete(descriptor);
  }

  open_by_handle_at(_mount: number, handle: Buffer, flags: number): number {
    refuseIf(handle.readUInt32LE(0) !== 8 || handle.readInt32LE(4) !== 1, SIM_ERRNO.ESTALE);
    const number = handle.readBigUInt64LE(8);
    const node = number === EXT4_ROOT ? FUSE_ROOT_ID : number;
    const inode = this.#mount.inodes.get(node);
    if (inode === undefined || number === FUSE_ROOT_ID) throw createSimFileError(SIM_ERRNO.ESTALE);
    if ((flags & O_PATH) === 0) {
      refuseIf((inode.mode & INODE_TYPE_BITS.MASK) === INODE_TYPE_BITS.LINK, SIM_ERRNO.ELOOP);
      refuseIf(isFolderInode(inode) && (flags & O_RDWR) !== 0, SIM_ERRNO.EISDIR);
      refuseIf(this.#mount.hasFailed && (flags & O_RDWR) !== 0, SIM_ERRNO.EROFS);
    }
    return this.#open(node, flags);
  }

  name_to_handle_at(folder: number, name: Buffer, handle: Buffer): number {
    refuseIf(handle.readUInt32LE(0) < 8, SIM_ERRNO.EINVAL);
    const node = this.#resolve(folder, name);
    handle.writeUInt32LE(8, 0);
    handle.writeInt32LE(1, 4);
    handle.writeBigUInt64LE(node === FUSE_ROOT_ID ? EXT4_ROOT : node, 8);
    return 0;
  }

  #resolve(folder: number, bytes: Buffer): bigint {
    const name = readFuseName(bytes);
    if (name.startsWith('/proc/self/fd/')) return this.#opened(Number(name.slice(14))).node;
    if (name === '' || name === '.') return this.#opened(folder).node;
    const node = this.#child(this.#opened(folder).node, name);
    if (node === undefined) throw createSimFileError(SIM_ERRNO.ENOENT);
    return node;
  }

  #child(folder: bigint, name: string): bigint | undefined {
    const inode = this.#inode(folder);
    refuseIf(!isFolderInode(inode), SIM_ERRNO.ENOTDIR);
    refuseIf(inode.links === 0, SIM_ERRNO.ENOENT);
    refuseIf(name.length > NAME_BYTES_MAX, SIM_ERRNO.ENAMETOOLONG);
    return inode.names.get(name)?.node;
  }

  #inode(node: bigint): Ext4Inode {
    return this.#mount.inodes.get(node)!;
  }

  #update(node: bigint, changes: Partial<Ext4Inode>): void {
    const nowNs = this.#mount.volume.timeNs();
    const isModified = changes.data !== undefined || changes.names !== undefined;
    const inode = this.#inode(node);
    const modifiedNs = isModified ? nowNs : inode.modifiedNs;
    this.#mount.set(node, { ...inode, modifiedNs, changedNs: nowNs, ...changes });
  }

  // ── the disk ────────────────────────────────────────────────────────────────────────────────

  #useDisk(): void {
    const { errorChance, prng } = this.#mount.volume;
    refuseIf(errorChance > 0 && prng.chance(errorChance), SIM_ERRNO.EIO);
  }

  /** ext4 turns read-only when its journal cannot be written. */
  #writeDisk(): void {
    refuseIf(this.#mount.hasFailed, SIM_ERRNO.EROFS);
    this.#useDisk();
  }

  get #freeBytes(): number {
    return Math.max(0, this.#mount.volume.capacityBytes - this.#mount.usedBytes);
  }

  space(): FileSystemSpace {
    const free = BigInt(Math.floor(this.#freeBytes / SIM_EXT4_BLOCK_BYTES));
    const blocks = BigInt(this.#mount.volume.capacityBytes / SIM_EXT4_BLOCK_BYTES);
    return { bsize: BigInt(SIM_EXT4_BLOCK_BYTES), blocks, bfree: free, bavail: free, files: 1000n, ffree: 900n };
  }

  async sync(descriptor: number): Promise<void> {
    const opened = this.#opened(descriptor);
    refuseIf((opened.flags & O_PATH) !== 0, SIM_ERRNO.EBADF);
    await this.#sync((node) => node === opened.node);
    assert(this.#descriptors.get(descriptor) === opened, 'the descriptor % was closed during its sync', descriptor);
  }

  syncAll(): Promise<void> {
    return this.#sync(() => true);
  }

  #sync(hasContent: (node: bigint) => boolean): Promise<void> {
    const mount = this.#mount;
    const { prng } = mount.volume;
    const complete = mount.beginSync(hasContent);
    return new Promise((resolve, reject) => {
      const end = (): void => {
        if (mount.isCutOff() && !mount.hasFailed) this.#clock.after(RETRY_MS, end);
        else if (!mount.canSync || prng.chance(mount.volume.errorChance)) reject(createSimFileError(SIM_ERRNO.EIO));
        else resolve(complete());
      };
      this.#clock.after(SYNC_MS[prng.below(SYNC_MS.length)]!, end);
    });
  }

  // ── names ───────────────────────────────────────────────────────────────────────────────────

  #setName(folder: bigint, name: string, node: bigint | undefined): void {
    const names = new Map(this.#inode(folder).names);
    names.delete(name);
    if (node !== undefined) names.set(name, { node, place: DOTS + this.#mount.volume.next() });
    this.#update(folder, { names });
  }

  #addLinks(node: bigint, count: number): void {
    const inode = this.#inode(node);
    this.#update(node, { links: isFolderInode(inode) ? 0 : inode.links + count });
  }

  #make(descriptor: number, bytes: Buffer, mode: number, data = EMPTY_EXT4_INODE.data): number {
    const folder = this.#opened(descriptor).node;
    const name = readFuseName(bytes);
    refuseIf(this.#child(folder, name) !== undefined, SIM_ERRNO.EEXIST);
    this.#writeDisk();
    refuseIf(this.#freeBytes === 0, SIM_ERRNO.ENOSPC);
    const parent = this.#inode(folder);
    const inherited = parent.mode & SET_ID_MODE_BITS.SETGID;
    const node = this.#mount.newNode();
    const nowNs = this.#mount.volume.timeNs();
    this.#mount.set(node, {
      ...EMPTY_EXT4_INODE,
      mode: (mode & INODE_TYPE_BITS.MASK) === INODE_TYPE_BITS.FOLDER ? mode | inherited : mode,
      gid: inherited === 0 ? 0 : parent.gid,
      data,
      modifiedNs: nowNs,
      changedNs: nowNs,
    });
    this.#setName(folder, name, node);
    this.#mount.note(
      folder,
      false,
      `make ${simFileLabel(folder)}/${name} ${mode.toString(8)} ${data.toString('latin1')}`,
    );
    return 0;
  }

  mkdirat(folder: number, name: Buffer, mode: number): number {
    return this.#make(folder, name, INODE_TYPE_BITS.FOLDER | (mode & 0o1777));
  }

  mknodat(folder: number, name: Buffer, mode: number): number {
    return this.#make(folder, name, mode);
  }

  symlinkat(target: Buffer, folder: number, name: Buffer): number {
    return this.#make(folder, name, INODE_TYPE_BITS.LINK | 0o777, Buffer.from(readFuseName(target), 'latin1'));
  }

  readlinkat(link: number, _empty: Buffer, target: Buffer): number {
    const inode = this.#inode(this.#opened(link).node);
    refuseIf((inode.mode & INODE_TYPE_BITS.MASK) !== INODE_TYPE_BITS.LINK, SIM_ERRNO.ENOENT);
    return inode.data.copy(target);
  }

  #checkRemoval(node: bigint, asFolder: boolean): void {
    const inode = this.#inode(node);
    refuseIf(isFolderInode(inode) !== asFolder, asFolder ? SIM_ERRNO.ENOTDIR : SIM_ERRNO.EISDIR);
    refuseIf(inode.names.size > 0, SIM_ERRNO.ENOTEMPTY);
  }

  unlinkat(descriptor: number, name: Buffer, flags: number): number {
    const folder = this.#opened(descriptor).node;
    const node = this.#resolve(descriptor, name);
    this.#checkRemoval(node, flags === AT_REMOVEDIR);
    this.#writeDisk();
    this.#setName(folder, readFuseName(name), undefined);
    this.#addLinks(node, -1);
    this.#mount.note(folder, false, `remove ${simFileLabel(folder)}/${readFuseName(name)}`);
    return 0;
  }

  renameat2(descriptor: number, name: Buffer, toDescriptor: number, toName: Buffer, flags: number): number {
    const folder = this.#opened(descriptor).node;
    const to = this.#opened(toDescriptor).node;
    const node = this.#resolve(descriptor, name);
    const other = this.#child(to, readFuseName(toName));
    refuseIf(flags === RENAME_FLAGS.NOREPLACE && other !== undefined, SIM_ERRNO.EEXIST);
    refuseIf(flags === RENAME_FLAGS.EXCHANGE && other === undefined, SIM_ERRNO.ENOENT);
    const replaced = flags === RENAME_FLAGS.EXCHANGE || other === node ? undefined : other;
    if (replaced !== undefined) this.#checkRemoval(replaced, isFolderInode(this.#inode(node)));
    this.#writeDisk();
    // Renaming between two names of the same file leaves both in place.
    if (other !== node) {
      this.#setName(folder, readFuseName(name), flags === RENAME_FLAGS.EXCHANGE ? other : undefined);
      this.#setName(to, readFuseName(toName), node);
      this.#update(node, {});
      if (replaced !== undefined) this.#addLinks(replaced, -1);
      else if (other !== undefined) this.#update(other, {});
    }
    const form = `rename ${simFileLabel(folder)}/${readFuseName(name)} ${simFileLabel(to)}/${readFuseName(toName)} ${flags}`;
    this.#mount.note(folder, false, form);
    return 0;
  }

  linkat(file: number, _empty: Buffer, descriptor: number, name: Buffer): number {
    const folder = this.#opened(descriptor).node;
    const { node } = this.#opened(file);
    refuseIf(this.#child(folder, readFuseName(name)) !== undefined, SIM_ERRNO.EEXIST);
    refuseIf(isFolderInode(this.#inode(node)), SIM_ERRNO.EPERM);
    refuseIf(this.#inode(node).links === 0, SIM_ERRNO.ENOENT);
    this.#writeDisk();
    this.#addLinks(node, 1);
    this.#setName(folder, readFuseName(name), node);
    this.#mount.note(folder, false, `link ${simFileLabel(node)} ${simFileLabel(folder)}/${readFuseName(name)}`);
    return 0;
  }

  getdents64(descriptor: number, entries: Buffer, bytesMax: bigint): number {
    const opened = this.#opened(descriptor);
    this.#child(opened.node, '');
    const dots = ['.', '..'].map((name, index) => [name, { node: opened.node, place: index + 1 }] as const);
    let length = 0;
    for (const [name, { node, place }] of [...dots, ...this.#inode(opened.node).names]) {
      if (place <= opened.place) continue;
      const bytes = (19 + name.length + 1 + 7) & ~7;
      if (length + bytes > bytesMax) break;
      entries.writeBigUInt64LE(node & 0xffffffffn, length);
      entries.writeBigInt64LE(BigInt(place), length + 8);
      entries.writeUInt16LE(bytes, length + 16);
      entries[length + 18] = this.#inode(node).mode >> 12;
      entries.write(`${name}\0`, length + 19, 'latin1');
      length += bytes;
      opened.place = place;
    }
    return length;
  }

  // ── attributes ──────────────────────────────────────────────────────────────────────────────

  statx(folder: number, name: Buffer, _flags: number, _mask: number, status: Buffer): number {
    const node = this.#resolve(folder, name);
    const { mode, uid, gid, links, data, accessedNs, modifiedNs, changedNs } = this.#inode(node);
    const putTime = (ns: number, at: number): void => {
      status.writeUInt32LE(Math.floor(ns / 1e9), at);
      status.writeUInt32LE(ns % 1e9, at + 8);
    };
    status.fill(0);
    status.writeUInt32LE(SIM_EXT4_BLOCK_BYTES, 4);
    status.writeUInt32LE(links, 16);
    status.writeUInt32LE(uid, 20);
    status.writeUInt32LE(gid, 24);
    status.writeUInt16LE(mode, 28);
    status.writeUInt32LE(Number(node & 0xffffffffn), 32);
    status.writeUInt32LE(data.length, 40);
    status.writeUInt32LE(Math.ceil(data.length / 512), 48);
    putTime(accessedNs, 64);
    putTime(changedNs, 96);
    putTime(modifiedNs, 112);
    return 0;
  }

  /** Changing the owner clears the setuid and setgid bits, even when root does it. */
  fchownat(folder: number, name: Buffer, uid: number, gid: number): number {
    const node = this.#resolve(folder, name);
    const inode = this.#inode(node);
    refuseIf(this.#mount.hasFailed, SIM_ERRNO.EROFS);
    this.#update(node, {
      uid: uid === UNCHANGED ? inode.uid : uid,
      gid: gid === UNCHANGED ? inode.gid : gid,
      mode: isFolderInode(inode) ? inode.mode : withoutSetIdModeBits(inode.mode),
    });
    this.#mount.note(node, false, `chown ${simFileLabel(node)} ${uid | 0} ${gid | 0}`, 'chown');
    return 0;
  }

  fchmodat(folder: number, name: Buffer, mode: number): number {
    const node = this.#resolve(folder, name);
    const before = this.#inode(node).mode;
    refuseIf(this.#mount.hasFailed, SIM_ERRNO.EROFS);
    const after = (before & INODE_TYPE_BITS.MASK) | mode;
    this.#update(node, { mode: after });
    const isCleared = after === withoutSetIdModeBits(before);
    this.#mount.note(
      node,
      false,
      `chmod ${simFileLabel(node)} ${mode.toString(8)}`,
      'chmod',
      isCleared ? 'clear set-id' : '',
    );
    return 0;
  }

  utimensat(file: number, _empty: Buffer, times: Buffer): number {
    const { node } = this.#opened(file);
    const inode = this.#inode(node);
    refuseIf(this.#mount.hasFailed, SIM_ERRNO.EROFS);
    const timeAt = (at: number, beforeNs: number): [ns: number, form: string] => {
      const part = times.readUInt32LE(at + 8);
      if (part === UTIME_OMIT) return [beforeNs, 'same'];
      if (part === UTIME_NOW) return [this.#mount.volume.timeNs(), 'now'];
      const ns = times.readUInt32LE(at) * 1e9 + part;
      return [ns, String(ns)];
    };
    const [accessedNs, accessed] = timeAt(0, inode.accessedNs);
    const [modifiedNs, modified] = timeAt(16, inode.modifiedNs);
    this.#update(node, { accessedNs, modifiedNs });
    const isNudge = accessed === 'same' && modifiedNs > inode.modifiedNs && modifiedNs < inode.modifiedNs + 1e5;
    this.#mount.note(
      node,
      false,
      `times ${simFileLabel(node)} ${accessed} ${modified}`,
      isNudge ? MTIME_BUMP_DESCRIPTION : '',
    );
    return 0;
  }

  setxattr(path: Buffer, name: Buffer, value: Buffer, bytes: bigint): number {
    const node = this.#resolve(-1, path);
    const text = value.toString('latin1', 0, Number(bytes));
    this.#writeDisk();
    this.#update(node, { extended: new Map(this.#inode(node).extended).set(readFuseName(name), text) });
    this.#mount.note(node, false, `setxattr ${simFileLabel(node)} ${readFuseName(name)} ${text}`);
    return 0;
  }

  getxattr(path: Buffer, name: Buffer, value: Buffer, bytesMax: bigint): number {
    const text = this.#inode(this.#resolve(-1, path)).extended.get(readFuseName(name));
    if (text === undefined) throw createSimFileError(SIM_ERRNO.ENODATA);
    return fill(value, bytesMax, text);
  }

  listxattr(path: Buffer, names: Buffer, bytesMax: bigint): number {
    const { extended } = this.#inode(this.#resolve(-1, path));
    return fill(names, bytesMax, [...extended.keys()].map((name) => `${name}\0`).join(''));
  }

  removexattr(path: Buffer, name: Buffer): number {
    const node = this.#resolve(-1, path);
    const extended = new Map(this.#inode(node).extended);
    refuseIf(!extended.delete(readFuseName(name)), SIM_ERRNO.ENODATA);
    this.#writeDisk();
    this.#update(node, { extended });
    this.#mount.note(node, false, `removexattr ${simFileLabel(node)} ${readFuseName(name)}`);
    return 0;
  }

  // ── content ─────────────────────────────────────────────────────────────────────────────────

  #file(descriptor: number, { writes }: { writes: boolean }): { node: bigint; data: Buffer } {
    const { node, flags } = this.#opened(descriptor);
    refuseIf((flags & O_PATH) !== 0 || (writes && (flags & O_RDWR) === 0), SIM_ERRNO.EBADF);
    const inode = this.#inode(node);
    refuseIf(!isRegularFileInode(inode), SIM_ERRNO.EISDIR);
    if (writes) this.#writeDisk();
    return { node, data: inode.data };
  }

  pread(file: number, into: Buffer, bytes: bigint, offset: bigint): number {
    const { data } = this.#file(file, { writes: false });
    this.#useDisk();
    return data.subarray(Number(offset), Number(offset + bytes)).copy(into);
  }

  /** Writes as many whole blocks as there is space for. */
  #put(node: bigint, bytes: Buffer, at: number): number {
    const before = this.#inode(node).data;
    const room = before.length + this.#freeBytes - at;
    const length = bytes.length <= room ? bytes.length : room - (room % SIM_EXT4_BLOCK_BYTES);
    refuseIf(length <= 0, SIM_ERRNO.ENOSPC);
    const data = resized(before, Math.max(before.length, at + length));
    bytes.copy(data, at, 0, length);
    this.#update(node, { data });
    return length;
  }

  pwrite(file: number, from: Buffer, bytes: bigint, offset: bigint): number {
    const { node, data } = this.#file(file, { writes: true });
    const at = Number(offset);
    const length = this.#put(node, from.subarray(0, Number(bytes)), at);
    const label = simFileLabel(node);
    for (let done = 0; done + SIM_EXT4_BLOCK_BYTES <= length; done += SIM_EXT4_BLOCK_BYTES) {
      const block = simBlockLabel(from, done);
      const append = at === data.length ? `append ${label} ${block}` : '';
      this.#mount.note(node, true, `write ${label} ${(at + done) / SIM_EXT4_BLOCK_BYTES} ${block}`, append);
    }
    return length;
  }

  truncate(path: Buffer, bytes: bigint): number {
    const node = this.#resolve(-1, path);
    refuseIf(isFolderInode(this.#inode(node)), SIM_ERRNO.EISDIR);
    this.#writeDisk();
    this.#update(node, { data: resized(this.#inode(node).data, Number(bytes)) });
    this.#mount.note(node, true, `truncate ${simFileLabel(node)} ${bytes}`, `truncate to ${bytes}`);
    return 0;
  }

  fallocate(file: number, mode: number, offset: bigint, bytes: bigint): number {
    const { node, data: before } = this.#file(file, { writes: true });
    const end = Number(offset + bytes);
    const data = resized(before, mode === FALLOCATE_PUNCH_HOLE ? before.length : Math.max(before.length, end));
    refuseIf(data.length - before.length > this.#freeBytes, SIM_ERRNO.ENOSPC);
    if (mode === FALLOCATE_PUNCH_HOLE) data.subarray(Number(offset), end).fill(0);
    this.#update(node, { data });
    this.#mount.note(node, true, `fallocate ${simFileLabel(node)} ${mode} ${offset} ${bytes}`);
    return 0;
  }

  copy_file_range(from: number, fromOffset: Buffer, to: number, toOffset: Buffer, bytes: bigint): number {
    const source = this.#file(from, { writes: false });
    const { node } = this.#file(to, { writes: true });
    const fromAt = fromOffset.readUInt32LE(0);
    const toAt = toOffset.readUInt32LE(0);
    const part = source.data.subarray(fromAt, fromAt + Number(bytes));
    if (part.length === 0) return 0;
    const length = this.#put(node, part, toAt);
    this.#mount.note(node, true, `copy ${simFileLabel(source.node)} ${fromAt} ${simFileLabel(node)} ${toAt} ${bytes}`);
    return length;
  }

  /** Simulated files have no holes except the implicit one at their end, which lseek(2) allows. */
  lseek(descriptor: number, offset: bigint, whence: number): number {
    const opened = this.#opened(descriptor);
    if (whence === 0) return (opened.place = Number(offset));
    const { data } = this.#file(descriptor, { writes: false });
    refuseIf(offset >= data.length, SIM_ERRNO.ENXIO);
    return whence === SEEK_HOLE ? data.length : Number(offset);
  }

  posix_fadvise(): number {
    return 0;
  }
}

export const withoutSetIdModeBits = (mode: number): number =>
  mode & ~SET_ID_MODE_BITS.SETUID & ~((mode & SET_ID_MODE_BITS.GROUP_RUNS) === 0 ? 0 : SET_ID_MODE_BITS.SETGID);

function resized(data: Buffer, length: number): Buffer {
  const copy = Buffer.allocUnsafe(length);
  return copy.fill(0, data.copy(copy));
}

/** Copies a text into a result buffer. With a limit of 0, only its length is returned. */
function fill(into: Buffer, bytesMax: bigint, text: string): number {
  if (bytesMax === 0n) return text.length;
  refuseIf(text.length > bytesMax, SIM_ERRNO.ERANGE);
  return into.write(text, 'latin1');
}
