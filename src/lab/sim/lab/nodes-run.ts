/**
 * An experiment's run with whole nodes: a Deployment, nodes that fail, and how long its Pods are missing. Everything that the
 * tier of nodes checks after every event is checked here, too.
 * Read next: cluster.ts (the nodes), run.ts (the same for consensus alone).
 */
import type { Policies } from '#src/base/ports/policies.ts';
import { faultsOf, type PlannedFault } from '#src/lab/chance.ts';
import type { Ending, Outcome, Run } from '#src/lab/experiment.ts';
import type { FaultKind } from '#src/lab/faults.ts';
import type { NodeTimes } from '#src/node/config.ts';
import type { ReplicaMutation } from '#src/consensus/replica/replica.ts';
import { messageOf } from '#src/base/fault.ts';
import { ApiClient } from '../http.ts';
import type { SimNode } from '../node.ts';
import { createSimCluster, type SimCluster } from '../cluster.ts';
import type { Violation } from '../history.ts';
import { Faults } from '../engine.ts';
import { beginNodeFault, cutBetween } from '../faults.ts';
import { areLevel, finalsOf } from '../run.ts';
import { createTrace } from '../state-checks.ts';
import { ApiLoad, type ApiHost } from './api-load.ts';
import { OF_PROCESSES } from './faults.ts';
import { ownCode } from './recorder.ts';
import type { World } from '../clock.ts';

const deploymentsPath = '/apis/apps/v1/namespaces/default/deployments';
const retryMs = 200;
const readyMs = 120_000;
const policyFile = 'policy.ts';
const whyMax = 3;
/** The time after the end within which all nodes must have the same state. */
const levelMs = 60_000;
/** The faults that the tier of nodes can cause. */
export const NODE_FAULTS: readonly FaultKind[] = [
  'kill',
  'power',
  'pause',
  'isolate',
  'deaf',
  'mute',
  'cut',
  'slow-disk',
];

/** `policy` is the export of the variant's module, if it names one. */
export async function playWithNodes(run: Run, policy: unknown, settle: () => Promise<void>): Promise<Outcome> {
  const { world, variant, seed } = run;
  /** Failures of the policy. After one the built-in rules would be measured, so the run does not count. */
  const policyFaults = new Set<string>();
  const cluster = clusterFor(run, { policy, settle, onPolicyFault: (why) => void policyFaults.add(why) });
  const planned = faultsOf(world, seed);
  const pods = new RunningPods(hostsIn(cluster), world.pods.replicas);
  const told = { missed: 0, idle: 0 };
  const faults = new Faults<PlannedFault>(cluster.world, { begin: (fault) => begin(cluster, fault, told) });
  const load = new ApiLoad(hostOf(cluster), 'lab');
  const isAsked = world.load.writesPerSecond + world.load.readsPerSecond > 0;
  let beganMs = 0;
  await cluster.play(async () => {
    await cluster.up();
    await deploy(cluster, world.pods, schedulerOf(policy));
    const isReady = (): boolean => policyFaults.size > 0 || pods.running() === world.pods.replicas;
    if (!(await cluster.until(isReady, readyMs)))
      cluster.report({ kind: 'liveness', message: `the Pods did not run within ${readyMs} ms` });
    beganMs = cluster.world.nowMs();
    pods.begin();
    if (isAsked)
      load.play(world, seed).catch((error: unknown) => cluster.report({ kind: 'mistake', message: messageOf(error) }));
    faults.start(planned);
    await cluster.until(() => cluster.violations.length + policyFaults.size > 0, world.durationMs);
    pods.end();
    if (isAsked && policyFaults.size === 0) await judge(cluster, load);
  });
  const [ending, why] = endingOf(cluster.violations, [...policyFaults]);
  const trace = createTrace();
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
      ...(isAsked ? load.values() : {}),
    },
    samples: {
      replacedMs: pods.replacedMs,
      ...(isAsked ? { writeMs: load.writesMs, readMs: load.readsMs } : {}),
    },
    gaps: pods.gaps.map(([fromMs, toMs]) => [fromMs - beganMs, toMs - beganMs]),
    virtualMs: Math.round(cluster.world.nowMs()),
    worldHash: trace.digest(),
    traceHash: cluster.trace.digest(),
  };
}

function clusterFor(
  { world, variant, seed }: Run,
  options: { policy: unknown; settle: () => Promise<void>; onPolicyFault: (why: string) => void },
): SimCluster {
  const hasPolicy = variant.policy !== undefined;
  const policies = createSimPolicies(ownCode(seed, () => cluster.world.nowMs()));
  if (hasPolicy) policies.put(policyFile, options.policy);
  const cluster: SimCluster = createSimCluster({
    seed,
    nodes: world.members,
    settle: options.settle,
    policies,
    mutations: variant.mutations as ReplicaMutation[],
    onPolicyFault: options.onPolicyFault,
  });
  for (const { config } of cluster.nodes) {
    config.times = { ...config.times, ...timesOf(variant.settings) };
    if (hasPolicy) config.scheduler = { policy: policyFile };
  }
  return cluster;
}

/** How a run with these violations ended, and why. */
export function endingOf(violations: readonly Violation[], policyFaults: readonly string[] = []): [Ending, string[]] {
  const [first] = violations;
  const why = violations.slice(0, whyMax).map(({ kind, message }) => `${kind}: ${message.split('\n')[0]}`);
  if (first !== undefined && first.kind !== 'liveness') return ['unsafe', why];
  if (policyFaults.length > 0)
    return [
      'broken-rule',
      policyFaults.slice(0, whyMax).map((fault) => `the built-in rules placed Pods instead: ${fault}`),
    ];
  return first === undefined ? ['measured', []] : ['stuck', why];
}

/** Clients use the world's time, and there is one client for each node. */
function hostOf(cluster: SimCluster): ApiHost {
  const { nodes, world } = cluster;
  const clients: ApiClient[] = [];
  return {
    nowMs: () => world.nowMs(),
    wait: (ms) => new Promise((resolve) => void world.after(ms, resolve)),
    call(turn, method, path, body) {
      const at = turn % nodes.length;
      const { name } = nodes[at]!;
      clients[at] ??= new ApiClient(cluster, `lab-${name}`);
      clients[at].stayWith(name);
      return clients[at].send(method, path, body);
    },
  };
}

/**
 * Checks the answers that clients got against the final state, as soon as every client has its answer and all nodes have the same
 * state.
 */
async function judge(cluster: SimCluster, load: ApiLoad): Promise<void> {
  const isMended = (): boolean =>
    load.isIdle() && cluster.nodes.every(({ process }) => process?.stage === 'running') && areLevel(cluster);
  if (!(await cluster.until(() => cluster.violations.length > 0 || isMended(), levelMs)))
    cluster.report({ kind: 'liveness', message: `${levelMs} ms after the end the nodes have not applied the same` });
  for (const violation of load.judge(finalsOf(cluster))) cluster.report(violation);
}

function timesOf(settings: Run['variant']['settings']): Partial<NodeTimes> {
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
  { replicas, cpu }: Run['world']['pods'],
  more: { schedulerName?: string },
): Promise<void> {
  const client = new ApiClient(cluster, 'operator');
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
  let isThere = false;
  const ask = async (): Promise<void> => {
    const { status } = await client.send('POST', deploymentsPath, body);
    if (status === 201 || status === 409) isThere = true;
    else cluster.world.after(retryMs, () => void ask());
  };
  void ask();
  await cluster.until(() => isThere, readyMs);
}

/** Returns what ends the fault. `missed`: there was no victim; `idle`: no victim was running. */
function begin(
  cluster: SimCluster,
  { kind, victims, amount }: PlannedFault,
  told: { missed: number; idle: number },
): (() => void) | undefined {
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
  if (OF_PROCESSES.has(kind) && nodes.every(({ process }) => process === undefined)) told.idle += 1;
  if (kind === 'cut') return cutBetween(cluster, first, others);
  const ends = nodes.map((node) =>
    kind === 'slow-disk' ? slowDisk(node, amount) : beginNodeFault(cluster, kind, node),
  );
  return () => {
    for (const end of ends) end?.();
  };
}

function slowDisk({ process }: SimNode, amount: number): () => void {
  if (process) process.disk.faults.syncDelayMs = amount;
  return () => {
    if (process) process.disk.faults.syncDelayMs = 0;
  };
}

/** Runs scheduling policies of loaded modules without files and threads, so that answers repeat with the seed. */

interface SimPolicies extends Policies {
  /** Adds or replaces a policy. With `hangs` it never answers. */
  put(file: string, policy: unknown, options?: { hangs?: boolean }): void;
}

/** `run` calls the code of the policies. */
export function createSimPolicies(run: <T>(act: () => T) => T = (act) => act()): SimPolicies {
  const files = new Map<string, { policy: unknown; hangs: boolean; version: number }>();
  const read = (file: string) => {
    const found = files.get(file);
    if (found === undefined) throw new Error(`there is no file ${file}`);
    return found;
  };
  return {
    put(file, policy, { hangs = false } = {}) {
      files.set(file, { policy, hangs, version: (files.get(file)?.version ?? 0) + 1 });
    },
    fingerprint: async (file) => await Promise.resolve().then(() => String(read(file).version)),
    open(file, module) {
      const { policy, hangs } = read(file);
      let engine: ReturnType<typeof module.createEngine> | undefined;
      let isStopped = false;
      return {
        async ask(question) {
          const own = (engine ??= module.createEngine(policy));
          if (hangs && question !== undefined) return await new Promise<never>(() => undefined);
          // Values are copied, as between threads.
          const answer = structuredClone(run(() => own.answer(structuredClone(question))));
          if (isStopped) throw new Error('it was stopped');
          return await Promise.resolve(answer);
        },
        stop() {
          isStopped = true;
        },
      };
    },
  };
}

// Measures how many Pods of an experiment run, and for how long some are missing.

/** The nodes of a cluster, or of several. */
export interface PodHosts {
  readonly world: World;
  readonly nodes: readonly SimNode[];
  /** Checks that run after every event. */
  readonly checks: { push(check: () => void): unknown };
  /** Nobody reaches this node now. */
  isCutOff(node: SimNode): boolean;
}

export const hostsIn = ({ world, nodes, checks, network }: SimCluster): PodHosts => ({
  ...{ world, nodes, checks },
  isCutOff: ({ name }) =>
    nodes.length > 1 && nodes.every((other) => other.name === name || network.fabric.isCut(other.name, name)),
});

/** Counts running Pods. A Pod on an isolated node does not count, because nobody can reach it. */
export class RunningPods {
  readonly #hosts: PodHosts;
  readonly #wanted: number;
  /** How long Pods were missing, each time until all ran again. */
  readonly replacedMs: number[] = [];
  readonly gaps: [number, number][] = [];
  /** The number of missing Pods, summed over all such times. */
  lost = 0;
  /** The largest number of Pods that were missing at one time. */
  most = 0;
  /** The largest number of surplus Pods: an isolated node goes on running Pods that were replaced elsewhere. */
  doubled = 0;
  missingMs = 0;
  /** The time in which nodes ran without a Pod, summed over all nodes. */
  #freeMs = 0;
  #free = 0;
  #beganMs = 0;
  #fewest = 0;
  #sinceMs: number | undefined;
  #lastMs = 0;
  #missing = 0;
  #isOn = false;

  constructor(hosts: PodHosts, wanted: number) {
    this.#hosts = hosts;
    this.#wanted = wanted;
  }

  running(reachable = true): number {
    let count = 0;
    for (const node of this.#hosts.nodes) {
      if (reachable && this.#hosts.isCutOff(node)) continue;
      for (const { state } of node.engine.containers.values()) if (state.state === 'running') count += 1;
    }
    return count;
  }

  get freeNodes(): number {
    return this.#freeMs / Math.max(1, this.#lastMs - this.#beganMs);
  }

  begin(): void {
    this.#isOn = true;
    this.#beganMs = this.#hosts.world.nowMs();
    this.#lastMs = this.#beganMs;
    this.#free = this.#countFree();
    this.#hosts.checks.push(() => this.#look());
  }

  end(): void {
    this.#look();
    this.#isOn = false;
    if (this.#sinceMs !== undefined) this.#close();
  }

  #look(): void {
    if (!this.#isOn) return;
    const nowMs = this.#hosts.world.nowMs();
    this.missingMs += this.#missing * (nowMs - this.#lastMs);
    this.#freeMs += this.#free * (nowMs - this.#lastMs);
    this.#free = this.#countFree();
    this.#lastMs = nowMs;
    this.#missing = Math.max(0, this.#wanted - this.running());
    this.doubled = Math.max(this.doubled, this.running(false) - this.#wanted);
    if (this.#missing > 0) {
      this.#sinceMs ??= nowMs;
      this.#fewest = Math.max(this.#fewest, this.#missing);
    } else if (this.#sinceMs !== undefined) this.#close();
  }

  #close(): void {
    const nowMs = this.#hosts.world.nowMs();
    const sinceMs = this.#sinceMs ?? nowMs;
    this.replacedMs.push(nowMs - sinceMs);
    this.gaps.push([sinceMs, nowMs]);
    this.lost += this.#fewest;
    this.most = Math.max(this.most, this.#fewest);
    this.#fewest = 0;
    this.#sinceMs = undefined;
  }

  #countFree(): number {
    const isFree = ({ process, engine }: SimNode): boolean =>
      process?.stage === 'running' && ![...engine.containers.values()].some(({ state }) => state.state === 'running');
    return this.#hosts.nodes.filter(isFree).length;
  }
}
