/** Tests of the statuses that OTLP exporters get. Exporters retry a request after a 503, but not after a 400 or 413. */
import { gzipSync } from 'node:zlib';
import test from 'ava';
import { createOtlpServer } from '#src/telemetry/otlp/server.ts';
import { parseOtlpLogsJson } from '#src/telemetry/otlp/records.ts';

const POD = { uid: 'u1', namespace: 'shop', name: 'web-1', labels: {}, ips: ['127.0.0.1'], restarts: [] };
const LARGE = Buffer.alloc(40 * 1024 * 1024);

function nested(depth: number): string {
  const value = '{"arrayValue":{"values":['.repeat(depth) + ']}}'.repeat(depth);
  return `{"resourceLogs":[{"scopeLogs":[{"logRecords":[{"body":${value}}]}]}]}`;
}

for (const [title, body, encoding, want] of [
  ['records', '{"resourceLogs":[{"scopeLogs":[{"logRecords":[{"body":null}]}]}]}', 'identity', 200],
  ['a body that is too large', LARGE, 'identity', 413],
  ['a body that is too large when it is unpacked', gzipSync(LARGE), 'gzip', 413],
  ['a body that is not compressed as it says', '{}', 'gzip', 400],
  ['no JSON', 'nonsense', 'identity', 400],
  ['deeply nested values', nested(1000), 'identity', 400],
] as const)
  test(`an OTLP exporter that sends ${title} gets status ${want}`, async (t) => {
    const server = await createOtlpServer({
      port: 0,
      host: '127.0.0.1',
      podAt: () => Promise.resolve(POD),
      signals: { '/v1/logs': (sent) => (parseOtlpLogsJson(sent.toString()), () => undefined) },
    });
    t.teardown(() => server.close());
    const headers = { 'content-type': 'application/json', 'content-encoding': encoding };
    const answer = await fetch(`http://127.0.0.1:${server.port}/v1/logs`, { method: 'POST', headers, body });
    t.is(answer.status, want);
  });
