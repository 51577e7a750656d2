/** Test fixture: a write-ahead log on a simulated disk, across crashes. Each `start` is the node's next incarnation. */
import type { RaftEntry, SnapshotMeta } from '#src/consensus/raft/types.ts';
import { createSimWorld, type SimNodeClock, type SimWorld } from '#src/sim/clock.ts';
import { createSimDisk, type SimDisk, type SimDiskMedium, type SimDiskOptions } from '#src/sim/disk.ts';
import { createSimLog, type SimLog } from '#src/sim/log.ts';
import { createPrng, type Prng } from '#src/sim/random.ts';
import { openWal, type RecoveredRaftState, type Wal, type WalOptions } from '#src/consensus/wal/wal.ts';
import { nativeSha256, runFor, settle } from './virtual.ts';

export interface Lab {
  readonly world: SimWorld;
  readonly prng: Prng;
  /** The disk of the current incarnation. */
  disk: SimDisk;
  log: SimLog;
  run: <T>(promise: Promise<T>) => Promise<T>;
  open(options?: Partial<WalOptions>): Promise<{ wal: Wal; recovered: RecoveredRaftState }>;
  /** Ends this incarnation and mounts the surviving data for the next one. */
  crash(kind?: 'power' | 'process'): void;
}

export function createLab(seed = 1, diskOptions: Partial<SimDiskOptions> = {}): Lab {
  const world = createSimWorld();
  const prng = createPrng(seed);
  let clock: SimNodeClock = world.clock();
  const mount = (medium?: SimDiskMedium): SimDisk =>
    createSimDisk({ clock, prng, sha256: nativeSha256, ...diskOptions, ...(medium === undefined ? {} : { medium }) });
  const lab: Lab = {
    world,
    prng,
    disk: mount(),
    log: createSimLog(clock),
    run: (promise) => settle(world, promise),
    open: async (options = {}) => {
      const opened = await settle(world, openWal({ ...walOptions(lab), clock, ...options }));
      await runFor(world, 100); // Wait for the spare segment to be created.
      return opened;
    },
    crash: (kind = 'power') => {
      const medium = lab.disk.crash(kind);
      clock.revoke();
      clock = world.clock();
      lab.disk = mount(medium);
      lab.log = createSimLog(clock);
    },
  };
  return lab;
}

export function walOptions(lab: Pick<WalOptions, 'disk' | 'log'>): WalOptions {
  return { disk: lab.disk, log: lab.log, directory: 'wal', clusterId: 'c1', nodeId: 'n1', segmentBytes: 8192 };
}

/** Builds the entries `from` to `to`, with data that contains their index and term. */
export function entries(from: number, to: number, options: { term?: number; bytes?: number } = {}): RaftEntry[] {
  const { term = 1, bytes = 20 } = options;
  return Array.from({ length: to - from + 1 }, (_, i) => {
    const data = new Uint8Array(bytes).fill((from + i) & 0xff);
    return { index: from + i, term, type: 'command' as const, data };
  });
}

export function metaAt(index: number, term = 1): SnapshotMeta {
  const configuration = { voters: ['n1'], votersOutgoing: [], learners: [], addresses: { n1: '127.0.0.1:1' } };
  return { index, term, configuration, configurationIndex: 1 };
}

export async function readAll(source: AsyncIterable<Uint8Array>): Promise<Uint8Array> {
  const parts: Uint8Array[] = [];
  for await (const part of source) parts.push(part);
  return new Uint8Array(parts.flatMap((part) => [...part]));
}
