/**
 * A simulated process on a shared volume. Each of its system calls goes through its node's kernel and is reported to
 * the checkers.
 */
import { FILE_OFFSET_MAX, FUSE_LOCK_TYPE, FUSE_OP, FUSE_ROOT_ID, OPEN_FLAG } from '#src/volumes/shared/protocol.ts';
import type { SimWorld } from '#src/sim/clock.ts';
import type { SharedVolumeCallChecker } from './call-checker.ts';
import type { RecordedSyscall, SharedMountClient, SyscallIntent } from './calls.ts';
import { SIM_EXT4_BLOCK_BYTES, INODE_TYPE_BITS, isLostChange, type Ext4Inode } from './ext4.ts';
import {
  errnoOfSimError,
  encodeFuseStruct,
  type SimFolderEntry,
  type SimFuseOpenFile,
  type SimDentry,
  type SimFuseKernel,
} from './kernel.ts';
import { LOCKABLE_BYTE_COUNT, type SharedVolumeLockChecker, type SimLockRequest } from './lock-checker.ts';
import type { SharedVolumeReadChecker } from './read-checker.ts';
import { RENAME_FLAGS, SEEK_HOLE, SET_ID_MODE_BITS, SIM_ERRNO, simFileLabel } from './system-calls.ts';

/** The FATTR_ flags of linux/fuse.h. */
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
};
const NAME_ERRORS = [SIM_ERRNO.ENOENT, SIM_ERRNO.EEXIST, SIM_ERRNO.ENOTEMPTY];
const LOCK_ERRORS = [SIM_ERRNO.EAGAIN, SIM_ERRNO.EINTR, SIM_ERRNO.EDEADLK];
/** The maximum number of requests for one listing. A listing that needs more is considered endless. */
const LIST_PARTS_MAX = 200;

export interface SharedVolumeCheckers {
  world: SimWorld;
  calls: SharedVolumeCallChecker;
  reads: SharedVolumeReadChecker;
  locks: SharedVolumeLockChecker;
}

export interface SimFileDescriptor extends SimFuseOpenFile {
  readonly openedMs: number;
  /** The time at which the file was opened or last locked. */
  freshMs: number;
}

export interface SimLockOptions extends Pick<SimLockRequest, 'first' | 'last' | 'isExclusive'> {
  /** The kind of lock; `ofd` means F_OFD_SETLK. */
  kind: 'flock' | 'fcntl' | 'ofd';
}

const nameOf = ({ folder, name }: SimDentry): string => `${simFileLabel(folder)}/${name}`;

/** A simulated process. Each method rejects with the errno of its system call. */
export class SimSharedVolumeApplication {
  readonly client: SharedMountClient;
  readonly descriptors: SimFileDescriptor[] = [];
  readonly #kernel: SimFuseKernel;
  readonly #checkers: SharedVolumeCheckers;
  /** The process id. Programs on different nodes deliberately have the same ids. */
  readonly #pid: number;
  readonly #uid: number;

  constructor(client: SharedMountClient, checkers: SharedVolumeCheckers, { pid, uid }: { pid: number; uid: number }) {
    this.client = client;
    this.#kernel = client.kernel;
    this.#checkers = checkers;
    this.#pid = pid;
    this.#uid = uid;
  }

  async #call<T>(intent: SyscallIntent, work: (call: RecordedSyscall) => Promise<T>): Promise<T> {
    const { calls } = this.#checkers;
    const call = calls.begin(this.client, this.#uid, intent);
    try {
      const result = await work(call);
      calls.end(call, 0);
      return result;
    } catch (error) {
      const errno = errnoOfSimError(error);
      if (errno !== undefined) calls.end(call, errno);
      throw error;
    }
  }

  // ── names ───────────────────────────────────────────────────────────────────────────────────

  lookup(folder: bigint, name: string): Promise<SimDentry> {
    return this.#call(
      { what: `lookup of ${simFileLabel(folder)}/${name.slice(0, 9)}`, errors: [SIM_ERRNO.ENAMETOOLONG] },
      async (call) => {
        await this.#kernel.stat(folder, call);
        const node = await this.#kernel.lookup(folder, name, call);
        this.#checkers.reads.lookedUp(call, folder, name, node);
        return { folder, name, node };
      },
    );
  }

  make(place: SimDentry, type: number, permissions: number): Promise<unknown> {
    const target = type === INODE_TYPE_BITS.LINK ? `to-${this.#checkers.calls.nextId}` : '';
    const mode = type | permissions;
    const must = [`make ${nameOf(place)} ${mode.toString(8)} ${target}`];
    const intent = { what: must[0]!, must, may: ['chown'], changes: [place.folder], errors: NAME_ERRORS };
    return this.#call(intent, async (call) => {
      const node = await (type === INODE_TYPE_BITS.LINK
        ? this.#kernel.make(FUSE_OP.SYMLINK, place, encodeFuseStruct(place.name, target), call)
        : type === INODE_TYPE_BITS.FOLDER
          ? this.#kernel.make(FUSE_OP.MKDIR, place, encodeFuseStruct(mode, 0, place.name), call)
          : this.#kernel.make(FUSE_OP.MKNOD, place, encodeFuseStruct(mode, 0, 0, 0, place.name), call));
      this.#checkOwner(call, { ...place, node }, mode);
    });
  }

  /** Checks that a new file belongs to its creator, but inherits the group of a folder with S_ISGID. */
  #checkOwner(call: RecordedSyscall, { folder, node }: SimDentry, mode: number): void {
    const made = call.effects.findLast(({ form, change }) => form.startsWith('make') && !isLostChange(change))?.change;
    // The creation may be lost with a file server that still runs, and the next one may have an older file of that name.
    if (made === undefined) return;
    // All states from the moment of the creation on are considered, because other requests may have been executed at
    // that same moment.
    const statesOf = (file: bigint): Ext4Inode[] =>
      made.mount.volume.mounts.flatMap((mount) =>
        mount.statesSince(file, made.atMs - 0.001).flatMap((inode) => inode ?? []),
      );
    const fits = (inode: Ext4Inode, parent: Ext4Inode): boolean => {
      const inherited = parent.mode & SET_ID_MODE_BITS.SETGID;
      const expected = (mode & INODE_TYPE_BITS.MASK) === INODE_TYPE_BITS.FOLDER ? mode | inherited : mode;
      return (
        inode.uid === call.uid && inode.gid === (inherited === 0 ? call.id : parent.gid) && inode.mode === expected
      );
    };
    if (!statesOf(node!).some((inode) => statesOf(folder).some((parent) => fits(inode, parent))))
      call.must = [...call.must, `the owner ${call.uid} and the mode ${mode.toString(8)}`];
  }

  link(node: bigint, place: SimDentry): Promise<unknown> {
    const what = `link ${simFileLabel(node)} ${nameOf(place)}`;
    const intent = { what, must: [what], changes: [place.folder], errors: NAME_ERRORS };
    return this.#call(intent, (call) =>
      this.#kernel.make(FUSE_OP.LINK, place, encodeFuseStruct(node, place.name), call),
    );
  }

  remove(place: SimDentry, operation: typeof FUSE_OP.UNLINK | typeof FUSE_OP.RMDIR): Promise<void> {
    const what = `remove ${nameOf(place)}`;
    const intent = { what, must: [what], changes: [place.folder], errors: NAME_ERRORS };
    return this.#call(intent, (call) => this.#kernel.unname(operation, [place], encodeFuseStruct(place.name), call));
  }

  rename(from: SimDentry, to: SimDentry, flags: number): Promise<void> {
    const what = `rename ${nameOf(from)} ${nameOf(to)} ${flags}`;
    const errors = flags === RENAME_FLAGS.NOREPLACE ? NAME_ERRORS : [SIM_ERRNO.ENOENT, SIM_ERRNO.ENOTEMPTY];
    const body = encodeFuseStruct(to.folder, ...(flags === 0 ? [] : [flags, 0]), from.name, to.name);
    return this.#call({ what, must: [what], changes: [from.folder, to.folder], errors }, (call) =>
      this.#kernel.unname(flags === 0 ? FUSE_OP.RENAME : FUSE_OP.RENAME2, [from, to], body, call),
    );
  }

  list(folder: bigint, how: { bytes: number; isPlus: boolean }): Promise<string[]> {
    return this.#call({ what: `listing of ${simFileLabel(folder)}`, errors: [SIM_ERRNO.ENOENT] }, async (call) => {
      const listing: SimFolderEntry[] = [];
      for (let parts = 0; parts < LIST_PARTS_MAX; parts += 1) {
        const part = await this.#kernel.list(folder, { ...how, from: listing.at(-1)?.next ?? 0n }, call);
        if (part.length === 0) break;
        listing.push(...part);
      }
      this.#checkers.reads.listed(call, folder, listing);
      return listing.map(({ name }) => name);
    });
  }

  readLink(node: bigint): Promise<void> {
    return this.#call({ what: `readlink of ${simFileLabel(node)}` }, async (call) => {
      const target = await this.#kernel.ask(FUSE_OP.READLINK, node, encodeFuseStruct(), call);
      this.#checkers.reads.saw(call, node, `the target ${target.toString()}`, ({ data }) => data.equals(target));
    });
  }

  // ── attributes ──────────────────────────────────────────────────────────────────────────────

  stat(node: bigint, through?: SimFileDescriptor): Promise<void> {
    return this.#call({ what: `stat of ${simFileLabel(node)}`, ...(through && { through }) }, async (call) =>
      this.#checkers.reads.statted(call, node, await this.#kernel.stat(node, call)),
    );
  }

  #setAttributes(
    node: bigint,
    what: string,
    valid: number,
    put: (body: Buffer) => void,
    through?: SimFileDescriptor,
  ): Promise<void> {
    const body = Buffer.alloc(88);
    body.writeUInt32LE(valid, 0);
    put(body);
    const may = (valid & SET.KILL_MARKS) === 0 ? [] : ['clear set-id'];
    return this.#call({ what, must: [what], may, changes: [node], ...(through && { through }) }, async (call) => {
      await this.#kernel.setAttributes(node, body, call);
      if ((valid & SET.SIZE) !== 0) this.#checkCleared(call);
    });
  }

  /** Checks that a content change by a user other than root clears S_ISUID. */
  #checkCleared(call: RecordedSyscall): void {
    const node = call.effects.find((effect) => effect.change.isContent)?.change.node;
    const change = call.effects.findLast((effect) => effect.change.node === node)?.change;
    if (call.uid !== 0 && change !== undefined && (change.mode & SET_ID_MODE_BITS.SETUID) !== 0)
      call.must = [...call.must, 'clear set-id'];
  }

  truncate(file: SimFileDescriptor, blocks: number): Promise<void> {
    const valid = SET.SIZE | (this.#uid === 0 ? 0 : SET.KILL_MARKS);
    const bytes = blocks * SIM_EXT4_BLOCK_BYTES;
    return this.#setAttributes(
      file.node,
      `truncate ${simFileLabel(file.node)} ${bytes}`,
      valid,
      (body) => body.writeUInt32LE(bytes, 16),
      file,
    );
  }

  chmod(node: bigint, mode: number): Promise<void> {
    return this.#setAttributes(node, `chmod ${simFileLabel(node)} ${mode.toString(8)}`, SET.MODE, (body) =>
      body.writeUInt32LE(INODE_TYPE_BITS.FILE | mode, 68),
    );
  }

  /** Changes the owner and group of a file. An id of -1 is left unchanged. */
  chown(node: bigint, uid: number, gid: number): Promise<void> {
    const valid = (uid < 0 ? 0 : SET.UID) | (gid < 0 ? 0 : SET.GID);
    return this.#setAttributes(node, `chown ${simFileLabel(node)} ${uid} ${gid}`, valid, (body) => {
      body.writeUInt32LE(Math.max(0, uid), 76);
      body.writeUInt32LE(Math.max(0, gid), 80);
    });
  }

  /** Sets the access and modification times, in nanoseconds. */
  setTimes(node: bigint, times: readonly (number | 'now' | 'same')[]): Promise<void> {
    let valid = 0;
    for (const [index, time] of times.entries())
      valid |= (time === 'same' ? 0 : SET.ATIME << index) | (time === 'now' ? SET.ATIME_NOW << index : 0);
    return this.#setAttributes(node, `times ${simFileLabel(node)} ${times.join(' ')}`, valid, (body) => {
      for (const [index, time] of times.entries()) {
        if (typeof time !== 'number') continue;
        body.writeUInt32LE(Math.floor(time / 1e9), 32 + 8 * index);
        body.writeUInt32LE(time % 1e9, 56 + 4 * index);
      }
    });
  }

  /** Sets an extended attribute, or removes it if `value` is undefined. ACLs must be rejected. */
  setExtended(node: bigint, name: string, value?: string): Promise<unknown> {
    const what =
      value === undefined
        ? `removexattr ${simFileLabel(node)} ${name}`
        : `setxattr ${simFileLabel(node)} ${name} ${value}`;
    const intent = name.startsWith('system.posix_acl')
      ? { what, errors: [SIM_ERRNO.EOPNOTSUPP] }
      : { what, must: [what], changes: [node], errors: [SIM_ERRNO.ENODATA] };
    const body =
      value === undefined ? encodeFuseStruct(name) : encodeFuseStruct(value.length, 0, name, Buffer.from(value));
    return this.#call(intent, (call) =>
      this.#kernel.change(node, () =>
        this.#kernel.ask(value === undefined ? FUSE_OP.REMOVEXATTR : FUSE_OP.SETXATTR, node, body, call, 0),
      ),
    );
  }

  /**
   * Reads an extended attribute, or lists the attribute names if `name` is undefined. A size of 0 queries only the
   * length.
   */
  getExtended(node: bigint, name: string | undefined, size: number): Promise<void> {
    return this.#call({ what: `getxattr ${simFileLabel(node)} ${name}` }, async (call) => {
      const asking =
        name === undefined
          ? this.#kernel.ask(FUSE_OP.LISTXATTR, node, encodeFuseStruct(size, 0), call, size === 0 ? 8 : undefined)
          : this.#kernel.ask(FUSE_OP.GETXATTR, node, encodeFuseStruct(size, 0, name), call, size === 0 ? 8 : undefined);
      const answer = await asking.catch((error: unknown) => {
        if (errnoOfSimError(error) !== SIM_ERRNO.ENODATA) throw error;
      });
      const seen = answer === undefined ? undefined : size === 0 ? answer.readUInt32LE(0) : answer.toString('latin1');
      this.#checkers.reads.saw(call, node, `${name}: ${seen}`, ({ extended }) => {
        const value = name === undefined ? [...extended.keys()].map((one) => `${one}\0`).join('') : extended.get(name);
        return seen === (size === 0 ? value?.length : value);
      });
    });
  }

  statFileSystem(): Promise<void> {
    return this.#call({ what: 'statfs' }, async (call) => {
      const answer = await this.#kernel.ask(FUSE_OP.STATFS, FUSE_ROOT_ID, encodeFuseStruct(), call, 80);
      const sizes = [40, 44, 48].map((at) => answer.readUInt32LE(at)).join();
      const isRight =
        sizes === `${SIM_EXT4_BLOCK_BYTES},255,${SIM_EXT4_BLOCK_BYTES}` &&
        answer.readUInt32LE(0) > 0 &&
        answer.readUInt32LE(24) > 0;
      if (!isRight) call.must = ['the sizes of the file system'];
    });
  }

  // ── content ─────────────────────────────────────────────────────────────────────────────────

  /** Opens a file, creating it if the name does not exist. */
  open(place: SimDentry, flags: number, permissions = 0o644): Promise<SimFileDescriptor> {
    const { node, folder } = place;
    const mode = INODE_TYPE_BITS.FILE | permissions;
    const make = `make ${nameOf(place)} ${mode.toString(8)} `;
    const truncates = (flags & OPEN_FLAG.TRUNC) !== 0;
    const what = `open of ${nameOf(place)} with 0o${flags.toString(8)}`;
    const may = truncates ? ['truncate to 0', 'clear set-id'] : [];
    const changes = node === undefined ? [folder] : [node];
    const errors = (flags & OPEN_FLAG.EXCL) === 0 ? [SIM_ERRNO.ENOENT] : NAME_ERRORS;
    const intent: SyscallIntent =
      node === undefined
        ? { what, must: [make, ...may.slice(0, 1)], may: [...may, 'chown', 'chmod'], changes, errors }
        : { what, ...(truncates && { must: ['truncate to 0'], may, changes }) };
    return this.#call(intent, async (call) => {
      const file = await (node === undefined
        ? this.#kernel.create(place, { flags, mode }, call)
        : this.#kernel.open(node, flags, call));
      if (node === undefined) {
        // Another node may have created the file first.
        const isMade =
          (flags & OPEN_FLAG.EXCL) !== 0 ||
          call.effects.some(({ form, change }) => form === make && !isLostChange(change));
        call.must = isMade ? [make] : call.must.slice(1);
        if (!isMade && truncates) changes.push(file.node);
        this.#checkOwner(call, { ...place, node: file.node }, mode);
        this.#checkers.reads.lookedUp(call, folder, place.name, file.node);
      }
      if (truncates) this.#checkCleared(call);
      const descriptor = { ...file, openedMs: call.startMs, freshMs: call.sinceMs };
      this.descriptors.push(descriptor);
      return descriptor;
    });
  }

  read(file: SimFileDescriptor, first: number, count: number): Promise<void> {
    return this.#call({ what: `read of ${simFileLabel(file.node)}`, through: file }, async (call) => {
      const blocks = await this.#kernel.read(file, first, count, call);
      this.#checkers.reads.read(call, file, { first, count }, blocks);
    });
  }

  write(file: SimFileDescriptor, first: number, count: number): Promise<void> {
    const { calls, reads } = this.#checkers;
    const { node, flags } = file;
    const id = calls.nextId;
    const isAppend = (flags & OPEN_FLAG.APPEND) !== 0;
    const blocks = Array.from({ length: count }, (_, index) => encodeFuseStruct(id, index));
    const must = blocks.map((_, index) =>
      isAppend
        ? `append ${simFileLabel(node)} ${id}.${index}`
        : `write ${simFileLabel(node)} ${first + index} ${id}.${index}`,
    );
    const may = this.#uid === 0 ? [] : ['clear set-id'];
    return this.#call({ what: must[0]!, must, may, changes: [node], through: file }, async (call) => {
      if (!isAppend) reads.writes(call, node, first);
      call.must = must.slice(0, await this.#kernel.write(file, first, blocks, call));
      if ((flags & OPEN_FLAG.DSYNC) !== 0) calls.wroteThrough(call);
      this.#checkCleared(call);
    });
  }

  allocate(file: SimFileDescriptor, mode: number, first: number, count: number): Promise<unknown> {
    const { node, handle } = file;
    const range = [BigInt(first * SIM_EXT4_BLOCK_BYTES), BigInt(count * SIM_EXT4_BLOCK_BYTES)];
    const what = `fallocate ${simFileLabel(node)} ${mode} ${range.join(' ')}`;
    return this.#call({ what, must: [what], changes: [node], through: file }, (call) =>
      this.#kernel.change(node, () =>
        this.#kernel.ask(FUSE_OP.FALLOCATE, node, encodeFuseStruct(handle, ...range, mode, 0), call, 0),
      ),
    );
  }

  copy(
    from: SimFileDescriptor,
    to: SimFileDescriptor,
    blocks: { from: number; to: number; count: number },
  ): Promise<void> {
    const [fromAt, toAt, bytes] = [blocks.from, blocks.to, blocks.count].map((count) =>
      BigInt(count * SIM_EXT4_BLOCK_BYTES),
    );
    const what = `copy ${simFileLabel(from.node)} ${fromAt} ${simFileLabel(to.node)} ${toAt} ${bytes}`;
    const body = encodeFuseStruct(from.handle, fromAt!, to.node, to.handle, toAt!, bytes!, 0n);
    const through = { node: to.node, openedMs: Math.min(from.openedMs, to.openedMs) };
    return this.#call({ what, must: [what], changes: [to.node], through }, async (call) => {
      const answer = await this.#kernel.change(to.node, () =>
        this.#kernel.ask(FUSE_OP.COPY_FILE_RANGE, from.node, body, call, 8),
      );
      if (answer.readUInt32LE(0) > 0) return;
      call.must = [];
      this.#checkers.reads.sawSize(call, from.node, (size) => size <= fromAt!);
    });
  }

  seekHole(file: SimFileDescriptor): Promise<void> {
    return this.#call(
      { what: `lseek in ${simFileLabel(file.node)}`, through: file, errors: [SIM_ERRNO.ENXIO] },
      async (call) => {
        const answer = await this.#kernel.ask(
          FUSE_OP.LSEEK,
          file.node,
          encodeFuseStruct(file.handle, 0n, SEEK_HOLE, 0),
          call,
          8,
        );
        this.#checkers.reads.sawSize(call, file.node, (size) => size === answer.readUInt32LE(0));
      },
    );
  }

  /** Syncs an open file or a folder. */
  sync(file: SimFileDescriptor | bigint): Promise<void> {
    const isFolder = typeof file === 'bigint';
    const node = isFolder ? file : file.node;
    return this.#call(
      { what: `fsync of ${simFileLabel(node)}`, reports: node, ...(!isFolder && { through: file }) },
      async (call) => {
        await this.#kernel.sync(node, isFolder ? FUSE_OP.FSYNCDIR : FUSE_OP.FSYNC, call);
        // The check is deferred, because another program's call may be reporting lost writes at this same moment.
        this.#checkers.world.after(0, () => this.#checkers.calls.synced(call));
      },
    );
  }

  async close(file: SimFileDescriptor): Promise<void> {
    const { calls, locks, world } = this.#checkers;
    const { node } = file;
    this.descriptors.splice(this.descriptors.indexOf(file), 1);
    const released = (['flock', 'fcntl', 'ofd'] as const).map((kind) =>
      locks.releasing(this.#wishFor(file, { kind, first: 0, last: LOCKABLE_BYTE_COUNT - 1, isExclusive: true })),
    );
    await this.#call(
      { what: `close of ${simFileLabel(node)}`, reports: node, isClose: true, through: file },
      async (call) => {
        await this.#kernel.close(file, BigInt(this.#pid), call);
        world.after(0, () => calls.synced(call));
      },
    ).finally(() => released.forEach((end) => end()));
  }

  // ── locks ───────────────────────────────────────────────────────────────────────────────────

  #wishFor({ node, owner }: SimFileDescriptor, { kind, first, last, isExclusive }: SimLockOptions): SimLockRequest {
    const { client } = this;
    if (kind === 'flock') return { client, node, owner, kind, first: 0, last: LOCKABLE_BYTE_COUNT - 1, isExclusive };
    return { client, node, owner: kind === 'ofd' ? owner : BigInt(this.#pid), kind: 'fcntl', first, last, isExclusive };
  }

  #askLock(
    operation: number,
    file: SimFileDescriptor,
    wish: SimLockRequest,
    type: number,
    call: RecordedSyscall,
  ): Promise<Buffer> {
    const end = wish.last === LOCKABLE_BYTE_COUNT - 1 ? FILE_OFFSET_MAX : BigInt(wish.last);
    const body = encodeFuseStruct(
      file.handle,
      wish.owner,
      BigInt(wish.first),
      end,
      type,
      this.#pid,
      wish.kind === 'flock' ? 1 : 0,
      0,
    );
    if (wish.kind === 'flock') file.hasFlock = true;
    return this.#kernel.ask(operation, file.node, body, call, operation === FUSE_OP.GETLK ? 24 : 0);
  }

  /** Acquires a lock. With `waitMs` the call blocks, and a signal interrupts it after that time. */
  lock(file: SimFileDescriptor, options: SimLockOptions, waitMs?: number): Promise<void> {
    const { locks, world } = this.#checkers;
    const wish = this.#wishFor(file, options);
    const what = `${options.isExclusive ? 'exclusive' : 'shared'} ${options.kind} lock ${wish.first}-${wish.last} on ${simFileLabel(file.node)}`;
    const waitsForLock = waitMs !== undefined;
    const errors = waitsForLock ? LOCK_ERRORS.slice(1) : LOCK_ERRORS.slice(0, 1);
    return this.#call({ what, through: file, errors, waitsForLock }, async (call) => {
      const answered = locks.asked(call, wish);
      const asking = this.#askLock(
        waitsForLock ? FUSE_OP.SETLKW : FUSE_OP.SETLK,
        file,
        wish,
        wish.isExclusive ? FUSE_LOCK_TYPE.EXCLUSIVE : FUSE_LOCK_TYPE.SHARED,
        call,
      );
      const { device } = this.#kernel;
      const unique = device.lastUnique;
      const signal = waitsForLock ? world.after(waitMs, () => device.interrupt(unique)) : undefined;
      try {
        await asking;
        answered('granted');
        file.freshMs = world.nowMs();
        for (const other of this.client.running)
          if (other.intent.changes !== undefined) file.freshMs = Math.min(file.freshMs, other.startMs);
      } catch (error) {
        const errno = errnoOfSimError(error);
        const isRefused = errors.some((one) => one === errno);
        if (errno === SIM_ERRNO.EDEADLK) locks.deadlocked(call, wish);
        else if (isRefused) locks.refused(call, wish);
        answered(isRefused ? 'refused' : 'unknown');
        throw error;
      } finally {
        signal?.cancel();
      }
    });
  }

  unlock(file: SimFileDescriptor, options: SimLockOptions): Promise<void> {
    const wish = this.#wishFor(file, options);
    const what = `${options.kind} unlock ${wish.first}-${wish.last} of ${simFileLabel(file.node)}`;
    return this.#call({ what, through: file }, async (call) => {
      const released = this.#checkers.locks.releasing(wish);
      await this.#askLock(FUSE_OP.SETLK, file, wish, FUSE_LOCK_TYPE.NONE, call);
      released();
    });
  }

  /** Tests for a conflicting lock with F_GETLK. */
  testLock(file: SimFileDescriptor, options: SimLockOptions): Promise<void> {
    const { locks } = this.#checkers;
    const wish = this.#wishFor(file, options);
    return this.#call(
      { what: `F_GETLK ${wish.first}-${wish.last} on ${simFileLabel(file.node)}`, through: file },
      async (call) => {
        const answer = await this.#askLock(
          FUSE_OP.GETLK,
          file,
          wish,
          wish.isExclusive ? FUSE_LOCK_TYPE.EXCLUSIVE : FUSE_LOCK_TYPE.SHARED,
          call,
        );
        const type = answer.readUInt32LE(16);
        if (type === FUSE_LOCK_TYPE.NONE) return locks.foundFree(call, wish);
        const end = answer.readBigUInt64LE(8);
        const last = end === FILE_OFFSET_MAX ? LOCKABLE_BYTE_COUNT - 1 : Number(end);
        locks.foundHolder(call, wish, {
          first: answer.readUInt32LE(0),
          last,
          isExclusive: type === FUSE_LOCK_TYPE.EXCLUSIVE,
          pid: answer.readInt32LE(20),
        });
      },
    );
  }
}
