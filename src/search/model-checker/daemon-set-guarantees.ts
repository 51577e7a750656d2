/** The guarantees of a DaemonSet, written from Kubernetes' documentation. Its limits count nodes, and not Pods. */
import { matchesNodeSelection, toleratesAllTaints } from '#src/api/node-fit.ts';
import { findCondition } from '#src/api/object.ts';
import type { Node } from '#src/api/objects/node.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import type { DaemonSet } from '#src/api/objects/workloads.ts';
import { broken, type CheckAnswer, HOLDS, notApplicable } from '#src/sim/check.ts';
import { countDisturbedPods, excusesOf, listAdoptable, recentVersionsOf, settledStepOf } from './excuses.ts';
import {
  countPods,
  DISTURBED,
  guarantee,
  type Guarantee,
  isCurrent,
  isLive,
  isServingPod,
  judgeRolledOutStatus,
  NOT_DONE,
  podsOf,
  resolve,
  type StoryView,
  unlessBlind,
  unlessPodWaitsForStep,
  WAITS_FOR_POD,
  whenQuiet,
} from './guarantees.ts';
import { neverBecomesReady } from './story.ts';

export const DAEMON_SET_GUARANTEES: readonly Guarantee[] = [
  guarantee('maxSurge', 'DaemonSet', unlessBlind(checkSurge)),
  guarantee(
    'maxUnavailable',
    'DaemonSet',
    unlessBlind((set: DaemonSet, view) => checkAvailability(set, view, 0)),
  ),
  guarantee('minReadySeconds', 'DaemonSet', checkMinReady),
  guarantee('status', 'DaemonSet', unlessBlind(checkStatus)),
  guarantee('converges', 'DaemonSet', whenQuiet(unlessPodWaitsForStep(checkAtRest))),
];

/** The taints that the Pods of every DaemonSet tolerate. */
const TOLERATED =
  /^node\.kubernetes\.io\/(?:(?:not-ready|unreachable):NoExecute|(?:(?:disk|memory|pid)-pressure|unschedulable):NoSchedule)$/;
const NOT_ROLLED_OUT = notApplicable('it was not rolled out before any step');
/** Timestamps have whole seconds, and on whole nodes they come from different clocks. */
const CLOCK_SLACK_MS = 1000;

/** A NoSchedule taint keeps a new Pod away, and leaves one that is there. */
function needOf({ spec }: DaemonSet, node: Node): 'must' | 'may' | 'never' {
  const { nodeName, tolerations, hostNetwork } = spec?.template.spec ?? {};
  const isNamed = !nodeName || nodeName === node.metadata.name;
  if (!isNamed || !matchesNodeSelection({ ...spec?.template, metadata: {} }, node)) return 'never';
  const effects = (node.spec?.taints ?? [])
    .filter((taint) => !TOLERATED.test(`${taint.key}:${taint.effect}`) && !toleratesAllTaints(tolerations, [taint]))
    .filter(({ key }) => !(hostNetwork === true && key === 'node.kubernetes.io/network-unavailable'))
    .map(({ effect }) => effect);
  if (effects.includes('NoExecute')) return 'never';
  return effects.includes('NoSchedule') ? 'may' : 'must';
}

/** Until it is scheduled, a Pod has its node in its affinity. */
const nodeNameOf = ({ spec }: Pod): string | undefined =>
  spec?.nodeName ??
  spec?.affinity?.nodeAffinity?.requiredDuringSchedulingIgnoredDuringExecution?.nodeSelectorTerms[0]?.matchFields?.[0]
    ?.values?.[0];

function placesOf(set: DaemonSet, view: StoryView): { node: Node; pods: Pod[] }[] {
  const live = podsOf(set, view).filter(isLive);
  return view
    .all<Node>('Node')
    .map((node) => ({ node, pods: live.filter((pod) => nodeNameOf(pod) === node.metadata.name) }));
}

const isUntouched = (node: Node, set: DaemonSet, view: StoryView): boolean =>
  view.asked(node, settledStepOf(set, view)).length === 1 && !((node.metadata.name ?? '') in view.facts.lostNodes);

/** Returns the most generous of the limits asked for. A percentage is of all nodes that can have been eligible. */
function limitOf(set: DaemonSet, view: StoryView, field: 'maxSurge' | 'maxUnavailable'): number {
  const limits = recentVersionsOf(set, view).map((one) => {
    if (one === undefined) return Infinity;
    const { type, rollingUpdate } = one.spec?.updateStrategy ?? {};
    const { length } = view
      .all<Node>('Node')
      .filter((node) => !isUntouched(node, set, view) || needOf(one, node) === 'must');
    // On whole nodes a DaemonSet that tolerates everything also runs on the servers, which the view lacks.
    const count = Math.max(length, set.status?.desiredNumberScheduled ?? 0);
    return type === 'OnDelete' ? 0 : resolve(rollingUpdate?.[field], count, Math.ceil);
  });
  return Math.max(...limits);
}

function checkSurge(set: DaemonSet, view: StoryView): CheckAnswer {
  if (listAdoptable(set, 'Pod', view).length > 0) return notApplicable("it may adopt the user's Pods");
  const most = limitOf(set, view, 'maxSurge');
  const doubled = placesOf(set, view).filter(({ pods }) => pods.length > 1);
  const [first] = doubled;
  if (most === 0)
    return first === undefined
      ? HOLDS
      : broken(`has ${countPods(first.pods.length)} on ${first.node.metadata.name}, and no maxSurge`);
  // A node whose old Pod is not available gets the new one at once, beyond the limit.
  if (!view.facts.rolledOut.includes(set.metadata.uid ?? '')) return NOT_ROLLED_OUT;
  if (recentVersionsOf(set, view).length > 2) return notApplicable('it was edited twice');
  const { length } = doubled.filter(({ node }) => isUntouched(node, set, view));
  if (length <= most) return HOLDS;
  return length <= most + countDisturbedPods(set, view)
    ? DISTURBED
    : broken(`has two Pods on ${length} nodes, and maxSurge allows that on ${most}`);
}

function checkAvailability(set: DaemonSet, view: StoryView, readySeconds: number): CheckAnswer {
  const { rolledOut, nowMs } = view.facts;
  if (!rolledOut.includes(set.metadata.uid ?? '')) return NOT_ROLLED_OUT;
  const most = limitOf(set, view, 'maxUnavailable');
  const wanted = placesOf(set, view).filter(
    ({ node }) =>
      isUntouched(node, set, view) && recentVersionsOf(set, view).every((one) => one && needOf(one, node) === 'must'),
  );
  if (wanted.length <= most) return notApplicable('all its Pods may be missing');
  const readyMs = ({ status }: Pod): number =>
    nowMs + CLOCK_SLACK_MS - Date.parse(findCondition(status?.conditions, 'Ready')?.lastTransitionTime ?? '');
  const isAvailable = (pod: Pod): boolean =>
    isServingPod(pod) && (readySeconds === 0 || !isCurrent(pod, set) || readyMs(pod) >= 1000 * readySeconds);
  const { length } = wanted.filter(({ pods }) => !pods.some(isAvailable));
  if (length <= most) return HOLDS;
  if (length <= most + countDisturbedPods(set, view)) return DISTURBED;
  const what = readySeconds === 0 ? 'ready Pod' : `Pod that has been ready for ${readySeconds} s`;
  return broken(`has no ${what} on ${length} of ${wanted.length} nodes, and its updateStrategy allows that on ${most}`);
}

function checkMinReady(set: DaemonSet, view: StoryView): CheckAnswer | undefined {
  const asked = recentVersionsOf(set, view);
  const seconds = Math.min(...asked.map((one) => one?.spec?.minReadySeconds ?? 0));
  if (seconds === 0) return undefined;
  const [first] = asked;
  const isNew = (pod: Pod): boolean => first !== undefined && !isCurrent(pod, first);
  if (asked.length !== 2 || excusesOf(set, view).lostAnswers > 0 || !podsOf(set, view).some(isNew))
    return notApplicable('it was not given one new template');
  return checkAvailability(set, view, seconds);
}

/** The condition on which `kubectl rollout status` returns. */
function saysRolledOut({ metadata, status }: DaemonSet): boolean {
  const {
    observedGeneration = 0,
    desiredNumberScheduled = 0,
    updatedNumberScheduled = 0,
    numberAvailable = 0,
  } = status ?? {};
  return (
    observedGeneration >= (metadata.generation ?? 0) &&
    Math.min(updatedNumberScheduled, numberAvailable) >= desiredNumberScheduled
  );
}

function checkStatus(set: DaemonSet, view: StoryView): CheckAnswer {
  if (!saysRolledOut(set)) return NOT_DONE;
  const wanted = placesOf(set, view).filter(({ node }) => isUntouched(node, set, view) && needOf(set, node) === 'must');
  if (wanted.length === 0) return notApplicable('it has no node that the story leaves alone');
  const behind = wanted.find(({ pods }) => !pods.some((pod) => isServingPod(pod) && isCurrent(pod, set)));
  return judgeRolledOutStatus(set, view, behind && `${behind.node.metadata.name} has no ready Pod that is up to date`);
}

/** Returns the uids of the DaemonSets that are rolled out now, and whose availability is not judged yet. */
export function listNewlyRolledOutDaemonSets(view: StoryView): string[] {
  return view
    .all<DaemonSet>('DaemonSet')
    .filter((set) => checkStatus(set, view) === HOLDS)
    .map(({ metadata }) => metadata.uid ?? '')
    .filter((uid) => !view.facts.rolledOut.includes(uid));
}

/** The view is at rest. */
export const listRecoveredDaemonSets = (view: StoryView): DaemonSet[] =>
  view.all<DaemonSet>('DaemonSet').filter((set) => checkAtRest(set, view) === HOLDS);

function checkAtRest(set: DaemonSet, view: StoryView): CheckAnswer {
  const all = podsOf(set, view);
  const places = placesOf(set, view);
  const onServers = all.filter((pod) => !places.some(({ node }) => node.metadata.name === nodeNameOf(pod)));
  if (onServers.some((pod) => nodeNameOf(pod)?.startsWith('node-'))) return notApplicable('a Node was deleted');
  // Such a Pod counts as unavailable for good, which stops a rollout.
  const mayWait = (pod: Pod): boolean =>
    (nodeNameOf(pod) ?? '') in view.facts.lostNodes ||
    (neverBecomesReady(view.story, pod.spec) && (isCurrent(pod, set) || isOnDelete(set))) ||
    (onServers.includes(pod) && !isServingPod(pod));
  if (all.some(mayWait)) return WAITS_FOR_POD;
  for (const { node, pods } of places) {
    const need = needOf(set, node);
    const { name } = node.metadata;
    if (pods.length > (need === 'never' ? 0 : 1))
      return broken(`has ${countPods(pods.length)} on ${name}, and wants ${need === 'never' ? 'none' : 'one'}`);
    if (need === 'must' && !pods.some((pod) => isServingPod(pod) && (isOnDelete(set) || isCurrent(pod, set))))
      return broken(`has no ready Pod that is up to date on ${name}`);
  }
  const wanted = places.filter(({ node }) => needOf(set, node) === 'must').length + onServers.length;
  const counts = {
    observedGeneration: set.metadata.generation,
    desiredNumberScheduled: wanted,
    currentNumberScheduled: wanted,
    numberReady: wanted,
    numberAvailable: wanted,
    numberUnavailable: 0,
    numberMisscheduled: all.filter(isLive).length - wanted,
    ...(!isOnDelete(set) && { updatedNumberScheduled: wanted }),
  };
  for (const [field, count] of Object.entries(counts)) {
    const reported = set.status?.[field as keyof typeof counts] ?? 0;
    if (reported !== count) return broken(`reports ${field} ${reported} instead of ${count}`);
  }
  return wanted > 0 ? HOLDS : notApplicable('no node is eligible');
}

const isOnDelete = ({ spec }: DaemonSet): boolean => spec?.updateStrategy?.type === 'OnDelete';
