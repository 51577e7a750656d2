/** Tests of the userspace proxy beyond plain connections: UDP, half-closed connections, and Pods on other machines. */
import { createSocket } from 'node:dgram';
import { once } from 'node:events';
import { readdirSync, readFileSync } from 'node:fs';
import { connect, createServer, type Socket } from 'node:net';
import test, { type ExecutionContext } from 'ava';
import { type BulkStreamEndpoint, createBulkStreamEndpoint } from '#src/consensus/wire/byte-stream.ts';
import { listenUdp } from '#src/drivers/dataplane/userspace-udp.ts';
import { createUserspaceDataplane } from '#src/drivers/dataplane/userspace.ts';
import { createHostPorts } from '#src/drivers/host-ports/host-ports.ts';
import { forwardUdp } from '#src/drivers/host-ports/udp.ts';
import type {
  Dataplane,
  DataplaneServicePort,
  RemotePodDialer,
  RemotePodRef,
  RemotePodStream,
} from '#src/base/ports/dataplane.ts';
import { memoryLog } from '#test/support/memory-log.ts';

const PORT = 18_085;

async function dataplaneOf(t: ExecutionContext, name: string): Promise<Dataplane> {
  const dataplane = createUserspaceDataplane({ log: memoryLog(), reason: 'a test' });
  t.teardown(() => dataplane.release());
  await dataplane.prepareNode({
    clusterId: `${name}${process.pid}`,
    podCidr: '127.78.0.0/24',
    nodeIp: '127.78.0.1',
    clusterPodCidr: '127.78.0.0/16',
    serviceCidr: '127.79.0.0/16',
  });
  await dataplane.acquire();
  return dataplane;
}

const service = (change: Partial<DataplaneServicePort>): DataplaneServicePort => ({
  id: 'default/s:x',
  protocol: 'TCP',
  clusterIps: ['127.79.0.9'],
  port: PORT,
  sessionAffinity: false,
  endpoints: [],
  ...change,
});

/** Starts a server that reads until the end of input, then replies with its address and the received text. */
async function serve(t: ExecutionContext, host: string): Promise<void> {
  const server = createServer({ allowHalfOpen: true }, (socket) => {
    let said = '';
    socket.on('data', (data) => (said += data.toString()));
    socket.on('end', () => socket.end(`${host} ${said}`));
  }).listen(8085, host);
  t.teardown(() => void server.close());
  await once(server, 'listening');
}

async function tell(host: string, words: string): Promise<string> {
  const socket = connect({ host, port: PORT, allowHalfOpen: true });
  socket.end(words);
  let answer = '';
  socket.on('data', (data) => (answer += data.toString()));
  await once(socket, 'end');
  socket.destroy();
  return answer;
}

test('the userspace proxy delivers the response to a client that has half-closed its connection', async (t) => {
  await serve(t, '127.78.0.2');
  const dataplane = await dataplaneOf(t, 'half');
  await dataplane.applyServices([service({ endpoints: [{ ip: '127.78.0.2', port: 8085 }] })]);
  t.is(await tell('127.79.0.9', 'hello'), '127.78.0.2 hello');
});

/** Returns, for each open connection to a local port, whether TCP keep-alive is active on the local end. */
function watched(port: number): boolean[] {
  const at = `:${port.toString(16).toUpperCase().padStart(4, '0')}`;
  const lines = ['tcp', 'tcp6'].flatMap((name) => readFileSync(`/proc/self/net/${name}`, 'utf8').split('\n'));
  const open = lines
    .map((line) => line.trim().split(/\s+/))
    .filter(([, here, , state]) => here?.endsWith(at) && state === '01');
  // Timer type 02 is the keep-alive timer of an idle connection.
  return open.map(([, , , , , timer]) => timer?.startsWith('02') === true);
}

test('hostPort connections use TCP keep-alive, so a vanished client does not hold its connection forever', async (t) => {
  const silent = createServer(() => undefined).listen(8085, '127.78.5.2');
  t.teardown(() => void silent.close());
  await once(silent, 'listening');
  const hostPorts = createHostPorts(memoryLog());
  t.teardown(() => hostPorts.close('s'));
  const port = { hostIp: '127.78.5.1', hostPort: 18_086, containerPort: 8085, protocol: 'TCP' } as const;
  t.deepEqual(await hostPorts.open('s', { ip: '127.78.5.2', ports: [port] }), []);
  const dataplane = await dataplaneOf(t, 'vanish');
  await dataplane.applyServices([
    service({ clusterIps: ['127.79.0.16'], port: 18_087, endpoints: [{ ip: '127.78.5.2', port: 8085 }] }),
  ]);
  for (const [host, at] of [
    ['127.78.5.1', 18_086],
    ['127.79.0.16', 18_087],
  ] as const) {
    const client = connect(at, host);
    t.teardown(() => void client.destroy());
    await once(client, 'connect');
    // Wait until this process has accepted the connection.
    for (let i = 0; i < 100 && !watched(at).includes(true); i += 1)
      await new Promise((resolve) => setImmediate(resolve));
    t.deepEqual(watched(at), [true]);
  }
});

test('a UDP hostPort replies from the address that the client used, even an address that the machine got later', async (t) => {
  const pod = createSocket('udp4').on('message', (text, { port, address }) =>
    pod.send(`${String(text)}!`, port, address),
  );
  t.teardown(() => pod.close());
  await new Promise<void>((resolve) => void pod.bind(8085, '127.78.6.9', resolve));
  const own = ['127.78.6.1', '127.78.6.2'];
  const port = { hostIp: '', hostPort: 18_088, containerPort: 8085, protocol: 'UDP' } as const;
  const opened = await forwardUdp(
    port,
    '127.78.6.9',
    () => true,
    () => own,
  );
  t.teardown(() => opened.close());
  const client = createSocket('udp4');
  t.teardown(() => client.close());
  const hear = async (ip: string): Promise<string> => {
    client.send(ip, 18_088, ip);
    const [text, { address }] = (await once(client, 'message')) as [Buffer, { address: string }];
    return `${String(text)} ${address}`;
  };
  t.is(await hear('127.78.6.2'), '127.78.6.2! 127.78.6.2');
  t.is(await hear('127.78.6.1'), '127.78.6.1! 127.78.6.1');
  own.push('127.78.6.3');
  await opened.refresh?.();
  t.is(await hear('127.78.6.3'), '127.78.6.3! 127.78.6.3');
  await t.throwsAsync(
    forwardUdp(
      port,
      '127.78.6.9',
      () => true,
      () => own,
    ),
    { code: 'EADDRINUSE' },
  );
});

/** Wraps a socket in the stream interface that a link between nodes provides. */
function streamOver(socket: Socket): RemotePodStream {
  const chunks = socket.iterator();
  return {
    write: (chunk) => new Promise((resolve) => socket.write(chunk, () => resolve())),
    end: () => void socket.end(),
    cancel: () => void socket.destroy(),
    read: async () => ((await chunks.next()) as { value?: Uint8Array }).value,
    onClose: (handle) => void socket.on('close', handle),
  };
}

test('the userspace proxy reaches a Pod on another machine over the link between nodes, and skips a Pod that is unreachable', async (t) => {
  await serve(t, '127.78.1.2');
  const dataplane = await dataplaneOf(t, 'away');
  const asked: RemotePodRef[] = [];
  const remotePodDialer: RemotePodDialer = async (place, port) => {
    asked.push(place);
    if (place.node === 'gone') throw new Error('no link');
    const socket = connect({ host: '127.78.1.2', port, allowHalfOpen: true });
    await once(socket, 'connect');
    return streamOver(socket);
  };
  t.true(dataplane.useRemotePodDialer(remotePodDialer));
  const away = (node: string): RemotePodRef => ({ node, namespace: 'default', pod: 'p', uid: 'u' });
  const endpoints = ['b', 'gone'].map((node) => ({ ip: '127.78.9.9', port: 8085, away: away(node) }));
  await dataplane.applyServices([service({ clusterIps: ['127.79.0.10'], endpoints })]);
  t.is(await tell('127.79.0.10', 'one'), '127.78.1.2 one');
  t.is(await tell('127.79.0.10', 'two'), '127.78.1.2 two');
  t.deepEqual([...new Set(asked.map(({ node }) => node))].toSorted(), ['b', 'gone']);
});

test('a response from a Pod on another machine arrives complete, even if the client has already half-closed', async (t) => {
  const dataplane = await dataplaneOf(t, 'whole');
  const ignore = (): void => undefined;
  const near: BulkStreamEndpoint = createBulkStreamEndpoint(1, (message) => far.receive(message), ignore);
  const far: BulkStreamEndpoint = createBulkStreamEndpoint(1, (message) => near.receive(message), ignore);
  dataplane.useRemotePodDialer(() => Promise.resolve(near));
  const away = { node: 'b', namespace: 'default', pod: 'p', uid: 'u' };
  const endpoints = [{ ip: '127.78.9.9', port: 8085, away }];
  await dataplane.applyServices([service({ clusterIps: ['127.79.0.13'], endpoints })]);
  const answer = tell('127.79.0.13', 'all');
  while ((await far.read()) !== undefined);
  await far.write(Buffer.alloc(200_000, 'x'));
  far.end();
  t.is((await answer).length, 200_000);
});

test.serial('repeated attempts to listen on a UDP address that is in use leak no file descriptors', async (t) => {
  const holder = createSocket('udp4').bind({ port: PORT, address: '127.79.0.12', exclusive: true });
  t.teardown(() => void holder.close());
  await once(holder, 'listening');
  const open = (): number => readdirSync('/proc/self/fd').length;
  const ask = (): Promise<unknown> =>
    t.throwsAsync(
      listenUdp('127.79.0.12', PORT, () => []),
      { code: 'EADDRINUSE' },
    );
  await ask();
  const before = open();
  for (let i = 0; i < 10; i += 1) await ask();
  t.true(open() < before + 10);
});

test("the userspace proxy sends a UDP client's datagrams to one endpoint, and switches when that endpoint is replaced", async (t) => {
  for (const host of ['127.78.2.2', '127.78.2.3']) {
    const server = createSocket('udp4');
    server.on('message', (_, from) => server.send(host, from.port, from.address));
    server.bind(8085, host);
    t.teardown(() => void server.close());
    await once(server, 'listening');
  }
  const dataplane = await dataplaneOf(t, 'udp');
  const client = createSocket('udp4');
  t.teardown(() => void client.close());
  const ask = async (): Promise<string> => {
    client.send('?', PORT, '127.79.0.11');
    const [answer] = (await once(client, 'message')) as [Buffer];
    return answer.toString();
  };
  const to = (ip: string): DataplaneServicePort =>
    service({ protocol: 'UDP', clusterIps: ['127.79.0.11'], endpoints: [{ ip, port: 8085 }] });
  await dataplane.applyServices([to('127.78.2.2')]);
  t.deepEqual([await ask(), await ask()], ['127.78.2.2', '127.78.2.2']);
  await dataplane.applyServices([to('127.78.2.3')]);
  t.is(await ask(), '127.78.2.3');
  // The endpoint is terminating but still serving, so the client stays with it.
  await dataplane.applyServices([{ ...to('127.78.2.2'), kept: to('127.78.2.3').endpoints }]);
  t.is(await ask(), '127.78.2.3');
});

test('with session affinity, datagrams from several ports of one client go to the same endpoint', async (t) => {
  for (const host of ['127.78.3.2', '127.78.3.3']) {
    const server = createSocket('udp4');
    server.on('message', (_, from) => server.send(host, from.port, from.address));
    server.bind(8085, host);
    t.teardown(() => void server.close());
    await once(server, 'listening');
  }
  const dataplane = await dataplaneOf(t, 'sticky');
  const endpoints = ['127.78.3.2', '127.78.3.3'].map((ip) => ({ ip, port: 8085 }));
  const met = new Set<string>();
  await dataplane.applyServices([
    service({ protocol: 'UDP', clusterIps: ['127.79.0.14'], sessionAffinity: true, endpoints }),
  ]);
  for (let i = 0; i < 4; i += 1) {
    const client = createSocket('udp4');
    client.send('?', PORT, '127.79.0.14');
    met.add(String(((await once(client, 'message')) as [Buffer])[0]));
    client.close();
  }
  t.is(met.size, 1);
});

test("internalTrafficPolicy Local applies to a Service's ClusterIP but not to its node port", async (t) => {
  await serve(t, '127.78.4.2');
  const dataplane = await dataplaneOf(t, 'local');
  const endpoints = [{ ip: '127.78.4.2', port: 8085 }];
  const internal = { host: [], pods: [] };
  await dataplane.applyServices([service({ clusterIps: ['127.79.0.15'], nodePort: PORT, endpoints, internal })]);
  t.is(await tell('127.0.0.1', 'hello'), '127.78.4.2 hello');
  await t.throwsAsync(tell('127.79.0.15', 'hello'));
});
