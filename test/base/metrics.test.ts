import test from 'ava';
import { createMetrics } from '#src/base/metrics.ts';

test('metrics.sampleSnapshot() matches the text format, keeps each series at its index, and returns names only for new series', (t) => {
  const metrics = createMetrics();
  const requests = metrics.counter('requests_total', 'All requests', ['code']);
  const seconds = metrics.histogram('seconds', 'How long', ['verb'], [0.1, 1]);
  requests.add({ code: '200' }, 3);
  for (const value of [0.05, 0.5, 5]) seconds.observe({ verb: 'get' }, value);
  const lines = (): string[] =>
    metrics
      .text()
      .split('\n')
      .filter((line) => line !== '' && !line.startsWith('#'));
  const first = metrics.sampleSnapshot(0);
  t.deepEqual(first.names.map((name, at) => `${name} ${first.values[at]}`).toSorted(), lines().toSorted());
  t.deepEqual(first.families, [
    { name: 'requests_total', help: 'All requests', type: 'counter' },
    { name: 'seconds', help: 'How long', type: 'histogram' },
  ]);
  requests.add({ code: '500' });
  requests.add({ code: '200' });
  const next = metrics.sampleSnapshot(first.values.length);
  t.deepEqual(next.names, ['requests_total{code="500"}']);
  t.deepEqual([...next.values], [4, 1, 2, 3, 5.55, 3, 1]);
});

test('metrics counted in another process are merged exactly once, and its gauges can decrease', (t) => {
  const here = createMetrics();
  const there = createMetrics();
  const shapes = [here, there].map((metrics) => ({
    requests: metrics.counter('requests_total', 'All requests', ['code']),
    open: metrics.gauge('open', 'Open ones'),
    seconds: metrics.histogram('seconds', 'How long', ['verb'], [0.1, 1]),
  }));
  for (const { requests, open, seconds } of shapes) {
    requests.add({ code: '200' }, 2);
    open.add({}, 3);
    for (const value of [0.05, 5]) seconds.observe({ verb: 'get' }, value);
  }
  here.add(there.seriesDeltas());
  t.deepEqual(there.seriesDeltas(), []);
  shapes[1]!.open.add({}, -2);
  shapes[1]!.requests.add({ code: '500' });
  here.add(there.seriesDeltas());
  const values = here
    .text()
    .split('\n')
    .filter((line) => line !== '' && !line.startsWith('#'));
  t.deepEqual(values, [
    'open 4',
    'requests_total{code="200"} 4',
    'requests_total{code="500"} 1',
    'seconds_bucket{verb="get",le="0.1"} 2',
    'seconds_bucket{verb="get",le="1"} 2',
    'seconds_bucket{verb="get",le="+Inf"} 4',
    'seconds_sum{verb="get"} 10.1',
    'seconds_count{verb="get"} 4',
  ]);
});

test('removed metric series no longer count against seriesMax, and figures() then returns all names again', (t) => {
  const metrics = createMetrics({ seriesMax: 2 });
  const probes = metrics.counter('probes_total', 'Probes', ['pod']);
  for (const pod of ['gone', 'stays']) probes.add({ pod });
  const before = metrics.sampleSnapshot(0);
  probes.remove(({ pod }) => pod === 'gone');
  probes.add({ pod: 'new' }, 5);
  const after = metrics.sampleSnapshot(before.first + before.values.length);
  t.not(after.first, before.first);
  t.deepEqual(after.names, ['probes_total{pod="stays"}', 'probes_total{pod="new"}']);
  t.deepEqual([...after.values], [1, 5]);
  t.deepEqual(metrics.sampleSnapshot(after.first + after.values.length).names, []);
});
