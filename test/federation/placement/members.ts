/** Builders of member clusters for the federation placement tests. */
import type { PlacementCluster } from '#src/federation/placement/member.ts';

/** Builds a member cluster. `pods` is its capacity for Pods without resource requests. */
export const member = (name: string, more: Partial<PlacementCluster> & { pods?: number } = {}): PlacementCluster => {
  const { pods = 100, ...rest } = more;
  return { name, labels: {}, zones: [], taints: [], isLeaving: false, free: [{ pods, cpu: 64_000 }], ...rest };
};
