/**
 * Validation rules for PriorityClasses, PodGroups and RuntimeClasses. Source: Kubernetes 1.36
 * pkg/apis/{scheduling,node}/validation.
 */
import type { PriorityClass } from '../../objects/policy.ts';
import type { ValidationCauses } from '../causes.ts';
import { validateLabels } from '../metadata.ts';
import {
  CHECK_EVEN_IF_EMPTY,
  checkContainerResourceName,
  checkDnsLabel,
  checkMapKeys,
  EXTERNAL_ONLY,
  type FieldRuleTable,
  mustBeAtLeast,
  mustHaveUniqueItems,
  mustNotChange,
} from './checks.ts';
import { PREEMPTION_POLICY_RULES } from './pods.ts';

const SYSTEM_CLASSES: Record<string, number> = {
  'system-cluster-critical': 2_000_000_000,
  'system-node-critical': 2_000_001_000,
};
const USER_PRIORITY_MAX = 1_000_000_000;

export const SCHEDULING_FIELD_RULES: FieldRuleTable = {
  'scheduling.v1.PriorityClass': {
    always: { preemptionPolicy: PREEMPTION_POLICY_RULES, whole: [reservedPriorities] },
    update: [samePriority, mustNotChange('preemptionPolicy', '')],
  },
  'scheduling.v1alpha2.PodGroup': { always: { spec: [CHECK_EVEN_IF_EMPTY] }, update: [mustNotChange('spec')] },
  'scheduling.v1alpha2.PodGroupSpec': { always: { schedulingPolicy: [CHECK_EVEN_IF_EMPTY, basicOrGang] } },
  'scheduling.v1alpha2.GangSchedulingPolicy': { always: { minCount: [CHECK_EVEN_IF_EMPTY, mustBeAtLeast(1)] } },
  'node.v1.RuntimeClass': {
    always: { handler: [CHECK_EVEN_IF_EMPTY, checkDnsLabel] },
    update: [mustNotChange('handler', '')],
  },
  'node.v1.Scheduling': {
    always: { nodeSelector: [validateLabels], tolerations: [EXTERNAL_ONLY] },
    external: { tolerations: [mustHaveUniqueItems('key', 'operator', 'value', 'effect')] },
  },
  'node.v1.Overhead': { external: { podFixed: [checkMapKeys(checkContainerResourceName)] } },
};

function samePriority(causes: ValidationCauses, updated: PriorityClass, current: PriorityClass): void {
  if ((updated.value ?? 0) !== (current.value ?? 0)) causes.forbidden('value', 'may not be changed in an update.');
}

function basicOrGang(causes: ValidationCauses, field: string, { basic, gang }: Record<string, unknown>): void {
  if (!basic && !gang) causes.required(field, 'must specify one of: `basic`, `gang`');
  if (basic && gang) causes.invalid(field, '{`basic`, `gang`}', 'must specify exactly one of: `basic`, `gang`');
}

function reservedPriorities(causes: ValidationCauses, _root: string, priorityClass: PriorityClass): void {
  const name = priorityClass.metadata?.name ?? '';
  const value = priorityClass.value ?? 0;
  if (name.startsWith('system-')) {
    const reserved = "priority class names with 'system-' prefix are reserved for system use only. error: ";
    const known = Object.hasOwn(SYSTEM_CLASSES, name) ? SYSTEM_CLASSES[name] : undefined;
    if (known === undefined) {
      causes.forbidden('metadata.name', `${reserved}${name} is not a known system priority class`);
    } else if (known !== value) {
      causes.forbidden('metadata.name', `${reserved}value of ${name} PriorityClass must be ${known}`);
    }
  } else if (value > USER_PRIORITY_MAX) {
    const text = `maximum allowed value of a user defined priority is ${USER_PRIORITY_MAX}`;
    causes.forbidden('value', text);
  }
}
