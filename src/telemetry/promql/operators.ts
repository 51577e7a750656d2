/**
 * Operators between two numbers, and between a vector and a scalar.
 */
import { ABSENT, type Row, unnamed } from './rows.ts';
import { type Arithmetic, type Comparison, COMPARISONS, isOneOf } from './tree.ts';

type Compute = (left: number, right: number) => number;

export const COMPUTE: Record<Arithmetic, Compute> = {
  '+': (left, right) => left + right,
  '-': (left, right) => left - right,
  '*': (left, right) => left * right,
  '/': (left, right) => left / right,
  '%': (left, right) => left % right,
  // As in C, 1 to the power of anything is 1, even of NaN and infinity.
  '^': (left, right) => (left === 1 || (left === -1 && Math.abs(right) === Infinity) ? 1 : left ** right),
  atan2: Math.atan2,
};

export const COMPARE: Record<Comparison, (left: number, right: number) => boolean> = {
  '==': (left, right) => left === right,
  '!=': (left, right) => left !== right,
  '>': (left, right) => left > right,
  '<': (left, right) => left < right,
  '>=': (left, right) => left >= right,
  '<=': (left, right) => left <= right,
};

/** Returns the function that combines two values. A comparison without `bool` gives the left value, or ABSENT where it is false. */
export function combine(operator: Arithmetic | Comparison, bool: boolean): Compute {
  if (!isOneOf(COMPARISONS, operator)) return COMPUTE[operator];
  const holds = COMPARE[operator];
  if (bool) return (left, right) => (holds(left, right) ? 1 : 0);
  return (left, right) => (holds(left, right) ? left : ABSENT);
}

/** Whether an operator drops the metric name, because its result is a different metric than the operand. */
export function dropsName(operator: Arithmetic | Comparison, bool: boolean): boolean {
  return bool || !isOneOf(COMPARISONS, operator);
}

export interface ScalarOperation {
  readonly operator: Arithmetic | Comparison;
  readonly bool: boolean;
  readonly scalar: Float64Array;
  /** The side of the operator that the vector is on. */
  readonly vector: 'left' | 'right';
}

/**
 * Applies an operator between a vector and a scalar. A comparison keeps the vector's value, whichever side the vector
 * is on.
 */
export function withScalar({ operator, bool, scalar, vector }: ScalarOperation, rows: readonly Row[]): Row[] {
  const compute = combine(operator, bool);
  const filters = !bool && isOneOf(COMPARISONS, operator);
  const computed = rows.map(({ labels, values }) => ({
    labels,
    values: values.map((value, step) => {
      if (value === ABSENT) return ABSENT;
      const other = scalar[step] ?? NaN;
      if (vector === 'left') return compute(value, other);
      const result = compute(other, value);
      return filters && result !== ABSENT ? value : result;
    }),
  }));
  return dropsName(operator, bool) ? unnamed(computed) : computed;
}
