import type { IncomingMessage } from 'node:http';
import { PassThrough } from 'node:stream';
import { setImmediate as nextTurn } from 'node:timers/promises';
import test from 'ava';
import { requestFromHttp1 } from '#src/drivers/http/request.ts';

/** Builds a request whose connection was authenticated with a client certificate that expires at `validTo`. */
function requestWith(validTo: Date): IncomingMessage {
  const certificate = { subject: { CN: 'jane' }, valid_to: validTo.toUTCString() };
  const socket = { authorized: true, remoteAddress: '127.0.0.1', getPeerCertificate: () => certificate };
  return {
    method: 'GET',
    url: '/',
    headers: {},
    rawHeaders: [],
    httpVersion: '1.1',
    socket,
  } as unknown as IncomingMessage;
}

test('a client certificate that expires while its connection is open no longer authenticates requests', (t) => {
  t.is(requestFromHttp1(requestWith(new Date(Date.now() + 60_000))).client?.commonName, 'jane');
  t.is(requestFromHttp1(requestWith(new Date(Date.now() - 60_000))).client, undefined);
});

/** Creates a request body of three 10-byte parts. Reading it pauses at 15 bytes until `wait` settles. */
async function pausedBody(wait: Promise<void>): Promise<{ stream: PassThrough; body: Promise<Uint8Array> }> {
  const stream = new PassThrough();
  const request = requestFromHttp1(Object.assign(stream, requestWith(new Date())));
  const body = request.body({ bytesMax: 100, timeoutMs: 60_000, pause: { atBytes: 15, wait: () => wait } });
  for (let part = 0; part < 3; part += 1) {
    stream.write(Buffer.alloc(10));
    await nextTurn();
  }
  stream.end();
  return { stream, body };
}

test('the HTTP server does not read a request body past its pause threshold until the awaited promise resolves', async (t) => {
  const wait = Promise.withResolvers<void>();
  const { stream, body } = await pausedBody(wait.promise);
  t.is(stream.readableLength, 10);
  wait.resolve();
  t.is((await body).length, 30);
});

test('reading a paused HTTP request body rejects with the error of the promise that it waits for', async (t) => {
  const wait = Promise.withResolvers<void>();
  const { body } = await pausedBody(wait.promise);
  wait.reject(new Error('refused'));
  await t.throwsAsync(body, { message: 'refused' });
});
