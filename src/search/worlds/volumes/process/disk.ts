/** The disk of a simulated machine, behind the VolumeDisk port. It holds real bytes, and fails as real disks do. */
import type {
  SystemError,
  VolumeDisk,
  VolumeFileCall,
  VolumeFileHandle,
  VolumeFileOpenMode,
  VolumeFileStat,
  VolumeFileWrite,
} from '#src/base/ports/volume-disk.ts';
import type { SimNodeClock } from '#src/sim/clock.ts';
import type { Prng } from '#src/sim/random.ts';
import {
  cloneSimFsTree,
  SimFsFile,
  SimFsFolder,
  collectSimFsNodes,
  SimFsJournal,
  SIM_DISK_PAGE_BYTES,
  type DiskImageKind,
  type SimFsNode,
} from './files.ts';

const GIB = 1024 ** 3;

/** The kinds of disk call. `names` covers all calls that take a path. */
export type VolumeDiskCallKind = 'read' | 'write' | 'sync' | 'names';

/** Runs work once the disk has had the time to move this many bytes. */
type Later = (work: () => void, bytes?: number) => void;

const errorOf = (code: string, what: string): SystemError => Object.assign(new Error(`${code}: ${what}`), { code });

export class SimVolumeDisk {
  isFull = false;
  /** The bytes of the disk that other programs use. */
  takenBytes = 0;
  /** If set, this kind of call fails with EIO with this probability. */
  failing: { call: VolumeDiskCallKind; chance: number } | undefined;
  totalBytes = GIB;
  /** An extra delay for each call. */
  slowMs = 0;
  /** The rate at which the disk reads and syncs data. Writes only reach the page cache. */
  bytesPerMs = Infinity;
  canPunch = true;
  /** Called before each directory change and each sync, the moments when a crash does the most harm. */
  beforeChange: (() => void) | undefined;
  readonly #name: string;
  readonly #prng: Prng;
  readonly #root = new SimFsFolder();
  readonly #journal = new SimFsJournal();
  readonly #files = new WeakMap<VolumeFileHandle, SimFsFile>();
  /** While the disk hangs, the calls that wait for it. */
  #hung: (() => void)[] | undefined;
  /** The time until which the disk is busy moving data. */
  #busyUntilMs = 0;
  readonly #nowMs: () => number;
  #identities = 0;
  #boots = 0;

  constructor(name: string, prng: Prng, nowMs = (): number => 0) {
    this.#nowMs = nowMs;
    this.#name = name;
    this.#prng = prng;
  }

  find(path: string): SimFsNode | undefined {
    let inode: SimFsNode | undefined = this.#root;
    for (const name of path.split('/'))
      if (name !== '') inode = inode instanceof SimFsFolder ? inode.entries.get(name) : undefined;
    return inode;
  }

  fileAt(path: string): SimFsFile | undefined {
    const inode = this.find(path);
    return inode instanceof SimFsFile ? inode : undefined;
  }

  namesIn(path: string): string[] {
    const inode = this.find(path);
    return inode instanceof SimFsFolder ? [...inode.entries.keys()].sort() : [];
  }

  get freeBytes(): number {
    let used = this.takenBytes;
    for (const inode of collectSimFsNodes(this.#root))
      if (inode instanceof SimFsFile) used += inode.pages.size * SIM_DISK_PAGE_BYTES;
    return this.isFull ? 0 : Math.max(0, this.totalBytes - used);
  }

  /**
   * Simulates a power cut, in which each unsynced change is lost with probability `chance`. No process may be running.
   */
  losePower(chance: number): void {
    this.#boots += 1;
    this.#journal.losePower(this.#prng, chance);
    const reset = (inode: SimFsNode): void => {
      if (inode instanceof SimFsFile) return inode.losePower(this.#prng, chance);
      inode.entries = new Map(inode.durable);
      for (const child of inode.entries.values()) reset(child);
    };
    reset(this.#root);
  }

  /** Lets no call finish until the returned function is called. */
  hang(): () => void {
    this.#hung ??= [];
    return () => {
      const calls = this.#hung ?? [];
      this.#hung = undefined;
      for (const call of calls) call();
    };
  }

  /** A copy of a file or folder, for `putBack`. */
  image(path: string, kind: DiskImageKind): SimFsNode | undefined {
    const inode = this.find(path);
    return inode && cloneSimFsTree(inode, kind);
  }

  /** Replaces a file or folder with an image, or deletes it. Open files keep their content. */
  putBack(path: string, image: SimFsNode | undefined): void {
    const [folder, name] = this.#parentOf(path);
    this.#journal.change([folder, name, image && cloneSimFsTree(image, 'snapshot')]);
    this.#journal.sync(folder);
  }

  /**
   * Returns the port for a process with this clock. Calls that are unfinished when the process exits have no effect.
   */
  portFor(clock: SimNodeClock, opened = new Set<VolumeFileHandle>()): VolumeDisk {
    const later = (work: () => void, bytes = 0): void => {
      const nowMs = this.#nowMs();
      if (bytes > 0) this.#busyUntilMs = Math.max(nowMs, this.#busyUntilMs) + bytes / this.bytesPerMs;
      const busyMs = bytes > 0 ? this.#busyUntilMs - nowMs : 0;
      clock.outside(this.slowMs + busyMs + 0.05 + this.#prng.below(100) / 100, () => {
        if (this.#hung === undefined) work();
        else this.#hung.push(() => later(work));
      });
    };
    const write = (calls: readonly VolumeFileCall[], done: Parameters<VolumeDisk['write']>[1]): void => {
      const isOpen = calls.map(({ file }) => opened.has(file));
      const continueAt = (first: number): void => {
        for (let index = first; index < calls.length; index += 1) {
          const one = calls[index]!;
          // The process may be killed between two calls.
          if (index > first && this.#prng.chance(0.2)) return clock.outside(0.05, () => continueAt(index));
          if (!isOpen[index]) return done(errorOf('EBADF', 'the file is closed'), index);
          if ('isSync' in one)
            return this.#syncLater(this.#files.get(one.file)!, later, (error) =>
              error === null ? continueAt(index + 1) : done(error, index),
            );
          try {
            this.#carryOut(one, clock.wallMs());
          } catch (error) {
            return done(error as SystemError, index);
          }
        }
        done(null, calls.length);
      };
      later(() => continueAt(0));
    };
    const call = <T>(path: string, work: () => T): Promise<T> =>
      new Promise((resolve, reject) =>
        later(() => {
          try {
            this.#mayFail('names', path);
            resolve(work());
          } catch (error) {
            reject(error as Error);
          }
        }),
      );
    const change = (path: string, work: () => void): Promise<void> => {
      this.beforeChange?.();
      return call(path, work);
    };
    const open = (path: string, mode: VolumeFileOpenMode): VolumeFileHandle => {
      const file = this.#open(path, mode);
      const port = this.#openFile(file, { later, opened });
      opened.add(port);
      this.#files.set(port, file);
      return port;
    };
    return {
      bootId: () => `${this.#name}-${this.#boots}`,
      open: (path, mode) => call(path, () => open(path, mode)),
      write,
      canSyncWithWrites: () => this.#prng.chance(0.8),
      stat: (path) => call(path, () => this.#factsOf(this.#get(path))),
      space: (path) => call(path, () => this.#get(path) && { freeBytes: this.freeBytes, totalBytes: this.totalBytes }),
      list: (path) => call(path, () => [...this.#folder(path).entries.keys()].sort()),
      readFile: (path) =>
        call(path, () => {
          const file = this.#open(path, 'existing');
          const content = Buffer.allocUnsafe(file.bytes);
          this.#read(file, content, 0);
          return content;
        }),
      writeFile: (path, content, options) =>
        change(path, () => {
          const file = this.#open(path, 'any');
          const data = typeof content === 'string' ? Buffer.from(content) : content;
          file.truncate(0);
          this.#write(file, data, 0);
          file.modifiedMs = clock.wallMs();
          if (options?.flush === true) this.#sync(file, file.beginSync());
        }),
      truncate: (path, bytes) => change(path, () => this.#open(path, 'existing').truncate(bytes)),
      setModified: (path, ms) => change(path, () => void (this.#get(path).modifiedMs = ms)),
      makeFolder: (path) => change(path, () => this.#makeFolder(path, clock.wallMs())),
      syncFolder: (path) =>
        change(path, () => {
          const folder = this.#folder(path);
          this.#mayFail('sync', path);
          this.#journal.sync(folder);
        }),
      rename: (from, to) => change(from, () => this.#rename(from, to)),
      link: (from, to) =>
        change(to, () => {
          const file = this.#open(from, 'existing');
          if (this.find(to) !== undefined) throw errorOf('EEXIST', to);
          this.#journal.change([...this.#parentOf(to), file]);
        }),
      remove: async (path) => {
        // Each name is removed by a separate call, so that a crash can leave a partial removal.
        const remove = async (below: string): Promise<void> => {
          for (const name of this.namesIn(below)) await remove(`${below}/${name}`);
          await change(below, () => this.find(below) && this.#journal.change([...this.#parentOf(below), undefined]));
        };
        await remove(path);
      },
      removeEmptyFolder: (path) =>
        change(path, () => {
          if (this.#folder(path).entries.size > 0) throw errorOf('ENOTEMPTY', path);
          this.#journal.change([...this.#parentOf(path), undefined]);
        }),
    };
  }

  #openFile(file: SimFsFile, of: { later: Later; opened: Set<VolumeFileHandle> }): VolumeFileHandle {
    const inThread = (
      work: () => number,
      done: (error: SystemError | null, count: number) => void,
      bytes = 0,
    ): void => {
      const isOpen = of.opened.has(port);
      of.later(() => {
        let count: number;
        try {
          if (!isOpen) throw errorOf('EBADF', 'the file is closed');
          count = work();
        } catch (error) {
          return done(error as SystemError, 0);
        }
        done(null, count);
      }, bytes);
    };
    const port: VolumeFileHandle = {
      read: (into, at, done) => inThread(() => this.#read(file, into, at), done, into.length),
      readCached: (into, at) =>
        of.opened.has(port) &&
        this.failing?.call !== 'read' &&
        this.#hung === undefined &&
        this.#prng.chance(0.5) &&
        !file.hitsUnreadable(at, into.length) &&
        file.read(into, at) === into.length,
      sync: (done) =>
        of.opened.has(port)
          ? this.#syncLater(file, of.later, done)
          : of.later(() => done(errorOf('EBADF', 'the file is closed'))),
      stat: () =>
        new Promise((resolve, reject) =>
          inThread(
            () => 0,
            (error) => (error === null ? resolve(this.#factsOf(file)) : reject(error)),
          ),
        ),
      close: () => {
        of.opened.delete(port);
        return new Promise((resolve) => of.later(resolve));
      },
    };
    return port;
  }

  #syncLater(file: SimFsFile, later: Later, done: (error: SystemError | null) => void): void {
    this.beforeChange?.();
    const bytes = file.unsyncedBytes;
    const finish = file.beginSync();
    later(() => {
      try {
        this.#sync(file, finish);
      } catch (error) {
        return done(error as SystemError);
      }
      done(null);
    }, bytes);
  }

  #fails(call: VolumeDiskCallKind): boolean {
    return this.failing?.call === call && this.#prng.chance(this.failing.chance);
  }

  #mayFail(call: VolumeDiskCallKind, what: string): void {
    if (this.#fails(call)) throw errorOf('EIO', what);
  }

  #carryOut(write: VolumeFileWrite, nowMs: number): void {
    const file = this.#files.get(write.file)!;
    file.modifiedMs = nowMs;
    if ('data' in write) this.#write(file, write.data, write.at);
    else if (this.canPunch && !this.#fails('write')) file.punch(write.at, write.zeros);
    else this.#write(file, Buffer.alloc(write.zeros), write.at);
  }

  #read(file: SimFsFile, into: Uint8Array, at: number): number {
    if (this.#fails('read') || file.hitsUnreadable(at, into.length)) throw errorOf('EIO', 'read');
    return file.read(into, at);
  }

  #write(file: SimFsFile, data: Uint8Array, at: number): void {
    if (file.hitsUnreadable(at, data.length, true)) throw errorOf('EIO', 'write');
    const isFailing = data.length > 0 && this.#fails('write');
    // A write that fails may have written some of its pages.
    const pages = Math.floor(data.length / SIM_DISK_PAGE_BYTES);
    const part = isFailing ? data.subarray(0, SIM_DISK_PAGE_BYTES * this.#prng.below(Math.max(1, pages))) : data;
    if (file.write(part, at, this.isFull) < data.length) throw errorOf(isFailing ? 'EIO' : 'ENOSPC', 'write');
  }

  #sync(file: SimFsFile, finish: () => void): void {
    if (!this.#fails('sync')) return finish();
    file.failSync(this.#prng);
    throw errorOf('EIO', 'sync');
  }

  #get(path: string): SimFsNode {
    const [folder, name] = this.#parentOf(path);
    const inode = name === '' ? folder : folder.entries.get(name);
    if (inode === undefined) throw errorOf('ENOENT', path);
    return inode;
  }

  #folder(path: string): SimFsFolder {
    const inode = this.find(path) ?? this.#get(path);
    if (inode instanceof SimFsFile) throw errorOf('ENOTDIR', path);
    return inode;
  }

  #parentOf(path: string): [SimFsFolder, string] {
    const at = path.lastIndexOf('/');
    return [this.#folder(path.slice(0, at)), path.slice(at + 1)];
  }

  #open(path: string, mode: VolumeFileOpenMode): SimFsFile {
    if (this.find(path) === undefined && (mode === 'new' || mode === 'any')) return this.#create(path, new SimFsFile());
    const inode = this.#get(path);
    if (mode === 'new') throw errorOf('EEXIST', path);
    if (inode instanceof SimFsFolder) throw errorOf('EISDIR', path);
    return inode;
  }

  #create<T extends SimFsNode>(path: string, inode: T): T {
    const parent = this.#parentOf(path);
    if (this.isFull) throw errorOf('ENOSPC', path);
    this.#journal.change([...parent, inode]);
    return inode;
  }

  #makeFolder(path: string, nowMs: number): void {
    const known = this.find(path);
    if (known instanceof SimFsFile) throw errorOf('EEXIST', path);
    if (known !== undefined) return;
    this.#makeFolder(path.slice(0, path.lastIndexOf('/')), nowMs);
    this.#create(path, new SimFsFolder()).modifiedMs = nowMs;
  }

  #rename(from: string, to: string): void {
    const inode = this.#get(from);
    const replaced = this.find(to);
    if (replaced instanceof SimFsFolder && replaced.entries.size > 0) throw errorOf('ENOTEMPTY', to);
    this.#journal.change([...this.#parentOf(from), undefined], [...this.#parentOf(to), inode]);
  }

  #factsOf(inode: SimFsNode): VolumeFileStat {
    const { modifiedMs } = inode;
    const identity = (inode.identity ??= `${this.#name}/${(this.#identities += 1)}`);
    if (inode instanceof SimFsFolder)
      return { bytes: 0, usedBytes: 0, modifiedMs, identity, lastingIdentity: identity };
    return {
      bytes: inode.bytes,
      usedBytes: inode.pages.size * SIM_DISK_PAGE_BYTES,
      modifiedMs,
      identity,
      lastingIdentity: identity,
    };
  }
}
