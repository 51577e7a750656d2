/** Expands CEL macros, which look like calls: has, all, exists, map, filter, cel.bind, optMap and others. */
import type { CelComprehensionKind, CelExpr } from './ast.ts';
import { CelSyntaxProblem } from './lexer.ts';

interface Call {
  readonly name: string;
  readonly target: CelExpr | undefined;
  readonly args: readonly CelExpr[];
  readonly at: number;
}

const ONE_OR_TWO: Record<string, CelComprehensionKind> = {
  all: 'all',
  exists: 'exists',
  exists_one: 'existsOne',
  existsOne: 'existsOne',
};
const TRANSFORMS: ReadonlySet<string> = new Set(['transformList', 'transformMap', 'transformMapEntry']);

/** Expands a macro call; returns undefined for an ordinary call. @throws `CelSyntaxProblem`. */
export function expandCelMacro(call: Call): CelExpr | undefined {
  const { name, target, args, at } = call;
  if (target === undefined) return name === 'has' && args.length === 1 ? has(args[0] as CelExpr) : undefined;
  if (name === 'bind' && target.op === 'ident' && target.name === 'cel' && args.length === 3) {
    return { op: 'bind', name: variable(args[0]), value: args[1] as CelExpr, body: args[2] as CelExpr, at };
  }
  if ((name === 'optMap' || name === 'optFlatMap') && args.length === 2) {
    const flat = name === 'optFlatMap';
    return { op: 'optMap', operand: target, name: variable(args[0]), body: args[1] as CelExpr, flat, at };
  }
  const base = { op: 'comprehension', range: target, at } as const;
  if (Object.hasOwn(ONE_OR_TWO, name) && (args.length === 2 || args.length === 3)) {
    const kind = ONE_OR_TWO[name] as CelComprehensionKind;
    // The two-variable form of this macro is named only `existsOne`; the older one-variable form is named `exists_one`
    // or `existsOne`.
    return { ...base, kind, names: variables(args.slice(0, -1)), filter: undefined, step: args.at(-1) as CelExpr };
  }
  if (name === 'filter' && args.length === 2) {
    return { ...base, kind: 'filter', names: [variable(args[0])], filter: undefined, step: args[1] as CelExpr };
  }
  if (name === 'map' && (args.length === 2 || args.length === 3)) {
    const filter = args.length === 3 ? args[1] : undefined;
    return { ...base, kind: 'map', names: [variable(args[0])], filter, step: args.at(-1) as CelExpr };
  }
  if (TRANSFORMS.has(name) && (args.length === 3 || args.length === 4)) {
    const filter = args.length === 4 ? args[2] : undefined;
    const kind = name as CelComprehensionKind;
    return { ...base, kind, names: variables(args.slice(0, 2)), filter, step: args.at(-1) as CelExpr };
  }
  return undefined;
}

function has(operand: CelExpr): CelExpr {
  if (operand.op !== 'select') throw new CelSyntaxProblem('invalid argument to has() macro', operand.at);
  return { ...operand, op: 'has' };
}

function variable(expr: CelExpr | undefined): string {
  if (expr?.op !== 'ident') throw new CelSyntaxProblem('argument must be a simple name', expr?.at ?? 0);
  return expr.name;
}

function variables(args: readonly CelExpr[]): [string] | [string, string] {
  const first = variable(args[0]);
  if (args.length === 1) return [first];
  const second = variable(args[1]);
  if (first === second) {
    throw new CelSyntaxProblem(`duplicate variable name: ${second}`, args[1]?.at ?? 0);
  }
  return [first, second];
}
