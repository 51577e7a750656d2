/** What programs do on a shared volume. Each workload has its own mix of actions, and each seed leaves some of them out. */
import { FUSE_OP, FUSE_ROOT_ID, OPEN_FLAG } from '#src/volumes/shared/protocol.ts';
import type { Prng } from '#src/sim/random.ts';
import { INODE_TYPE_BITS } from './ext4.ts';
import type { SimDentry } from './kernel.ts';
import { LOCKABLE_BYTE_COUNT } from './lock-checker.ts';
import type { SimSharedVolumeApplication, SimFileDescriptor, SimLockOptions } from './program.ts';
import { FALLOCATE_PUNCH_HOLE, RENAME_FLAGS } from './system-calls.ts';

const READ_WRITE = 2;
const BLOCKS = 4;
/** A read of this many blocks reaches the end of nearly every file. */
const ALL_BLOCKS = 64;
const DESCRIPTORS_MAX = 3;
const FOLDERS = ['d0', 'd1'];
const EXTENDED = ['user.a', 'security.capability'];
const LOCK_WAITS_MS = [1, 30, 700, 3000, 15_000];

type ActionName = keyof typeof ACTIONS;
interface Mix {
  /** The number of file names in each folder. */
  files: number;
  /** The chance that a name is in a folder below the root. */
  below: number;
  weights: Partial<Record<ActionName, number>>;
}

export const SHARED_VOLUME_WORKLOADS = {
  idle: { files: 2, below: 0, weights: { put: 2, get: 3, open: 2, write: 2, read: 2, sync: 1, lock: 1, stat: 1 } },
  'hot-file': {
    files: 1,
    below: 0,
    weights: {
      open: 3,
      close: 2,
      read: 5,
      write: 6,
      sync: 2,
      put: 1,
      get: 3,
      stat: 1,
      resize: 1,
      list: 0.3,
      seek: 0.3,
      forget: 0.3,
      lock: 1,
      unlock: 1,
    },
  },
  'few-files': {
    files: 3,
    below: 0.1,
    weights: {
      open: 3,
      close: 2,
      read: 3,
      write: 5,
      sync: 2,
      put: 2,
      get: 3,
      stat: 1,
      resize: 1,
      copy: 2,
      remove: 1,
      list: 0.5,
    },
  },
  'many-files': {
    files: 14,
    below: 0.3,
    weights: { put: 5, fill: 0.5, get: 3, scan: 2, remove: 1, stat: 1, list: 1, forget: 0.3, folder: 0.2 },
  },
  renames: {
    files: 3,
    below: 0.4,
    weights: {
      put: 3,
      get: 3,
      open: 1,
      read: 1,
      close: 1,
      rename: 4,
      link: 1,
      remove: 2,
      folder: 1,
      stat: 3,
      list: 1,
      syncFolder: 1,
      forget: 0.3,
    },
  },
  locks: {
    files: 2,
    below: 0,
    weights: { open: 2, close: 1, lock: 6, unlock: 3, testLock: 2, read: 2, write: 2, sync: 0.3 },
  },
  attributes: {
    files: 2,
    below: 0.3,
    weights: {
      put: 2,
      get: 1,
      open: 1,
      resize: 1,
      stat: 4,
      change: 4,
      extended: 4,
      special: 2,
      remove: 1,
      folder: 0.5,
      space: 0.3,
      sync: 0.5,
      list: 0.5,
    },
  },
} satisfies Record<string, Mix>;
export type SharedVolumeWorkloadName = keyof typeof SHARED_VOLUME_WORKLOADS;

export const pickRandomValue = <T>(prng: Prng, values: readonly T[]): T => values[prng.below(values.length)]!;

/** Chooses the actions of one program. */
export class SharedVolumeWorkload {
  readonly program: SimSharedVolumeApplication;
  readonly prng: Prng;
  readonly #mix: Mix;
  readonly #choices: ActionName[];

  /**
   * Creates a program's workload. All programs of a run get the same `mixPrng`, so that they have the same mix of
   * actions.
   */
  constructor(
    program: SimSharedVolumeApplication,
    name: SharedVolumeWorkloadName,
    prngs: { prng: Prng; mixPrng: Prng },
  ) {
    this.program = program;
    this.prng = prngs.prng;
    this.#mix = SHARED_VOLUME_WORKLOADS[name];
    this.#choices = Object.entries(this.#mix.weights).flatMap(([action, weight]) =>
      Array<ActionName>(Math.ceil(3 * weight * pickRandomValue(prngs.mixPrng, [0.1, 1, 1, 1, 3]))).fill(
        action as ActionName,
      ),
    );
  }

  /** Performs one random action. Rejects with the errno of the call that failed. */
  async act(): Promise<void> {
    await ACTIONS[pickRandomValue(this.prng, this.#choices)](this);
  }

  get names(): string[] {
    return Array.from({ length: this.#mix.files }, (_, index) => `f${index}`);
  }

  async folder(): Promise<bigint> {
    if (!this.prng.chance(this.#mix.below)) return FUSE_ROOT_ID;
    const place = await this.program.lookup(FUSE_ROOT_ID, pickRandomValue(this.prng, FOLDERS));
    if (place.node === undefined) await this.program.make(place, INODE_TYPE_BITS.FOLDER, 0o755);
    return place.node ?? FUSE_ROOT_ID;
  }

  async place(): Promise<SimDentry> {
    return await this.program.lookup(await this.folder(), `f${this.prng.below(this.#mix.files)}`);
  }

  /** Picks an existing file or folder. */
  async node(): Promise<bigint> {
    const { node, folder } = await this.place();
    return this.prng.chance(0.2) ? folder : (node ?? folder);
  }

  async open(flags: number): Promise<SimFileDescriptor> {
    const { program, prng } = this;
    if (program.descriptors.length >= DESCRIPTORS_MAX) await program.close(pickRandomValue(prng, program.descriptors));
    const place = await this.place();
    const creation = place.node === undefined && prng.chance(0.3) ? OPEN_FLAG.EXCL : 0;
    return await program.open(place, flags | creation, prng.chance(0.1) ? 0o6755 : 0o644);
  }

  async descriptor({ writes }: { writes: boolean }): Promise<SimFileDescriptor> {
    const fitting = this.program.descriptors.filter(({ flags }) => !writes || (flags & OPEN_FLAG.ACCMODE) !== 0);
    return fitting.length > 0 ? pickRandomValue(this.prng, fitting) : await this.open(READ_WRITE);
  }

  lockOptions(): SimLockOptions {
    const { prng } = this;
    const first = prng.chance(0.4) ? 0 : prng.below(LOCKABLE_BYTE_COUNT);
    const last = first + prng.below(LOCKABLE_BYTE_COUNT - first);
    return {
      kind: pickRandomValue(prng, ['flock', 'fcntl', 'fcntl', 'fcntl', 'ofd']),
      first,
      last,
      isExclusive: prng.chance(0.6),
    };
  }

  /** Reads a file as `cat` does. */
  async get(place: SimDentry): Promise<void> {
    if (place.node === undefined) return;
    const file = await this.program.open(place, 0);
    try {
      await this.program.read(file, 0, ALL_BLOCKS);
    } finally {
      await this.program.close(file);
    }
  }

  async put(place: SimDentry): Promise<void> {
    const { program, prng } = this;
    const file = await program.open(place, READ_WRITE | (prng.chance(0.6) ? OPEN_FLAG.TRUNC : 0));
    try {
      await program.write(file, 0, 1 + prng.below(2));
      if (prng.chance(0.15)) await program.sync(file);
    } finally {
      await program.close(file);
    }
  }
}

const ACTIONS = {
  open: (load) =>
    load.open(
      pickRandomValue(load.prng, [
        0,
        0,
        READ_WRITE,
        READ_WRITE,
        READ_WRITE,
        READ_WRITE | OPEN_FLAG.TRUNC,
        READ_WRITE | OPEN_FLAG.APPEND,
        READ_WRITE | OPEN_FLAG.DSYNC,
      ]),
    ),
  close: async (load) => await load.program.close(await load.descriptor({ writes: false })),
  async read(load) {
    const file = await load.descriptor({ writes: false });
    await (load.prng.chance(0.6)
      ? load.program.read(file, 0, ALL_BLOCKS)
      : load.program.read(file, load.prng.below(BLOCKS), 1));
  },
  write: async (load) =>
    await load.program.write(await load.descriptor({ writes: true }), load.prng.below(BLOCKS), 1 + load.prng.below(2)),
  sync: async (load) => await load.program.sync(await load.descriptor({ writes: false })),
  syncFolder: async (load) => await load.program.sync(await load.folder()),
  seek: async (load) => await load.program.seekHole(await load.descriptor({ writes: false })),
  get: async (load) => await load.get(await load.place()),
  put: async (load) => await load.put(await load.place()),
  async resize(load) {
    const { program, prng } = load;
    const file = await load.descriptor({ writes: true });
    if (prng.chance(0.6)) await program.truncate(file, prng.below(BLOCKS));
    else await program.allocate(file, pickRandomValue(prng, [0, FALLOCATE_PUNCH_HOLE]), prng.below(BLOCKS), 1);
  },
  async copy(load) {
    const { program, prng } = load;
    const to = await load.descriptor({ writes: true });
    const from = pickRandomValue(prng, program.descriptors);
    if (from.node !== to.node)
      await program.copy(from, to, { from: prng.below(2), to: prng.below(2), count: 1 + prng.below(2) });
  },
  async fill(load) {
    const folder = await load.folder();
    for (const name of load.names) await load.put(await load.program.lookup(folder, name));
  },
  /** Reads all files of a folder as `tar` or `cat *` do, which makes the node prefetch. */
  async scan(load) {
    const folder = await load.folder();
    const names = (await load.program.list(folder, { bytes: 4096, isPlus: true })).filter((name) =>
      name.startsWith('f'),
    );
    for (const name of load.prng.chance(0.7) ? names : names.toSorted())
      await load.get(await load.program.lookup(folder, name));
  },
  list: async (load) =>
    await load.program.list(await load.folder(), {
      bytes: pickRandomValue(load.prng, [200, 500, 4096]),
      isPlus: load.prng.chance(0.8),
    }),
  async stat(load) {
    const { program, prng } = load;
    const file = prng.chance(0.3) ? program.descriptors[0] : undefined;
    if (prng.chance(0.03)) await program.lookup(await load.folder(), 'x'.repeat(255 + prng.below(2)));
    await program.stat(file?.node ?? (await load.node()), file);
  },
  async remove(load) {
    const place = await load.place();
    if (place.node !== undefined) await load.program.remove(place, FUSE_OP.UNLINK);
  },
  async rename(load) {
    const from = await load.place();
    const to = await load.place();
    const flags = load.prng.chance(0.6) ? 0 : to.node === undefined ? RENAME_FLAGS.NOREPLACE : RENAME_FLAGS.EXCHANGE;
    if (from.node !== undefined && from.node !== to.node) await load.program.rename(from, to, flags);
  },
  async link(load) {
    const { node } = await load.place();
    const to = await load.place();
    if (node !== undefined && to.node === undefined) await load.program.link(node, to);
  },
  async folder({ program, prng, names }) {
    const [name = '', otherName = ''] = prng.chance(0.5) ? FOLDERS : FOLDERS.toReversed();
    const place = await program.lookup(FUSE_ROOT_ID, name);
    if (place.node === undefined) return await program.make(place, INODE_TYPE_BITS.FOLDER, 0o750);
    if (prng.chance(0.3)) return await program.rename(place, await program.lookup(FUSE_ROOT_ID, otherName), 0);
    for (const file of names) {
      const inside = await program.lookup(place.node, file);
      if (inside.node !== undefined) await program.remove(inside, FUSE_OP.UNLINK);
    }
    return await program.remove(place, FUSE_OP.RMDIR);
  },
  async special({ program, prng }) {
    const isLink = prng.chance(0.6);
    const place = await program.lookup(FUSE_ROOT_ID, isLink ? 'link' : 'pipe');
    if (place.node === undefined)
      await program.make(place, isLink ? INODE_TYPE_BITS.LINK : INODE_TYPE_BITS.FIFO, isLink ? 0o777 : 0o640);
    else if (prng.chance(0.4)) await program.remove(place, FUSE_OP.UNLINK);
    else await (isLink ? program.readLink(place.node) : program.stat(place.node));
  },
  async change(load) {
    const { program, prng } = load;
    const node = await load.node();
    const time = (): number | 'now' => (prng.chance(0.3) ? 'now' : prng.uint32());
    const id = (): number => 1 + prng.below(5);
    if (prng.chance(0.4)) await program.chmod(node, pickRandomValue(prng, [0o600, 0o755, 0o4755, 0o2775, 0o6660]));
    else if (prng.chance(0.5))
      await program.chown(
        node,
        ...pickRandomValue<[number, number]>(prng, [
          [id(), -1],
          [-1, id()],
          [id(), id()],
        ]),
      );
    else
      await program.setTimes(
        node,
        pickRandomValue(prng, [
          [time(), 'same'],
          ['same', time()],
          [time(), time()],
        ]),
      );
  },
  async extended(load) {
    const { program, prng } = load;
    const node = await load.node();
    const name = pickRandomValue(prng, EXTENDED);
    if (prng.chance(0.55))
      await program.getExtended(node, prng.chance(0.7) ? name : undefined, pickRandomValue(prng, [0, 64, 64]));
    else if (prng.chance(0.1)) await program.setExtended(node, 'system.posix_acl_access', 'acl');
    else
      await program.setExtended(
        node,
        name,
        pickRandomValue(prng, [undefined, '', `v${prng.below(1000)}`, `w${prng.below(1000)}`]),
      );
  },
  space: (load) => load.program.statFileSystem(),
  forget: (load) => Promise.resolve(load.program.client.kernel.dropCaches()),
  async lock(load) {
    const { program, prng } = load;
    const file = await load.descriptor({ writes: false });
    await program.lock(file, load.lockOptions(), prng.chance(0.5) ? pickRandomValue(prng, LOCK_WAITS_MS) : undefined);
    if (prng.chance(0.4)) await program.read(file, 0, ALL_BLOCKS);
  },
  unlock: async (load) => await load.program.unlock(await load.descriptor({ writes: false }), load.lockOptions()),
  testLock: async (load) =>
    await load.program.testLock(await load.descriptor({ writes: false }), { ...load.lockOptions(), kind: 'fcntl' }),
} satisfies Record<string, (load: SharedVolumeWorkload) => Promise<unknown>>;
