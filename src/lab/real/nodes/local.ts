/**
 * `kontiki lab run --target local`: executes an experiment's runs on real processes on this machine, one at a time. Two
 * runs that are compared get the same faults and requests, but their delays differ because time is real.
 */
import { existsSync, readFileSync } from 'node:fs';
import { cpus } from 'node:os';
import { join } from 'node:path';
import { FIXED_TEXTS } from '#src/base/fixed-texts.ts';
import { unrefClock } from '#src/drivers/clock.ts';
import { failedRunOutcome, outcomeOfThrownError } from '#src/lab/measurement/failed-runs.ts';
import { keepsSlowLeader, votersMaxOf } from '#src/lab/simulated/fixed-conditions.ts';
import type { RoleLogRecord } from '#src/lab/measurement/leadership-history.ts';
import { type LocalRunPorts, playLocalRun } from '#src/lab/local/run.ts';
import { playLocalTurns, type StartedLocalCluster } from '#src/lab/local/turns.ts';
import { sharedStepClockMs } from '#src/host/step-file.ts';
import { LocalLoad } from './local-load.ts';
import { measureLocalWaterfalls } from './local-waterfall.ts';
import {
  nodeTimesOfVariant,
  worldOfVariant,
  type Experiment,
  type ExperimentRunOutcome,
  type ExperimentRun,
  type ExperimentWorld,
  type LabVariant,
} from '#src/lab/measurement/experiment.ts';
import { errorMessageOf, isKontikiError } from '#src/base/errors.ts';
import { LocalLabCluster, LOCALLY_INJECTABLE_FAULTS } from './local-cluster.ts';
import { loadRaftRules } from '#src/host/rules-module.ts';
import { readLocalTopology, nodeApiUrl } from '#src/local/layout.ts';
import { UsageError } from '#src/local/usage-error.ts';
import { readAdminCredentials } from '#src/local/admin.ts';
import { readSettingsFile } from '#src/host/user-files.ts';
import { KUBERNETES_DEFAULT_TIMINGS, parseNodeTimingSettings } from '#src/node/settings/times.ts';
import { recordHistory } from './history.ts';

const DAY_MS = 24 * 3_600_000;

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
  if (world.tier !== 'consensus' && world.tier !== 'nodes')
    throw new UsageError("--target local plays experiments of 'tier: consensus' and 'tier: nodes'");
  if (variants.some((variant) => worldOfVariant(experiment, variant).story?.checked !== undefined))
    throw new UsageError(
      "--target local measures a story on its servers alone; write 'tier: nodes', and leave out its 'nodes', 'faults' and checks",
    );
  for (const variant of variants) {
    const field = simulatorOnlyFieldOf(variant, worldOfVariant(experiment, variant));
    if (field !== undefined)
      throw new UsageError(
        `--target local does not support '${field}', which ${variant.name} has: only simulated nodes have it; leave it out, or play it with --target simulator`,
      );
  }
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

function simulatorOnlyFieldOf(
  { policy, lifecycle, without = [], settings }: LabVariant,
  { agents, agentsVia, network, disk, work }: ExperimentWorld,
): string | undefined {
  const { actorsOn = 'leader', cacheLagMs = 0 } = settings;
  const isGiven = {
    policy: policy !== undefined,
    lifecycle: lifecycle !== undefined,
    without: without.length > 0,
    agentsVia: agentsVia !== undefined,
    agents: agents !== undefined,
    'a bandwidth in network': network.bandwidth !== undefined,
    'disk.bandwidth': disk.bytesPerSecond !== undefined,
    'work.queue': work?.queueMax !== undefined,
    'a distribution in work.request': work?.requestTimes !== undefined,
    'work.order': work?.isLifo === true,
    actorsOn: actorsOn !== 'leader',
    cacheLagMs: cacheLagMs !== 0,
    controllerQps: 'controllerQps' in settings,
    imageMegabytes: 'imageMegabytes' in settings,
  };
  return Object.entries(isGiven).find(([, is]) => is)?.[0];
}

/**
 * Executes the runs on real nodes. `onEarlyEnd` receives a function that stops the nodes, after which the outcomes so far
 * are returned.
 */
export async function runExperimentLocally(
  experiment: Experiment,
  {
    data,
    port,
    note,
    history,
    loadOf = ({ world }) => world.load,
    onEarlyEnd = () => undefined,
  }: {
    data: string;
    port: number;
    note: (text: string) => void;
    /** The folder for the histories that the outside judge reads. */
    history?: string | undefined;
    /** Lets loads take turns on one warm cluster, where variants would each get a new one. */
    loadOf?: (run: ExperimentRun) => ExperimentWorld['load'];
    onEarlyEnd?: (end: () => void) => void;
  },
): Promise<ExperimentRunOutcome[]> {
  requireLocalTargetSupport(experiment);
  const outcomes: ExperimentRunOutcome[] = [];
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
  const replaceCluster = async (first: ExperimentRun): Promise<StartedLocalCluster | ExperimentRunOutcome> => {
    await cluster?.down();
    const started = await startFor(first, { data, port, note }, (made) => (cluster = made));
    if ('ending' in started) return started;
    return {
      play(planned) {
        const run = { ...planned, world: { ...planned.world, load: loadOf(planned) } };
        note(`${run.variant.name}: seed ${run.seed}`);
        return playLocalRun(run, portsOf(started, run, history));
      },
      brokenRule: () => brokenRuleIn(started),
      faultLapse: () => started.faultLapse(),
    };
  };
  const play = async (): Promise<void> => {
    for await (const outcome of playLocalTurns(experiment, replaceCluster)) outcomes.push(outcome);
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
  run: ExperimentRun,
  { data, port, note }: { data: string; port: number; note: (text: string) => void },
  use: (cluster: LocalLabCluster) => void,
): Promise<LocalLabCluster | ExperimentRunOutcome> {
  const { world, variant } = run;
  let why = '';
  for (const attempt of [1, 2]) {
    const cluster = new LocalLabCluster(data, variant, {
      votersMax: votersMaxOf(run),
      keepsSlowLeader: keepsSlowLeader(run),
      recordsSteps: world.pods.waterfall,
    });
    use(cluster);
    try {
      // Load the rule modules first; an error in one would otherwise appear only as a failed start.
      await loadRaftRules(variant.rules);
      note(`${variant.name}: ${world.members} nodes start${attempt === 1 ? '' : ' once more'}`);
      await cluster.up({ nodes: world.members, port, config: configOf(world, variant) });
      await cluster.setConditions(world);
      return cluster;
    } catch (error) {
      if (isKontikiError(error, 'LAB_RULES')) return outcomeOfThrownError(run, error);
      const broken = brokenRuleOf(errorMessageOf(error)) ?? brokenRuleIn(cluster);
      if (broken !== undefined) return failedRunOutcome(run, 'broken-rule', broken);
      why = errorMessageOf(error);
      await cluster.down();
    }
  }
  return failedRunOutcome(run, 'not-started', why);
}

/** With Pods, real nodes get the times of an installed node, as simulated ones have. A local cluster's are shorter. */
function configOf({ tier, story }: ExperimentWorld, { settings }: LabVariant): object {
  const { leaseRenewMs, nodeGraceMs, podEvictionMs } = KUBERNETES_DEFAULT_TIMINGS;
  // A story's images need the machine's container engine.
  return tier === 'nodes'
    ? {
        ...(story && { runtime: undefined }),
        ...('podEvictionMs' in settings && { movePodsEarly: false }),
        times: { leaseRenewMs, nodeGraceMs, podEvictionMs, ...nodeTimesOfVariant(settings) },
      }
    : {};
}

const recordHistoryOf = ({ layout, shape }: LocalLabCluster, { world, seed }: ExperimentRun) =>
  recordHistory({
    nodes: shape.nodes.map((node) => ({ name: node.name, url: nodeApiUrl(node) })),
    credentials: readAdminCredentials(layout),
    seed,
    readsStale: world.load.reads === 'local',
  });

function portsOf(cluster: LocalLabCluster, run: ExperimentRun, history: string | undefined): LocalRunPorts {
  const { variant, seed } = run;
  return {
    cluster,
    clients: new LocalLoad(cluster.layout, cluster.shape, run),
    clock: { ...unrefClock, wallMs: () => Date.now() },
    stepClockMs: sharedStepClockMs,
    processorTimes,
    configuredElectionMs: () => configuredElectionMs(cluster),
    readRoleChanges: (sinceMs) => readRoleChanges(cluster, sinceMs),
    measureWaterfalls: (meter) => measureLocalWaterfalls(cluster, meter, variant),
    async recordHistory() {
      if (history === undefined) return undefined;
      const recorder = await recordHistoryOf(cluster, run);
      return () => recorder.finish(join(history, `${variant.name.replaceAll(/[^\w=.-]+/g, '-')}-${seed}.jsonl`));
    },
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
