import test from 'ava';
import { normalizeNumericLabels, parseExposition, parseExpositionLabels } from '#src/telemetry/scrape/exposition.ts';

type Row = [string, number, number | undefined];

function read(text: string, isOpenMetrics = false): Row[] {
  const rows: Row[] = [];
  parseExposition(text, isOpenMetrics, { sample: (series, value, timeMs) => void rows.push([series, value, timeMs]) });
  return rows;
}

test('the Prometheus text format is parsed with comments, escaped label values, timestamps and special values', (t) => {
  const page = [
    '# HELP http_requests_total The requests.',
    '# TYPE http_requests_total counter',
    'http_requests_total{method="post",code="200"} 1027 1395066363000',
    String.raw`msdos_file_access_time_seconds{path="C:\\DIR\\{x}\"",error="no \"file\"\n"} 1.458255915e9`,
    'metric_without_timestamp_and_labels 12.47',
    'something_weird{problem="division by zero"} +Inf -3982045',
    '  blanks  {  a = "b" , }   NaN  ',
    '',
    'last -1e-07',
  ].join('\n');
  t.deepEqual(read(page), [
    ['http_requests_total{method="post",code="200"}', 1027, 1_395_066_363_000],
    [String.raw`msdos_file_access_time_seconds{path="C:\\DIR\\{x}\"",error="no \"file\"\n"}`, 1_458_255_915, undefined],
    ['metric_without_timestamp_and_labels', 12.47, undefined],
    ['something_weird{problem="division by zero"}', Infinity, -3_982_045],
    ['blanks  {  a = "b" , }', Number.NaN, undefined],
    ['last', -1e-7, undefined],
  ]);
  t.deepEqual(read('a 1\r\n\r\nb{c="d"} 2\r\n'), [
    ['a', 1, undefined],
    ['b{c="d"}', 2, undefined],
  ]);
});

test('OpenMetrics parsing skips exemplars, reads timestamps as seconds, and requires the EOF marker', (t) => {
  const page = 'a_bucket{le="0.1",x="}"} 8 1.5 # {trace_id="K}x"} 0.054 1.1\nb_total 17 # {} 1\n# EOF\nno page';
  t.deepEqual(read(page, true), [
    ['a_bucket{le="0.1",x="}"}', 8, 1500],
    ['b_total', 17, undefined],
  ]);
  t.throws(() => read('a 1\n', true), { message: /without '# EOF'/ });
});

test('labelsOf parses escapes, blanks and quoted names in a series', (t) => {
  t.deepEqual(parseExpositionLabels(String.raw`x{path="C:\\D\"{,}",e="a\nb",}`), {
    __name__: 'x',
    path: 'C:\\D"{,}',
    e: 'a\nb',
  });
  t.deepEqual(parseExpositionLabels('blanks  {  a = "b" , }'), { __name__: 'blanks', a: 'b' });
  t.deepEqual(parseExpositionLabels('{"my.metric","a.b"="c"}'), { __name__: 'my.metric', 'a.b': 'c' });
  t.deepEqual(parseExpositionLabels('x{}'), { __name__: 'x' });
});

for (const [page, want] of [
  ['ok 1\na{b="c"} one', /line 2: 'one' is no value for a\{b="c"\}/],
  ['a', /'' is no value/],
  ['a 1 x', /'x' is no time/],
  ['<html>404</html>', /is no value/],
] as const)
  test(`the malformed metrics page ${page} is rejected`, (t) => {
    t.throws(() => read(page), { message: want });
  });

for (const series of ['a{b}', 'a{b="c}', 'a{b=c}', 'a{b="c" d="e"}', 'a{b="1",b="2"}', '{a="b"}'])
  test(`labelsOf rejects the malformed series ${series}`, (t) => {
    t.throws(() => parseExpositionLabels(series), { name: 'Error' });
  });

test('histogram and summary bounds are normalized as Prometheus 3 does', (t) => {
  const types: string[] = [];
  const told: [string, object][] = [];
  const page = '# TYPE h histogram\nh_bucket{le="1"} 1\n# TYPE "a.b" gauge\n{"a.b",le="1"} 1\n';
  parseExposition(page, false, {
    sample: (_series, _value, _time, type) => void types.push(type),
    metadata: (name, change) => void told.push([name, change]),
  });
  t.deepEqual(types, ['histogram', 'gauge']);
  t.deepEqual(told[1], ['a.b', { type: 'gauge' }]);
  const bounds = {
    '1': '1.0',
    '0': '0.0',
    '0.25': '0.25',
    '1e6': '1e+06',
    '100000': '100000.0',
    '1234567': '1.234567e+06',
  };
  for (const [given, want] of Object.entries({ ...bounds, '0.00001': '1e-05', '+Inf': '+Inf', x: 'x' })) {
    t.is(normalizeNumericLabels({ le: given }, 'histogram')['le'], want);
    t.is(normalizeNumericLabels({ quantile: given }, 'summary')['quantile'], want);
    t.is(normalizeNumericLabels({ le: given }, 'gauge')['le'], given);
  }
});
