/**
 * Frees resources when the machine is under pressure: it removes unused images first, then evicts Pods one at a time,
 * in Kubernetes' order. The node's conditions show the pressure, and the leader taints the node accordingly.
 * Read next: urgent.ts (shortages that cannot wait for the next check).
 */
import type { NodeCondition } from '#src/api/objects/node.ts';
import { errorMessageOf } from '#src/base/errors.ts';
import { createLoop } from '#src/base/loop.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { Log } from '#src/base/ports/log.ts';
import type { Peers } from '#src/base/ports/peers.ts';
import type { PodsCgroup } from '#src/base/ports/pods-cgroup.ts';
import type { ExpiringProblemKind } from '#src/base/ports/problems.ts';
import type { Runtime } from '#src/base/ports/runtime.ts';
import type { Volumes } from '#src/base/ports/volumes.ts';
import type { PodWorker } from '../pod/pod-worker.ts';
import type { HostFreeResources } from '../stats/disk-meter.ts';
import { type EvictionCandidate, measurePodConsumption } from './consumption.ts';
import { createEvictionCoordinator, type NodeEvictionProposal } from './local-nodes.ts';
import {
  detectResourcePressure,
  evictionOrder,
  evictionRankOf,
  needsImageCleanup,
  PRESSURE_RESOURCES,
  type PressureResource,
} from './pressure.ts';
import { createUrgentShortageWatch, type UrgentShortage } from './urgent.ts';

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

/** The check interval, the same as in Kubernetes' eviction manager. */
const CHECK_MS = 10_000;
/**
 * How long a pressure condition stays true after the last shortage, so that Pods are not repeatedly scheduled and
 * evicted.
 */
const CALM_MS = 300_000;
/** The maximum number of images removed in one check. */
const IMAGES_MAX = 20;

interface ConditionText {
  type: NodeCondition['type'];
  reason: string;
  message: string;
}

/** The DiskPressure condition, which is the same for the data disk and the image disk. */
const DISK: ConditionText = {
  type: 'DiskPressure',
  reason: 'KubeletHasDiskPressure',
  message: 'kubelet has disk pressure',
};

const CONDITIONS: Record<PressureResource, ConditionText> = {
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
  /** The pressure conditions that are currently true, with Kubernetes' reasons and messages. */
  pressures(): { type: string; reason: string; message: string }[];
}

const SIGNALS: Record<PressureResource, string> = {
  memory: 'memory.available',
  disk: 'nodefs.available',
  imageDisk: 'imagefs.available',
  pids: 'pid.available',
};

interface EvictorOptions {
  clock: Clock;
  log: Log;
  runtime: Runtime;
  volumes: Volumes;
  peers: Peers;
  /** The boot id of the machine, which other nodes may share. */
  bootId: string;
  /** Measures the free resources; absent if the machine cannot be measured. */
  measureFreeResources: (() => Promise<HostFreeResources>) | undefined;
  /** Absent where Pods have no common cgroup. */
  podsCgroup?: PodsCgroup | undefined;
  workers: () => PodWorker[];
  /** Called when the pressure conditions have changed. */
  changed: () => void;
  /** Called with the Kubernetes eviction signal for which a Pod was evicted. */
  evicted: (signal: string) => void;
}

/** Keeps the pressure conditions of the node. `report` takes the shortages that have just been measured. */
function createPressureConditions({ clock, changed }: EvictorOptions) {
  const shortAtMs = new Map<PressureResource, number>();
  let reported = '';

  const isShort = (shortage: PressureResource): boolean =>
    clock.monotonicMs() - (shortAtMs.get(shortage) ?? -Infinity) < CALM_MS;

  const pressures = (): ConditionText[] => [
    ...new Set(PRESSURE_RESOURCES.filter(isShort).map((shortage) => CONDITIONS[shortage])),
  ];

  function report(shortages: readonly PressureResource[]): void {
    for (const shortage of shortages) shortAtMs.set(shortage, clock.monotonicMs());
    const holding = pressures()
      .map(({ type }) => type)
      .join();
    if (holding !== reported) changed();
    reported = holding;
  }

  return { report, pressures };
}

export function createEvictor(options: EvictorOptions): Evictor {
  const { clock, log, runtime, measureFreeResources, podsCgroup } = options;
  const { report, pressures } = createPressureConditions(options);
  let stopped = false;
  let evictedMs = -Infinity;
  let urgentMs = -Infinity;
  const mates = createEvictionCoordinator({ peers: options.peers, bootId: options.bootId, bid });

  async function checkPressure(measure: () => Promise<HostFreeResources>): Promise<void> {
    const now = await removeImages(measure, runtime, log);
    const shortages = detectResourcePressure(now);
    report([...shortages.keys()]);
    const [first] = shortages;
    if (first && !stopped) await evictOne(now, ...first);
  }

  /** Evicts a single Pod. The next check shows whether that was enough. */
  async function evictOne(now: HostFreeResources, shortage: PressureResource, words: string): Promise<void> {
    const victim = await firstToGo(now, shortage);
    if (!victim) {
      log.warn(
        'this node is under resource pressure, but no Pod can be evicted',
        { resource: shortage, reason: words.trim() },
        NO_VICTIM,
      );
      return;
    }
    if ((await mates.isTurnOf(evictionRankOf(victim), shortage)) && clock.monotonicMs() - urgentMs >= CHECK_MS)
      evict(victim, shortage, words);
  }

  /** Kills the Pod that causes a shortage, without waiting for other nodes. It may be one that is ending already. */
  async function evictAtOnce(shortage: UrgentShortage): Promise<boolean> {
    const { resource, words, excessMin } = shortage;
    const all = await inEvictionOrder(options, resource, {}, ({ isOver }) => !isOver);
    const victim = all.find(({ used, requested }) => used - requested >= excessMin);
    if (victim === undefined || stopped || !shortage.lasts()) return false;
    const ids = victim.worker.runningIds();
    urgentMs = clock.monotonicMs();
    if (!victim.worker.isEnding) evict(victim, resource, words);
    report([resource]);
    // If this fails, the Pod's worker kills the containers, and reports why it cannot.
    for (const id of ids) runtime.signalContainer(id, 'SIGKILL').catch(() => undefined);
    return true;
  }

  function evict(victim: EvictionCandidate, shortage: PressureResource, words: string): void {
    log.warn('evicting a Pod', { pod: victim.pod.metadata.name, resource: shortage, reason: words });
    evictedMs = clock.monotonicMs();
    options.evicted(SIGNALS[shortage]);
    victim.worker.ending.endEarly({ reason: 'Evicted', message: words + victim.message, isDisruption: true }, 0);
  }

  /** Answers another node on this machine that asks which Pod this node would evict. */
  async function bid(shortage: PressureResource): Promise<NodeEvictionProposal | undefined> {
    if (!measureFreeResources || stopped) return undefined;
    const now = await measureFreeResources();
    if (!detectResourcePressure(now).has(shortage)) return undefined;
    const victim = await firstToGo(now, shortage);
    return { rank: victim ? evictionRankOf(victim) : null, hasEvicted: clock.monotonicMs() - evictedMs < CHECK_MS };
  }

  const firstToGo = async (now: HostFreeResources, shortage: PressureResource) =>
    (await inEvictionOrder(options, shortage, now, ({ isOver, isEnding }) => !isOver && !isEnding))[0];

  const loop = createLoop({
    clock,
    run: () => measureFreeResources && checkPressure(measureFreeResources),
    pauseMs: CHECK_MS,
    failed: (error) => log.debug('failed to measure the resource usage of this node', { error: errorMessageOf(error) }),
    log,
    problem: {
      part: 'eviction',
      effect: 'A shortage of memory or disk space on this node goes unnoticed.',
    },
  });
  const urgent = podsCgroup && createUrgentShortageWatch({ clock, log, cgroup: podsCgroup, evict: evictAtOnce });
  return {
    start() {
      if (measureFreeResources) loop.start();
      urgent?.start();
    },
    stop() {
      stopped = true;
      loop.stop();
      urgent?.stop();
    },
    pressures,
  };
}

async function inEvictionOrder(
  options: EvictorOptions,
  shortage: PressureResource,
  now: Partial<HostFreeResources>,
  counts: (worker: PodWorker) => boolean,
): Promise<EvictionCandidate[]> {
  const workers = options.workers().filter(counts);
  return evictionOrder(await Promise.all(workers.map((one) => measurePodConsumption(one, shortage, now, options))));
}

/** Removes unused images while disk space is low. Returns the resources that are free afterwards. */
async function removeImages(
  measure: () => Promise<HostFreeResources>,
  runtime: Runtime,
  log: Log,
): Promise<HostFreeResources> {
  let now = await measure();
  for (let removed = 0; needsImageCleanup(now, removed === 0 ? 'high' : 'low') && removed < IMAGES_MAX; removed += 1) {
    const image = await runtime.removeUnusedImage().catch((error: unknown) => {
      // Removing an image can fail, for example on a disk that cannot be written to. The node then has to evict Pods.
      log.warn('failed to remove an unused image', { error: errorMessageOf(error) }, IMAGE_STAYS);
      return undefined;
    });
    if (image === undefined) break;
    log.info('the disk is filling up: removed an image that no container uses', { image });
    now = await measure();
  }
  return now;
}
