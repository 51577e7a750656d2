/** The files and folders of a simulated disk (disk.ts): what programs see of them, and what a power cut leaves. */
import type { Prng } from '#src/sim/random.ts';

export const SIM_DISK_PAGE_BYTES = 4096;
/** A page that takes space and holds zeros. Pages never change, so files and images share them. */
const ZERO_PAGE = Buffer.alloc(SIM_DISK_PAGE_BYTES);

/** The hash of a block in the simulator. The real one is loaded asynchronously, which no replay could repeat. */
export function hashSimBlock(block: Uint8Array): bigint {
  if (block[0] === 0 && ZERO_PAGE.equals(block)) return 0n;
  const view = new DataView(block.buffer, block.byteOffset, block.length);
  let hash = 1;
  for (let at = 0; at < block.length; at += 4) {
    hash = Math.imul(hash + view.getInt32(at, true), 0x9e37_79b1);
    hash ^= hash >>> 15;
  }
  return BigInt(hash >>> 0) << 32n;
}

/** The content of a page; undefined is a hole. */
type Page = Buffer | undefined;
export type SimFsNode = SimFsFile | SimFsFolder;

export class SimFsFile {
  readonly pages = new Map<number, Buffer>();
  /** The pages that the disk cannot read, until all of the page is written again. */
  readonly unreadable = new Set<number>();
  bytes = 0;
  modifiedMs = 0;
  /** The file's identity, which the disk assigns when it is first requested. */
  identity: string | undefined;
  #durableBytes = 0;
  /** The on-disk content of the pages that were changed since the last sync. */
  readonly #unsynced = new Map<number, Page>();
  /**
   * The on-disk content of the pages that a failed sync has marked as clean. Reads still find the new content in the
   * cache.
   */
  readonly #dropped = new Map<number, Page>();

  get unsyncedBytes(): number {
    return this.#unsynced.size * SIM_DISK_PAGE_BYTES;
  }

  durablePage(index: number): Page {
    if (this.#dropped.has(index)) return this.#dropped.get(index);
    return this.#unsynced.has(index) ? this.#unsynced.get(index) : this.pages.get(index);
  }

  read(into: Uint8Array, at: number): number {
    const count = Math.max(0, Math.min(into.length, this.bytes - at));
    into.fill(0, 0, count);
    for (let index = Math.floor(at / SIM_DISK_PAGE_BYTES); index * SIM_DISK_PAGE_BYTES < at + count; index += 1) {
      const page = this.pages.get(index);
      if (page === undefined || page === ZERO_PAGE) continue;
      const start = index * SIM_DISK_PAGE_BYTES - at;
      page.copy(into, Math.max(0, start), Math.max(0, -start), Math.min(SIM_DISK_PAGE_BYTES, count - start));
    }
    return count;
  }

  /** Whether a read of this range needs an unreadable page. With `isWrite`, only a page that is written in part does. */
  hitsUnreadable(at: number, length: number, isWrite = false): boolean {
    for (const index of this.unreadable) {
      const start = index * SIM_DISK_PAGE_BYTES;
      const end = start + SIM_DISK_PAGE_BYTES;
      if (at < end && at + length > start && !(isWrite && at <= start && at + length >= end)) return true;
    }
    return false;
  }

  /** Returns the number of bytes written. With `isFull` it stops at the first hole. */
  write(data: Uint8Array, at: number, isFull = false): number {
    let count = 0;
    while (count < data.length) {
      const index = Math.floor((at + count) / SIM_DISK_PAGE_BYTES);
      const before = this.pages.get(index);
      if (isFull && before === undefined) break;
      const start = (at + count) % SIM_DISK_PAGE_BYTES;
      const length = Math.min(SIM_DISK_PAGE_BYTES - start, data.length - count);
      const part = data.subarray(count, count + length);
      let page: Buffer = ZERO_PAGE;
      if (length < SIM_DISK_PAGE_BYTES || part[0] !== 0 || !ZERO_PAGE.equals(part)) {
        page = Buffer.from(length < SIM_DISK_PAGE_BYTES ? (before ?? ZERO_PAGE) : part);
        if (length < SIM_DISK_PAGE_BYTES) page.set(part, start);
      }
      this.#change(index, page);
      count += length;
    }
    if (count > 0) this.bytes = Math.max(this.bytes, at + count);
    return count;
  }

  /** Punches a hole. Only whole pages become holes. */
  punch(at: number, length: number): void {
    for (let from = at; from < Math.min(at + length, this.bytes);) {
      const index = Math.floor(from / SIM_DISK_PAGE_BYTES);
      const to = Math.min((index + 1) * SIM_DISK_PAGE_BYTES, at + length, this.bytes);
      if (to - from === SIM_DISK_PAGE_BYTES) this.#change(index, undefined);
      else if (this.pages.has(index)) this.write(ZERO_PAGE.subarray(0, to - from), from);
      from = to;
    }
  }

  truncate(bytes: number): void {
    if (bytes < this.bytes) this.punch(bytes, this.bytes - bytes);
    for (const index of this.pages.keys()) if (index * SIM_DISK_PAGE_BYTES >= bytes) this.#change(index, undefined);
    this.bytes = bytes;
  }

  /** Begins a sync that covers only what has been written so far. Returns the function that completes it. */
  beginSync(): () => void {
    const covered = [...this.#unsynced.keys()].map((index) => [index, this.pages.get(index)] as const);
    const { bytes } = this;
    return () => {
      this.#durableBytes = this.bytes === bytes ? bytes : Math.max(bytes, this.#durableBytes);
      for (const [index, page] of covered) {
        if (this.pages.get(index) === page) this.#unsynced.delete(index);
        else if (this.#unsynced.has(index)) this.#unsynced.set(index, page);
      }
    };
  }

  /**
   * Simulates a failed sync. Linux marks the pages as clean whether or not they reached the disk, so no later sync
   * writes them.
   */
  failSync(prng: Prng): void {
    for (const [index, page] of this.#unsynced) if (prng.chance(0.5)) this.#dropped.set(index, page);
    this.#unsynced.clear();
    if (prng.chance(0.3)) this.#evict();
  }

  #evict(): void {
    for (const [index, page] of this.#dropped) this.#put(index, page);
    this.#dropped.clear();
  }

  /** Simulates a power cut, in which each unsynced page is lost with probability `chance`. */
  losePower(prng: Prng, chance: number): void {
    this.#evict();
    for (const [index, page] of this.#unsynced) if (prng.chance(chance)) this.#put(index, page);
    this.#unsynced.clear();
    if (this.bytes > this.#durableBytes && prng.chance(chance)) this.truncate(this.#durableBytes);
    this.beginSync()();
  }

  /** Inverts a byte on the disk. */
  rot(at: number): void {
    const index = Math.floor(at / SIM_DISK_PAGE_BYTES);
    const page = Buffer.from(this.pages.get(index) ?? ZERO_PAGE);
    page[at % SIM_DISK_PAGE_BYTES]! ^= 0xff;
    this.pages.set(index, page);
  }

  /** Replaces bytes of one page on the disk. */
  overwrite(at: number, bytes: Uint8Array): void {
    const index = Math.floor(at / SIM_DISK_PAGE_BYTES);
    const page = Buffer.from(this.pages.get(index) ?? ZERO_PAGE);
    page.set(bytes.subarray(0, Math.max(0, this.bytes - at)), at % SIM_DISK_PAGE_BYTES);
    this.pages.set(index, page);
  }

  /** Copies the file. With `isDurable`, unsynced changes are left out. */
  clone(isDurable: boolean): SimFsFile {
    const file = new SimFsFile();
    for (const [index, page] of this.pages) file.pages.set(index, page);
    if (isDurable) for (const [index, page] of [...this.#unsynced, ...this.#dropped]) file.#put(index, page);
    file.bytes = file.#durableBytes = isDurable ? this.#durableBytes : this.bytes;
    file.modifiedMs = this.modifiedMs;
    return file;
  }

  #change(index: number, page: Page): void {
    this.unreadable.delete(index);
    if (this.pages.get(index) === page && !this.#dropped.has(index)) return;
    this.#unsynced.set(index, this.durablePage(index));
    this.#dropped.delete(index);
    this.#put(index, page);
  }

  #put(index: number, page: Page): void {
    if (page === undefined) this.pages.delete(index);
    else this.pages.set(index, page);
  }
}

export class SimFsFolder {
  entries = new Map<string, SimFsNode>();
  readonly durable = new Map<string, SimFsNode>();
  identity: string | undefined;
  modifiedMs = 0;
}

/** A directory change: binds a name to an inode, or removes the name if the inode is undefined. */
export type SimFsNameChange = readonly [folder: SimFsFolder, name: string, inode: SimFsNode | undefined];

/**
 * The journal of name changes. They reach the disk in order within each folder, and in any order across folders. The
 * two halves of a rename stay together.
 */
export class SimFsJournal {
  #pending: (readonly SimFsNameChange[])[] = [];

  change(...changes: SimFsNameChange[]): void {
    for (const [folder, name, inode] of changes) put(folder.entries, name, inode);
    this.#pending.push(changes);
  }

  sync(folder: SimFsFolder): void {
    this.#commit(new Set([folder]), () => false);
  }

  /**
   * Simulates a power cut. Each change is lost with probability `chance`, unless a surviving later change depends on
   * it. The caller then resets the folders.
   */
  losePower(prng: Prng, chance: number): void {
    this.#commit(new Set(), () => !prng.chance(chance));
    this.#pending = [];
  }

  #commit(needed: Set<SimFsFolder>, isKept: () => boolean): void {
    const kept = new Set<readonly SimFsNameChange[]>();
    for (const changes of this.#pending.toReversed()) {
      if (!changes.some(([folder]) => needed.has(folder)) && !isKept()) continue;
      kept.add(changes);
      for (const [folder] of changes) needed.add(folder);
    }
    for (const changes of this.#pending)
      if (kept.has(changes)) for (const [folder, name, inode] of changes) put(folder.durable, name, inode);
    this.#pending = this.#pending.filter((changes) => !kept.has(changes));
  }
}

function put(entries: Map<string, SimFsNode>, name: string, inode: SimFsNode | undefined): void {
  if (inode === undefined) entries.delete(name);
  else entries.set(name, inode);
}

/** Returns the inode and everything below it. A file with several names appears once. */
export function collectSimFsNodes(inode: SimFsNode, found = new Set<SimFsNode>()): Set<SimFsNode> {
  found.add(inode);
  if (inode instanceof SimFsFolder) for (const child of inode.entries.values()) collectSimFsNodes(child, found);
  return found;
}

/** The kinds of disk image. A `snapshot` lacks unsynced data. A `backup` holds what programs see, in new files. */
export type DiskImageKind = 'snapshot' | 'backup';

export function cloneSimFsTree(
  inode: SimFsNode,
  kind: DiskImageKind,
  clones = new Map<SimFsNode, SimFsNode>(),
): SimFsNode {
  const isDurable = kind === 'snapshot';
  const known = clones.get(inode);
  if (known !== undefined) return known;
  const clone = inode instanceof SimFsFile ? inode.clone(isDurable) : new SimFsFolder();
  clones.set(inode, clone);
  clone.modifiedMs = inode.modifiedMs;
  if (isDurable) clone.identity = inode.identity;
  if (inode instanceof SimFsFolder && clone instanceof SimFsFolder) {
    for (const [name, child] of isDurable ? inode.durable : inode.entries)
      clone.durable.set(name, cloneSimFsTree(child, kind, clones));
    clone.entries = new Map(clone.durable);
  }
  return clone;
}
