/**
 * The syntax tree of a PromQL expression.
 * Read next: read.ts (builds the tree), check.ts (checks its types), evaluate.ts (evaluates it).
 */
import type { Matcher } from '../series/series.ts';

export type ValueType = 'scalar' | 'vector' | 'matrix' | 'string';

/** The position of a node in the query text, in UTF-16 units. */
interface Placed {
  readonly from: number;
  readonly to: number;
}

/** The time of `@ 1700000000`, `@ start()` or `@ end()`. */
export type FixedTime = { type: 'time'; ms: number } | { type: 'start' } | { type: 'end' };

/** The `offset` and `@` modifiers, which change the time at which series are read. */
export interface Shift {
  offsetMs: number;
  at?: FixedTime;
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

export interface Selector extends Placed {
  readonly type: 'selector';
  /** The name before the braces; its matcher is among `matchers` as well. */
  readonly metric: string | undefined;
  readonly matchers: readonly Matcher[];
  readonly shift: Shift;
  /** The range of `x[5m]`, which makes the selector a matrix. */
  readonly rangeMs?: number;
}

export interface Subquery extends Placed {
  readonly type: 'subquery';
  readonly body: Expression;
  readonly rangeMs: number;
  /** The step, or undefined for the default rule interval. */
  readonly stepMs: number | undefined;
  readonly shift: Shift;
}

export interface Group extends Placed {
  readonly type: 'group';
  readonly body: Expression;
}

export interface Negation extends Placed {
  readonly type: 'unary';
  readonly operator: '-' | '+';
  readonly body: Expression;
}

export const ARITHMETIC = ['+', '-', '*', '/', '%', '^', 'atan2'] as const;
export const COMPARISONS = ['==', '!=', '>', '<', '>=', '<='] as const;
export const SET_OPERATORS = ['and', 'or', 'unless'] as const;
export type Arithmetic = (typeof ARITHMETIC)[number];
export type Comparison = (typeof COMPARISONS)[number];
export type SetOperator = (typeof SET_OPERATORS)[number];
export type Operator = Arithmetic | Comparison | SetOperator;

export interface Matching {
  /** True for `on`: only these labels must be equal. False for `ignoring`: all labels but these must be equal. */
  readonly on: boolean;
  readonly labels: readonly string[];
  /** The "many" side of a many-to-one match, such as `left` for `group_left`. */
  readonly many: 'left' | 'right' | undefined;
  /** The labels that the result takes from the "one" side. */
  readonly include: readonly string[];
}

export interface Binary extends Placed {
  readonly type: 'binary';
  readonly operator: Operator;
  readonly left: Expression;
  readonly right: Expression;
  readonly bool: boolean;
  /** The vector matching clause. Without one, all labels must be equal. */
  readonly matching: Matching | undefined;
}

export interface Aggregate extends Placed {
  readonly type: 'aggregate';
  readonly operator: string;
  readonly parameter: Expression | undefined;
  readonly body: Expression;
  readonly without: boolean;
  readonly labels: readonly string[];
  /** True when `by` or `without` was written. */
  readonly grouped: boolean;
}

export interface Call extends Placed {
  readonly type: 'call';
  readonly name: string;
  readonly args: readonly Expression[];
}

export type Expression =
  | NumberLiteral
  | StringLiteral
  | Selector
  | Subquery
  | Group
  | Negation
  | Binary
  | Aggregate
  | Call;

/** The expression without the parentheses around it. */
export function bare(expression: Expression): Exclude<Expression, Group> {
  let inner = expression;
  while (inner.type === 'group') inner = inner.body;
  return inner;
}

export function isOneOf<T extends string>(list: readonly T[], text: string): text is T {
  return (list as readonly string[]).includes(text);
}
