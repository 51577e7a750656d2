/** Converts result rows into the response format of Prometheus' HTTP API. */
import type { SeriesLabels } from '../series/series.ts';
import { formatSampleValue } from './literals.ts';
import { ABSENT_SAMPLE_VALUE, type PromqlRow } from './rows.ts';
import { seriesKeyOf } from '../series/labels.ts';
import type { QueryStepGrid } from './windows.ts';

/** One value: its time in seconds since 1970, and the value as text. */
export type QueryResultPoint = [seconds: number, value: string];

export type QueryResult =
  | { resultType: 'vector'; result: { metric: SeriesLabels; value: QueryResultPoint }[] }
  | { resultType: 'matrix'; result: { metric: SeriesLabels; values: QueryResultPoint[] }[] }
  | { resultType: 'scalar' | 'string'; result: QueryResultPoint };

export function toQueryResultPoint(ms: number, value: number): QueryResultPoint {
  return [ms / 1000, formatSampleValue(value)];
}

/** Builds the result of an instant query. The rows keep the order that sort() or topk() gave them. */
export function toVectorResult(rows: readonly PromqlRow[], { startMs }: QueryStepGrid): QueryResult {
  const result = rows
    .filter(({ values }) => values[0] !== ABSENT_SAMPLE_VALUE)
    .map(({ labels, values }) => ({ metric: labels, value: toQueryResultPoint(startMs, values[0] ?? NaN) }));
  return { resultType: 'vector', result };
}

/** Builds the result of a range query, sorted by labels. Steps without a value are omitted. */
export function toMatrixResult(rows: readonly PromqlRow[], { startMs, stepMs }: QueryStepGrid): QueryResult {
  const result = rows
    .map((row) => ({ row, key: seriesKeyOf(row.labels) }))
    .toSorted((a, b) => (a.key < b.key ? -1 : 1))
    .map(({ row }) => {
      const points: QueryResultPoint[] = [];
      for (const [step, value] of row.values.entries())
        if (value !== ABSENT_SAMPLE_VALUE) points.push(toQueryResultPoint(startMs + step * stepMs, value));
      return { metric: row.labels, values: points };
    })
    .filter(({ values }) => values.length > 0);
  return { resultType: 'matrix', result };
}
