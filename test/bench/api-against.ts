/**
 * `npm run bench -- api --against CHECKOUT` compares GET and create in this checkout with another checkout, which must
 * have its packages installed. Both run as three nodes on this machine, and the same clients load them alternately, so
 * that background load affects both equally. Compare CPU time, because rates on a busy machine say little.
 */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { configMap, CONFIG_MAPS, startApiCluster, type ApiCluster } from './api-cluster.ts';
import { bundleCheckout, OWN_CHECKOUT } from './checkouts.ts';
import { Http2Connection } from './http2.ts';
import { closedLoop, exactCpuSeconds, percentile, row, titles, type LoadResult } from './load.ts';

const PORTS = { other: 28_443, own: 28_543 };
const CLIENTS = [1, 20, 100];
const ROUNDS = { quick: 8, whole: 20 };
/** Rounds are short, so that background load affects both checkouts alike. */
const ROUND_MS = 400;
/**
 * The percentile of the measurement rounds that is reported. It is low because background load can only add to the
 * cost.
 */
const QUIET_PART = 0.25;
const WARM_UP_MS = 3000;
const OBJECTS = 100;

interface Connection {
  send(method: string, path: string, body?: string): Promise<void>;
  close(): void;
}

interface Way {
  name: string;
  /** Opens the connections: either one per client, or one that all clients share. */
  connect(api: ApiCluster, clients: number): Connection[];
}

const WAYS: Way[] = [
  { name: 'HTTP/1.1', connect: (api, clients) => Array.from({ length: clients }, () => api.connection()) },
  { name: 'HTTP/2', connect: (api) => [new Http2Connection(api.port, api.tls)] },
];

type Ask = (connection: Connection, client: number) => Promise<void>;
let made = 0;
const VERBS: Record<string, Ask> = {
  GET: (connection, client) => connection.send('GET', `${CONFIG_MAPS}/base-${client}`),
  create: (connection) => connection.send('POST', CONFIG_MAPS, configMap(`made-${(made += 1)}`)),
};

/** The results of one round, with CPU time in µs per request. */
interface Costs {
  perSecond: number;
  leader: number;
  followers: number;
  client: number;
}

export async function apiAgainst(checkout: string, { quick }: { quick: boolean }): Promise<void> {
  const directory = mkdtempSync(join(tmpdir(), 'kt-bench-against-'));
  const apis: ApiCluster[] = [];
  for (const one of [checkout, OWN_CHECKOUT]) bundleCheckout(one);
  try {
    apis.push(await startApiCluster(join(directory, 'other'), PORTS.other, { checkout, isProbed: false }));
    apis.push(await startApiCluster(join(directory, 'own'), PORTS.own, { isProbed: false }));
    for (const api of apis)
      for (let at = 0; at < OBJECTS; at += 1) await api.send('POST', CONFIG_MAPS, configMap(`base-${at}`));
    console.log(`\n## This state beside ${checkout}: µs of processor time for each request, in turns\n`);
    const times = ['leader, times', 'all nodes, times', 'rate, times'];
    titles(['way', 'verb', 'clients', 'leader', 'followers', 'client', 'requests/s', ...times]);
    const count = quick ? ROUNDS.quick : ROUNDS.whole;
    for (const way of WAYS)
      for (const [verb, ask] of Object.entries(VERBS)) {
        await compared(apis, { way, ask, clients: 100, count: 1, durationMs: WARM_UP_MS });
        for (const clients of CLIENTS)
          show(
            [way.name, verb, String(clients)],
            await compared(apis, { way, ask, clients, count, durationMs: ROUND_MS }),
          );
      }
  } finally {
    for (const api of apis) await api.close();
    rmSync(directory, { recursive: true, force: true });
  }
}

interface Load {
  way: Way;
  ask: Ask;
  clients: number;
  count: number;
  durationMs: number;
}

/** Measures all rounds, and returns the costs of the other checkout and of this one. */
async function compared(apis: ApiCluster[], { way, ask, clients, count, durationMs }: Load): Promise<Costs[][]> {
  const sides = apis.map((api) => ({ api, connections: way.connect(api, clients), costs: [] as Costs[] }));
  // Opens the connections first, so that handshakes are not measured.
  for (const { connections } of sides) await Promise.all(connections.map((one) => one.send('GET', '/version')));
  for (let at = 0; at < count; at += 1)
    for (const { api, connections, costs } of sides)
      costs.push(
        await round(api, () =>
          closedLoop(clients, durationMs, (client) => ask(connections[client % connections.length]!, client)),
        ),
      );
  for (const { connections } of sides) for (const connection of connections) connection.close();
  return sides.map(({ costs }) => costs);
}

async function round(api: ApiCluster, run: () => Promise<LoadResult>): Promise<Costs> {
  const cpu = (): number[] => api.cluster.pids().map((pid) => exactCpuSeconds(pid));
  const leaderAt = api.cluster.pids().indexOf(api.pid);
  const before = cpu();
  const load = process.cpuUsage();
  const result = await run();
  const { user, system } = process.cpuUsage(load);
  const spent = cpu().map((now, at) => ((now - (before[at] ?? 0)) * 1e6) / result.done);
  if (result.failed > 0) throw new Error(`${result.failed} requests failed`);
  const leader = spent[leaderAt] ?? 0;
  return {
    leader,
    followers: spent.reduce((sum, one) => sum + one, 0) - leader,
    client: (user + system) / result.done,
    perSecond: result.perSecond,
  };
}

/** Prints a row as "before → now", with the factor of improvement. */
function show(cells: string[], [before = [], now = []]: Costs[][]): void {
  const pair = (of: (costs: Costs) => number, part = QUIET_PART): [number, number] => [
    percentile(before.map(of), part),
    percentile(now.map(of), part),
  ];
  const text = ([a, b]: [number, number]): string => `${a.toFixed(0)} → ${b.toFixed(0)}`;
  const leader = pair((costs) => costs.leader);
  const nodes = pair((costs) => costs.leader + costs.followers);
  const rate = pair((costs) => costs.perSecond, 1 - QUIET_PART);
  row([
    ...cells,
    text(leader),
    text(pair((costs) => costs.followers)),
    text(pair((costs) => costs.client)),
    text(rate),
    leader[0] / leader[1],
    nodes[0] / nodes[1],
    rate[1] / rate[0],
  ]);
}
