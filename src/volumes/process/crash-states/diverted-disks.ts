/**
 * Serves the volumes of an experiment on crash states from memory, and records what the kernel does to them. Their real
 * content is neither read nor changed.
 *
 * Every request is carried out, recorded and answered in one turn of the event loop. The record is therefore one order
 * for all disks, that of the answers. The experiment depends on that: a flush promises durability only for writes that
 * have completed, and here these are exactly the earlier writes in the record. Otherwise a state could lack a write that
 * a flush had covered, and blame an application that has synced.
 * Read next: memory-disk.ts, held-requests.ts, src/node/crash-states/crash-states.ts (the caller).
 */
import {
  DISK_BLOCK_BYTES,
  DISK_MESSAGE_BLOCKS_MAX,
  type DiskBlockContent,
  type DiskEvent,
  type DivertedDisksRequest,
  type JournalCommits,
  type TakenDiskEvents,
} from '#src/base/crash-states.ts';
import { assert, KontikiError } from '#src/base/errors.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { FaultyVolume } from '../devices/faulty-device.ts';
import { FUSE_FILE_ERRNO } from '../devices/fuse.ts';
import { HeldRequests } from './held-requests.ts';
import { type ChangedBlock, MemoryDisk } from './memory-disk.ts';
import { LINUX_PAGE_CACHE, type PageCacheControl } from './page-cache.ts';

/** The most memory for the disks' blocks and the events that have not been taken yet. */
const MEMORY_BYTES_MAX = 2 * 1024 ** 3;
const MOUNT_FLAGS: Record<JournalCommits, string[]> = {
  late: [],
  early: ['dirsync'],
  eager: ['dirsync', 'sync'],
  reordered: [],
};
/**
 * ext4 otherwise commits its journal every 5 s. That stands in for a missing sync whenever the application takes that long
 * until its answer, so a busy machine would pass what an idle one fails. XFS has no such option for one mount.
 */
const NO_TIMED_COMMITS = 'commit=86400';

type DivertibleVolume = Pick<FaultyVolume, 'requests' | 'file'> & { id: string };
type KeptEvent =
  | Exclude<DiskEvent, { type: 'write' }>
  | ({ type: 'write'; disk: number; isHeld?: true } & ChangedBlock);

export interface DivertedDisk {
  mountFlagsOf(fileSystem: string): string[];
  /** Calls `format` if the disk is blank. */
  formatIfBlank(bytes: number, format: () => Promise<void>): Promise<void>;
  noteMount(path: string): void;
}

interface DivertedDisksHost {
  clock: Pick<Clock, 'after'>;
  isServed: (id: string) => boolean;
  pageCache?: PageCacheControl;
}

const refusal = (message: string): KontikiError => new KontikiError('VOLUME_FAULT', message, 'never');

export class DivertedDisks {
  readonly #host: DivertedDisksHost;
  #session: DiskSession | undefined;

  constructor(host: DivertedDisksHost) {
    this.#host = host;
  }

  has(id: string): boolean {
    return this.#session?.volumes.includes(id) === true;
  }

  /** Takes over the kernel's requests to a volume that is about to be mounted, if it is diverted. */
  divert(volume: DivertibleVolume): DivertedDisk | undefined {
    return this.#session?.divert(volume);
  }

  /** @throws VOLUME_FAULT. */
  async answer(request: DivertedDisksRequest): Promise<TakenDiskEvents | undefined> {
    if (request.type === 'divert') {
      this.#requireUnmounted(request.volumes);
      this.#session = new DiskSession(request.volumes, this.#host);
      return undefined;
    }
    const session = this.#session;
    if (request.type === 'end') return (this.#session = undefined);
    if (session === undefined) throw refusal('the volume process has restarted, and has lost the recorded disks');
    if (session.isFull)
      throw refusal(`the application has written more than ${MEMORY_BYTES_MAX / 2 ** 30} GiB, which is the limit`);
    if (session.held.failure !== undefined)
      throw refusal(
        `the writes cannot be reordered; leave 'reordered' out of crashStates.commits: ${session.held.failure}`,
      );
    if (request.type === 'take') return session.take();
    if (request.type === 'fail') session.failAfter(request.after);
    else if (request.type === 'hold') await session.held.change(request);
    else if (request.type === 'writeBack') await session.writeBack();
    else if (request.type === 'prepare') await session.prepare();
    else {
      // The page cache of a mounted file system would mix the old state into the new one.
      this.#requireUnmounted(session.volumes);
      if (request.type === 'reset') session.reset(request.record);
      else session.load(request.blocks);
    }
    return undefined;
  }

  #requireUnmounted(volumes: readonly string[]): void {
    const mounted = volumes.find(this.#host.isServed);
    if (mounted !== undefined) throw refusal(`the volume ${mounted} is still mounted`);
  }
}

class DiskSession {
  readonly volumes: readonly string[];
  readonly held: HeldRequests;
  isFull = false;
  readonly #pageCache: PageCacheControl;
  /** By disk, since the last reset. A raw block volume has none. */
  readonly #mounts = new Map<number, { path: string; prepared?: Promise<unknown> }>();
  readonly #disks: MemoryDisk[];
  /** Undefined while nothing is recorded. The first `#taken` have been handed out. */
  #events: KeptEvent[] | undefined;
  #taken = 0;
  #record: JournalCommits | undefined;
  #requestsBeforeFailure = Infinity;
  #failed: TakenDiskEvents['failed'];

  constructor(volumes: readonly string[], { clock, pageCache = LINUX_PAGE_CACHE }: DivertedDisksHost) {
    this.#pageCache = pageCache;
    this.held = new HeldRequests(clock, async (files) => {
      const paths = [...this.#mounts.values()].map(({ path }) => path);
      if (paths.length > 0) await pageCache.overtake(paths, files);
    });
    this.volumes = volumes;
    this.#disks = volumes.map(() => new MemoryDisk());
  }

  reset(record: JournalCommits | undefined): void {
    this.#record = record;
    this.#mounts.clear();
    for (const disk of this.#disks) disk.reset();
    this.#events = record === undefined ? undefined : [];
    this.#taken = 0;
    this.#requestsBeforeFailure = Infinity;
    this.#failed = undefined;
  }

  load(blocks: readonly DiskBlockContent[]): void {
    for (const { disk, block, data } of blocks) {
      const bytes = data === undefined ? undefined : Buffer.from(data, 'base64');
      if (this.#disks[disk] === undefined || (bytes?.length ?? DISK_BLOCK_BYTES) !== DISK_BLOCK_BYTES)
        throw refusal(`block ${block} of disk ${disk} is not a whole block of one of the ${this.#disks.length} disks`);
      this.#disks[disk].load({ block, data: bytes });
    }
    this.#checkMemory();
  }

  async writeBack(): Promise<void> {
    for (const { path } of this.#mounts.values()) await this.#pageCache.writeBack(path);
  }

  /** Each disk is prepared once. Before a later container, a sync would make the writes of the earlier ones durable. */
  async prepare(): Promise<void> {
    const events = this.#events;
    if (events === undefined) return;
    for (const [disk, mount] of this.#mounts)
      await (mount.prepared ??= this.#pageCache
        .writeBack(mount.path)
        .then(() => events.push({ type: 'prepared', disk })));
  }

  failAfter(requests: number): void {
    this.#requestsBeforeFailure = requests;
  }

  take(): TakenDiskEvents {
    const all = this.#events ?? [];
    const events = all.slice(this.#taken, this.#taken + DISK_MESSAGE_BLOCKS_MAX).map((event): DiskEvent => {
      if (event.type !== 'write') return event;
      const { data, ...write } = event;
      return data === undefined ? write : { ...write, data: data.toString('base64') };
    });
    this.#taken += events.length;
    const left = all.length - this.#taken;
    if (this.#taken >= left) this.#taken -= all.splice(0, this.#taken).length;
    return { events, left, ...(this.#failed && { failed: this.#failed }) };
  }

  divert({ id, requests, file }: DivertibleVolume): DivertedDisk | undefined {
    const disk = this.volumes.indexOf(id);
    const memory = this.#disks[disk];
    if (memory === undefined) return undefined;
    const change = (request: number, failure: NonNullable<TakenDiskEvents['failed']>, act: () => void): void => {
      if (this.#shouldFail(failure)) file.fail(request, FUSE_FILE_ERRNO.EIO);
      else {
        act();
        file.answer(request);
      }
      file.free(request, true);
    };
    const writeAt = (at: number) => ({ type: 'write', disk, block: Math.floor(at / DISK_BLOCK_BYTES) }) as const;
    requests.read = (request, at, length) => file.answer(request, memory.read(at, length));
    requests.write = (request, at, data) => {
      const carryOut = (): void => change(request, writeAt(at), () => this.#note(disk, memory.write(at, data)));
      if (!this.held.write(disk, data, carryOut)) return;
      for (const one of memory.blocksAfter(at, data)) this.#events?.push({ type: 'write', disk, isHeld: true, ...one });
    };
    requests.discard = (request, at, length) =>
      change(request, writeAt(at), () => this.#note(disk, memory.discard(at, length)));
    requests.flush = (request) =>
      this.held.flush(disk, () =>
        change(request, { type: 'flush', disk }, () => this.#events?.push({ type: 'flush', disk })),
      );
    return {
      mountFlagsOf: (fileSystem) => [
        ...MOUNT_FLAGS[this.#record ?? 'late'],
        ...(fileSystem === 'ext4' && this.#record !== undefined ? [NO_TIMED_COMMITS] : []),
      ],
      noteMount: (path) => void this.#mounts.set(disk, { ...this.#mounts.get(disk), path }),
      formatIfBlank: async (bytes, format) => {
        if (!memory.isBlank) return;
        await format();
        this.#events?.push({ type: 'formatted', disk, bytes });
      },
    };
  }

  #shouldFail(failure: NonNullable<TakenDiskEvents['failed']>): boolean {
    if (this.isFull) return true;
    this.#requestsBeforeFailure -= 1;
    if (this.#requestsBeforeFailure !== -1) return false;
    assert(this.#failed === undefined, 'invariant: one request fails between two resets');
    this.#failed = failure;
    return true;
  }

  #note(disk: number, changed: readonly ChangedBlock[]): void {
    for (const one of changed) this.#events?.push({ type: 'write', disk, ...one });
    this.#checkMemory();
  }

  /** An event shares its block with the disk until that is overwritten, so the sum errs on the safe side. */
  #checkMemory(): void {
    const blocks = this.#disks.reduce((sum, disk) => sum + disk.blockCount, this.#events?.length ?? 0);
    this.isFull ||= blocks * DISK_BLOCK_BYTES > MEMORY_BYTES_MAX;
  }
}
