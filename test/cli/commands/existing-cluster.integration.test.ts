/**
 * Tests what commands print and what they leave unchanged for a stopped cluster. The cluster consists only of its
 * files, and its fake engine only answers queries.
 */
import { execFile } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import test, { type ExecutionContext } from 'ava';

const MAIN = fileURLToPath(import.meta.resolve('#src/main.ts'));
const NAME = 'kontiki-0a1b2c3d';

/** Creates the files of a stopped cluster. Its port is held until the test ends, so that no node can start. */
async function clusterOf(t: ExecutionContext, placement: 'machine' | 'container') {
  const folder = mkdtempSync(join(tmpdir(), 'kt-existing-'));
  t.teardown(() => rmSync(folder, { recursive: true }));
  const holder = createServer().listen(0, '127.0.0.1');
  t.teardown(() => void holder.close());
  await once(holder, 'listening');
  const { port } = holder.address() as AddressInfo;
  const data = join(folder, 'data');
  const socket = join(folder, 'engine.sock');
  const engine = `unix://${socket}`;
  const shape = {
    version: 1,
    sharedPort: port,
    runtime: 'auto',
    nodes: [{ name: 'n1', apiPort: port, peerPort: port }],
  };
  const file = join(data, placement === 'machine' ? 'cluster.json' : 'container.json');
  mkdirSync(data);
  writeFileSync(file, JSON.stringify(placement === 'machine' ? shape : { version: 1, name: NAME, engine, shape }));
  return {
    data,
    file,
    port,
    engine,
    /**
     * Starts a fake engine without containers. Returns a list that collects the requests that would change something.
     */
    startEngine: async ({ hasVolume }: { hasVolume: boolean }): Promise<string[]> => {
      const changes: string[] = [];
      const answers: Record<string, unknown> = {
        '/version': { Version: '28.0.0' },
        '/info': {},
        '/containers/json': [],
        '/networks/bridge': { IPAM: { Config: [{ Subnet: '172.17.0.0/16' }] } },
      };
      if (hasVolume) answers[`/volumes/${NAME}`] = { Mountpoint: '/volume' };
      const server = createServer(({ method, url = '' }, response) => {
        if (method !== 'GET') changes.push(`${method} ${url}`);
        const answer = method === 'GET' ? answers[url.replace(/\?.*/, '')] : undefined;
        response.writeHead(answer === undefined ? 404 : 200, { 'content-type': 'application/json' });
        response.end(JSON.stringify(answer ?? { message: 'not found' }));
      }).listen(socket);
      t.teardown(() => void server.close());
      await once(server, 'listening');
      return changes;
    },
    kontiki: (...args: string[]) =>
      new Promise<{ code: unknown; text: string }>((resolve) => {
        const env = { ...process.env, DOCKER_HOST: engine };
        execFile(process.execPath, [MAIN, ...args, '--data', data], { env }, (error, stdout, stderr) =>
          resolve({ code: error?.code ?? 0, text: stdout + stderr }),
        );
      }),
  };
}

for (const [range, message] of [
  ['127.0.0.0/16', /--pod-range is 127.0.0.0\/16; .* outside 127.0.0.0\/8/],
  ['172.16.0.0/12', /--pod-range is 172.16.0.0\/12, which overlaps the nodes' network 172.17.0.0\/16/],
] as const)
  test(`\`kontiki up --fresh\` deletes nothing when given the range ${range}, which nodes in a container cannot use`, async (t) => {
    const { kontiki, startEngine, file, port } = await clusterOf(t, 'container');
    const changes = await startEngine({ hasVolume: true });
    const flags = ['--nodes-in', 'container', '--port', String(port), '--pod-range', range];
    t.regex((await kontiki('up', '--fresh', ...flags)).text, message);
    t.deepEqual(changes, []);
    t.true(existsSync(file));
  });

for (const [what, runtime, message] of [
  ['a port that is in use', 'process', /port \d+ \(API shared by all nodes\) is in use/],
  ['a runtime that does not answer', 'docker', /--runtime docker: no engine answers/],
] as const)
  test(`\`kontiki up --fresh\` for nodes on the host with ${what} deletes nothing`, async (t) => {
    const { kontiki, file, port } = await clusterOf(t, 'machine');
    t.regex((await kontiki('up', '--fresh', '--port', String(port), '--runtime', runtime)).text, message);
    t.true(existsSync(file));
  });

test('`kontiki up` for a containerized cluster whose engine is down does not suggest another runtime', async (t) => {
  const { kontiki } = await clusterOf(t, 'container');
  t.regex((await kontiki('up')).text, /no Docker engine answers at .*; start it, or set DOCKER_HOST to its address \(/);
});

test("`kontiki up` with a --pod-range that differs from the cluster's prints only the error", async (t) => {
  const { kontiki, data } = await clusterOf(t, 'machine');
  mkdirSync(join(data, 'n1'));
  writeFileSync(join(data, 'n1/identity.json'), JSON.stringify({ ranges: { pods: '10.64.0.0/16' } }));
  const { text } = await kontiki('up', '--pod-range', '10.60.0.0/16');
  t.regex(text, /^kontiki up: --pod-range is 10.60.0.0\/16, but this cluster has 10.64.0.0\/16/);
});

test("`kontiki status` reports that the nodes' container is stopped, and suggests `up`", async (t) => {
  const { kontiki, startEngine } = await clusterOf(t, 'container');
  await startEngine({ hasVolume: true });
  const { code, text } = await kontiki('status');
  t.regex(text, /their container kontiki-0a1b2c3d is stopped; '.* up' starts the cluster/);
  t.is(code, 1);
});

test("`kontiki down` succeeds after the cluster's Docker volume was removed, and reports that the data is gone", async (t) => {
  const { kontiki, startEngine } = await clusterOf(t, 'container');
  await startEngine({ hasVolume: false });
  const { code, text } = await kontiki('down');
  t.regex(text, /no node was running\n.*has no volume .* it was removed/);
  t.is(code, 0);
});
