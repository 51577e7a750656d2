/** Parses the parameters of Prometheus' HTTP API. Errors use Prometheus' wording where clients depend on it. */
import { parsePrometheusDuration } from '#src/telemetry/durations.ts';
import { PromqlQueryError } from '../promql/promql.ts';
import { parsePromql } from '../promql/read.ts';
import type { SeriesLabelMatcher } from '../series/series.ts';

/** The parameters of one request, sent in the URL or as a form. A name may occur several times. */
export class PrometheusParams {
  readonly #all: readonly (readonly [string, string])[];

  constructor(all: readonly (readonly [string, string])[]) {
    this.#all = all;
  }

  get(name: string): string | undefined {
    return this.#all.find(([own]) => own === name)?.[1];
  }

  all(name: string): string[] {
    return this.#all.flatMap(([own, value]) => (own === name ? value : []));
  }

  /** Returns the value of a required parameter. @throws PromqlQueryError bad_data. */
  needed(name: string): string {
    const value = this.get(name);
    if (value === undefined || value === '') throw invalidParameterError(name, `it is missing`);
    return value;
  }

  /** Reads a time: seconds with decimals, or RFC 3339. @throws PromqlQueryError bad_data. */
  timeMs(name: string, otherwise: number): number {
    const text = this.get(name);
    if (text === undefined || text === '') return otherwise;
    const seconds = Number(text);
    const ms = Number.isNaN(seconds)
      ? RFC_3339.test(text)
        ? Date.parse(text)
        : Number.NaN
      : Math.round(seconds * 1000);
    if (!Number.isFinite(ms))
      throw invalidParameterError(name, `cannot parse "${text.slice(0, 100)}" to a valid timestamp`);
    return ms;
  }

  /** Reads a duration: `15s`, or seconds with decimals. @throws PromqlQueryError bad_data. */
  durationMs(name: string): number | undefined {
    const text = this.get(name);
    if (text === undefined || text === '') return undefined;
    const ms = parsePrometheusDuration(text) ?? Number(text) * 1000;
    if (!Number.isFinite(ms))
      throw invalidParameterError(name, `cannot parse "${text.slice(0, 100)}" to a valid duration`);
    return ms;
  }

  /** Reads a limit, where 0 means none. @throws PromqlQueryError bad_data. */
  limit(name = 'limit'): number {
    const text = this.get(name) ?? '0';
    if (!/^\d{1,9}$/.test(text)) throw invalidParameterError(name, 'limit must be a whole number that is not negative');
    return Number(text);
  }

  /** The selectors of `match[]`, each a list of matchers. @throws PromqlQueryError bad_data. */
  selectors(): SeriesLabelMatcher[][] {
    return this.all('match[]').map((text) => parseSeriesSelector(text));
  }
}

const RFC_3339 = /^\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(\.\d+)?(Z|[+-]\d\d:\d\d)$/i;

export const invalidParameterError = (name: string, why: string): PromqlQueryError =>
  new PromqlQueryError('bad_data', `invalid parameter "${name}": ${why}`);

/** Reads the matchers of one selector. @throws PromqlQueryError bad_data. */
export function parseSeriesSelector(text: string): SeriesLabelMatcher[] {
  const found = parsePromql(text);
  if (found.type !== 'selector' || found.rangeMs !== undefined)
    throw invalidParameterError('match[]', `${text} is no selector`);
  return [...found.matchers];
}
