/**
 * The JSONPaths of printer columns and selectable fields, as kubectl reads them: names, positions, slices, wildcards, descent and
 * filters (`.status.conditions[?(@.type=="Ready")].status`).
 */
import { isRecord } from '#src/base/is-record.ts';

type Literal = string | number | boolean;

type Step =
  | { type: 'member'; name: string }
  | { type: 'positions'; at: readonly number[] }
  | { type: 'slice'; from: number | undefined; to: number | undefined; stride: number }
  | { type: 'all' }
  | { type: 'descent' }
  /** Without an operator, the filter matches items in which the path exists. */
  | { type: 'filter'; path: JsonPath; operator: string | undefined; value: Literal };

export type JsonPath = readonly Step[];

const PATH_LENGTH_MAX = 1024;
/** The maximum number of recursive descents (`..`) in a path. Each multiplies the work by the depth of the object. */
const DESCENTS_MAX = 2;

const unescaped = (name = ''): string => name.replaceAll(/\\(.)/g, '$1');
const numberOf = (text: string | undefined): number | undefined => (text ? Number(text) : undefined);

/** The parsers for one step of a path. The first pattern that matches is used. */
const READERS: readonly (readonly [RegExp, (match: RegExpExecArray) => Step | undefined])[] = [
  [/\[\*\]|\.\*/y, () => ({ type: 'all' })],
  [/\.\.(?=\[)|\.(?=\.)/y, () => ({ type: 'descent' })],
  [/\.((?:[^.[\]\\]|\\.)+)/y, ([, name]) => ({ type: 'member', name: unescaped(name) })],
  [/\.?\[(?:'([^']*)'|"([^"]*)")\]/y, ([, single, double]) => ({ type: 'member', name: unescaped(single ?? double) })],
  [/\[(-?\d+(?:, *-?\d+)*)\]/y, ([, list = '']) => ({ type: 'positions', at: list.split(',').map(Number) })],
  [
    /\[(-?\d+)?:(-?\d+)?(?::([1-9]\d*)?)?\]/y,
    ([, from, to, stride]) => ({
      type: 'slice',
      from: numberOf(from),
      to: numberOf(to),
      stride: numberOf(stride) ?? 1,
    }),
  ],
  [
    /\[\?\(\s*@((?:\.(?:[\w/-]|\\.)+)*)\s*(?:([=!<>]=|[<>])\s*(?:"([^"]*)"|'([^']*)'|(true|false|-?\d+(?:\.\d+)?))\s*)?\)\]/y,
    ([, inner = '', operator, double, single, plain]) => {
      const path = inner === '' ? [] : parseJsonPath(inner);
      const literal = plain === 'true' || plain === 'false' ? plain === 'true' : Number(plain);
      return path && { type: 'filter', path, operator, value: double ?? single ?? literal };
    },
  ],
];

/** Parses a JSONPath; undefined if the text is invalid. */
export function parseJsonPath(text: string): JsonPath | undefined {
  if (text.length > PATH_LENGTH_MAX) return undefined;
  const inner = text.startsWith('{') && text.endsWith('}') ? text.slice(1, -1) : text;
  const path = inner.startsWith('$') ? inner.slice(1) : inner;
  const steps: Step[] = [];
  for (let at = 0; at < path.length;) {
    const read = readStep(path, at);
    if (read === undefined) return undefined;
    steps.push(read.step);
    at = read.end;
  }
  const descents = steps.filter(({ type }) => type === 'descent').length;
  return steps.length === 0 || descents > DESCENTS_MAX ? undefined : steps;
}

function readStep(path: string, at: number): { step: Step; end: number } | undefined {
  for (const [pattern, make] of READERS) {
    pattern.lastIndex = at;
    const match = pattern.exec(path);
    const step = match === null ? undefined : make(match);
    if (match !== null && step !== undefined) return { step, end: at + match[0].length };
  }
  return undefined;
}

/** The first value that the path leads to. */
export function firstValueAtJsonPath(value: unknown, path: JsonPath, from = 0): unknown {
  const step = path[from];
  if (step === undefined) return value;
  for (const next of follow(value, step)) {
    const found = firstValueAtJsonPath(next, path, from + 1);
    if (found !== undefined) return found;
  }
  return undefined;
}

const partsOf = (value: unknown): unknown[] =>
  Array.isArray(value) ? value : isRecord(value) ? Object.values(value) : [];

function* descend(value: unknown): Generator {
  yield value;
  for (const part of partsOf(value)) yield* descend(part);
}

function follow(value: unknown, step: Step): Iterable<unknown> {
  if (step.type === 'member') return isRecord(value) && Object.hasOwn(value, step.name) ? [value[step.name]] : [];
  if (step.type === 'all') return partsOf(value);
  if (step.type === 'descent') return descend(value);
  if (!Array.isArray(value)) return [];
  const items = value as unknown[];
  // Deduplicate, since an index that is listed twice yields nothing new.
  if (step.type === 'positions') return new Set(step.at.map((at) => items.at(at)));
  if (step.type === 'slice') return items.slice(step.from, step.to).filter((_, at) => at % step.stride === 0);
  return items.filter((item) => holds(firstValueAtJsonPath(item, step.path), step.operator, step.value));
}

function holds(given: unknown, operator: string | undefined, value: Literal): boolean {
  if (given === undefined) return false;
  if (operator === undefined) return true;
  if (operator === '==' || operator === '!=') return (given === value) === (operator === '==');
  if (typeof given !== typeof value) return false;
  if (given === value) return operator.endsWith('=');
  return (given as Literal) < value === operator.startsWith('<');
}

/** Returns the member names of a simple path such as `.spec.replicas`; undefined for any other path. */
export function parseSimpleJsonPath(text: string): string[] | undefined {
  const path = parseJsonPath(text);
  const names = path?.flatMap((step) => (step.type === 'member' ? step.name : []));
  return names?.length === path?.length ? names : undefined;
}
