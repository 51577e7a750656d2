/**
 * Finds the lower-priority Pods whose eviction would let a Pod fit, and the node where that costs least. Pure: it
 * modifies the snapshot for trials and restores it.
 * Source: Kubernetes 1.36 pkg/scheduler/framework/preemption.
 */
import { budgetSelectsPod } from '#src/api/disruptions.ts';
import { findCondition } from '#src/api/object.ts';
import type { PodDisruptionBudget } from '#src/api/objects/policy.ts';
import type { PodFitDiagnosis } from './fit-error.ts';
import type { SchedulerProfile } from './framework.ts';
import type { FeasibleNodeSearchState, PreemptionCandidate } from './node-result-cache.ts';
import type { NodeInfo } from './node-info.ts';
import { prepareNodeFilters, filterWithNominatedPods, type PreparedNodeFilters } from './place.ts';
import type { PodInfo } from './pod-info.ts';
import type { SchedulerSnapshot } from './snapshot.ts';

/** The number of nodes on which preemption is tried. In large clusters it is a tenth of the nodes, as in Kubernetes. */
const CANDIDATES_MIN = 100;
const CANDIDATES_PERCENT = 10;

/** A Pod that was chosen as a preemption victim. */
export interface PreemptionVictim {
  readonly info: PodInfo;
  /** The store revision at which the Pod was seen terminating; absent until then. */
  readonly revision?: number;
}

export interface PreemptionRequest {
  readonly pod: PodInfo;
  readonly diagnosis: PodFitDiagnosis;
  readonly snapshot: SchedulerSnapshot;
  readonly profile: SchedulerProfile;
  readonly budgets: readonly PodDisruptionBudget[];
  readonly pendingVictims: ReadonlyMap<string, PreemptionVictim>;
  /**
   * The search state, which determines the first node to try, so that victims are not always taken from the same nodes.
   */
  readonly search: FeasibleNodeSearchState;
}

export interface PreemptionResult {
  readonly node: NodeInfo;
  readonly victims: readonly PodInfo[];
}

/** The reason why this Pod may not preempt others; undefined if it may. */
export function preemptionIneligibleReason(
  pod: PodInfo,
  diagnosis: PodFitDiagnosis,
  snapshot: SchedulerSnapshot,
): string | undefined {
  if (pod.pod.spec?.preemptionPolicy === 'Never') return 'not eligible due to preemptionPolicy=Never.';
  const node = snapshot.node(nodeWithTerminatingVictims(pod, snapshot) ?? '');
  // Do not wait for a nominated node that could not run the Pod even after its terminating Pods are gone.
  const isMakingRoom = node !== undefined && diagnosis.failureOf(node)?.unresolvable !== true;
  return isMakingRoom ? 'not eligible due to a terminating pod on the nominated node.' : undefined;
}

/**
 * Returns the nominated node if Pods preempted for this Pod are still terminating there. Pods that terminate for
 * another reason are ignored, since they may take long and free too little.
 */
export function nodeWithTerminatingVictims(pod: PodInfo, snapshot: SchedulerSnapshot): string | undefined {
  const nominated = snapshot.node(pod.pod.status?.nominatedNodeName ?? '');
  const isMakingRoom = nominated?.pods.some((other) => other.priority < pod.priority && isPreempted(other)) === true;
  return isMakingRoom ? nominated?.name : undefined;
}

function isPreempted({ isEnding, pod }: PodInfo): boolean {
  return (
    isEnding && findCondition(pod.status?.conditions, 'DisruptionTarget')?.reason === PREEMPTION_BY_SCHEDULER_REASON
  );
}

export function findPreemptionVictims(request: PreemptionRequest): PreemptionResult | undefined {
  const { pod, diagnosis, snapshot, profile, search, budgets } = request;
  if (diagnosis.failureCounts.keys().every(({ unresolvable }) => unresolvable)) return undefined;
  const { nodes, slots } = snapshot;
  const checks = prepareNodeFilters(pod, snapshot, profile, search);
  const { resultCache } = checks;
  // A candidate found for an equivalent Pod stays valid until the node changes, unless budgets or other nodes affect
  // it.
  const allowances = allowancesOf(budgets, request.pendingVictims);
  const remembers = checks.isLocal && budgets.length === 0 && checks.only === undefined;
  const most = Math.max(CANDIDATES_MIN, Math.floor((nodes.length * CANDIDATES_PERCENT) / 100));
  let best: PreemptionCandidate | undefined;
  let found = 0;
  let skipped = 0;
  for (let i = 0; i < nodes.length && found < most; i += 1) {
    const at = (search.next + i) % nodes.length;
    const slot = slots[at] as number;
    let one: PreemptionCandidate | undefined;
    if (remembers && resultCache.isTried(slot)) one = resultCache.candidateAt(slot);
    else {
      const node = nodes[at] as NodeInfo;
      if (diagnosis.failureOf(node)?.unresolvable === false) one = tryNode(node, checks, request, allowances);
      if (remembers && !snapshot.isNominated(node.name)) resultCache.setCandidate(slot, one);
    }
    if (one === undefined) continue;
    if (found === 0) skipped = i;
    found += 1;
    if (best === undefined || compare(one, best) < 0) best = one;
  }
  // The next search for preemption candidates skips the nodes where no Pod can be evicted.
  search.next += skipped;
  return best;
}

function tryNode(
  node: NodeInfo,
  checks: PreparedNodeFilters,
  { pod, snapshot, pendingVictims }: PreemptionRequest,
  allowances: Allowances,
): PreemptionCandidate | undefined {
  const lower = node.pods.filter((other) => other.priority < pod.priority);
  if (lower.length === 0) return undefined;
  const { version } = node;
  const fits = () => (checks.refuse(node, true) ?? filterWithNominatedPods(node, pod, snapshot, checks)) === undefined;
  const out = new Set(lower);
  for (const other of lower) snapshot.withdraw(node, other);
  // A policy's rule may throw, and the removed Pods must be restored in that case too.
  try {
    if (!fits()) return undefined;
    const victims: PodInfo[] = [];
    let violations = 0;
    // Evicting a Pod that is already terminating costs nothing.
    const staying = lower.filter((other) => !other.isEnding && !pendingVictims.has(other.uid)).toSorted(byImportance);
    const { violating, others } = splitByBudgets(staying, allowances);
    // Add the Pods back one by one, and keep each if the new Pod still fits. Pods protected by a budget come first,
    // then the more important ones.
    for (const [index, other] of [...violating, ...others].entries()) {
      snapshot.restore(node, other);
      out.delete(other);
      if (fits()) continue;
      snapshot.withdraw(node, other);
      out.add(other);
      victims.push(other);
      if (index < violating.length) violations += 1;
    }
    return candidate(node, victims, violations);
  } finally {
    for (const other of out) snapshot.restore(node, other);
    node.version = version;
  }
}

/** Orders the more important Pod first: higher priority, then earlier start. */
function byImportance(a: PodInfo, b: PodInfo): number {
  return b.priority - a.priority || compareTexts(startOf(a), startOf(b));
}

const startOf = ({ pod }: PodInfo) => pod.status?.startTime ?? pod.metadata.creationTimestamp ?? '';
const compareTexts = (a: string, b: string) => (a < b ? -1 : a > b ? 1 : 0);

/** The number of further evictions that each budget allows. */
type Allowances = ReadonlyMap<PodDisruptionBudget, number>;

/**
 * Computes the remaining evictions of each budget. Its status does not yet count the victims just chosen for other
 * Pods.
 */
function allowancesOf(
  budgets: readonly PodDisruptionBudget[],
  pendingVictims: ReadonlyMap<string, PreemptionVictim>,
): Allowances {
  const left = new Map(budgets.map((budget) => [budget, budget.status?.disruptionsAllowed ?? 0]));
  for (const { info, revision = Infinity } of pendingVictims.values())
    for (const [budget, allowed] of left)
      if (Number(budget.metadata.resourceVersion ?? 0) < revision && isCountedBy(budget, info))
        left.set(budget, allowed - 1);
  return left;
}

/**
 * Returns the PodDisruptionBudgets with disruptionsAllowed reduced by the pending evictions in `pendingVictims`, for callers
 * that do not track pending evictions.
 */
export function budgetsAfterEvictions(
  budgets: readonly PodDisruptionBudget[],
  pendingVictims: ReadonlyMap<string, PreemptionVictim>,
): readonly PodDisruptionBudget[] {
  if (pendingVictims.size === 0) return budgets;
  return [...allowancesOf(budgets, pendingVictims)].map(([budget, disruptionsAllowed]) => ({
    ...budget,
    status: { ...budget.status, disruptionsAllowed },
  }));
}

function isCountedBy(budget: PodDisruptionBudget, { namespace, pod }: PodInfo): boolean {
  if (budget.metadata.namespace !== namespace || !budgetSelectsPod(budget, pod)) return false;
  // Do not count the Pod again if the budget's status already includes its eviction.
  return budget.status?.disruptedPods?.[pod.metadata.name ?? ''] === undefined;
}

function splitByBudgets(pods: readonly PodInfo[], allowances: Allowances) {
  const left = new Map(allowances);
  const violating: PodInfo[] = [];
  const others: PodInfo[] = [];
  for (const info of pods) {
    let isViolating = false;
    for (const [budget, allowed] of left) {
      if (!isCountedBy(budget, info)) continue;
      left.set(budget, allowed - 1);
      if (allowed <= 0) isViolating = true;
    }
    (isViolating ? violating : others).push(info);
  }
  return { violating, others };
}

function candidate(node: NodeInfo, victims: readonly PodInfo[], violations: number): PreemptionCandidate {
  let highest = -Infinity;
  let sum = 0;
  for (const { priority } of victims) {
    highest = Math.max(highest, priority);
    sum += priority + 2 ** 31;
  }
  let oldest = '';
  for (const victim of victims) {
    if (victim.priority === highest && (oldest === '' || startOf(victim) < oldest)) oldest = startOf(victim);
  }
  return { node, victims, violations, highest, sum, oldest };
}

/** Compares the costs of two candidates. The result is negative if `a` costs less. */
function compare(a: PreemptionCandidate, b: PreemptionCandidate): number {
  if (a.violations !== b.violations) return a.violations - b.violations;
  // A node on which no Pod has to be evicted comes first.
  if (a.victims.length === 0 || b.victims.length === 0) return a.victims.length - b.victims.length;
  return (
    a.highest - b.highest ||
    a.sum - b.sum ||
    a.victims.length - b.victims.length ||
    // Prefer the node whose highest-priority victims started latest, since less work is lost.
    compareTexts(b.oldest, a.oldest)
  );
}

/** The reason of the DisruptionTarget condition of a victim. */
export const PREEMPTION_BY_SCHEDULER_REASON = 'PreemptionByScheduler';
