/**
 * Finds the less important Pods that would have to be evicted so that a Pod fits, and the node where that costs least. Pure: it
 * tries on the snapshot and restores it.
 * Source: Kubernetes 1.36 pkg/scheduler/framework/preemption.
 */
import { selectsPod } from '#src/api/disruptions.ts';
import { findCondition } from '#src/api/object.ts';
import type { PodDisruptionBudget } from '#src/api/objects/policy.ts';
import type { Unfit } from './fit-error.ts';
import type { Profile } from './framework.ts';
import type { Candidate, Search } from './node-answers.ts';
import type { NodeInfo } from './node-info.ts';
import { prepare, refuseForNominated, type Checks } from './place.ts';
import type { PodInfo } from './pod-info.ts';
import type { Snapshot } from './snapshot.ts';

/** Nodes on which eviction is tried; in large clusters a tenth of them (Kubernetes). */
const CANDIDATES_MIN = 100;
const CANDIDATES_PERCENT = 10;

/** A Pod that was chosen to go. */
export interface Going {
  readonly info: PodInfo;
  /** The store's revision with which it was ending; absent if it is not yet. */
  readonly revision?: number;
}

export interface PreemptionRequest {
  readonly pod: PodInfo;
  readonly unfit: Unfit;
  readonly snapshot: Snapshot;
  readonly profile: Profile;
  readonly budgets: readonly PodDisruptionBudget[];
  readonly going: ReadonlyMap<string, Going>;
  /** The search state, which determines at which node to begin, so that not always the same nodes are emptied. */
  readonly search: Search;
}

export interface Preemption {
  readonly node: NodeInfo;
  readonly victims: readonly PodInfo[];
}

/** The reason why this Pod may not preempt others; undefined if it may. */
export function notEligible(pod: PodInfo, unfit: Unfit, snapshot: Snapshot): string | undefined {
  if (pod.pod.spec?.preemptionPolicy === 'Never') return 'not eligible due to preemptionPolicy=Never.';
  const node = snapshot.node(roomUnderWay(pod, snapshot) ?? '');
  // A node that was closed meanwhile is of no use to the Pod, whichever Pods end there.
  const isMakingRoom = node !== undefined && unfit.refusalOf(node)?.unresolvable !== true;
  return isMakingRoom ? 'not eligible due to a terminating pod on the nominated node.' : undefined;
}

/**
 * The node on which Pods were preempted for this one and are ending. Pods that end for another reason do not count: they may
 * take long, and free too little.
 */
export function roomUnderWay(pod: PodInfo, snapshot: Snapshot): string | undefined {
  const nominated = snapshot.node(pod.pod.status?.nominatedNodeName ?? '');
  const isMakingRoom = nominated?.pods.some((other) => other.priority < pod.priority && isPreempted(other)) === true;
  return isMakingRoom ? nominated?.name : undefined;
}

function isPreempted({ isEnding, pod }: PodInfo): boolean {
  return isEnding && findCondition(pod.status?.conditions, 'DisruptionTarget')?.reason === PREEMPTED;
}

export function findVictims(request: PreemptionRequest): Preemption | undefined {
  const { pod, unfit, snapshot, profile, search, budgets } = request;
  if (unfit.refusals.keys().every(({ unresolvable }) => unresolvable)) return undefined;
  const { nodes, slots } = snapshot;
  const checks = prepare(pod, snapshot, profile, search);
  const { answers } = checks;
  // A candidate found for a Pod of the same kind holds until the node changes, unless budgets or other nodes matter.
  const allowances = allowancesOf(budgets, request.going);
  const remembers = checks.isLocal && budgets.length === 0 && checks.only === undefined;
  const most = Math.max(CANDIDATES_MIN, Math.floor((nodes.length * CANDIDATES_PERCENT) / 100));
  let best: Candidate | undefined;
  let found = 0;
  let skipped = 0;
  for (let i = 0; i < nodes.length && found < most; i += 1) {
    const at = (search.next + i) % nodes.length;
    const slot = slots[at] as number;
    let one: Candidate | undefined;
    if (remembers && answers.isTried(slot)) one = answers.candidateAt(slot);
    else {
      const node = nodes[at] as NodeInfo;
      if (unfit.refusalOf(node)?.unresolvable === false) one = tryNode(node, checks, request, allowances);
      if (remembers && !snapshot.isNominated(node.name)) answers.setCandidate(slot, one);
    }
    if (one === undefined) continue;
    if (found === 0) skipped = i;
    found += 1;
    if (best === undefined || compare(one, best) < 0) best = one;
  }
  // The next search skips the nodes where no Pod can be evicted.
  search.next += skipped;
  return best;
}

function tryNode(
  node: NodeInfo,
  checks: Checks,
  { pod, snapshot, going }: PreemptionRequest,
  allowances: Allowances,
): Candidate | undefined {
  const lower = node.pods.filter((other) => other.priority < pod.priority);
  if (lower.length === 0) return undefined;
  const { version } = node;
  const fits = () => (checks.refuse(node, true) ?? refuseForNominated(node, pod, snapshot, checks)) === undefined;
  const out = new Set(lower);
  for (const other of lower) snapshot.withdraw(node, other);
  // A rule of a policy may throw: then, too, all are put back.
  try {
    if (!fits()) return undefined;
    const victims: PodInfo[] = [];
    let violations = 0;
    // A Pod that is ending already costs nothing.
    const staying = lower.filter((other) => !other.isEnding && !going.has(other.uid)).toSorted(byImportance);
    const { violating, others } = splitByBudgets(staying, allowances);
    // The Pods go back one by one, and stay if the new Pod still fits: first those that a budget protects, then the more
    // important.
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

/** The more important first: higher priority, then the longer running. */
function byImportance(a: PodInfo, b: PodInfo): number {
  return b.priority - a.priority || compareTexts(startOf(a), startOf(b));
}

const startOf = ({ pod }: PodInfo) => pod.status?.startTime ?? pod.metadata.creationTimestamp ?? '';
const compareTexts = (a: string, b: string) => (a < b ? -1 : a > b ? 1 : 0);

/** The number of further evictions that each budget allows. */
type Allowances = ReadonlyMap<PodDisruptionBudget, number>;

/** The status of a budget does not yet count Pods that were chosen a moment ago for other Pods. */
function allowancesOf(budgets: readonly PodDisruptionBudget[], going: ReadonlyMap<string, Going>): Allowances {
  const left = new Map(budgets.map((budget) => [budget, budget.status?.disruptionsAllowed ?? 0]));
  for (const { info, revision = Infinity } of going.values())
    for (const [budget, allowed] of left)
      if (Number(budget.metadata.resourceVersion ?? 0) < revision && isCountedBy(budget, info))
        left.set(budget, allowed - 1);
  return left;
}

/** The budgets with their allowances reduced by the evictions in `going`, for callers that do not know these. */
export function budgetsNow(
  budgets: readonly PodDisruptionBudget[],
  going: ReadonlyMap<string, Going>,
): readonly PodDisruptionBudget[] {
  if (going.size === 0) return budgets;
  return [...allowancesOf(budgets, going)].map(([budget, disruptionsAllowed]) => ({
    ...budget,
    status: { ...budget.status, disruptionsAllowed },
  }));
}

function isCountedBy(budget: PodDisruptionBudget, { namespace, pod }: PodInfo): boolean {
  if (budget.metadata.namespace !== namespace || !selectsPod(budget, pod)) return false;
  // An eviction that is already under way is counted in the budget's status.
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

function candidate(node: NodeInfo, victims: readonly PodInfo[], violations: number): Candidate {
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

/** Compares the costs of two candidates. Below 0: `a` costs less. */
function compare(a: Candidate, b: Candidate): number {
  if (a.violations !== b.violations) return a.violations - b.violations;
  // A node on which no Pod has to be evicted comes first.
  if (a.victims.length === 0 || b.victims.length === 0) return a.victims.length - b.victims.length;
  return (
    a.highest - b.highest ||
    a.sum - b.sum ||
    a.victims.length - b.victims.length ||
    // The youngest of the most important: less work is lost.
    compareTexts(b.oldest, a.oldest)
  );
}

/** The reason of the DisruptionTarget condition of a victim. */
export const PREEMPTED = 'PreemptionByScheduler';
