/** FUSE, loop devices and mounts of a simulated machine. Its only file system has one superblock, in the first page. */
import { KontikiError } from '#src/base/errors.ts';
import { pause } from '#src/base/loop.ts';
import type { SyncTarget } from '#src/volumes/process/devices/device.ts';
import type { FuseFileRequestHandler } from '#src/volumes/process/devices/fuse.ts';
import type { VolumeFuseFile, VolumeKernel } from '#src/volumes/process/machine.ts';
import type { SimWorld } from '#src/sim/clock.ts';
import type { Prng } from '#src/sim/random.ts';
import { SIM_DISK_PAGE_BYTES } from './files.ts';
import type { SimProcessIncarnation } from './network.ts';

const SUPERBLOCK = 0x53;
/** The byte with which the buffer of a write is overwritten once it is freed. */
const REUSED = 0xee;

export type SimDeviceRequest =
  | { type: 'write'; at: number; data: Buffer }
  | { type: 'read' | 'discard'; at: number; length: number }
  | { type: 'flush' };

/** The result of a device request; undefined if it failed. Only a read returns bytes. */
export type SimDeviceResult = Buffer | undefined;
const DONE = Buffer.alloc(0);

/** A FUSE connection, with the loop device and the file system on it. */
export class SimVolumeDevice {
  folder = '';
  /** The size of the loop device. */
  bytes = 0;
  isAborted = false;
  /** True if a write or flush has failed. */
  hasFailed = false;
  file: SimFile | undefined;
  readonly holders = new Set<SimProcessIncarnation>();
  /** Writes back what a Pod has written. */
  writeBack: (() => Promise<boolean>) | undefined;
  /** The same for the sync of each second, which must not pass for the one before a snapshot or an unmount. */
  writeBackOnSchedule: (() => Promise<boolean>) | undefined;
  readonly #world: SimWorld;
  readonly #unread: number[] = [];
  readonly #open = new Map<number, { request: SimDeviceRequest; done: (outcome: SimDeviceResult) => void }>();
  #next = 0;

  constructor(world: SimWorld) {
    this.#world = world;
  }

  ask(request: SimDeviceRequest): Promise<SimDeviceResult> {
    if (this.isAborted) return Promise.resolve(undefined);
    return new Promise((done) => {
      this.#next += 2;
      this.#open.set(this.#next, { request, done });
      this.#unread.push(this.#next);
      this.wake();
    });
  }

  wake(): void {
    const { file } = this;
    file?.life.clock.outside(0.01, () => {
      while (this.#unread.length > 0 && file.isReading && !this.isAborted) {
        const id = this.#unread.shift()!;
        file.take(id, this.#open.get(id)!.request);
      }
    });
  }

  finish(id: number, outcome: SimDeviceResult): void {
    const open = this.#open.get(id);
    if (open === undefined) return;
    this.#open.delete(id);
    if (outcome === undefined && open.request.type !== 'read') this.hasFailed = true;
    this.#world.after(0.01, () => open.done(outcome));
  }

  release(life: SimProcessIncarnation): void {
    if (this.holders.delete(life) && this.holders.size === 0) this.abort();
  }

  abort(): void {
    this.isAborted = true;
    for (const id of [...this.#open.keys()]) this.finish(id, undefined);
  }
}

class SimFile implements VolumeFuseFile {
  readonly descriptor: number;
  readonly life: SimProcessIncarnation;
  /** The data of the writes that the process has not freed. */
  readonly lent = new Map<number, Buffer>();
  bytes: number;
  readonly #device: SimVolumeDevice;
  readonly #requests: FuseFileRequestHandler;
  readonly #waiting = new Set<number>();
  #isServing = false;
  #isPaused = false;

  constructor(
    device: SimVolumeDevice,
    of: { descriptor: number; life: SimProcessIncarnation; bytes: number; requests: FuseFileRequestHandler },
  ) {
    this.#device = device;
    this.descriptor = of.descriptor;
    this.life = of.life;
    this.bytes = of.bytes;
    this.#requests = of.requests;
  }

  get waiting(): number {
    return this.#waiting.size;
  }
  get isReading(): boolean {
    return this.#isServing && !this.#isPaused;
  }

  take(id: number, request: SimDeviceRequest): void {
    this.#waiting.add(id);
    if (request.type === 'flush') this.#requests.flush(id);
    else if (request.type !== 'write') this.#requests[request.type](id, request.at, request.length);
    else if (request.at + request.data.length > this.bytes) this.fail(id);
    else {
      this.lent.set(id, request.data);
      this.#requests.write(id, request.at, request.data);
    }
  }

  async serve(): Promise<void> {
    await pause(this.life.clock, 0.1);
    this.#isServing = true;
    this.#device.file = this;
    this.#device.wake();
  }

  pause(): void {
    this.#isPaused = true;
  }

  resume(): void {
    this.#isPaused = false;
    this.#device.wake();
  }

  close(): void {
    this.#isServing = false;
    this.#device.release(this.life);
  }

  answer(id: number, data?: Uint8Array): void {
    if (this.#waiting.delete(id)) this.#device.finish(id, data === undefined ? DONE : Buffer.from(data));
  }

  fail(id: number): void {
    if (this.#waiting.delete(id)) this.#device.finish(id, undefined);
  }

  free(id: number, isReusable: boolean): void {
    if (isReusable) this.lent.get(id)?.fill(REUSED);
    this.lent.delete(id);
  }
}

export interface SimVolumeKernelEvents {
  formats(id: string): void;
  /** Called when a container that started now would write to the machine's own disk instead of the volume. */
  exposed(path: string): void;
}

const failure = (what: string): KontikiError => new KontikiError('VOLUME_COMMAND', `${what} failed`, 'later');

/** The kernel state of a simulated machine, which lasts from one boot to the next. */
export class SimVolumeKernel {
  /** The mounts, keyed by path. `isForPod` marks a bind mount. */
  readonly mounts = new Map<string, { device: SimVolumeDevice; isForPod: boolean; isReadOnly?: boolean }>();
  /** The devices, keyed by file descriptor, which also names the loop device. */
  readonly devices = new Map<number, SimVolumeDevice>();
  /** The paths of the file systems that were trimmed, in order. */
  readonly trims: string[] = [];
  readonly #world: SimWorld;
  readonly #prng: Prng;
  readonly #events: SimVolumeKernelEvents;
  #nextDescriptor = 10;

  constructor(world: SimWorld, prng: Prng, events: SimVolumeKernelEvents) {
    this.#world = world;
    this.#prng = prng;
    this.#events = events;
  }

  /** Passes a file descriptor to a process. */
  give(life: SimProcessIncarnation, descriptor: number): void {
    const device = this.devices.get(descriptor);
    device?.holders.add(life);
    life.onEnd.add(() => device?.release(life));
  }

  portFor(life: SimProcessIncarnation): VolumeKernel {
    /** An external command takes a few milliseconds. If this process exits meanwhile, the command has no effect. */
    const run = (): Promise<void> => pause(life.clock, 1 + this.#prng.below(10));
    const deviceOf = (loop: string): SimVolumeDevice =>
      this.devices.get(Number(loop.slice('/dev/loop'.length))) ?? dead;
    const targetOf = (target: SyncTarget): SimVolumeDevice | undefined =>
      'device' in target ? deviceOf(target.device) : this.mounts.get(target.path)?.device;
    const dead = new SimVolumeDevice(this.#world);
    dead.abort();
    const below = (path: string): [number, SimVolumeDevice][] =>
      [...this.devices].filter(([, { folder }]) => folder === path || folder.startsWith(`${path}/`));
    const requestDevice = async (device: SimVolumeDevice, request: SimDeviceRequest): Promise<Buffer> => {
      const outcome = await device.ask(request);
      await run();
      if (outcome === undefined) throw failure(request.type);
      return outcome;
    };
    const unmount = async (path: string): Promise<undefined> => {
      await run();
      this.mounts.delete(path);
    };
    const cleanUp = async (folder: string): Promise<string[]> => {
      await run();
      for (const [descriptor, device] of below(folder)) {
        device.abort();
        this.devices.delete(descriptor);
        for (const [path, mount] of this.mounts)
          if (mount.device === device && this.mounts.delete(path) && mount.isForPod) this.#events.exposed(path);
      }
      return [];
    };
    return {
      missingHere: () => undefined,
      openFuse: () => {
        const descriptor = (this.#nextDescriptor += 1);
        this.devices.set(descriptor, new SimVolumeDevice(this.#world));
        this.give(life, descriptor);
        return descriptor;
      },
      closeFuse: (descriptor) => this.devices.get(descriptor)?.release(life),
      fileOf: (descriptor, bytes, requests) =>
        new SimFile(this.devices.get(descriptor) ?? dead, { descriptor, life, bytes, requests }),
      mountFuse: async (descriptor, folder) => {
        this.devices.get(descriptor)!.folder = folder;
        await run();
      },
      attach: async (folder) => {
        await run();
        const [descriptor, device] = below(folder).at(-1) ?? [];
        if (device?.file === undefined || device.isAborted) throw failure('losetup');
        device.bytes = device.file.bytes;
        return `/dev/loop${descriptor}`;
      },
      format: async (loop) => {
        const device = deviceOf(loop);
        this.#events.formats(device.folder.slice(device.folder.lastIndexOf('/') + 1));
        await requestDevice(device, { type: 'write', at: 0, data: Buffer.alloc(SIM_DISK_PAGE_BYTES, SUPERBLOCK) });
        await requestDevice(device, { type: 'flush' });
      },
      growUnmounted: run,
      repairExt4: async (loop) => {
        const [first] = await requestDevice(deviceOf(loop), { type: 'read', at: 0, length: SIM_DISK_PAGE_BYTES });
        return { outcome: first === SUPERBLOCK ? 'clean' : 'failed', output: '' };
      },
      mountDevice: async (loop, _type, path) => {
        const device = deviceOf(loop);
        const [first] = await requestDevice(device, { type: 'read', at: 0, length: SIM_DISK_PAGE_BYTES });
        if (first !== SUPERBLOCK) throw failure('mount');
        this.mounts.set(path, { device, isForPod: false });
      },
      grow: async (_folder, loop, bytes) => {
        await run();
        const device = deviceOf(loop);
        device.bytes = device.file?.bytes ?? 0;
        if (device.bytes < bytes) throw new KontikiError('VOLUME_SMALL', `${loop} has not grown`, 'later');
      },
      trim: async (path) => {
        await run();
        this.trims.push(path);
        return 0;
      },
      syncDevice: async (of) => {
        const device = targetOf(of);
        const isSynced = (await device?.writeBack?.()) ?? true;
        await run();
        // A block device reports a failed write once. A file system stays broken.
        if (!isSynced && ('path' in of || device?.isAborted === true)) throw failure('sync');
      },
      openSyncer: (target) => {
        let syncing: Promise<unknown> | undefined;
        return {
          sync: async () => {
            syncing = run().then(() => targetOf(target)?.writeBackOnSchedule?.());
            if ((await syncing) === false) throw failure('sync');
          },
          close: async () => void (await syncing),
        };
      },
      unmount,
      detach: async (folder) => void (await cleanUp(folder)),
      cleanUp,
      isMounted: (path) => this.mounts.has(path),
      bind: async (source, path, { isFile, isReadOnly }) => {
        await run();
        const device = isFile ? deviceOf(source) : this.mounts.get(source)?.device;
        if (device === undefined) throw new KontikiError('VOLUME_UNSTAGED', `nothing is mounted at ${source}`, 'later');
        if (!this.mounts.has(path)) this.mounts.set(path, { device, isForPod: true, isReadOnly });
      },
      seal: unmount,
      unbind: unmount,
      takesWrites: async (path) => {
        await run();
        return this.mounts.get(path)?.device.hasFailed !== true;
      },
    };
  }
}
