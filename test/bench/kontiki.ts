/** A Kontiki cluster of three processes for the benchmarks, and clients of its peer links. */
import { execFile } from 'node:child_process';
import { randomUUID } from 'node:crypto';
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { setTimeout as sleep } from 'node:timers/promises';
import { promisify } from 'node:util';
import { readAdminCredentials, sendRequestToNode } from '#src/local/admin.ts';
import {
  clusterFileLayoutOf,
  requireTopologyNode,
  readLocalTopology,
  type ClusterFileLayout,
  type ClusterTopology,
} from '#src/local/layout.ts';
import { runningNodePid, type spawnServer } from '#src/local/processes.ts';
import { fetchClusterStatus } from '#src/cli/commands/diagnosis/status.ts';
import type { ClientCredentials } from '#src/cluster/cluster.ts';
import { connectWireClient } from '#src/consensus/wire/client-links.ts';
import { createClock } from '#src/drivers/clock.ts';
import { createLog } from '#src/drivers/log/log.ts';
import { createTransport } from '#src/drivers/transport.ts';
import { encodeTransactions } from '#src/consensus/store/codec.ts';
import {
  STORE_CLIENT_GET_RPC,
  STORE_CLIENT_PROPOSE_RPC,
  type StoreClientResult,
} from '#src/node/membership/store-clients.ts';
import { OWN_CHECKOUT } from './checkouts.ts';

const exec = promisify(execFile);
const TIMEOUT_MS = 5000;
const NO_BYTES = new Uint8Array(0);

export interface StoreClient {
  put: (key: string, value: Uint8Array) => Promise<void>;
  get: (key: string, options?: { serializable: boolean }) => Promise<void>;
  close: () => void;
}

export interface KontikiCluster {
  layout: ClusterFileLayout;
  shape: ClusterTopology;
  pids: () => number[];
  pidOf: (node: string) => number;
  leader: () => Promise<string>;
  /** Returns all nodes, beginning with the leader. */
  leaderFirst: () => Promise<ClusterTopology['nodes']>;
  /** Opens one connection to a node, on which all requests are multiplexed. */
  client: (node: string) => Promise<StoreClient>;
  /** Start a node that was killed; does not wait. */
  launch: (node: string) => void;
  untilReady: () => Promise<void>;
  close: () => Promise<void>;
}

interface KontikiOptions {
  /** The folder of the program that runs the nodes. Defaults to this checkout. */
  checkout?: string | undefined;
  nodes?: number;
  /** Further flags of `kontiki up`. */
  flags?: string[];
  /** Further variables for the first start of the nodes. */
  environment?: Record<string, string> | undefined;
}

/** A node must restart with the program and the V8 flags of its own checkout. Up to 0.9.0 the module was in src/cli. */
function importProcessesOf(checkout: string): Promise<{ spawnServer: typeof spawnServer }> {
  const home = existsSync(join(checkout, 'src/local')) ? 'src/local' : 'src/cli/local';
  return import(pathToFileURL(join(checkout, home, 'processes.ts')).href);
}

export async function startKontiki(
  directory: string,
  port: number,
  { checkout = OWN_CHECKOUT, nodes = 3, flags = [], environment }: KontikiOptions = {},
): Promise<KontikiCluster> {
  const run = (...args: string[]): Promise<unknown> =>
    exec(process.execPath, ['src/main.ts', ...args, '--data', directory], {
      cwd: checkout,
      env: { ...process.env, ...environment },
      maxBuffer: 1 << 26,
    });
  const processes = await importProcessesOf(checkout);
  await run('up', '--detach', '--port', String(port), '--nodes', String(nodes), '--runtime', 'process', ...flags);
  const layout = clusterFileLayoutOf(directory);
  const shape = readLocalTopology(layout);
  const clock = createClock();
  const transport = createTransport();
  const log = createLog({ level: 'error' }, 'bench');

  async function leader(): Promise<string> {
    for (let tries = 0; tries < 600; tries += 1) {
      const status = await fetchClusterStatus(layout, shape);
      if (status.leader !== null) return status.leader;
      await sleep(20);
    }
    throw new Error('Kontiki elected no leader');
  }

  const credentials = (await sendRequestToNode(
    readAdminCredentials(layout),
    requireTopologyNode(shape, await leader()),
    {
      method: 'POST',
      path: '/cluster/v1/client-certificate',
      body: {},
    },
  )) as ClientCredentials | undefined;
  if (!credentials) throw new Error('no node gave a client certificate');

  async function client(node: string): Promise<StoreClient> {
    const wire = await connectWireClient({
      transport,
      clock,
      log,
      identity: credentials as ClientCredentials,
      clusterId: (credentials as ClientCredentials).clusterId,
      name: (credentials as ClientCredentials).name,
      incarnation: randomUUID(),
      address: `127.0.0.1:${requireTopologyNode(shape, node).peerPort}`,
      node,
    });
    return {
      put: async (key, value) => {
        const body = encodeTransactions([
          { conditions: [], operations: [{ type: 'put', key, head: value, tail: NO_BYTES }] },
        ]);
        const [result] = (await wire.request(STORE_CLIENT_PROPOSE_RPC, [1, body], TIMEOUT_MS)) as StoreClientResult[];
        if (!Array.isArray(result)) throw new Error('the put was refused');
      },
      get: async (key, options) => {
        const what = options?.serializable ? [key, 'local'] : key;
        if ((await wire.request(STORE_CLIENT_GET_RPC, what, TIMEOUT_MS)) === null)
          throw new Error(`${key} is not there`);
      },
      close: () => wire.close(),
    };
  }

  const pidOf = (node: string): number => runningNodePid(layout, node) ?? 0;
  return {
    layout,
    shape,
    pidOf,
    pids: () => shape.nodes.map(({ name }) => pidOf(name)),
    leader,
    async leaderFirst() {
      const first = requireTopologyNode(shape, await leader());
      return [first, ...shape.nodes.filter(({ name }) => name !== first.name)];
    },
    client,
    launch: (node) => void processes.spawnServer(layout, node),
    async untilReady() {
      for (let tries = 0; tries < 1500; tries += 1) {
        const status = await fetchClusterStatus(layout, shape);
        if (status.leader !== null && status.nodes.every((node) => node.ready)) return;
        await sleep(20);
      }
      throw new Error('Kontiki did not become ready');
    },
    async close() {
      await run('down').catch(() => undefined); // Some nodes may be down already.
      for (const pid of shape.nodes.map(({ name }) => runningNodePid(layout, name))) {
        if (pid !== undefined) process.kill(pid, 'SIGKILL');
      }
    },
  };
}
