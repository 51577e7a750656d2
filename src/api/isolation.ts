/**
 * Pods that need a container around them. The levels `baseline` and `restricted` promise to keep a Pod away from its machine, which a
 * runtime of plain processes cannot do. Admission marks such a Pod; the scheduler and the kubelet act on the mark.
 */
import type { Node } from './objects/node.ts';
import type { Pod } from './objects/pod.ts';

/** Its value is the level that was enforced when the Pod was created. It cannot be changed or removed. */
export const ISOLATION_ANNOTATION = 'kontiki/pod-security';

/** Undefined: the Pod may run as a process of the machine. */
export const isolatedLevelOf = ({ metadata }: Pod): string | undefined => metadata.annotations?.[ISOLATION_ANNOTATION];

export const runsProcesses = ({ status }: Node): boolean =>
  status?.nodeInfo?.containerRuntimeVersion?.startsWith('kontiki-process:') === true;

export const whyNotIsolated = (level: string): string =>
  `the process runtime cannot enforce PodSecurity "${level}", because its Pods are processes with the files of the machine; ` +
  'use a node with Docker or containerd, or set the level of the namespace to "privileged"';
