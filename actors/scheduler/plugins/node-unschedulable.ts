/** Rejects cordoned nodes, unless the Pod tolerates the unschedulable taint. */
import { toleratesTaint } from '#src/api/node-fit.ts';
import { UNSCHEDULABLE_TAINT } from '#src/api/well-known.ts';
import type { SchedulerPlugin } from '../framework.ts';

const TAINT = { key: UNSCHEDULABLE_TAINT, effect: 'NoSchedule' };
const CORDONED = { reasons: ['node(s) were unschedulable'], unresolvable: true };

export const nodeUnschedulablePlugin: SchedulerPlugin = {
  name: 'NodeUnschedulable',
  remembered: ['filter'],
  filter(pod) {
    if ((pod.pod.spec?.tolerations ?? []).some((toleration) => toleratesTaint(toleration, TAINT))) return undefined;
    return { refuse: ({ node }) => (node.spec?.unschedulable === true ? CORDONED : undefined) };
  },
  mayHelp: (_pod, change) => change.type === 'node',
  remedy: () => 'kubectl uncordon the node',
};
