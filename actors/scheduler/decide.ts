/**
 * Makes the scheduling decision for Pods and returns it as a value: a node, or the reason why there is none and the
 * Pods to preempt. Pure, except that a placed Pod is added to the snapshot. The same code runs in the scheduler and in
 * a policy's worker.
 */
import type { PodDisruptionBudget } from '#src/api/objects/policy.ts';
import { formatFitError, formatNoPreemption, formatPreemptionError, type PodFitDiagnosis } from './fit-error.ts';
import type { SchedulerProfile } from './framework.ts';
import type { FeasibleNodeSearchState } from './node-result-cache.ts';
import { findBestNode } from './place.ts';
import type { PodInfo } from './pod-info.ts';
import {
  findPreemptionVictims,
  preemptionIneligibleReason,
  nodeWithTerminatingVictims,
  type PreemptionVictim,
} from './preemption.ts';
import type { SchedulerSnapshot } from './snapshot.ts';

export interface UnschedulableResult {
  readonly message: string;
  /** The names of the plugins that rejected the Pod. */
  readonly by: readonly string[];
  /**
   * The node on which Pods are preempted for this Pod; '' clears the nomination. `victims` are the preempted Pods
   * (`namespace/name`).
   */
  readonly nominated?: string;
  readonly victims?: readonly string[];
}

export type SchedulingDecision =
  | { node: string; refused?: undefined }
  | { node?: undefined; refused: UnschedulableResult };

export interface SchedulingContext {
  readonly snapshot: SchedulerSnapshot;
  readonly search: FeasibleNodeSearchState;
  readonly budgets: readonly PodDisruptionBudget[];
  /** The preempted Pods that still exist, keyed by uid. */
  readonly pendingVictims: Map<string, PreemptionVictim>;
}

/** Pods that are scheduled together or not at all. Most groups consist of a single Pod. */
export interface SchedulingGroup {
  readonly pods: readonly PodInfo[];
  /** The minimum number of these Pods that must find a node. */
  readonly needed: number;
  /** The group's name in messages; absent for a single Pod. */
  readonly name?: string;
}

export function schedulePodGroup(
  group: SchedulingGroup,
  profile: SchedulerProfile,
  schedulingContext: SchedulingContext,
): SchedulingDecision[] {
  const steps = schedulePodGroupInSteps(group, profile, schedulingContext);
  for (let step = steps.next(); ; step = steps.next()) if (step.done === true) return step.value;
}

/** Like `schedulePodGroup`, but yields after each Pod of a group, so that other work can run. */
export function* schedulePodGroupInSteps(
  group: SchedulingGroup,
  profile: SchedulerProfile,
  schedulingContext: SchedulingContext,
): Generator<undefined, SchedulingDecision[], undefined> {
  const [first] = group.pods;
  if (group.pods.length === 1 && group.needed <= 1 && first !== undefined)
    return [decideOne(first, profile, schedulingContext)];
  const { snapshot } = schedulingContext;
  const decisions: SchedulingDecision[] = [];
  for (const pod of group.pods) {
    decisions.push(decideOne(pod, profile, schedulingContext, false));
    yield;
  }
  const placed = decisions.filter(({ node }) => node !== undefined).length;
  // No Pods are preempted for group members beyond the minimum number that the group needs.
  if (placed >= group.needed) return decisions;
  const waiting = yield* preemptForGroup(group, profile, schedulingContext, decisions);
  for (const { key } of group.pods) snapshot.removePod(key);
  if (waiting !== undefined) return waiting;
  const obstacle = decisions.find(({ refused }) => refused !== undefined)?.refused;
  const what = `pod group "${group.name}" needs ${group.needed} more pods placed at once, ${placed} fit`;
  const refused = {
    message: `${what}: ${obstacle?.message ?? 'no more pods are there'}`,
    by: [...(obstacle?.by ?? []), GANG],
    nominated: '',
  };
  return decisions.map(() => ({ refused }));
}

const GANG = 'GangScheduling';

/**
 * Preempts lower-priority Pods only if enough of the group can then be placed (KEP-5710). Until the victims are gone
 * the whole group waits, and each member holds its node as its nominated node. Returns undefined, and evicts nothing,
 * if preemption would not help.
 */
function* preemptForGroup(
  group: SchedulingGroup,
  profile: SchedulerProfile,
  schedulingContext: SchedulingContext,
  decisions: readonly SchedulingDecision[],
): Generator<undefined, SchedulingDecision[] | undefined, undefined> {
  const { snapshot, pendingVictims } = schedulingContext;
  const message = `pod group "${group.name}" waits until less important pods have ended`;
  /**
   * Builds the result for a Pod that keeps its nominated node. `by` retains the plugins that rejected the Pod earlier,
   * because the termination of another Pod may change their result.
   */
  const keep = (node: string, by: readonly string[] = []): UnschedulableResult => ({
    message,
    by: [...by, GANG],
    nominated: node,
  });
  const waiting = decisions.map(({ node, refused }) => refused ?? keep(node ?? ''));
  let found = decisions.filter(({ node }) => node !== undefined).length;
  for (const [index, pod] of group.pods.entries()) {
    if (found >= group.needed) break;
    if (decisions[index]?.node !== undefined) continue;
    const underWay = nodeWithTerminatingVictims(pod, snapshot);
    const { node = underWay, refused } = underWay === undefined ? decideOne(pod, profile, schedulingContext) : {};
    waiting[index] = node === undefined && refused !== undefined ? refused : keep(node ?? '', waiting[index]?.by);
    if ((waiting[index].nominated ?? '') !== '') found += 1;
    yield;
  }
  if (found >= group.needed) {
    for (const [index, pod] of group.pods.entries()) {
      const { nominated = '' } = waiting[index] ?? {};
      if (nominated !== '') snapshot.nominate(pod, nominated);
    }
    return waiting.map((refused) => ({ refused }));
  }
  for (const key of waiting.flatMap(({ victims = [] }) => victims)) {
    const victim = snapshot.podAt(key);
    if (victim === undefined) continue;
    pendingVictims.delete(victim.info.uid);
    snapshot.node(victim.node)?.changed();
  }
  for (const { key } of group.pods) snapshot.denominate(key);
  return undefined;
}

function decideOne(
  pod: PodInfo,
  profile: SchedulerProfile,
  schedulingContext: SchedulingContext,
  mayEvict = true,
): SchedulingDecision {
  const { snapshot, search } = schedulingContext;
  const { node, diagnosis } = findBestNode(pod, snapshot, profile, search);
  if (node !== undefined) {
    snapshot.place(pod, node.name);
    return { node: node.name };
  }
  const outcome = mayEvict
    ? preemptFor(pod, profile, diagnosis, schedulingContext)
    : { message: formatFitError(diagnosis) };
  return { refused: { ...outcome, by: [...diagnosis.by] } };
}

/** Preempts lower-priority Pods, where that helps. */
function preemptFor(
  pod: PodInfo,
  profile: SchedulerProfile,
  diagnosis: PodFitDiagnosis,
  schedulingContext: SchedulingContext,
): Omit<UnschedulableResult, 'by'> {
  const { snapshot, pendingVictims, budgets, search } = schedulingContext;
  if (diagnosis.nodes === 0) return { message: formatFitError(diagnosis) };
  const reason = preemptionIneligibleReason(pod, diagnosis, snapshot);
  if (reason !== undefined) return { message: formatFitError(diagnosis, formatNoPreemption(reason)) };
  const found = findPreemptionVictims({ pod, diagnosis, snapshot, profile, budgets, pendingVictims, search });
  if (found === undefined)
    return { message: formatFitError(diagnosis, formatPreemptionError(diagnosis)), nominated: '' };
  const { node, victims } = found;
  snapshot.nominate(pod, node.name);
  for (const victim of victims) pendingVictims.set(victim.uid, { info: victim });
  node.changed();
  return { message: formatFitError(diagnosis), nominated: node.name, victims: victims.map(({ key }) => key) };
}
