/**
 * PodSecurity for Namespaces: their labels must be valid, and a stricter policy produces warnings about the Pods that
 * already violate it.
 */
import type { Pod } from '#src/api/objects/pod.ts';
import type { PodSecurityPolicyLevel } from '#src/api/pod-security.ts';
import { invalidObjectError } from '#src/api/validation.ts';
import { ValidationCauses } from '#src/api/validation/causes.ts';
import type { NamedObject } from '../reads/raw.ts';
import { type AdmissionAttributes, requireBuiltInKind } from './attributes.ts';
import {
  formatPodSecurityPolicy,
  isStricterPodSecurity,
  podSecurityPoliciesFor,
  validatePodSecurityLabels,
} from './pod-security-policy.ts';
import { podSecurityViolationsIn } from './pod-security-verdict.ts';

const PODS = requireBuiltInKind('', 'v1', 'pods');
/** The maximum number of Pods in a namespace that are checked for the warnings. */
const PODS_MAX = 3000;

/**
 * Validates a Namespace's PodSecurity labels, and adds the warnings. @throws ApiError 422 for a new label that is
 * invalid.
 */
export function validateNamespacePodSecurity(attributes: AdmissionAttributes, namespace: NamedObject): void {
  const { core, kind, old, name, warnings } = attributes;
  const causesOf = (labels: Record<string, string> = {}): ValidationCauses => {
    const causes = new ValidationCauses();
    validatePodSecurityLabels(causes, labels);
    return causes;
  };
  const { list } = causesOf(namespace.metadata.labels);
  const before = old === undefined ? [] : causesOf(old.metadata.labels).list;
  if (list.length > 0 && JSON.stringify(list) !== JSON.stringify(before)) throw invalidObjectError(kind, name, list);
  if (old === undefined) return;
  const settings = core.config.podSecurity;
  const { enforce } = podSecurityPoliciesFor(namespace.metadata.labels ?? {}, settings);
  const { enforce: previous } = podSecurityPoliciesFor(old.metadata.labels ?? {}, settings);
  const isRelaxed = enforce.version === previous.version && !isStricterPodSecurity(enforce, previous);
  if (enforce.level === 'privileged' || isRelaxed || settings.exemptions.namespaces.includes(name)) return;
  warnings.push(...warningsFor(attributes, enforce));
}

function warningsFor({ core, view, name }: AdmissionAttributes, enforce: PodSecurityPolicyLevel): string[] {
  const found = core.objectCache.all(view, PODS, { namespace: name, most: PODS_MAX + 1 }) as readonly Pod[];
  const pods = found.slice(0, PODS_MAX);
  const { runtimeClasses } = core.config.podSecurity.exemptions;
  /** The names of the violating Pods, keyed by their violations. */
  const wrong = new Map<string, string[]>();
  for (const pod of pods) {
    if (runtimeClasses.includes(pod.spec?.runtimeClassName ?? '')) continue;
    const reasons = podSecurityViolationsIn(enforce, pod).map(({ reason }) => reason);
    if (reasons.length === 0) continue;
    const text = reasons.join(', ');
    wrong.set(text, [...(wrong.get(text) ?? []), pod.metadata.name ?? '']);
  }
  const lines = [...wrong].map(([reasons, [first = '', ...others]]) => {
    const more = others.length === 0 ? '' : ` (and ${others.length} other pod${others.length === 1 ? '' : 's'})`;
    return `${first}${more}: ${reasons}`;
  });
  const cut = `new PodSecurity enforce level only checked against the first ${PODS_MAX} existing pods`;
  const head = `existing pods in namespace "${name}" violate the new PodSecurity enforce level "${formatPodSecurityPolicy(enforce)}"`;
  return [...(found.length > PODS_MAX ? [cut] : []), ...(lines.length === 0 ? [] : [head]), ...lines.toSorted()];
}
