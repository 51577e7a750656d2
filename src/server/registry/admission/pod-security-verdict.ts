/** Finds a Pod's violations of one PodSecurity policy, and formats them. */
import type { Pod } from '#src/api/objects/pod.ts';
import {
  type PodSecurityPolicyLevel,
  type PodSecurityViolation,
  podSecurityViolations,
} from '#src/api/pod-security.ts';
import { formatPodSecurityPolicy } from './pod-security-policy.ts';

export function podSecurityViolationsIn({ level, version }: PodSecurityPolicyLevel, pod: Pod): PodSecurityViolation[] {
  if (level === 'privileged') return [];
  const minor = version === 'latest' ? Number.POSITIVE_INFINITY : Number(version.slice('v1.'.length));
  return podSecurityViolations(level, minor, pod);
}

/** Describes the violations; undefined if the Pod complies. */
export function formatPodSecurityViolations(policy: PodSecurityPolicyLevel, pod: Pod): string | undefined {
  const found = podSecurityViolationsIn(policy, pod);
  if (found.length === 0) return undefined;
  const reasons = found.map(({ reason, detail }) => (detail === '' ? reason : `${reason} (${detail})`)).join(', ');
  return `PodSecurity "${formatPodSecurityPolicy(policy)}": ${reasons}`;
}
