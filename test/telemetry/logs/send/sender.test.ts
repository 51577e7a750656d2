/** Tests that log lines reach each receiver once and in order, whatever it responds, and across restarts. */
import { createServer, type RequestListener } from 'node:http';
import { lookup } from 'node:dns';
import { mkdtempSync, rmSync } from 'node:fs';
import { createServer as createSecureServer } from 'node:https';
import type { AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { createServer as createTlsServer } from 'node:tls';
import { gunzipSync } from 'node:zlib';
import test, { type ExecutionContext } from 'ava';
import { createCrypto } from '#src/drivers/crypto/crypto.ts';
import { decodeMsgpack, encodeMsgpack } from '#src/telemetry/logs/forward/msgpack.ts';
import { createFluentdForwardServer } from '#src/telemetry/logs/forward/server.ts';
import type { ReceivedLogEvent } from '#src/telemetry/logs/line.ts';
import { createElasticsearchDestination } from '#src/telemetry/logs/send/elasticsearch.ts';
import { createFluentdDestination } from '#src/telemetry/logs/send/fluentd.ts';
import { createLokiDestination } from '#src/telemetry/logs/send/loki.ts';
import { createOtlpLogDestination } from '#src/telemetry/logs/send/otlp.ts';
import type { LogDestination, LogSendOutcome } from '#src/telemetry/logs/send/outcome.ts';
import { createLogDestinationSender, type LogDestinationSender } from '#src/telemetry/logs/send/sender.ts';
import type { OutgoingLogLine } from '#src/telemetry/logs/send/sent-line.ts';
import { openLogHistory, type LogHistory } from '#src/telemetry/logs/store/history.ts';
import type { LogSource } from '#src/telemetry/logs/store/sources.ts';
import { protobufFields } from '#src/base/protobuf.ts';
import { byHand } from '#test/support/hand-clock.ts';
import { memoryLog } from '#test/support/memory-log.ts';
import { steadyAt } from '#test/support/clock-reading.ts';

const RUN = { namespace: 'shop', pod: 'web-1', podUid: 'u1', container: 'main', attempt: 0 };
const POD = { uid: 'u1', namespace: 'shop', name: 'web-1', labels: { app: 'web', 'app.kubernetes.io/name': 'web' } };
const AT_US = Date.UTC(2026, 0, 1) * 1000;

const lineOf = (number: number): OutgoingLogLine => ({
  atUs: AT_US + number,
  stream: 'stdout',
  text: `line ${number}`,
  number,
  source: 1,
  node: 'n1',
  run: { ...RUN, labels: POD.labels },
});
const LINES = [0, 1, 2].map(lineOf);

/** Starts a receiver that responds with `answer`, and records the bodies that it receives. */
async function receiverOf(t: ExecutionContext, answer: RequestListener): Promise<{ url: string; bodies: Buffer[] }> {
  const bodies: Buffer[] = [];
  const server = createServer((request, response) => {
    void (async () => {
      const parts: Buffer[] = [];
      for await (const part of request as AsyncIterable<Buffer>) parts.push(part);
      bodies.push(gunzipSync(Buffer.concat(parts)));
      answer(request, response);
    })();
  });
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve));
  t.teardown(() => server.close());
  return { url: `http://127.0.0.1:${(server.address() as AddressInfo).port}`, bodies };
}

const targetOf = (url: string) => ({ url, headers: {}, lookup });

test('the Elasticsearch sender retries only the lines that were rejected temporarily', async (t) => {
  const items = [
    { create: { status: 409 } },
    { create: { status: 429, error: { type: 'es_rejected_execution_exception', reason: 'full' } } },
    { create: { status: 400, error: { type: 'mapper_parsing_exception', reason: 'no' } } },
  ];
  const { url, bodies } = await receiverOf(t, (request, response) => {
    t.is(request.url, '/logs/_bulk');
    response.end(JSON.stringify({ errors: true, items }));
  });
  const destination = createElasticsearchDestination(targetOf(url), 'logs');
  const outcome = await destination.send(LINES);
  t.like(outcome, { state: 'again', why: 'es_rejected_execution_exception: full' });
  t.deepEqual(outcome.state === 'again' && outcome.lines, [LINES[1]]);
  const rows = bodies[0]?.toString().split('\n') ?? [];
  t.is(rows.length, 7);
  t.deepEqual(JSON.parse(rows[0] ?? ''), { create: { _id: 'u1-main-0-0' } });
  t.like(JSON.parse(rows[1] ?? ''), {
    '@timestamp': '2026-01-01T00:00:00.000Z',
    message: 'line 0',
    kubernetes: { pod_name: 'web-1', labels: { app: 'web', 'app_kubernetes_io/name': 'web' } },
  });
  items.splice(0, 3, { create: { status: 201 } }, { create: { status: 201 } }, { create: { status: 400 } });
  t.like(await destination.send(LINES), { state: 'done', refused: { count: 1 } });
  // These statuses mean that an operator must create the index or grant write access, so the lines are retried.
  for (const status of [403, 404]) {
    items.splice(0, 3, { create: { status } }, { create: { status: 201 } }, { create: { status: 400 } });
    const waits = await destination.send(LINES);
    t.like(waits, { state: 'again', refused: { count: 1 } }, String(status));
    t.deepEqual(waits.state === 'again' && waits.lines, [LINES[0]]);
  }
});

test('a log receiver with a private certificate is trusted through `ca`, even when it is addressed by IP', async (t) => {
  const crypto = createCrypto();
  const [authority, keys] = await Promise.all([
    crypto.createAuthority({ commonName: 'authority', validityDays: 1 }),
    crypto.generateKeyPair(),
  ]);
  const cert = await crypto.issueCertificate(authority, {
    publicKeyPem: keys.publicKeyPem,
    commonName: 'logs',
    ipAddresses: ['127.0.0.1'],
    usages: ['server'],
    validityDays: 1,
  });
  const identity = { cert, key: keys.privateKeyPem };
  const store = createSecureServer(identity, (request, response) => void request.resume().pipe(response));
  const fluentd = createTlsServer(identity, (socket) => {
    socket.on('error', () => undefined);
    socket.on('data', (part) => {
      const { value } = decodeMsgpack(part as Buffer) as unknown as { value: [unknown, unknown, Map<string, string>] };
      socket.write(encodeMsgpack({ ack: value[2].get('chunk') ?? '' }));
    });
  });
  const [loki, forward] = await Promise.all(
    [store, fluentd].map(async (server) => {
      await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve));
      t.teardown(() => server.close());
      return (server.address() as AddressInfo).port;
    }),
  );
  for (const [ca, state] of [
    [authority.certificatePem, 'done'],
    [undefined, 'again'],
  ] as const) {
    const places = [
      createLokiDestination({ ...targetOf(`https://127.0.0.1:${loki}`), ca }),
      createFluentdDestination({ host: '127.0.0.1', port: forward ?? 0, isSecure: true, tag: 'k', lookup, ca }),
    ];
    for (const place of places) {
      const outcome = await place.send(LINES);
      t.is(outcome.state, state, JSON.stringify(outcome));
      place.close();
    }
  }
});

test("the receiver's HTTP status decides whether log lines are retried, split into smaller batches, or dropped", async (t) => {
  let status = 204;
  const { url, bodies } = await receiverOf(t, (_, response) => {
    response.writeHead(status, { 'retry-after': '7' }).end('why');
  });
  const destination = createLokiDestination(targetOf(url));
  const cases: [number, Partial<LogSendOutcome>][] = [
    [204, { state: 'done' }],
    [429, { state: 'again', why: 'status 429: why', afterMs: 7000 }],
    [503, { state: 'again' }],
    [401, { state: 'again' }],
    [413, { state: 'less' }],
    [400, { state: 'done', refused: { count: 3, why: 'status 400: why' } }],
    // Status 260 means that Loki's operator has blocked these lines.
    [260, { state: 'done', refused: { count: 3, why: 'why' } }],
  ];
  for (const [given, expected] of cases) {
    status = given;
    t.like(await destination.send(LINES), expected, String(given));
  }
  t.deepEqual(JSON.parse(bodies[0]?.toString() ?? ''), {
    streams: [
      {
        stream: { namespace: 'shop', pod: 'web-1', container: 'main', node: 'n1', stream: 'stdout', app: 'web' },
        values: LINES.map(({ atUs, text, number }) => [`${atUs}00${number}`, text]),
      },
    ],
  });
  t.like(await createLokiDestination(targetOf('http://127.0.0.1:1')).send(LINES), { state: 'again' });
});

test('an OTLP log request has one resource per container run, and rejected lines are not retried', async (t) => {
  let answer = Buffer.alloc(0);
  const { url, bodies } = await receiverOf(t, (_, response) => void response.end(answer));
  const destination = createOtlpLogDestination(targetOf(url));
  t.deepEqual(await destination.send(LINES), { state: 'done' });
  const inside = (bytes: Uint8Array, ...path: number[]): Buffer[] =>
    path.reduce<Buffer[]>(
      (all, field) =>
        all.flatMap((one) => [...protobufFields(one)].filter(({ number }) => number === field).map((f) => f.bytes)),
      [Buffer.from(bytes)],
    );
  const [body = Buffer.alloc(0)] = bodies;
  t.deepEqual(inside(body, 1, 2, 2, 5, 1).map(String), ['line 0', 'line 1', 'line 2']);
  t.true(inside(body, 1, 1, 1, 1).map(String).includes('k8s.pod.name'));
  // A partial_success response with one rejected record and its reason.
  answer = Buffer.from([0x0a, 6, 0x08, 1, 0x12, 2, 0x6e, 0x6f]);
  t.deepEqual(await destination.send(LINES), { state: 'done', refused: { count: 1, why: 'no' } });
  // The count 200 needs a two-byte varint, which is not valid text.
  answer = Buffer.from([0x0a, 7, 0x08, 200, 1, 0x12, 2, 0x6e, 0x6f]);
  t.deepEqual(await destination.send(LINES), { state: 'done', refused: { count: 200, why: 'no' } });
});

test('the forward protocol delivers lines with and without a shared key, and rejects a wrong key', async (t) => {
  const taken: ReceivedLogEvent[] = [];
  const server = (sharedKey?: string) =>
    createFluentdForwardServer({
      port: 0,
      host: '127.0.0.1',
      nodeName: 'n1',
      log: memoryLog(),
      isKnown: () => Promise.resolve(true),
      ...(sharedKey === undefined ? {} : { sharedKey }),
      take: (events) => Promise.resolve(void taken.push(...events)),
    });
  const common = { host: '127.0.0.1', isSecure: false, tag: 'kontiki', lookup };
  for (const sharedKey of [undefined, 'sesame']) {
    const { port, close } = await server(sharedKey);
    const destination = createFluentdDestination({
      ...common,
      port,
      ...(sharedKey === undefined ? {} : { sharedKey }),
    });
    t.deepEqual(await destination.send(LINES), { state: 'done' });
    t.deepEqual(await destination.send(LINES.slice(0, 1)), { state: 'done' });
    t.deepEqual(
      taken.map(({ record }) => record['message']),
      ['line 0', 'line 1', 'line 2', 'line 0'],
    );
    t.is(taken[2]?.atMs, (AT_US + 2) / 1000);
    if (sharedKey !== undefined) {
      const stranger = createFluentdDestination({ ...common, port, sharedKey: 'other' });
      t.like(await stranger.send(LINES), { state: 'again', why: 'it refuses the key: shared_key mismatch' });
    }
    close();
    t.like(await destination.send(LINES), { state: 'again' }, 'no connection outlives the server');
    destination.close();
    taken.length = 0;
  }
});

test('the log sender resumes after a restart, waits while the receiver is down, and loses no lines', async (t) => {
  const directory = mkdtempSync(join(tmpdir(), 'kontiki-logs-'));
  t.teardown(() => rmSync(directory, { recursive: true }));
  const hand = byHand();
  const limits = { bytesMax: 1 << 30, ageMsMax: 86_400_000 };
  const opened = (): LogHistory =>
    openLogHistory({ directory, limits, now: () => steadyAt(Date.now()), log: memoryLog() });
  const arrived: string[] = [];
  let isThere = true;
  const destination: LogDestination = {
    async send(lines) {
      if (!isThere) return { state: 'again', lines, why: 'gone' };
      arrived.push(...lines.map(({ text }) => text));
      return { state: 'done' };
    },
    close: () => undefined,
  };
  const begin = (history: LogHistory): LogDestinationSender =>
    createLogDestinationSender({
      name: 'x',
      destination,
      history,
      nodeName: 'n1',
      clock: hand.clock,
      log: memoryLog(),
      isSought: () => true,
      random: () => 1,
    });
  const write = (history: LogHistory, source: LogSource, from: number, count: number): void => {
    const lines = Array.from({ length: count }, (_, at) => ({ ...lineOf(from + at), text: `${from + at}` }));
    history.append(source, lines, `${from + count}`);
    history.flush();
  };
  const wait = async (): Promise<void> => {
    for (let i = 0; i < 20; i += 1) {
      hand.move(1000);
      await new Promise<void>((resolve) => void setImmediate(resolve));
    }
  };

  const first = opened();
  const source = first.sourceOf(RUN, POD);
  write(first, source, 0, 10);
  let sender = begin(first);
  await wait();
  t.deepEqual(arrived, [], 'a new receiver gets what comes from then on');
  write(first, source, 10, 5000);
  await wait();
  isThere = false;
  write(first, source, 5010, 10);
  await wait();
  t.is(sender.waiting(), 10);
  t.deepEqual(sender.state(), {
    what: 'logs',
    receiver: 'x',
    waiting: 10,
    sent: 5000,
    dropped: 0,
    isFailing: true,
  });
  sender.stop();
  first.close();

  const second = opened();
  isThere = true;
  sender = begin(second);
  write(second, second.sourceOf(RUN, POD), 5020, 10);
  await wait();
  t.deepEqual(
    arrived,
    Array.from({ length: 5020 }, (_, at) => String(10 + at)),
  );
  t.is(sender.waiting(), 0);
  t.like(sender.state(), { sent: 20, isFailing: false });
  sender.stop();
  second.close();
});
