/**
 * Limits the cgroup that holds all Pods, and protects the memory of the node's own. Without swap, a machine that runs
 * out of memory first drops the code of all programs, and stands still for up to minutes before it kills one.
 * The files are written directly, also where systemd manages them: the values change too often to ask it, and what it
 * resets at a reload is written again at the next check. Needs root and cgroup v2.
 * Read next: limits.ts (the values), parent.ts (how containers get there), src/kubelet/eviction/urgent.ts.
 */
import { accessSync, constants, readFileSync } from 'node:fs';
import { writeFile } from 'node:fs/promises';
import { freemem, totalmem } from 'node:os';
import { dirname } from 'node:path';
import type { MachineReading, PodsCgroup } from '#src/base/ports/pods-cgroup.ts';
import { nodeMemoryMin, podsMemoryLimit, podsPidsLimit, unreclaimableBytesOf } from './limits.ts';
import { PODS_CGROUP_PATHS } from './parent.ts';

const ROOT = '/sys/fs/cgroup';
/** Half of the weight of `system.slice`, in which the node and the engine run. */
const PODS_CPU_WEIGHT = 50;

/** Whether this process may limit memory with cgroup v2. */
export function canLimitPods(): boolean {
  try {
    accessSync(`${ROOT}/cgroup.subtree_control`, constants.W_OK);
    return /\bmemory\b/.test(readFileSync(`${ROOT}/cgroup.controllers`, 'utf8'));
  } catch {
    return false; // The machine has cgroup v1, or the tree is not this user's.
  }
}

/** The cgroup does not exist at the moment, or the kernel lacks the controller. */
const isAbsent = (error: unknown): boolean =>
  ['ENOENT', 'ENODEV', 'ENOTSUP'].includes((error as NodeJS.ErrnoException).code ?? '');

function read(group: string, file: string): string | undefined {
  try {
    return readFileSync(`${ROOT}${group}/${file}`, 'utf8');
  } catch (error) {
    if (isAbsent(error)) return undefined;
    throw error;
  }
}

function numberIn(group: string, file: string): number | undefined {
  const text = read(group, file)?.trim();
  return text === undefined ? undefined : text === 'max' ? Infinity : Number(text);
}

/** The write is asynchronous, since a lower memory limit returns only when the kernel has reclaimed the difference. */
async function set(group: string, file: string, value: number): Promise<void> {
  if ((numberIn(group, file) ?? value) === value) return;
  await writeFile(`${ROOT}${group}/${file}`, String(value), { flag: 'r+' }).catch((error: unknown) => {
    if (!isAbsent(error)) throw error;
  });
}

const usedBytesOf = (group: string): number =>
  unreclaimableBytesOf(read(group, 'memory.current') ?? '0', read(group, 'memory.stat') ?? '');

export function createPodsCgroup(measurePids: () => MachineReading['pids']): PodsCgroup {
  const groups = Object.values(PODS_CGROUP_PATHS);
  const own = /^0::(.*)$/m.exec(readFileSync('/proc/self/cgroup', 'utf8'))?.[1] ?? '/';
  /** The last `memory.min` that this process has given to each cgroup. */
  const given = new Map<string, number>();

  async function limitPods(group: string): Promise<void> {
    const limitBytes = numberIn(group, 'memory.max');
    if (limitBytes === undefined) return;
    // In this order, what Pods take between the two readings raises the limit instead of lowering it.
    const availableBytes = freemem();
    await set(group, 'memory.max', podsMemoryLimit({ availableBytes, usedBytes: usedBytesOf(group), limitBytes }));
    const pids = measurePids();
    if (pids) await set(group, 'pids.max', podsPidsLimit(pids, numberIn(group, 'pids.current') ?? 0));
    await set(group, 'cpu.weight', PODS_CPU_WEIGHT);
  }

  /** A cgroup gets no more protection than its ancestors have. A higher value that someone else has set stays. */
  async function protectNode(): Promise<void> {
    const bytes = nodeMemoryMin(usedBytesOf(own));
    for (let group = own; group !== '/'; group = dirname(group)) {
      const present = numberIn(group, 'memory.min') ?? 0;
      if (present >= bytes && present !== given.get(group)) continue;
      await set(group, 'memory.min', bytes);
      given.set(group, bytes);
    }
  }

  const stalledMicrosOf = (group: string): number =>
    Number(/^some .* total=(\d+)$/m.exec(read(group, 'memory.pressure') ?? '')?.[1] ?? 0);

  return {
    async applyLimits() {
      for (const group of groups) await limitPods(group);
      await protectNode();
    },
    measure() {
      const pids = measurePids();
      const stalledMs = groups.reduce((sum, group) => sum + stalledMicrosOf(group), 0) / 1000;
      return { memoryBytes: totalmem(), memoryAvailableBytes: freemem(), stalledMs, ...(pids && { pids }) };
    },
  };
}
