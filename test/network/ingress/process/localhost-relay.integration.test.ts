/** Tests of the ports on 127.0.0.1 that the proxies of a local cluster share. */
import { once } from 'node:events';
import { connect, createServer } from 'node:net';
import { text } from 'node:stream/consumers';
import test, { type ExecutionContext } from 'ava';
import { localIngressPorts } from '#src/network/ingress/local-ports.ts';
import type { IngressPorts } from '#src/network/ingress/process/listen.ts';
import { type LocalhostRelay, relayFromLocalhost } from '#src/network/ingress/process/localhost-relay.ts';
import { freePort } from '#test/support/free-port.ts';
import { HOST, rawPod } from '#test/support/ingress-proxy.ts';

/** Starts a relay to a fake node proxy that responds with the node's name. */
async function relayOf(t: ExecutionContext, node: string, from: IngressPorts): Promise<LocalhostRelay> {
  const http = await rawPod(t, (socket) => socket.end(`${node} http`));
  const https = await rawPod(t, (socket) => socket.end(`${node} https`));
  const relay = await relayFromLocalhost(from, { host: HOST, ports: { http, https } });
  t.teardown(() => relay.close());
  return relay;
}

const ask = (port: number): Promise<string> => text(connect(port, HOST).end('hello'));

test('the localhost ports keep working as long as any node relays them', async (t) => {
  const ports = { http: await freePort(), https: await freePort() };
  const first = await relayOf(t, 'n1', ports);
  await relayOf(t, 'n2', ports);
  first.close();
  t.deepEqual([await ask(ports.http), await ask(ports.https)], ['n2 http', 'n2 https']);
});

test('the localhost relay opens a port that another program was using once it is free', async (t) => {
  const ports = { http: await freePort(), https: await freePort() };
  const other = createServer().listen(ports.http, HOST);
  await once(other, 'listening');
  const relay = await relayOf(t, 'n1', ports);
  t.is(await ask(ports.https), 'n1 https');
  await once(other.close(), 'close');
  relay.check();
  t.is(await ask(ports.http), 'n1 http');
});

test('localIngressPorts derives the ports from the shared API port, and returns none without a usable one', (t) => {
  t.deepEqual([6443, 0, 64_000].map(localIngressPorts), [{ http: 8880, https: 8881 }, undefined, undefined]);
});
