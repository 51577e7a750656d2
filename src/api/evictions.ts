/**
 * Describes the cause and remedy for Pods that their kubelet has evicted, and for nodes under resource pressure. Pure.
 */
import { FIXED_TEXTS } from '#src/base/fixed-texts.ts';
import type { Node } from './objects/node.ts';
import type { Pod } from './objects/pod.ts';

/** The resource and remedy for each pressure condition, keyed by the Node condition's type. */
const SHORTAGES: Readonly<Record<string, { resource: string; remedy: string }>> = {
  MemoryPressure: {
    resource: 'memory',
    remedy: 'free or add memory there, and give containers memory requests and limits that match their use',
  },
  DiskPressure: {
    resource: 'disk space',
    remedy: 'free space on the disks of its data directory and of its container engine',
  },
  PIDPressure: { resource: 'process ids', remedy: 'end the program that starts so many processes there' },
};

/**
 * Maps the message of an evicted Pod to a pressure condition. The message names a resource, or the condition for which
 * the Pod was not admitted.
 */
const CONDITIONS: readonly [RegExp, string][] = [
  [/resource: memory|MemoryPressure/, 'MemoryPressure'],
  [/resource: (ephemeral-storage|inodes)|DiskPressure/, 'DiskPressure'],
  [/resource: pids|PIDPressure/, 'PIDPressure'],
];

/** From these amounts on, an evicted Pod is taken for the cause of the shortage. */
const MUCH_MEMORY_KI = 100 * 1024;
const MANY_PROCESSES = 500;

export const isEvicted = ({ status }: Pod): boolean => status?.phase === 'Failed' && status.reason === 'Evicted';

export interface EvictionCause {
  cause: string;
  remedy: string;
}

/** The remedy for a Pod whose own use, as its eviction message gives it, was far above its request. */
function remedyOfConsumer({ metadata, spec }: Pod, message: string): string | undefined {
  const use = message.split(`${FIXED_TEXTS.podWasUsing} `)[1] ?? '';
  const [, processes] = /^(\d+) processes/.exec(use) ?? [];
  if (Number(processes) >= MANY_PROCESSES)
    return `Pod ${metadata.name} had ${processes} processes and threads: correct its program, or lower the node setting \`containers.processesMax\``;
  const [, usedKi, requestKi] = /^(\d+)Ki\D+(\d+)Ki/.exec(use) ?? [];
  if (!(Number(usedKi) - Number(requestKi) >= MUCH_MEMORY_KI)) return undefined;
  const used = `Pod ${metadata.name} used ${Math.round(Number(usedKi) / 1024)}Mi`;
  const unlimited = spec?.containers.filter(({ resources }) => resources?.limits?.['memory'] === undefined) ?? [];
  return unlimited.length === 0 || spec?.resources?.limits?.['memory'] !== undefined
    ? `${used}: lower its \`resources.limits.memory\`, or raise its \`resources.requests.memory\` to what it needs`
    : `${used}: set \`resources.limits.memory\` for its container ${unlimited.map(({ name }) => name).join(', ')}`;
}

/** Returns the cause of a Pod's eviction, and a remedy. */
export function evictionCauseOf(pod: Pod): EvictionCause {
  const { spec, status } = pod;
  const message = (status?.message ?? '').trim().replace(/\.$/, '');
  const node = `node ${spec?.nodeName ?? '?'}`;
  const shortage = SHORTAGES[CONDITIONS.find(([pattern]) => pattern.test(message))?.[1] ?? ''];
  if (shortage !== undefined)
    return {
      cause: `${node} was short of ${shortage.resource}`,
      remedy: remedyOfConsumer(pod, message) ?? `on ${node}: ${shortage.remedy}`,
    };
  return {
    cause: message || `${node} gave no reason`,
    remedy: 'let it write less, or raise its `ephemeral-storage` limit or the `sizeLimit` of its emptyDir',
  };
}

/** Groups the evicted Pods by cause, the most frequent cause first. */
export function groupEvictedPodsByCause(pods: readonly Pod[]): (EvictionCause & { pods: Pod[] })[] {
  const groups = Map.groupBy(pods.filter(isEvicted), (pod) => evictionCauseOf(pod).cause);
  return [...groups.values()]
    .map((group) => ({ ...evictionCauseOf(group[0] as Pod), pods: group }))
    .toSorted((a, b) => b.pods.length - a.pods.length);
}

export const formatEvictedCount = (count: number): string =>
  count === 1 ? '1 Pod was evicted' : `${count} Pods were evicted`;

/**
 * Returns the resources for which the node's kubelet reports pressure. The condition lasts five minutes longer than the
 * shortage.
 */
export function nodePressuresOf({ status }: Node): { resource: string; remedy: string }[] {
  return (status?.conditions ?? []).flatMap(({ type, status: holds }) => (holds === 'True' && SHORTAGES[type]) || []);
}
