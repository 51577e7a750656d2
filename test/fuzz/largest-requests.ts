/**
 * Decodes the requests that take the most memory for their size, each as large as telemetry accepts, and prints how each
 * ended. largest-requests.long.test.ts runs it with the heap of the telemetry process.
 */
import { errorMessageOf } from '#src/base/errors.ts';
import { ProtobufWriter } from '#src/base/protobuf.ts';
import { decodeMsgpack } from '#src/telemetry/logs/forward/msgpack.ts';
import { parseFluentdForwardMessage } from '#src/telemetry/logs/forward/server.ts';
import { parseOtlpMetricsJson, parseOtlpMetricsProtobuf } from '#src/telemetry/otlp/metrics.ts';
import { parseOtlpLogsJson, parseOtlpLogsProtobuf } from '#src/telemetry/otlp/records.ts';
import { translateOtlpMetrics } from '#src/telemetry/otlp/series.ts';
import { OTLP_BODY_BYTES_MAX } from '#src/telemetry/otlp/server.ts';
import { decodeRemoteWriteRequest } from '#src/telemetry/remote-write/read-request.ts';
import { parseOtlpSpansJson } from '#src/telemetry/traces/spans.ts';

const BYTES = OTLP_BODY_BYTES_MAX - 1024;
const filled = (hex: string): Buffer => Buffer.alloc(BYTES, hex, 'hex');
/** Puts the content into nested fields, the outermost first. */
const within = (fields: number[], content: Uint8Array): Uint8Array =>
  fields.reduceRight((inner, field) => new ProtobufWriter().bytes(field, inner).done(), content);
const attributes = (count: number): object[] =>
  Array.from({ length: count }, (_, at) => ({ key: `k${at}`, value: { stringValue: 'v' } }));
const span = (count: number): object => ({
  traceId: 'ab'.repeat(16),
  spanId: 'cd'.repeat(8),
  attributes: attributes(count),
});
const spans = (resource: number, count: number, each: number): string =>
  JSON.stringify({
    resourceSpans: [
      {
        resource: { attributes: attributes(resource) },
        scopeSpans: [{ spans: Array<object>(count).fill(span(each)) }],
      },
    ],
  });
const histogram = { dataPoints: [{ attributes: attributes(5000), explicitBounds: Array<number>(5000).fill(1) }] };

const REQUESTS: Record<string, () => unknown> = {
  'an ordinary batch of 8,192 spans': () => parseOtlpSpansJson(spans(20, 8192, 15)),
  'empty log records': () => parseOtlpLogsProtobuf(within([1, 2], filled('1200'))),
  'a list of empty lists': () => parseOtlpLogsProtobuf(within([1, 2, 2, 5, 5], filled('0a022a00'))),
  'empty log records in JSON': () => parseOtlpLogsJson(`{"resourceLogs":[${'{},'.repeat(BYTES / 3)}{}]}`),
  'empty quantiles': () => parseOtlpMetricsProtobuf(within([1, 2, 2, 11, 1], filled('3200').subarray(0, BYTES / 4))),
  'many attributes on many buckets': () =>
    translateOtlpMetrics(
      parseOtlpMetricsJson(
        JSON.stringify({ resourceMetrics: [{ scopeMetrics: [{ metrics: [{ name: 'h', histogram }] }] }] }),
      ),
      { pod: { namespace: 'shop', name: 'web' }, nowMs: 0 },
    ),
  'many attributes on the resource of many spans': () => parseOtlpSpansJson(spans(5000, 50_000, 0)),
  'empty series': () => decodeRemoteWriteRequest(filled('0a00')),
  'empty Fluentd records': () => decodeMsgpack(Buffer.concat([Buffer.from('dd00fffc00', 'hex'), filled('80')])),
  'packed empty Fluentd events': () => parseFluentdForwardMessage([Buffer.from('tag'), filled('a0')]),
  'a map as a key of a map as a key': () =>
    decodeMsgpack(Buffer.from(`${'81'.repeat(45)}a122${'01'.repeat(45)}`, 'hex')),
};

for (const [name, decode] of Object.entries(REQUESTS))
  try {
    decode();
    console.log(`${name}: accepted`);
  } catch (error) {
    console.log(`${name}: ${errorMessageOf(error)}`);
  }
