/**
 * The differences that built-in controllers may show under an injected fault. Each entry states exactly what it covers,
 * and why.
 */
import { createDifferenceFilter } from '#src/lab/controllers/excuses.ts';
import type { ControllerFaultKind } from '#src/lab/controllers/experiment.ts';
import type { DifferenceFilter } from '#src/lab/controllers/run.ts';

interface Accepted {
  story: RegExp;
  faults: readonly ControllerFaultKind[];
  /** A pattern for the difference, formatted as `Kind/name field: found`. */
  what: RegExp;
  reason: string;
}

/** The faults after which a new leader continues without the old leader's in-memory state. */
const IN_MID_STEP: readonly ControllerFaultKind[] = ['kill', 'leader-change', 'second-instance'];
const NEW_LEADER: readonly ControllerFaultKind[] = [...IN_MID_STEP, 'stale-state'];

const ACCEPTED: readonly Accepted[] = [
  {
    story: /^autoscaler-keeps-bounds$/,
    faults: [...IN_MID_STEP, 'lost-answer'],
    what: /^HorizontalPodAutoscaler\/\S+ status\.(desiredReplicas|lastScaleTime): /,
    reason: 'as in Kubernetes, a scale whose status was not written is not reported later while there are no metrics',
  },
  {
    story: /^daemonset-on-delete-and-failure$/,
    faults: IN_MID_STEP,
    what: /^Pod\/\S+ metadata\.annotations\.kontiki\/earlier-ends: \(absent\)$/,
    reason:
      'between a failed Pod and its successor, the count for the back-off is only in memory; in Kubernetes it always is',
  },
  {
    // Applies to every scenario except node-reports-not-ready. That scenario has only one change per step, so it can
    // still detect a lost trigger time.
    story: /^(?!node-reports-not-ready$)/,
    faults: [...IN_MID_STEP, 'missed-state', 'lost-answer'],
    what: /^Endpoint(s|Slice)\/\S+ metadata\.annotations\.\S+\/last-change-trigger-time: /,
    reason:
      'a change of readiness has a time and a deletion has none, and a delay alters which of them the last write contains',
  },
  {
    story: /^preemption-nomination-is-lost$/,
    faults: IN_MID_STEP,
    what: /^Pod\/\S+\/first status\.nominatedNodeName: /,
    reason: 'a displaced Pod whose status was not written keeps its nomination until the victim is gone',
  },
  {
    story: /^volume-external-provisioner$/,
    faults: IN_MID_STEP,
    what: /^Pod\/\S+ (spec\.nodeName|metadata\.labels\.topology\.kubernetes\.io\/zone): (\S+-a|north)$/,
    reason: 'the volume of this story fits both nodes, and a new scheduler may take the other one',
  },
  {
    story: /^volume-external-provisioner$/,
    faults: ['missed-state'],
    what: /^Pod\/\S+ status\.conditions\[PodScheduled\]\./,
    reason: 'the scheduler saw the Pod before its claim, and the condition stays until the Pod is bound',
  },
  {
    story: /^(volume-protection|preemption-.*)$/,
    faults: [...NEW_LEADER, 'missed-state'],
    what: /^Pod\/\S+ status\.conditions\[PodScheduled\]\.message: 0\/\d nodes /,
    reason: 'a waiting Pod shows the reason of its last attempt, and a new scheduler or a new list makes one more',
  },
];

export function excuseFor(name: string): DifferenceFilter {
  const usual = createDifferenceFilter([]);
  const own = ACCEPTED.filter(({ story }) => story.test(name));
  return (difference, fault) => {
    const text = `${difference.object} ${difference.field}: ${difference.found}`;
    const accepted = own.find(({ faults, what }) => faults.some((one) => one === fault.kind) && what.test(text));
    return usual(difference, fault) ?? accepted?.reason;
  };
}
