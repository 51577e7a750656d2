/**
 * Tests that an exporter can send to its node's telemetry process, and that its records are found alongside Pod log
 * lines.
 */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test from 'ava';
import type { LogResponse } from '#src/telemetry/log-requests.ts';
import type { MessageFromTelemetry } from '#src/telemetry/messages.ts';
import { createLogSubsystem } from '#src/telemetry/logs/logs.ts';
import { createTelemetryProcess, type TelemetryProcess } from '#src/telemetry/process/process.ts';
import { createTraceSubsystem } from '#src/telemetry/traces/traces.ts';
import { freePort } from '#test/support/free-port.ts';
import { byHand } from '#test/support/hand-clock.ts';

const POD = {
  uid: 'u1',
  namespace: 'shop',
  name: 'web-1',
  labels: {},
  ips: ['127.0.0.1'],
  restarts: [],
  leaveOut: 'sesame',
};
const TRACE = '0af7651916cd43dd8448eb211c80319c';

test('OTLP log records are found by a log search, except for lines that are configured to be left out', async (t) => {
  const directory = mkdtempSync(join(tmpdir(), 'kontiki-otlp-'));
  const hand = byHand();
  const port = await freePort();
  const listening = Promise.withResolvers<void>();
  const ended = Promise.withResolvers<void>();
  const answers = new Map<number, PromiseWithResolvers<unknown>>();
  /** The fake node's responses to its telemetry process. */
  const known: Record<string, unknown> = {
    'logs.settings': { text: `receive: { otlp: { port: ${port}, grpcPort: ${await freePort()} } }`, secrets: {} },
    'logs.sender': POD,
    'logs.pods': [],
  };
  const process: TelemetryProcess = createTelemetryProcess({
    memoryBytesMax: Infinity,
    clock: hand.clock,
    directory,
    parts: { logs: createLogSubsystem, traces: createTraceSubsystem },
    ended: ended.resolve,
    send(message: MessageFromTelemetry) {
      if (message.type === 'log' && message.message.includes('listening for')) listening.resolve();
      else if (message.type === 'ask')
        void process.take({ type: 'answer', id: message.id, answer: known[message.question] ?? null });
      else if (message.type === 'answer') answers.get(message.id)?.resolve(message.answer);
      else if (message.type === 'fault') answers.get(message.id)?.reject(new Error(message.message));
    },
  });
  await process.take({ type: 'begin', nodeName: 'n1', version: 'v1', settings: { maxSizeMb: 16, maxAgeHours: 1 } });
  t.teardown(async () => {
    await process.take({ type: 'end' });
    await ended.promise;
    rmSync(directory, { recursive: true });
  });
  hand.move(0);
  await listening.promise;

  const send = async (path: string, body: unknown): Promise<[number, string]> => {
    const headers = { 'content-type': 'application/json' };
    const answer = await fetch(`http://127.0.0.1:${port}${path}`, {
      method: 'POST',
      headers,
      body: JSON.stringify(body),
    });
    return [answer.status, await answer.text()];
  };
  const record = (text: string) => ({ body: { stringValue: text }, severityNumber: 17, traceId: TRACE });
  const resource = { attributes: [{ key: 'service.name', value: { stringValue: 'shop' } }] };
  const logRecords = [record('order readTimeout'), record('password is sesame')];
  t.deepEqual(await send('/v1/logs', { resourceLogs: [{ resource, scopeLogs: [{ logRecords }] }] }), [200, '{}']);
  t.is((await send('/v1/logs', { resourceLogs: [{ scopeLogs: 7 }] }))[0], 400);
  const [status, message] = await send('/v1/profiles', {});
  t.is(status, 404);
  t.regex(message, /POST goes to \/v1\/traces, \/v1\/logs, \/v1\/metrics/);

  const search = async (id: number, text: string): Promise<LogResponse> => {
    const asked = Promise.withResolvers<unknown>();
    answers.set(id, asked);
    const body = { search: text, sinceUs: 0, untilUs: Number.MAX_SAFE_INTEGER, linesMax: 10 };
    void process.take({ type: 'ask', id, question: 'logs.search', body });
    return (await asked.promise) as LogResponse;
  };
  const { lines, runs } = await search(1, 'READTIMEOUT');
  t.like(runs[0], { namespace: 'shop', pod: 'web-1', container: 'otlp:shop' });
  t.deepEqual(
    lines.map(({ text, isError }) => [text, isError]),
    [[`order readTimeout {"severity":"ERROR","trace_id":"${TRACE}"}`, true]],
  );
  t.is((await search(2, TRACE)).lines.length, 1, 'a search for a trace finds its entries');
  t.deepEqual((await search(3, 'sesame')).lines, []);
});
