/** Pretty-prints an expression as `/api/v1/format_query` does: on one line if it fits, otherwise indented. */
import { formatPromqlDuration, formatSampleValue } from './literals.ts';
import type {
  AggregateExpression,
  PromqlBinaryExpression,
  PromqlExpression,
  PromqlSelector,
  TimeShiftModifiers,
} from './tree.ts';
import { parsePromql } from './read.ts';
import type { SeriesLabelMatcher } from '../series/series.ts';

const WIDTH_MAX = 100;
const INDENT = '  ';

/** Formats a query. Its comments are lost. @throws PromqlExpressionError */
export function formatPromqlQuery(query: string | PromqlExpression): string {
  return write(typeof query === 'string' ? parsePromql(query) : query, '');
}

function write(node: PromqlExpression, indent: string): string {
  const line = onOneLine(node);
  if (indent.length + line.length <= WIDTH_MAX) return indent + line;
  const inner = indent + INDENT;
  switch (node.type) {
    case 'group':
      return `${indent}(\n${write(node.body, inner)}\n${indent})`;
    case 'unary':
      return indent + node.operator + write(node.body, indent).trimStart();
    case 'binary':
      return `${write(node.left, inner)}\n${indent}${operatorText(node)}\n${write(node.right, inner)}`;
    case 'call':
      return `${indent}${node.name}(\n${node.args.map((arg) => write(arg, inner)).join(',\n')}\n${indent})`;
    case 'aggregate':
      return `${indent}${node.operator}${groupingText(node)}(\n${argsOf(node)
        .map((arg) => write(arg, inner))
        .join(',\n')}\n${indent})`;
    case 'subquery':
      return `${write(node.body, indent)}${rangeText(node)}${shiftText(node.shift)}`;
    default:
      return indent + line;
  }
}

function onOneLine(node: PromqlExpression): string {
  switch (node.type) {
    case 'number':
      return /[a-z]$/i.test(node.text) && Number.isFinite(node.value) ? node.text : formatSampleValue(node.value);
    case 'string':
      return JSON.stringify(node.value);
    case 'selector':
      return selectorText(node);
    case 'subquery':
      return `${onOneLine(node.body)}${rangeText(node)}${shiftText(node.shift)}`;
    case 'group':
      return `(${onOneLine(node.body)})`;
    case 'unary':
      return node.operator + onOneLine(node.body);
    case 'binary':
      return `${onOneLine(node.left)} ${operatorText(node)} ${onOneLine(node.right)}`;
    case 'aggregate':
      return `${node.operator}${groupingText(node)}(${argsOf(node).map(onOneLine).join(', ')})`;
    case 'call':
      return `${node.name}(${node.args.map(onOneLine).join(', ')})`;
  }
}

function argsOf({ parameter, body }: AggregateExpression): PromqlExpression[] {
  return parameter === undefined ? [body] : [parameter, body];
}

function groupingText({ grouped, without, labels }: AggregateExpression): string {
  return grouped ? ` ${without ? 'without' : 'by'} (${labels.map(nameText).join(', ')}) ` : '';
}

function operatorText({ operator, bool, matching }: PromqlBinaryExpression): string {
  let text: string = bool ? `${operator} bool` : operator;
  if (matching === undefined) return text;
  const { on, labels, many, include } = matching;
  text += ` ${on ? 'on' : 'ignoring'} (${labels.map(nameText).join(', ')})`;
  return many === undefined ? text : `${text} group_${many} (${include.map(nameText).join(', ')})`;
}

const isPlain = (name: string): boolean => /^[A-Za-z_]\w*$/.test(name);
const nameText = (name: string): string => (isPlain(name) ? name : JSON.stringify(name));

function selectorText({ metric, matchers, rangeMs, shift }: PromqlSelector): string {
  const others = matchers.filter(({ name }) => metric === undefined || name !== '__name__');
  const list = others.map(
    ({ name, type, value }: SeriesLabelMatcher) => `${nameText(name)}${type}${JSON.stringify(value)}`,
  );
  const braces = list.length > 0 || metric === undefined ? `{${list.join(', ')}}` : '';
  const range = rangeMs === undefined ? '' : `[${formatPromqlDuration(rangeMs)}]`;
  return `${metric ?? ''}${braces}${range}${shiftText(shift)}`;
}

function rangeText({ rangeMs, stepMs }: { rangeMs: number; stepMs: number | undefined }): string {
  return `[${formatPromqlDuration(rangeMs)}:${stepMs === undefined ? '' : formatPromqlDuration(stepMs)}]`;
}

function shiftText({ at, offsetMs }: TimeShiftModifiers): string {
  const time = at === undefined ? '' : ` @ ${at.type === 'time' ? (at.ms / 1000).toFixed(3) : `${at.type}()`}`;
  return `${time}${offsetMs === 0 ? '' : ` offset ${formatPromqlDuration(offsetMs)}`}`;
}
