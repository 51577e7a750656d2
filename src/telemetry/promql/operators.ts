/**
 * Operators between two numbers, and between a vector and a scalar.
 */
import { ABSENT_SAMPLE_VALUE, dropMetricName, type PromqlRow } from './rows.ts';
import { type ArithmeticOperator, COMPARISON_OPERATORS, type ComparisonOperator, isOperatorIn } from './tree.ts';

type Compute = (left: number, right: number) => number;

export const ARITHMETIC_FUNCTIONS: Record<ArithmeticOperator, Compute> = {
  '+': (left, right) => left + right,
  '-': (left, right) => left - right,
  '*': (left, right) => left * right,
  '/': (left, right) => left / right,
  '%': (left, right) => left % right,
  // As in C, 1 to the power of anything is 1, even of NaN and infinity.
  '^': (left, right) => (left === 1 || (left === -1 && Math.abs(right) === Infinity) ? 1 : left ** right),
  atan2: Math.atan2,
};

export const COMPARISON_FUNCTIONS: Record<ComparisonOperator, (left: number, right: number) => boolean> = {
  '==': (left, right) => left === right,
  '!=': (left, right) => left !== right,
  '>': (left, right) => left > right,
  '<': (left, right) => left < right,
  '>=': (left, right) => left >= right,
  '<=': (left, right) => left <= right,
};

/**
 * Returns the function that combines two values. A comparison without `bool` gives the left value, or
 * `ABSENT_SAMPLE_VALUE` where it is false.
 */
export function binaryOperatorFunction(operator: ArithmeticOperator | ComparisonOperator, bool: boolean): Compute {
  if (!isOperatorIn(COMPARISON_OPERATORS, operator)) return ARITHMETIC_FUNCTIONS[operator];
  const holds = COMPARISON_FUNCTIONS[operator];
  if (bool) return (left, right) => (holds(left, right) ? 1 : 0);
  return (left, right) => (holds(left, right) ? left : ABSENT_SAMPLE_VALUE);
}

/** Whether an operator drops the metric name, because its result is a different metric than the operand. */
export function dropsMetricName(operator: ArithmeticOperator | ComparisonOperator, bool: boolean): boolean {
  return bool || !isOperatorIn(COMPARISON_OPERATORS, operator);
}

export interface ScalarOperation {
  readonly operator: ArithmeticOperator | ComparisonOperator;
  readonly bool: boolean;
  readonly scalar: Float64Array;
  /** The side of the operator that the vector is on. */
  readonly vector: 'left' | 'right';
}

/**
 * Applies an operator between a vector and a scalar. A comparison keeps the vector's value, whichever side the vector
 * is on.
 */
export function combineVectorAndScalar(
  { operator, bool, scalar, vector }: ScalarOperation,
  rows: readonly PromqlRow[],
): PromqlRow[] {
  const compute = binaryOperatorFunction(operator, bool);
  const filters = !bool && isOperatorIn(COMPARISON_OPERATORS, operator);
  const computed = rows.map(({ labels, values }) => ({
    labels,
    values: values.map((value, step) => {
      if (value === ABSENT_SAMPLE_VALUE) return ABSENT_SAMPLE_VALUE;
      const other = scalar[step] ?? NaN;
      if (vector === 'left') return compute(value, other);
      const result = compute(other, value);
      return filters && result !== ABSENT_SAMPLE_VALUE ? value : result;
    }),
  }));
  return dropsMetricName(operator, bool) ? dropMetricName(computed) : computed;
}
