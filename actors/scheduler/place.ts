/**
 * Chooses a node for a Pod: filters find the feasible nodes and the reasons against the others, and scores rank the
 * feasible ones. Pure and deterministic: among equal scores the node with fewer Pods wins, then the first in search
 * order (Snapshot.nodes).
 */
import type { Pod } from '#src/api/objects/pod.ts';
import { FIXED_TEXTS } from '#src/base/fixed-texts.ts';
import { formatFitError, formatPreemptionError, type PodFitDiagnosis } from './fit-error.ts';
import type { NodeFilter, NodeFilterFailure, SchedulerProfile } from './framework.ts';
import type { NodeInfo } from './node-info.ts';
import { FeasibleNodeSearchState, type NodeResultCache } from './node-result-cache.ts';
import { buildPodInfo, type PodInfo } from './pod-info.ts';
import { profileOf } from './profiles.ts';
import { SchedulerSnapshot } from './snapshot.ts';
import type { SchedulerStorageView } from './volume-needs.ts';

export type PodPlacementResult = { node: string; message?: undefined } | { node?: undefined; message: string };

export type NodeSearchResult =
  | { node: NodeInfo; diagnosis?: undefined }
  | { node?: undefined; diagnosis: PodFitDiagnosis };

/**
 * In clusters with fewer nodes than this, all nodes are checked. In larger ones the search ends when enough nodes fit,
 * as in Kubernetes.
 */
const FITTING_NODES_MIN = 100;

/**
 * Returns the number of feasible nodes after which the scheduler stops checking further nodes. `percentage` is
 * Kubernetes' `percentageOfNodesToScore`; with 0 it shrinks as the cluster grows.
 */
export function feasibleNodesToFind(nodes: number, percentage = 0): number {
  if (nodes < FITTING_NODES_MIN || percentage >= 100) return nodes;
  const wanted = percentage === 0 ? Math.max(5, 50 - Math.floor(nodes / 125)) : percentage;
  return Math.max(FITTING_NODES_MIN, Math.floor((nodes * wanted) / 100));
}

/**
 * Chooses one of the given nodes for a Pod, using a temporary snapshot. The scheduler itself keeps a long-lived
 * snapshot.
 */
export function choosePodNode(
  pod: Pod,
  nodes: readonly NodeInfo[],
  storage?: SchedulerStorageView,
): PodPlacementResult {
  const profile = profileOf(undefined);
  if (profile === undefined) throw new Error('there is no default profile');
  const snapshot = SchedulerSnapshot.of(nodes, storage === undefined ? {} : { storage });
  const { node, diagnosis } = findBestNode(buildPodInfo(pod), snapshot, profile);
  if (node !== undefined) return { node: node.name };
  return {
    message:
      diagnosis.nodes === 0 ? formatFitError(diagnosis) : formatFitError(diagnosis, formatPreemptionError(diagnosis)),
  };
}

export function findBestNode(
  pod: PodInfo,
  snapshot: SchedulerSnapshot,
  profile: SchedulerProfile,
  search = new FeasibleNodeSearchState(),
): NodeSearchResult {
  const checks = prepareNodeFilters(pod, snapshot, profile, search);
  const { nodes } = snapshot;
  const { obstacle, only, resultCache, by } = checks;
  const refused = new Map<NodeInfo, NodeFilterFailure>();
  const diagnosisOf = (failureCounts: PodFitDiagnosis['failureCounts']): PodFitDiagnosis => ({
    nodes: nodes.length,
    failureCounts,
    by,
    ...(obstacle === undefined ? {} : { obstacle }),
    failureOf: (node) => refused.get(node) ?? (only === undefined ? resultCache.refusalAt(node.slot) : undefined),
  });
  if (obstacle !== undefined) return { diagnosis: diagnosisOf(new Map()) };
  // Prefer the node for which the Pod's volumes were provisioned, even if other nodes can access them too.
  const forVolumes = pod.claims.length > 0 ? snapshot.nominationOf(pod.key) : undefined;
  const expected = snapshot.node(pod.pod.status?.nominatedNodeName ?? forVolumes ?? '');
  if (expected !== undefined && (only === undefined || only.includes(expected.name))) {
    // Try the nominated node first: Pods were preempted there for this Pod, or the node was created for it.
    const failure = checks.refuse(expected) ?? filterWithNominatedPods(expected, pod, snapshot, checks);
    if (failure === undefined) return { node: expected };
  }
  const fits: NodeInfo[] = [];
  const judge = (node: NodeInfo, failure: NodeFilterFailure | undefined): void => {
    const last = failure ?? filterWithNominatedPods(node, pod, snapshot, checks);
    if (last === undefined) fits.push(node);
    else refused.set(node, last);
  };
  if (only !== undefined) {
    const names = new Set(only);
    for (const name of names) {
      const node = snapshot.node(name);
      if (node !== undefined) judge(node, checks.refuse(node));
    }
    search.asked += names.size;
    if (fits.length > 0) return { node: best({ pod, snapshot, profile, fits }, checks) };
    for (const node of nodes) if (!names.has(node.name)) refused.set(node, checks.refuse(node) ?? ELSEWHERE);
    return { diagnosis: diagnosisOf(counted(refused.values())) };
  }
  const wanted = feasibleNodesToFind(nodes.length, profile.percentageOfNodesToScore ?? search.percentageOfNodesToScore);
  const from = wanted < nodes.length ? search.next % nodes.length : 0;
  // Fast path: for most Pods, only the cached per-node filters apply.
  const isSimple = checks.isLocal && !snapshot.hasNominated;
  const { asked, counts } = resultCache.scan(snapshot, from, (node) => {
    if (isSimple) fits.push(node);
    else judge(node, checks.crossNodeFailureOf(node));
    return fits.length < wanted;
  });
  search.asked += asked;
  search.next = (from + asked) % Math.max(1, nodes.length);
  if (fits.length > 0) return { node: best({ pod, snapshot, profile, fits }, checks) };
  const failureCounts = counted(refused.values());
  for (const [code, count] of counts.entries()) {
    const answer = count > 0 ? resultCache.answerOf(code) : undefined;
    if (answer === undefined) continue;
    checks.refusedBy(answer.by);
    failureCounts.set(answer.failure, (failureCounts.get(answer.failure) ?? 0) + count);
  }
  return { diagnosis: diagnosisOf(failureCounts) };
}

function counted(failures: Iterable<NodeFilterFailure>): Map<NodeFilterFailure, number> {
  const counts = new Map<NodeFilterFailure, number>();
  for (const failure of failures) counts.set(failure, (counts.get(failure) ?? 0) + 1);
  return counts;
}

const ELSEWHERE: NodeFilterFailure = {
  reasons: [FIXED_TEXTS.podNodeAffinity],
  unresolvable: true,
};

export interface PreparedNodeFilters {
  readonly obstacle?: string;
  readonly only: readonly string[] | undefined;
  /** The plugins that have rejected a node so far. */
  readonly by: ReadonlySet<string>;
  readonly resultCache: NodeResultCache;
  /** True if a node's result for this Pod cannot be affected by changes on other nodes. */
  readonly isLocal: boolean;
  /** Runs the filters that depend on more than one node. `resultCache` has the results of the other filters. */
  crossNodeFailureOf(node: NodeInfo): NodeFilterFailure | undefined;
  /** Adds a plugin to `by`. */
  refusedBy(plugin: string): void;
  /** Runs all filters on a node. `isWhatIf` bypasses the cache, for a node that is temporarily modified. */
  refuse(node: NodeInfo, isWhatIf?: boolean): NodeFilterFailure | undefined;
  /** Returns the plugin that gave the last rejection. */
  lastBy(): string | undefined;
}

/**
 * Prepares the filters for the Pod. The first filter that rejects a node supplies the reason. Filters that depend only
 * on the node being checked run first.
 */
export function prepareNodeFilters(
  pod: PodInfo,
  snapshot: SchedulerSnapshot,
  profile: SchedulerProfile,
  search = new FeasibleNodeSearchState(),
): PreparedNodeFilters {
  const by = new Set<string>();
  const resultCache = search.answersFor(pod, snapshot, profile);
  const wide: { name: string; rule: NodeFilter }[] = [];
  let { only } = resultCache;
  let last: string | undefined;
  const refusedBy = (name: string) => {
    if (last !== name) by.add(name);
    last = name;
  };
  const common = { by, resultCache, refusedBy, lastBy: () => last };
  for (const plugin of profile.filters) {
    const rule = plugin.remembered?.includes('filter') === true ? undefined : plugin.filter?.(pod, snapshot);
    if (rule === undefined) continue;
    if (rule.obstacle !== undefined) {
      refusedBy(plugin.name);
      return {
        ...common,
        obstacle: rule.obstacle,
        only,
        isLocal: false,
        refuse: () => undefined,
        crossNodeFailureOf: () => undefined,
      };
    }
    only ??= rule.only;
    if (rule.refuse !== undefined) wide.push({ name: plugin.name, rule });
  }
  const crossNodeFailureOf = (node: NodeInfo): NodeFilterFailure | undefined => {
    for (const { name, rule } of wide) {
      const failure = rule.refuse?.(node);
      if (failure === undefined) continue;
      refusedBy(name);
      return failure;
    }
    return undefined;
  };
  return {
    ...common,
    only,
    isLocal: wide.length === 0,
    crossNodeFailureOf,
    refuse(node, isWhatIf = false) {
      const answer = isWhatIf ? resultCache.ask(node) : resultCache.of(node);
      if (answer === undefined) return crossNodeFailureOf(node);
      refusedBy(answer.by);
      return answer.failure;
    },
  };
}

/** Checks whether the Pod still fits once the node's nominated Pods of equal or higher priority are counted. */
export function filterWithNominatedPods(
  node: NodeInfo,
  pod: PodInfo,
  snapshot: SchedulerSnapshot,
  checks: PreparedNodeFilters,
): NodeFilterFailure | undefined {
  if (!snapshot.hasNominated) return undefined;
  // A nominated Pod that has been placed is already counted on its node.
  const expected = snapshot
    .nominatedOn(node.name)
    .filter(({ key, priority }) => key !== pod.key && priority >= pod.priority && snapshot.nodeOf(key) === undefined);
  if (expected.length === 0) return undefined;
  const { version } = node;
  for (const other of expected) snapshot.restore(node, other);
  try {
    return checks.refuse(node, true);
  } finally {
    for (const other of expected) snapshot.withdraw(node, other);
    node.version = version;
  }
}

export interface ScoredNode {
  readonly node: NodeInfo;
  readonly score: number;
  /** The weighted score of each plugin. */
  readonly parts: Record<string, number>;
}

interface Choice {
  pod: PodInfo;
  snapshot: SchedulerSnapshot;
  profile: SchedulerProfile;
  fits: readonly NodeInfo[];
}

/** No score outweighs it, so a degraded machine gets only the Pods that fit nowhere else. */
const DEGRADED_PENALTY = 2 ** 40;

function best(choice: Choice, { resultCache }: PreparedNodeFilters): NodeInfo {
  const { fits } = choice;
  const [first] = fits;
  if (first === undefined) throw new Error('no node to choose from');
  if (fits.length === 1) return first;
  const totals = new Float64Array(fits.length);
  for (let i = 0; i < fits.length; i += 1) totals[i] = resultCache.pointsOf((fits[i] as NodeInfo).slot);
  eachScore(choice, 'not remembered', (_name, scores, weight) => {
    for (let i = 0; i < scores.length; i += 1) totals[i] = (totals[i] ?? 0) + weight * (scores[i] ?? 0);
  });
  const { podCounts } = choice.snapshot.board;
  let chosen = first;
  let most = -Infinity;
  let pods = 0;
  for (let i = 0; i < fits.length; i += 1) {
    const node = fits[i] as NodeInfo;
    const total = (totals[i] as number) - (node.isDegraded ? DEGRADED_PENALTY : 0);
    if (total < most) continue;
    const here = podCounts[node.slot] ?? 0;
    if (total === most && here >= pods) continue;
    chosen = node;
    most = total;
    pods = here;
  }
  return chosen;
}

/** Scores and sorts the feasible nodes, best first, for display. */
export function rankFeasibleNodes(
  pod: PodInfo,
  snapshot: SchedulerSnapshot,
  profile: SchedulerProfile,
  fits: readonly NodeInfo[],
): ScoredNode[] {
  const ranked = fits.map((node) => ({ node, score: 0, parts: {} as Record<string, number> }));
  eachScore({ pod, snapshot, profile, fits }, 'all', (name, scores, weight) => {
    for (const [index, one] of ranked.entries()) {
      const points = weight * (scores[index] ?? 0);
      one.parts[name] = points;
      one.score += points;
    }
  });
  return ranked.toSorted(
    (a, b) =>
      Number(a.node.isDegraded) - Number(b.node.isDegraded) || b.score - a.score || (isBefore(a.node, b.node) ? -1 : 1),
  );
}

function eachScore(
  { pod, snapshot, profile, fits }: Choice,
  which: 'all' | 'not remembered',
  use: (name: string, scores: readonly number[], weight: number) => void,
): void {
  for (const { plugin, weight } of profile.scores) {
    if (which !== 'all' && plugin.remembered?.includes('score') === true) continue;
    const prepared = plugin.score?.(pod, snapshot, fits);
    if (prepared === undefined) continue;
    const scores = fits.map((node) => prepared.score(node));
    prepared.normalize?.(scores, fits);
    use(plugin.name, scores, weight);
  }
}

function isBefore(a: NodeInfo, b: NodeInfo): boolean {
  if (a.pods.length !== b.pods.length) return a.pods.length < b.pods.length;
  return a.name < b.name;
}
