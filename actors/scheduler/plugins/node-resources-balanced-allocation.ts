/**
 * Prefers nodes on which CPU and memory are used in equal proportion, so that one does not run out while much of the
 * other is unused.
 */
import type { SchedulerPlugin } from '../framework.ts';

export const balancedAllocationPlugin: SchedulerPlugin = {
  name: 'NodeResourcesBalancedAllocation',
  remembered: ['score'],
  score: ({ requests, wants }) => {
    // Skip this score for a Pod without resource requests, since it would send all such Pods to the same node.
    if (wants.length === 0) return undefined;
    const [moreCpu = 0, moreMemory = 0] = [requests['cpu'], requests['memory']];
    return {
      score({ allocatable, used }) {
        const { cpu: cpuOffered = 0, memory: memoryOffered = 0 } = allocatable as { cpu?: number; memory?: number };
        if (cpuOffered === 0 || memoryOffered === 0) return 75;
        const cpu = used['cpu'] ?? 0;
        const memory = used['memory'] ?? 0;
        const before = evenness(cpu / cpuOffered, memory / memoryOffered);
        const after = evenness((cpu + moreCpu) / cpuOffered, (memory + moreMemory) / memoryOffered);
        // Score the change in balance that the Pod causes, so that a node is not penalized for being unbalanced before
        // (since 1.35).
        return 50 + Math.floor((50 + after - before) / 2);
      },
    };
  },
};

/** Returns a balance score, which is 100 when CPU and memory are equally full. */
function evenness(cpu: number, memory: number): number {
  return Math.floor(100 * (1 - Math.abs(Math.min(cpu, 1) - Math.min(memory, 1)) / 2));
}
