/**
 * Tests of what the comparison with Prometheus 2 cannot cover: the rules of Prometheus 3, stale markers, limits, and
 * error messages.
 */
import test from 'ava';
import { createClock } from '#src/drivers/clock.ts';
import {
  evaluatePromql,
  formatPromqlQuery,
  PROMQL_QUERY_LIMITS,
  PromqlQueryError,
  type PromqlResult,
  type QueryTime,
} from '#src/telemetry/promql/promql.ts';
import { parsePromql } from '#src/telemetry/promql/read.ts';
import type { SeriesLabels, TimeSeries } from '#src/telemetry/series/series.ts';
import { memorySource, seriesOf } from '#test/telemetry/promql-data.ts';

const limits = { ...PROMQL_QUERY_LIMITS, clock: createClock() };

function ask(series: readonly TimeSeries[], text: string, time: QueryTime = { timeMs: 60_000 }): Promise<PromqlResult> {
  return evaluatePromql(text, time, memorySource(series), limits);
}

/** Returns the values of an instant query. */
async function valuesOf(series: readonly TimeSeries[], text: string, time?: QueryTime): Promise<string[]> {
  const answer = await ask(series, text, time);
  if (answer.resultType === 'scalar') return [answer.result[1]];
  return answer.resultType === 'vector' ? answer.result.map(({ value }) => value[1]) : [];
}

/** Builds a series from text such as `5:100 20:110`, where each pair is seconds and value. */
function samples(text: string, labels: SeriesLabels = { __name__: 'x' }): TimeSeries {
  const pairs = text.split(' ').map((pair) => pair.split(':').map(Number));
  return {
    labels,
    times: Float64Array.from(pairs, ([seconds = 0]) => seconds * 1000),
    values: Float64Array.from(pairs, ([, value = 0]) => value),
  };
}

test('a PromQL range excludes its left edge, so scrapes every 15 s give 4 samples a minute', async (t) => {
  t.deepEqual(await valuesOf([seriesOf({ __name__: 'x' }, '1 2 3 4 5')], 'count_over_time(x[1m])'), ['4']);
  t.deepEqual(await valuesOf([seriesOf({ __name__: 'x' }, '1')], 'x', { timeMs: 299_999 }), ['1']);
  t.deepEqual(await valuesOf([seriesOf({ __name__: 'x' }, '1')], 'x', { timeMs: 300_000 }), []);
});

for (const [text, want] of [
  ['0:100 15:110 30:120 45:130 60:140', 40],
  ['5:100 20:110 35:120 50:130', 40],
  ['15:100 30:110 45:3 60:8', 24],
  ['40:100 50:101 60:102', 2.5],
  ['40:0 50:1 60:2', 2],
  ['20:2 35:12 50:22', 28.666_666],
  ['50:3', undefined],
] as const)
  test(`increase of ${text} over a minute is ${want ?? 'missing'}`, async (t) => {
    const [value] = await valuesOf([samples(text)], 'increase(x[1m])');
    if (want === undefined) t.is(value, undefined);
    else t.true(Math.abs(Number(value) - want) < 1e-5, value);
  });

test('delta and irate give the expected values, including across a counter reset', async (t) => {
  t.deepEqual(await valuesOf([samples('15:10 30:8 45:9 60:4')], 'delta(x[1m])'), ['-8']);
  t.deepEqual(await valuesOf([samples('50:110 60:3')], 'irate(x[1m])'), ['0.3']);
});

test('an aggregation of rates gives the same result on the fast path as when it is computed per series', async (t) => {
  const of = (name: string, node: string, job: string, text: string): TimeSeries =>
    samples(text, { __name__: name, node, ...(job !== '' && { job }) });
  const all = [
    of('x', 'a', 'web', '15:0 30:10 45:20 60:30'),
    of('x', 'b', 'web', '15:0 30:100 45:5 60:10'),
    of('x', 'c', '', '15:7 30:7 45:7 60:8'),
    of('x', 'd', 'new', '60:1'),
  ];
  for (const operator of ['sum', 'avg'])
    for (const grouping of ['by (job)', 'by (job, node)', 'by ()', 'by (__name__)']) {
      const query = `${operator} ${grouping} (increase(x[1m]))`;
      // Adding 0 forces the per-series evaluation.
      const rows = `${operator} ${grouping} (increase(x[1m]) + 0)`;
      t.deepEqual(await ask(all, query), await ask(all, rows), query);
    }
  const twice = [of('x', 'a', 'web', '15:0 60:1'), of('y', 'a', 'web', '15:0 60:1')];
  await t.throwsAsync(ask(twice, 'sum by (job) (rate({__name__=~"x|y"}[1m]))'), { message: /same labelset/ });
});

test('a stale marker ends a series at once, and ranges skip it', async (t) => {
  const series = [seriesOf({ __name__: 'x' }, '1 2 stale')];
  t.deepEqual(await valuesOf(series, 'x', { timeMs: 29_999 }), ['2']);
  t.deepEqual(await valuesOf(series, 'x', { timeMs: 30_000 }), []);
  t.deepEqual(await valuesOf(series, 'count_over_time(x[5m])'), ['2']);
  t.deepEqual(await valuesOf(series, 'absent(x)'), ['1']);
});

const buckets = (text: string): TimeSeries[] =>
  text.split(' ').map((pair) => {
    const [le = '', count = ''] = pair.split(':');
    return seriesOf({ __name__: 'b', le }, count);
  });

for (const [phi, want] of [
  ['0', '0'],
  ['0.1', '0.05'],
  ['0.5', '0.3'],
  ['0.9', '1'],
  ['0.95', '1'],
  ['1', '1'],
  ['-1', '-Inf'],
  ['2', '+Inf'],
] as const)
  test(`histogram_quantile(${phi}) interpolates to ${want}`, async (t) => {
    const [value = ''] = await valuesOf(buckets('0.1:20 0.5:80 1:90 +Inf:100'), `histogram_quantile(${phi}, b)`);
    t.true(value === want || Math.abs(Number(value) - Number(want)) < 1e-12, value);
  });

test('histogram functions handle a single bucket, a missing +Inf, decreasing counts and duplicate bounds', async (t) => {
  t.deepEqual(await valuesOf(buckets('+Inf:100'), 'histogram_quantile(0.5, b)'), ['NaN']);
  t.deepEqual(await valuesOf(buckets('1:50 2:100'), 'histogram_quantile(0.5, b)'), ['NaN']);
  t.deepEqual(await valuesOf(buckets('1:50 2:40 +Inf:50'), 'histogram_quantile(1, b)'), ['1']);
  t.deepEqual(await valuesOf(buckets('1:20 1.0:30 2:100 +Inf:100'), 'histogram_quantile(0.5, b)'), ['1']);
  t.deepEqual(await valuesOf(buckets('1:50 2:100 +Inf:100'), 'histogram_fraction(0, 1.5, b)'), ['0.75']);
  t.deepEqual((await ask(buckets('1:50 +Inf:100'), 'histogram_quantile(2, b)')).warnings.length, 1);
});

test('stddev of infinite values is NaN', async (t) => {
  t.deepEqual(await valuesOf([seriesOf({ __name__: 'x' }, 'Infinity')], 'stddev(x)'), ['NaN']);
});

test('in PromQL, two left-hand matches for one right-hand element are an error, even if the comparison drops them', async (t) => {
  const series = [
    seriesOf({ __name__: 'x', a: '1', b: '1' }, '1'),
    seriesOf({ __name__: 'x', a: '1', b: '2' }, '2'),
    seriesOf({ __name__: 'y', a: '1' }, '5'),
  ];
  await t.throwsAsync(ask(series, 'x > on (a) y'), { message: /many-to-one matching must be explicit/ });
  t.deepEqual(await valuesOf(series, 'x < on (a) group_left () y'), ['1', '2']);
  await t.throwsAsync(ask(series, 'y * on (a) x'), {
    message: /found duplicate series for the match group \{a="1"\} on the right/,
  });
  t.deepEqual(await valuesOf(series, 'none * on (a) x'), []);
});

test('an info series that changes its node label during a range query is not a duplicate match', async (t) => {
  const series = [
    seriesOf({ __name__: 'info', pod: 'p', node: 'n1' }, '1 1 stale'),
    seriesOf({ __name__: 'info', pod: 'p', node: 'n2' }, '_ _ 1 1'),
    seriesOf({ __name__: 'use', pod: 'p' }, '5 6 7 8'),
  ];
  const answer = await ask(series, 'use * on (pod) group_left (node) info', {
    startMs: 0,
    endMs: 45_000,
    stepMs: 15_000,
  });
  t.deepEqual(answer.result, [
    {
      metric: { node: 'n1', pod: 'p' },
      values: [
        [0, '5'],
        [15, '6'],
      ],
    },
    {
      metric: { node: 'n2', pod: 'p' },
      values: [
        [30, '7'],
        [45, '8'],
      ],
    },
  ]);
});

test('PromQL values are formatted as Go formats them', async (t) => {
  for (const [text, want] of [
    ['1e-7', '1e-07'],
    ['1e21', '1e+21'],
    ['1e20', '100000000000000000000'],
    ['0 * -1', '-0'],
    ['0 / 0', 'NaN'],
    ['-1 / 0', '-Inf'],
    ['0.1 + 0.2', '0.30000000000000004'],
  ] as const)
    t.deepEqual(await valuesOf([], text), [want], text);
});

test('a PromQL result lists the nodes that did not respond', async (t) => {
  const answer = await evaluatePromql('x + y', { timeMs: 0 }, memorySource([], ['n3', 'n2']), limits);
  t.deepEqual(answer, { resultType: 'vector', result: [], warnings: [], missing: ['n2', 'n3'] });
});

for (const [text, message] of [
  ['sum(x', '1:4: parse error: unclosed "("'],
  ['x{a="b', '1:5: parse error: unclosed quoted string'],
  ['x +\n  +', '2:4: parse error: unexpected end of input'],
  ['x y', '1:3: parse error: unexpected "y"'],
  ['', '1:1: parse error: no expression found in input'],
  ['rat(x[5m])', '1:1: parse error: unknown function with name "rat"'],
  ['rate(x)', '1:6: parse error: expected type range vector in call to function "rate", got instant vector'],
  ['sum(histogram_count(x))', /^1:5: parse error: histogram_count\(\) reads native histograms/],
  ['limit_ratio(0.5, x)', /"?limit_ratio"? is an experiment of Prometheus/],
  ['x smoothed', /"smoothed" is an experiment of Prometheus/],
  ['{a=~".*"}', '1:1: parse error: vector selector must contain at least one non-empty matcher'],
  ['x{a=~"("}', /^1:3: parse error: the regular expression "\(" for label a/],
  [`${'('.repeat(2000)}x${')'.repeat(2000)}`, /nested deeper than 500 levels/],
  [`x${' '.repeat(300_000)}`, /more than 200000/],
] as const)
  test(`the parse error for ${JSON.stringify(text.slice(0, 30))} gives its position and cause`, (t) => {
    const error = t.throws(() => parsePromql(text), { instanceOf: PromqlQueryError });
    t.is(error?.errorType, 'bad_data');
    if (typeof message === 'string') t.is(error?.message, message);
    else t.regex(error?.message ?? '', message);
  });

test('a PromQL query fails when it exceeds the limits on samples, series, steps or time, or is cancelled', async (t) => {
  const many = Array.from({ length: 100 }, (_, index) => seriesOf({ __name__: 'x', i: String(index) }, '1 2 3 4 5'));
  const range = { startMs: 0, endMs: 60_000, stepMs: 1000 };
  const failing = async (changes: Partial<typeof limits>, time: QueryTime = range): Promise<string> => {
    const error = await t.throwsAsync(
      evaluatePromql('sum(x + 1) + sum(x + 1)', time, memorySource(many), { ...limits, ...changes }),
      {
        instanceOf: PromqlQueryError,
      },
    );
    return `${error?.errorType}: ${error?.message}`;
  };
  t.regex(await failing({ samplesMax: 3000 }), /^execution: query processing would load too many samples/);
  t.regex(await failing({ seriesMax: 99 }), /^execution: a selector finds 100 series, more than 99/);
  t.regex(await failing({ stepsMax: 50 }), /^bad_data: exceeded maximum resolution of 50 points/);
  t.regex(await failing({}, { ...range, endMs: -1 }), /^bad_data: end timestamp must not be before start time/);
  t.regex(await failing({}, { ...range, stepMs: 0 }), /^bad_data: zero or negative query resolution/);
  t.regex(await failing({ signal: AbortSignal.abort() }), /^canceled/);
  let now = 0;
  const slow = { ...limits.clock, monotonicMs: () => (now += 10) };
  t.regex(await failing({ clock: slow, timeoutMs: 50 }), /^timeout: query timed out/);
});

for (const [text, want] of [
  ['sum(rate(x{a="b"}[5m]))by(c,d)', 'sum by (c, d) (rate(x{a="b"}[5m]))'],
  ['a*on(x)group_left(y)b>bool 1', 'a * on (x) group_left (y) b > bool 1'],
  ['x[1h30m:30s]offset 90s', 'x[1h30m:30s] offset 1m30s'],
  [`x{a='"'} @ end() # why`, 'x{a="\\""} @ end()'],
  ['-(1+2)^3', '-(1 + 2) ^ 3'],
  [
    'sum by (namespace, pod, container) (rate(container_cpu_usage_seconds_total{job="kubelet"}[5m])) / on (namespace) b',
    '  sum by (namespace, pod, container) (rate(container_cpu_usage_seconds_total{job="kubelet"}[5m]))\n/ on (namespace)\n  b',
  ],
] as const)
  test(`formatPromqlQuery formats a query, and leaves the result unchanged: ${want.slice(0, 40)}`, (t) => {
    t.is(formatPromqlQuery(text), want);
    t.is(formatPromqlQuery(want), want);
  });
