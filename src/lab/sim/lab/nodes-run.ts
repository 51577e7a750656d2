/**
 * Runs an experiment with complete nodes: it creates a Deployment, fails nodes, and measures how long Pods are missing.
 * All per-event checks of the nodes tier run here too.
 * Read next: cluster.ts (the nodes), run.ts (the same for consensus alone).
 */
import { loadStateMachineOverrides } from '#actors/lifecycles.ts';
import { errorMessageOf } from '#src/base/fault.ts';
import type { ReplicaPlantedBug } from '#src/consensus/replica/replica.ts';
import { generateTimedFaults, type TimedFault } from '#src/lab/chance.ts';
import {
  type ExperimentRun,
  type ExperimentRunEnding,
  type ExperimentRunOutcome,
  hasRequests,
} from '#src/lab/experiment.ts';
import type { InjectedFaultKind } from '#src/lab/faults.ts';
import type { NodeTimingSettings } from '#src/node/settings/config.ts';
import { SimApiClient } from '../api-client.ts';
import { createSimCluster, type SimCluster, type SimClusterOptions } from '../cluster.ts';
import { FaultScheduler } from '../engine.ts';
import type { SimViolation } from '../history.ts';
import { beginNodeFault, cutNodeLinks } from '../node-faults.ts';
import type { SimNode } from '../node.ts';
import { haveSameAppliedIndex, readFinalNodeStates } from '../run.ts';
import { createEventTraceHash } from '../state-checks.ts';
import { ApiLoadGenerator, type ApiLoadHost } from './api-load.ts';
import { PROCESS_FAULT_KINDS } from './faults.ts';
import { createDeterministicRunner } from './deterministic-code.ts';
import { createSimPolicyRunner } from './policies.ts';
import { RolloutMeter } from './rollouts.ts';
import { podHostsOfCluster, RunningPodMeter } from './running-pods.ts';
import { buildRunTimeline, type TimelineFault, timelineFaultOf } from '#src/lab/run-timeline.ts';

const deploymentsPath = '/apis/apps/v1/namespaces/default/deployments';
const quotasPath = '/api/v1/namespaces/default/resourcequotas';
const retryMs = 200;
const readyMs = 120_000;
const policyFile = 'policy.ts';
const whyMax = 3;
/** The time after the end of the run within which all nodes must reach the same state. */
const levelMs = 60_000;
/** The faults that can be injected in experiments with complete nodes. */
export const FULL_NODE_SIM_FAULTS: readonly InjectedFaultKind[] = [
  'kill',
  'power',
  'pause',
  'isolate',
  'deaf',
  'mute',
  'cut',
  'slow-link',
  'slow-disk',
];

/**
 * Runs an experiment with complete simulated nodes. `policy` and `lifecycle` are the exports of the variant's modules,
 * if it names any. Faults: LAB_LIFECYCLE.
 */
export async function runFullNodeExperiment(
  run: ExperimentRun,
  policy: unknown,
  settle: () => Promise<void>,
  lifecycle?: unknown,
): Promise<ExperimentRunOutcome> {
  const { world, variant, seed } = run;
  /**
   * The failures of the variant's modules. After such a failure the run would measure something else, so it is excluded
   * from the results.
   */
  const moduleFaults = new Set<string>();
  const onFault = (why: string): void => void moduleFaults.add(why);
  const own = createDeterministicRunner(seed, () => cluster.world.nowMs());
  let refusedCreates = 0;
  const cluster: SimCluster = clusterFor(run, policy, {
    settle,
    onPolicyFault: (why) => onFault(`the built-in rules placed Pods instead: ${why}`),
    controllers: {
      machines:
        variant.lifecycle === undefined ? undefined : loadStateMachineOverrides(lifecycle, { run: own, onFault }),
      onRefusal: ({ verb }) => void (refusedCreates += verb === 'create' ? 1 : 0),
    },
  });
  const rollouts = world.pods.rollouts ? new RolloutMeter(cluster, `${deploymentsPath}/web`) : undefined;
  const planned = generateTimedFaults(world, seed);
  const pods = new RunningPodMeter(podHostsOfCluster(cluster), world.pods.replicas);
  const told: FaultCounts = { missed: 0, idle: 0, acted: [] };
  const faults = new FaultScheduler<TimedFault>(cluster.world, { begin: (fault) => begin(cluster, fault, told) });
  const load = new ApiLoadGenerator(hostOf(cluster), 'lab');
  const isAsked = hasRequests(world.load);
  let beganMs = 0;
  await cluster.play(async () => {
    await cluster.up();
    await deploy(cluster, world.pods, schedulerOf(policy));
    const isReady = (): boolean => moduleFaults.size > 0 || pods.running() === world.pods.replicas;
    if (!(await cluster.until(isReady, readyMs)))
      cluster.report({ kind: 'liveness', message: `the Pods did not run within ${readyMs} ms` });
    beganMs = cluster.world.nowMs();
    pods.begin();
    refusedCreates = 0;
    rollouts
      ?.play(world.pods.rollouts ?? 0)
      .catch((error: unknown) => cluster.report({ kind: 'mistake', message: errorMessageOf(error) }));
    if (isAsked)
      load
        .play(world, seed)
        .catch((error: unknown) => cluster.report({ kind: 'mistake', message: errorMessageOf(error) }));
    faults.start(planned);
    await cluster.until(() => cluster.violations.length + moduleFaults.size > 0, world.durationMs);
    pods.end();
    if (isAsked && moduleFaults.size === 0) await judge(cluster, load);
  });
  const [ending, why] = endingOfFullNodeRun(cluster.violations, [...moduleFaults]);
  const trace = createEventTraceHash();
  trace.text(JSON.stringify(planned));
  return {
    variant: variant.name,
    seed,
    ending,
    why,
    values: {
      lostPods: pods.lost,
      mostLostPods: pods.most,
      doubledPods: pods.doubled,
      missingPodSeconds: pods.missingMs / 1000,
      freeNodes: pods.freeNodes,
      missedFaults: told.missed,
      idleFaults: told.idle,
      ...(world.pods.quota === undefined ? {} : { refusedCreates }),
      ...(rollouts && { unfinishedRollouts: (world.pods.rollouts ?? 0) - rollouts.finishedMs.length }),
      ...(isAsked ? load.values() : {}),
    },
    samples: {
      replacedMs: pods.replacedMs,
      ...(rollouts && { rolloutMs: rollouts.finishedMs }),
      ...(isAsked ? { writeMs: load.writesMs, readMs: load.readsMs } : {}),
    },
    gaps: pods.gaps.map(([fromMs, toMs]) => [fromMs - beganMs, toMs - beganMs]),
    timeline: buildRunTimeline({ world, requests: load.requests, faults: told.acted }),
    virtualMs: Math.round(cluster.world.nowMs()),
    worldHash: trace.digest(),
    traceHash: cluster.trace.digest(),
  };
}

function clusterFor(
  { world, variant, seed }: ExperimentRun,
  policy: unknown,
  options: Pick<SimClusterOptions, 'settle' | 'onPolicyFault' | 'controllers'>,
): SimCluster {
  const hasPolicy = variant.policy !== undefined;
  const policies = createSimPolicyRunner(createDeterministicRunner(seed, () => cluster.world.nowMs()));
  if (hasPolicy) policies.put(policyFile, policy);
  const cluster: SimCluster = createSimCluster({
    seed,
    nodes: world.members,
    policies,
    hasShippedSegments: true,
    mutations: variant.mutations as ReplicaPlantedBug[],
    ...options,
  });
  for (const { config } of cluster.nodes) {
    config.times = { ...config.times, ...timesOf(variant.settings) };
    if (hasPolicy) config.scheduler = { policy: policyFile };
  }
  return cluster;
}

/** How a run with these violations ended, and why. */
export function endingOfFullNodeRun(
  violations: readonly SimViolation[],
  moduleFaults: readonly string[] = [],
): [ExperimentRunEnding, string[]] {
  const [first] = violations;
  const why = violations.slice(0, whyMax).map(({ kind, message }) => `${kind}: ${message.split('\n')[0]}`);
  if (first !== undefined && first.kind !== 'liveness' && !(first.kind === 'mistake' && moduleFaults.length > 0))
    return ['unsafe', why];
  if (moduleFaults.length > 0) return ['broken-rule', moduleFaults.slice(0, whyMax)];
  return first === undefined ? ['measured', []] : ['stuck', why];
}

/** Creates the load generator's host, which uses the world's time and one client per node. */
function hostOf(cluster: SimCluster): ApiLoadHost {
  const { nodes, world } = cluster;
  const clients: SimApiClient[] = [];
  return {
    nowMs: () => world.nowMs(),
    wait: (ms) => new Promise((resolve) => void world.after(ms, resolve)),
    call(turn, method, path, body) {
      const at = turn % nodes.length;
      const { name } = nodes[at]!;
      clients[at] ??= new SimApiClient(cluster, `lab-${name}`);
      clients[at].stayWith(name);
      return clients[at].send(method, path, body);
    },
  };
}

/**
 * Checks the clients' responses against the final state, once every request has been answered and all nodes have the
 * same state.
 */
async function judge(cluster: SimCluster, load: ApiLoadGenerator): Promise<void> {
  const isMended = (): boolean =>
    load.isIdle() &&
    cluster.nodes.every(({ process }) => process?.stage === 'running') &&
    haveSameAppliedIndex(cluster);
  if (!(await cluster.until(() => cluster.violations.length > 0 || isMended(), levelMs)))
    cluster.report({ kind: 'liveness', message: `${levelMs} ms after the end the nodes have not applied the same` });
  for (const violation of load.judge(readFinalNodeStates(cluster))) cluster.report(violation);
}

function timesOf(settings: ExperimentRun['variant']['settings']): Partial<NodeTimingSettings> {
  const names = ['nodeGraceMs', 'podEvictionMs', 'leaseRenewMs'] as const;
  return Object.fromEntries(names.flatMap((name) => (settings[name] === undefined ? [] : [[name, settings[name]]])));
}

/** The scheduler name of the policy, which its Pods must have. */
function schedulerOf(policy: unknown): { schedulerName?: string } {
  const { schedulerName } = (policy ?? {}) as { schedulerName?: unknown };
  return typeof schedulerName === 'string' ? { schedulerName } : {};
}

async function deploy(
  cluster: SimCluster,
  { replicas, cpu, quota }: ExperimentRun['world']['pods'],
  more: { schedulerName?: string },
): Promise<void> {
  const client = new SimApiClient(cluster, 'operator');
  const labels = { app: 'web' };
  const requests = { cpu: `${cpu}m` };
  const body = {
    apiVersion: 'apps/v1',
    kind: 'Deployment',
    metadata: { name: 'web' },
    spec: {
      replicas,
      selector: { matchLabels: labels },
      template: {
        metadata: { labels },
        spec: { containers: [{ name: 'web', image: 'kontiki/demo', resources: { requests } }], ...more },
      },
    },
  };
  if (quota !== undefined) {
    const spec = { hard: { pods: String(quota) } };
    await create(cluster, client, quotasPath, {
      apiVersion: 'v1',
      kind: 'ResourceQuota',
      metadata: { name: 'pods' },
      spec,
    });
  }
  await create(cluster, client, deploymentsPath, body);
}

async function create(cluster: SimCluster, client: SimApiClient, path: string, body: object): Promise<void> {
  let isThere = false;
  const tryCreate = async (): Promise<void> => {
    const { status } = await client.send('POST', path, body);
    if (status === 201 || status === 409) isThere = true;
    else cluster.world.after(retryMs, () => void tryCreate());
  };
  void tryCreate();
  await cluster.until(() => isThere, readyMs);
}

/** `missed` counts faults without a victim, and `idle` those with no running victim. */
interface FaultCounts {
  missed: number;
  idle: number;
  acted: TimelineFault[];
}

/** Begins a fault and returns a function that ends it. */
function begin(cluster: SimCluster, fault: TimedFault, told: FaultCounts): (() => void) | undefined {
  const { kind, victims, amount } = fault;
  const up = cluster.nodes.filter(({ process }) => process?.stage === 'running');
  const leads = ({ process }: SimNode): boolean => process?.node.inspect()?.raft.role === 'leader';
  const named = (victim: string): SimNode[] => {
    if (victim === 'all') return [...cluster.nodes];
    const found =
      victim === 'leader' ? up.find(leads) : victim === 'follower' ? up.find((one) => !leads(one)) : undefined;
    return found === undefined ? cluster.nodes.filter(({ name }) => name === victim) : [found];
  };
  const nodes = [...new Set(victims.flatMap(named))];
  const [first, ...others] = nodes.map(({ name }) => name);
  if (first === undefined) {
    told.missed += 1;
    return undefined;
  }
  if (PROCESS_FAULT_KINDS.has(kind) && nodes.every(({ process }) => process === undefined)) told.idle += 1;
  told.acted.push(timelineFaultOf(fault, [first, ...others]));
  if (kind === 'cut') return cutNodeLinks(cluster, first, others);
  const ends = nodes.map((node) => {
    if (kind === 'slow-link') return slowLinks(cluster, node, amount);
    return kind === 'slow-disk' ? slowDisk(node, amount) : beginNodeFault(cluster, kind, node);
  });
  return () => {
    for (const end of ends) end?.();
  };
}

/** Delays the links between a node and the other nodes. Those of clients stay as they are. */
function slowLinks({ nodes, network }: SimCluster, node: SimNode, delayMs: number): () => void {
  const add = (ms: number): void => {
    for (const other of nodes) if (other !== node) network.addDelay(node.name, other.name, ms);
  };
  add(delayMs);
  return () => add(-delayMs);
}

function slowDisk({ process }: SimNode, amount: number): () => void {
  if (process) process.disk.faults.syncDelayMs = amount;
  return () => {
    if (process) process.disk.faults.syncDelayMs = 0;
  };
}
