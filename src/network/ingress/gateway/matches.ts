/** The conditions that a rule sets for a request, and how specific they are. The most specific match wins. Pure. */
import { normalizeIngressRulePath } from '../path.ts';
import type { PathMatch, RouteMatchCondition } from '../route.ts';
import type { GrpcMatch, HttpMatch, ValueMatch } from './objects.ts';

export interface RankedRouteMatch {
  path: PathMatch;
  conditions: RouteMatchCondition[];
  /** Ranks are compared number by number; the match with the greater rank is tried first. */
  rank: readonly number[];
}

const EXACT = 2;
/**
 * The rank of a regular expression. The API does not define its precedence; it is a deliberate choice by the user, so
 * it is tried before a prefix.
 */
const REGEX = 1;
const PREFIX = 0;

export function rankHttpMatch({ path, headers = [], queryParams = [], method }: HttpMatch): RankedRouteMatch {
  const { type = 'PathPrefix', value = '/' } = path ?? {};
  const conditions = [
    ...(method === undefined ? [] : [{ of: 'method', name: '', type: 'exact', value: method } as const]),
    ...valuesOf('header', headers),
    ...valuesOf('query', queryParams),
  ];
  const count = (of: RouteMatchCondition['of']): number => conditions.filter((one) => one.of === of).length;
  const rest = [count('method'), count('header'), count('query')];
  if (type === 'RegularExpression')
    return { path: { type: 'regex', value: whole(value) }, conditions, rank: [REGEX, value.length, 0, ...rest] };
  const plain = normalizeIngressRulePath(value);
  if (type === 'Exact')
    return { path: { type: 'exact', value: plain }, conditions, rank: [EXACT, plain.length, 0, ...rest] };
  const prefix = plain.replace(/\/+$/, '');
  return { path: { type: 'prefix', value: prefix }, conditions, rank: [PREFIX, prefix.length, 0, ...rest] };
}

/** Converts a gRPC match. The path of a gRPC request is `/SERVICE/METHOD`. */
export function rankGrpcMatch({ method: wanted, headers = [] }: GrpcMatch): RankedRouteMatch {
  const { type = 'Exact', service = '', method = '' } = wanted ?? {};
  const conditions = valuesOf('header', headers);
  const rest = [0, conditions.length, 0];
  const match = (path: PathMatch, kind: number): RankedRouteMatch => ({
    path,
    conditions,
    // The service's length includes its leading slash, as the length of a path prefix does.
    rank: [kind, service === '' ? 0 : service.length + 1, method.length, ...rest],
  });
  if (service === '' && method === '') return match({ type: 'prefix', value: '' }, PREFIX);
  if (type === 'RegularExpression') {
    const parts = [service, method].map((one) => (one === '' ? '[^/]+' : `(?:${one})`));
    return match({ type: 'regex', value: whole(`/${parts.join('/')}`) }, REGEX);
  }
  if (method === '') return match({ type: 'prefix', value: `/${service}` }, PREFIX);
  if (service === '') return match({ type: 'regex', value: whole(`/[^/]+/${method}`) }, PREFIX);
  return match({ type: 'exact', value: `/${service}/${method}` }, EXACT);
}

/**
 * Anchors a pattern and makes it case-sensitive. The proxy matches from the start of a text and ignores case, whereas
 * Gateway API matches the whole text, case-sensitively.
 */
const whole = (pattern: string): string => `(?-i:${pattern})$`;

/** Returns the pattern as it was written. */
export const unanchoredPattern = (anchored: string): string => anchored.slice('(?-i:'.length, -')$'.length);

/**
 * Converts header or query matches. If several have the same name, only the first is used. Header names are
 * case-insensitive.
 */
function valuesOf(of: 'header' | 'query', values: readonly ValueMatch[]): RouteMatchCondition[] {
  const found = new Map<string, RouteMatchCondition>();
  for (const { type = 'Exact', name, value } of values) {
    const key = of === 'header' ? name.toLowerCase() : name;
    if (found.has(key)) continue;
    const isExact = type === 'Exact';
    found.set(key, { of, name: key, type: isExact ? 'exact' : 'regex', value: isExact ? value : whole(value) });
  }
  return [...found.values()];
}
