/**
 * Finds errors in the constants of a CEL expression. Kubernetes rejects them at compile time; otherwise they would only
 * surface during evaluation.
 */
import { tryCompileRegexp } from '#src/base/re2.ts';
import { type CelExpr, celExprChildren } from './ast.ts';
import { parseCelExpression } from './parser.ts';
import { tryParseDurationNanos } from './time.ts';
import { celKindOf } from './values.ts';

/** Returns the first error in the constants of an expression that compiles. */
export function findCelLiteralError(expression: string): string | undefined {
  const waiting = [parseCelExpression(expression)];
  for (let expr = waiting.pop(); expr !== undefined; expr = waiting.pop()) {
    const problem = problemOf(expr);
    if (problem !== undefined) return problem;
    // The arguments of `format` are the one list whose items may differ in type.
    const isFormat = expr.op === 'call' && expr.name === 'format';
    for (const child of celExprChildren(expr))
      waiting.push(...(isFormat && child.op === 'list' ? celExprChildren(child) : [child]));
  }
  return undefined;
}

function problemOf(expr: CelExpr): string | undefined {
  if (expr.op === 'list') {
    const constants = expr.items.flatMap(({ value }) =>
      value.op === 'const' && value.value !== null ? [value.value] : [],
    );
    const [first, other] = new Set(constants.map(celKindOf));
    return other === undefined ? undefined : `the items of a list must have one type, not ${first} and ${other}`;
  }
  const last = expr.op === 'call' ? expr.args.at(-1) : undefined;
  if (expr.op !== 'call' || last?.op !== 'const' || typeof last.value !== 'string') return undefined;
  const isWrong =
    (expr.name === 'duration' && tryParseDurationNanos(last.value) === undefined) ||
    (expr.name === 'matches' && tryCompileRegexp(last.value) === undefined);
  return isWrong ? `invalid ${expr.name} argument ${JSON.stringify(last.value)}` : undefined;
}
