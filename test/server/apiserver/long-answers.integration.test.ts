/**
 * Tests of long responses over real connections. Buffers are reused, so concurrent responses must not get each other's
 * bytes.
 */
import test from 'ava';
import { connect } from 'node:http2';
import { request } from 'node:https';
import { gunzipSync } from 'node:zlib';
import { realServer, type RealServer } from '#test/support/real-server.ts';

const OBJECTS = 10;
const VALUE_BYTES = 100_000;
const PATH = '/api/v1/namespaces/default/configmaps';

function tlsOf(server: RealServer): { ca: string; cert: string; key: string } {
  return { ca: server.authorityPem, cert: server.certificatePem, key: server.privateKeyPem };
}

/**
 * Sends a request over HTTP/1.1. With `slow`, the reader pauses after each chunk, so that the server's buffers fill.
 */
function overHttp1(
  server: RealServer,
  asked: { method?: string; path: string; body?: string; gzip?: boolean; slow?: boolean },
): Promise<string> {
  const { method = 'GET', path, body, gzip = false, slow = false } = asked;
  const headers = { 'content-type': 'application/json', ...(gzip ? { 'accept-encoding': 'gzip' } : {}) };
  return new Promise((resolve, reject) => {
    const options = { host: '127.0.0.1', port: server.port, method, path, headers, agent: false, ...tlsOf(server) };
    const sent = request(options, (response) => {
      const chunks: Buffer[] = [];
      response.on('data', (chunk: Buffer) => {
        chunks.push(chunk);
        if (!slow) return;
        response.pause();
        setImmediate(() => response.resume());
      });
      response.on('error', reject);
      response.on('end', () => {
        const whole = Buffer.concat(chunks);
        resolve(String(response.headers['content-encoding'] === 'gzip' ? gunzipSync(whole) : whole));
      });
    });
    sent.on('error', reject);
    sent.end(body);
  });
}

/** Sends a request and disconnects in the middle of the response. */
function brokenOff(server: RealServer, path: string): Promise<void> {
  return new Promise((resolve) => {
    const options = { host: '127.0.0.1', port: server.port, path, agent: false, ...tlsOf(server) };
    const sent = request(options, (response) => {
      response.once('data', () => {
        response.destroy();
        resolve();
      });
      response.on('error', () => undefined);
    });
    sent.on('error', () => undefined);
    sent.end();
  });
}

function overHttp2(server: RealServer, path: string, count: number): Promise<string[]> {
  const session = connect(`https://127.0.0.1:${server.port}`, tlsOf(server));
  const one = (): Promise<string> =>
    new Promise((resolve, reject) => {
      const chunks: Buffer[] = [];
      const stream = session.request({ ':path': path });
      stream.on('data', (chunk: Buffer) => chunks.push(chunk));
      stream.on('end', () => resolve(String(Buffer.concat(chunks))));
      stream.on('error', reject);
    });
  return Promise.all(Array.from({ length: count }, one)).finally(() => session.destroy());
}

test('concurrent long lists stay intact when plain, compressed, slow, HTTP/2 and aborted responses are mixed', async (t) => {
  const server = await realServer();
  for (let at = 0; at < OBJECTS; at += 1) {
    const name = `long-${at}`;
    const value = String.fromCharCode(97 + (at % 26)).repeat(VALUE_BYTES);
    const body = JSON.stringify({
      apiVersion: 'v1',
      kind: 'ConfigMap',
      metadata: { name, labels: { half: String(at % 2) } },
      data: { value },
    });
    await overHttp1(server, { method: 'POST', path: PATH, body });
  }
  const half = `${PATH}?labelSelector=half%3D1`;
  const all = await overHttp1(server, { path: PATH });
  const some = await overHttp1(server, { path: half });
  t.is((JSON.parse(all) as { items: unknown[] }).items.length, OBJECTS);
  t.is((JSON.parse(some) as { items: unknown[] }).items.length, OBJECTS / 2);
  for (let round = 0; round < 2; round += 1) {
    const answers = await Promise.all([
      ...[PATH, half, PATH, half].map((path) => overHttp1(server, { path })),
      ...[PATH, half].map((path) => overHttp1(server, { path, gzip: true })),
      ...[PATH, half].map((path) => overHttp1(server, { path, slow: true })),
      overHttp2(server, PATH, 4),
      overHttp2(server, half, 4),
      brokenOff(server, PATH),
      brokenOff(server, half),
    ]);
    const wanted = [all, some, all, some, all, some, all, some, Array(4).fill(all), Array(4).fill(some)].flat();
    const got = answers.flat().filter((answer) => answer !== undefined);
    t.deepEqual(
      got.map((answer) => answer === all || answer === some),
      wanted.map(() => true),
    );
    t.true(got.every((answer, at) => answer === wanted[at]));
  }
  await server.stop();
});
