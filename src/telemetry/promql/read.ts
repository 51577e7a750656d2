/**
 * Parses PromQL text into a tree. The grammar is Prometheus' own. This file converts its nodes into Kontiki's, and its
 * error markers into messages.
 * Owns: the limits on length and depth.
 * Read next: tree.ts, check.ts.
 */
import type { SyntaxNode, Tree } from '@lezer/common';
import { parser } from '@prometheus-io/lezer-promql';
import { unquoteGoString } from '#src/base/go-template/quoted.ts';
import { compileSeriesLabelMatcher, SeriesSelectorError } from '../series/matchers.ts';
import type { SeriesLabelMatcher } from '../series/series.ts';
import { checkPromqlNode } from './check.ts';
import { parsePromqlNumber } from './literals.ts';
import { PromqlExpressionError } from './problems.ts';
import {
  parseDurationNodeSeconds,
  parsePositiveDurationMs,
  rejectExperimentalSyntax,
  syntaxChildren,
} from './read-parts.ts';
import { UNSUPPORTED_PROMQL_FUNCTIONS } from './signatures.ts';
import { describePromqlSyntaxError } from './syntax-message.ts';
import type {
  PromqlBinaryOperator,
  PromqlExpression,
  PromqlSelector,
  Subquery,
  TimeShiftModifiers,
  VectorMatching,
} from './tree.ts';

/** The longest expression, in UTF-16 units. The longest rules in use have a few thousand. */
const LENGTH_MAX = 200_000;
/** The maximum nesting depth, because all later stages walk the tree recursively. */
const DEPTH_MAX = 500;

/** Reads and checks an expression. @throws PromqlExpressionError, whose message begins with line and column */
export function parsePromql(text: string): PromqlExpression {
  if (text.length > LENGTH_MAX)
    throw new PromqlExpressionError(text, 0, `the expression has ${text.length} characters, more than ${LENGTH_MAX}`);
  const tree = parser.parse(text);
  refuseErrors(tree, text);
  const top = syntaxChildren(tree.topNode)[0];
  if (top === undefined) throw new PromqlExpressionError(text, 0, 'no expression found in input');
  return new Reader(text).expression(top, 0);
}

function refuseErrors(tree: Tree, text: string): void {
  const cursor = tree.cursor();
  do {
    if (!cursor.type.isError) continue;
    const { at, message } = describePromqlSyntaxError(text, cursor.from);
    throw new PromqlExpressionError(text, at, message);
  } while (cursor.next());
}

const MODIFIERS = new Set(['BoolModifier', 'MatchingModifierClause', 'FillModifier']);
class Reader {
  readonly #text: string;

  constructor(text: string) {
    this.#text = text;
  }

  #of(node: SyntaxNode): string {
    return this.#text.slice(node.from, node.to);
  }

  #fail(node: SyntaxNode, message: string): never {
    throw new PromqlExpressionError(this.#text, node.from, message);
  }

  expression(node: SyntaxNode, depth: number): PromqlExpression {
    if (depth > DEPTH_MAX) this.#fail(node, `the expression is nested deeper than ${DEPTH_MAX} levels`);
    rejectExperimentalSyntax(this.#text, node);
    const made = this.#node(node, depth + 1);
    checkPromqlNode(made, this.#text);
    return made;
  }

  #node(node: SyntaxNode, depth: number): PromqlExpression {
    const place = { from: node.from, to: node.to };
    const [first, ...rest] = syntaxChildren(node);
    switch (node.name) {
      case 'NumberDurationLiteral':
        return { type: 'number', ...place, value: this.#number(node), text: this.#of(node) };
      case 'StringLiteral':
        return { type: 'string', ...place, value: this.#string(node) };
      case 'VectorSelector':
        return this.#selector(node);
      case 'AggregateExpr':
        return this.#aggregate(node, depth);
      case 'BinaryExpr':
        return this.#binary(node, depth);
      default:
    }
    if (first === undefined) return this.#fail(node, `unexpected "${this.#of(node)}"`);
    switch (node.name) {
      case 'ParenExpr':
        return { type: 'group', ...place, body: this.expression(first, depth) };
      case 'UnaryExpr': {
        const body = rest[0] ?? first;
        return {
          type: 'unary',
          ...place,
          operator: this.#of(first) === '-' ? '-' : '+',
          body: this.expression(body, depth),
        };
      }
      case 'FunctionCall': {
        const name = this.#of(first);
        const reason = UNSUPPORTED_PROMQL_FUNCTIONS.get(name);
        if (reason !== undefined) this.#fail(first, `${name}() ${reason}`);
        const args = syntaxChildren(rest[0] ?? first).map((arg) => this.expression(arg, depth));
        return { type: 'call', ...place, name, args };
      }
      case 'MatrixSelector': {
        const body = this.expression(first, depth);
        if (body.type !== 'selector' || body.rangeMs !== undefined)
          return this.#fail(node, 'ranges only allowed for vector selectors');
        if (body.shift.offsetMs !== 0) this.#fail(node, 'no offset modifiers allowed before range');
        if (body.shift.at !== undefined) this.#fail(node, 'no @ modifiers allowed before range');
        return { ...body, ...place, rangeMs: parsePositiveDurationMs(this.#text, rest[0] ?? first) };
      }
      case 'SubqueryExpr': {
        const [range, step] = rest;
        return {
          type: 'subquery',
          ...place,
          body: this.expression(first, depth),
          rangeMs: parsePositiveDurationMs(this.#text, range ?? first),
          stepMs: step === undefined ? undefined : parsePositiveDurationMs(this.#text, step),
          shift: { offsetMs: 0 },
        };
      }
      case 'OffsetExpr': {
        const body = this.#shifted(first, depth, 'offset modifier');
        if (body.shift.offsetMs !== 0) this.#fail(node, 'offset may not be set multiple times');
        const offsetMs = parseDurationNodeSeconds(this.#text, rest.at(-1) ?? first) * 1000;
        return { ...body, ...place, shift: { ...body.shift, offsetMs: Math.round(offsetMs) } };
      }
      case 'StepInvariantExpr': {
        const body = this.#shifted(first, depth, '@ modifier');
        if (body.shift.at !== undefined) this.#fail(node, '@ <timestamp> may not be set multiple times');
        return { ...body, ...place, shift: { ...body.shift, at: this.#fixedTime(rest.at(-1) ?? first) } };
      }
      default:
        return this.#fail(node, `unexpected "${this.#of(node)}"`);
    }
  }

  #shifted(node: SyntaxNode, depth: number, what: string): PromqlSelector | Subquery {
    const body = this.expression(node, depth);
    if (body.type === 'selector' || body.type === 'subquery') return body;
    return this.#fail(
      node,
      `${what} must be preceded by an instant vector selector or range vector selector or a subquery`,
    );
  }

  #fixedTime(node: SyntaxNode): NonNullable<TimeShiftModifiers['at']> {
    if (node.name === 'AtModifierPreprocessors')
      return { type: this.#of(node).toLowerCase().startsWith('start') ? 'start' : 'end' };
    const ms = Math.round(this.#number(node) * 1000);
    if (!Number.isSafeInteger(ms)) this.#fail(node, `timestamp out of bounds for @ modifier: ${this.#of(node)}`);
    return { type: 'time', ms };
  }

  #number(node: SyntaxNode): number {
    const value = parsePromqlNumber(this.#of(node));
    return value ?? this.#fail(node, `"${this.#of(node)}" is no number`);
  }

  #string(node: SyntaxNode): string {
    const value = unquoteGoString(this.#of(node));
    return (
      value ?? this.#fail(node, `the string ${this.#of(node).slice(0, 40)} is not terminated, or has an unknown escape`)
    );
  }

  #selector(node: SyntaxNode): PromqlSelector {
    let metric: string | undefined;
    const matchers: SeriesLabelMatcher[] = [];
    for (const part of syntaxChildren(node)) {
      if (part.name === 'Identifier') metric = this.#of(part);
      else for (const matcher of syntaxChildren(part)) matchers.push(this.#matcher(matcher));
    }
    const named = matchers.find((matcher) => matcher.name === '__name__');
    if (metric !== undefined) {
      if (named !== undefined) this.#fail(node, `metric name must not be set twice: "${metric}" or "${named.value}"`);
      matchers.push({ name: '__name__', type: '=', value: metric });
    } else if (matchers.every((matcher) => compileSeriesLabelMatcher(matcher)(''))) {
      this.#fail(node, 'vector selector must contain at least one non-empty matcher');
    }
    return { type: 'selector', from: node.from, to: node.to, metric, matchers, shift: { offsetMs: 0 } };
  }

  #matcher(node: SyntaxNode): SeriesLabelMatcher {
    // `{"a metric.name"}` has the name in quotes among the matchers.
    if (node.name === 'QuotedLabelName') return { name: '__name__', type: '=', value: this.#labelName(node) };
    const [label, operator, value] = syntaxChildren(node);
    if (label === undefined || operator === undefined || value === undefined)
      return this.#fail(node, 'unexpected matcher');
    const made = {
      name: this.#labelName(label),
      type: this.#of(operator) as SeriesLabelMatcher['type'],
      value: this.#string(value),
    };
    try {
      compileSeriesLabelMatcher(made);
    } catch (error) {
      if (!(error instanceof SeriesSelectorError)) throw error;
      this.#fail(node, error.message);
    }
    return made;
  }

  #labelName(node: SyntaxNode): string {
    return node.name === 'QuotedLabelName' ? this.#string(node) : this.#of(node);
  }

  #labelNames(node: SyntaxNode | undefined): string[] {
    return node === undefined ? [] : syntaxChildren(node).map((label) => this.#labelName(label));
  }

  #aggregate(node: SyntaxNode, depth: number): PromqlExpression {
    const all = syntaxChildren(node);
    const find = (name: string): SyntaxNode | undefined => all.find((part) => part.name === name);
    const operator = this.#of(find('AggregateOp') ?? node).toLowerCase();
    if (operator === 'limit_ratio')
      this.#fail(node, `${operator} is an experiment of Prometheus and not supported here`);
    const modifier = find('AggregateModifier');
    const [how, labels] = modifier === undefined ? [] : syntaxChildren(modifier);
    const args = syntaxChildren(find('FunctionCallBody') ?? node).map((arg) => this.expression(arg, depth));
    const wanted = ['topk', 'bottomk', 'quantile', 'count_values', 'limitk'].includes(operator) ? 2 : 1;
    if (args.length !== wanted)
      this.#fail(
        node,
        `wrong number of arguments for aggregate expression provided, expected ${wanted}, got ${args.length}`,
      );
    return {
      type: 'aggregate',
      from: node.from,
      to: node.to,
      operator,
      parameter: wanted === 2 ? args[0] : undefined,
      body: args.at(-1) as PromqlExpression,
      without: how?.name === 'Without',
      labels: this.#labelNames(labels),
      grouped: modifier !== undefined,
    };
  }

  #binary(node: SyntaxNode, depth: number): PromqlExpression {
    const all = syntaxChildren(node);
    for (const part of all) rejectExperimentalSyntax(this.#text, part);
    const [left, sign, right] = all.filter((part) => !MODIFIERS.has(part.name));
    if (left === undefined || sign === undefined || right === undefined) return this.#fail(node, 'unexpected operator');
    const clause = all.find((part) => part.name === 'MatchingModifierClause');
    const place = { from: node.from, to: node.to };
    const made = {
      type: 'binary' as const,
      ...place,
      operator: this.#of(sign).toLowerCase() as PromqlBinaryOperator,
      left: this.expression(left, depth),
      right: this.expression(right, depth),
      bool: all.some((part) => part.name === 'BoolModifier'),
      matching: clause === undefined ? undefined : this.#matching(clause),
    };
    // The grammar treats the sign as part of the number, but -2^2 is -(2^2).
    if (made.operator === '^' && made.left.type === 'number' && /^[+-]/.test(made.left.text)) {
      const { text, from, to } = made.left;
      const plain = text.slice(1).trimStart();
      const positive = { type: 'number' as const, from, to, value: parsePromqlNumber(plain) ?? NaN, text: plain };
      return { type: 'unary', ...place, operator: text.startsWith('-') ? '-' : '+', body: { ...made, left: positive } };
    }
    return made;
  }

  #matching(node: SyntaxNode): VectorMatching {
    const [how, labels, grouping, include] = syntaxChildren(node);
    return {
      on: how?.name === 'On',
      labels: this.#labelNames(labels),
      many: grouping === undefined ? undefined : grouping.name === 'GroupLeft' ? 'left' : 'right',
      include: this.#labelNames(include),
    };
  }
}
