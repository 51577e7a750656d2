/**
 * `npm run bench -- consensus [--quick]` compares three Kontiki processes with three etcd members on the same disk, in
 * alternating rounds. It prints ratios and targets and asserts nothing: background load changes absolute figures much
 * more than the ratio of interleaved rounds. docs/reference/benchmarks.md has the tables.
 *
 * - `--only writes,reads`: the replicated store compared with etcd's
 * - `--only failover`: the leader is killed or stopped
 * - `--only memory`: memory and the restart of all members with 100,000 keys
 * - `--only api`: ConfigMaps through @kubernetes/client-node
 * - `--only in-process`: three replicas in one process, with their disks and TLS links but no client
 * - `--only blocks`: the delay of a 1 ms timer while a snapshot is taken, sent and installed
 *
 * A single writer, the hand-over, the restart of one member and the idle cost are measured by `summary`.
 *
 * Both sides are warmed up for 3 s with 50 clients before the first round, since V8 compiles while it runs. The Kontiki
 * client uses a certificate that an administrator gets from POST /cluster/v1/client-certificate
 * (src/node/network/client-address.ts).
 */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { startEtcd, type EtcdCluster } from './etcd.ts';
import { blocks } from './blocks.ts';
import { bundleCheckout, OWN_CHECKOUT } from './checkouts.ts';
import { inProcess } from './in-process.ts';
import { startKontiki, type KontikiCluster, type StoreClient } from './kontiki.ts';
import { closedLoop, cpuSeconds, memoryMb, median, row, titles, type LoadResult } from './load.ts';
import { benchmarkEtcd } from './peer-programs.ts';
import { userTable } from './user.ts';

const PARTS = ['writes', 'reads', 'api', 'failover', 'memory', 'in-process', 'blocks'];
const PORT = 21_743;
const ETCD_PORT = 21_379;
const KEYS = 10_000;
const WARM_UP_MS = 3000;
/** The time after which a failover trial is abandoned. */
const NEVER_MS = 30_000;
/**
 * The number of connections that the clients of each compared system share. Each connection multiplexes its requests.
 */
const CONNECTIONS_MAX = 1;

export interface Sizes {
  roundMs: number;
  rounds: number;
  trials: number;
  keys: number;
  bytes: number[];
}

const FULL: Sizes = { roundMs: 3000, rounds: 5, trials: 20, keys: 100_000, bytes: [256, 3072] };
const QUICK: Sizes = { roundMs: 1200, rounds: 2, trials: 3, keys: 100_000, bytes: [256, 3072] };

type Cell = LoadResult & { cpuMsPerOp: number; loadCpuMsPerOp: number };
type Side = { name: string; pids: () => number[]; connect: () => Promise<StoreClient> };
type Pair = { ours: Cell; theirs: Cell };

function passed(ratio: number, bar: { least?: number; most?: number }): string {
  if (bar.least !== undefined) return `${ratio >= bar.least ? 'PASS' : 'MISSED'} (>= ${bar.least})`;
  return `${ratio <= (bar.most ?? 0) ? 'PASS' : 'MISSED'} (<= ${bar.most})`;
}

async function measure(
  side: Side,
  clients: number,
  roundMs: number,
  operation: (client: StoreClient, key: string) => Promise<void>,
): Promise<Cell> {
  const count = Math.min(clients, CONNECTIONS_MAX);
  const connections = await Promise.all(Array.from({ length: count }, () => side.connect()));
  try {
    const pids = side.pids();
    const cpu = (): number => pids.reduce((sum, pid) => sum + cpuSeconds(pid), 0);
    const before = cpu();
    const ownBefore = process.cpuUsage();
    let at = 0;
    const result = await closedLoop(clients, roundMs, (id) => {
      at = (at * 16_807 + 1) % 2_147_483_647;
      return operation(connections[id % count] as StoreClient, `bench/${at % KEYS}`);
    });
    const own = process.cpuUsage(ownBefore);
    const operations = Math.max(1, result.done);
    return {
      ...result,
      cpuMsPerOp: ((cpu() - before) * 1000) / operations,
      loadCpuMsPerOp: (own.user + own.system) / 1000 / operations,
    };
  } finally {
    for (const connection of connections) connection.close();
  }
}

function middle(cells: Cell[]): Cell {
  const names = ['perSecond', 'p50Ms', 'p99Ms', 'failed', 'done', 'cpuMsPerOp', 'loadCpuMsPerOp'] as const;
  return Object.fromEntries(names.map((name) => [name, median(cells.map((cell) => cell[name]))])) as unknown as Cell;
}

async function inTurns(
  sides: [Side, Side],
  clients: number,
  sizes: Sizes,
  operation: (client: StoreClient, key: string) => Promise<void>,
): Promise<Pair> {
  const cells: [Cell[], Cell[]] = [[], []];
  for (let round = 0; round < sizes.rounds; round += 1) {
    for (const which of [0, 1] as const)
      cells[which].push(await measure(sides[which], clients, sizes.roundMs, operation));
  }
  return { ours: middle(cells[0]), theirs: middle(cells[1]) };
}

const COLUMNS = [
  'Kontiki, a second',
  'etcd, a second',
  'Times as good',
  'Kontiki p50 / p99, ms',
  'etcd p50 / p99, ms',
  'CPU ms each: Kontiki / etcd',
  'CPU ms of their load',
  'Failed',
];

function showPair(clients: number, { ours, theirs }: Pair): void {
  const latency = ({ p50Ms, p99Ms }: Cell): string => `${p50Ms.toFixed(1)} / ${p99Ms.toFixed(1)}`;
  const both = (field: keyof Cell, digits: number): string =>
    `${ours[field].toFixed(digits)} / ${theirs[field].toFixed(digits)}`;
  row([
    String(clients),
    ours.perSecond,
    theirs.perSecond,
    ours.perSecond / theirs.perSecond,
    latency(ours),
    latency(theirs),
    both('cpuMsPerOp', 3),
    both('loadCpuMsPerOp', 3),
    both('failed', 0),
  ]);
}

const WRITE_BARS: Record<number, number[]> = { 256: [1.1, 2, 2.5, 2.5], 3072: [1.2, 1.5, 1.5, 1.5] };
const P50_BARS: Record<number, number> = { 1: 0.8, 100: 0.4 };

async function writes(
  sides: [Side, Side],
  sizes: Sizes,
  { clients: clientCounts, etcdTls }: ConsensusOptions,
): Promise<void> {
  for (const bytes of sizes.bytes) {
    const value = new Uint8Array(bytes).fill(120);
    console.log(
      `\n## Writes of ${bytes} B: raw transactions over a client's peer link (TLS, certificates both ways); etcd: puts over ${etcdTls ? 'gRPC on TLS' : 'clear-text gRPC'} to its leader\n`,
    );
    titles([`Clients that write ${bytes} B`, ...COLUMNS]);
    const bars: string[] = [];
    for (const clients of clientCounts) {
      const pair = await inTurns(sides, clients, sizes, (client, key) => client.put(key, value));
      showPair(clients, pair);
      const ratio = pair.ours.perSecond / pair.theirs.perSecond;
      const least = WRITE_BARS[bytes]?.[[1, 10, 100, 1000].indexOf(clients)] ?? 0;
      bars.push(`${bytes} B, ${clients} clients: throughput ${ratio.toFixed(2)} x ${passed(ratio, { least })}`);
      const most = P50_BARS[clients];
      const p50 = pair.ours.p50Ms / pair.theirs.p50Ms;
      if (most !== undefined)
        bars.push(`${bytes} B, ${clients} clients: p50 ${p50.toFixed(2)} x ${passed(p50, { most })}`);
    }
    console.log(`\n${bars.map((bar) => `- ${bar}`).join('\n')}`);
  }
}

async function reads(sides: [Side, Side], sizes: Sizes): Promise<void> {
  const value = new Uint8Array(256).fill(120);
  for (const side of sides) {
    const client = await side.connect();
    for (let from = 0; from < KEYS; from += 500)
      await Promise.all(Array.from({ length: 500 }, (_, i) => client.put(`bench/${from + i}`, value)));
    client.close();
  }
  console.log('\n## Linearizable reads of 256 B at the leader\n');
  titles(['Clients that read', ...COLUMNS]);
  const bars: string[] = [];
  for (const clients of [1, 100]) {
    const pair = await inTurns(sides, clients, sizes, (client, key) => client.get(key));
    showPair(clients, pair);
    const ratio = pair.ours.perSecond / pair.theirs.perSecond;
    bars.push(`linearizable reads, ${clients} clients: ${ratio.toFixed(2)} x ${passed(ratio, { least: 1.5 })}`);
  }
  console.log(`\n${bars.map((bar) => `- ${bar}`).join('\n')}`);
}

/** Sends a put to every client each 10 ms, and returns the time until one succeeds. */
function untilServed(clients: StoreClient[], key: string): Promise<number> {
  const start = performance.now();
  const value = new Uint8Array(8);
  return new Promise((resolve) => {
    let done = false;
    const timer = setInterval(() => {
      if (performance.now() - start > NEVER_MS) {
        clearInterval(timer);
        resolve(NaN);
      }
      for (const client of clients) {
        client.put(key, value).then(
          () => {
            if (!done) resolve(performance.now() - start);
            done = true;
            clearInterval(timer);
          },
          () => undefined, // Puts fail while there is no leader, so wait for a later attempt.
        );
      }
    }, 10);
  });
}

/**
 * Returns the longest interval without a successful put, measured until `isOver` is true and one more put has
 * succeeded. It is used for a leadership transfer, where the old leader may still serve the first puts, so
 * `untilServed` would not measure the outage.
 */
async function longestGap(clients: StoreClient[], key: string, isOver: () => boolean): Promise<number> {
  const value = new Uint8Array(8);
  const start = performance.now();
  let last = start;
  let longest = 0;
  const served = (): void => {
    const now = performance.now();
    longest = Math.max(longest, now - last);
    last = now;
  };
  let end = Infinity;
  while (last <= end && performance.now() - start < NEVER_MS) {
    if (end === Infinity && isOver()) end = performance.now();
    // Puts fail while there is no leader, so wait for a later attempt.
    for (const client of clients) client.put(key, value).then(served, () => undefined);
    await sleep(5);
  }
  return last > end ? longest : NaN;
}

/** The signal sent to the leader. */
type Signal = 'SIGKILL' | 'SIGSTOP' | 'SIGTERM';
type Disturbance = { name: string; signal: Signal; most: number; isAfterLoad?: true };
const DISTURBANCES: Disturbance[] = [
  { name: 'kill -9', signal: 'SIGKILL', most: 0.4 },
  { name: 'SIGSTOP, idle', signal: 'SIGSTOP', most: 0.5 },
  { name: 'SIGSTOP, after load', signal: 'SIGSTOP', most: 0.5, isAfterLoad: true },
];
/** Kontiki's election timeout is longer for up to a minute after load, such as the warm-up. */
const CALM_MS = 65_000;
const HEAVY_LOAD = { clients: 100, ms: 10_000, value: new Uint8Array(256) };

const writeHeavily = (side: Side): Promise<Cell> =>
  measure(side, HEAVY_LOAD.clients, HEAVY_LOAD.ms, (client, key) => client.put(key, HEAVY_LOAD.value));

/** Returns the longest time without a successful write that this signal to the leader causes. */
function pause(clients: StoreClient[], signal: Signal, hasEnded: () => boolean): Promise<number> {
  if (signal === 'SIGTERM') return longestGap(clients, 'trial', hasEnded);
  return untilServed(clients, 'trial');
}

export async function ourTrial(cluster: KontikiCluster, signal: Signal): Promise<number> {
  const leader = await cluster.leader();
  const survivors = cluster.shape.nodes.map(({ name }) => name).filter((name) => name !== leader);
  const clients = await Promise.all(survivors.map((name) => cluster.client(name)));
  await Promise.all(clients.map((client) => client.put('trial', new Uint8Array(8))));
  const pid = cluster.pidOf(leader);
  process.kill(pid, signal);
  const ms = await pause(clients, signal, () => cluster.pidOf(leader) === 0);
  for (const client of clients) client.close();
  if (signal === 'SIGSTOP') process.kill(pid, 'SIGCONT');
  else {
    while (cluster.pidOf(leader) !== 0) await sleep(20);
    cluster.launch(leader);
  }
  await cluster.untilReady();
  await sleep(300);
  return ms;
}

export async function theirTrial(etcd: EtcdCluster, signal: Signal): Promise<number> {
  const index = await etcd.leader();
  const clients = await Promise.all([0, 1, 2].filter((i) => i !== index).map(etcd.client));
  await Promise.all(clients.map((client) => client.put('trial', new Uint8Array(8))));
  const member = etcd.members[index];
  const hasEnded = (): boolean => member?.process.exitCode !== null || member.process.signalCode !== null;
  member?.process.kill(signal);
  const ms = await pause(clients, signal, hasEnded);
  for (const client of clients) client.close();
  if (signal === 'SIGSTOP') member?.process.kill('SIGCONT');
  else {
    while (!hasEnded()) await sleep(20);
    await etcd.restart(index);
  }
  await sleep(1000);
  return ms;
}

/** Kontiki's election timeout follows the pauses that its members have had lately. */
async function failover({ kontiki: cluster, etcd, sides }: Both, sizes: Sizes): Promise<void> {
  console.log(`\n## The leader fails: until a put succeeds on a survivor, ${sizes.trials} trials each, in turns\n`);
  titles([
    'The leader gets',
    'Kontiki, median ms',
    'Kontiki, longest',
    'etcd, median ms',
    'etcd, longest',
    'Times as good',
  ]);
  const bars: string[] = [];
  await sleep(CALM_MS);
  for (const { name, signal, most, isAfterLoad } of DISTURBANCES) {
    const ours: number[] = [];
    const theirs: number[] = [];
    for (let trial = 0; trial < sizes.trials; trial += 1) {
      if (isAfterLoad) await writeHeavily(sides[0]);
      ours.push(await ourTrial(cluster, signal));
      if (isAfterLoad) await writeHeavily(sides[1]);
      theirs.push(await theirTrial(etcd, signal));
    }
    const ratio = median(ours) / median(theirs);
    row([name, median(ours), Math.max(...ours), median(theirs), Math.max(...theirs), 1 / ratio]);
    bars.push(`${name}: median ${ratio.toFixed(2)} x ${passed(ratio, { most })}`);
    if (signal === 'SIGKILL') {
      const max = Math.max(...ours);
      bars.push(`${name}: max ${max.toFixed(0)} ms ${max <= 1000 ? 'PASS' : 'MISSED'} (<= 1000 ms)`);
    }
  }
  console.log(`\n${bars.map((bar) => `- ${bar}`).join('\n')}`);
}

export async function fill(client: StoreClient, keys: number): Promise<void> {
  const value = new Uint8Array(1024).fill(120);
  let next = 0;
  await Promise.all(
    Array.from({ length: 200 }, async () => {
      while (next < keys) {
        next += 1;
        const key = `fill/${next - 1}`;
        // On a busy machine a put may miss its deadline, so it is retried.
        for (let tries = 0; ; tries += 1) {
          const failed = await client.put(key, value).then(
            () => undefined,
            (error: Error) => error,
          );
          if (failed === undefined) break;
          if (tries >= 10) throw failed;
        }
      }
    }),
  );
}

/** Returns the time until a read of the key succeeds. */
export async function untilRead(
  connect: () => Promise<StoreClient>,
  key: string,
  serializable: boolean,
): Promise<number> {
  const start = performance.now();
  for (;;) {
    let client: StoreClient | undefined;
    try {
      client = await connect();
      await client.get(key, { serializable });
      return performance.now() - start;
    } catch {
      await sleep(10); // The node is not up yet, or there is no leader yet.
    } finally {
      client?.close();
    }
    if (performance.now() - start > NEVER_MS) return NaN;
  }
}

async function memory(cluster: KontikiCluster, etcd: EtcdCluster, sides: [Side, Side], sizes: Sizes): Promise<void> {
  const rss = (pids: number[]): number => Math.max(...pids.map(memoryMb));
  const theirPids = (): number[] => etcd.members.map(({ pid }) => pid);
  const idle = [rss(cluster.pids()), rss(theirPids())];
  for (const side of sides) {
    const client = await side.connect();
    await fill(client, sizes.keys);
    client.close();
  }
  await sleep(3000);
  const full = [rss(cluster.pids()), rss(theirPids())];
  const last = `fill/${sizes.keys - 1}`;

  for (const pid of cluster.pids()) process.kill(pid, 'SIGKILL');
  while (cluster.pids().some((pid) => pid !== 0)) await sleep(5);
  for (const { name } of cluster.shape.nodes) cluster.launch(name);
  const ourAll = await untilRead(() => cluster.client('n1'), last, false);
  await Promise.all(etcd.members.map((_, i) => killMember(etcd, i)));
  for (const i of etcd.members.keys()) etcd.launch(i);
  const theirAll = await untilRead(() => etcd.client(0), last, false);
  await cluster.untilReady();
  const again = [rss(cluster.pids()), rss(theirPids())];

  console.log(`\n## Memory (largest of three; Kontiki: the whole node) and restart with ${sizes.keys} keys of 1 KB\n`);
  titles(['', 'Kontiki', 'etcd', 'ratio', 'bar']);
  const show = (name: string, [ours, theirs]: number[], most?: number): void => {
    const ratio = (ours ?? NaN) / (theirs ?? NaN);
    row([name, ours ?? NaN, theirs ?? NaN, ratio, most === undefined ? '' : passed(ratio, { most })]);
  };
  show('RSS before, MB', idle);
  show('RSS with the keys, MB', full, 0.9);
  show('RSS after a restart, MB', again);
  show('all killed, to the first linearizable read, ms', [ourAll, theirAll], 0.7);
}

export async function killMember(etcd: EtcdCluster, index: number): Promise<void> {
  const child = etcd.members[index]?.process;
  const exited = new Promise((resolve) => child?.once('exit', resolve));
  child?.kill('SIGKILL');
  await exited;
}

interface Both {
  kontiki: KontikiCluster;
  etcd: EtcdCluster;
  sides: [Side, Side];
  close(): Promise<void>;
}

/** Starts three Kontiki nodes and three etcd members, and warms them up. */
async function startBoth(directory: string, { etcdTls }: { etcdTls: boolean }): Promise<Both> {
  console.log(`Peer: etcd ${benchmarkEtcd().version}`);
  bundleCheckout(OWN_CHECKOUT);
  const kontiki = await startKontiki(join(directory, 'kontiki'), PORT);
  let etcd: EtcdCluster | undefined;
  const close = async (): Promise<void> => {
    await etcd?.close();
    await kontiki.close();
  };
  try {
    const peer = (etcd = await startEtcd(join(directory, 'etcd'), ETCD_PORT, { tls: etcdTls }));
    // The leader is looked up at most once a second, because a round opens several connections.
    const ourLeader = cached(() => kontiki.leader());
    const theirLeader = cached(() => peer.leader());
    const sides: [Side, Side] = [
      { name: 'Kontiki', pids: kontiki.pids, connect: async () => kontiki.client(await ourLeader()) },
      {
        name: 'etcd',
        pids: () => peer.members.map(({ pid }) => pid),
        connect: async () => peer.client(await theirLeader()),
      },
    ];
    // Warms up both sides so that compiled code is compared: V8 compiles at run time, while Go is compiled in advance.
    for (const side of sides)
      await measure(side, 50, WARM_UP_MS, (client, key) => client.put(key, new Uint8Array(256)));
    return { kontiki, etcd, sides, close };
  } catch (error) {
    await close();
    throw error;
  }
}

export interface ConsensusOptions {
  quick: boolean;
  /** The parts of the benchmark to run. Empty means all. */
  only: string[];
  clients: number[];
  /** The value sizes to measure. Empty means both default sizes. */
  bytes: number[];
  rounds?: number;
  trials?: number;
  /** Whether etcd uses TLS between members and to clients, as it does under Kubernetes and as Kontiki always does. */
  etcdTls: boolean;
}

function sizesOf({ quick, bytes, rounds, trials }: ConsensusOptions): Sizes {
  const sizes = { ...(quick ? QUICK : FULL) };
  if (bytes.length > 0) sizes.bytes = bytes;
  if (rounds !== undefined) sizes.rounds = rounds;
  if (trials !== undefined) sizes.trials = trials;
  return sizes;
}

export async function consensusBench(options: ConsensusOptions): Promise<void> {
  const unknown = options.only.find((part) => !PARTS.includes(part));
  if (unknown !== undefined) throw new Error(`--only has '${unknown}'; give some of ${PARTS.join()}`);
  const sizes = sizesOf(options);
  const wants = (part: string): boolean => options.only.length === 0 || options.only.includes(part);
  const directory = mkdtempSync(join(tmpdir(), 'kt-bench-'));
  let both: Both | undefined;
  try {
    if (wants('in-process')) await inProcess(join(directory, 'in-process'), sizes, options.clients);
    if (wants('blocks')) await blocks(join(directory, 'blocks'));
    if (options.only.length > 0 && options.only.every((part) => part === 'in-process' || part === 'blocks')) return;
    const started = (both = await startBoth(directory, options));
    const { kontiki, etcd: peer, sides } = started;
    const parts: [string, () => Promise<void>][] = [
      ['writes', () => writes(sides, sizes, options)],
      ['reads', () => reads(sides, sizes)],
      ['api', () => userTable(kontiki, sizes.roundMs)],
      ['failover', () => failover(started, sizes)],
      ['memory', () => memory(kontiki, peer, sides, sizes)],
    ];
    for (const [name, run] of parts) {
      if (!wants(name)) continue;
      try {
        await run();
      } catch (error) {
        // The next part still runs, because the machine may only have been too busy for this one.
        console.log(`\n${name} was broken off: ${String(error)}`);
        process.exitCode = 1;
      }
    }
  } finally {
    await both?.close();
    rmSync(directory, { recursive: true, force: true });
  }
}

function cached<T>(ask: () => Promise<T>): () => Promise<T> {
  let known: { at: number; value: Promise<T> } | undefined;
  return () => {
    if (!known || performance.now() - known.at > 1000) known = { at: performance.now(), value: ask() };
    return known.value;
  };
}
