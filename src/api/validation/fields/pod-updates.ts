/** The checks that compare a Pod with its stored version. The Pod's row is in pods.ts. */
import { deepCopy, deepEqual } from '../../object.ts';
import type { Toleration } from '../../objects/placement.ts';
import type { Pod, PodSpec } from '../../objects/pod.ts';
import type { ValidationCauses } from '../causes.ts';

const UPDATABLE =
  'pod updates may not change fields other than `spec.containers[*].image`,`spec.initContainers[*].image`,' +
  '`spec.activeDeadlineSeconds`,`spec.tolerations` (only additions to existing tolerations),' +
  '`spec.terminationGracePeriodSeconds` (allow it to be set to 1 if it was previously negative)';

const isGated = (spec: PodSpec): boolean => (spec.schedulingGates ?? []).length > 0;

const REQUIRED = 'requiredDuringSchedulingIgnoredDuringExecution';

/** Validates a Pod update. Nearly all of a Pod's spec is immutable. */
export function validatePodUpdate(causes: ValidationCauses, updated: Pod, current: Pod): void {
  if (updated.spec === undefined || current.spec === undefined) return;
  const before = current.spec;
  const after = updated.spec;
  if ((after.containers?.length ?? 0) !== (before.containers?.length ?? 0)) {
    causes.forbidden('spec.containers', 'pod updates may not add or remove containers');
    return;
  }
  if ((after.initContainers?.length ?? 0) !== (before.initContainers?.length ?? 0)) {
    causes.forbidden('spec.initContainers', 'pod updates may not add or remove containers');
    return;
  }
  const deadline = after.activeDeadlineSeconds;
  if (before.activeDeadlineSeconds !== undefined && deadline !== before.activeDeadlineSeconds) {
    if (deadline === undefined)
      causes.invalid('spec.activeDeadlineSeconds', null, 'must not update from a positive integer to nil value');
    else if (deadline > before.activeDeadlineSeconds) {
      causes.invalid('spec.activeDeadlineSeconds', deadline, `must be less than or equal to previous value`);
    }
  }
  const present = new Set((after.tolerations ?? []).map(tolerationIdentity));
  const kept = (before.tolerations ?? []).every((toleration) => present.has(tolerationIdentity(toleration)));
  if (!kept)
    causes.forbidden('spec.tolerations', 'existing toleration can not be modified except its tolerationSeconds');
  // Scheduling gates can only be removed (KEP-3521).
  for (const [index, { name }] of (after.schedulingGates ?? []).entries())
    if (before.schedulingGates?.some((gate) => gate.name === name) !== true)
      causes.forbidden(
        `spec.schedulingGates[${index}].name`,
        `only deletion is allowed, but found new scheduling gate '${name}'`,
      );
  if (isGated(before)) validateNarrowing(causes, after, before);
  if (!deepEqual(withMutableFieldsReset(after, before), before)) causes.forbidden('spec', UPDATABLE);
}

/** Ephemeral containers may be added through their subresource, but never changed or removed. */
export function validateEphemeralContainersUpdate(causes: ValidationCauses, updated: Pod, current: Pod): void {
  const after = updated.spec?.ephemeralContainers ?? [];
  for (const old of current.spec?.ephemeralContainers ?? []) {
    const same = after.find(({ name }) => name === old.name);
    if (same === undefined) {
      causes.forbidden('spec.ephemeralContainers', `existing ephemeral containers "${old.name}" may not be removed\n`);
    } else if (!deepEqual(same, old)) {
      causes.forbidden('spec.ephemeralContainers', `existing ephemeral containers "${old.name}" may not be changed\n`);
    }
  }
}

/**
 * Checks that an update only narrows the choice of nodes. That is allowed for a Pod with scheduling gates, which has no
 * node yet (KEP-3838).
 */
function validateNarrowing(causes: ValidationCauses, after: PodSpec, before: PodSpec): void {
  if (Object.entries(before.nodeSelector ?? {}).some(([key, value]) => after.nodeSelector?.[key] !== value)) {
    const text = 'only additions to spec.nodeSelector are allowed (no mutations or deletions)';
    causes.invalid('spec.nodeSelector', after.nodeSelector, text);
  }
  const termsOf = ({ affinity }: PodSpec) => affinity?.nodeAffinity?.[REQUIRED]?.nodeSelectorTerms ?? [];
  const terms = termsOf(after);
  const oldTerms = termsOf(before);
  const field = `spec.affinity.nodeAffinity.${REQUIRED}.nodeSelectorTerms`;
  // Node selector terms are ORed, so adding a term would allow more nodes.
  if (oldTerms.length > 0 && terms.length !== oldTerms.length) {
    causes.invalid(field, terms, 'no additions/deletions to non-empty NodeSelectorTerms list are allowed');
    return;
  }
  for (const [index, old] of oldTerms.entries()) {
    const isKept = (list: 'matchExpressions' | 'matchFields'): boolean =>
      (old[list] ?? []).every((requirement, at) => deepEqual(requirement, terms[index]?.[list]?.[at]));
    if (!isKept('matchExpressions') || !isKept('matchFields'))
      causes.invalid(`${field}[${index}]`, terms[index], 'only additions are allowed (no mutations or deletions)');
  }
}

/** Returns a key for a toleration that ignores tolerationSeconds, which may change. */
function tolerationIdentity({ key, operator, value, effect }: Toleration): string {
  return JSON.stringify([key, operator, value, effect]);
}

/** Returns `spec` with its mutable fields reset to those of `before`. */
function withMutableFieldsReset(spec: PodSpec, before: PodSpec): PodSpec {
  const part = deepCopy(spec);
  for (const group of ['containers', 'initContainers'] as const) {
    for (const [index, container] of (part[group] ?? []).entries()) container.image = before[group]?.[index]?.image;
  }
  part.activeDeadlineSeconds = before.activeDeadlineSeconds;
  part.tolerations = before.tolerations;
  const grace = before.terminationGracePeriodSeconds;
  if (grace !== undefined && grace < 0 && part.terminationGracePeriodSeconds === 1)
    part.terminationGracePeriodSeconds = grace;
  if (isGated(before)) {
    part.nodeSelector = before.nodeSelector;
    const { nodeAffinity: _checkedSeparately, ...others } = part.affinity ?? {};
    const { nodeAffinity: _old, ...oldOthers } = before.affinity ?? {};
    if (deepEqual(others, oldOthers)) part.affinity = before.affinity;
  }
  part.schedulingGates = before.schedulingGates;
  return part;
}
