/**
 * Tests of the listener that opens a telemetry port named in the settings, with a fake server whose start the test
 * controls.
 */
import { setImmediate as turn } from 'node:timers/promises';
import test from 'ava';
import { createTelemetryListener, TELEMETRY_LISTEN_RETRY_MS } from '#src/telemetry/logs/listener.ts';
import { byHand } from '#test/support/hand-clock.ts';
import { memoryLog } from '#test/support/memory-log.ts';

function lab() {
  const { clock, move } = byHand();
  const log = memoryLog();
  const open = new Set<number>();
  const asked: { port: number; done: () => Promise<void>; fail: () => Promise<void> }[] = [];
  const listener = createTelemetryListener<{ port: number }>({
    clock,
    log,
    what: 'spans',
    listen({ port }) {
      const { promise, resolve, reject } = Promise.withResolvers<{ close: () => void }>();
      const done = async (): Promise<void> => {
        open.add(port);
        resolve({ close: () => void open.delete(port) });
        await turn();
      };
      const fail = async (): Promise<void> => {
        reject(new Error('EADDRINUSE'));
        await turn();
      };
      asked.push({ port, done, fail });
      return promise;
    },
  });
  return { asked, listener, log, move, open };
}

test('a telemetry port listener retries a busy port until it is free, and logs the failure once', async (t) => {
  const { asked, listener, log, move, open } = lab();
  listener.use({ port: 1 });
  await asked[0]?.fail();
  move(TELEMETRY_LISTEN_RETRY_MS);
  await asked[1]?.fail();
  move(TELEMETRY_LISTEN_RETRY_MS);
  await asked[2]?.done();
  t.deepEqual([...open], [1]);
  t.deepEqual(
    log.lines.map(({ level }) => level),
    ['warn', 'info'],
  );
  move(10 * TELEMETRY_LISTEN_RETRY_MS);
  t.is(asked.length, 3);
});

test('after quick settings changes, a telemetry port listener has only the last port open', async (t) => {
  const { asked, listener, open } = lab();
  for (const port of [1, 2, 3]) listener.use({ port });
  t.is(asked.length, 1, 'one port is opened at a time');
  await asked[0]?.done();
  t.is(asked[1]?.port, 3);
  await asked[1]?.done();
  t.deepEqual([...open], [3]);
  listener.use({ port: 3 });
  t.deepEqual([...open], [3], 'the same settings change nothing');
  listener.use({ port: 4 });
  listener.use(undefined);
  await asked[2]?.done();
  t.deepEqual([...open], []);
});

test('a telemetry port listener stops retrying when its port is removed from the settings', async (t) => {
  const { asked, listener, move } = lab();
  listener.use({ port: 1 });
  await asked[0]?.fail();
  listener.use(undefined);
  move(10 * TELEMETRY_LISTEN_RETRY_MS);
  t.is(asked.length, 1);
});
