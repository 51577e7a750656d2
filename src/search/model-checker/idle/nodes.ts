/**
 * Checks of a Node's readiness and taints once the controllers have caught up, and of the eviction of Pods from a
 * tainted node.
 */
import { findCondition } from '#src/api/object.ts';
import type { Node, Taint } from '#src/api/objects/node.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import { broken, type CheckAnswer, HOLDS } from '#src/sim/check.ts';
import { listUserVersions } from '#src/sim/story/steps.ts';
import { guarantee, type Guarantee, isLive, NODE_GRACE_SECONDS, type StoryView } from '../guarantees.ts';
import { keyOfNodeTaint } from '../history.ts';
import { compareFields, idleGuarantee, TIMER_SLACK_MS, timestampMs } from './guarantee.ts';

export const IDLE_NODE_GUARANTEES: readonly Guarantee[] = [
  idleGuarantee('conditions', 'Node', checkConditions),
  // A Pod that is evicted too early is in no idle state.
  guarantee('tolerations', 'Node', checkTolerations),
];

const AUTOMATIC_TAINTS = new Set(
  ['unreachable', 'not-ready', 'unschedulable'].map((name) => `node.kubernetes.io/${name}`),
);

function checkConditions(node: Node, view: StoryView): CheckAnswer {
  const { metadata, spec, status } = node;
  const silentMs = view.facts.nowMs - (view.facts.lostNodes[metadata.name ?? ''] ?? Infinity);
  const ready = findCondition(status?.conditions, 'Ready')?.status;
  const effectsOf = (name: string): string[] =>
    (spec?.taints ?? []).flatMap(({ key, effect }) => (key === `node.kubernetes.io/${name}` ? effect : [])).sort();
  // A new leader begins the grace period again, so only the end is sure to come after it.
  const afterGrace = view.isQuiet ? ['Unknown'] : ['True', 'Unknown'];
  const isInGrace = silentMs < (view.isQuiet ? 0 : 1000 * NODE_GRACE_SECONDS);
  const readiness = ['Ready', ready, ...(isInGrace ? ['True'] : afterGrace)] as const;
  const setsThem = listUserVersions(node, view.story.steps.slice(0, view.facts.told)).some((one) =>
    one.spec?.taints?.some(({ key }) => AUTOMATIC_TAINTS.has(key)),
  );
  if (setsThem) return compareFields([readiness]);
  // Evictions are paced, so NoExecute may come later.
  const unreachable = [['NoExecute', 'NoSchedule'], ...(view.isQuiet ? [] : [['NoSchedule']])];
  return compareFields([
    readiness,
    ['the taint unreachable', effectsOf('unreachable'), ...(ready === 'Unknown' ? unreachable : [[]])],
    ['the taint not-ready', effectsOf('not-ready'), []],
    ['the taint unschedulable', effectsOf('unschedulable'), spec?.unschedulable === true ? ['NoSchedule'] : []],
  ]);
}

/** Returns the seconds of each toleration that matches, or 0 if none does. The documentation does not say which of several counts. */
function toleratedSecondsOf({ spec }: Pod, taint: Taint): number[] {
  const matching = (spec?.tolerations ?? []).filter(
    ({ key, operator, value = '', effect }) =>
      (key || taint.key) === taint.key &&
      (effect || taint.effect) === taint.effect &&
      (operator === 'Exists' || value === (taint.value ?? '')),
  );
  return matching.length === 0 ? [0] : matching.map(({ tolerationSeconds }) => Number(tolerationSeconds ?? Infinity));
}

/** For a live node that the user has changed once. After more edits, a Pod may be evicted for a taint that is gone. */
function checkTolerations(node: Node, view: StoryView): CheckAnswer | undefined {
  const { name = '' } = node.metadata;
  const taints = (node.spec?.taints ?? []).filter(({ effect }) => effect === 'NoExecute');
  if (taints.length === 0 || view.isIdle === undefined || name in view.facts.lostNodes) return undefined;
  const pods = view.all<Pod>('Pod').filter(({ spec }) => spec?.nodeName === name);
  if (view.asked(node).length !== 2 || pods.length === 0) return undefined;
  for (const pod of pods.filter((one) => view.asked(one).length === 1)) {
    const dueMsBy = (choose: typeof Math.min): number =>
      Math.min(
        ...taints.map(
          (taint) =>
            view.facts.taintedAtMs[keyOfNodeTaint(name, taint)]! + 1000 * choose(...toleratedSecondsOf(pod, taint)),
        ),
      );
    const { reason, lastTransitionTime } = findCondition(pod.status?.conditions, 'DisruptionTarget') ?? {};
    if (reason === 'DeletionByTaintManager' && timestampMs(lastTransitionTime) + TIMER_SLACK_MS <= dueMsBy(Math.min))
      return broken(`loses ${pod.metadata.name}, which still tolerates its taints`);
    if (view.isQuiet && isLive(pod) && dueMsBy(Math.max) < Infinity)
      return broken(`keeps ${pod.metadata.name}, which does not tolerate its taints, and nothing more happens`);
  }
  return HOLDS;
}
