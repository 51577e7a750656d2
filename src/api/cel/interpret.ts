/**
 * Compiles the syntax tree to closures. Every syntax node charges its cost, and an evaluation failure carries the
 * position of the node that failed first.
 */
import type { CelExpr } from './ast.ts';
import { CEL_TYPE_NAMES } from './check.ts';
import { compileCelComprehension } from './comprehensions.ts';
import { CelFailure, noSuchOverload } from './failure.ts';
import { type CelEvaluator, type CelScope, withCelLocalVariables } from './frame.ts';
import { callCelFunction } from './library.ts';
import {
  CEL_OPTIONAL_NONE,
  CelEntryMap,
  celEquals,
  celKindOf,
  CelMap,
  celMapKeyOf,
  CelOpaqueValue,
  CelOptional,
  celSizeOf,
  CelTypeValue,
  type CelValue,
  describeCelValue,
} from './values.ts';
import { celQualifiedNameOf } from './parser.ts';

export function compileCelNode(expr: CelExpr, scope: CelScope): CelEvaluator {
  const run = buildNode(expr, scope);
  if (expr.op === 'const') return run;
  return (frame) => {
    try {
      return run(frame);
    } catch (error) {
      if (error instanceof CelFailure) error.at ??= expr.at;
      throw error;
    }
  };
}

function buildNode(expr: CelExpr, scope: CelScope): CelEvaluator {
  switch (expr.op) {
    case 'const':
      return () => expr.value;
    case 'ident':
      return ident(expr.name, scope);
    case 'select':
      return select(expr, scope);
    case 'has': {
      const operand = compileCelNode(expr.operand, scope);
      return (frame) => {
        const value = operand(frame);
        frame.charge(1);
        return hasField(value, expr.field);
      };
    }
    case 'index':
      return index(expr, scope);
    case 'call':
      return call(expr, scope);
    case 'and':
    case 'or':
      return logical(
        expr.op === 'or',
        expr.terms.map((term) => compileCelNode(term, scope)),
      );
    case 'conditional': {
      const [test, then, otherwise] = [expr.test, expr.then, expr.otherwise].map((part) => compileCelNode(part, scope));
      return (frame) => {
        const value = (test as CelEvaluator)(frame);
        if (typeof value !== 'boolean') throw noSuchOverload('_?_:_');
        return (value ? (then as CelEvaluator) : (otherwise as CelEvaluator))(frame);
      };
    }
    case 'list':
      return list(expr, scope);
    case 'map':
      return map(expr, scope);
    case 'struct':
      return struct(expr, scope);
    case 'comprehension':
      return compileCelComprehension(expr, scope, compileCelNode);
    case 'bind': {
      const value = compileCelNode(expr.value, scope);
      const inner = withCelLocalVariables(scope, expr.name);
      const body = compileCelNode(expr.body, inner.scope);
      const slot = inner.slots[0] as number;
      return (frame) => {
        frame.slots[slot] = value(frame);
        return body(frame);
      };
    }
    case 'optMap': {
      const operand = compileCelNode(expr.operand, scope);
      const inner = withCelLocalVariables(scope, expr.name);
      const body = compileCelNode(expr.body, inner.scope);
      const slot = inner.slots[0] as number;
      return (frame) => {
        const value = operand(frame);
        if (!(value instanceof CelOptional)) throw noSuchOverload(expr.flat ? 'optFlatMap' : 'optMap');
        if (value.value === undefined) return CEL_OPTIONAL_NONE;
        frame.slots[slot] = value.value;
        const made = body(frame);
        if (!expr.flat) return new CelOptional(made);
        if (!(made instanceof CelOptional)) throw noSuchOverload('optFlatMap');
        return made;
      };
    }
  }
}

function ident(name: string, scope: CelScope): CelEvaluator {
  const slot = scope.locals.get(name);
  if (slot !== undefined) {
    return (frame) => {
      frame.charge(1);
      return frame.slots[slot] as CelValue;
    };
  }
  if (!scope.isVariable(name) && CEL_TYPE_NAMES.has(name)) return () => new CelTypeValue(name);
  return (frame) => {
    frame.charge(1);
    return frame.binding(name);
  };
}

function isName(name: string, scope: CelScope): boolean {
  return scope.locals.has(name) || scope.isVariable(name);
}

function select(expr: CelExpr & { op: 'select' }, scope: CelScope): CelEvaluator {
  const path = celQualifiedNameOf(expr);
  if (path !== undefined && CEL_TYPE_NAMES.has(path) && !isName('google', scope)) return () => new CelTypeValue(path);
  const operand = compileCelNode(expr.operand, scope);
  const { field, optional } = expr;
  return (frame) => {
    const value = operand(frame);
    frame.charge(1);
    return optional || value instanceof CelOptional ? optionalField(value, field) : fieldOf(value, field);
  };
}

function fieldOf(value: CelValue, field: string): CelValue {
  const named = value instanceof CelOpaqueValue ? value.field(field) : undefined;
  if (named !== undefined) return named;
  if (!(value instanceof CelMap)) throw new CelFailure(`no such overload: ${celKindOf(value)} has no field '${field}'`);
  const found = value.get(field);
  if (found === undefined) throw new CelFailure(`no such key: ${field}`);
  return found;
}

/** Reads an optional field. An absent field yields `optional.none()`, and so does any access on none. */
function optionalField(given: CelValue, key: CelValue): CelOptional {
  const value = given instanceof CelOptional ? given.value : given;
  if (value === undefined) return CEL_OPTIONAL_NONE;
  if (value instanceof CelMap) {
    const found = value.get(key);
    return found === undefined ? CEL_OPTIONAL_NONE : new CelOptional(found);
  }
  if (!Array.isArray(value)) throw new CelFailure(`no such overload: ${celKindOf(value)} has no parts to select`);
  const at = indexIn(value, key);
  return at < 0 || at >= value.length ? CEL_OPTIONAL_NONE : new CelOptional(value[at] as CelValue);
}

function hasField(given: CelValue, field: string): boolean {
  const value = given instanceof CelOptional ? given.value : given;
  if (value === undefined) return false;
  if (!(value instanceof CelMap)) throw new CelFailure(`no such overload: ${celKindOf(value)} has no field '${field}'`);
  return value.has(field);
}

function indexIn(items: readonly CelValue[], key: CelValue): number {
  const name = typeof key === 'boolean' || typeof key === 'string' ? undefined : celMapKeyOf(key);
  if (name?.startsWith('n') !== true) throw new CelFailure(`unsupported index type '${celKindOf(key)}' in list`);
  const at = BigInt(name.slice(1));
  return at < 0n || at >= BigInt(items.length) ? -1 : Number(at);
}

function index(expr: CelExpr & { op: 'index' }, scope: CelScope): CelEvaluator {
  const operand = compileCelNode(expr.operand, scope);
  const key = compileCelNode(expr.index, scope);
  return (frame) => {
    const value = operand(frame);
    const wanted = key(frame);
    frame.charge(1);
    if (expr.optional || value instanceof CelOptional) return optionalField(value, wanted);
    if (Array.isArray(value)) {
      const at = indexIn(value, wanted);
      if (at < 0) throw new CelFailure(`index out of bounds: ${describeCelValue(wanted)}`);
      return value[at] as CelValue;
    }
    if (!(value instanceof CelMap)) throw noSuchOverload('_[_]');
    const found = value.get(wanted);
    if (found === undefined) throw new CelFailure(`no such key: ${describeCelValue(wanted)}`);
    return found;
  };
}

function call(expr: CelExpr & { op: 'call' }, scope: CelScope): CelEvaluator {
  const { name, target } = expr;
  const args = expr.args.map((arg) => compileCelNode(arg, scope));
  if (name === '_==_' || name === '_!=_') return equality(name === '_==_', args as [CelEvaluator, CelEvaluator]);
  if (name === '_in_') return membership(args as [CelEvaluator, CelEvaluator]);
  // In `math.greatest(…)` the first part is a namespace, unless a variable has that name.
  const space = target === undefined ? undefined : celQualifiedNameOf(target);
  const root = space?.split('.')[0];
  const qualified = space !== undefined && !isName(root as string, scope) ? `${space}.${name}` : undefined;
  const isQualified = qualified !== undefined && scope.library.has(qualified);
  if (!isQualified && target !== undefined) args.unshift(compileCelNode(target, scope));
  const full = isQualified ? qualified : name;
  const overloads = scope.library.get(full) ?? [];
  const member = target !== undefined && !isQualified;
  return (frame) => {
    const values = args.map((arg) => arg(frame));
    frame.charge(1);
    return callCelFunction(full, overloads, member, values, frame);
  };
}

function equality(wanted: boolean, [left, right]: [CelEvaluator, CelEvaluator]): CelEvaluator {
  return (frame) => {
    const a = left(frame);
    const b = right(frame);
    frame.charge(1 + Math.ceil(0.1 * Math.min(deepSize(a), deepSize(b))));
    return celEquals(a, b) === wanted;
  };
}

/** The number of levels of nested collections that count towards the cost of a comparison. */
const DEEP_LEVELS = 4;

function deepSize(value: CelValue, levels = DEEP_LEVELS): number {
  if (levels === 0) return 1;
  if (Array.isArray(value)) {
    return value.reduce((sum: number, item: CelValue) => sum + deepSize(item, levels - 1), 1);
  }
  if (value instanceof CelMap) {
    return value.keys().reduce((sum: number, key) => sum + 1 + deepSize(value.get(key) as CelValue, levels - 1), 1);
  }
  return celSizeOf(value);
}

function membership([left, right]: [CelEvaluator, CelEvaluator]): CelEvaluator {
  return (frame) => {
    const wanted = left(frame);
    const given = right(frame);
    if (given instanceof CelMap) {
      frame.charge(1);
      return given.has(wanted);
    }
    if (!Array.isArray(given)) throw noSuchOverload('_in_');
    frame.charge(1 + given.length);
    return given.some((item: CelValue) => celEquals(item, wanted));
  };
}

/**
 * Builds `&&` or `||`. A term that decides the result takes precedence over an error in another term, in either order.
 */
function logical(deciding: boolean, terms: readonly CelEvaluator[]): CelEvaluator {
  return (frame) => {
    let failure: unknown;
    for (const term of terms) {
      try {
        const value = term(frame);
        if (value === deciding) return deciding;
        if (typeof value !== 'boolean') failure ??= noSuchOverload(deciding ? '_||_' : '_&&_');
      } catch (error) {
        if (!(error instanceof CelFailure) || error.kind === 'budget') throw error;
        failure ??= error;
      }
    }
    if (failure !== undefined) throw failure;
    return !deciding;
  };
}

const LIST_COST = 10;
const MAP_COST = 30;
const STRUCT_COST = 40;

/** Unwraps an entry marked with `?`. The result is undefined, and the entry is omitted, if its value is none. */
function optionalPart(value: CelValue): CelValue | undefined {
  if (!(value instanceof CelOptional)) throw new CelFailure(`cannot initialize optional entry from non-optional value`);
  return value.value;
}

function list(expr: CelExpr & { op: 'list' }, scope: CelScope): CelEvaluator {
  const items = expr.items.map(({ value, optional }) => ({ make: compileCelNode(value, scope), optional }));
  return (frame) => {
    frame.charge(LIST_COST);
    const made: CelValue[] = [];
    for (const { make, optional } of items) {
      const value = optional ? optionalPart(make(frame)) : make(frame);
      if (value !== undefined) made.push(value);
    }
    return made;
  };
}

function map(expr: CelExpr & { op: 'map' }, scope: CelScope): CelEvaluator {
  const entries = expr.entries.map(({ key, value, optional }) => ({
    key: compileCelNode(key, scope),
    make: compileCelNode(value, scope),
    optional,
  }));
  return (frame) => {
    frame.charge(MAP_COST);
    const made: [CelValue, CelValue][] = [];
    for (const { key, make, optional } of entries) {
      const name = key(frame);
      const value = optional ? optionalPart(make(frame)) : make(frame);
      if (value !== undefined) made.push([name, value]);
    }
    return new CelEntryMap(made);
  };
}

function struct(expr: CelExpr & { op: 'struct' }, scope: CelScope): CelEvaluator {
  const { typeName } = expr;
  const fields = expr.fields.map(({ name, value, optional }) => ({
    name,
    make: compileCelNode(value, scope),
    optional,
  }));
  return (frame) => {
    frame.charge(STRUCT_COST);
    if (!scope.isStruct(typeName)) throw new CelFailure(`unknown type: ${typeName}`);
    const made: [CelValue, CelValue][] = [];
    for (const { name, make, optional } of fields) {
      const value = optional ? optionalPart(make(frame)) : make(frame);
      if (value !== undefined) made.push([name, value]);
    }
    return new CelEntryMap(made, typeName);
  };
}
