/**
 * The interface of placement rules: a filter says which nodes cannot take a Pod, a score ranks those that can. The names,
 * weights and messages are those of kube-scheduler (Kubernetes 1.36), so that knowledge of it applies here.
 * Read next: plugins/, profiles.ts, place.ts.
 */
import type { NodeInfo } from './node-info.ts';
import type { PodInfo } from './pod-info.ts';
import type { Snapshot } from './snapshot.ts';

/** The reasons why a node cannot take a Pod. */
export interface Refusal {
  readonly reasons: readonly string[];
  /** Evicting other Pods would not help. */
  readonly unresolvable: boolean;
}

export interface NodeFilter {
  /** The reason why no node at all can take the Pod for now. */
  readonly obstacle?: string;
  /** The only nodes that can, by name: the others are not asked. */
  readonly only?: readonly string[];
  /** Reads the snapshot at the time it is asked: preemption asks again with Pods taken out. */
  refuse?(node: NodeInfo): Refusal | undefined;
}

export interface NodeScore {
  score(node: NodeInfo): number;
  /** Brings what `score` gave to 0..100, in place; `nodes` in the same order. Without it the scores are 0..100 already. */
  normalize?(scores: number[], nodes: readonly NodeInfo[]): void;
}

/** A change of the cluster that may let a waiting Pod fit. */
export type Change =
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

export interface Plugin {
  readonly name: string;
  /**
   * The answers that are cached for a node until it changes, since they depend on the node and on the Pod's `kindOf` alone.
   * Such a filter has no obstacle; such a score has no `normalize` and is given no `fits`.
   */
  readonly remembered?: readonly ('filter' | 'score')[];
  /** Called once for each Pod; undefined: this rule does not apply to it. */
  filter?(pod: PodInfo, snapshot: Snapshot): NodeFilter | undefined;
  /** `fits`: the nodes that will be scored. */
  score?(pod: PodInfo, snapshot: Snapshot, fits: readonly NodeInfo[]): NodeScore | undefined;
  /** Returns true if a Pod that this rule refused may fit after the change. Without this function any change may help. */
  mayHelp?(pod: PodInfo, change: Change): boolean;
  /** Explains what would make the Pod fit where it was refused. */
  remedy?(pod: PodInfo, reason: string, snapshot: Snapshot): string | undefined;
}

export interface Profile {
  /** The name by which Pods choose this profile: `spec.schedulerName`. */
  readonly name: string;
  readonly filters: readonly Plugin[];
  readonly scores: readonly { readonly plugin: Plugin; readonly weight: number }[];
  /** The search ends when this part of all nodes fits; undefined: as the scheduler's settings say (place.ts). */
  readonly percentageOfNodesToScore?: number;
}

export const SCORE_MAX = 100;

/** The largest becomes 100, and with `reverse` 0; all nothing stays so. */
export function normalizeByMax(scores: number[], reverse = false): void {
  let most = 0;
  for (const score of scores) most = Math.max(most, score);
  for (let i = 0; i < scores.length; i += 1) {
    const score = most === 0 ? 0 : Math.floor((SCORE_MAX * (scores[i] ?? 0)) / most);
    scores[i] = reverse ? SCORE_MAX - score : score;
  }
}
