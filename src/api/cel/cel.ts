/**
 * An interpreter for the Common Expression Language (CEL), with Kubernetes' libraries.
 * Owns: parsing, checking, evaluation within a budget. Length, nesting, tokens, cost and results are all bounded.
 * Imports: base, api (quantities). Never: clocks, randomness, I/O. Nothing here throws: errors are values with a
 * position.
 * Read next: values.ts (the values), json.ts (conversion from and to JSON), check.ts and functions/ (the functions).
 *
 *   const compiled = compileCel('self.replicas <= self.maxReplicas', { variables: { self: 'dyn' }, result: 'bool' });
 *   if (!compiled.ok) return compiled.errors;      // CelError[]
 *   const outcome = compiled.program.evaluate({ self: celFromJson(object) }, { costLimit: CEL_PER_CALL_COST_LIMIT });
 *   if (!outcome.ok) return outcome.error.message; // also if the budget is spent: outcome.error.kind === 'budget'
 *   outcome.value; outcome.cost;                   // a CelValue (celToJson converts it) and the units spent
 */
import { errorMessageOf } from '#src/base/errors.ts';
import type { CelExpr } from './ast.ts';
import { typeCheckCelExpression } from './check.ts';
import { CelFailure } from './failure.ts';
import { CelEvaluationFrame, type CelEvaluator, type CelScope } from './frame.ts';
import { CEL_LIBRARY } from './functions/functions.ts';
import { compileCelNode } from './interpret.ts';
import { CelSyntaxProblem } from './lexer.ts';
import { parseCelExpression } from './parser.ts';
import { type CelType, formatCelType, outerCelKind } from './types.ts';
import { type CelValue, LazyCelMap } from './values.ts';

export { celFromJson, celToJson } from './json.ts';
export { type CelObjectType, type CelType, formatCelType } from './types.ts';
export { CelMap, CelEntryMap, CelOptional, type CelValue } from './values.ts';
export { celAuthorizerValue } from './functions/authorizer.ts';

/** Cost units that one expression may use, as in Kubernetes. */
export const CEL_PER_CALL_COST_LIMIT = 1_000_000;
/** Cost units that all expressions of one object or policy may use in a request, as in Kubernetes. */
export const CEL_RUNTIME_COST_BUDGET = 10_000_000;

export interface CelCompileOptions {
  /** The variables with their types; `dyn` for a type that is known only at evaluation. */
  readonly variables: Readonly<Record<string, CelType>>;
  /** The required type of the expression's result, if any. */
  readonly result?: CelType;
  /** Message types that `Name{field: …}` may build, e.g. `JSONPatch` or `Object.spec`. Default: none. */
  readonly isStruct?: (typeName: string) => boolean;
  /**
   * If true, operands of different types in `==`, `in` and `?:` are also rejected, as in Kubernetes. Use it for new
   * expressions only: stored expressions may have such operands and must keep working.
   */
  readonly isStrict?: boolean;
}

export interface CelError {
  /** The message without a position: `no such key: foo`. */
  readonly message: string;
  /** The position in the expression, in UTF-16 units. */
  readonly offset: number;
  /** The line, from 1. */
  readonly line: number;
  /** The column, from 1. */
  readonly column: number;
  /** The message with its position and the line itself, as Kubernetes shows compile errors. */
  readonly text: string;
}

export interface CelEvaluationError extends CelError {
  readonly kind: 'evaluation' | 'budget';
}

export type CelCompileResult =
  | { readonly ok: true; readonly program: CelProgram }
  | { readonly ok: false; readonly errors: readonly CelError[] };

export type CelEvaluationResult =
  | { readonly ok: true; readonly value: CelValue; readonly cost: number }
  | { readonly ok: false; readonly error: CelEvaluationError; readonly cost: number };

export interface CelProgram {
  readonly expression: string;
  /** The type of the result, as far as it is known before evaluation. */
  readonly resultType: CelType;
  /** The declared variables that the expression names. */
  readonly uses: ReadonlySet<string>;
  /** Evaluates the expression. A missing variable is an error only if the evaluation reads it. */
  evaluate(bindings: Readonly<Record<string, CelValue>>, options: { readonly costLimit: number }): CelEvaluationResult;
}

/** Compiles a CEL expression. It never throws, and returns at most `CEL_COMPILE_ERRORS_MAX` errors. */
export function compileCel(expression: string, options: CelCompileOptions): CelCompileResult {
  let expr: CelExpr;
  try {
    expr = parseCelExpression(expression);
  } catch (error) {
    const at = error instanceof CelSyntaxProblem ? error.at : 0;
    return { ok: false, errors: [errorAt(expression, at, errorMessageOf(error))] };
  }
  const isStruct = options.isStruct ?? (() => false);
  const checked = typeCheckCelExpression(expr, {
    library: CEL_LIBRARY,
    variables: options.variables,
    isStruct,
    isStrict: options.isStrict,
  });
  const problems = [...checked.problems];
  if (problems.length === 0 && options.result !== undefined && !mayYield(checked.type, options.result)) {
    const text = `must evaluate to ${formatCelType(options.result)}, not ${formatCelType(checked.type)}`;
    problems.push({ message: text, at: expr.at });
  }
  if (problems.length > 0)
    return { ok: false, errors: problems.map(({ at, message }) => errorAt(expression, at, message)) };
  const scope: CelScope = {
    library: CEL_LIBRARY,
    isVariable: (name) => Object.hasOwn(options.variables, name),
    isStruct,
    locals: new Map(),
  };
  const program = { expression, resultType: checked.type, uses: checked.uses };
  const run = compileCelNode(expr, scope);
  return {
    ok: true,
    program: { ...program, evaluate: (bindings, limits) => evaluate(run, expression, bindings, limits) },
  };
}

function mayYield(type: CelType, wanted: CelType): boolean {
  const given = outerCelKind(type);
  const kind = outerCelKind(wanted);
  return given === 'dyn' || kind === 'dyn' || given === kind;
}

function evaluate(
  run: CelEvaluator,
  expression: string,
  bindings: Readonly<Record<string, CelValue>>,
  { costLimit }: { costLimit: number },
): CelEvaluationResult {
  const frame = new CelEvaluationFrame(bindings, costLimit);
  try {
    return { ok: true, value: run(frame), cost: frame.cost };
  } catch (error) {
    // Other errors, such as a stack overflow, are bugs in the interpreter, but no expression may crash the server.
    const failure = error instanceof CelFailure ? error : new CelFailure(`internal error: ${errorMessageOf(error)}`);
    const place = errorAt(expression, failure.at ?? 0, failure.message);
    return { ok: false, error: { ...place, kind: failure.kind }, cost: frame.cost };
  }
}

function errorAt(expression: string, at: number, message: string): CelError {
  const before = expression.slice(0, at).split('\n');
  const line = before.length;
  const column = (before.at(-1) ?? '').length + 1;
  const shown = expression.split('\n')[line - 1] ?? '';
  const text = `ERROR: <input>:${line}:${column}: ${message}\n | ${shown}\n | ${'.'.repeat(column - 1)}^`;
  return { message, offset: at, line, column, text };
}

/** Creates a map whose values are evaluated at first use, for the `variables` of an admission policy. */
export function createLazyCelMap(names: readonly string[], resolve: (name: string) => CelEvaluationResult): CelValue {
  return new LazyCelMap(names, (name) => {
    const outcome = resolve(name);
    if (outcome.ok) return outcome.value;
    throw new CelFailure(outcome.error.message, outcome.error.kind);
  });
}

/** An estimate of the memory that the compiled form of an expression takes, for caches. */
export const estimateCompiledCelBytes = (expression: string): number => 2048 + 64 * expression.length;
