/** Clusters for the tests of placements. */
import type { Member } from '#src/federation/placement/member.ts';

/** Builds a member cluster. `pods` is its capacity for Pods without resource requests. */
export const member = (name: string, more: Partial<Member> & { pods?: number } = {}): Member => {
  const { pods = 100, ...rest } = more;
  return { name, labels: {}, zones: [], taints: [], isLeaving: false, free: [{ pods, cpu: 64_000 }], ...rest };
};
