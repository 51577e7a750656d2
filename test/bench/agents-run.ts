/**
 * The part of the agents benchmark (agents.ts) that runs in its own namespaces. Usage: agents-run.ts OPTIONS-AS-JSON
 * DIRECTORY.
 */
import { execFile } from 'node:child_process';
import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import { Agent, request } from 'node:https';
import { join } from 'node:path';
import { json } from 'node:stream/consumers';
import { setTimeout as sleep } from 'node:timers/promises';
import { promisify } from 'node:util';
import { findCondition, isConditionTrue } from '#src/api/object.ts';
import type { Event } from '#src/api/objects/event.ts';
import type { Lease } from '#src/api/objects/namespace.ts';
import type { Node } from '#src/api/objects/node.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import { NOT_READY_TAINT, UNREACHABLE_TAINT } from '#src/api/well-known.ts';
import { errorMessageOf } from '#src/base/errors.ts';
import { AGENT_STATUS_FILE } from '#src/host/last-addresses.ts';
import type { AgentStatus } from '#src/node/agent/agent.ts';
import type { KontikiNodeStatus } from '#src/node/node.ts';
import type { AgentsOptions } from './agents.ts';
import { Machine, makeBridge, meanCpuSeconds, meanMemoryMb } from './agents-machines.ts';
import { row, titles } from './load.ts';
import { sharedMemoryOf } from './processes.ts';

/** The number of agents that start at the same time. */
const JOINS_AT_ONCE = 12;
/** The memory to keep free for the rest of the machine. `POD_MB` is the expected use of a Pod with its shim. */
const RESERVE_MB = 2048;
const POD_MB = 12;
const STEP_MS_MAX = 300_000;
/** How long after the restart the result is checked. It is longer than the node grace period of 40 s. */
const VERDICT_MS = 45_000;

const [, , given = '', directory = ''] = process.argv;
const { count, file, joinSeconds = Infinity } = JSON.parse(given) as AgentsOptions & { file: string };
process.env['KONTIKI_PROGRAM'] = join(directory, 'program');
process.stdin.on('end', () => process.exit(1)).resume();
// If memory runs out anyway, the kernel kills this benchmark's processes first.
writeFileSync('/proc/self/oom_score_adj', '1000');

const servers = [1, 2, 3].map((number) => new Machine(directory, 'server', number));
const agents: Machine[] = [];
const first = servers[0]!;
let connections: Agent | undefined;

function requireMemory(neededMb: number): void {
  const freeMb = Math.floor(Number(/MemAvailable:\s+(\d+)/.exec(readFileSync('/proc/meminfo', 'utf8'))?.[1]) / 1024);
  if (freeMb < neededMb)
    throw new Error(
      `stopped at ${agents.length} of ${count} agents: ${freeMb} MB of memory are available, and ${neededMb} MB have to be; lower --nodes`,
    );
}

/**
 * Polls until the callback returns true. An error in the callback is retried, but an exited node or a lack of memory
 * aborts the wait.
 */
async function until(what: string, pauseMs: number, look: () => Promise<boolean> | boolean): Promise<void> {
  let failure = '';
  for (const endMs = Date.now() + STEP_MS_MAX; Date.now() < endMs; await sleep(pauseMs)) {
    requireMemory(RESERVE_MB / 2);
    for (const machine of [...servers, ...agents]) machine.checkAlive();
    try {
      if (await look()) return;
    } catch (error) {
      failure = `: ${errorMessageOf(error)}`;
    }
  }
  throw new Error(`not within ${STEP_MS_MAX / 1000} s: ${what}${failure}\n${first.logTail()}`);
}

function call<T>({ ip: host }: Machine, path: string, body?: object): Promise<T> {
  if (connections === undefined) {
    const admin = JSON.parse(readFileSync(join(first.data, 'admin.json'), 'utf8')) as Record<string, string>;
    const { authorityPem: ca, certificatePem: cert, privateKeyPem: key } = admin;
    connections = new Agent({ ca, cert, key, keepAlive: true });
  }
  const how = { method: body ? 'POST' : 'GET', headers: { 'content-type': 'application/json' } };
  return new Promise((resolve, reject) => {
    const signal = AbortSignal.timeout(30_000);
    const asked = request({ host, port: 6443, path, agent: connections, signal, ...how }, (response) => {
      const { statusCode = 0 } = response;
      json(response).then(
        (value) => (statusCode < 300 ? resolve(value as T) : reject(new Error(`${path}: ${JSON.stringify(value)}`))),
        reject,
      );
    });
    asked.on('error', reject).end(body && JSON.stringify(body));
  });
}

const list = async <T>(path: string, at = first): Promise<T[]> => (await call<{ items: T[] }>(at, path)).items;
const replicaOf = async (server: Machine) => (await call<KontikiNodeStatus>(server, '/cluster/v1/status')).replica;
const statusOf = ({ data }: Machine): AgentStatus =>
  JSON.parse(readFileSync(join(data, AGENT_STATUS_FILE), 'utf8')) as AgentStatus;

/** Runs a step, and prints its duration and the CPU time that an agent used during it. */
async function step(what: string, work: () => Promise<void>): Promise<void> {
  const beganMs = performance.now();
  const cpuBefore = meanCpuSeconds(agents);
  await work();
  row([what, String(agents.length), (performance.now() - beganMs) / 1000, meanCpuSeconds(agents) - cpuBefore]);
}

async function startServers(): Promise<{ server: string; token: string }> {
  await promisify(execFile)(file, ['version']);
  await makeBridge();
  await first.prepare();
  first.start(file);
  const tokenFile = join(first.data, 'join-token');
  await until('the first server', 200, () => existsSync(tokenFile));
  const joining = { server: `https://${first.ip}:6443`, token: readFileSync(tokenFile, 'utf8').trim() };
  for (const server of servers.slice(1)) {
    await server.prepare(joining);
    server.start(file);
  }
  await until('three voters', 500, async () => (await replicaOf(first)).voters.length === 3);
  return joining;
}

async function joinAgents(joining: { server: string; token: string }): Promise<void> {
  const endMs = Date.now() + joinSeconds * 1000;
  const joinNext = async (): Promise<void> => {
    requireMemory(RESERVE_MB + agents.length * POD_MB);
    const agent = new Machine(directory, 'agent', agents.length + 1);
    agents.push(agent);
    await agent.prepare(joining);
    agent.start(file);
    await until(`${agent.name} is ready`, 250, () => statusOf(agent).ready);
  };
  const joinRest = async (): Promise<void> => {
    if (agents.length === count || Date.now() > endMs) return;
    await joinNext();
    await joinRest();
  };
  // The first agent joins alone, so that the others can use its compile cache.
  await joinNext();
  await Promise.all(Array.from({ length: JOINS_AT_ONCE }, joinRest));
  await until('every agent has its routes', 2000, () => agents.every((agent) => agent.routes() === agents.length + 2));
}

/**
 * Starts one Pod on each agent. The Pods have no tolerations, so they would move as soon as their node is marked
 * unreachable.
 */
async function runPods(): Promise<void> {
  const labels = { app: 'sleep' };
  const onAgent = { key: 'node-role.kubernetes.io/control-plane', operator: 'DoesNotExist' };
  const alone = { labelSelector: { matchLabels: labels }, topologyKey: 'kubernetes.io/hostname' };
  const spec = {
    containers: [{ name: 'sleep', image: 'none', command: ['sleep', 'infinity'] }],
    affinity: {
      nodeAffinity: {
        requiredDuringSchedulingIgnoredDuringExecution: { nodeSelectorTerms: [{ matchExpressions: [onAgent] }] },
      },
      podAntiAffinity: { requiredDuringSchedulingIgnoredDuringExecution: [alone] },
    },
    tolerations: [NOT_READY_TAINT, UNREACHABLE_TAINT].map((key) => ({
      key,
      operator: 'Exists',
      effect: 'NoExecute',
      tolerationSeconds: 0,
    })),
  };
  const path = '/apis/apps/v1/namespaces/default/deployments';
  await call(first, path, {
    metadata: { name: 'sleep' },
    spec: { replicas: agents.length, selector: { matchLabels: labels }, template: { metadata: { labels }, spec } },
  });
  await until('all Pods are ready', 500, async () => {
    const { status } = await call<{ status?: { readyReplicas?: number } }>(first, `${path}/sleep`);
    return status?.readyReplicas === agents.length;
  });
}

async function untilRenewed(sinceMs: number, at: Machine): Promise<void> {
  await until('every agent has renewed its Lease', 1000, async () => {
    const leases = await list<Lease>('/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases', at);
    const renewed = leases.filter(({ spec }) => Date.parse(spec?.renewTime ?? '') > sinceMs);
    return renewed.filter(({ metadata }) => metadata.name?.startsWith('agent')).length === agents.length;
  });
}

/** Returns one string per Pod that changes if the Pod is replaced, restarted or briefly unready. */
const podMarks = async (): Promise<string[]> =>
  (await list<Pod>('/api/v1/namespaces/default/pods')).map(({ metadata, spec, status }) => {
    const { containerID, restartCount } = status?.containerStatuses?.[0] ?? {};
    const since = findCondition(status?.conditions, 'Ready')?.lastTransitionTime;
    return [metadata.uid, metadata.deletionTimestamp, spec?.nodeName, containerID, restartCount, since].join();
  });

/**
 * Returns the nodes that were NotReady at any time since they started. It also checks lastTransitionTime, because
 * Events can be dropped.
 */
async function notReadyNodes(faultMs: number): Promise<string[]> {
  const events = await list<Event>('/api/v1/events?fieldSelector=reason=NodeNotReady');
  const changed = (await list<Node>('/api/v1/nodes')).filter(({ status }) => {
    const since = findCondition(status?.conditions, 'Ready')?.lastTransitionTime ?? '';
    return !isConditionTrue(status?.conditions, 'Ready') || Date.parse(since) > faultMs;
  });
  const names = [
    ...events.map(({ involvedObject }) => involvedObject?.name),
    ...changed.map((one) => one.metadata.name),
  ];
  return [...new Set(names)].map(String);
}

/** Prints the resource use of the nodes while the cluster is idle. */
async function measureIdle(forMs: number): Promise<void> {
  const groups = [agents, ...servers.map((server) => [server])];
  const before = groups.map(meanCpuSeconds);
  const beganMs = performance.now();
  await until('the idle time is over', 1000, () => performance.now() - beganMs >= forMs);
  const seconds = (performance.now() - beganMs) / 1000;
  const used = groups.map((group, at) => (100 * (meanCpuSeconds(group) - before[at]!)) / seconds);
  const { leader } = await replicaOf(first);
  console.log();
  titles(['idle', '% of a core', 'MB, all processes', 'MB, the node alone']);
  for (const [at, group] of groups.entries()) {
    const { name } = group[0]!;
    const what = group === agents ? 'an agent with its Pod' : name + (name === leader ? ', the leader' : '');
    row([what, used[at]!, meanMemoryMb(group), sharedMemoryOf(group.map(({ pid }) => pid)) / group.length]);
  }
}

async function run(): Promise<boolean> {
  const joining = await startServers();
  const termBefore = (await replicaOf(first)).term;
  titles(['step', 'agents', 'seconds', 'CPU s of an agent']);
  await step('all join, and have routes to each other', () => joinAgents(joining));
  await step('a Pod runs on each', runPods);
  const pods = await podMarks();
  const { leader: name, term } = await replicaOf(first);
  const leader = servers.find((server) => server.name === name);
  if (leader === undefined) throw new Error(`${first.name} knows no leader`);

  const faultMs = Date.now();
  await step('the leader is killed; until all Leases are renewed', async () => {
    await leader.kill();
    await untilRenewed(
      Date.now(),
      servers.find((server) => server !== leader)!,
    );
  });
  let restartedMs = 0;
  await step('all servers are killed and started; the same', async () => {
    await Promise.all(servers.map((server) => server.kill()));
    restartedMs = Date.now();
    for (const server of servers) server.start(file);
    await until('a leader', 200, async () => (await replicaOf(first)).leader !== undefined);
    const ledMs = Date.now();
    await untilRenewed(restartedMs, first);
    restartedMs = ledMs;
  });
  await sleep(VERDICT_MS / 3);
  await measureIdle(Math.max(VERDICT_MS / 3, restartedMs + VERDICT_MS - Date.now()));

  const after = new Set(await podMarks());
  const moved = pods.filter((mark) => !after.has(mark)).length;
  const notReady = await notReadyNodes(faultMs);
  const problems = Map.groupBy(
    agents.flatMap((agent) => statusOf(agent).problems ?? []),
    ({ part }) => part,
  );
  console.log(`\nelections before the first kill: ${term - termBefore}`);
  for (const [part, all] of problems) console.log(`problem of ${all.length} agents: ${part}: ${all[0]?.cause}`);
  console.log(`Pods that moved, restarted or were not ready: ${moved} of ${pods.length}`);
  console.log(
    `nodes that became NotReady: ${notReady.length} of ${agents.length + servers.length} ${notReady.join(' ')}`,
  );
  return moved === 0 && notReady.length === 0;
}

try {
  const isHeld = await run();
  console.log(isHeld ? 'PASS' : 'MISSED');
  process.exit(isHeld ? 0 : 1);
} catch (error) {
  console.error(errorMessageOf(error));
  process.exit(1);
}
