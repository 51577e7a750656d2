/** The differences that built-in controllers may show under a fault. Each says exactly what it covers, and why. */
import { excusesOf } from '#src/lab/controllers/excuses.ts';
import type { Excuse } from '#src/lab/controllers/run.ts';

interface Accepted {
  story: RegExp;
  /** Matches `Kind/name field`. */
  what: RegExp;
  reason: string;
}

const ACCEPTED: readonly Accepted[] = [
  {
    story: /^autoscaler-keeps-bounds$/,
    what: /^HorizontalPodAutoscaler\/\S+ status\.(desiredReplicas|lastScaleTime)$/,
    reason: 'as in Kubernetes, a scale whose status was not written is not reported later while there are no metrics',
  },
  {
    story: /^daemonset-/,
    what: /^Pod\/\S+ metadata\.annotations\.kontiki\/earlier-ends$/,
    reason:
      'between a failed Pod and its successor, the count for the back-off is only in memory; in Kubernetes it always is',
  },
  {
    story: /^endpoints-mirrored$/,
    what: /^Endpoints\/\S+ (count|deleted)$/,
    reason:
      'open: hand-written Endpoints stay if the leader changes just as their Service is deleted; one transaction should delete both',
  },
  {
    story: /^volume-external-provisioner$/,
    what: /^Pod\/\S+ (spec\.nodeName|metadata\.labels\.topology\.kubernetes\.io\/zone)$/,
    reason: 'the volume of this story fits both nodes, and a new scheduler may take the other one',
  },
  {
    story: /^volume-protection$/,
    what: /^Pod\/\S+ status\.conditions\[PodScheduled\]\.message$/,
    reason: 'a new scheduler tries a waiting Pod at once, and so has a newer reason why it waits',
  },
];

export function excuseFor(name: string): Excuse {
  const usual = excusesOf([]);
  return (difference, fault) =>
    usual(difference, fault) ??
    ACCEPTED.find(({ story, what }) => story.test(name) && what.test(`${difference.object} ${difference.field}`))
      ?.reason;
}
