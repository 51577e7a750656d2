import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { gunzipSync } from 'node:zlib';
import test from 'ava';
import type { TraceSpan } from '#src/telemetry/traces/span.ts';
import { openSpanStore } from '#src/telemetry/traces/store.ts';
import { steadyAt } from '#test/support/clock-reading.ts';

test('a batch of spans that cannot be stored does not block later batches', (t) => {
  const directory = mkdtempSync(join(tmpdir(), 'kontiki-spans-'));
  const spans = openSpanStore(join(directory, 'spans.db'), { bytesMax: 1 << 30, now: () => steadyAt(1) });
  t.teardown(() => {
    spans.close();
    rmSync(directory, { recursive: true });
  });
  const span = (id: string, attributes = {}): TraceSpan => ({
    traceId: 'a'.repeat(32),
    spanId: id.repeat(16),
    parentId: '',
    name: 'get',
    service: 'web',
    beganUs: 1,
    endedUs: 2,
    isError: false,
    message: '',
    attributes,
  });
  const deep: unknown = JSON.parse('['.repeat(100_000) + ']'.repeat(100_000));
  const pod = { namespace: 'shop', pod: 'web-1' };
  t.throws(() => spans.add([span('1'), span('2', { deep })], pod), { instanceOf: RangeError });
  spans.add([span('3')], pod);
  t.deepEqual(
    spans.find({ traceId: 'a'.repeat(32) }).map(({ spanId }) => spanId),
    ['3'.repeat(16)],
  );
});

test('a span database in format 1 is read completely', (t) => {
  const directory = mkdtempSync(join(tmpdir(), 'kontiki-spans-'));
  t.teardown(() => rmSync(directory, { recursive: true }));
  const path = join(directory, 'spans.db');
  writeFileSync(path, gunzipSync(readFileSync(new URL('../fixtures/traces/format-1.db.gz', import.meta.url))));
  const beganMs = Date.UTC(2026, 11, 21, 9);
  const spans = openSpanStore(path, { bytesMax: 1 << 30, now: () => steadyAt(beganMs) });
  t.teardown(() => spans.close());
  const traceId = '0af7651916cd43dd8448eb211c80319c';
  const found = spans.find({ traceId });
  t.deepEqual(
    found.map(({ namespace, pod, service, name, parentId }) => [namespace, pod, service, name, parentId]),
    [
      ['default', 'shop-1', 'shop', 'GET /order', ''],
      ['default', 'shop-1', 'shop', 'SELECT', 'b7ad6b7169203331'],
      ['data', 'db-0', 'db', 'scan', '00f067aa0ba902b7'],
    ],
  );
  t.like(found[1], {
    traceId,
    spanId: '00f067aa0ba902b7',
    isError: true,
    message: 'timeout',
    beganUs: beganMs * 1000 + 20_000,
    endedUs: beganMs * 1000 + 40_000,
    attributes: { 'service.name': 'shop', 'db.system': 'postgresql', tags: ['a', 'ü'] },
  });
  t.is(spans.find({ traceId, namespaces: ['data'] }).length, 1);
  spans.add([{ ...found[0]!, spanId: '1'.repeat(16) }], { namespace: 'default', pod: 'shop-1' });
  spans.tidy();
  t.is(spans.find({ traceId }).length, 4);
});

test('when the span store exceeds its size limit, the oldest spans of the largest namespace are deleted', (t) => {
  const directory = mkdtempSync(join(tmpdir(), 'kontiki-spans-'));
  let nowMs = 1;
  const spans = openSpanStore(join(directory, 'spans.db'), { bytesMax: 200_000, now: () => steadyAt(nowMs) });
  t.teardown(() => {
    spans.close();
    rmSync(directory, { recursive: true });
  });
  const add = (namespace: string, traceId: string): void => {
    nowMs += 1;
    spans.add([{ traceId, spanId: 's', name: 'x'.repeat(500) } as TraceSpan], { namespace, pod: 'web' });
  };
  add('quiet', 'quiet');
  for (let index = 0; index < 1000; index += 1) add('loud', `loud-${index}`);
  spans.tidy();
  const kept = ['quiet', 'loud-0', 'loud-500', 'loud-999'].filter((traceId) => spans.find({ traceId }).length > 0);
  t.deepEqual(kept, ['quiet', 'loud-999']);
});
