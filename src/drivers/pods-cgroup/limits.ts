/**
 * Computes the limits of the Pods' cgroup. They follow the machine's other programs, and lie just beyond the thresholds
 * of eviction. So Pods can use as much as without them, and the kernel steps in only where eviction comes too late. Pure.
 */

const MIB = 1024 * 1024;
/** The memory that Pods leave available, for the code of the node, the engine and sshd. Eviction begins at 100 MiB. */
const KEPT_BYTES = 80 * MIB;
/** The part of that which belongs to the node, its proxy and its volume process. */
const NODE_CODE_BYTES = 64 * MIB;
/** Sizes move in such steps, so that they are not written at every check. */
const STEP_BYTES = 4 * MIB;
/** The part of the process ids that Pods leave free. Eviction begins at 5 %. */
const KEPT_PIDS_PART = 0.03;
const STEP_PIDS = 32;

const roundDown = (value: number, step: number): number => Math.max(step, value - (value % step));

/** The memory of a cgroup that the kernel cannot take back, from its `memory.current` and `memory.stat`. */
export function unreclaimableBytesOf(current: string, stat: string): number {
  const caches = [...stat.matchAll(/^(?:active_file|inactive_file|slab_reclaimable) (\d+)$/gm)];
  const cachedBytes = caches.reduce((sum, [, bytes]) => sum + Number(bytes), 0);
  return Math.max(0, Number(current) - cachedBytes);
}

/** The `memory.max` of all Pods together. `usedBytes` is their unreclaimable memory, and `limitBytes` the present limit. */
export function podsMemoryLimit(now: { availableBytes: number; usedBytes: number; limitBytes: number }): number {
  // A limit below their use would kill a Pod at once because another program has grown. That is for eviction to decide.
  const leastBytes = Math.min(now.limitBytes, now.usedBytes + 4 * STEP_BYTES);
  return roundDown(Math.max(now.usedBytes + now.availableBytes - KEPT_BYTES, leastBytes), STEP_BYTES);
}

/** The `pids.max` of all Pods together, which have `ofPods` of the machine's processes and threads. */
export const podsPidsLimit = (machine: { max: number; used: number }, ofPods: number): number =>
  roundDown(Math.floor(machine.max * (1 - KEPT_PIDS_PART)) - Math.max(0, machine.used - ofPods), STEP_PIDS);

/** The `memory.min` of the node's own cgroup, from its unreclaimable memory. */
export const nodeMemoryMin = (usedBytes: number): number => roundDown(usedBytes + NODE_CODE_BYTES, STEP_BYTES);
