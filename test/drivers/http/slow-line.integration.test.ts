/** Tests that a timeout which restarts on progress ends only a transfer that has stopped. */
import { once } from 'node:events';
import { createServer, type RequestListener } from 'node:http';
import type { AddressInfo } from 'node:net';
import { setTimeout as sleep } from 'node:timers/promises';
import test, { type ExecutionContext } from 'ava';
import type { HttpFetchOptions } from '#src/base/ports/http.ts';
import { fetchHttpBuffered } from '#src/drivers/http/client.ts';

const TIMEOUT_MS = 2000;
/** The slow side moves some bytes this often, for longer than the timeout. */
const STEP_MS = 100;
const STEPS = 30;
const MIB = 1024 * 1024;

async function serve(t: ExecutionContext, handle: RequestListener): Promise<HttpFetchOptions> {
  const server = createServer(handle).listen(0, '127.0.0.1');
  await once(server, 'listening');
  t.teardown(() => server.close().closeAllConnections());
  const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  return { method: 'PUT', url, timeoutMs: TIMEOUT_MS, timeoutRestartsOnProgress: true, bodyBytesMax: MIB };
}

test('a slow download outlasts the timeout', async (t) => {
  const request = await serve(t, (_asked, answer) => {
    void (async () => {
      for (let step = 0; step < STEPS; step += 1) answer.write(await sleep(STEP_MS, 'x'));
      answer.end();
    })();
  });
  const plain = t.throwsAsync(fetchHttpBuffered({ ...request, timeoutRestartsOnProgress: false }), {
    code: 'HTTP_TIMEOUT',
  });
  t.is((await fetchHttpBuffered(request)).body.length, STEPS);
  await plain;
});

test('a slow upload outlasts the timeout', async (t) => {
  // The body is much larger than the kernel's buffers, which hide the progress of its last megabytes.
  const body = new Uint8Array(STEPS * 2 * MIB);
  const request = await serve(t, (asked, answer) => {
    let bytes = 0;
    let allowed = 0;
    const timer = setInterval(() => ((allowed += 2 * MIB), asked.resume()), STEP_MS);
    asked.on('data', (chunk: Buffer) => void ((bytes += chunk.length) > allowed && asked.pause()));
    asked.on('end', () => answer.end(String(bytes))).on('close', () => clearInterval(timer));
  });
  t.is(Number(Buffer.from((await fetchHttpBuffered({ ...request, body })).body)), body.length);
});

test('a transfer that stops is timed out', async (t) => {
  const request = await serve(t, (_asked, answer) => void answer.write('x'));
  await t.throwsAsync(fetchHttpBuffered(request), { code: 'HTTP_TIMEOUT' });
});
