/** Tests of Gateway listeners that forward traffic without parsing it: TCP, UDP, and TLS terminated at the proxy. */
import { createSocket } from 'node:dgram';
import { once } from 'node:events';
import type { AddressInfo } from 'node:net';
import { connect as connectSecurely } from 'node:tls';
import test from 'ava';
import { freePort } from '#test/support/free-port.ts';
import { certificate, HOST, listenerOf, poolOf, proxyLab, rawPod, routeOf, say } from '#test/support/ingress-proxy.ts';

test('TCPRoute: bytes are forwarded in both directions, the oldest route wins, and the connection is logged', async (t) => {
  const { use, logged } = await proxyLab(t);
  const port = await freePort();
  const greeting = (name: string): Promise<number> =>
    rawPod(t, (socket) => {
      socket.write(`this is ${name}\n`);
      socket.on('data', (bytes: Buffer) => socket.end(`${bytes.toString()}, too`));
    });
  const listener = listenerOf(port, '', { protocol: 'tcp' });
  await use({
    pools: { old: poolOf([await greeting('old')]), young: poolOf([await greeting('young')]) },
    routes: ['old', 'young'].map((pool) => routeOf('/', pool, { listener: listener.id })),
    listeners: [listener],
  });
  t.is(await say(port, 'hello'), 'this is old\nhello, too');
  const [line] = await logged(new RegExp(`"CONNECT -:${port} TCP" 200 .*`), 1);
  t.regex(line ?? '', / default\/web /);
});

test('TLSRoute with mode Terminate: the Pod receives the decrypted bytes, whatever the protocol', async (t) => {
  const { use } = await proxyLab(t);
  const port = await freePort();
  const listener = listenerOf(port, 'db.example', { protocol: 'tls', isOpened: true });
  const pod = await rawPod(t, (socket) => socket.on('data', (bytes: Buffer) => socket.end(`got ${bytes.toString()}`)));
  await use({
    pools: { pods: poolOf([pod]) },
    routes: [routeOf('/', 'pods', { listener: listener.id, host: 'db.example' })],
    certificates: [await certificate('db.example', 'default/db', listener.id)],
    listeners: [listener],
  });
  const ask = async (servername: string): Promise<string> => {
    const socket = connectSecurely({
      port,
      host: HOST,
      servername,
      rejectUnauthorized: false,
      ALPNProtocols: ['postgresql'],
    });
    let all = '';
    socket.on('secureConnect', () => {
      all = `${String(socket.getPeerCertificate().subject.CN)} ${String(socket.alpnProtocol)}: `;
      socket.write('hello');
    });
    socket.on('data', (bytes: Buffer) => (all += bytes.toString()));
    socket.on('error', () => undefined);
    await new Promise((resolve) => socket.once('close', resolve));
    return all;
  };
  t.is(await ask('db.example'), 'db.example postgresql: got hello');
  t.is(await ask('other.example'), '');
});

test('UDPRoute: each client keeps its own socket to the Pod and receives the replies', async (t) => {
  const { use, told } = await proxyLab(t);
  const pod = createSocket('udp4');
  pod.on('message', (message, { port }) => pod.send(`${message.toString()} from ${port}`, port, HOST));
  pod.bind(0, HOST);
  await once(pod, 'listening');
  t.teardown(() => pod.close());
  const port = await freePort();
  const listener = listenerOf(port, '', { protocol: 'udp' });
  await use({
    pools: { pods: poolOf([(pod.address() as AddressInfo).port]) },
    routes: [routeOf('/', 'pods', { listener: listener.id })],
    listeners: [listener],
  });
  t.deepEqual(
    told.filter(({ type }) => type === 'listeners'),
    [{ type: 'listeners', problems: {} }],
  );
  const client = createSocket('udp4');
  t.teardown(() => client.close());
  const ask = async (text: string): Promise<string> => {
    client.send(text, port, HOST);
    const [answer] = (await once(client, 'message')) as [Buffer];
    return answer.toString();
  };
  const first = await ask('a');
  const second = await ask('b');
  t.regex(first, /^a from \d+$/);
  t.is(second, first.replace('a', 'b'), 'the same socket asks for the same client');
});
