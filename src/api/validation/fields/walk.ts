/**
 * Applies validation rules that are tabulated by type and field. A rule holds wherever its type occurs: a container's
 * rule applies in a Pod, a Deployment and a CronJob. Source: Kubernetes 1.36, compared with the responses of
 * kube-apiserver.
 * Owns: the walk through an object.
 * Read next: checks.ts (the check combinators), then the table of each area.
 */
import { findTypeSchema, requireTypeSchema, type FieldSchema } from '../../facts/facts.ts';
import type { ValidationCauses } from '../causes.ts';
import { ANNOTATION_FIELD_RULES } from './annotations.ts';
import {
  CHECK_EVEN_IF_EMPTY,
  FIELD_REQUIRED,
  type FieldCheck,
  type FieldRuleTable,
  type StructValidator,
} from './checks.ts';
import { CRD_FIELD_RULES } from './definitions.ts';
import { DEVICE_FIELD_RULES } from './devices.ts';
import { NETWORK_FIELD_RULES } from './network.ts';
import { POD_FIELD_RULES } from './pods.ts';
import { POLICY_FIELD_RULES } from './policy.ts';
import { RESOURCE_FIELD_RULES } from './resources.ts';
import { SECURITY_FIELD_RULES } from './security.ts';
import { STATUS_FIELD_RULES } from './status.ts';
import { STORAGE_FIELD_RULES } from './storage.ts';
import { VENDOR_VOLUME_FIELD_RULES } from './vendor-volumes.ts';
import { WORKLOAD_FIELD_RULES } from './workloads.ts';

export const FIELD_RULE_TABLES: readonly FieldRuleTable[] = [
  ...[
    POD_FIELD_RULES,
    SECURITY_FIELD_RULES,
    WORKLOAD_FIELD_RULES,
    STORAGE_FIELD_RULES,
    VENDOR_VOLUME_FIELD_RULES,
    NETWORK_FIELD_RULES,
  ],
  ...[
    RESOURCE_FIELD_RULES,
    ANNOTATION_FIELD_RULES,
    POLICY_FIELD_RULES,
    DEVICE_FIELD_RULES,
    CRD_FIELD_RULES,
    STATUS_FIELD_RULES,
  ],
];

interface Member {
  facts: FieldSchema;
  isRequired: boolean;
  judgesEmpty: boolean;
  checks: FieldCheck[];
  below: Plan | undefined;
}

/** The fields of a type that have rules, or contain fields that do. */
interface Plan {
  members: Member[];
  whole: StructValidator[];
  /**
   * True if the type has nothing to check. It is false while the validation plan is still being built, so a recursive
   * type that refers to this plan sees false.
   */
  isEmpty: boolean;
}

const PLANS = new Map<string, Plan>();

/**
 * Validates an object against the rule tables. `only` restricts this to the one top-level member that the write can
 * have changed.
 */
export function checkFieldRules(causes: ValidationCauses, typeName: string, object: object, only?: string): void {
  if (findTypeSchema(typeName) === undefined) return;
  const plan = planOf(typeName);
  const members = only === undefined ? plan.members : plan.members.filter(({ facts }) => facts.name === only);
  walk(causes, { ...plan, members }, '', object);
}

function walk(causes: ValidationCauses, { members, whole }: Plan, path: string, struct: object): void {
  for (const { facts, isRequired, judgesEmpty, checks, below } of members) {
    const value = (struct as Record<string, unknown>)[facts.name] ?? (judgesEmpty ? '' : undefined);
    const isEmpty = value === undefined || value === '';
    if (isEmpty && !isRequired && !judgesEmpty && (value !== '' || !facts.pointer)) continue;
    const field = path === '' ? facts.name : `${path}.${facts.name}`;
    if (isRequired && (isEmpty || (facts.shape !== 'single' && Object.keys(value).length === 0))) {
      causes.required(field);
      continue;
    }
    for (const check of checks) check(causes, field, value as never, facts);
    if (below === undefined) continue;
    if (facts.shape === 'single') walk(causes, below, field, value as object);
    else
      for (const [key, item] of Object.entries(value as object))
        walk(causes, below, `${field}[${key}]`, item as object);
  }
  for (const check of whole) check(causes, path, struct as never);
}

function planOf(typeName: string): Plan {
  const ready = PLANS.get(typeName);
  if (ready !== undefined) return ready;
  const own = FIELD_RULE_TABLES.flatMap((table) => table[typeName.split('.').slice(-3).join('.')] ?? []);
  const plan: Plan = { members: [], whole: own.flatMap(({ whole = [] }) => whole), isEmpty: false };
  PLANS.set(typeName, plan);
  const rows = own.flatMap(({ fields = {} }) => Object.entries(fields));
  for (const facts of requireTypeSchema(typeName).fields) {
    const rules = rows.flatMap(([names, some]) => (names.split(' ').includes(facts.name) ? some : []));
    const inner = findTypeSchema(facts.type) === undefined ? undefined : planOf(facts.type);
    const below = inner?.isEmpty === false ? inner : undefined;
    const checks = rules.filter((rule) => typeof rule === 'function');
    if (rules.length > 0 || below !== undefined)
      plan.members.push({
        facts,
        isRequired: rules.includes(FIELD_REQUIRED),
        judgesEmpty: rules.includes(CHECK_EVEN_IF_EMPTY),
        checks,
        below,
      });
  }
  plan.isEmpty = plan.members.length + plan.whole.length === 0;
  return plan;
}
