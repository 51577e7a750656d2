/**
 * Adds the fields that Kubernetes always writes, even when they are empty. Typed clients refuse an Event without `eventTime`,
 * and read `status.replicas` without a check. The type facts say which fields these are. The rule applies to every write,
 * like the defaults; reads pass stored bytes through.
 */
import { isRecord } from '#src/base/is-record.ts';
import { type FieldFacts, fieldsOf, findType } from './facts/facts.ts';
import { deepCopy, deepEqual } from './object.ts';

type Json = Record<string, unknown>;

interface Member {
  name: string;
  /** The value to write; undefined: the field may be absent, and only its content is completed. */
  empty: (() => unknown) | undefined;
  shape: FieldFacts['shape'];
  /** The full name of the struct below; undefined: a leaf. */
  below: string | undefined;
}

const PLANS = new Map<string, readonly Member[]>();

/** Changes `object` in place and keeps what it has. `structs` adds only the structs that defaults look into, as in Go. */
export function writeAlways(typeName: string, object: unknown, only?: 'structs'): void {
  if (findType(typeName) !== undefined && isRecord(object)) write(planOf(typeName), object, only);
}

/** Returns true if both mean the same, although a release or client that leaves empty fields out wrote one of them. */
export function equalAsWritten(typeName: string, a: unknown, b: unknown): boolean {
  if (deepEqual(a, b)) return true;
  const [left, right] = [deepCopy(a), deepCopy(b)];
  writeAlways(typeName, left);
  writeAlways(typeName, right);
  return deepEqual(left, right);
}

function write(plan: readonly Member[], object: Json, only?: 'structs'): void {
  for (const { name, empty, shape, below } of plan) {
    let value = object[name];
    if (value === undefined) {
      if (empty === undefined || (only === 'structs' && (below === undefined || shape !== 'single'))) continue;
      value = empty();
      object[name] = value;
    }
    if (below === undefined || typeof value !== 'object' || value === null) continue;
    if (shape === 'single') write(planOf(below), value as Json, only);
    else for (const item of Object.values(value)) if (isRecord(item)) write(planOf(below), item, only);
  }
}

function planOf(typeName: string): readonly Member[] {
  let plan = PLANS.get(typeName);
  if (plan === undefined) {
    plan = fieldsOf(typeName).flatMap((field): Member[] => {
      const { name, shape, type } = field;
      const below = findType(type) === undefined ? undefined : type;
      const empty = field.always ? emptyOf(field) : undefined;
      return empty === undefined && below === undefined ? [] : [{ name, empty, shape, below }];
    });
    PLANS.set(typeName, plan);
  }
  return plan;
}

/** Lists and maps are empty where Go writes null, as in decode.ts. */
function emptyOf({ shape, type }: FieldFacts): (() => unknown) | undefined {
  if (shape === 'list') return () => [];
  if (shape !== 'single' || findType(type) !== undefined) return () => ({ __proto__: null });
  const value = EMPTY_SCALARS[type];
  return value === undefined ? undefined : () => value;
}

const EMPTY_SCALARS: Record<string, unknown> = {
  string: '',
  boolean: false,
  int32: 0,
  int64: 0,
  double: 0,
  IntOrString: 0,
  Quantity: '0',
  Time: null,
  MicroTime: null,
};
