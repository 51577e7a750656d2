/** Rejects nodes with taints that the Pod does not tolerate. PreferNoSchedule only lowers a node's score. */
import { toleratesAllTaints } from '#src/api/node-fit.ts';
import { normalizeByMax, type SchedulerPlugin } from '../framework.ts';

// The message omits the taint's key and value, as Kubernetes does since 1.34.2 (kubernetes#134740), because a taint may
// be meant only for the operator to see.
const TAINTED = { reasons: ['node(s) had untolerated taint(s)'], unresolvable: true };

export const taintTolerationPlugin: SchedulerPlugin = {
  name: 'TaintToleration',
  remembered: ['filter'],
  filter({ pod }) {
    const tolerations = pod.spec?.tolerations;
    return {
      refuse: ({ barriers }) =>
        barriers.length === 0 || toleratesAllTaints(tolerations, barriers) ? undefined : TAINTED,
    };
  },
  score({ pod }, snapshot) {
    if (!snapshot.hasBlemishes) return undefined;
    const tolerations = (pod.spec?.tolerations ?? []).filter(
      ({ effect = '' }) => effect === '' || effect === 'PreferNoSchedule',
    );
    return {
      score: ({ blemishes }) => blemishes.filter((taint) => !toleratesAllTaints(tolerations, [taint])).length,
      normalize: (scores) => normalizeByMax(scores, true),
    };
  },
  mayHelp: (_pod, change) => change.type === 'node',
  remedy: () => "add a toleration of the node's taint, or kubectl taint nodes NAME KEY-",
};
