/**
 * Tests of OpenTelemetry metrics as protobuf and JSON, over HTTP and gRPC, and of the series that they are converted
 * to.
 */
import { connect } from 'node:http2';
import { gzipSync } from 'node:zlib';
import test, { type ExecutionContext } from 'ava';
import { createOtlpGrpcServer } from '#src/telemetry/otlp/grpc.ts';
import { parseOtlpMetricsJson, parseOtlpMetricsProtobuf } from '#src/telemetry/otlp/metrics.ts';
import { toPrometheusMetricName } from '#src/telemetry/otlp/names.ts';
import { translateOtlpMetrics } from '#src/telemetry/otlp/series.ts';
import type { OtlpSignalHandler } from '#src/telemetry/otlp/server.ts';
import { ProtobufWriter } from '#src/base/protobuf.ts';
import { STALE_MARKER } from '#src/telemetry/series/series.ts';

const POD = { uid: 'u1', namespace: 'shop', name: 'web-1', labels: {}, ips: ['127.0.0.1'], restarts: [] };
const NOW = 1_800_000_000_000;
const NANOS = BigInt(NOW) * 1_000_000n;
const bits = (value: number): bigint => new BigUint64Array(new Float64Array([value]).buffer)[0] ?? 0n;

const pair = (to: ProtobufWriter, field: number, key: string, value: string): ProtobufWriter =>
  to.message(field, (one) => one.text(1, key).message(2, (any) => any.text(1, value)));

/** A request body with a counter, a gauge and a histogram, as exporters write them. */
const BODY = new ProtobufWriter()
  .message(1, (all) =>
    all
      .message(1, (resource) => {
        pair(resource, 1, 'service.name', 'shop');
        pair(resource, 1, 'service.namespace', 'eu');
        pair(resource, 1, 'host.name', 'h1');
      })
      .message(2, (scope) =>
        scope
          .message(2, (metric) =>
            metric
              .text(1, 'http.requests')
              .text(3, '{request}')
              .message(7, (sum) =>
                sum
                  .message(1, (point) => pair(point, 7, 'http.method', 'GET').fixed64(3, NANOS).fixed64(6, 7n))
                  .varint(2, 2)
                  .varint(3, 1),
              ),
          )
          .message(2, (metric) =>
            metric
              .text(1, 'queue.fill')
              .text(3, '1')
              .message(5, (gauge) => gauge.message(1, (point) => point.fixed64(3, NANOS).fixed64(4, bits(0.25)))),
          )
          .message(2, (metric) =>
            metric
              .text(1, 'http.duration')
              .text(3, 'ms')
              .message(9, (histogram) =>
                histogram
                  .message(1, (point) =>
                    point
                      .fixed64(3, NANOS)
                      .fixed64(4, 6n)
                      .fixed64(5, bits(12.5))
                      .bytes(6, new Uint8Array(new BigUint64Array([1n, 2n, 3n]).buffer))
                      .bytes(7, new Uint8Array(new Float64Array([0.5, 10]).buffer)),
                  )
                  .varint(2, 2),
              ),
          ),
      ),
  )
  .done();

const point = { timeUnixNano: String(NANOS) };
const JSON_BODY = {
  resourceMetrics: [
    {
      resource: {
        attributes: Object.entries({ 'service.name': 'shop', 'service.namespace': 'eu', 'host.name': 'h1' }).map(
          ([key, stringValue]) => ({ key, value: { stringValue } }),
        ),
      },
      scopeMetrics: [
        {
          metrics: [
            {
              name: 'http.requests',
              unit: '{request}',
              sum: {
                aggregationTemporality: 2,
                isMonotonic: true,
                dataPoints: [
                  { ...point, asInt: '7', attributes: [{ key: 'http.method', value: { stringValue: 'GET' } }] },
                ],
              },
            },
            { name: 'queue.fill', unit: '1', gauge: { dataPoints: [{ ...point, asDouble: 0.25 }] } },
            {
              name: 'http.duration',
              unit: 'ms',
              histogram: {
                aggregationTemporality: 2,
                dataPoints: [
                  { ...point, count: '6', sum: 12.5, bucketCounts: ['1', '2', '3'], explicitBounds: [0.5, 10] },
                ],
              },
            },
          ],
        },
      ],
    },
  ],
};

for (const [form, metrics] of [
  ['protobuf', () => parseOtlpMetricsProtobuf(BODY)],
  ['JSON', () => parseOtlpMetricsJson(JSON.stringify(JSON_BODY))],
] as const)
  test(`OTLP metrics in ${form} become series with Prometheus names and the labels of their Pod`, (t) => {
    const { series, rejected } = translateOtlpMetrics(metrics(), { pod: POD, nowMs: NOW });
    const own = { job: 'eu/shop', namespace: 'shop', pod: 'web-1' };
    const found = series.map(({ labels, samples }) => [labels, samples[0]?.value]);
    t.deepEqual(found, [
      [{ ...own, __name__: 'http_requests_total', http_method: 'GET' }, 7],
      [{ ...own, __name__: 'queue_fill_ratio' }, 0.25],
      [{ ...own, __name__: 'http_duration_milliseconds_sum' }, 12.5],
      [{ ...own, __name__: 'http_duration_milliseconds_count' }, 6],
      [{ ...own, __name__: 'http_duration_milliseconds_bucket', le: '0.5' }, 1],
      [{ ...own, __name__: 'http_duration_milliseconds_bucket', le: '10' }, 3],
      [{ ...own, __name__: 'http_duration_milliseconds_bucket', le: '+Inf' }, 6],
      [{ ...own, __name__: 'target_info', host_name: 'h1' }, 1],
    ]);
    t.true(series.every(({ samples }) => samples[0]?.timeMs === NOW));
    t.is(rejected.points, 0);
  });

test("an OTLP gap ends a series, delta points are reported as rejected, and attributes cannot override the Pod's labels", (t) => {
  const metrics = (metric: object) =>
    translateOtlpMetrics(
      parseOtlpMetricsJson(JSON.stringify({ resourceMetrics: [{ scopeMetrics: [{ metrics: [metric] }] }] })),
      {
        pod: POD,
        nowMs: NOW,
      },
    );
  const attributes = [{ key: 'namespace', value: { stringValue: 'bank' } }];
  const gap = metrics({ name: 'a', gauge: { dataPoints: [{ flags: 1, attributes }] } });
  t.deepEqual(gap.series[0], {
    labels: { __name__: 'a', namespace: 'shop', pod: 'web-1', exported_namespace: 'bank' },
    samples: [{ timeMs: NOW, value: STALE_MARKER }],
  });
  const { rejected, series } = metrics({ name: 'b', sum: { aggregationTemporality: 1, dataPoints: [{}, {}] } });
  t.deepEqual(series, []);
  t.is(rejected.points, 2);
  t.regex(rejected.message, /^b: .*TEMPORALITY_PREFERENCE=cumulative/);
});

for (const [name, unit, kind, isMonotonic, want] of [
  ['system.io', 'By', 'sum', true, 'system_io_bytes_total'],
  ['a.total', '', 'sum', true, 'a_total'],
  ['cpu.time_seconds', 's', 'gauge', false, 'cpu_time_seconds'],
  ['net', 'By/s', 'gauge', false, 'net_bytes_per_second'],
  ['2xx', '', 'gauge', false, '_2xx'],
  ['active', '{connection}', 'sum', false, 'active'],
] as const)
  test(`the OTLP metric ${name} with the unit '${unit}' is named ${want}`, (t) =>
    t.is(toPrometheusMetricName({ name, unit, kind, isMonotonic }), want));

async function grpc(
  t: ExecutionContext,
  signal: OtlpSignalHandler,
  body: Uint8Array,
  headers: Record<string, string> = {},
) {
  const server = await createOtlpGrpcServer({
    port: 0,
    host: '127.0.0.1',
    podAt: () => Promise.resolve(POD),
    signals: { '/v1/metrics': signal },
  });
  const session = connect(`http://127.0.0.1:${server.port}`);
  t.teardown(() => {
    session.close();
    server.close();
  });
  const frame = Buffer.alloc(5);
  frame[0] = headers['grpc-encoding'] === undefined ? 0 : 1;
  frame.writeUInt32BE(body.length, 1);
  const path = '/opentelemetry.proto.collector.metrics.v1.MetricsService/Export';
  const stream = session.request({ ':method': 'POST', ':path': path, 'content-type': 'application/grpc', ...headers });
  stream.end(Buffer.concat([frame, body]));
  const trailers = new Promise<Record<string, unknown>>((resolve) => stream.once('trailers', resolve));
  const chunks: Buffer[] = [];
  for await (const chunk of stream as AsyncIterable<Buffer>) chunks.push(chunk);
  return { answer: Buffer.concat(chunks), status: (await trailers)['grpc-status'] };
}

test('an OTLP exporter over gRPC gets the right status for valid, malformed, oversized and unstorable requests', async (t) => {
  const signal: OtlpSignalHandler = (body) => {
    const found = parseOtlpMetricsProtobuf(body);
    return () => (found.length === 1 ? undefined : { points: 1, message: 'lost' });
  };
  t.deepEqual(await grpc(t, signal, BODY), { answer: Buffer.alloc(5), status: '0' });
  t.is((await grpc(t, signal, gzipSync(BODY), { 'grpc-encoding': 'gzip' })).status, '0');
  t.regex((await grpc(t, signal, Buffer.alloc(0))).answer.toString(), /lost/);
  t.is((await grpc(t, signal, BODY.subarray(0, -1))).status, '3', 'a request that is wrong is not repeated');
  t.is((await grpc(t, signal, Buffer.alloc(17 * 1024 * 1024))).status, '8', 'one that is too large is told so');
  const busy: OtlpSignalHandler = () => () => Promise.reject(new Error('later'));
  t.is((await grpc(t, busy, BODY)).status, '14', 'one that cannot be kept now is');
});
