/** Parser helpers that need no syntax tree of Kontiki's own: parsing durations, and rejecting experimental syntax. */
import type { SyntaxNode } from '@lezer/common';
import { parsePromqlNumber } from './literals.ts';
import { PromqlExpressionError } from './problems.ts';

/** Returns the children of a syntax node, skipping comments. */
export function syntaxChildren(node: SyntaxNode): SyntaxNode[] {
  const found: SyntaxNode[] = [];
  for (let child = node.firstChild; child !== null; child = child.nextSibling)
    if (child.name !== 'LineComment') found.push(child);
  return found;
}

const UNSUPPORTED: Record<string, string> = {
  AnchoredExpr: 'anchored',
  SmoothedExpr: 'smoothed',
  FillModifier: 'fill',
  TrimUpper: '</',
  TrimLower: '>/',
  DurationStep: 'step()',
  DurationRange: 'range()',
  DurationMinOf: 'min_of()',
  DurationMaxOf: 'max_of()',
};

/** Refuses syntax that only Prometheus' feature flags allow. @throws PromqlExpressionError */
export function rejectExperimentalSyntax(text: string, node: SyntaxNode): void {
  const name = UNSUPPORTED[node.name];
  if (name !== undefined)
    throw new PromqlExpressionError(text, node.from, `"${name}" is an experiment of Prometheus and not supported here`);
}

/** Reads a duration in milliseconds. @throws PromqlExpressionError unless it is positive */
export function parsePositiveDurationMs(text: string, node: SyntaxNode): number {
  const ms = Math.round(parseDurationNodeSeconds(text, node) * 1000);
  if (!(ms > 0)) throw new PromqlExpressionError(text, node.from, 'duration must be greater than 0');
  if (!Number.isSafeInteger(ms)) throw new PromqlExpressionError(text, node.from, 'duration out of range');
  return ms;
}

/** Reads a duration in seconds, such as `5m`, `300`, `-(5m)` or `5m * 2`. */
export function parseDurationNodeSeconds(text: string, node: SyntaxNode): number {
  rejectExperimentalSyntax(text, node);
  const [first, second, third] = syntaxChildren(node);
  const words = (part: SyntaxNode): string => text.slice(part.from, part.to);
  if (first === undefined) return parsePromqlNumber(words(node)) ?? NaN;
  if (first.name === 'UnaryOp')
    return (words(first) === '-' ? -1 : 1) * parseDurationNodeSeconds(text, second ?? first);
  const left = parseDurationNodeSeconds(text, first);
  if (second === undefined || third === undefined) return left;
  const right = parseDurationNodeSeconds(text, third);
  switch (words(second)) {
    case '+':
      return left + right;
    case '-':
      return left - right;
    case '*':
      return left * right;
    case '/':
      return left / right;
    case '%':
      return left % right;
    default:
      return left ** right;
  }
}
