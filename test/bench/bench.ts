/**
 * `npm run bench`: measures Kontiki and etcd alternately on one machine and disk, and prints the ratios. It asserts
 * nothing: a figure that has a goal is marked PASS or MISSED. docs/speed.md has the figures. Data is kept in a
 * temporary directory, and every process that a benchmark started is stopped, even when a part fails.
 *
 *   npm run bench [-- --seconds 5 --kills 10]      a short run: creates through the API, failover, Pods from create to running
 *   npm run bench -- summary [--quick] [--only etcd,node,day] [--keep]      comparisons with other programs, and regressions since the last
 *     release; at most 10 minutes, --keep writes the figures of a release to summary.json (summary.ts)
 *   npm run bench -- kubernetes [--quick] [--nodes 200 --pods 3000] [--only kubernetes,kontiki,run,replace,creates]      rollouts
 *     and creates compared with a real control plane, which micromamba fetches if it is not on PATH; 9 minutes, quick 2 (kubernetes.ts);
 *     [--rounds 3] is for creates; [--servers 3] [--controller-process auto|always|never] are for Kontiki
 *   npm run bench -- neighbours [--quick] [--only kubernetes,kontiki,hot,releases,…]      what one tenant's mistakes cost another,
 *     compared with the same control plane; 10 minutes, quick 6 (neighbours.ts)
 *   npm run bench -- consensus [--quick] [--only writes,reads,api,failover,handover,memory,in-process,blocks] [--clients 1,10]
 *     [--bytes 256] [--rounds 3] [--trials 8] [--etcd-tls]      20 minutes, quick 3; needs etcd (consensus.ts)
 *   npm run bench -- api [--quick] [--only work,verbs,lists,watchers,large,deletes,workers]      6 minutes, quick 2 (api.ts)
 *   npm run bench -- api --against CHECKOUT [--quick]      GET and create compared with another checkout (api-against.ts)
 *   npm run bench -- proxy [--quick]      pages through pods/NAME/proxy; needs Docker
 *   npm run bench -- ingress [--quick] [--only tls|changes]      compared with nginx, Traefik and HAProxy, where they are installed
 *   npm run bench -- scale [--quick] [--nodes 1000 --pods 30000]      thousands of nodes in virtual time
 *   npm run bench -- scheduler [--quick] [--only placement,basic,preemption,cluster]      the workloads of scheduler_perf
 *   npm run bench -- lab [--quick]      simulated leader failures per minute
 *   npm run bench -- start [--quick]      a throw-away cluster until its first custom resource, compared with etcd with kube-apiserver; 1 minute
 *   npm run bench -- commands      what status, why and logs cost compared with kubectl get; needs kubectl
 *   npm run bench -- dashboard      10,000 Pods in Chromium
 *   npm run bench -- dns [--quick]      names of Services, compared with dnsmasq; needs root and dnsperf
 *   npm run bench -- services [--quick]      Services in the kernel, compared with nft alone; needs root
 *   npm run bench -- telemetry [--quick]      series and PromQL compared with Prometheus, 4 minutes
 *   npm run bench -- logs [--quick]      a million lines written and searched
 *   npm run bench -- footprint [FILE]      start, join and idle cost of the file that npm run build makes; needs root
 *   npm run bench -- agents [FILE] [--nodes 40] [--join-seconds 240]      real agents, while the leader and then all servers are killed;
 *     20 for each core, up to 200; needs root (agents.ts)
 *   npm run bench -- federation [--quick] [--only off,cut,alone]      one, then two of three clusters fail; 10 minutes, needs root
 *   npm run bench -- volumes [--quick] [--only files|bytes|database|comparison] [--against FOLDER]      a replicated volume compared with a plain
 *     loop device, and shared files compared with a directory and with FOLDER, such as an NFS mount; needs root, FUSE and loop devices
 *   npm run bench -- volumes --only files --files 100000      this many files, on shared volumes only
 *   npm run bench -- volumes --second FOLDER      puts the second copy in FOLDER; another disk models a separate machine
 *   npm run bench -- database [--quick] [--trials 20]      PostgreSQL on a replicated volume loses its node 20 times; 20 minutes, needs root
 *   npm run bench -- backups [--quick]      pgbench on 10 GB with and without a backup every five minutes; an hour and 70 GB
 *     of disk, or 6 minutes on 150 MB with --quick; needs root (backups.ts)
 *   npm run bench -- outage [--only reboot,upgrade,engine,crash]      what clients of PostgreSQL and of a site notice of these events;
 *     4 minutes, needs root, dockerd, PostgreSQL and busybox (outage.ts)
 *   npm run bench -- node [--quick] [--only starts,restart,idle]      Pods compared with docker run and Swarm, 5 minutes; needs Docker
 *
 * On a shared machine, rely on the CPU time per operation. Background load changes rates and latencies by a factor of 2
 * to 5, and not equally for both sides: a process that is woken more often per write waits more often for a core.
 */
import { execFile, execFileSync } from 'node:child_process';
import { mkdtempSync, rmSync } from 'node:fs';
import { Agent, request } from 'node:https';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';
import { parseArgs, promisify } from 'node:util';
import { CoreV1Api, KubeConfig } from '@kubernetes/client-node';
import type { ClusterStatus } from '#src/cli/commands/status.ts';
import { etcdPath, startEtcd, type EtcdCluster } from './etcd.ts';
import { agentsBench, agentsThatFit } from './agents.ts';
import { apiAgainst } from './api-against.ts';
import { apiBench } from './api.ts';
import { credentialsOf } from './credentials.ts';
import { commandsBench } from './commands.ts';
import { backupsBench } from './backups.ts';
import { consensusBench } from './consensus.ts';
import { dashboardBench } from './dashboard.ts';
import { databaseBench } from './database.ts';
import { dnsBench } from './dns.ts';
import { federationBench } from './federation.ts';
import { footprintBench } from './footprint.ts';
import { ingressBench } from './ingress.ts';
import { kubernetesBench } from './kubernetes.ts';
import { logsBench } from './logs.ts';
import { neighboursBench } from './neighbours.ts';
import { nodeBench } from './node.ts';
import { outageBench } from './outage.ts';
import { proxyBench } from './proxy.ts';
import { servicesBench } from './services.ts';
import { scaleBench } from './scale.ts';
import { schedulerBench } from './scheduler.ts';
import { startBench } from './start.ts';
import { telemetryBench } from './telemetry.ts';
import { summaryBench } from './summary.ts';
import { labBench } from './lab.ts';
import { volumesBench } from './volumes.ts';
import { closedLoop, cpuSeconds, memoryMb, percentile, row, type LoadResult } from './load.ts';

const { values, positionals } = parseArgs({
  allowPositionals: true,
  options: {
    seconds: { type: 'string', default: '5' },
    kills: { type: 'string', default: '10' },
    quick: { type: 'boolean', default: false },
    only: { type: 'string', default: '' },
    against: { type: 'string' },
    keep: { type: 'boolean', default: false },
    bytes: { type: 'string', default: '' },
    'etcd-tls': { type: 'boolean', default: false },
    rounds: { type: 'string' },
    trials: { type: 'string' },
    files: { type: 'string' },
    second: { type: 'string' },
    'join-seconds': { type: 'string' },
    nodes: { type: 'string' },
    pods: { type: 'string' },
    servers: { type: 'string', default: '3' },
    'controller-process': { type: 'string', default: 'auto' },
    clients: { type: 'string', default: '1,10,100,1000' },
  },
});
if (positionals[0] === 'summary') {
  const { quick, keep, only } = values;
  await summaryBench({ quick, keep, only: only.split(',').filter((part) => part !== '') });
  process.exit();
}
if (positionals[0] === 'kubernetes') {
  const { quick, only, nodes = quick ? 20 : 200, pods = quick ? 200 : 3000 } = values;
  await kubernetesBench({
    nodes: Number(nodes),
    pods: Number(pods),
    controllerProcess: values['controller-process'],
    servers: Number(values.servers),
    createsMs: quick ? 1000 : 4000,
    rounds: Number(values.rounds ?? (quick ? 1 : 3)),
    only: only.split(',').filter((part) => part !== ''),
  });
  process.exit();
}
if (positionals[0] === 'neighbours') {
  await neighboursBench({ quick: values.quick, only: values.only.split(',').filter((part) => part !== '') });
  process.exit();
}
if (positionals[0] === 'consensus') {
  const list = (text: string): string[] => text.split(',').filter((part) => part !== '');
  await consensusBench({
    quick: values.quick,
    etcdTls: values['etcd-tls'],
    only: list(values.only),
    clients: list(values.clients).map(Number),
    bytes: list(values.bytes).map(Number),
    ...(values.rounds === undefined ? {} : { rounds: Number(values.rounds) }),
    ...(values.trials === undefined ? {} : { trials: Number(values.trials) }),
  });
  process.exit();
}
if (positionals[0] === 'api' && values.against !== undefined) {
  await apiAgainst(values.against, { quick: values.quick });
  process.exit();
}
if (positionals[0] === 'api') {
  await apiBench({ quick: values.quick, only: values.only === '' ? undefined : values.only.split(',') });
  process.exit();
}
if (positionals[0] === 'federation') {
  await federationBench({ quick: values.quick, only: values.only.split(',').filter((part) => part !== '') });
  process.exit();
}
if (positionals[0] === 'node') {
  await nodeBench({ quick: values.quick, only: values.only.split(',').filter((part) => part !== '') });
  process.exit();
}
if (positionals[0] === 'agents') {
  const joinSeconds = values['join-seconds'] === undefined ? undefined : Number(values['join-seconds']);
  await agentsBench({ count: Number(values.nodes ?? agentsThatFit()), file: positionals[1], joinSeconds });
  process.exit();
}
if (positionals[0] === 'footprint') {
  await footprintBench(positionals[1]);
  process.exit();
}
if (positionals[0] === 'logs') {
  await logsBench({ quick: values.quick });
  process.exit();
}
if (positionals[0] === 'lab') {
  await labBench({ quick: values.quick });
  process.exit();
}
if (positionals[0] === 'start') {
  await startBench({ quick: values.quick });
  process.exit();
}
if (positionals[0] === 'ingress') {
  await ingressBench({ quick: values.quick, only: values.only });
  process.exit();
}
if (positionals[0] === 'proxy') {
  await proxyBench({ quick: values.quick });
  process.exit();
}
if (positionals[0] === 'scheduler') {
  await schedulerBench({ quick: values.quick, only: values.only.split(',').filter((part) => part !== '') });
  process.exit();
}
if (positionals[0] === 'commands') {
  await commandsBench();
  process.exit();
}
if (positionals[0] === 'dashboard') {
  await dashboardBench();
  process.exit();
}
if (positionals[0] === 'dns') {
  await dnsBench({ quick: values.quick });
  process.exit();
}
if (positionals[0] === 'services') {
  await servicesBench({ quick: values.quick });
  process.exit();
}
if (positionals[0] === 'volumes') {
  const { quick, only, against: beside = '', second, files } = values;
  await volumesBench({
    quick,
    only,
    beside,
    ...(second !== undefined && { second }),
    ...(files !== undefined && { files: Number(files) }),
  });
  process.exit();
}
if (positionals[0] === 'outage') {
  await outageBench({ only: values.only.split(',').filter((part) => part !== '') });
  process.exit();
}
if (positionals[0] === 'backups') {
  await backupsBench({ quick: values.quick });
  process.exit();
}
if (positionals[0] === 'database') {
  await databaseBench({ losses: Number(values.trials ?? (values.quick ? 2 : 20)) });
  process.exit();
}
if (positionals[0] === 'telemetry') {
  await telemetryBench({ quick: values.quick });
  process.exit();
}
if (positionals[0] === 'scale') {
  const { quick, nodes, pods } = values;
  scaleBench({ quick, ...(nodes && pods ? { nodes: Number(nodes), pods: Number(pods) } : {}) });
  process.exit();
}
const durationMs = Number(values.seconds) * 1000;
const kills = Number(values.kills);
const VALUE_BYTES = 256;
const CLIENTS = [1, 10, 100];
const PORT = 26_443;
const ETCD_PORT = 22_379;

const directory = mkdtempSync(join(tmpdir(), 'kt-bench-'));
const data = join(directory, 'kontiki');
const project = fileURLToPath(new URL('../../', import.meta.url));
const exec = promisify(execFile);

async function kontiki(...args: string[]): Promise<string> {
  const { stdout } = await exec(process.execPath, ['src/main.ts', ...args, '--data', data], {
    cwd: project,
    maxBuffer: 1 << 26,
  });
  return stdout;
}

async function status(): Promise<ClusterStatus> {
  return JSON.parse(await kontiki('status', '--json')) as ClusterStatus;
}

function apiAt(context: string): CoreV1Api {
  const config = new KubeConfig();
  config.loadFromFile(join(data, 'kubeconfig'));
  config.setCurrentContext(context);
  return config.makeApiClient(CoreV1Api);
}

/**
 * Returns a create function that uses Node's https with keep-alive, because the stock client above makes a TLS
 * handshake for every request.
 */
function keepAliveCreate(): (name: string, value: string) => Promise<void> {
  const agent = new Agent({ keepAlive: true, ...credentialsOf(join(data, 'kubeconfig')) });
  return (name, value) =>
    new Promise((resolve, reject) => {
      const options = {
        host: '127.0.0.1',
        port: PORT,
        method: 'POST',
        path: '/api/v1/namespaces/default/configmaps',
        agent,
      };
      const sent = request({ ...options, headers: { 'content-type': 'application/json' } }, (response) => {
        response.resume();
        response.on('end', () =>
          response.statusCode === 201 ? resolve() : reject(new Error(String(response.statusCode))),
        );
      });
      sent.on('error', reject);
      sent.end(JSON.stringify({ apiVersion: 'v1', kind: 'ConfigMap', metadata: { name }, data: { value } }));
    });
}

async function writes(etcd: EtcdCluster | undefined): Promise<void> {
  const value = 'x'.repeat(VALUE_BYTES);
  const bytes = new TextEncoder().encode(value);
  const stock = apiAt('kontiki');
  const clientNode = async (name: string): Promise<void> => {
    await stock.createNamespacedConfigMap({ namespace: 'default', body: { metadata: { name }, data: { value } } });
  };
  const keepAlive = keepAliveCreate();
  await writeTable('@kubernetes/client-node (a connection a request)', clientNode, etcd, bytes);
  await writeTable("Node's https, connections kept open", (name) => keepAlive(name, value), etcd, bytes);
}

async function writeTable(
  client: string,
  create: (name: string) => Promise<void>,
  etcd: EtcdCluster | undefined,
  bytes: Uint8Array,
): Promise<void> {
  console.log(
    `\n## Writes of ${VALUE_BYTES} B: create ConfigMap over HTTPS with ${client}; etcd: put over gRPC to its leader\n`,
  );
  row(['clients', 'Kontiki/s', 'p50 ms', 'p99 ms', 'failed', 'etcd/s', 'p50 ms', 'p99 ms', 'ratio']);
  row(Array.from({ length: 9 }, () => '---'));
  for (const clients of CLIENTS) {
    const run = `b${clients}-${Date.now().toString(36)}`;
    const ours = await closedLoop(clients, durationMs, (id, n) => create(`${run}-${id}-${n}`));
    let theirs: LoadResult | undefined;
    if (etcd) {
      const peer = await etcd.client(await etcd.leader());
      theirs = await closedLoop(clients, durationMs, (id, n) =>
        peer.put(`/registry/configmaps/default/${run}-${id}-${n}`, bytes),
      );
      peer.close();
    }
    const ratio = theirs ? ours.perSecond / theirs.perSecond : '-';
    row([
      String(clients),
      ours.perSecond,
      ours.p50Ms,
      ours.p99Ms,
      String(ours.failed),
      theirs?.perSecond ?? '-',
      theirs?.p50Ms ?? '-',
      theirs?.p99Ms ?? '-',
      ratio,
    ]);
  }
}

/** Sends a write to the surviving nodes every 10 ms, and returns the time from the kill until one succeeds. */
async function untilServed(attempts: (() => Promise<unknown>)[]): Promise<number> {
  const start = performance.now();
  return await new Promise((resolve) => {
    let done = false;
    const timer = setInterval(() => {
      for (const attempt of attempts) {
        attempt().then(
          () => {
            if (done) return;
            done = true;
            clearInterval(timer);
            resolve(performance.now() - start);
          },
          () => undefined, // Writes fail while there is no leader, so wait for a later attempt.
        );
      }
    }, 10);
  });
}

async function failover(etcd: EtcdCluster | undefined): Promise<void> {
  const ours: number[] = [];
  const theirs: number[] = [];
  for (let trial = 0; trial < kills; trial += 1) {
    const before = await status();
    const leader = before.nodes.find((node) => node.name === before.leader);
    if (!leader?.pid) throw new Error('no leader to kill');
    const survivors = before.nodes.filter((node) => node !== leader).map((node) => apiAt(`kontiki-${node.name}`));
    process.kill(leader.pid, 'SIGKILL');
    let n = 0;
    ours.push(
      await untilServed(
        survivors.map(
          (api) => () =>
            api.createNamespacedConfigMap({
              namespace: 'default',
              body: { metadata: { name: `f-${trial}-${(n += 1)}-${Date.now()}` } },
            }),
        ),
      ),
    );
    await kontiki('start', leader.name);
    if (!etcd) continue;
    const index = await etcd.leader();
    const clients = await Promise.all([0, 1, 2].filter((i) => i !== index).map(etcd.client));
    etcd.members[index]?.process.kill('SIGKILL');
    theirs.push(await untilServed(clients.map((client) => () => client.put(`f-${trial}`, new Uint8Array(8)))));
    for (const client of clients) client.close();
    await etcd.restart(index);
  }
  console.log(`\n## Failover by kill -9, ${kills} trials: first write that succeeds on a survivor\n`);
  row(['', 'median ms', 'max ms']);
  row(['---', '---', '---']);
  row(['Kontiki', percentile(ours, 0.5), Math.max(...ours)]);
  if (etcd) {
    row(['etcd', percentile(theirs, 0.5), Math.max(...theirs)]);
    row(['ratio', percentile(ours, 0.5) / percentile(theirs, 0.5), Math.max(...ours) / Math.max(...theirs)]);
  }
}

async function pods(): Promise<void> {
  console.log('\n## create → Running\n');
  row(['Pods', 'Kontiki s', 'docker run s']);
  row(['---', '---', '---']);
  const api = apiAt('kontiki');
  const docker = hasDocker();
  for (const count of [1, 10]) {
    const names = Array.from({ length: count }, (_, i) => `bench-${count}-${i}`);
    const start = performance.now();
    await Promise.all(
      names.map((name) =>
        api.createNamespacedPod({
          namespace: 'default',
          body: { metadata: { name }, spec: { containers: [{ name: 'c', image: 'kontiki/demo' }] } },
        }),
      ),
    );
    for (;;) {
      const list = await api.listNamespacedPod({ namespace: 'default' });
      if (
        list.items.filter((pod) => names.includes(pod.metadata?.name ?? '') && pod.status?.phase === 'Running')
          .length === count
      )
        break;
      await sleep(20);
    }
    const ours = (performance.now() - start) / 1000;
    let theirs: number | string = '-';
    if (docker) {
      const began = performance.now();
      await Promise.all(
        names.map((name) => exec('docker', ['run', '-d', '--rm', '--network', 'none', '--name', name, 'kontiki/demo'])),
      );
      theirs = (performance.now() - began) / 1000;
      execFileSync('docker', ['rm', '-f', ...names], { stdio: 'ignore' });
    }
    row([String(count), ours, theirs]);
    await Promise.all(
      names.map((name) => api.deleteNamespacedPod({ namespace: 'default', name, gracePeriodSeconds: 0 })),
    );
  }
}

function hasDocker(): boolean {
  try {
    return (
      execFileSync('docker', ['image', 'ls', '-q', 'kontiki/demo'], { stdio: ['ignore', 'pipe', 'ignore'] }).length > 0
    );
  } catch {
    return false; // There is no engine or no such image, so the column stays empty.
  }
}

async function idle(startupMs: number): Promise<void> {
  const nodes = (await status()).nodes;
  await sleep(3000);
  const before = nodes.map((node) => cpuSeconds(node.pid ?? 0));
  await sleep(10_000);
  console.log('\n## Cluster of three\n');
  row(['', ...nodes.map((node) => node.name)]);
  row(['---', ...nodes.map(() => '---')]);
  row(['idle RSS MB', ...nodes.map((node) => memoryMb(node.pid ?? 0))]);
  row(['idle CPU % of a core', ...nodes.map((node, i) => (cpuSeconds(node.pid ?? 0) - (before[i] ?? 0)) * 10)]);
  console.log(`\nstart-up to all Ready: ${(startupMs / 1000).toFixed(2)} s`);
}

let etcd: EtcdCluster | undefined;
try {
  const began = performance.now();
  await kontiki('up', '--detach', '--port', String(PORT), '--nodes', '3');
  const startupMs = performance.now() - began;
  await idle(startupMs);
  if (etcdPath) etcd = await startEtcd(join(directory, 'etcd'), ETCD_PORT);
  else console.log('etcd is not installed (Debian: etcd-server); its columns stay empty');
  await writes(etcd);
  await failover(etcd);
  await pods();
} finally {
  await etcd?.close();
  await kontiki('down').catch(() => undefined); // The cluster may never have started, in which case the error above reports why.
  rmSync(directory, { recursive: true, force: true });
}
