/**
 * The syntax tree of a PromQL expression.
 * Read next: read.ts (builds the tree), check.ts (checks its types), evaluate.ts (evaluates it).
 */
import type { SeriesLabelMatcher } from '../series/series.ts';

export type PromqlValueType = 'scalar' | 'vector' | 'matrix' | 'string';

/** The position of a node in the query text, in UTF-16 units. */
interface Placed {
  readonly from: number;
  readonly to: number;
}

/** The time of `@ 1700000000`, `@ start()` or `@ end()`. */
export type AtModifierTime = { type: 'time'; ms: number } | { type: 'start' } | { type: 'end' };

/** The `offset` and `@` modifiers, which change the time at which series are read. */
export interface TimeShiftModifiers {
  offsetMs: number;
  at?: AtModifierTime;
}

export interface NumberLiteral extends Placed {
  readonly type: 'number';
  readonly value: number;
  /** The number as it was written, such as the duration `5m`. */
  readonly text: string;
}

export interface StringLiteral extends Placed {
  readonly type: 'string';
  readonly value: string;
}

export interface PromqlSelector extends Placed {
  readonly type: 'selector';
  /** The metric name before the braces. `matchers` also contains a matcher for it. */
  readonly metric: string | undefined;
  readonly matchers: readonly SeriesLabelMatcher[];
  readonly shift: TimeShiftModifiers;
  /** The range of `x[5m]`, which makes the selector a matrix. */
  readonly rangeMs?: number;
}

export interface Subquery extends Placed {
  readonly type: 'subquery';
  readonly body: PromqlExpression;
  readonly rangeMs: number;
  /** The step, or undefined for the default rule interval. */
  readonly stepMs: number | undefined;
  readonly shift: TimeShiftModifiers;
}

export interface ParenExpression extends Placed {
  readonly type: 'group';
  readonly body: PromqlExpression;
}

export interface PromqlUnaryExpression extends Placed {
  readonly type: 'unary';
  readonly operator: '-' | '+';
  readonly body: PromqlExpression;
}

export const ARITHMETIC_OPERATORS = ['+', '-', '*', '/', '%', '^', 'atan2'] as const;
export const COMPARISON_OPERATORS = ['==', '!=', '>', '<', '>=', '<='] as const;
export const SET_OPERATORS = ['and', 'or', 'unless'] as const;
export type ArithmeticOperator = (typeof ARITHMETIC_OPERATORS)[number];
export type ComparisonOperator = (typeof COMPARISON_OPERATORS)[number];
export type SetOperator = (typeof SET_OPERATORS)[number];
export type PromqlBinaryOperator = ArithmeticOperator | ComparisonOperator | SetOperator;

export interface VectorMatching {
  /** True for `on`: only these labels must be equal. False for `ignoring`: all labels but these must be equal. */
  readonly on: boolean;
  readonly labels: readonly string[];
  /** The "many" side of a many-to-one match, such as `left` for `group_left`. */
  readonly many: 'left' | 'right' | undefined;
  /** The labels that the result takes from the "one" side. */
  readonly include: readonly string[];
}

export interface PromqlBinaryExpression extends Placed {
  readonly type: 'binary';
  readonly operator: PromqlBinaryOperator;
  readonly left: PromqlExpression;
  readonly right: PromqlExpression;
  readonly bool: boolean;
  /** The vector matching clause. Without one, all labels must be equal. */
  readonly matching: VectorMatching | undefined;
}

export interface AggregateExpression extends Placed {
  readonly type: 'aggregate';
  readonly operator: string;
  readonly parameter: PromqlExpression | undefined;
  readonly body: PromqlExpression;
  readonly without: boolean;
  readonly labels: readonly string[];
  /** True when `by` or `without` was written. */
  readonly grouped: boolean;
}

export interface PromqlCall extends Placed {
  readonly type: 'call';
  readonly name: string;
  readonly args: readonly PromqlExpression[];
}

export type PromqlExpression =
  | NumberLiteral
  | StringLiteral
  | PromqlSelector
  | Subquery
  | ParenExpression
  | PromqlUnaryExpression
  | PromqlBinaryExpression
  | AggregateExpression
  | PromqlCall;

/** The expression without the parentheses around it. */
export function stripParentheses(expression: PromqlExpression): Exclude<PromqlExpression, ParenExpression> {
  let inner = expression;
  while (inner.type === 'group') inner = inner.body;
  return inner;
}

export function isOperatorIn<T extends string>(list: readonly T[], text: string): text is T {
  return (list as readonly string[]).includes(text);
}
