/** Converts result rows into the response format of Prometheus' HTTP API. */
import type { Labels } from '../series/series.ts';
import { valueText } from './literals.ts';
import { ABSENT, keyOf, type Row } from './rows.ts';
import type { Grid } from './windows.ts';

/** One value: its time in seconds since 1970, and the value as text. */
export type Point = [seconds: number, value: string];

export type QueryResult =
  | { resultType: 'vector'; result: { metric: Labels; value: Point }[] }
  | { resultType: 'matrix'; result: { metric: Labels; values: Point[] }[] }
  | { resultType: 'scalar' | 'string'; result: Point };

export function pointAt(ms: number, value: number): Point {
  return [ms / 1000, valueText(value)];
}

/** Builds the result of an instant query. The rows keep the order that sort() or topk() gave them. */
export function vectorAnswer(rows: readonly Row[], { startMs }: Grid): QueryResult {
  const result = rows
    .filter(({ values }) => values[0] !== ABSENT)
    .map(({ labels, values }) => ({ metric: labels, value: pointAt(startMs, values[0] ?? NaN) }));
  return { resultType: 'vector', result };
}

/** Builds the result of a range query, sorted by labels. Steps without a value are omitted. */
export function matrixAnswer(rows: readonly Row[], { startMs, stepMs }: Grid): QueryResult {
  const result = rows
    .map((row) => ({ row, key: keyOf(row.labels) }))
    .toSorted((a, b) => (a.key < b.key ? -1 : 1))
    .map(({ row }) => {
      const points: Point[] = [];
      for (const [step, value] of row.values.entries())
        if (value !== ABSENT) points.push(pointAt(startMs + step * stepMs, value));
      return { metric: row.labels, values: points };
    })
    .filter(({ values }) => values.length > 0);
  return { resultType: 'matrix', result };
}
