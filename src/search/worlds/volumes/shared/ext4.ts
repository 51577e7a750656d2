/**
 * The state of a shared volume's ext4: what is durable on the volume, and what each mount has had in memory at each
 * moment. The checkers treat that history as the truth. system-calls.ts implements the file server's file system port
 * on top of it.
 *
 * As with ext4's journal, each sync makes all names and attributes durable, but only the content of its own file.
 */
import { FUSE_ROOT_ID } from '#src/volumes/shared/protocol.ts';
import { REQUEST_LOG_FOLDER } from '#src/volumes/shared/request-log.ts';
import type { Prng } from '#src/sim/random.ts';

export const INODE_TYPE_BITS = {
  MASK: 0o170000,
  FIFO: 0o10000,
  FOLDER: 0o40000,
  FILE: 0o100000,
  LINK: 0o120000,
} as const;
/** The unit of space allocation, which is also the unit that the simulated kernel caches. */
export const SIM_EXT4_BLOCK_BYTES = 8;
const FIRST_INODE = 12;
/** The chance that the journal commits right after a system call, and so in the middle of a request. */
const COMMIT_CHANCE = 0.1;

/** An immutable inode. A change replaces it with a new one. */
export interface Ext4Inode {
  readonly mode: number;
  readonly uid: number;
  readonly gid: number;
  readonly links: number;
  readonly accessedNs: number;
  readonly modifiedNs: number;
  readonly changedNs: number;
  /** The content of a file, or the target of a symbolic link. */
  readonly data: Buffer;
  /** The entries of a folder, ordered by `place`, which is the offset in a listing. */
  readonly names: ReadonlyMap<string, { node: bigint; place: number }>;
  readonly extended: ReadonlyMap<string, string>;
}

/** One effect of a system call. */
export interface Ext4Change {
  /** Descriptions of the change, one for each way in which a program may have requested it. */
  readonly forms: readonly string[];
  readonly node: bigint;
  /** The file's mode at this change. Its time cannot tell, since several changes can have the same. */
  readonly mode: number;
  readonly isContent: boolean;
  readonly atMs: number;
  readonly mount: Ext4Mount;
  isDurable: boolean;
}

/** Whether a change has not reached the volume, and no longer can. */
export const isLostChange = ({ isDurable, mount }: Ext4Change): boolean =>
  !isDurable && Math.min(mount.replacedMs, mount.unmountedMs) < Infinity;

export const isFolderInode = ({ mode }: Ext4Inode): boolean => (mode & INODE_TYPE_BITS.MASK) === INODE_TYPE_BITS.FOLDER;
export const isRegularFileInode = ({ mode }: Ext4Inode): boolean =>
  (mode & INODE_TYPE_BITS.MASK) === INODE_TYPE_BITS.FILE;

export const EMPTY_EXT4_INODE: Ext4Inode = {
  mode: 0,
  uid: 0,
  gid: 0,
  links: 1,
  accessedNs: 0,
  modifiedNs: 0,
  changedNs: 0,
  data: Buffer.alloc(0),
  names: new Map(),
  extended: new Map(),
};

export class Ext4Volume {
  /** The mounts of the volume, oldest first. Only the last one can sync. */
  readonly mounts: Ext4Mount[] = [];
  durable = new Map<bigint, Ext4Inode>([
    [FUSE_ROOT_ID, { ...EMPTY_EXT4_INODE, mode: INODE_TYPE_BITS.FOLDER | 0o777, links: 2 }],
  ]);
  capacityBytes = 2 ** 20;
  /** The chance that a call which needs the disk fails with EIO. */
  errorChance = 0;
  /** The resolution of file timestamps. Before Linux 6.13 it is one kernel tick. */
  tickNs = 1;
  changed: (change: Ext4Change) => void = () => undefined;
  readonly nowMs: () => number;
  readonly prng: Prng;
  #serial = 0;
  #lastNs = 0;

  constructor(nowMs: () => number, prng: Prng) {
    this.nowMs = nowMs;
    this.prng = prng;
  }

  /** Mounts the durable state. An earlier mount may still be running, but its changes no longer reach the volume. */
  mount(): Ext4Mount {
    this.mounts.at(-1)?.replace();
    const mount = new Ext4Mount(this);
    this.mounts.push(mount);
    return mount;
  }

  /** Returns the next serial number. */
  next(): number {
    return (this.#serial += 1);
  }

  timeNs(): number {
    this.#lastNs = Math.max(this.#lastNs + 1, Math.floor(this.nowMs() * 1e6));
    return this.#lastNs - (this.#lastNs % this.tickNs);
  }
}

export class Ext4Mount {
  readonly volume: Ext4Volume;
  readonly mountedMs: number;
  replacedMs = Infinity;
  unmountedMs = Infinity;
  /** True if the underlying disk has failed, so that nothing can be written or synced. */
  hasFailed = false;
  /** Returns true while the mount's node cannot reach the volume copies, so that syncs wait. */
  isCutOff: () => boolean = () => false;
  usedBytes = 0;
  readonly inodes = new Map<bigint, Ext4Inode>();
  /** The number of descriptors of each file. */
  readonly opens = new Map<bigint, number>();
  readonly #history = new Map<bigint, { atMs: number; inode: Ext4Inode | undefined }[]>();
  #dirty: Ext4Change[] = [];
  /** The serial number of the last completed sync of any file. `#written` has the last one of each file. */
  #committed = 0;
  readonly #written = new Map<bigint, number>();

  constructor(volume: Ext4Volume) {
    this.volume = volume;
    this.mountedMs = volume.nowMs();
    for (const [node, inode] of volume.durable) this.set(node, inode);
  }

  get unsynced(): readonly Ext4Change[] {
    return this.#dirty;
  }

  /** Allocates an inode id. The inode number of a deleted file is reused with a new generation. */
  newNode(): bigint {
    const used = new Set(this.inodes.keys().map((node) => Number(node & 0xffffffffn)));
    let number = FIRST_INODE;
    while (used.has(number)) number += 1;
    return (BigInt(this.volume.next()) << 32n) | BigInt(number);
  }

  set(node: bigint, inode: Ext4Inode): void {
    const kept = inode.links > 0 || this.opens.has(node) ? inode : undefined;
    this.usedBytes += (kept?.data.length ?? 0) - (this.inodes.get(node)?.data.length ?? 0);
    if (kept === undefined) this.inodes.delete(node);
    else this.inodes.set(node, kept);
    const versions = this.#history.get(node) ?? [];
    versions.push({ atMs: this.volume.nowMs(), inode: kept });
    this.#history.set(node, versions);
  }

  retain(node: bigint): void {
    this.opens.set(node, (this.opens.get(node) ?? 0) + 1);
  }

  release(node: bigint): void {
    const count = this.opens.get(node)! - 1;
    if (count > 0) return void this.opens.set(node, count);
    this.opens.delete(node);
    const inode = this.inodes.get(node)!;
    if (inode.links === 0) this.set(node, inode);
  }

  note(node: bigint, isContent: boolean, ...forms: string[]): void {
    if (!this.#isOfRequestLog(node, forms[0]!)) this.#report(node, isContent, forms);
    if (this.volume.prng.chance(COMMIT_CHANCE) && this.canSync && !this.isCutOff()) this.beginSync(() => false)();
  }

  /** Whether a change belongs to the file server's own records, which programs do not see. */
  #isOfRequestLog(node: bigint, form: string): boolean {
    const folder = this.inodes.get(FUSE_ROOT_ID)!.names.get(REQUEST_LOG_FOLDER)?.node;
    if (folder === undefined) return false;
    if (node === folder || form.startsWith(`make #0/${REQUEST_LOG_FOLDER} `)) return true;
    return this.inodes
      .get(folder)!
      .names.values()
      .some((entry) => entry.node === node);
  }

  #report(node: bigint, isContent: boolean, forms: string[]): void {
    const mode = this.inodes.get(node)?.mode ?? 0;
    const change = { forms, node, mode, isContent, atMs: this.volume.nowMs(), mount: this, isDurable: false };
    this.#dirty.push(change);
    this.volume.changed(change);
  }

  /** Returns every state that the file has had since `sinceMs`, with undefined for times at which it did not exist. */
  statesSince(node: bigint, sinceMs: number): (Ext4Inode | undefined)[] {
    const versions = this.#history.get(node) ?? [];
    const states: (Ext4Inode | undefined)[] = [];
    for (let at = versions.length - 1; at >= 0; at -= 1) {
      const { atMs, inode } = versions[at]!;
      states.push(inode);
      // Several requests can be executed at one time, and a reader can see the state between them.
      if (atMs === sinceMs && atMs !== this.mountedMs && versions[at - 1]?.atMs === atMs) continue;
      if (atMs <= sinceMs || atMs === this.mountedMs) return states;
    }
    return [...states, undefined];
  }

  /** When the file was first changed in this mount. */
  firstChangedMs(node: bigint): number {
    return this.#history.get(node)?.find(({ atMs }) => atMs > this.mountedMs)?.atMs ?? Infinity;
  }

  /**
   * Starts a sync of all names and attributes, and of the content of the selected files. Returns a function that
   * completes it.
   */
  beginSync(hasContent: (node: bigint) => boolean): () => void {
    const { volume } = this;
    const serial = volume.next();
    const inodes = new Map(this.inodes);
    const changes = this.#dirty.filter(({ node, isContent }) => !isContent || hasContent(node));
    return () => {
      const before = volume.durable;
      const durable = new Map<bigint, Ext4Inode>();
      // Syncs may complete in a different order than they began.
      for (const [node, inode] of serial > this.#committed ? inodes : before) {
        if (inode.links === 0) continue;
        const isWritten = inodes.has(node) && hasContent(node) && serial > (this.#written.get(node) ?? 0);
        if (isWritten) this.#written.set(node, serial);
        const { data } = isWritten
          ? inodes.get(node)!
          : (before.get(node) ?? (isRegularFileInode(inode) ? EMPTY_EXT4_INODE : inode));
        durable.set(node, data === inode.data ? inode : { ...inode, data });
      }
      this.#committed = Math.max(this.#committed, serial);
      volume.durable = durable;
      for (const change of changes) change.isDurable = true;
      this.#dirty = this.#dirty.filter(({ isDurable }) => !isDurable);
    };
  }

  get canSync(): boolean {
    return !this.hasFailed && this.replacedMs === Infinity && this.unmountedMs === Infinity;
  }

  /** Makes a random part of the unsynced data durable, as the kernel's background writeback may do. */
  #writeSome(): void {
    const { prng } = this.volume;
    if (!this.canSync || prng.chance(0.5)) return;
    const written = new Set(this.inodes.keys().filter(() => prng.chance(0.3)));
    this.beginSync((node) => written.has(node))();
  }

  replace(): void {
    this.#writeSome();
    this.replacedMs = this.volume.nowMs();
  }

  unmount({ isClean }: { isClean: boolean }): void {
    if (isClean && this.canSync && !this.isCutOff()) this.beginSync(() => true)();
    else this.#writeSome();
    this.unmountedMs = Math.min(this.unmountedMs, this.volume.nowMs());
  }
}
