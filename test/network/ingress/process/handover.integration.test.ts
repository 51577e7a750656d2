/**
 * Tests of real proxy processes across a node restart: the old proxy keeps serving, and the new one takes over its
 * listening sockets.
 */
import { execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdirSync, mkdtempSync, rmSync } from 'node:fs';
import { Agent, get, type ServerResponse } from 'node:http';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test, { type ExecutionContext } from 'ava';
import { INGRESS_PROXY_FOLDER, SOCKET_HANDOVER_FILE } from '#src/base/ports/socket-handover.ts';
import { INGRESS_PROXY_NEEDS } from '#src/network/ingress/runner.ts';
import { createHelperProcesses } from '#src/drivers/companions.ts';
import { findProgram } from '#src/drivers/system/commands.ts';
import { processStartTime } from '#src/drivers/system/process-identity.ts';
import { announceSuccessorToProxy, stopWaitingProxy } from '#src/host/waiting-proxy.ts';
import type { MessageFromIngressProxy, MessageToIngressProxy } from '#src/network/ingress/messages.ts';
import { listenerOf, pod, poolOf, routeOf } from '#test/support/ingress-proxy.ts';
import { eventually } from '#test/support/lab.ts';
import { needs } from '#test/support/needs.ts';

const GATEWAY_PORT = 18_090;
let hosts = 0;

function machine(t: ExecutionContext) {
  t.timeout(120_000);
  hosts += 1;
  // Use an address that no other test uses, so that its ports are free.
  const host = `127.${1 + (process.pid % 250)}.${1 + ((process.pid >> 8) % 250)}.${20 + hosts}`;
  const directory = mkdtempSync(join(tmpdir(), 'kt-handover-'));
  const handoverPath = join(directory, INGRESS_PROXY_FOLDER, SOCKET_HANDOVER_FILE);
  mkdirSync(join(directory, 'lock'));
  t.teardown(() => rmSync(directory, { recursive: true }));

  /**
   * Starts a proxy whose Pod responds with `name`. `nodeExits` simulates the node's exit, which leaves the proxy
   * running.
   */
  async function startProxy(
    name: string,
    {
      workers = 1,
      hasGateway = false,
      addresses = [] as string[],
      answer = (response: ServerResponse): unknown => response.end(name),
    } = {},
  ) {
    const listening = Promise.withResolvers<number>();
    const proxy = createHelperProcesses({ directory }).start(
      'ingress',
      {
        message(message) {
          const said = message as MessageFromIngressProxy;
          if (said.type === 'listening') listening.resolve(said.http);
          if (said.type === 'log' && said.level !== 'info') t.fail(said.message);
        },
        ended: (why) => listening.reject(new Error(why)),
      },
      INGRESS_PROXY_NEEDS,
    );
    t.teardown(() => proxy.end());
    const listener = listenerOf(GATEWAY_PORT);
    const table = {
      certificates: [],
      pools: { pods: poolOf([await pod(t, (_, response) => void answer(response))]) },
      routes: [routeOf('/', 'pods'), ...(hasGateway ? [routeOf('/', 'pods', { listener: listener.id })] : [])],
      listeners: hasGateway ? [listener] : [],
    };
    proxy.send({
      type: 'listen',
      host,
      addresses,
      workers,
      handoverPath,
      isTableNext: true,
    } satisfies MessageToIngressProxy);
    proxy.send({ type: 'table', table } satisfies MessageToIngressProxy);
    return { port: await listening.promise, nodeExits: () => proxy.end() };
  }

  /** Sends a request and returns the response body or the error code. */
  const fetchFrom = (port: number, agent = new Agent(), at = host): Promise<string> =>
    new Promise((resolve) => {
      get({ host: at, port, agent }, (response) => {
        let text = '';
        response.on('data', (part: Buffer) => (text += part.toString())).on('end', () => resolve(text));
      }).on('error', (error: NodeJS.ErrnoException) => resolve(error.code ?? error.message));
    });
  return { directory, host, startProxy, fetchFrom };
}

test('no request fails while a new proxy takes over the ports of a proxy whose node has exited', async (t) => {
  const { host, startProxy, fetchFrom } = machine(t);
  const listed = host.replace(/\d+$/, '200');
  const old = await startProxy('old', { workers: 2, hasGateway: true, addresses: [listed] });
  old.nodeExits();
  const answers = new Set<string>();
  const client = async (port: number, keepAlive: boolean, at = host): Promise<void> => {
    const agent = new Agent({ keepAlive });
    t.teardown(() => agent.destroy());
    for (let fresh = 0; fresh < 20 && answers.size < 3;) {
      const answer = await fetchFrom(port, agent, at);
      answers.add(answer);
      fresh = answer === 'new' ? fresh + 1 : 0;
    }
  };
  const clients = [old.port, GATEWAY_PORT].flatMap((port) => [
    client(port, true),
    client(port, false),
    client(port, false, listed),
  ]);
  const next = await startProxy('new', { hasGateway: true, addresses: [listed] });
  t.is(next.port, old.port);
  await Promise.all(clients);
  t.deepEqual([...answers], ['old', 'new']);
});

test('a proxy handover closes a port that the new routing table does not have', async (t) => {
  const { startProxy, fetchFrom } = machine(t);
  (await startProxy('old', { hasGateway: true })).nodeExits();
  await startProxy('new');
  t.is(await fetchFrom(GATEWAY_PORT), 'ECONNREFUSED');
});

needs('ss (Debian: iproute2)', findProgram('ss') !== undefined)(
  'telling an Ingress proxy to stop returns only after its process has exited, so that it writes no more files',
  async (t) => {
    const { directory, startProxy, host } = machine(t);
    const { port, nodeExits } = await startProxy('old');
    const listening = execFileSync('ss', ['-Hltnp', `src ${host}:${port}`], { encoding: 'utf8' });
    const pid = Number(/pid=(\d+)/.exec(listening)?.[1]);
    t.not(processStartTime(pid), undefined);
    nodeExits();
    await stopWaitingProxy(directory);
    t.is(processStartTime(pid), undefined);
  },
);

test('a proxy that is told to stop finishes the request in flight, and does not wait for an idle connection', async (t) => {
  const { directory, startProxy, fetchFrom } = machine(t);
  const slow = Promise.withResolvers<ServerResponse>();
  let requests = 0;
  const answer = (response: ServerResponse): unknown =>
    requests++ === 0 ? response.end('quick') : slow.resolve(response);
  const { port, nodeExits } = await startProxy('old', { answer });
  const agent = new Agent({ keepAlive: true });
  t.teardown(() => agent.destroy());
  t.is(await fetchFrom(port, agent), 'quick');
  const fetched = fetchFrom(port);
  const response = await slow.promise;
  const idleClosed = once(Object.values(agent.freeSockets)[0]![0]!, 'close');
  nodeExits();
  const dismissed = stopWaitingProxy(directory);
  await idleClosed;
  response.end('slow');
  t.is(await fetched, 'slow');
  await dismissed;
});

/** Locks the data directory from another process, as a node of an earlier release does. */
async function lockAsOther(directory: string, t: ExecutionContext): Promise<void> {
  await announceSuccessorToProxy(directory);
  const lock = JSON.stringify(import.meta.resolve('#src/drivers/disk/lock.ts'));
  const program = `await (await import(${lock})).lockDataDirectory(process.argv[1]); console.log(); process.stdin.resume();`;
  const holder = spawn(process.execPath, ['--input-type=module', '-e', program, directory]);
  t.teardown(() => holder.kill());
  await once(holder.stdout, 'data');
}

for (const [how, end] of [
  ['it is dismissed', stopWaitingProxy],
  ['its folder is removed', (directory: string) => rmSync(join(directory, INGRESS_PROXY_FOLDER), { recursive: true })],
  ['a process that is no successor locks the data directory', lockAsOther],
] as const)
  test(`a proxy whose node has exited closes its ports when ${how}`, async (t) => {
    const { directory, startProxy, fetchFrom } = machine(t);
    const { port, nodeExits } = await startProxy('old');
    nodeExits();
    t.is(await fetchFrom(port), 'old');
    await end(directory, t);
    await eventually('the port is closed', 30_000, async () => (await fetchFrom(port)) === 'ECONNREFUSED');
  });
