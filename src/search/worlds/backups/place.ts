/**
 * A simulated backup destination (a "place"): its files, and what can go wrong with them. The real directory target
 * reaches it through `diskOf`, and the real S3 client through bucket.ts.
 */
import { KontikiError } from '#src/base/errors.ts';
import { pause } from '#src/base/loop.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { Disk, DiskFile } from '#src/base/ports/disk.ts';
import type { Prng } from '#src/sim/random.ts';

export const SIM_PLACE_KINDS = [
  'folder',
  'bucket',
  'versions',
  'generations',
  'object lock',
  'bucket lock',
  'few rights',
] as const;
export type SimPlaceKind = (typeof SIM_PLACE_KINDS)[number];

const CALL_MS = 20;

export class SimBackupPlace {
  readonly name: string;
  readonly kind: SimPlaceKind;
  readonly files = new Map<string, Uint8Array>();
  /** The files that were lost or changed behind the cluster's back, in order. */
  readonly tampered: string[] = [];
  capacityBytes = Infinity;
  isAway = false;
  isReadOnly = false;
  /** The empty folder that the servers see while the share is not mounted. */
  mountPoint: SimBackupPlace | undefined;
  /** The files that other people and programs have left. */
  readonly foreign = new Set<string>();
  /** How long it takes to send or fetch a pack. */
  packMs = 0;
  calls = 0;
  /** Rises whenever a file changes. */
  revision = 0;

  constructor(name: string, kind: SimPlaceKind) {
    this.name = name;
    this.kind = kind;
  }

  get usedBytes(): number {
    return this.files.values().reduce((sum, { length }) => sum + length, 0);
  }

  hasRoomFor(bytes: number): boolean {
    return this.capacityBytes === Infinity || this.usedBytes + bytes <= this.capacityBytes;
  }

  set(path: string, bytes: Uint8Array | undefined): void {
    if (bytes === undefined) this.files.delete(path);
    else this.files.set(path, bytes);
    this.revision += 1;
  }

  /** Returns the files and folders whose paths begin with `prefix`, up to the next slash, which a folder keeps. */
  below(prefix: string): string[] {
    const found = new Set<string>();
    for (const path of this.files.keys())
      if (path.startsWith(prefix)) found.add(path.slice(0, path.indexOf('/', prefix.length) + 1 || undefined));
    return [...found].toSorted();
  }

  /** Lets the time of one call pass. The call never returns on a node that crashes meanwhile. */
  async call(clock: Clock, transferred = ''): Promise<void> {
    this.calls += 1;
    await pause(clock, CALL_MS + (transferred.includes('.pack') ? this.packMs : 0));
  }

  /** Loses a file, or changes one of its bytes. Each type of file is equally likely. Returns the path. */
  tamper(how: 'lose' | 'change', prng: Prng): string | undefined {
    const types = [
      ...Map.groupBy(new Set(this.files.keys()).difference(this.foreign), (path) =>
        path.slice(path.lastIndexOf('.')),
      ).values(),
    ];
    if (types.length === 0) return undefined;
    const paths = types[prng.below(types.length)]!;
    const path = paths[prng.below(paths.length)]!;
    const bytes = Uint8Array.from(this.files.get(path)!);
    if (bytes.length > 0) bytes[prng.below(bytes.length)]! ^= 1;
    this.set(path, how === 'lose' ? undefined : bytes);
    this.tampered.push(path);
    return path;
  }

  /** Leaves somebody else's file or folder in one of the folders. Returns its path. */
  addForeignFile(prng: Prng): string {
    const own = [...new Set(this.files.keys()).difference(this.foreign)];
    const beside = own.length === 0 ? 'file' : own[prng.below(own.length)]!;
    const folders = beside.split('/').slice(0, prng.below(beside.split('/').length));
    const name = beside.split('/').at(-1)!;
    const names = [
      '.DS_Store',
      'notes.index',
      '@eaDir/thumbs',
      `._${name}`,
      `${name}.bak`,
      'old.pack/file',
      'pvc-notes',
    ];
    const path = [...folders, names[prng.below(names.length)]].join('/');
    this.set(path, Buffer.from('not a backup'));
    this.foreign.add(path);
    return path;
  }

  /** Returns what a server finds at the folder's path, which is looked up anew for each call. */
  diskAtPath(clock: Clock): Disk {
    const own = this.diskOf(clock);
    return new Proxy(own, { get: (_, method: keyof Disk) => (this.mountPoint?.diskOf(clock) ?? own)[method] });
  }

  /** Returns the place as a mounted folder. Without a clock, calls take no time and meet no fault. */
  diskOf(clock?: Clock): Disk {
    const call = async (transferred?: string): Promise<void> => {
      if (clock === undefined) return;
      await this.call(clock, transferred);
      if (this.isAway) throw new KontikiError('DISK_IO', `${this.name}: input/output error`, 'later');
    };
    const bytesOf = (path: string): Uint8Array => {
      const bytes = this.files.get(path);
      if (bytes === undefined) throw new KontikiError('DISK_NOT_FOUND', `${path} does not exist`, 'never');
      return bytes;
    };
    const mustWrite = (): void => {
      if (this.isReadOnly) throw new KontikiError('DISK_PERMISSION', `${this.name} is read-only`, 'never');
    };
    const nothing = (): Promise<void> => Promise.resolve();
    const fileOf = (path: string): DiskFile => ({
      path,
      size: async () => bytesOf(path).length,
      read: async (offset, length) => {
        const bytes = bytesOf(path);
        if (path.endsWith('.pack')) await call(path);
        return new Uint8Array(bytes.subarray(offset, offset + length));
      },
      write: async (offset, chunks) => {
        await call(path);
        const added = Buffer.concat(chunks);
        if (!this.hasRoomFor(added.length)) throw new KontikiError('DISK_FULL', `${this.name} is full`, 'later');
        // A file that was deleted while it is open takes the write, and stays deleted.
        if (this.files.has(path)) this.set(path, Buffer.concat([bytesOf(path).subarray(0, offset), added]));
      },
      truncate: async (size) => this.set(path, bytesOf(path).subarray(0, size)),
      sync: nothing,
      close: nothing,
    });
    return {
      open: async (path, { create = false, readOnly = false } = {}) => {
        if (create) await call();
        if (!readOnly) mustWrite();
        if (create && !this.files.has(path)) this.set(path, new Uint8Array());
        bytesOf(path);
        return fileOf(path);
      },
      exists: async (path) => (await call(), this.files.has(path)),
      list: async (folder) => {
        await call();
        if (this.files.has(folder)) throw new KontikiError('DISK_NOT_FOUND', `${folder} is not a directory`, 'never');
        const prefix = folder === '' ? '' : `${folder}/`;
        return this.below(prefix).map((path) => path.slice(prefix.length).replace('/', ''));
      },
      rename: async (from, to) => {
        await call();
        mustWrite();
        this.set(to, bytesOf(from));
        this.set(from, undefined);
      },
      remove: async (path) => (await call(), mustWrite(), this.set(path, undefined)),
      makeDirectory: nothing,
      syncDirectory: nothing,
      lock: nothing,
      freeBytes: async () => this.capacityBytes - this.usedBytes,
    };
  }
}
