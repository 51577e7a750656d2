/**
 * The summary's rows about three busy servers beside three members of etcd. Each round has a fresh cluster, whose
 * leader the clients reach over one connection. Kontiki speaks TLS, and etcd does not.
 */
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { configMap, CONFIG_MAPS } from './api-cluster.ts';
import type { Contender } from './comparison.ts';
import { fill, killMember, ourTrial, theirTrial, untilRead } from './consensus.ts';
import { credentialsOf } from './credentials.ts';
import { startEtcd } from './etcd.ts';
import { Http2Connection } from './http2.ts';
import { startKontiki, type StoreClient } from './kontiki.ts';
import { closedLoop, type LoadResult, median } from './load.ts';
import { benchmarkEtcd } from './peer-programs.ts';
import { cpuOf, familyOf } from './processes.ts';
import type { Note, Row } from './rounds.ts';
import { inScratch, type Scratch } from './scratch.ts';

const PORT = 21_743;
const ETCD_PORT = 21_379;
const ROUND_MS_MAX = 300_000;
const VALUE = new Uint8Array(256).fill(120);
const WARM_UP_CLIENTS = 10;

export interface StoreLoad {
  /** The length of the warm-up of reads, and of that of writes. A new node also finishes its start in this time. */
  warmUpMs: number;
  /** The length of each timed load. */
  loadMs: number;
  /** The number of hand-overs and of restarts in a round, whose figure is their median. */
  trials: number;
  /** The number of keys of 1 KB with which a member restarts. */
  keys: number;
}

export function storeRows() {
  const peer = `etcd ${benchmarkEtcd().version}`;
  return {
    writes: { title: 'writes a second to the store, 1 client', peer, better: 'higher', goal: { times: 1.2 } },
    writeCpu: { title: 'processor time of three servers for such a write, ms', peer, better: 'lower' },
    get: { title: 'GETs a second (etcd: ranges), 1 client', peer, better: 'higher', goal: { figure: 2550 } },
    gets: { title: 'GETs a second (etcd: ranges), 100 clients', peer, better: 'higher' },
    generator: { title: "load generator's processor time for such a GET, µs", peer },
    handOver: {
      title: 'longest pause of writes after SIGTERM to the leader, ms',
      peer,
      better: 'lower',
      isNoisy: true,
      goal: { times: 1 },
    },
    restart: {
      title: 'restart of a killed follower until its first local read, ms',
      peer,
      better: 'lower',
      goal: { figure: 1000 },
    },
  } satisfies Record<string, Row>;
}

interface Store {
  pids: () => number[];
  connectToLeader: () => Promise<StoreClient>;
  /** Reads one object linearizably at the first leader. */
  read: () => Promise<void>;
  handOverMs: () => Promise<number>;
  restartMs: (key: string) => Promise<number>;
}

export const measureStore = (side: Contender, load: StoreLoad, note: Note): Promise<void> =>
  inScratch({
    start: (scratch) => (side.role === 'peer' ? etcdStore(scratch) : kontikiStore(scratch, side.checkout)),
    async use(store) {
      await measureRates(store, load, note);
      await measureRestarts(store, load, note);
    },
    useMsMax: ROUND_MS_MAX,
  });

async function measureRates(
  { pids, connectToLeader, read }: Store,
  { warmUpMs, loadMs }: StoreLoad,
  note: Note,
): Promise<void> {
  const rows = storeRows();
  async function run(clients: number, operation: () => Promise<void>, durationMs = loadMs): Promise<LoadResult> {
    const result = await closedLoop(clients, durationMs, operation);
    if (result.failed > 0) throw new Error(`${result.failed} requests failed`);
    return result;
  }
  const client = await connectToLeader();
  const write = (): Promise<void> => client.put('written', VALUE);
  await run(WARM_UP_CLIENTS, read, warmUpMs);
  await run(WARM_UP_CLIENTS, write, warmUpMs);

  const cpuBefore = cpuOf(familyOf(pids()));
  const writes = await run(1, write);
  note(rows.writes, writes.perSecond);
  note(rows.writeCpu, ((cpuOf(familyOf(pids())) - cpuBefore) * 1000) / writes.done);
  client.close();

  const ownBefore = process.cpuUsage();
  const gets = await run(100, read);
  const { user, system } = process.cpuUsage(ownBefore);
  note(rows.gets, gets.perSecond);
  note(rows.generator, (user + system) / gets.done);
  note(rows.get, (await run(1, read)).perSecond);
}

async function measureRestarts(store: Store, { trials, keys }: StoreLoad, note: Note): Promise<void> {
  const rows = storeRows();
  async function medianOf(trial: () => Promise<number>): Promise<number> {
    const times: number[] = [];
    while (times.length < trials) times.push(await trial());
    if (times.some(Number.isNaN)) throw new Error('the cluster did not answer again after a trial');
    return median(times);
  }
  note(rows.handOver, await medianOf(store.handOverMs));
  const client = await store.connectToLeader();
  await fill(client, keys);
  client.close();
  note(rows.restart, await medianOf(() => store.restartMs(`fill/${keys - 1}`)));
}

async function kontikiStore({ directory, defer }: Scratch, checkout: string): Promise<Store> {
  const cluster = await startKontiki(join(directory, 'kontiki'), PORT, checkout);
  defer(cluster.close);
  const [leader] = await cluster.leaderFirst();
  const api = new Http2Connection(leader!.apiPort, credentialsOf(cluster.layout.kubeconfig));
  defer(() => api.close());
  await api.send('POST', CONFIG_MAPS, configMap('base', VALUE.length));
  return {
    pids: cluster.pids,
    connectToLeader: async () => cluster.client(await cluster.leader()),
    read: () => api.send('GET', `${CONFIG_MAPS}/base`),
    handOverMs: () => ourTrial(cluster, 'SIGTERM'),
    async restartMs(key) {
      const { name } = (await cluster.leaderFirst())[1]!;
      process.kill(cluster.pidOf(name), 'SIGKILL');
      while (cluster.pidOf(name) !== 0) await sleep(5);
      cluster.launch(name);
      const ms = await untilRead(() => cluster.client(name), key, true);
      await cluster.untilReady();
      return ms;
    },
  };
}

async function etcdStore({ directory, defer }: Scratch): Promise<Store> {
  const etcd = await startEtcd(join(directory, 'etcd'), ETCD_PORT);
  defer(etcd.close);
  const connectToLeader = async (): Promise<StoreClient> => etcd.client(await etcd.leader());
  const reader = await connectToLeader();
  defer(reader.close);
  await reader.put('base', VALUE);
  return {
    pids: () => etcd.members.map(({ pid }) => pid),
    connectToLeader,
    read: () => reader.get('base'),
    handOverMs: () => theirTrial(etcd, 'SIGTERM'),
    async restartMs(key) {
      const index = ((await etcd.leader()) + 1) % etcd.members.length;
      await killMember(etcd, index);
      etcd.launch(index);
      return await untilRead(() => etcd.client(index), key, true);
    },
  };
}
