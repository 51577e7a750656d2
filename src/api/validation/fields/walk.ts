/**
 * Applies the validation tables to an object. A type's row holds wherever the type occurs: a container's rules apply
 * in a Pod, a Deployment and a CronJob. Source: Kubernetes 1.36, compared with the responses of kube-apiserver.
 * Owns: the walk through an object.
 * Read next: checks.ts (the shape of a row), then the table of each area.
 */
import { assert } from '#src/base/errors.ts';
import { type FieldSchema, findTypeSchema } from '../../facts/facts.ts';
import type { KubeObject } from '../../object.ts';
import type { ValidationCauses } from '../causes.ts';
import { ADMISSION_FIELD_RULES } from './admission.ts';
import { AUTOSCALING_FIELD_RULES } from './autoscaling.ts';
import { CERTIFICATE_FIELD_RULES } from './certificates.ts';
import type {
  ChangeSection,
  CheckContext,
  FieldCheck,
  FieldOptions,
  FieldRules,
  FieldRuleTable,
  TypeRules,
  ValueSection,
} from './checks.ts';
import { CLUSTER_FIELD_RULES } from './cluster.ts';
import { CONFIG_DATA_FIELD_RULES } from './config-data.ts';
import { CONTAINER_FIELD_RULES } from './containers.ts';
import { CRD_FIELD_RULES } from './definitions.ts';
import { DEVICE_FIELD_RULES } from './devices.ts';
import { FLOW_CONTROL_FIELD_RULES } from './flowcontrol.ts';
import { JOB_FIELD_RULES } from './jobs.ts';
import { NETWORK_FIELD_RULES } from './network.ts';
import { PLACEMENT_FIELD_RULES } from './placement.ts';
import { POD_FIELD_RULES } from './pods.ts';
import { QUOTA_FIELD_RULES } from './quotas.ts';
import { RBAC_FIELD_RULES } from './rbac.ts';
import { RESOURCE_FIELD_RULES } from './resources.ts';
import { SCHEDULING_FIELD_RULES } from './scheduling.ts';
import { SECURITY_FIELD_RULES } from './security.ts';
import { SELECTOR_FIELD_RULES } from './selectors.ts';
import { SERVICE_FIELD_RULES } from './services.ts';
import { SIGNER_FIELD_RULES } from './signers.ts';
import { STATUS_FIELD_RULES } from './status.ts';
import { STORAGE_FIELD_RULES } from './storage.ts';
import { VENDOR_VOLUME_FIELD_RULES } from './vendor-volumes.ts';
import { VOLUME_FIELD_RULES } from './volumes.ts';
import { WORKLOAD_FIELD_RULES } from './workloads.ts';

export const FIELD_RULE_TABLES: readonly FieldRuleTable[] = [
  ADMISSION_FIELD_RULES,
  AUTOSCALING_FIELD_RULES,
  CERTIFICATE_FIELD_RULES,
  CLUSTER_FIELD_RULES,
  CONFIG_DATA_FIELD_RULES,
  CONTAINER_FIELD_RULES,
  CRD_FIELD_RULES,
  DEVICE_FIELD_RULES,
  FLOW_CONTROL_FIELD_RULES,
  JOB_FIELD_RULES,
  NETWORK_FIELD_RULES,
  PLACEMENT_FIELD_RULES,
  POD_FIELD_RULES,
  QUOTA_FIELD_RULES,
  RBAC_FIELD_RULES,
  RESOURCE_FIELD_RULES,
  SCHEDULING_FIELD_RULES,
  SECURITY_FIELD_RULES,
  SELECTOR_FIELD_RULES,
  SERVICE_FIELD_RULES,
  SIGNER_FIELD_RULES,
  STATUS_FIELD_RULES,
  STORAGE_FIELD_RULES,
  VENDOR_VOLUME_FIELD_RULES,
  VOLUME_FIELD_RULES,
  WORKLOAD_FIELD_RULES,
];

const ROWS = new Map<string, TypeRules>();

/** Returns the row of a type, given by its full name. It is empty for a type without rules. */
export function rulesOfType(typeName: string): TypeRules {
  return ROWS.getOrInsertComputed(typeName, findRow);
}

function findRow(typeName: string): TypeRules {
  const key = typeName.split('.').slice(-3).join('.');
  return FIELD_RULE_TABLES.find((table) => Object.hasOwn(table, key))?.[key] ?? {};
}

interface Subject {
  kind: { kind: string; typeName: string };
  object: KubeObject;
  current?: KubeObject | undefined;
  /** The one top-level field that the write can have changed. */
  only?: string | undefined;
}

/**
 * Runs the checks of one section, such as `external`, on an object and on every value nested in it. Each value gets the
 * checks in the row of its type, and their failures are added to `causes`.
 */
export function checkValueRules(
  causes: ValidationCauses,
  section: ValueSection,
  { kind, object, current, only }: Subject,
): void {
  const plan = planOf(section, kind.typeName);
  if (plan === undefined) return;
  const part = only === undefined ? plan : plan.filter(({ schema }) => schema === undefined || schema.name === only);
  new Walk(kind.kind, object, current).visit(causes, '', object, part);
}

/** Applies the checks that the row of a kind has for an operation. */
export function checkChangeRules(
  causes: ValidationCauses,
  section: ChangeSection,
  { kind, object, current }: Subject,
): void {
  for (const check of rulesOfType(kind.typeName)[section] ?? []) check(causes, object as never, current as never);
}

/** The checks of one section for a type. It lists only the fields that have rules, or contain fields that do. */
type Plan = (FieldStep | WholeStep)[];

interface WholeStep {
  schema: undefined;
  checks: FieldCheck[];
}

interface FieldStep {
  schema: FieldSchema;
  pathSuffix: string;
  checks: FieldCheck[];
  /** The plans for the struct, or the structs, that the field holds. */
  nested: Plan[];
  /** False if there is nothing to do for an absent field, which most fields are. */
  visitsAbsent: boolean;
  /** The value that the checks get for an absent field. */
  zero: unknown;
  checksEmpty: boolean;
  onlyIf: FieldOptions['onlyIf'];
  requiredIf: FieldOptions['requiredIf'];
  requiredDetail: string | undefined;
  checkedItemsMax: number | undefined;
}

class Walk implements CheckContext {
  readonly kind: string;
  readonly object: KubeObject;
  readonly current: KubeObject | undefined;
  parent: object;
  parentPath = '';
  schema: FieldSchema | undefined;

  constructor(kind: string, object: KubeObject, current: KubeObject | undefined) {
    this.kind = kind;
    this.object = object;
    this.current = current;
    this.parent = object;
  }

  checkAs(causes: ValidationCauses, field: string, value: object, typeName: string): void {
    const plan = planOf('always', typeName);
    assert(plan !== undefined, `the type ${typeName} has no validation rules`);
    new Walk(this.kind, this.object, this.current).visit(causes, field, value, plan);
  }

  visit(causes: ValidationCauses, path: string, struct: object, plan: Plan): void {
    for (const step of plan) {
      const { schema } = step;
      if (schema === undefined) {
        this.#moveTo(struct, path, schema);
        for (const check of step.checks) check(causes, path, struct as never, this);
        continue;
      }
      const value = (struct as Record<string, unknown>)[schema.name] ?? step.zero;
      if (value === undefined && !step.visitsAbsent) continue;
      this.#moveTo(struct, path, schema);
      if (step.onlyIf?.(struct as never, this) === false) continue;
      const field = path === '' ? schema.name : path + step.pathSuffix;
      if (step.requiredIf !== undefined && isEmpty(value, schema) && step.requiredIf(struct as never, this)) {
        causes.required(field, step.requiredDetail);
        continue;
      }
      if (step.nested.length > 0 && (value !== undefined || isEmbedded(schema))) {
        this.#visitNested(causes, field, value ?? {}, step);
        this.#moveTo(struct, path, schema);
      }
      if (value !== undefined && (value !== '' || step.checksEmpty))
        for (const check of step.checks) check(causes, field, value as never, this);
    }
  }

  #visitNested(causes: ValidationCauses, field: string, value: object, step: FieldStep): void {
    for (const plan of step.nested) {
      if (step.schema.shape === 'single') this.visit(causes, field, value, plan);
      else if (Array.isArray(value)) {
        const count = Math.min(value.length, step.checkedItemsMax ?? value.length);
        const start = `${field}[`;
        for (let index = 0; index < count; index += 1)
          this.visit(causes, `${start}${index}]`, value[index] as object, plan);
      } else
        for (const [key, item] of Object.entries(value)) this.visit(causes, `${field}[${key}]`, item as object, plan);
    }
  }

  #moveTo(parent: object, parentPath: string, schema: FieldSchema | undefined): void {
    this.parent = parent;
    this.parentPath = parentPath;
    this.schema = schema;
  }
}

function isEmpty(value: unknown, { shape }: FieldSchema): boolean {
  if (value === undefined || value === '') return true;
  return shape !== 'single' && (Array.isArray(value) ? value : Object.keys(value as object)).length === 0;
}

/** Returns true for a field that is no pointer in Go. If it is an absent struct, it is validated as an empty one. */
const isEmbedded = ({ shape, always }: FieldSchema): boolean => always && shape === 'single';

const PLANS: Record<ValueSection, Map<string, Plan | undefined>> = {
  always: new Map(),
  status: new Map(),
  external: new Map(),
};

/** Returns the plan for a type, which is built on first use; undefined if there is nothing to check. */
function planOf(section: ValueSection, typeName: string): Plan | undefined {
  const plans = PLANS[section];
  if (plans.has(typeName)) return plans.get(typeName);
  const type = findTypeSchema(typeName);
  if (type === undefined) return undefined;
  const row = rulesOfType(typeName);
  const plan: Plan = [];
  // A recursive type finds its own unfinished plan here, and is followed only if it has rules of its own.
  plans.set(typeName, row[section] && plan);
  const listed = Object.keys(row[section] ?? {}).flatMap((names) => names.split(' '));
  const last = listed.at(-1) === 'whole' ? listed.splice(-1) : [];
  const structs = type.fields.filter((field) => findTypeSchema(field.type) !== undefined).map(({ name }) => name);
  for (const name of new Set([...listed, ...structs, ...last])) {
    const schema = type.byName.get(name);
    const step =
      schema === undefined
        ? { schema, checks: rulesOfField(row[section], 'whole').checks }
        : stepOfField(section, row, schema);
    if (step !== undefined) plan.push(step);
  }
  plans.set(typeName, plan.length > 0 ? plan : undefined);
  return plans.get(typeName);
}

function stepOfField(section: ValueSection, row: TypeRules, schema: FieldSchema): FieldStep | undefined {
  const { name, type } = schema;
  const { checks, options } = rulesOfField(row[section], name);
  const sections: ValueSection[] = [];
  if (section === 'external' && rulesOfField(row.always, name).options.typeRules === 'externalOnly')
    sections.push('always');
  const isOutOfScope = (section === 'always' && name === 'status') || (section === 'status' && name === 'spec');
  if (options.typeRules === undefined && !isOutOfScope) sections.push(section);
  const nested = sections.map((one) => planOf(one, type)).filter((plan) => plan !== undefined);
  const { onlyIf, requiredIf, requiredDetail, checkedItemsMax } = options;
  if (checks.length + nested.length === 0 && requiredIf === undefined) return undefined;
  const visitsAbsent = requiredIf !== undefined || (nested.length > 0 && isEmbedded(schema));
  const zero = options.checksAbsent === true ? zeroValueOf(schema) : undefined;
  // In Go, an empty string differs from an absent one only behind a pointer.
  const checksEmpty = options.checksEmpty ?? schema.pointer;
  return {
    schema,
    pathSuffix: `.${name}`,
    checks,
    nested,
    visitsAbsent,
    zero,
    checksEmpty,
    onlyIf,
    requiredIf,
    requiredDetail,
    checkedItemsMax,
  };
}

function rulesOfField(rules: FieldRules | undefined, name: string): { checks: FieldCheck[]; options: FieldOptions } {
  const checks: FieldCheck[] = [];
  const options = {};
  for (const names in rules) {
    if (!names.includes(name) || !names.split(' ').includes(name)) continue;
    for (const rule of rules[names]!) {
      if (typeof rule === 'function') checks.push(rule);
      else Object.assign(options, rule);
    }
  }
  return { checks, options };
}

function zeroValueOf({ shape, type }: FieldSchema): unknown {
  if (shape === 'list') return [];
  if (shape !== 'single' || findTypeSchema(type) !== undefined) return {};
  return ['int32', 'int64', 'IntOrString'].includes(type) ? 0 : '';
}
