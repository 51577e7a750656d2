/**
 * Finds errors in the constants of a CEL expression. Kubernetes rejects them at compile time; otherwise they would only
 * surface during evaluation.
 */
import { tryRegexp } from '#src/base/re2.ts';
import { childrenOf, type Expr } from './ast.ts';
import { parse } from './parser.ts';
import { readDuration } from './time.ts';
import { kindOf } from './values.ts';

/** Returns the first error in the constants of an expression that compiles. */
export function literalProblem(expression: string): string | undefined {
  const waiting = [parse(expression)];
  for (let expr = waiting.pop(); expr !== undefined; expr = waiting.pop()) {
    const problem = problemOf(expr);
    if (problem !== undefined) return problem;
    // The arguments of `format` are the one list whose items may differ in type.
    const isFormat = expr.op === 'call' && expr.name === 'format';
    for (const child of childrenOf(expr))
      waiting.push(...(isFormat && child.op === 'list' ? childrenOf(child) : [child]));
  }
  return undefined;
}

function problemOf(expr: Expr): string | undefined {
  if (expr.op === 'list') {
    const constants = expr.items.flatMap(({ value }) =>
      value.op === 'const' && value.value !== null ? [value.value] : [],
    );
    const [first, other] = new Set(constants.map(kindOf));
    return other === undefined ? undefined : `the items of a list must have one type, not ${first} and ${other}`;
  }
  const last = expr.op === 'call' ? expr.args.at(-1) : undefined;
  if (expr.op !== 'call' || last?.op !== 'const' || typeof last.value !== 'string') return undefined;
  const isWrong =
    (expr.name === 'duration' && readDuration(last.value) === undefined) ||
    (expr.name === 'matches' && tryRegexp(last.value) === undefined);
  return isWrong ? `invalid ${expr.name} argument ${JSON.stringify(last.value)}` : undefined;
}
