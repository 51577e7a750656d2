/**
 * Remembers the answers to range queries, up to a short time ago. A dashboard asks the same again every half minute, and then only the last
 * steps are evaluated. Each step is an evaluation of its own, so the parts fit together.
 */
import { BoundedCache, MIB } from '#src/base/bounded-cache.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { Point } from '../promql/answer.ts';
import { type Answer, evaluate, type Expression, type QueryLimits } from '../promql/promql.ts';
import { keyOf } from '../series/labels.ts';
import type { Labels, Source } from '../series/series.ts';

/** Steps that are younger are evaluated again: samples may come late, and a node may have been slow. */
const UNSURE_MS = 5 * 60_000;
/** The time after which all steps are evaluated again: an agent that was cut off sends what it measured hours ago. */
const REMEMBERED_MS_MAX = 10 * 60_000;
const BYTES_MAX = 20 * MIB;
const POINT_BYTES = 100;
/** A series costs its key, its labels and the objects around them. */
const seriesBytes = (key: string, points: number): number => 200 + 4 * key.length + points * POINT_BYTES;
/** Longer queries are not remembered. */
const QUERY_CHARS_MAX = 10_000;

export interface RangeTime {
  startMs: number;
  endMs: number;
  stepMs: number;
}

interface Remembered {
  /** The time when all steps were evaluated. */
  evaluatedMs: number;
  /** The first and the last step. */
  fromMs: number;
  toMs: number;
  series: ReadonlyMap<string, { metric: Labels; values: Point[] }>;
}

export interface RangeMemory {
  /** Evaluates a range query. `scope` names all that changes the answer but the query and its time. @throws QueryProblem */
  evaluate(asked: {
    expression: Expression;
    query: string;
    scope: string;
    time: RangeTime;
    source: Source;
    limits: QueryLimits;
  }): Promise<Answer>;
}

export function createRangeMemory(clock: Clock): RangeMemory {
  const all = new BoundedCache<string, Remembered>({ bytesMax: BYTES_MAX, idle: { clock, ms: REMEMBERED_MS_MAX } });

  function keep(key: string, answer: Answer, { startMs, stepMs }: RangeTime, evaluatedMs: number): void {
    all.delete(key);
    const untilMs = clock.wallMs() - UNSURE_MS;
    const toMs = startMs + Math.floor((untilMs - startMs) / stepMs) * stepMs;
    // Without some nodes, the answer would stay wrong after they are back.
    if (answer.resultType !== 'matrix' || answer.missing.length > 0 || answer.warnings.length > 0 || toMs < startMs)
      return;
    const series: Remembered['series'] = new Map(
      answer.result.map(({ metric, values }) => [keyOf(metric), { metric, values: between(values, startMs, toMs) }]),
    );
    const bytes = series.entries().reduce((sum, [labels, { values }]) => sum + seriesBytes(labels, values.length), 0);
    all.set(key, { evaluatedMs, fromMs: startMs, toMs, series }, bytes);
  }

  return {
    async evaluate({ expression, query, scope, time, source, limits }) {
      const { startMs, endMs, stepMs } = time;
      const steps = (endMs - startMs) / stepMs;
      // The evaluation itself refuses what is no range.
      const isRange = steps >= 0 && steps <= limits.stepsMax;
      if (!isRange || query.length > QUERY_CHARS_MAX || !isRepeatable(expression))
        return await evaluate(expression, time, source, limits);
      const key = JSON.stringify([query, scope, stepMs, startMs % stepMs]);
      const known = all.get(key);
      const nowMs = clock.wallMs();
      // Steps from the future were remembered before the clock was set back.
      const isUsable =
        known !== undefined &&
        known.fromMs <= startMs &&
        known.toMs >= startMs &&
        known.toMs <= nowMs &&
        nowMs - known.evaluatedMs < REMEMBERED_MS_MAX;
      const nextMs = isUsable ? known.toMs + stepMs : startMs;
      if (isUsable && nextMs > endMs) return joined(known, undefined, time);
      const fresh = await evaluate(expression, { ...time, startMs: nextMs }, source, limits);
      const answer = isUsable ? joined(known, fresh, time) : fresh;
      keep(key, answer, time, isUsable ? known.evaluatedMs : nowMs);
      return answer;
    },
  };
}

/** Whether a step gives the same whenever it is evaluated: with `@` it depends on the query, with a negative offset on later samples. */
function isRepeatable(node: unknown): boolean {
  if (typeof node !== 'object' || node === null) return true;
  const { shift } = node as { shift?: { offsetMs: number; at?: unknown } };
  if (shift !== undefined && (shift.at !== undefined || shift.offsetMs < 0)) return false;
  return Object.values(node).every((part) => isRepeatable(part));
}

/** The points from one time to another, both included. */
function between(values: readonly Point[], fromMs: number, toMs: number): Point[] {
  return values.filter(([seconds]) => seconds * 1000 >= fromMs - 0.5 && seconds * 1000 <= toMs + 0.5);
}

/** Puts the remembered steps before the fresh ones. The series are sorted by labels, as those of every range query. */
function joined(known: Remembered, fresh: Answer | undefined, { startMs, endMs }: RangeTime): Answer {
  const series = new Map(
    Array.from(known.series, ([key, { metric, values }]) => [key, { metric, values: between(values, startMs, endMs) }]),
  );
  for (const one of fresh?.resultType === 'matrix' ? fresh.result : []) {
    const key = keyOf(one.metric);
    const before = series.get(key);
    if (before === undefined) series.set(key, one);
    else before.values.push(...one.values);
  }
  const result = [...series]
    .filter(([, { values }]) => values.length > 0)
    .toSorted(([a], [b]) => (a < b ? -1 : 1))
    .map(([, one]) => one);
  return { resultType: 'matrix', result, warnings: fresh?.warnings ?? [], missing: fresh?.missing ?? [] };
}
