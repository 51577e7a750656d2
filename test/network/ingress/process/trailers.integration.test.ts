/** Tests that trailers which Node refuses to send do not end the proxy. */
import { connect } from 'node:net';
import test from 'ava';
import { HOST, podHttp2, poolOf, proxyLab, routeOf } from '#test/support/ingress-proxy.ts';

const SETTINGS = 4;
const HEADERS = 1;
const END_STREAM = 1;
const END_HEADERS = 4;

const frame = (type: number, flags: number, stream: number, payload: Buffer = Buffer.alloc(0)): Buffer =>
  Buffer.concat([Buffer.of(0, 0, payload.length, type, flags, 0, 0, 0, stream), payload]);

/** Encodes fields as literals without indexing (RFC 7541 §6.2.2), since Node's client would refuse to send them. */
const block = (fields: Record<string, string>): Buffer =>
  Buffer.from(
    Object.entries(fields)
      .map(
        ([name, value]) => `\0${String.fromCodePoint(name.length)}${name}${String.fromCodePoint(value.length)}${value}`,
      )
      .join(''),
  );

test('a trailer that belongs to a connection is dropped, and the others reach the Pod', async (t) => {
  const { http, use } = await proxyLab(t);
  const { promise: trailers, resolve } = Promise.withResolvers<object>();
  const { port } = await podHttp2(t, (stream) => stream.resume().on('trailers', resolve));
  await use({ pools: { pods: poolOf([port], { protocol: 'h2c' }) }, routes: [routeOf('/', 'pods')] });
  const socket = connect(http, HOST).resume();
  t.teardown(() => void socket.destroy());
  const head = { ':method': 'POST', ':scheme': 'http', ':path': '/', ':authority': 'x.example' };
  socket.write('PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n');
  socket.write(frame(SETTINGS, 0, 0));
  socket.write(frame(HEADERS, END_HEADERS, 1, block(head)));
  socket.write(frame(HEADERS, END_HEADERS | END_STREAM, 1, block({ 'http2-settings': 'a', 'x-sum': '1' })));
  t.deepEqual(Object.entries(await trailers), [['x-sum', '1']]);
});
