/**
 * Keeps Pods that are subject to Pod Security away from nodes that run Pods as plain processes, because the kubelet
 * there would reject them.
 */
import { enforcedPodSecurityLevel, usesProcessRuntime } from '#src/api/isolation.ts';
import type { SchedulerPlugin } from '../framework.ts';

const NO_CONTAINERS = {
  reasons: ['node(s) use the process runtime, which cannot enforce PodSecurity'],
  unresolvable: true,
};

export const podIsolationPlugin: SchedulerPlugin = {
  name: 'Isolation',
  filter({ pod }) {
    if (enforcedPodSecurityLevel(pod) === undefined) return undefined;
    return { refuse: ({ node }) => (usesProcessRuntime(node) ? NO_CONTAINERS : undefined) };
  },
  mayHelp: (_pod, change) => change.type === 'node' && !usesProcessRuntime(change.node.node),
  remedy: () => 'add a node with Docker or containerd',
};
