/** Cluster taints and their tolerations. Two taints are automatic: for an unreachable cluster and for one that is not ready. */
import type { ClusterTaint } from './member.ts';
import type { ClusterToleration } from './policy.ts';

/** The taint of a cluster from which the federation receives no messages. */
export const CLUSTER_UNREACHABLE_TAINT = 'cluster.karmada.io/unreachable';
/** The taint of a cluster that has no ready node. */
export const CLUSTER_NOT_READY_TAINT = 'cluster.karmada.io/not-ready';

export function isClusterTaintTolerated(taint: ClusterTaint, tolerations: ClusterToleration[] = []): boolean {
  return tolerations.some((one) => tolerates(one, taint));
}

function tolerates(
  { key = '', operator = 'Equal', value = '', effect = '' }: ClusterToleration,
  taint: ClusterTaint,
): boolean {
  if (effect !== '' && effect !== taint.effect) return false;
  if (key !== '' && key !== taint.key) return false;
  return operator === 'Exists' || (key !== '' && value === (taint.value ?? ''));
}

/**
 * Whether a cluster has the NoExecute taint for being unreachable. Its workloads are then in an unknown state, so the
 * other clusters take over without waiting for it.
 */
export const hasUnreachableTaint = (taints: readonly ClusterTaint[]): boolean =>
  taints.some(({ key, effect }) => key === CLUSTER_UNREACHABLE_TAINT && effect === 'NoExecute');

/**
 * The time in ms at which a placement must leave a cluster because of its NoExecute taints; undefined for never. An
 * untolerated taint applies at once, and one with `tolerationSeconds` after that time; the earliest wins.
 */
export function clusterEvictionTimeMs(
  taints: ClusterTaint[],
  tolerations: ClusterToleration[] = [],
): number | undefined {
  const times = taints
    .filter((taint) => taint.effect === 'NoExecute')
    .map((taint) => {
      const added = taint.timeAdded === undefined ? 0 : Date.parse(taint.timeAdded);
      const fitting = tolerations.filter((one) => tolerates(one, taint));
      if (fitting.length === 0) return added;
      const seconds = fitting.flatMap((one) => (one.tolerationSeconds === undefined ? [] : [one.tolerationSeconds]));
      return seconds.length === 0 ? Infinity : added + Math.max(0, Math.min(...seconds)) * 1000;
    });
  const first = Math.min(...times);
  return first === Infinity ? undefined : first;
}
