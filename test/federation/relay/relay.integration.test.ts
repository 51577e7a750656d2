/** Tests of relayed connections to Services of other clusters, using real loopback sockets. */
import { createSocket, type Socket as Datagrams } from 'node:dgram';
import { once } from 'node:events';
import { connect, createServer, type AddressInfo, type Socket } from 'node:net';
import test from 'ava';
import { createFederationLinkCa, issueFederationLinkCredentials } from '#src/federation/links/credentials.ts';
import { FederationRelay } from '#src/federation/relay/relay.ts';
import { createCrypto } from '#src/drivers/crypto/crypto.ts';
import type { RelayRoutingTable } from '#src/federation/services/relay-table.ts';
import { eventually } from '#test/support/lab.ts';

const host = '127.0.0.1';
const KEY = '00'.repeat(32);
const SERVICE = 'shop/web';

/** Creates a cluster with a relay. `exported` returns the port of the cluster's exported Service. */
async function cluster() {
  const crypto = createCrypto();
  const authority = await createFederationLinkCa(crypto, KEY);
  const { promise: port, resolve } = Promise.withResolvers<number>();
  const relay = new FederationRelay((message) => message.type === 'listening' && resolve(message.port));
  await relay.take({
    type: 'listen',
    host,
    port: 0,
    podSide: host,
    datagramSide: host,
    ...(await issueFederationLinkCredentials(crypto, KEY, authority)),
  });
  return { relay, port, authorityPem: authority.certificatePem };
}

async function listen(handle: (socket: Socket) => void): Promise<{ port: number; close: () => void }> {
  const server = createServer({ allowHalfOpen: true }, handle);
  await new Promise<void>((resolve) => server.listen(0, host, resolve));
  return { port: (server.address() as AddressInfo).port, close: () => server.close() };
}

async function ask(port: number, text: string): Promise<string> {
  const socket = connect({ host, port, allowHalfOpen: true });
  socket.end(text);
  let answer = '';
  try {
    for await (const part of socket) answer += String(part);
  } catch {
    return 'cut';
  }
  return answer;
}

test('the federation relay avoids an unresponsive peer node, and takes over its local port once another process releases it', async (t) => {
  const web = await listen((socket) => socket.end('hello'));
  let dials = 0;
  const held: Socket[] = [];
  const hung = await listen((socket) => {
    dials += 1;
    held.push(socket);
  });
  const here = await cluster();
  const there = await cluster();
  const exported = { [SERVICE]: { ip: host, ports: [web.port] } };
  const known = { here: { authorityPem: here.authorityPem, addresses: [] } };
  await there.relay.take({ type: 'table', table: { peers: known, outlets: [], exported } });
  const addresses = [`${host}:${hung.port}`, `${host}:${await there.port}`];
  const peers = { there: { authorityPem: there.authorityPem, addresses } };
  const other = await listen((socket) => socket.end('other'));
  const outlet = { port: other.port, service: SERVICE, servicePort: web.port, clusters: ['there'] };
  await here.relay.take({ type: 'table', table: { peers, outlets: [outlet], exported: {} } });
  await here.port;
  t.is(await ask(other.port, ''), 'other');
  other.close();
  await eventually('the outlet is open', 15_000, async () => (await ask(other.port, '')) === 'hello');
  for (let i = 0; i < 4; i += 1) t.is(await ask(other.port, ''), 'hello');
  // On a busy machine the avoidance period can expire, so the hung node may be dialled more than once.
  t.true(dials < 5, `${dials} dials for 5 connections`);
  for (const socket of held) socket.destroy();
  for (const one of [web, hung, here.relay, there.relay]) one.close();
});

test('the relay connects a client to a Service of another cluster, but only to Services and ports that the cluster exports', async (t) => {
  const web = await listen((socket) => {
    let text = '';
    socket.on('data', (part) => (text += String(part)));
    socket.on('end', () => socket.end(`${text.length} ${text.slice(0, 5)}`));
  });
  const hidden = await listen((socket) => socket.end('secret'));
  const here = await cluster();
  const there = await cluster();
  const nothing: RelayRoutingTable = { peers: {}, outlets: [], exported: {} };
  const exported = { [SERVICE]: { ip: host, ports: [web.port] } };
  const known = { here: { authorityPem: here.authorityPem, addresses: [] } };
  await there.relay.take({ type: 'table', table: { ...nothing, peers: known, exported } });
  const free = await listen(() => undefined);
  free.close();
  const outlet = { port: free.port, service: SERVICE, servicePort: web.port, clusters: ['gone', 'there'] };
  const peers = {
    gone: { authorityPem: there.authorityPem, addresses: [`${host}:1`] },
    there: { authorityPem: there.authorityPem, addresses: [`${host}:${await there.port}`] },
  };
  const table = (change: object): RelayRoutingTable => ({ ...nothing, peers, outlets: [{ ...outlet, ...change }] });
  await here.relay.take({ type: 'table', table: table({}) });
  await here.port;
  const long = `hello${'x'.repeat(300_000)}`;
  t.deepEqual(await Promise.all([ask(free.port, long), ask(free.port, 'short')]), ['300005 hello', '5 short']);

  await here.relay.take({ type: 'table', table: table({ servicePort: hidden.port }) });
  t.is(await ask(free.port, ''), '', 'another port of the same address');
  await here.relay.take({ type: 'table', table: table({ service: 'shop/other' }) });
  t.is(await ask(free.port, ''), '', 'a Service that is not exported');
  await here.relay.take({ type: 'table', table: table({}) });
  await there.relay.take({ type: 'table', table: { ...nothing, exported } });
  t.is(await ask(free.port, ''), '', 'a cluster that was removed');
  for (const one of [web, hidden, here.relay, there.relay]) one.close();
});

/** Opens a UDP socket and returns it with its port. */
async function datagrams(port = 0): Promise<{ socket: Datagrams; port: number }> {
  const socket = createSocket('udp4');
  socket.bind(port, host);
  await once(socket, 'listening');
  return { socket, port: socket.address().port };
}

async function askDatagram(client: Datagrams, port: number, text: string): Promise<string> {
  // An earlier request may have been sent and answered more than once, so match the response by its text.
  const answer = new Promise<string>((resolve) => {
    client.on('message', (bytes) => String(bytes).endsWith(text) && resolve(String(bytes)));
  });
  // The outlet may not be open yet and the first connection takes a moment, so resend as UDP clients do.
  const again = setInterval(() => client.send(text, port, host), 200);
  client.send(text, port, host);
  const found = await answer;
  clearInterval(again);
  return found;
}

test('the relay forwards UDP datagrams to a Service of another cluster and returns each response to the right client', async (t) => {
  const here = await cluster();
  const there = await cluster();
  const nothing: RelayRoutingTable = { peers: {}, outlets: [], exported: {} };
  const known = { here: { authorityPem: here.authorityPem, addresses: [] } };
  const service = await datagrams();
  service.socket.on('message', (text, { port }) => service.socket.send(`${port} ${text.toString()}`, port, host));
  const exported = { [SERVICE]: { ip: host, ports: [], udpPorts: [service.port] } };
  await there.relay.take({ type: 'table', table: { ...nothing, peers: known, exported } });
  const free = await datagrams();
  free.socket.close();
  await once(free.socket, 'close');
  const outlet = { port: free.port, protocol: 'UDP', service: SERVICE, servicePort: service.port } as const;
  const peers = { there: { authorityPem: there.authorityPem, addresses: [`${host}:${await there.port}`] } };
  const table = { ...nothing, peers, outlets: [{ ...outlet, clusters: ['there'] }] };
  await here.relay.take({ type: 'table', table });
  const clients = [await datagrams(), await datagrams()];
  const answers = await Promise.all(clients.map(({ socket }, i) => askDatagram(socket, free.port, `question ${i}`)));
  const ports = answers.map((one) => one.split(' ')[0]);
  const texts = answers.map((one) => one.slice(one.indexOf(' ') + 1));
  t.deepEqual(texts, ['question 0', 'question 1']);
  t.is(new Set(ports).size, 2, 'the Service tells the clients apart');
  t.is(await askDatagram(clients[0]!.socket, free.port, 'again'), `${ports[0]} again`, 'and knows them again');
  for (const { socket } of [...clients, service]) socket.close();
  for (const one of [here.relay, there.relay]) one.close();
});

test('when one cluster is unresponsive, the federation relay serves every request from the next cluster, and stops dialling the unresponsive one first', async (t) => {
  const web = await listen((socket) => socket.end('hello'));
  const held: Socket[] = [];
  const dark = await Promise.all([1, 2, 3].map(() => listen((socket) => void held.push(socket))));
  const here = await cluster();
  const there = await cluster();
  const known = { here: { authorityPem: here.authorityPem, addresses: [] } };
  const exported = { [SERVICE]: { ip: host, ports: [web.port] } };
  await there.relay.take({ type: 'table', table: { peers: known, outlets: [], exported } });
  const peers = {
    off: { authorityPem: there.authorityPem, addresses: dark.map(({ port }) => `${host}:${port}`) },
    there: { authorityPem: there.authorityPem, addresses: [`${host}:${await there.port}`] },
  };
  const free = await listen(() => undefined);
  free.close();
  const outlet = { port: free.port, service: SERVICE, servicePort: web.port, clusters: ['off', 'there'] };
  await here.relay.take({ type: 'table', table: { peers, outlets: [outlet], exported: {} } });
  await here.port;
  const asked = 12;
  for (let i = 0; i < asked; i += 1) t.is(await ask(free.port, ''), 'hello');
  t.true(held.length < asked, `${held.length} dials: its nodes are tried last for a while`);
  for (const socket of held) socket.destroy();
  for (const one of [web, ...dark, here.relay, there.relay]) one.close();
});
