/**
 * Applies validation rules that are tabulated by type and field. A rule holds wherever its type occurs: a container's
 * rule applies in a Pod, a Deployment and a CronJob. Source: Kubernetes 1.36, compared with the responses of
 * kube-apiserver.
 * Owns: the walk through an object.
 * Read next: checks.ts (the check combinators), then the table of each area.
 */
import { findType, typeOf, type FieldFacts } from '../../facts/facts.ts';
import type { Causes } from '../causes.ts';
import { ANNOTATION_RULES } from './annotations.ts';
import { EVEN_EMPTY, REQUIRED, type Check, type RuleTable, type StructCheck } from './checks.ts';
import { DEFINITION_RULES } from './definitions.ts';
import { DEVICE_RULES } from './devices.ts';
import { NETWORK_RULES } from './network.ts';
import { POD_RULES } from './pods.ts';
import { POLICY_RULES } from './policy.ts';
import { RESOURCE_RULES } from './resources.ts';
import { SECURITY_RULES } from './security.ts';
import { STATUS_RULES } from './status.ts';
import { STORAGE_RULES } from './storage.ts';
import { VENDOR_VOLUME_RULES } from './vendor-volumes.ts';
import { WORKLOAD_RULES } from './workloads.ts';

export const RULE_TABLES: readonly RuleTable[] = [
  ...[POD_RULES, SECURITY_RULES, WORKLOAD_RULES, STORAGE_RULES, VENDOR_VOLUME_RULES, NETWORK_RULES],
  ...[RESOURCE_RULES, ANNOTATION_RULES, POLICY_RULES, DEVICE_RULES, DEFINITION_RULES, STATUS_RULES],
];

interface Member {
  facts: FieldFacts;
  isRequired: boolean;
  judgesEmpty: boolean;
  checks: Check[];
  below: Plan | undefined;
}

/** The fields of a type that have rules, or contain fields that do. */
interface Plan {
  members: Member[];
  whole: StructCheck[];
  /**
   * True if the type has nothing to check. It is false while the plan is being built, which is the state in which a
   * recursive type sees it.
   */
  isEmpty: boolean;
}

const PLANS = new Map<string, Plan>();

/**
 * Validates an object against the rule tables. `only` restricts this to the one top-level member that the write can
 * have changed.
 */
export function checkFields(causes: Causes, typeName: string, object: object, only?: string): void {
  if (findType(typeName) === undefined) return;
  const plan = planOf(typeName);
  const members = only === undefined ? plan.members : plan.members.filter(({ facts }) => facts.name === only);
  walk(causes, { ...plan, members }, '', object);
}

function walk(causes: Causes, { members, whole }: Plan, path: string, struct: object): void {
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
  const own = RULE_TABLES.flatMap((table) => table[typeName.split('.').slice(-3).join('.')] ?? []);
  const plan: Plan = { members: [], whole: own.flatMap(({ whole = [] }) => whole), isEmpty: false };
  PLANS.set(typeName, plan);
  const rows = own.flatMap(({ fields = {} }) => Object.entries(fields));
  for (const facts of typeOf(typeName).fields) {
    const rules = rows.flatMap(([names, some]) => (names.split(' ').includes(facts.name) ? some : []));
    const inner = findType(facts.type) === undefined ? undefined : planOf(facts.type);
    const below = inner?.isEmpty === false ? inner : undefined;
    const checks = rules.filter((rule) => typeof rule === 'function');
    if (rules.length > 0 || below !== undefined)
      plan.members.push({
        facts,
        isRequired: rules.includes(REQUIRED),
        judgesEmpty: rules.includes(EVEN_EMPTY),
        checks,
        below,
      });
  }
  plan.isEmpty = plan.members.length + plan.whole.length === 0;
  return plan;
}
