/**
 * The interface of scheduler plugins: a filter rejects nodes that cannot run a Pod, and a score ranks the others. The
 * names, weights and messages are those of kube-scheduler (Kubernetes 1.36), so that knowledge of it applies here.
 * Read next: plugins/, profiles.ts, place.ts.
 */
import type { NodeInfo } from './node-info.ts';
import type { PodInfo } from './pod-info.ts';
import type { SchedulerSnapshot } from './snapshot.ts';

/** The reasons why a node cannot take a Pod. */
export interface NodeFilterFailure {
  readonly reasons: readonly string[];
  /** True if preempting other Pods would not help. */
  readonly unresolvable: boolean;
}

export interface NodeFilter {
  /** The reason why no node at all can run the Pod for now. */
  readonly obstacle?: string;
  /** The names of the only candidate nodes. Other nodes are not checked. */
  readonly only?: readonly string[];
  /**
   * Returns why a node is rejected, if it is. It must read the snapshot on each call, because preemption calls it again
   * with Pods removed.
   */
  refuse?(node: NodeInfo): NodeFilterFailure | undefined;
}

export interface NodeScore {
  score(node: NodeInfo): number;
  /**
   * Scales the results of `score` to 0..100 in place; `nodes` is in the same order. If absent, the scores are in that
   * range already.
   */
  normalize?(scores: number[], nodes: readonly NodeInfo[]): void;
}

/** A change of the cluster that may let a waiting Pod fit. */
export type SchedulingEvent =
  | { type: 'podGone'; pod: PodInfo; node: string }
  | { type: 'podPlaced'; pod: PodInfo; node: string }
  | { type: 'podRelabelled'; pod: PodInfo }
  | { type: 'node'; node: NodeInfo; isNew: boolean }
  | { type: 'nodeGone' }
  | { type: 'storage'; claim?: string }
  | { type: 'namespace' }
  | { type: 'devices' }
  | { type: 'podGroup'; key: string }
  | { type: 'anything' };

export interface SchedulerPlugin {
  readonly name: string;
  /**
   * The extension points whose results are cached per node until the node changes, because they depend only on the node
   * and the Pod's `podEquivalenceKey`. A cached filter has no `obstacle`; a cached score has no `normalize` and is not
   * given `fits`.
   */
  readonly remembered?: readonly ('filter' | 'score')[];
  /** Prepares the filter, once per Pod. Returns undefined if this plugin does not apply to the Pod. */
  filter?(pod: PodInfo, snapshot: SchedulerSnapshot): NodeFilter | undefined;
  /** Prepares the scoring for a Pod. `fits` are the nodes that will be scored. */
  score?(pod: PodInfo, snapshot: SchedulerSnapshot, fits: readonly NodeInfo[]): NodeScore | undefined;
  /**
   * Returns true if a Pod that this plugin rejected may fit after the change (a queueing hint). If the function is
   * absent, every change requeues the Pod.
   */
  mayHelp?(pod: PodInfo, change: SchedulingEvent): boolean;
  /** Returns advice on what would make the Pod fit on a node that this plugin rejected for `reason`. */
  remedy?(pod: PodInfo, reason: string, snapshot: SchedulerSnapshot): string | undefined;
}

export interface SchedulerProfile {
  /** The name by which Pods choose this profile: `spec.schedulerName`. */
  readonly name: string;
  readonly filters: readonly SchedulerPlugin[];
  readonly scores: readonly { readonly plugin: SchedulerPlugin; readonly weight: number }[];
  /**
   * The search for feasible nodes ends when this percentage of all nodes has been found. If undefined, the scheduler's
   * setting applies (place.ts).
   */
  readonly percentageOfNodesToScore?: number;
}

export const NODE_SCORE_MAX = 100;

/** Scales the scores so that the largest becomes 100, or 0 with `reverse`. */
export function normalizeByMax(scores: number[], reverse = false): void {
  let most = 0;
  for (const score of scores) most = Math.max(most, score);
  for (let i = 0; i < scores.length; i += 1) {
    const score = most === 0 ? 0 : Math.floor((NODE_SCORE_MAX * (scores[i] ?? 0)) / most);
    scores[i] = reverse ? NODE_SCORE_MAX - score : score;
  }
}
