/** Tests of what the proxy records for each request: a machine-readable access log line, and counters. */
import test from 'ava';
import { formatAccessLogLine, formatPassthroughLogLine } from '#src/network/ingress/process/access-log.ts';
import { headerField } from '#src/network/ingress/process/downstream.ts';
import type { AccessLogEntry } from '#src/network/ingress/process/handler.ts';
import { createIngressMetrics } from '#src/network/ingress/process/request-metrics.ts';
import { poolOf, routeOf } from '#test/support/ingress-proxy.ts';
import type { IngressRoute } from '#src/network/ingress/route.ts';

const TRACE = '4bf92f3577b34da6a3ce929d0e0e4736';
const noteOf = (fields: Record<string, string>, more: Partial<AccessLogEntry> = {}): AccessLogEntry => ({
  request: {
    method: 'GET',
    target: '/a?b="c',
    host: 'x.example',
    authority: 'x.example',
    length: 0,
    fields: Object.entries(fields).map(([name, value]) => headerField(name, value)),
  },
  address: '192.0.2.1',
  route: routeOf('/', 'pods'),
  id: 'f00',
  memo: {},
  durationMs: 1234.4,
  status: 200,
  pool: 'web:80',
  endpoint: '10.0.0.1:80',
  bytesIn: 0,
  bytesOut: 5,
  ...more,
});

const AT = Date.UTC(2026, 0, 2, 3, 4, 5, 67);
const LINES: [title: string, note: AccessLogEntry, want: string][] = [
  [
    'a plain request',
    noteOf({ 'User-Agent': 'curl', Referer: 'http://a/"' }),
    '192.0.2.1 - - [02/Jan/2026:03:04:05 +0000] "GET /a?b=_c HTTP/1.1" 200 5 "http://a/_" "curl" x.example 1.234 default/web 10.0.0.1:80 f00 -\n',
  ],
  [
    'an OpenTelemetry trace id and an error',
    noteOf({ traceparent: `00-${TRACE}-00f067aa0ba902b7-01` }, { route: undefined, endpoint: '', why: 'a "b"' }),
    `192.0.2.1 - - [02/Jan/2026:03:04:05 +0000] "GET /a?b=_c HTTP/1.1" 200 5 "-" "-" x.example 1.234 - - f00 ${TRACE} "a _b_"\n`,
  ],
];
for (const [title, note, want] of LINES)
  test(`access log line: ${title}`, (t) => t.is(formatAccessLogLine(note, AT), want));

test('a TLS passthrough connection is logged as a CONNECT line', (t) => {
  const outcome = { status: 200, pool: 'web:443', endpoint: '10.0.0.1:443', bytesIn: 9, bytesOut: 5 };
  const connection = { address: '192.0.2.1', serverName: 'x.example', port: 443, durationMs: 60_001 };
  t.is(
    formatPassthroughLogLine({ ...outcome, ...connection, route: routeOf('/', 'pods') }, AT),
    '192.0.2.1 - - [02/Jan/2026:03:04:05 +0000] "CONNECT x.example:443 TLS" 200 5 "-" "-" x.example 60.001 default/web 10.0.0.1:443 - -\n',
  );
});

for (const [name, value] of [
  ['b3', `${TRACE}-00f067aa0ba902b7-1`],
  ['X-B3-TraceId', TRACE],
  ['traceparent', 'nonsense'],
] as const)
  test(`the access log line takes a valid trace id from the header ${name}: ${value}`, (t) => {
    t.is(
      formatAccessLogLine(noteOf({ [name]: value }), AT)
        .trim()
        .split(' ')
        .at(-1),
      value === 'nonsense' ? '-' : TRACE,
    );
  });

test("the proxy's counters use the metric names and labels of ingress-nginx", (t) => {
  const tallies = createIngressMetrics();
  const route = routeOf('/', 'pods');
  const request = { route, pool: 'web:80', bytesOut: 5 };
  tallies.count({ ...request, method: 'GET', status: 200, durationMs: 7 });
  tallies.count({ ...request, method: 'GET', status: 200, durationMs: 20_000 });
  tallies.count({ ...request, method: 'BREW', status: 404, durationMs: 5 });
  tallies.count({ route: undefined, pool: '', method: 'GET', status: 404, bytesOut: 0, durationMs: 0 });
  const lines = tallies.text(3).split('\n');
  const place = 'namespace="default",ingress="web",service="web"';
  for (const line of [
    `requests{${place},method="GET",status="200"} 2`,
    `requests{${place},method="other",status="404"} 1`,
    'requests{namespace="",ingress="",service="",method="GET",status="404"} 1',
    `request_duration_seconds_bucket{${place},le="0.005"} 1`,
    `request_duration_seconds_bucket{${place},le="10"} 2`,
    `request_duration_seconds_bucket{${place},le="+Inf"} 3`,
    `request_duration_seconds_count{${place}} 3`,
    `bytes_sent_sum{${place}} 15`,
    'nginx_process_connections{state="active"} 3',
  ])
    t.true(lines.includes(`nginx_ingress_controller_${line}`), line);
});

test('after more than 1,000 Ingresses were created and deleted, a new one gets its own counters and the old ones are dropped', (t) => {
  const tallies = createIngressMetrics();
  const pools = new Map([['pods', poolOf([], { name: 'web:80' })]]);
  const named = (name: string): IngressRoute =>
    routeOf('/', 'pods', { from: { kind: 'Ingress', namespace: 'shop', name } });
  const visit = (route: IngressRoute): void =>
    tallies.count({ route, pool: 'web:80', method: 'GET', status: 200, bytesOut: 0, durationMs: 1 });
  const stays = named('stays');
  for (let index = 0; index <= 1100; index += 1) {
    const preview = named(`preview-${index}`);
    tallies.use({ routes: new Map(Object.entries({ stays, preview })), pools });
    for (const route of [stays, preview]) visit(route);
    tallies.prune();
  }
  // A request may finish after its Ingress was deleted.
  visit(named('preview-7'));
  t.deepEqual(tallies.text(0).match(/(?<=requests\{namespace="shop",).*/g), [
    'ingress="stays",service="web",method="GET",status="200"} 1101',
    'ingress="preview-1100",service="web",method="GET",status="200"} 1',
  ]);
});

test('a new Ingress takes the place of deleted ones from its first request, before they are pruned', (t) => {
  const tallies = createIngressMetrics();
  const routeNamed = (name: string): IngressRoute => {
    const route = routeOf('/', 'pods');
    return { ...route, from: { ...route.from, name } };
  };
  const request = { pool: '', method: 'GET', status: 503, bytesOut: 0, durationMs: 1 };
  for (let at = 0; at < 1000; at += 1) tallies.count({ ...request, route: routeNamed(`preview-${at}`) });
  const route = routeNamed('shop');
  tallies.use({ routes: new Map([['shop', route]]), pools: new Map() });
  tallies.count({ ...request, route });
  t.deepEqual(new Set(tallies.text(0).match(/ingress="[^"]*"/g)), new Set(['ingress="shop"']));
});
