/**
 * Estimates the worst-case cost of a CEL expression from the largest values that its variables can have, in Kubernetes'
 * units. An unknown size counts as 0 where Kubernetes treats it as unlimited, so this estimate never exceeds that of
 * Kubernetes.
 * Source: the limits at which kube-apiserver 1.34 rejects a rule (test/kubernetes/requests/cases/schemas.ts).
 */
import { type CelComprehensionKind, type CelExpr, celExprChildren } from './ast.ts';
import { parseCelExpression } from './parser.ts';

/** An upper bound on the size of an expression's value. */
export interface CelSizeBound {
  readonly kind: 'text' | 'list' | 'map' | 'object' | 'scalar' | 'unknown';
  /** The maximum number of bytes of a string, or of items of a list or map. */
  readonly size: number;
  /** Returns the bound for a field or, without a name, for each item or map value. */
  readonly part?: (name?: string) => CelSizeBound | undefined;
}

interface Estimate {
  readonly cost: number;
  readonly extent: CelSizeBound;
}

type Variables = ReadonlyMap<string, CelSizeBound>;

const SCALAR: CelSizeBound = { kind: 'scalar', size: 1 };
export const UNKNOWN_CEL_SIZE_BOUND: CelSizeBound = { kind: 'unknown', size: 0 };
const LIST_COST = 10;
const MAP_COST = 30;

/** The overhead of each comprehension: a fixed cost, and a cost per item in addition to the body. */
const LOOPS: Record<CelComprehensionKind, readonly [once: number, each: number]> = {
  all: [1, 3],
  exists: [1, 4],
  existsOne: [2, 2],
  map: [11, 12],
  filter: [11, 13],
  transformList: [11, 12],
  transformMap: [31, 2],
  transformMapEntry: [31, 2],
};

/** Returns the cost of scanning a string: one unit per ten bytes. */
const scan = (size: number): number => Math.ceil(size / 10);

type CallCost = (first: CelSizeBound, second: CelSizeBound) => number;

const compare: CallCost = (a, b) => (a.kind === 'text' && b.kind === 'text' ? scan(Math.min(a.size, b.size)) : 1);
const eachItem: CallCost = ({ kind, size, part }) => {
  const item = part?.() ?? UNKNOWN_CEL_SIZE_BOUND;
  return kind === 'text' ? scan(size) : size * (1 + (item.kind === 'text' ? scan(item.size) : 0));
};

/**
 * The cost formulas, keyed by function name. Any other function costs 1. The receiver of a method is its first
 * argument.
 */
const CALLS: ReadonlyMap<string, CallCost> = new Map(
  Object.entries<CallCost>({
    '_==_ _!=_': (a, b) => scan(Math.min(a.size, b.size)),
    '_<_ _<=_ _>_ _>=_': compare,
    '_+_': (a, b) => (a.kind === 'text' && b.kind === 'text' ? scan(a.size + b.size) : 1),
    _in_: (_item, { kind, size }) => (kind === 'list' ? size : 1),
    'startsWith endsWith': (_text, affix) => scan(affix.size),
    contains: (text, part) => scan(text.size) * scan(part.size),
    'matches find findAll': (text, pattern) => scan(text.size + 1) * Math.ceil(pattern.size / 4),
    'lowerAscii upperAscii trim substring url ip isIP isSemver semver isCIDR cidr isQuantity quantity': ({ size }) =>
      scan(size),
    'replace split': ({ size }) => scan(2 * size),
    'isSorted sum min max indexOf lastIndexOf': eachItem,
    'sets.contains sets.intersects': (a, b) => 1 + a.size * b.size,
    'sets.equivalent': (a, b) => 1 + 2 * a.size * b.size,
  }).flatMap(([names, cost]) => names.split(' ').map((name) => [name, cost] as const)),
);

const KEEPS_SIZE: ReadonlySet<string> = new Set(['lowerAscii', 'upperAscii', 'trim', 'substring']);
const GIVES_SCALAR = /^(?:_(?:==|!=|<=?|>=?|in)_|!_|size|matches|contains|startsWith|endsWith|int|double)$/;

/** Estimates the worst-case cost of an expression, which must be known to compile. */
export function estimateCelCost(expression: string, variables: Readonly<Record<string, CelSizeBound>>): number {
  return estimate(parseCelExpression(expression), new Map(Object.entries(variables))).cost;
}

const sumOf = (parts: readonly Estimate[]): number => parts.reduce((sum, { cost }) => sum + cost, 0);

function estimate(expr: CelExpr, variables: Variables): Estimate {
  if (expr.op === 'const') {
    const { value } = expr;
    return { cost: 0, extent: typeof value === 'string' ? { kind: 'text', size: Array.from(value).length } : SCALAR };
  }
  if (expr.op === 'ident') return { cost: 1, extent: variables.get(expr.name) ?? UNKNOWN_CEL_SIZE_BOUND };
  if (expr.op === 'call') return ofCall(expr, variables);
  if (expr.op === 'comprehension') return ofLoop(expr, variables);
  if (expr.op === 'bind' || expr.op === 'optMap') {
    const value = estimate(expr.op === 'bind' ? expr.value : expr.operand, variables);
    const body = estimate(expr.body, new Map(variables).set(expr.name, UNKNOWN_CEL_SIZE_BOUND));
    return { cost: value.cost + body.cost, extent: UNKNOWN_CEL_SIZE_BOUND };
  }
  const parts = celExprChildren(expr).map((child) => estimate(child, variables));
  const cost = sumOf(parts);
  const first = parts[0]?.extent ?? UNKNOWN_CEL_SIZE_BOUND;
  switch (expr.op) {
    case 'select':
      if (first.kind === 'unknown') return { cost, extent: UNKNOWN_CEL_SIZE_BOUND };
      return {
        cost: cost + 1,
        extent: (expr.optional ? undefined : first.part?.(expr.field)) ?? UNKNOWN_CEL_SIZE_BOUND,
      };
    case 'index':
      return { cost: cost + 1, extent: (expr.optional ? undefined : first.part?.()) ?? UNKNOWN_CEL_SIZE_BOUND };
    case 'conditional':
      return { cost: cost - Math.min(...parts.slice(1).map((branch) => branch.cost)), extent: UNKNOWN_CEL_SIZE_BOUND };
    case 'list':
      return { cost: cost + LIST_COST, extent: { kind: 'list', size: expr.items.length } };
    case 'map':
      return { cost: cost + MAP_COST, extent: { kind: 'map', size: expr.entries.length } };
    case 'struct':
      return { cost, extent: UNKNOWN_CEL_SIZE_BOUND };
    case 'has':
    case 'and':
    case 'or':
      return { cost, extent: SCALAR };
  }
}

function ofCall(expr: CelExpr & { op: 'call' }, variables: Variables): Estimate {
  const { target } = expr;
  const space = target?.op === 'ident' && !variables.has(target.name) ? target.name : undefined;
  const name = space === undefined ? expr.name : `${space}.${expr.name}`;
  const parts = (space === undefined ? celExprChildren(expr) : expr.args).map((child) => estimate(child, variables));
  const [first = UNKNOWN_CEL_SIZE_BOUND, second = UNKNOWN_CEL_SIZE_BOUND] = parts.map(({ extent }) => extent);
  // Kubernetes does not charge for the string when `matches` is called as a function rather than as a method.
  const own = name === 'matches' && target === undefined ? undefined : CALLS.get(name)?.(first, second);
  const cost = sumOf(parts) + (own ?? 1);
  if (KEEPS_SIZE.has(name)) return { cost, extent: first };
  if (name === 'split' && parts.length === 2) return { cost, extent: { kind: 'list', size: first.size } };
  if (name === '_+_' && first.kind !== 'scalar' && first.kind === second.kind)
    return { cost, extent: { kind: first.kind, size: first.size + second.size } };
  return { cost, extent: GIVES_SCALAR.test(name) ? SCALAR : UNKNOWN_CEL_SIZE_BOUND };
}

function ofLoop(expr: CelExpr & { op: 'comprehension' }, variables: Variables): Estimate {
  const range = estimate(expr.range, variables);
  const { kind, size, part } = range.extent;
  const inner = new Map(variables);
  for (const name of expr.names) inner.set(name, UNKNOWN_CEL_SIZE_BOUND);
  if (kind === 'list' && expr.names.length === 1) inner.set(expr.names[0], part?.() ?? UNKNOWN_CEL_SIZE_BOUND);
  const step = sumOf([expr.step, expr.filter ?? []].flat().map((child) => estimate(child, inner)));
  const [once, each] = LOOPS[expr.kind];
  const givesList = expr.kind === 'map' || expr.kind === 'filter';
  return {
    cost: range.cost + once + size * (each + step),
    extent: givesList ? { kind: 'list', size } : UNKNOWN_CEL_SIZE_BOUND,
  };
}
