/** Tests of remote write, with an in-process receiver that parses requests with its own protobuf reader. */
import { mkdtempSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test, { type ExecutionContext } from 'ava';
import snappy from 'snappyjs';
import { openRemoteWriteQueue } from '#src/telemetry/remote-write/queue.ts';
import { createRemoteWriter } from '#src/telemetry/remote-write/remote-write.ts';
import { STALE_MARKER, STALE_NAN_BITS } from '#src/telemetry/series/series.ts';
import { byHand } from '#test/support/hand-clock.ts';
import { memoryLog } from '#test/support/memory-log.ts';

/** Yields the number and content of each field of a protobuf message. */
function* fields(bytes: Buffer): Generator<[number, Buffer | number]> {
  let at = 0;
  const varint = (): number => {
    let value = 0;
    let factor = 1;
    for (;;) {
      const byte = bytes[at++] ?? 0;
      value += (byte % 128) * factor;
      factor *= 128;
      if (byte < 128) return value;
    }
  };
  while (at < bytes.length) {
    const tag = varint();
    if (tag % 8 === 0) yield [tag >> 3, varint()];
    else {
      const length = tag % 8 === 1 ? 8 : varint();
      yield [tag >> 3, bytes.subarray(at, at + length)];
      at += length;
    }
  }
}

type Row = [string, number, number | 'stale'];
function rowsOf(request: Buffer): Row[] {
  return [...fields(Buffer.from(snappy.uncompress(request)))].map(([, series]) => {
    const labels: string[] = [];
    let timeMs: number = 0;
    let value: number | 'stale' = 0;
    for (const [field, content] of fields(series as Buffer)) {
      const parts = [...fields(content as Buffer)];
      if (field === 1) labels.push(parts.map(([, text]) => String(text)).join('='));
      else
        for (const [part, one] of parts) {
          if (part === 2) timeMs = one as number;
          else value = (one as Buffer).readBigUInt64LE() === STALE_NAN_BITS ? 'stale' : (one as Buffer).readDoubleLE();
        }
    }
    return [labels.join(), timeMs, value];
  });
}

function folder(t: ExecutionContext): string {
  const directory = mkdtempSync(join(tmpdir(), 'kontiki-write-'));
  t.teardown(() => rmSync(directory, { recursive: true, force: true }));
  return directory;
}

async function store(t: ExecutionContext) {
  const got: Row[][] = [];
  const state = { status: 204 };
  let wake = (): void => undefined;
  const server = createServer((request, response) => {
    const chunks: Buffer[] = [];
    request.on('data', (chunk: Buffer) => chunks.push(chunk));
    request.on('end', () => {
      t.is(request.headers['content-encoding'], 'snappy');
      got.push(rowsOf(Buffer.concat(chunks)));
      response.writeHead(state.status);
      response.end(() => setImmediate(wake));
    });
  });
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve));
  t.teardown(() => {
    server.closeAllConnections();
    server.close();
  });
  const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}/api/v1/write`;
  const until = async (count: number): Promise<void> => {
    while (got.length < count) await new Promise<void>((resolve) => (wake = resolve));
  };
  return { got, state, url, until };
}

test('remote write sends samples with sorted labels, and queues undelivered samples across a restart', async (t) => {
  const { got, state, url, until } = await store(t);
  const directory = folder(t);
  const hand = byHand();
  const start = () => {
    const writer = createRemoteWriter({ directory, clock: hand.clock, log: memoryLog() });
    writer.use([{ url, keep: 'a.*' }], { cluster: 'shop' });
    return writer;
  };
  const writer = start();
  const sample = { labels: { __name__: 'ab', job: 'x' }, value: 1.5 };
  writer.take(1_700_000_000_123, [sample, { labels: { __name__: 'b' }, value: 1 }]);
  sample.value = STALE_MARKER;
  writer.take(1_700_000_001_000, [sample]);
  hand.move(5000);
  await until(1);
  t.deepEqual(got[0], [
    ['__name__=ab,cluster=shop,job=x', 1_700_000_000_123, 1.5],
    ['__name__=ab,cluster=shop,job=x', 1_700_000_001_000, 'stale'],
  ]);
  state.status = 503;
  sample.value = 7;
  writer.take(2000, [sample]);
  hand.move(5000);
  await until(2);
  const isFailing = (): boolean => writer.states()[0]?.isFailing === true;
  while (!isFailing()) await new Promise((resolve) => setImmediate(resolve));
  t.deepEqual(writer.states(), [
    { what: 'samples', receiver: new URL(url).host, waiting: 1, sent: 2, dropped: 0, isFailing: true },
  ]);
  writer.stop();
  state.status = 204;
  const next = start();
  t.teardown(() => next.stop());
  t.like(next.states()[0], { waiting: 1 }, 'the number of samples outlives a restart');
  await until(3);
  t.deepEqual(got[2], got[1]);
  t.is(got[2]?.[0]?.[2], 7);
});

test('queued remote write samples are kept when the settings change', async (t) => {
  const { url } = await store(t);
  const directory = folder(t);
  const writer = createRemoteWriter({ directory, clock: byHand().clock, log: memoryLog() });
  const take = (value: number): void => writer.take(1000, [{ labels: { __name__: 'a' }, value }]);
  writer.use([{ url }], { cluster: 'old' });
  take(1);
  writer.use([{ url }], { cluster: 'new' });
  take(2);
  writer.stop();
  const [queue = ''] = readdirSync(directory);
  t.is(openRemoteWriteQueue(join(directory, queue), { bytesMax: 1 << 20 }).length, 2);
});

test('remote write requests queued by an earlier release are sent first', (t) => {
  const directory = folder(t);
  writeFileSync(join(directory, '000000000007.snappy'), 'old');
  const queue = openRemoteWriteQueue(directory, { bytesMax: 100 });
  queue.add(Buffer.from('new'), 5);
  t.like(queue, { length: 2, samples: 5 });
  const first = queue.first();
  t.deepEqual([String(first?.bytes), first?.samples], ['old', 0]);
  queue.remove(first?.name ?? '');
  t.like(openRemoteWriteQueue(directory, { bytesMax: 100 }).first(), { name: '000000000008-5.snappy', samples: 5 });
});

test('a full remote write queue drops its oldest requests', (t) => {
  const directory = folder(t);
  const queue = openRemoteWriteQueue(directory, { bytesMax: 10 });
  const bytes = (value: number): Uint8Array => new Uint8Array(4).fill(value);
  t.deepEqual(
    [1, 2, 3, 4].map((value) => queue.add(bytes(value))),
    [0, 0, 1, 1],
  );
  t.is(queue.first()?.bytes[0], 3);
  const again = openRemoteWriteQueue(directory, { bytesMax: 10 });
  t.is(again.length, 2);
  t.is(again.first()?.bytes[0], 3);
  again.remove(again.first()!.name);
  again.add(bytes(5));
  t.is(again.first()?.bytes[0], 4);
});
