import test from 'ava';
import { API_BODY_BYTES_MAX } from '#src/server/apiserver/body.ts';
import type { HttpRequest } from '#src/base/ports/http.ts';
import { KontikiError } from '#src/base/errors.ts';
import {
  BODY_READ_BYTES_MAX,
  BODY_READ_BYTES_PER_USER_MAX,
  BODY_READS_PER_USER_MAX,
  BodyReader,
} from '#src/server/apiserver/intake.ts';

interface Slow {
  request: HttpRequest;
  arrive(): void;
  fail(error: Error): void;
}

function slow(headers: Record<string, string> = { 'content-length': '10' }): Slow {
  const { promise, resolve, reject } = Promise.withResolvers<Uint8Array>();
  const request = {
    method: 'POST',
    url: '/',
    headers,
    httpVersion: '1.1',
    remoteAddress: '',
    body: () => promise,
  };
  return { request, arrive: () => resolve(new Uint8Array(10)), fail: reject };
}

test('BodyReader rejects a user with too many pending bodies until one arrives or fails, without delaying other users', async (t) => {
  const bodyReader = new BodyReader();
  const bodies = Array.from({ length: BODY_READS_PER_USER_MAX }, () => slow());
  const taken = bodies.map(async ({ request }) => await bodyReader.take('eve', request));
  await t.throwsAsync(bodyReader.take('eve', slow().request), { message: /have not arrived/ });
  const other = slow();
  other.arrive();
  t.is((await (await bodyReader.take('alice', other.request)).body({ bytesMax: 1, timeoutMs: 1 })).length, 10);
  bodies[0]?.arrive();
  await taken[0];
  const again = slow();
  const waiting = bodyReader.take('eve', again.request);
  again.fail(new KontikiError('HTTP_BODY_TIMEOUT', 'too slow', 'never'));
  const failed = await waiting;
  await t.throwsAsync(
    failed.body({ bytesMax: 1, timeoutMs: 1 }),
    { code: 'HTTP_BODY_TIMEOUT' },
    'as if it were read now',
  );
  for (const body of bodies) body.arrive();
  await Promise.all(taken);
});

test('BodyReader counts a pending body at its announced length, and a chunked body at the maximum body size', async (t) => {
  const bodyReader = new BodyReader();
  const chunked = { 'transfer-encoding': 'chunked', 'content-type': 'application/json' };
  const fits = Math.floor(BODY_READ_BYTES_PER_USER_MAX / API_BODY_BYTES_MAX);
  const bodies = Array.from({ length: fits }, () => slow(chunked));
  const taken = bodies.map(async ({ request }) => await bodyReader.take('eve', request));
  await t.throwsAsync(bodyReader.take('eve', slow(chunked).request), { message: /have not arrived/ });
  const get = { ...slow().request, method: 'GET' };
  t.is(await bodyReader.take('eve', get), get, 'what has no body does not count');
  for (const body of bodies) body.arrive();
  await Promise.all(taken);
});

test("BodyReader reads a small body, such as a heartbeat, while other users' large bodies use up the byte budget", async (t) => {
  const bodyReader = new BodyReader();
  const megabyte = { 'content-length': String(2 ** 20) };
  const bodies = Array.from({ length: BODY_READ_BYTES_MAX / 2 ** 20 }, () => slow(megabyte));
  const taken = bodies.map(async ({ request }, at) => await bodyReader.take(`user-${at}`, request));
  await t.throwsAsync(bodyReader.take('alice', slow(megabyte).request), { message: /have not arrived/ });
  const lease = slow({ 'content-length': '900' });
  for (const body of [lease, ...bodies]) body.arrive();
  await t.notThrowsAsync(Promise.all([bodyReader.take('system:node:a1', lease.request), ...taken]));
});
