/**
 * `kontiki lab run --target local`: executes an experiment's runs on real processes on this machine, one at a time. Two
 * runs that are compared get the same faults and requests, but their delays differ because time is real.
 */
import { existsSync, readFileSync } from 'node:fs';
import { cpus } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { FIXED_TEXTS } from '#src/base/fixed-texts.ts';
import { deriveLeadershipHistory, type RoleLogRecord } from '#src/lab/leadership-history.ts';
import { worldAndVariantOf } from '#src/lab/campaign.ts';
import { generateTimedFaults, type TimedFault } from '#src/lab/chance.ts';
import {
  worldOfVariant,
  type Experiment,
  type ExperimentRunOutcome,
  type ExperimentRun,
  type LabVariant,
} from '#src/lab/experiment.ts';
import { formatViolationReasons, runEndingForViolations } from '#src/lab/sim/lab/load.ts';
import { errorMessageOf, isFault } from '#src/base/fault.ts';
import { LocalLabCluster, LOCALLY_INJECTABLE_FAULTS } from './local-cluster.ts';
import { failedRunOutcome } from './player.ts';
import { loadRaftRules } from '#src/host/rules-module.ts';
import { readLocalTopology, nodeApiUrl, type ClusterFileLayout, type ClusterTopology } from '../local/layout.ts';
import { UsageError } from '../usage.ts';
import { createHttp } from '#src/drivers/http/http.ts';
import type { FinalNodeState, SimViolation } from '#src/lab/sim/history.ts';
import { ApiLoadGenerator, finalStateFromList, type ApiLoadHost } from '#src/lab/sim/lab/api-load.ts';
import { readAdminCredentials } from '../local/admin.ts';
import { DEFAULT_REPLICA_SETTINGS } from '#src/consensus/replica/settings.ts';
import { readSettingsFile } from '#src/host/user-files.ts';
import type { KontikiNodeStatus } from '#src/node/health/status.ts';
import { parseNodeTimingSettings } from '#src/node/settings/times.ts';
import { recordHistory } from './history.ts';
import {
  buildRunTimeline,
  type TimelineFault,
  timelineFaultOf,
  withTimelineOfFirstSeed,
} from '#src/lab/run-timeline.ts';

const DAY_MS = 24 * 3_600_000;
/** A node rounds its timeouts to ticks of this length. */
const TICK_MS = DEFAULT_REPLICA_SETTINGS.tickMs;

/** Refuses options that have no effect on real processes. */
export function requireLocalTargetSupport(experiment: Experiment): void {
  const { world, variants, seeds } = experiment;
  const faults = variants.flatMap((variant) => worldOfVariant(experiment, variant).faults);
  const kind = faults.flatMap(({ kinds }) => kinds).find((one) => !LOCALLY_INJECTABLE_FAULTS.includes(one));
  if (kind !== undefined)
    throw new UsageError(
      `--target local does not support the fault '${kind}'; it has ${LOCALLY_INJECTABLE_FAULTS.join(', ')}`,
    );
  if (seeds.count === 0)
    throw new UsageError("--target local plays no random faults, and 'seeds' is 0: there is nothing to play; set it");
  if (world.tier !== 'consensus') throw new UsageError("--target local plays experiments of 'tier: consensus'");
  const leased = variants.find(({ settings }) => settings['reads'] === 'lease');
  if (leased !== undefined)
    throw new UsageError(
      `--target local does not support 'reads: lease', which ${leased.name} has: a real machine's clock may stand still; leave it out, or play it with --target simulator`,
    );
  const own = variants.find(({ core }) => core !== undefined);
  if (own !== undefined)
    throw new UsageError(`--target local plays Kontiki's own protocol, and ${own.name} has a core of its own`);
  const planted = variants.find(({ mutations }) => mutations.length > 0);
  if (planted !== undefined)
    throw new UsageError(`--target local plants no mistakes, and ${planted.name} has ${planted.mutations.join(', ')}`);
}

/** The number of failed cluster starts after which a variant is abandoned. */
const STARTS_FAILED_MAX = 2;

/**
 * Executes the runs on real nodes. The variants alternate, first to last for one seed and last to first for the next,
 * so that a busy period on the machine affects all of them. `onEarlyEnd` receives a function that stops the nodes,
 * after which the outcomes so far are returned.
 */
export async function runExperimentLocally(
  experiment: Experiment,
  {
    data,
    port,
    note,
    history,
    onEarlyEnd = () => undefined,
  }: {
    data: string;
    port: number;
    note: (text: string) => void;
    /** The folder for the histories that the outside judge reads. */
    history?: string | undefined;
    onEarlyEnd?: (end: () => void) => void;
  },
): Promise<ExperimentRunOutcome[]> {
  requireLocalTargetSupport(experiment);
  const { variants, seeds } = experiment;
  const outcomes: ExperimentRunOutcome[] = [];
  const given = new Set<string>();
  let cluster: LocalLabCluster | undefined;
  const { promise: ended, resolve: end } = Promise.withResolvers<'ended'>();
  onEarlyEnd(() => {
    note('stopping the nodes; results so far are saved');
    (cluster?.abandon() ?? Promise.resolve()).then(
      () => end('ended'),
      (error: unknown) => {
        console.error(`the nodes could not be ended: ${errorMessageOf(error)}; kontiki lab stop does it`);
        end('ended');
      },
    );
  });
  const turns = Array.from({ length: seeds.count }, (_, i) =>
    (i % 2 === 0 ? variants : variants.toReversed()).map((variant) => ({ variant, seed: seeds.first + i })),
  ).flat();
  const play = async (): Promise<void> => {
    let playing: LabVariant | undefined;
    for (const { variant, seed } of turns) {
      if (given.has(variant.name)) continue;
      const run = { ...worldAndVariantOf(experiment, variant), seed };
      if (playing !== variant) {
        await cluster?.down();
        playing = undefined;
        const started = await startFor(run, { data, port, note }, (made) => (cluster = made));
        if ('ending' in started) {
          outcomes.push(started);
          const failures = outcomes.filter(
            ({ ending, variant: of }) => ending === 'not-started' && of === variant.name,
          );
          if (started.ending !== 'not-started' || failures.length >= STARTS_FAILED_MAX) given.add(variant.name);
          continue;
        }
        playing = variant;
      }
      if (cluster === undefined) continue;
      note(`${variant.name}: seed ${seed}`);
      const outcome = withTimelineOfFirstSeed(await playOnce(cluster, run, history), experiment);
      const broken = brokenRuleIn(cluster);
      outcomes.push(broken === undefined ? outcome : failedRunOutcome(variant.name, seed, 'broken-rule', broken));
      if (broken !== undefined || outcome.ending !== 'measured') given.add(variant.name);
    }
  };
  try {
    await Promise.race([play(), ended]);
  } finally {
    // After an interruption the cluster is already stopped, and `down` would wait forever.
    await Promise.race([cluster?.down(), ended]);
  }
  return outcomes;
}

/**
 * Starts the nodes, with one retry because the machine may be too busy. Returns a failed outcome if they do not start.
 */
async function startFor(
  { world, variant, seed }: ExperimentRun,
  { data, port, note }: { data: string; port: number; note: (text: string) => void },
  use: (cluster: LocalLabCluster) => void,
): Promise<LocalLabCluster | ExperimentRunOutcome> {
  let why = '';
  for (const attempt of [1, 2]) {
    const cluster = new LocalLabCluster(data, variant);
    use(cluster);
    try {
      // Load the rule modules first; an error in one would otherwise appear only as a failed start.
      await loadRaftRules(variant.rules);
      note(`${variant.name}: ${world.members} nodes start${attempt === 1 ? '' : ' once more'}`);
      await cluster.up({ nodes: world.members, port });
      return cluster;
    } catch (error) {
      const broken = isFault(error, 'LAB_RULES')
        ? error.message
        : (brokenRuleOf(errorMessageOf(error)) ?? brokenRuleIn(cluster));
      if (broken !== undefined) return failedRunOutcome(variant.name, seed, 'broken-rule', broken);
      why = errorMessageOf(error);
      await cluster.down();
    }
  }
  return failedRunOutcome(variant.name, seed, 'not-started', why);
}

async function playOnce(
  cluster: LocalLabCluster,
  { world, variant, seed }: ExperimentRun,
  history: string | undefined,
): Promise<ExperimentRunOutcome> {
  if (world.leader !== undefined) await cluster.handOverTo(world.leader);
  const clients = new LocalLoad(cluster.layout, cluster.shape, seed);
  const { load } = clients;
  const recorder =
    history === undefined
      ? undefined
      : await recordHistory({
          nodes: cluster.shape.nodes.map((node) => ({ name: node.name, url: nodeApiUrl(node) })),
          credentials: readAdminCredentials(cluster.layout),
          seed,
          readsStale: world.load.reads === 'local',
        });
  const planned = generateTimedFaults(world, seed);
  const startedMs = Date.now();
  const usedBefore = processorTimes();
  const struck: { atMs: number; members: string[] }[] = [];
  const acted: TimelineFault[] = [];
  let missedFaults = 0;
  const happened: number[] = [];
  const faults = (async () => {
    for (const fault of planned) {
      await sleep(Math.max(0, startedMs + fault.atMs - Date.now()));
      const nodes = victimsOf(fault, cluster, await cluster.leader());
      if (nodes.length === 0) missedFaults += 1;
      else {
        struck.push({ atMs: Date.now(), members: nodes });
        acted.push(timelineFaultOf({ ...fault, atMs: Date.now() - startedMs }, nodes));
        happened.push(await cluster.happen(fault, nodes));
      }
    }
  })();
  faults.catch(() => undefined); // The error is rethrown below. Until then the load keeps running, and the cluster must still be removed.
  const [longestElectionMs] = await Promise.all([
    clients.watchElectionTimeouts(world.durationMs),
    load.play(world, seed),
  ]);
  await faults;
  const endMs = Date.now();
  const busy = busyPart(usedBefore, processorTimes());
  const changed = cluster.changed();
  await cluster.heal();
  const violations = await clients.judge();
  if (history !== undefined)
    await recorder?.finish(join(history, `${variant.name.replaceAll(/[^\w=.-]+/g, '-')}-${seed}.jsonl`));
  const electionMs = Number(variant.settings['electionMs'] ?? configuredElectionMs(cluster));
  const { leaders, failovers, unseatings, gaps, elections } = deriveLeadershipHistory({
    notes: readRoleChanges(cluster, startedMs),
    writes: clients.writes,
    faults: struck,
    fromMs: startedMs,
    toMs: endMs,
  });
  const led = leaders.map(([member, atMs]): [string, number] => [member, atMs - startedMs]);
  const since = ([fromMs, toMs]: [number, number]): [number, number] => [fromMs - startedMs, toMs - startedMs];
  const lengthOf = ([fromMs, toMs]: [number, number]): number => toMs - fromMs;
  return {
    variant: variant.name,
    seed,
    ending: runEndingForViolations(violations) ?? 'measured',
    why: formatViolationReasons(violations),
    values: {
      leaderlessMs: gaps.map(lengthOf).reduce((sum, ms) => sum + ms, 0),
      failovers: failovers.length,
      unseatings: unseatings.length,
      elections,
      ...load.values(),
      missedFaults,
      idleFaults: happened.filter((id) => !changed.has(id)).length,
      busy,
    },
    adaptations: longestElectionMs > electionMs + TICK_MS ? { electionMs: [electionMs, longestElectionMs] } : {},
    samples: {
      failoverMs: failovers.map(lengthOf),
      unseatedMs: unseatings.map(lengthOf),
      writeMs: load.writesMs,
      readMs: load.readsMs,
    },
    gaps: gaps.map(since),
    leaders: led,
    timeline: buildRunTimeline({ world, requests: load.requests, faults: acted, leaders: led }),
    virtualMs: endMs - startedMs,
    worldHash: '',
    traceHash: '',
  };
}

/** Returns the election timeout in the settings file of the cluster's nodes. */
function configuredElectionMs({ layout, shape }: LocalLabCluster): number {
  const { times } = readSettingsFile(layout.settings(shape.nodes[0]!.name)) as { times?: unknown };
  return parseNodeTimingSettings(times).electionMinMs;
}

/** Returns the idle and total CPU time of all cores so far, in ms. */
function processorTimes(): { idle: number; all: number } {
  const times = cpus().map((core) => core.times);
  return {
    idle: times.reduce((sum, { idle }) => sum + idle, 0),
    all: times.reduce((sum, one) => sum + one.idle + one.irq + one.nice + one.sys + one.user, 0),
  };
}

/** Returns the machine's CPU utilization in percent. Measurements from a busy machine are unreliable. */
const busyPart = (before: { idle: number; all: number }, after: { idle: number; all: number }): number =>
  Math.round(100 * (1 - (after.idle - before.idle) / Math.max(1, after.all - before.all)));

function victimsOf({ victims }: TimedFault, { shape }: LocalLabCluster, leader: string | undefined): string[] {
  const all = shape.nodes.map(({ name }) => name);
  const named = (victim: string): string[] => {
    if (victim === 'all') return all;
    if (victim === 'leader') return leader === undefined ? [] : [leader];
    if (victim === 'follower') return all.filter((name) => name !== leader).slice(0, 1);
    return all.includes(victim) ? [victim] : [];
  };
  return [...new Set(victims.flatMap(named))];
}

/**
 * Extracts the message about a failed Raft rule from log text. A node exits when a rule fails
 * (src/consensus/raft/options.ts), and its log names the rule.
 */
const brokenRuleOf = (text: string): string | undefined =>
  new RegExp(`\\bn\\d+: ${FIXED_TEXTS.raftRuleFailed} \\w+ .*`).exec(text)?.[0];

function brokenRuleIn({ layout }: LocalLabCluster): string | undefined {
  // A failed first start has removed its cluster.
  if (!existsSync(layout.shapeFile)) return undefined;
  const logs = readLocalTopology(layout).nodes.map(({ name }) => layout.log(name));
  return brokenRuleOf(logs.map((log) => (existsSync(log) ? readFileSync(log, 'utf8') : '')).join('\n'));
}

/** Parses the Raft role changes from the nodes' logs, by their fields. Log lines have only the time of day, in UTC. */
function readRoleChanges({ layout, shape }: LocalLabCluster, sinceMs: number): RoleLogRecord[] {
  const dayMs = Math.floor(sinceMs / DAY_MS) * DAY_MS;
  return shape.nodes.flatMap(({ name }) =>
    [...readFileSync(layout.log(name), 'utf8').matchAll(/^(\d\d):(\d\d):(\d\d\.\d{3}) .* role=(\w+) term=(\d+)/gm)].map(
      ([, hours, minutes, seconds, role = '', term]) => {
        const atMs = dayMs + Number(hours) * 3_600_000 + Number(minutes) * 60_000 + Number(seconds) * 1000;
        // A log time that seems to be long before the run's start belongs to the next day.
        return { atMs: atMs < sinceMs - DAY_MS / 2 ? atMs + DAY_MS : atMs, member: name, role, term: Number(term) };
      },
    ),
  );
}

const PATH = '/api/v1/namespaces/default/configmaps';
const TIMEOUT_MS = 3000;
const RETRY_MS = 50;
/** A stretched timeout lasts for seconds, so each node need only be asked now and then. */
const STATUS_POLL_MS = 500;
const FINAL_MS_MAX = 60_000;
const ANSWER_BYTES_MAX = 64 * 1024 * 1024;

/**
 * Sends the requests of an experiment to the API of real nodes (src/lab/sim/lab/api-load.ts), and reads the final state of each node.
 */
class LocalLoad {
  readonly load: ApiLoadGenerator;
  /** Every write attempt, timed with the wall clock as the nodes' logs are. */
  readonly writes: { askedMs: number; ackedMs?: number }[] = [];
  readonly #shape: ClusterTopology;
  readonly #host: ApiLoadHost;
  readonly #prefix: string;

  constructor(layout: ClusterFileLayout, shape: ClusterTopology, seed: number) {
    this.#shape = shape;
    this.#host = hostOf(layout, shape, this.writes);
    this.#prefix = `lab-${seed}-${Date.now()}`;
    this.load = new ApiLoadGenerator(this.#host, this.#prefix);
  }

  /** Asks the nodes for their election timeouts during this time, and returns the longest. */
  async watchElectionTimeouts(durationMs: number): Promise<number> {
    let longestMs = 0;
    const ask = async (turn: number): Promise<void> => {
      const { status, body } = await this.#host.call(turn, 'GET', '/cluster/v1/status');
      if (status === 200) longestMs = Math.max(longestMs, (body as KontikiNodeStatus).replica.electionMs);
    };
    for (let turn = 0; (turn + 1) * STATUS_POLL_MS < durationMs; turn += 1) {
      void ask(turn);
      await sleep(STATUS_POLL_MS);
    }
    return longestMs;
  }

  /**
   * Waits until every client has its response and every node has reported its state, then returns the violations found.
   */
  async judge(): Promise<SimViolation[]> {
    const endMs = performance.now() + FINAL_MS_MAX;
    while (!this.load.isIdle() && performance.now() < endMs) await sleep(RETRY_MS);
    const finals: FinalNodeState[] = [];
    for (const [at, { name }] of this.#shape.nodes.entries()) {
      let answer = await this.#host.call(at, 'GET', PATH);
      while (answer.status !== 200 && performance.now() < endMs) {
        await sleep(RETRY_MS);
        answer = await this.#host.call(at, 'GET', PATH);
      }
      if (answer.status !== 200) {
        const message = `${name} did not answer within ${FINAL_MS_MAX / 1000} s after all faults were removed`;
        return [{ kind: 'liveness', message }];
      }
      finals.push(finalStateFromList(name, answer.body, this.#prefix));
    }
    return this.load.judge(finals);
  }
}

function hostOf(layout: ClusterFileLayout, { nodes }: ClusterTopology, writes: LocalLoad['writes']): ApiLoadHost {
  const http = createHttp();
  const credentials = readAdminCredentials(layout);
  return {
    nowMs: () => performance.now(),
    wait: (ms) => sleep(ms),
    async call(turn, method, path, body) {
      const node = nodes[turn % nodes.length];
      if (node === undefined) return { status: 0, body: undefined };
      const write: LocalLoad['writes'][number] = { askedMs: Date.now() };
      if (method === 'POST') writes.push(write);
      try {
        const answer = await http.fetch({
          method,
          url: nodeApiUrl(node) + path,
          isInCluster: true,
          headers: { accept: 'application/json', 'content-type': 'application/json' },
          ...(body === undefined ? {} : { body: new TextEncoder().encode(JSON.stringify(body)) }),
          ...credentials,
          timeoutMs: TIMEOUT_MS,
          bodyBytesMax: ANSWER_BYTES_MAX,
        });
        if (answer.status === 201) write.ackedMs = Date.now();
        return { status: answer.status, body: JSON.parse(new TextDecoder().decode(answer.body)) };
      } catch {
        // Any error counts as no response, and the next node is tried.
        return { status: 0, body: undefined };
      }
    },
  };
}
