/**
 * Parses the parameters of `GET /telemetry/v1/logs`. The error for an invalid parameter gives its name, its value and a
 * valid example.
 */
import { ApiError } from '#src/api/api-error.ts';
import { parseLabelSelector } from '#src/api/selectors.ts';
import { errorMessageOf } from '#src/base/errors.ts';
import { sumDurationMs } from '#src/base/durations.ts';
import type { LogFilter } from './log-requests.ts';
import { compileLogPattern } from './pattern.ts';

export const LOG_QUERY_LINES_DEFAULT = 1000;
export const LOG_QUERY_LINES_MAX = 100_000;

export interface LogQuery extends Omit<LogFilter, 'namespaces'> {
  /** The namespace to search. If absent, all namespaces that the user may see are searched. */
  namespace?: string;
  node?: string;
  linesMax: number;
  follow: boolean;
  trace?: string;
}

const NAMES = ['namespace', 'node', 'pod', 'container', 'labelSelector', 'search', 'regexp', 'trace'] as const;
const OTHERS = ['since', 'until', 'limit', 'follow'];

/** Reads all parameters. @throws ApiError 400. */
export function parseLogQuery(query: URLSearchParams, nowMs: number): LogQuery {
  for (const name of query.keys())
    if (![...NAMES, ...OTHERS].includes(name))
      throw wrong(`there is no parameter '${name}'; known are ${[...NAMES, ...OTHERS].join(', ')}`);
  const texts: Partial<Record<(typeof NAMES)[number], string>> = {};
  for (const name of NAMES) {
    const text = query.get(name);
    if (text) texts[name] = text;
  }
  const limit = query.get('limit') ?? String(LOG_QUERY_LINES_DEFAULT);
  if (!/^\d+$/.test(limit) || Number(limit) < 1 || Number(limit) > LOG_QUERY_LINES_MAX)
    throw wrong(`limit is '${limit}'; it must be a whole number from 1 to ${LOG_QUERY_LINES_MAX}`);
  const follow = query.get('follow') ?? 'false';
  if (follow !== 'true' && follow !== 'false') throw wrong(`follow is '${follow}'; it must be true or false`);
  const since = query.get('since');
  const until = query.get('until');
  const sinceUs = since === null ? 0 : parseTimeParameterUs('since', since, nowMs);
  const untilUs = until === null ? Number.MAX_SAFE_INTEGER : parseTimeParameterUs('until', until, nowMs);
  if (sinceUs > untilUs) throw wrong(`since is '${since}', which is after until, '${until}'`);
  const { search, regexp, labelSelector, trace } = texts;
  if (trace !== undefined && !/^[0-9a-f]{32}$/i.test(trace))
    throw wrong(`trace is '${trace}'; it must be the id of a trace, 32 hexadecimal digits`);
  if (trace !== undefined && (search !== undefined || regexp !== undefined || follow === 'true'))
    throw wrong('trace is a search of its own: leave out search, regexp and follow');
  if (search !== undefined && regexp !== undefined)
    throw wrong('look for a text (search) or for a regexp, not for both');
  checked(() => regexp !== undefined && compileLogPattern(regexp));
  parseLabelSelector(labelSelector);
  if (follow === 'true' && until !== null) throw wrong('follow has no end: leave out until');
  return { ...texts, sinceUs, untilUs, linesMax: Number(limit), follow: follow === 'true' };
}

/** Reads a time in microseconds: a duration before now, such as `2h` or `1h30m`, or a time in RFC 3339. @throws ApiError 400. */
export function parseTimeParameterUs(name: string, text: string, nowMs: number): number {
  if (/^(\d+[smhd])+$/.test(text)) return Math.max(0, (nowMs - sumDurationMs(text)) * 1000);
  const ms = /^\d{4}-\d\d-\d\d([T ]\d\d:\d\d|$)/.test(text) ? Date.parse(text) : NaN;
  if (Number.isNaN(ms))
    throw wrong(
      `${name} is '${text}'; it must be a duration such as 30m, 2h or 1d, or a time such as 2026-01-31T09:00:00Z`,
    );
  return ms * 1000;
}

function checked(act: () => unknown): void {
  try {
    act();
  } catch (error) {
    throw wrong(errorMessageOf(error));
  }
}

const wrong = (why: string): ApiError => new ApiError(400, 'BadRequest', why);
