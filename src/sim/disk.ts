/**
 * An in-memory disk that fails like a real disk, driven by a seed. See ports/disk.ts for what a crash may do. `crash`
 * returns the medium for the node's next incarnation.
 * Owns: delays, injected faults, revocation.
 * Imports: ports, base.
 * Read next: inode.ts (bytes of a file).
 */
import type { Disk, DiskFile, RunningHash } from '#src/base/ports/disk.ts';
import { assert, KontikiError } from '#src/base/errors.ts';
import { walTemporaryFileSuffix } from '#src/consensus/wal/names.ts';
import type { ByteFlow } from './bandwidth.ts';
import type { SimNodeClock } from './clock.ts';
import { SimInode, type SimInodeChange } from './inode.ts';
import type { Prng } from './random.ts';

/**
 * The content that survives a crash: what is on the platter and, if only the process died, what is in the kernel's
 * cache.
 */
export interface SimDiskMedium {
  readonly names: DiskNames;
}

export interface DiskFaults {
  /** If true, the disk is full: every write or creation that needs space fails with DISK_FULL. */
  full: boolean;
  /** If true, a full disk also refuses writes into space that a file already has, as a copy-on-write file system does. */
  refusesOverwrites: boolean;
  /** The number of upcoming syncs that fail with DISK_IO. Their data is then lost without any further error. */
  failSyncs: number;
  failWrites: number;
  /** The number of upcoming opens that fail with DISK_IO, as when the process has too many open files. */
  failOpens: number;
  /**
   * If true, the kernel has remounted the file system read-only: no file can be opened or written (DISK_PERMISSION).
   */
  readOnly: boolean;
  /** An extra delay for every sync, which simulates a slow disk or, with Infinity, a hung disk. */
  syncDelayMs: number;
  /** Syncs wait for this: a disk that hangs, and answers again later. */
  hang?: Promise<void> | undefined;
  /** Is told of each call that a fault could meet. */
  onCall?: (kind: 'sync' | 'write') => void;
  /** The number of bytes by which files may still grow before the disk is full. */
  spaceBytes: number;
  /** A countdown of call starts and call ends, after which `onCrash` is called; 0 means never. */
  crashInCalls: number;
  /** If true, syncs are acknowledged, but their data stays in the disk's volatile cache. */
  lies: boolean;
}

export interface SimDiskOptions {
  clock: SimNodeClock;
  prng: Prng;
  /** The medium that the previous incarnation left. Default: an empty disk. */
  medium?: SimDiskMedium;
  /** The capacity of the disk; 1 TiB by default. */
  capacityBytes?: number;
  /** The virtual time that a read, a write and a sync take. The defaults are 0.02, 0.02 and 0.5 ms. */
  readMs?: number;
  writeMs?: number;
  syncMs?: number;
  /** If set, the disk has a bandwidth. Each file gets a flow, and its sync waits for what was written before. */
  openFlow?: (() => ByteFlow) | undefined;
  /** An optional SHA-256 implementation that is faster than the project's own. */
  sha256?: (() => RunningHash) | undefined;
  /** Called when the node has to crash in the middle of a call to its disk (`crashInCalls`). */
  onCrash?: () => void;
}

export interface SimDisk extends Disk {
  readonly faults: DiskFaults;
  /** The number of calls that have completed. */
  readonly completions: number;
  /** Corrupts data at rest by inverting one bit of a file. */
  flipBit(path: string, offset: number, bit?: number): void;
  /** Makes the 4096-byte page at `offset` unreadable until it is rewritten. */
  loseSector(path: string, offset: number): void;
  /**
   * Crashes the node: none of its pending or future calls ever completes. `power` loses unsynced data as the seed
   * decides; `process` (kill -9) keeps what the kernel had accepted, still unsynced.
   */
  crash(kind?: 'power' | 'process'): SimDiskMedium;
  /** Makes all data durable now, for a disk that has been acknowledging syncs without performing them. */
  flush(): void;
  /**
   * Returns the content that a power cut at this moment would leave, drawn from a separate generator. This disk keeps
   * running.
   */
  afterPowerCut(prng: Prng): SimDiskMedium;
}

const loseAllChance = 0.6;
const fillingBytesMin = 64 * 1024;
const tebibyte = 2 ** 40;
/** A write waits while its file has more than this in the kernel's cache. */
const dirtyBytesMax = 64 * 1024 * 1024;

export function createSimDisk(options: SimDiskOptions): SimDisk {
  return new MemoryDisk(options);
}

/** For a file that holds only references to its records: makes its next sync wait as if it had got these bytes. */
export function chargeSimDisk(disk: Disk, path: string, countBytes: () => number): void {
  if (disk instanceof MemoryDisk) disk.flowOf(path)?.send(countBytes(), () => undefined);
}

class MemoryDisk implements SimDisk {
  readonly faults: DiskFaults = {
    full: false,
    refusesOverwrites: false,
    failSyncs: 0,
    failWrites: 0,
    failOpens: 0,
    readOnly: false,
    syncDelayMs: 0,
    spaceBytes: Number.POSITIVE_INFINITY,
    crashInCalls: 0,
    lies: false,
  };
  completions = 0;
  readonly sha256?: () => RunningHash;
  readonly #onCrash: () => void;
  readonly #names: DiskNames;
  readonly #clock: SimNodeClock;
  readonly #prng: Prng;
  readonly #capacityBytes: number;
  readonly #delays: { read: number; write: number; sync: number };
  readonly #openFlow: SimDiskOptions['openFlow'];
  /** The files that were written since their last sync. */
  readonly #flows = new Map<string, ByteFlow>();
  #crashed = false;
  #locked = false;
  #filling = new Uint8Array();

  constructor(options: SimDiskOptions) {
    this.#names = options.medium?.names ?? new DiskNames();
    this.#clock = options.clock;
    this.#prng = options.prng;
    this.#openFlow = options.openFlow;
    if (options.sha256 !== undefined) this.sha256 = options.sha256;
    this.#onCrash = options.onCrash ?? (() => undefined);
    this.#capacityBytes = options.capacityBytes ?? tebibyte;
    this.#delays = { read: options.readMs ?? 0.02, write: options.writeMs ?? 0.02, sync: options.syncMs ?? 0.5 };
  }

  open(path: string, options: { create?: boolean } = {}): Promise<DiskFile> {
    return this.#call(this.#delays.write, () => {
      if (this.faults.readOnly) throw readOnly('open', path);
      if (this.#takeFault('failOpens')) throw ioError('open', path);
      const found = this.#names.file(checked(path));
      if (found !== undefined) return this.#handle(path, found);
      if (options.create !== true || !this.#names.hasDirectory(parentOf(path))) throw notFound('open', path);
      this.#needSpace(0, path);
      const inode = new SimInode();
      this.#names.change({ kind: 'link', path, inode });
      return this.#handle(path, inode);
    });
  }

  exists(path: string): Promise<boolean> {
    const checkExists = (): boolean => this.#names.file(path) !== undefined || this.#names.hasDirectory(path);
    return this.#call(this.#delays.read, checkExists);
  }

  list(directory: string): Promise<string[]> {
    return this.#call(this.#delays.read, () => this.#names.list(checked(directory)));
  }

  makeDirectory(directory: string): Promise<void> {
    return this.#call(this.#delays.write, () => {
      const parts = checked(directory).split('/');
      for (let depth = 1; depth <= parts.length; depth += 1) {
        const path = parts.slice(0, depth).join('/');
        if (!this.#names.hasDirectory(path)) this.#names.change({ kind: 'directory', path });
      }
    });
  }

  rename(from: string, to: string): Promise<void> {
    return this.#call(this.#delays.write, () => {
      const inode = this.#names.file(checked(from));
      if (inode === undefined || !this.#names.hasDirectory(parentOf(checked(to)))) throw notFound('rename', from);
      if (from !== to) this.#names.change({ kind: 'rename', from, to, inode });
    });
  }

  remove(path: string): Promise<void> {
    return this.#call(this.#delays.write, () => {
      if (this.#names.hasDirectory(path)) throw ioError('remove', path);
      if (this.#names.file(checked(path)) !== undefined) this.#names.change({ kind: 'unlink', path });
    });
  }

  syncDirectory(directory: string): Promise<void> {
    if (this.#crashed) return never();
    const covered = this.#names.syncable(checked(directory));
    return this.#syncCall(() => {
      if (!this.#names.hasDirectory(directory)) throw notFound('sync', directory);
      if (this.#takeFault('failSyncs')) throw ioError('sync', directory);
      if (!this.faults.lies) this.#names.finishSync(covered);
    });
  }

  freeBytes(): Promise<number> {
    return this.#call(this.#delays.read, () =>
      this.faults.full ? 0 : Math.min(this.faults.spaceBytes, this.#capacityBytes - this.#usedBytes()),
    );
  }

  lock(): Promise<void> {
    return this.#call(this.#delays.write, () => {
      if (this.#locked)
        throw new KontikiError('DISK_LOCKED', 'the data directory is held by process 1, this one', 'never');
      this.#locked = true;
    });
  }

  flipBit(path: string, offset: number, bit = 0): void {
    const inode = this.#names.file(path);
    assert(inode !== undefined, `no file ${path} to damage`);
    inode.flipBit(offset, bit);
  }

  loseSector(path: string, offset: number): void {
    const inode = this.#names.file(path);
    assert(inode !== undefined, `no file ${path} to damage`);
    inode.lose(offset);
  }

  crash(kind: 'power' | 'process' = 'power'): SimDiskMedium {
    assert(!this.#crashed, 'this disk has crashed before');
    this.#crashed = true;
    for (const flow of this.#flows.values()) flow.clear();
    // A disk that fakes its syncs usually loses its whole cache.
    const losesAll = this.faults.lies && this.#prng.chance(loseAllChance);
    if (kind === 'power') return { names: this.#names.afterPowerCut(this.#prng, losesAll) };
    for (const inode of this.#names.inodes()) inode.afterProcessDeath(this.#prng);
    return { names: this.#names };
  }

  flush(): void {
    this.#names.flush();
  }

  afterPowerCut(prng: Prng): SimDiskMedium {
    return { names: this.#names.afterPowerCut(prng) };
  }

  #handle(path: string, inode: SimInode): DiskFile {
    let closed = false;
    const open = (): void => assert(!closed, `file ${path} is used after close`);
    return {
      path,
      size: () => this.#call(this.#delays.read, () => inode.size),
      read: (offset, length) => (open(), this.#call(this.#delays.read, () => readFrom(path, inode, offset, length))),
      write: (offset, chunks) => (open(), this.#write(path, inode, { offset, chunks })),
      truncate: (size) => (open(), this.#begin(path, inode, { kind: 'truncate', size, done: false })),
      sync: () => (open(), this.#sync(path, inode)),
      close: () => this.#call(0, () => void (closed = true)),
    };
  }

  #write(path: string, inode: SimInode, { offset, chunks }: { offset: number; chunks: Uint8Array[] }): Promise<void> {
    const bytes = this.#copyOf(chunks);
    const written = this.#begin(path, inode, { kind: 'write', offset, bytes, done: false });
    const flow = this.flowOf(path);
    flow?.send(bytes.length, () => undefined);
    return flow !== undefined && flow.queuedBytes > dirtyBytesMax ? written.then(() => this.#drained(flow)) : written;
  }

  /** The zeros of a new log segment are free. A log that has run for long reuses its segments, and a short run stands for that. */
  flowOf(path: string): ByteFlow | undefined {
    if (this.#openFlow === undefined || this.#crashed || path.endsWith(walTemporaryFileSuffix)) return undefined;
    return this.#flows.getOrInsertComputed(path, this.#openFlow);
  }

  #drained(flow: ByteFlow): Promise<void> {
    return this.#crashed ? never() : new Promise((resolve) => flow.send(0, () => this.#clock.run(resolve)));
  }

  /** A log fills its segments with one block, again and again. All those writes share one copy. */
  #copyOf(chunks: readonly Uint8Array[]): Uint8Array {
    if (chunks.length === 1 && chunks[0]!.length >= fillingBytesMin) {
      if (Buffer.compare(chunks[0]!, this.#filling) !== 0) this.#filling = new Uint8Array(chunks[0]!);
      return this.#filling;
    }
    const bytes = new Uint8Array(chunks.reduce((sum, chunk) => sum + chunk.length, 0));
    let at = 0;
    for (const chunk of chunks) {
      bytes.set(chunk, at);
      at += chunk.length;
    }
    return bytes;
  }

  /**
   * Starts a change. It counts as begun as soon as it is requested, because a crash while it is in flight may keep
   * parts of it.
   */
  #begin(path: string, inode: SimInode, change: SimInodeChange): Promise<void> {
    if (this.#crashed) return never();
    if (this.faults.readOnly)
      return this.#call(this.#delays.write, () => {
        throw readOnly('write', path);
      });
    const endsAt = change.kind === 'write' ? change.offset + change.bytes.length : change.size;
    const grows = Math.max(0, endsAt - inode.size);
    const refused =
      this.#takeFault('failWrites') ||
      (change.kind === 'write' && !inode.isWritable(change.offset, change.bytes.length));
    if (change.kind === 'write') this.faults.onCall?.('write');
    const needsSpace = grows > 0 || (change.kind === 'write' && this.faults.refusesOverwrites);
    const fits = !needsSpace || this.#fits(grows);
    if (!refused && fits) inode.begin(change);
    if (fits) this.faults.spaceBytes -= grows;
    return this.#call(this.#delays.write, () => {
      if (refused) throw ioError('write', path);
      if (!fits) throw full('write', path);
      inode.finish(change);
    });
  }

  #sync(path: string, inode: SimInode): Promise<void> {
    if (this.#crashed) return never();
    const covered = inode.syncable();
    const finish = (): void => {
      if (this.#takeFault('failSyncs')) {
        inode.failSync(covered, this.#prng);
        throw ioError('sync', path);
      }
      if (!this.faults.lies) inode.finishSync(covered);
    };
    const flow = this.#flows.get(path);
    if (flow === undefined) return this.#syncCall(finish);
    return this.#drained(flow).then(() => {
      if (flow.queuedBytes === 0) this.#flows.delete(path);
      return this.#syncCall(finish);
    });
  }

  #call<T>(delayMs: number, effect: () => T): Promise<T> {
    this.#mayCrash();
    if (this.#crashed || delayMs === Number.POSITIVE_INFINITY) return never();
    return new Promise((resolve, reject) => {
      this.#clock.outside(delayMs, () => {
        if (this.#crashed) return;
        this.completions += 1;
        try {
          const value = effect();
          // The call has taken effect, but the node may crash before it sees the result.
          this.#mayCrash();
          if (!this.#crashed) resolve(value);
        } catch (error) {
          reject(error as Error);
        }
      });
    });
  }

  #mayCrash(): void {
    if (this.faults.crashInCalls <= 0) return;
    this.faults.crashInCalls -= 1;
    if (this.faults.crashInCalls === 0) this.#onCrash();
  }

  #takeFault(kind: 'failSyncs' | 'failWrites' | 'failOpens'): boolean {
    if (this.faults[kind] <= 0) return false;
    this.faults[kind] -= 1;
    return true;
  }

  #needSpace(bytes: number, path: string): void {
    if (!this.#fits(bytes)) throw full('create', path);
  }

  #syncCall(finish: () => void): Promise<void> {
    // Nobody clears the `hang` of a crashed disk, so a sync that has waited for it would try again without end.
    if (this.#crashed) return never();
    const { hang, syncDelayMs, onCall } = this.faults;
    onCall?.('sync');
    return hang?.then(() => this.#syncCall(finish)) ?? this.#call(this.#delays.sync + syncDelayMs, finish);
  }

  #fits(bytes: number): boolean {
    if (this.faults.full || bytes > this.faults.spaceBytes) return false;
    return this.#capacityBytes === tebibyte || this.#usedBytes() + bytes <= this.#capacityBytes;
  }

  #usedBytes(): number {
    let sum = 0;
    for (const inode of this.#names.inodes()) sum += inode.size;
    return sum;
  }
}

function never<T>(): Promise<T> {
  return new Promise(() => undefined);
}

function readFrom(path: string, inode: SimInode, offset: number, length: number): Uint8Array {
  if (!inode.isReadable(offset, length)) throw ioError('read', path);
  return inode.read(offset, length);
}

function checked(path: string): string {
  assert(!path.startsWith('/') && !path.split('/').includes('..'), `disk path ${path} leaves the data directory`);
  return path;
}

function notFound(verb: string, path: string): KontikiError {
  return new KontikiError('DISK_NOT_FOUND', `could not ${verb} ${path}: there is no such file or directory`, 'never');
}

function ioError(verb: string, path: string): KontikiError {
  return new KontikiError('DISK_IO', `could not ${verb} ${path}: input/output error; check the disk`, 'never');
}

function readOnly(verb: string, path: string): KontikiError {
  return new KontikiError('DISK_PERMISSION', `could not ${verb} ${path}: the file system is read-only`, 'never');
}

function full(verb: string, path: string): KontikiError {
  return new KontikiError('DISK_FULL', `could not ${verb} ${path}: the disk is full; free space there`, 'later');
}

type NameChange =
  | { kind: 'link'; path: string; inode: SimInode }
  | { kind: 'unlink'; path: string }
  | { kind: 'rename'; from: string; to: string; inode: SimInode }
  | { kind: 'directory'; path: string };

interface Tree {
  files: Map<string, SimInode>;
  directories: Set<string>;
}

/**
 * The directory tree of a simulated disk. It is journaled as in ext4 or XFS: name changes become durable in order, and
 * after a power cut a prefix of the unsynced changes survives.
 * Imports: ./inode.ts, ./random.ts.
 */
class DiskNames {
  readonly #current: Tree;
  readonly #durable: Tree;
  #journal: NameChange[] = [];

  constructor(durable: Tree = { files: new Map(), directories: new Set(['']) }) {
    this.#durable = durable;
    this.#current = { files: new Map(durable.files), directories: new Set(durable.directories) };
  }

  file(path: string): SimInode | undefined {
    return this.#current.files.get(path);
  }

  inodes(): Iterable<SimInode> {
    return this.#current.files.values();
  }

  hasDirectory(path: string): boolean {
    return this.#current.directories.has(path);
  }

  change(change: NameChange): void {
    applyTo(this.#current, change);
    this.#journal.push(change);
  }

  list(directory: string): string[] {
    const names = [...this.#current.files.keys(), ...this.#current.directories]
      .filter((path) => path !== '' && parentOf(path) === directory)
      .map((path) => path.slice(path.lastIndexOf('/') + 1));
    return names.toSorted();
  }

  syncable(directory: string): Set<NameChange> {
    return new Set(this.#journal.filter((change) => parentsOf(change).includes(directory)));
  }

  finishSync(covered: Set<NameChange>): void {
    for (const change of this.#journal) if (covered.has(change)) applyTo(this.#durable, change);
    this.#journal = this.#journal.filter((change) => !covered.has(change));
  }

  /** Makes all completed changes to names and file contents durable. */
  flush(): void {
    for (const inode of this.inodes()) inode.finishSync(inode.syncable());
    this.finishSync(new Set(this.#journal));
  }

  /** Returns the tree that survives a power cut. With `losesAll`, everything that was not synced is lost. */
  afterPowerCut(prng: Prng, losesAll = false): DiskNames {
    const files = new Map(this.#durable.files);
    const tree: Tree = { files, directories: new Set(this.#durable.directories) };
    const kept = losesAll ? 0 : prng.below(this.#journal.length + 1);
    for (const change of this.#journal.slice(0, kept)) applyTo(tree, change);
    // A file cannot be reached when its directory did not become durable.
    const reached = [...tree.files].filter(([path]) => ancestorsOf(path).every((one) => tree.directories.has(one)));
    const survivors = new Map<SimInode, SimInode>();
    const after = (inode: SimInode): SimInode => {
      const known = (survivors.get(inode) ?? losesAll) ? inode.durable() : inode.afterPowerCut(prng);
      survivors.set(inode, known);
      return known;
    };
    return new DiskNames({
      files: new Map(reached.map(([path, inode]) => [path, after(inode)])),
      directories: new Set(
        [...tree.directories].filter((path) => ancestorsOf(path).every((one) => tree.directories.has(one))),
      ),
    });
  }
}

function parentOf(path: string): string {
  return path.includes('/') ? path.slice(0, path.lastIndexOf('/')) : '';
}

function ancestorsOf(path: string): string[] {
  return path === '' ? [] : [parentOf(path), ...ancestorsOf(parentOf(path))];
}

function parentsOf(change: NameChange): string[] {
  return change.kind === 'rename' ? [parentOf(change.from), parentOf(change.to)] : [parentOf(change.path)];
}

function applyTo(tree: Tree, change: NameChange): void {
  if (change.kind === 'directory') tree.directories.add(change.path);
  if (change.kind === 'unlink') tree.files.delete(change.path);
  if (change.kind === 'link') tree.files.set(change.path, change.inode);
  if (change.kind === 'rename') {
    // The old name may by now belong to another file whose creation was synced before this.
    if (tree.files.get(change.from) === change.inode) tree.files.delete(change.from);
    tree.files.set(change.to, change.inode);
  }
}
