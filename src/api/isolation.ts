/**
 * Identifies Pods that must run in a container. The Pod Security levels `baseline` and `restricted` promise to isolate
 * a Pod from its machine, which a runtime of plain processes cannot do. Admission annotates such a Pod; the scheduler
 * and the kubelet act on the annotation.
 */
import { isProcessRuntime } from '#src/base/process-runtime.ts';
import type { Node } from './objects/node.ts';
import type { Pod } from './objects/pod.ts';

/**
 * The annotation that holds the Pod Security level enforced when the Pod was created. It cannot be changed or removed.
 */
export const POD_SECURITY_LEVEL_ANNOTATION = 'kontiki/pod-security';

/** Returns the Pod Security level that requires isolation; undefined if the Pod may run as a host process. */
export const enforcedPodSecurityLevel = ({ metadata }: Pod): string | undefined =>
  metadata.annotations?.[POD_SECURITY_LEVEL_ANNOTATION];

export const usesProcessRuntime = ({ status }: Node): boolean =>
  isProcessRuntime(status?.nodeInfo?.containerRuntimeVersion);

export const processRuntimeRejectionMessage = (level: string): string =>
  `the process runtime cannot enforce PodSecurity "${level}", because its Pods are processes with the files of the machine; ` +
  'use a node with Docker or containerd, or set the level of the namespace to "privileged"';
