/**
 * Frees resources when the machine runs short: it removes unused images first, then evicts Pods, one at a time, in Kubernetes'
 * order. The node's conditions show the shortage, and the leader taints the node by them.
 */
import type { NodeCondition } from '#src/api/objects/node.ts';
import { askEach, createLoop } from '#src/base/loop.ts';
import type { Clock, Log } from '#src/base/ports/clock.ts';
import type { Runtime } from '#src/base/ports/runtime.ts';
import type { Volumes } from '#src/base/ports/volumes.ts';
import { messageOf } from '#src/base/fault.ts';
import type { Peers } from '#src/base/ports/transport.ts';
import type { PodWorker } from '../pod/pod-worker.ts';
import { isFlag, isOneOf, isShaped, isText, misfit } from '#src/base/shape.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import { isStatic } from '../static-pods.ts';
import { CRITICAL_PRIORITY } from '../preemption.ts';
import type { HostRoom } from '../stats/usage.ts';
import { binaryQuantity } from '#src/api/quantity.ts';
import type { ExpiringProblemKind } from '#src/base/ports/problems.ts';

const IMAGE_STAYS: ExpiringProblemKind = {
  part: 'image-cleanup',
  effect: 'Unused images fill the disk, and Pods are evicted sooner.',
  expiresMs: 60_000,
};

const NO_VICTIM: ExpiringProblemKind = {
  part: 'eviction',
  effect: 'Evicting Pods cannot end the shortage.',
  remedy: 'Free memory or disk space on this machine.',
  expiresMs: 30_000,
};

// Detects a shortage of memory, disk or process ids, and ranks the Pods for eviction. Pure.

const SHORTAGES = ['memory', 'disk', 'imageDisk', 'pids'] as const;
type Shortage = (typeof SHORTAGES)[number];

const MIB = 1024 * 1024;
/** Kubernetes' default. */
const MEMORY_BYTES_MIN = 100 * MIB;
/** Kubernetes' default, and never more than this: on a large disk with other things than Pods a tenth is a lot. */
const DISK_PART_MIN = 0.1;
const DISK_BYTES_MIN = 1024 * MIB;
const INODES_PART_MIN = 0.05;
const PIDS_PART_MIN = 0.05;

/** The free bytes below which Pods are evicted, for a disk of this size. */
export const diskBytesMin = (bytes: number): number => Math.min(bytes * DISK_PART_MIN, DISK_BYTES_MIN);

/** Unused images go before it comes to a shortage where they lie. On another disk that would free nothing. */
export function isDiskNarrow({ disk, imageDisk = disk }: HostRoom): boolean {
  if (!imageDisk) return false;
  const { bytes, availableBytes, inodes, inodesFree } = imageDisk;
  return availableBytes < 2 * diskBytesMin(bytes) || inodesFree < 2 * inodes * INODES_PART_MIN;
}

/** The resources that are short, each with Kubernetes' words for how much of it there is. */
export function shortagesOf({ memoryAvailableBytes, disk, imageDisk, pids }: HostRoom): Map<Shortage, string> {
  const found = new Map<Shortage, string>();
  const say = (resource: string, least: number, left: number, inBytes = true): string => {
    const text = (value: number): string => (inBytes ? binaryQuantity(value) : String(Math.floor(value)));
    return `The node was low on resource: ${resource}. Threshold quantity: ${text(least)}, available: ${text(left)}. `;
  };
  if (memoryAvailableBytes < MEMORY_BYTES_MIN)
    found.set('memory', say('memory', MEMORY_BYTES_MIN, memoryAvailableBytes));
  for (const [shortage, room] of [['disk', disk] as const, ['imageDisk', imageDisk] as const]) {
    if (!room) continue;
    const { bytes, availableBytes, inodes, inodesFree } = room;
    if (availableBytes < diskBytesMin(bytes))
      found.set(shortage, say('ephemeral-storage', diskBytesMin(bytes), availableBytes));
    else if (inodesFree < inodes * INODES_PART_MIN)
      found.set(shortage, say('inodes', inodes * INODES_PART_MIN, inodesFree, false));
  }
  if (pids && pids.max - pids.used < pids.max * PIDS_PART_MIN)
    found.set('pids', say('pids', pids.max * PIDS_PART_MIN, pids.max - pids.used, false));
  return found;
}

/** A Pod's use of a short resource, and its request. */
interface Consumer {
  pod: Pod;
  used: number;
  requested: number;
}

/**
 * Kubernetes' order: first Pods that use more than they requested, then those of lower priority, then those further above their
 * request.
 */
interface Rank {
  isOver: boolean;
  priority: number;
  excess: number;
}

const rankOf = ({ pod, used, requested }: Consumer): Rank => ({
  isOver: used > requested,
  priority: pod.spec?.priority ?? 0,
  excess: used - requested,
});

/** Compares two ranks. Below 0: `a` is evicted first. */
const compareRanks = (a: Rank, b: Rank): number =>
  Number(b.isOver) - Number(a.isOver) || a.priority - b.priority || b.excess - a.excess;

/** Sorted by which Pod is evicted first; critical Pods and static ones are left out. */
export function evictionOrder<T extends Consumer>(consumers: T[]): T[] {
  return consumers
    .filter(({ pod }) => (pod.spec?.priority ?? 0) < CRITICAL_PRIORITY && !isStatic(pod))
    .toSorted((a, b) => compareRanks(rankOf(a), rankOf(b)));
}

/** The interval of Kubernetes' eviction manager. */
const LOOK_MS = 10_000;
/** The node counts as short for this time after the last shortage, so that Pods do not come and go. */
const CALM_MS = 300_000;
/** Removed in one look. */
const IMAGES_MAX = 20;

interface Told {
  type: NodeCondition['type'];
  reason: string;
  message: string;
}

/** The condition is the same for both disks. */
const DISK: Told = { type: 'DiskPressure', reason: 'KubeletHasDiskPressure', message: 'kubelet has disk pressure' };

const TOLD: Record<Shortage, Told> = {
  memory: {
    type: 'MemoryPressure',
    reason: 'KubeletHasInsufficientMemory',
    message: 'kubelet has insufficient memory available',
  },
  disk: DISK,
  imageDisk: DISK,
  pids: { type: 'PIDPressure', reason: 'KubeletHasInsufficientPID', message: 'kubelet has insufficient PID available' },
};

export interface Evictor {
  start(): void;
  stop(): void;
  /** Conditions that hold now, in Kubernetes' words. */
  pressures(): { type: string; reason: string; message: string }[];
}

const SIGNALS: Record<Shortage, string> = {
  memory: 'memory.available',
  disk: 'nodefs.available',
  imageDisk: 'imagefs.available',
  pids: 'pid.available',
};

export function createEvictor(options: {
  clock: Clock;
  log: Log;
  runtime: Runtime;
  volumes: Volumes;
  peers: Peers;
  /** The boot id of the machine, which other nodes may share. */
  bootId: string;
  /** Measures the free resources; absent: the machine cannot be measured. */
  room: (() => Promise<HostRoom>) | undefined;
  workers: () => PodWorker[];
  /** The conditions have changed. */
  changed: () => void;
  /** Called with the signal of Kubernetes for which a Pod was evicted. */
  evicted: (signal: string) => void;
}): Evictor {
  const { clock, log, runtime, room } = options;
  const shortAtMs = new Map<Shortage, number>();
  let told = '';
  let stopped = false;
  let evictedMs = -Infinity;
  const mates = createMachineMates({ peers: options.peers, bootId: options.bootId, bid });

  const isShort = (shortage: Shortage): boolean =>
    clock.monotonicMs() - (shortAtMs.get(shortage) ?? -Infinity) < CALM_MS;

  async function look(measure: () => Promise<HostRoom>): Promise<void> {
    const now = await removeImages(measure, runtime, log);
    const shortages = shortagesOf(now);
    for (const shortage of shortages.keys()) shortAtMs.set(shortage, clock.monotonicMs());
    const holding = pressures()
      .map(({ type }) => type)
      .join();
    if (holding !== told) options.changed();
    told = holding;
    const [first] = shortages;
    if (first && !stopped) await evictOne(now, ...first);
  }

  /** The next look tells whether that was enough. */
  async function evictOne(now: HostRoom, shortage: Shortage, words: string): Promise<void> {
    const victim = await firstToGo(now, shortage);
    if (!victim) {
      log.warn('this machine runs short, and no Pod may be ended for it', { shortage, why: words.trim() }, NO_VICTIM);
      return;
    }
    if (!(await mates.isTurnOf(rankOf(victim), shortage))) return;
    log.warn('a pod is evicted', { pod: victim.pod.metadata.name, shortage, because: words });
    evictedMs = clock.monotonicMs();
    options.evicted(SIGNALS[shortage]);
    victim.worker.ending.endEarly({ reason: 'Evicted', message: words + victim.told, isDisruption: true }, 0);
  }

  /** Answers another node of this machine that asks which Pod would be evicted here. */
  async function bid(shortage: Shortage): Promise<Bid | undefined> {
    if (!room || stopped) return undefined;
    const now = await room();
    if (!shortagesOf(now).has(shortage)) return undefined;
    const victim = await firstToGo(now, shortage);
    return { rank: victim ? rankOf(victim) : null, hasEvicted: clock.monotonicMs() - evictedMs < LOOK_MS };
  }

  async function firstToGo(now: HostRoom, shortage: Shortage): Promise<Victim | undefined> {
    const workers = options.workers().filter((worker) => !worker.isOver && !worker.isEnding);
    return evictionOrder(await Promise.all(workers.map((worker) => consumptionOf(worker, shortage, now, options))))[0];
  }

  const pressures = (): Told[] => [...new Set(SHORTAGES.filter(isShort).map((shortage) => TOLD[shortage]))];

  const loop = createLoop({
    ...{ clock, look: () => room && look(room), pauseMs: LOOK_MS },
    failed: (error) => log.debug('this machine cannot be measured', { error: messageOf(error) }),
    log,
    problem: {
      part: 'eviction',
      effect: 'A shortage of memory or disk space on this node goes unnoticed.',
    },
  });
  return {
    start() {
      if (room) loop.start();
    },
    stop() {
      stopped = true;
      loop.stop();
    },
    pressures,
  };
}

/** Removes unused images while the disk is narrow. Returns the room that there is then. */
async function removeImages(measure: () => Promise<HostRoom>, runtime: Runtime, log: Log): Promise<HostRoom> {
  let now = await measure();
  for (let removed = 0; isDiskNarrow(now) && removed < IMAGES_MAX; removed += 1) {
    const image = await runtime.removeUnusedImage().catch((error: unknown) => {
      // This also fails on a disk that cannot be written to, and the node then has to evict Pods.
      log.warn('an image that no container uses cannot be removed', { error: messageOf(error) }, IMAGE_STAYS);
      return undefined;
    });
    if (image === undefined) break;
    log.info('the disk is filling up: removed an image that no container uses', { image });
    now = await measure();
  }
  return now;
}

/** Measures what a Pod uses of a resource of which its machine runs short. */

interface Victim extends Consumer {
  worker: PodWorker;
  /** The sentence about the Pod's usage, for its status. */
  told: string;
}

interface Meters {
  runtime: Runtime;
  volumes: Volumes;
  log: Log;
}

const sum = (all: readonly number[]): number => all.reduce((total, one) => total + one, 0);
const ki = (bytes: number): string => `${Math.floor(bytes / 1024)}Ki`;

/** A Pod that cannot be measured counts as one that uses nothing. */
async function consumptionOf(worker: PodWorker, shortage: Shortage, now: HostRoom, meters: Meters): Promise<Victim> {
  const { pod } = worker;
  const requested = shortage === 'memory' ? worker.claimed().memoryBytes : 0;
  try {
    if (shortage === 'memory') {
      const used = sum((await meters.runtime.usage(worker.runningIds())).map(({ memoryBytes }) => memoryBytes));
      const more = used > requested ? ', has larger consumption of memory' : '';
      const told = `The pod was using ${ki(used)}, request is ${ki(requested)}${more}. `;
      return { worker, pod, used, requested, told };
    }
    if (shortage === 'disk' || shortage === 'imageDisk')
      return { worker, pod, used: await diskBytesOf(worker, shortage, now, meters), requested, told: '' };
  } catch (error) {
    meters.log.debug('a pod cannot be measured', { pod: pod.metadata.name, error: messageOf(error) });
  }
  return { worker, pod, used: 0, requested, told: '' };
}

/** Volumes lie with the node's data, containers with the images. Only the use of the disk that is short counts. */
async function diskBytesOf(
  worker: PodWorker,
  disk: 'disk' | 'imageDisk',
  now: HostRoom,
  { runtime, volumes }: Meters,
): Promise<number> {
  const emptyDirs = disk === 'disk' ? (worker.pod.spec?.volumes ?? []).filter(({ emptyDir }) => emptyDir) : [];
  const containers = disk === 'imageDisk' || !now.imageDisk ? worker.runningIds() : [];
  const bytes = await Promise.all([
    ...emptyDirs.map(({ name }) => volumes.emptyDirBytes({ podUid: worker.uid, name })),
    ...containers.map((id) => runtime.diskBytes?.(id) ?? 0),
  ]);
  return sum(bytes);
}

/**
 * Nodes of one machine run short together. They agree on the one Pod of the machine that goes, where each by itself would
 * evict one of its own.
 */

const METHOD = 'kubelet.shortage';
const QUESTION = { bootId: isText(256), shortage: isOneOf(...SHORTAGES) };
const ANSWER_MS = 2000;
/** A node that was to evict a Pod and did not is no longer waited for after this many turns. */
const YIELDS_MAX = 2;
/** Nor is one that keeps saying that it has evicted a Pod: any agent can claim to be on this machine. */
const WAITS_MAX = 6;
const isNumber = (value: unknown): boolean => typeof value === 'number';
const isRank = isShaped({ isOver: isFlag, priority: isNumber, excess: isNumber });
const isBid = isShaped({ rank: (value) => value === null || isRank(value), hasEvicted: isFlag });

/** The answer of a node about a shortage that it sees, too. */
export interface Bid {
  /** The rank of its Pod that would be evicted first; null: none may be. */
  rank: Rank | null;
  /** A Pod of it has just been evicted, and that may be enough. */
  hasEvicted: boolean;
}

interface MachineMates {
  /** Returns true if the Pod of this rank is the first of the whole machine to be evicted. */
  isTurnOf(rank: Rank, shortage: Shortage): Promise<boolean>;
}

/** `bootId` tells machines apart; '' is none. `bid`: undefined when this node is not short. */
function createMachineMates(options: {
  peers: Peers;
  bootId: string;
  bid: (shortage: Shortage) => Promise<Bid | undefined>;
}): MachineMates {
  const { peers, bootId, bid } = options;
  let yields = 0;
  let waits = 0;

  peers.onRequest(METHOD, async (_from, payload) => {
    if (misfit(payload, QUESTION) !== undefined) return null;
    const asked = payload as { bootId: string; shortage: Shortage };
    return asked.bootId === bootId ? ((await bid(asked.shortage)) ?? null) : null;
  });

  return {
    async isTurnOf(rank, shortage) {
      if (bootId === '') return true;
      const others = peers.states().filter(({ name, connected }) => connected && name !== peers.self);
      // The others are away, or of a release that does not know the question.
      const { answers } = await askEach(
        others.map(({ name }) => name),
        (name) => peers.request(name, METHOD, { bootId, shortage }, { timeoutMs: ANSWER_MS }),
      );
      const bids = answers.flatMap(({ node, answer }) => (isBid(answer) ? [{ ...(answer as Bid), name: node }] : []));
      const isBefore = (other: Bid & { name: string }): boolean => {
        const order = other.rank === null ? -1 : compareRanks(rank, other.rank);
        return order < 0 || (order === 0 && peers.self < other.name);
      };
      const isTurn = bids.every((other) => !other.hasEvicted && isBefore(other));
      yields = isTurn || bids.some(({ hasEvicted }) => hasEvicted) ? 0 : yields + 1;
      waits = isTurn ? 0 : waits + 1;
      if (yields <= YIELDS_MAX && waits <= WAITS_MAX) return isTurn;
      [yields, waits] = [0, 0];
      return true;
    },
  };
}
