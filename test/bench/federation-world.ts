/**
 * The clusters of `bench -- federation`, the failures injected into them, and the result tables. federation.ts runs
 * this in its own namespaces.
 */
import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';
import type { FederationStatus } from '#src/federation/status.ts';
import { eventually, type Output } from '#test/support/lab.ts';
import type { FederationTask } from './federation.ts';
import { cutOff, heal, playClusters, type PlayedCluster } from './federation-machines.ts';
import { row, titles } from './load.ts';

const [, , text = '{}', directory = ''] = process.argv;
const { parts, graceMs } = JSON.parse(text) as FederationTask;
const REPLICAS = 6;
const URL_OF_WEB = 'http://web.default.svc.clusterset.local/';
const LOOK_MS = 200;
const WAIT_MS = 60_000;
/** The pause that lets the clusters recover before the next part. */
const CALM_MS = 5_000;
/** The time after which every request of a client has completed or timed out. */
const PATIENCE_MS = 4_000;

const WEB = `
apiVersion: apps/v1
kind: Deployment
metadata: { name: web }
spec:
  replicas: ${REPLICAS}
  selector: { matchLabels: { app: web } }
  template:
    metadata: { labels: { app: web } }
    spec:
      terminationGracePeriodSeconds: 10
      containers:
        - name: c
          image: kontiki/demo
          readinessProbe: { httpGet: { port: 8080 }, periodSeconds: 1 }
          # Clients need a moment to learn that a Pod ends.
          lifecycle: { preStop: { sleep: { seconds: 5 } } }
---
apiVersion: v1
kind: Service
metadata: { name: web }
spec: { selector: { app: web }, ports: [{ port: 80, targetPort: 8080 }] }
---
apiVersion: multicluster.x-k8s.io/v1beta1
kind: ServiceExport
metadata: { name: web }
---
apiVersion: policy.karmada.io/v1alpha1
kind: PropagationPolicy
metadata: { name: web }
spec:
  resourceSelectors:
    - { apiVersion: apps/v1, kind: Deployment, name: web }
    - { apiVersion: v1, kind: Service, name: web }
    - { apiVersion: multicluster.x-k8s.io/v1beta1, kind: ServiceExport, name: web }
  placement:
    clusterAffinity: { exclude: [c] }
    replicaScheduling: { replicaSchedulingType: Divided, replicaDivisionPreference: Weighted }
`;

const clientFile = (cluster: string): string => join(directory, `client-${cluster}`);
const CLIENT = fileURLToPath(new URL('federation-client.js', import.meta.url));
const clientOf = (cluster: string): string => `
apiVersion: apps/v1
kind: Deployment
metadata: { name: client }
spec:
  selector: { matchLabels: { app: client } }
  template:
    metadata: { labels: { app: client } }
    spec:
      containers:
        - { name: c, image: none, command: ['${process.execPath}', '${CLIENT}', '${URL_OF_WEB}', '${clientFile(cluster)}'] }
`;

interface Asked {
  at: number;
  ms: number;
  who?: string;
}

function asked(cluster: string): Asked[] {
  const file = clientFile(cluster);
  const lines = existsSync(file) ? readFileSync(file, 'utf8').split('\n').slice(0, -1) : [];
  return lines.map((line) => JSON.parse(line) as Asked);
}

const done = ({ code, stdout, stderr }: Output): string => {
  if (code !== 0) throw new Error(stderr || stdout);
  return stdout;
};

async function ready(cluster: PlayedCluster): Promise<number> {
  const { stdout } = await cluster.kubectl('get', 'pods', '-l', 'app=web', '-o', 'json');
  const { items } = JSON.parse(stdout) as {
    items: { metadata: { deletionTimestamp?: string }; status: { conditions?: { type: string; status: string }[] } }[];
  };
  return items.filter(
    ({ metadata, status }) =>
      metadata.deletionTimestamp === undefined &&
      status.conditions?.some((one) => one.type === 'Ready' && one.status === 'True'),
  ).length;
}

async function statusAt(cluster: PlayedCluster): Promise<Extract<FederationStatus, { isMember: true }>> {
  const { stdout, stderr } = await cluster.kontiki('federation', 'status', '--json');
  if (stdout === '') throw new Error(stderr);
  return JSON.parse(stdout) as Extract<FederationStatus, { isMember: true }>;
}

async function federate(all: PlayedCluster[]): Promise<void> {
  const [first, ...others] = all as [PlayedCluster, ...PlayedCluster[]];
  done(await first.kontiki('federation', 'init', 'world', '--as', first.name));
  for (const other of others) {
    const invitation = done(await first.kontiki('federation', 'invite')).trim();
    done(await other.kontiki('federation', 'join', invitation, '--as', other.name));
  }
  await eventually('three clusters that vote', WAIT_MS, async () => (await statusAt(first)).mayFail === 1);
  await eventually('the kinds of the federation', WAIT_MS, async () => {
    const kinds = ['crd/propagationpolicies.policy.karmada.io', 'crd/serviceexports.multicluster.x-k8s.io'];
    return (await first.kubectl('get', ...kinds)).code === 0;
  });
  await eventually('the Service', WAIT_MS, async () => (await first.apply(WEB)).code === 0);
  for (const one of all)
    await eventually(
      `the client in ${one.name}`,
      WAIT_MS,
      async () => (await one.apply(clientOf(one.name))).code === 0,
    );
}

/** Waits until each cluster has the given number of ready Pods, and returns the seconds since `sinceMs`. */
async function untilReady(sinceMs: number, wanted: [PlayedCluster, number][]): Promise<number> {
  await eventually(`the Pods of ${wanted.map(([{ name }]) => name).join(', ')}`, WAIT_MS, async () => {
    const counts = await Promise.all(wanted.map(async ([cluster, count]) => (await ready(cluster)) === count));
    return counts.every(Boolean);
  });
  return (Date.now() - sinceMs) / 1000;
}

/**
 * Summarizes the requests of a cluster's client between the two times, after waiting for the last one to complete or
 * time out.
 */
async function seen(cluster: string, fromMs: number, toMs: number): Promise<(string | number)[]> {
  await sleep(PATIENCE_MS);
  const all = asked(cluster).filter(({ at }) => at >= fromMs && at <= toMs);
  const good = all.filter(({ who }) => who !== undefined);
  const failed = all.filter(({ who }) => who === undefined);
  const slowest = Math.max(0, ...good.map(({ ms }) => ms));
  const lastBad = Math.max(0, ...failed.map(({ at }) => at - fromMs)) / 1000;
  return [String(all.length), String(failed.length), failed.length === 0 ? '-' : lastBad, String(slowest)];
}

/** Returns the seconds until the client in `cluster` gets a response to a request that began after `sinceMs`. */
async function untilAnswered(cluster: string, sinceMs: number): Promise<number> {
  for (const endMs = Date.now() + WAIT_MS; Date.now() < endMs; await sleep(LOOK_MS)) {
    const times = asked(cluster).flatMap(({ at, ms, who }) => (at >= sinceMs && who !== undefined ? [at + ms] : []));
    if (times.length > 0) return (Math.min(...times) - sinceMs) / 1000;
  }
  return NaN;
}

const say = (title: string): void => console.log(`\n## ${title}\n`);

interface Outage {
  lost: PlayedCluster;
  left: PlayedCluster;
  clients: PlayedCluster[];
  begin: () => Promise<void>;
  end: () => void;
}

async function outage({ lost, left, clients, begin, end }: Outage): Promise<void> {
  const rows: (string | number)[][] = [];
  const beganMs = Date.now();
  await begin();
  const first = await untilAnswered('c', beganMs);
  const full = await untilReady(beganMs, [[left, REPLICAS]]);
  for (const { name } of clients)
    rows.push([`client in ${name}, until all replicas run`, ...(await seen(name, beganMs, Date.now()))]);
  const backMs = Date.now();
  end();
  const back = await untilReady(backMs, [
    [lost, REPLICAS / 2],
    [left, REPLICAS / 2],
  ]);
  for (const { name } of clients)
    rows.push([`client in ${name}, at the return`, ...(await seen(name, backMs, Date.now()))]);
  titles(['first answer from elsewhere, s', 'all replicas elsewhere, s', 'as before after the return, s']);
  row([first, full, back]);
  console.log('');
  titles(['', 'requests', 'failed', 'the last one that failed after, s', 'slowest answer, ms']);
  for (const cells of rows) row(cells);
}

/**
 * Returns the federation's leading cluster, making sure that it is not `one`. If `one` leads, it is partitioned until
 * another cluster does.
 */
async function leaderBut(one: PlayedCluster, other: PlayedCluster): Promise<string> {
  const look = async (): Promise<string | false> => {
    const { leader } = await statusAt(other);
    return leader !== undefined && leader !== one.name && leader;
  };
  if ((await look()) === false) cutOff(one);
  try {
    return await eventually('another leader of the federation', WAIT_MS, look);
  } finally {
    heal();
  }
}

/** Runs the part of the benchmark in which two of the three clusters are powered off. */
async function alone(a: PlayedCluster, others: PlayedCluster[]): Promise<void> {
  const before = await ready(a);
  const beganMs = Date.now();
  await Promise.all(others.map((one) => one.powerOff()));
  await sleep(2 * graceMs);
  console.log(`Pods of web in ${a.name}: ${before} before, ${await ready(a)} after ${(Date.now() - beganMs) / 1000} s`);
  titles(['', 'requests', 'failed', 'the last one that failed after, s', 'slowest answer, ms']);
  row([`client in ${a.name}`, ...(await seen(a.name, beganMs, Date.now()))]);
  for (const args of [
    ['federation', 'status'],
    ['why', 'deployment/web'],
  ]) {
    const { stdout } = await a.kontiki(...args);
    console.log(`\n$ kontiki ${args.join(' ')}\n${stdout}`);
  }
  const backMs = Date.now();
  for (const one of others) one.powerOn();
  await eventually('a leader of the federation', WAIT_MS, async () => (await statusAt(a)).mayFail === 1);
  console.log(`the federation decides again ${(Date.now() - backMs) / 1000} s after their return`);
}

async function main(): Promise<void> {
  const settings = { times: { clusterGraceMs: graceMs }, telemetry: false };
  const all = await playClusters({ directory, names: ['a', 'b', 'c'], machines: 3, settings });
  const [a, b, c] = all as [PlayedCluster, PlayedCluster, PlayedCluster];
  await federate(all);
  const settle = async (): Promise<void> => {
    await untilReady(Date.now(), [
      [a, REPLICAS / 2],
      [b, REPLICAS / 2],
    ]);
    await eventually('answers everywhere', WAIT_MS, async () =>
      (await Promise.all(all.map(({ name }) => untilAnswered(name, Date.now())))).every(Number.isFinite),
    );
    await sleep(CALM_MS);
  };
  await settle();
  console.log(`three clusters of three nodes; times.clusterGraceMs is ${graceMs}`);
  if (parts.includes('off')) {
    say('One cluster loses its power');
    await outage({ lost: b, left: a, clients: [a, c], begin: () => b.powerOff(), end: () => b.powerOn() });
    await settle();
  }
  if (parts.includes('cut')) {
    const [lost, left] = (await leaderBut(c, a)) === b.name ? [b, a] : [a, b];
    say(`The network loses cluster ${lost.name}, which leads the federation`);
    const begin = async (): Promise<void> => await Promise.resolve(cutOff(lost));
    await outage({ lost, left, clients: all, begin, end: heal });
    await settle();
  }
  if (parts.includes('alone')) {
    say('Two of three clusters are off');
    await alone(a, [b, c]);
  }
}

// Exits, and so removes the namespaces, when the parent process that waits for this benchmark is gone.
process.stdin.on('end', () => process.exit(1)).resume();
try {
  await main();
  process.exit(0);
} catch (error) {
  console.error(error);
  if (process.env['KONTIKI_BENCH_KEEP'] !== undefined) await sleep(600_000);
  process.exit(1);
}
