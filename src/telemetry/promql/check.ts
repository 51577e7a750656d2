/** Type-checks an expression: operand types, argument counts and vector matching clauses. */
import { PromqlExpressionError } from './problems.ts';
import { PROMQL_FUNCTION_SIGNATURES } from './signatures.ts';
import {
  COMPARISON_OPERATORS,
  isOperatorIn,
  type PromqlExpression,
  type PromqlValueType,
  SET_OPERATORS,
  stripParentheses,
} from './tree.ts';

const NAMES: Record<PromqlValueType, string> = {
  scalar: 'scalar',
  vector: 'instant vector',
  matrix: 'range vector',
  string: 'string',
};

export function promqlTypeOf(expression: PromqlExpression): PromqlValueType {
  const inner = stripParentheses(expression);
  switch (inner.type) {
    case 'number':
      return 'scalar';
    case 'string':
      return 'string';
    case 'selector':
      return inner.rangeMs === undefined ? 'vector' : 'matrix';
    case 'subquery':
      return 'matrix';
    case 'unary':
      return promqlTypeOf(inner.body);
    case 'binary':
      return promqlTypeOf(inner.left) === 'scalar' && promqlTypeOf(inner.right) === 'scalar' ? 'scalar' : 'vector';
    case 'aggregate':
      return 'vector';
    case 'call':
      return PROMQL_FUNCTION_SIGNATURES.get(inner.name)?.gives ?? 'vector';
  }
}

/** Checks one node whose children have already been checked. @throws PromqlExpressionError */
export function checkPromqlNode(node: PromqlExpression, text: string): void {
  const fail = (part: PromqlExpression, message: string): never => {
    throw new PromqlExpressionError(text, part.from, message);
  };
  const expect = (part: PromqlExpression, type: PromqlValueType, place: string): void => {
    const got = promqlTypeOf(part);
    if (got !== type) fail(part, `expected type ${NAMES[type]} in ${place}, got ${NAMES[got]}`);
  };
  if (node.type === 'unary') {
    const type = promqlTypeOf(node.body);
    if (type === 'matrix' || type === 'string')
      fail(node, `unary expression only allowed on expressions of type scalar or instant vector, got "${NAMES[type]}"`);
  } else if (node.type === 'subquery') {
    const type = promqlTypeOf(node.body);
    if (type !== 'vector') fail(node, `subquery is only allowed on instant vector, got ${NAMES[type]} instead`);
  } else if (node.type === 'aggregate') {
    expect(node.body, 'vector', 'aggregation expression');
    if (node.parameter !== undefined)
      expect(node.parameter, node.operator === 'count_values' ? 'string' : 'scalar', 'aggregation parameter');
  } else if (node.type === 'call') {
    checkCall(node, fail, expect);
  } else if (node.type === 'binary') {
    checkBinary(node, fail);
  }
}

type Fail = (part: PromqlExpression, message: string) => never;

function checkCall(
  node: Extract<PromqlExpression, { type: 'call' }>,
  fail: Fail,
  expect: (part: PromqlExpression, type: PromqlValueType, place: string) => void,
): void {
  const signature = PROMQL_FUNCTION_SIGNATURES.get(node.name);
  if (signature === undefined) return fail(node, `unknown function with name "${node.name}"`);
  const { args, optional = 0, repeats } = signature;
  const got = node.args.length;
  const least = args.length - optional;
  const call = `argument(s) in call to "${node.name}", got ${got}`;
  if (optional === 0 && got !== args.length) fail(node, `expected ${args.length} ${call}`);
  if (got < least) fail(node, `expected at least ${least} ${call}`);
  if (!repeats && got > args.length) fail(node, `expected at most ${args.length} ${call}`);
  for (const [index, arg] of node.args.entries())
    expect(arg, args[Math.min(index, args.length - 1)] ?? 'vector', `call to function "${node.name}"`);
}

function checkBinary(node: Extract<PromqlExpression, { type: 'binary' }>, fail: Fail): void {
  const { operator, matching } = node;
  const left = promqlTypeOf(node.left);
  const right = promqlTypeOf(node.right);
  const compares = isOperatorIn(COMPARISON_OPERATORS, operator);
  const isSet = isOperatorIn(SET_OPERATORS, operator);
  if (node.bool && !compares) fail(node, 'bool modifier can only be used on comparison operators');
  for (const [part, type] of [
    [node.left, left],
    [node.right, right],
  ] as const)
    if (type === 'matrix' || type === 'string')
      fail(part, 'binary expression must contain only scalar and instant vector types');
  if (compares && !node.bool && left === 'scalar' && right === 'scalar')
    fail(node, 'comparisons between scalars must use BOOL modifier');
  if (isSet && (left === 'scalar' || right === 'scalar'))
    fail(node, `set operator "${operator}" not allowed in binary scalar expression`);
  if (matching === undefined) return;
  if (left === 'scalar' || right === 'scalar') {
    if (matching.labels.length > 0) fail(node, 'vector matching only allowed between instant vectors');
    return;
  }
  if (isSet && matching.many !== undefined) fail(node, `no grouping allowed for "${operator}" operation`);
  const twice = matching.on ? matching.include.find((label) => matching.labels.includes(label)) : undefined;
  if (twice !== undefined) fail(node, `label "${twice}" must not occur in ON and GROUP clause at once`);
}
