/**
 * One table of everything that an experiment's file can ask for, played in every column: on each tier, with a foreign
 * core, and on real nodes. In each cell the thing must act, be refused, or be named as having no effect.
 */
import { fileURLToPath } from 'node:url';
import type { ExecutionContext } from 'ava';
import { parseExperimentText } from '#src/lab/real/file.ts';
import { ExperimentRunner } from '#src/lab/real/simulation/player.ts';
import { errorMessageOf, isKontikiError } from '#src/base/errors.ts';
import { worldAndVariantOf } from '#src/lab/measurement/campaign.ts';
import type { Experiment, ExperimentRunOutcome } from '#src/lab/measurement/experiment.ts';
import { EXPERIMENT_MEASURES } from '#src/lab/measurement/measures.ts';
import { measureValueOfRun } from '#src/lab/measurement/results.ts';
import { experimentWarnings } from '#src/lab/measurement/text.ts';

const PATH = fileURLToPath(new URL('../../../cluster-config/experiments/table.yaml', import.meta.url));
const PROBES = '../../test/lab/instruments/probes.ts';

type File = Record<string, unknown>;

const CONSENSUS = {
  tier: 'consensus',
  leader: 'n1',
  load: { writesPerSecond: 40, readsPerSecond: 20 },
  duration: '2s',
};
const NODES = { ...CONSENSUS, tier: 'nodes', load: { writesPerSecond: 15, readsPerSecond: 10 }, pods: { replicas: 3 } };
/** Multi-Paxos, which has no terms and no message in common with Raft. It fails if it sees its wall clock jump. */
const CORE = { core: `${PROBES}#paxos` };

export const COLUMNS = {
  consensus: CONSENSUS,
  core: { ...CONSENSUS, ...CORE },
  nodes: NODES,
  nodesWithCore: { ...NODES, ...CORE },
  federation: { tier: 'federation', sites: { n1: 1, n2: 1, n3: 1 }, pods: { replicas: 3 }, duration: '2s' },
  scheduler: { tier: 'scheduler', workload: { ask: 0.05 } },
} satisfies Record<string, File>;
export type Column = keyof typeof COLUMNS;

const REPLICAS: Column[] = ['consensus', 'nodes'];
const GROUPS: Column[] = ['consensus', 'core', 'nodes', 'nodesWithCore'];
const WHOLE: Column[] = ['nodes', 'nodesWithCore'];
const TIMED: Column[] = [...GROUPS, 'federation'];

export interface Row {
  /** The field, fault or setting. */
  name: string;
  /** What the trial has, and its control lacks. */
  set: File;
  /** What both have, so that there is something to act on. */
  given?: File;
  /** The columns in which it acts. All others must refuse it. */
  acts: Column[];
  /** The change of a measure's mean that it must cause. Without it, any measure must differ from the control's. */
  effect?: [measure: string, least: number, most: number];
}

const fault = (name: string, victims: unknown, acts: Column[], more: Partial<Row> & { with?: File } = {}): Row => ({
  name,
  acts,
  ...more,
  set: { faults: [{ at: '200ms', [name]: victims, ...more.with }] },
});
/** A field of the one entry of `faults` or `network.links`, whose other fields are those of the control. */
const entryPart = (name: string, control: File, value: unknown, acts: Column[]): Row => {
  const fileOf = (entry: File): File =>
    name.startsWith('faults') ? { faults: [entry] } : { network: { links: [entry] }, load: { via: 'all' } };
  return { name, acts, given: fileOf(control), set: fileOf({ ...control, [name.split('.').at(-1)!]: value }) };
};
const setting = (name: string, value: unknown, acts: Column[], given: File = {}): Row => ({
  name,
  set: { settings: { [name]: value } },
  acts,
  given,
});
const part = (name: string, value: unknown, acts: Column[], more: Partial<Row> = {}): Row => {
  const [field = '', key] = name.split('.');
  return { name, set: { [field]: key === undefined ? value : { [key]: value } }, acts, ...more };
};

const AT_LEADER = { load: { via: 'n1' } };
const FAILOVER = { faults: [{ at: '200ms', power: 'n1', for: '1500ms' }] };
const ROLLOUT = { pods: { rollouts: 1 }, duration: '3s' };
const LOST_NODE = { faults: [{ at: '0s', power: 'n3', for: '9s' }], duration: '6s' };
const BEHIND = { faults: [{ at: '0s', isolate: 'n2', for: '1500ms' }], duration: '3s' };
const DOWN = { faults: [{ at: '0s', kill: 'n2', for: '2500ms' }], duration: '4s' };
const QUICK_NODES = { leaseRenewMs: 400, nodeGraceMs: 2000, podEvictionMs: 1000 };
const POD = {
  apiVersion: 'v1',
  kind: 'Pod',
  metadata: { name: 'a' },
  spec: { containers: [{ name: 'a', image: 'a' }] },
};
const APART = { here: 'n1', there: 'n2 n3' };
const SLOW_DISK = { faults: [{ at: '0s', 'slow-disk': 'all', by: '200ms', for: '1s' }] };
const WORK = { work: { message: '10us', kilobyte: '1us', request: '10us' } };
const FULL = { workload: { ask: 1 }, settings: { schedulerName: 'bin-packing-scheduler' } };
const SITE_LOSS = { faults: [{ at: '0s', power: 'n3', for: '20s' }], duration: '12s' };

export const ROWS: Row[] = [
  part('members', 5, GROUPS),
  part('agents', 1, WHOLE),
  part('agentsVia', 'n2', WHOLE, { given: { agents: 1, ...ROLLOUT } }),
  part('leader', 'n2', GROUPS, { given: { ...AT_LEADER, network: { delay: '10ms' } }, effect: ['writeMs', 15, 80] }),
  part('sites', { n1: 1, n2: 1, n3: 2 }, ['federation']),
  {
    name: 'places',
    set: { places: { here: 'n1 n2 n3', there: 'clients' }, network: { betweenPlaces: '30ms' } },
    acts: GROUPS,
    given: AT_LEADER,
    effect: ['writeMs', 55, 70],
  },
  {
    name: 'network.betweenPlaces',
    set: { places: APART, network: { betweenPlaces: '15ms' } },
    acts: GROUPS,
    given: AT_LEADER,
    effect: ['writeMs', 27, 55],
  },
  part('network.delay', '15ms', TIMED, { effect: ['writeMs', 27, 100] }),
  part('network.jitter', '15ms', TIMED),
  part('network.loss', 0.1, TIMED),
  part('network.links', [{ between: ['n1', 'n2'], delay: '15ms' }], GROUPS),
  part('disk.sync', '20ms', GROUPS, { given: AT_LEADER, effect: ['writeMs', 18, 60] }),
  part('network.bandwidth', '1Mbit', GROUPS),
  part('disk.bandwidth', '1MB', GROUPS),
  part('work.order', 'lifo', GROUPS, { given: { work: { request: '30ms' }, ...AT_LEADER } }),
  part('work.queue', 1, GROUPS, { given: { work: { request: '30ms' }, ...AT_LEADER } }),
  part('load.changes', [{ at: '500ms', for: '1s', writesPerSecond: 100 }], GROUPS, { effect: ['writes', 30, 130] }),
  part('load.timeout', '100ms', GROUPS, { given: SLOW_DISK }),
  part('load.retries', 1, GROUPS, { given: { ...SLOW_DISK, load: { timeout: '100ms' } } }),
  part('load.backoff', '200ms', GROUPS, { given: { ...SLOW_DISK, load: { timeout: '100ms', retries: 1 } } }),
  part('load.retryBudget', 0, GROUPS, { given: { ...SLOW_DISK, load: { timeout: '100ms', retries: 3 } } }),
  part('work.message', '1ms', GROUPS, { given: WORK }),
  part('work.kilobyte', '1ms', GROUPS, { given: WORK }),
  part('work.request', '5ms', GROUPS, { given: { ...WORK, ...AT_LEADER }, effect: ['writeMs', 4.9, 12] }),
  part('work.read', '5ms', GROUPS, { given: { ...WORK, ...AT_LEADER }, effect: ['readMs', 4.9, 12] }),
  part('work.turn', '1ms', GROUPS, { given: WORK }),
  part('work.apply', '1ms', GROUPS, { given: { ...WORK, ...AT_LEADER }, effect: ['workPerWriteMs', 0.8, 2] }),
  part('load.writesPerSecond', 80, GROUPS, { effect: ['writes', 40, 180] }),
  part('load.readsPerSecond', 60, GROUPS, { effect: ['reads', 40, 140] }),
  part('load.reads', 'local', GROUPS),
  // In 2 s, one write that crosses the edge of the window moves the mean by 5 %.
  part('load.valueBytes', 10_000, GROUPS, { given: { duration: '10s' }, effect: ['bytesPerWrite', 19_000, 45_000] }),
  part('load.keys', 1, GROUPS, {
    given: { load: { reads: 'local', readsPerSecond: 100 }, network: { delay: '20ms' } },
  }),
  part('load.writers', 1, GROUPS, { given: { load: { readers: 0, think: '50ms' } }, effect: ['writes', 15, 45] }),
  part('load.readers', 1, GROUPS, { given: { load: { writers: 0, think: '50ms' } }, effect: ['reads', 15, 45] }),
  part('load.think', '200ms', GROUPS, { given: { load: { writers: 1, think: '50ms' } }, effect: ['writes', -35, -10] }),
  part('load.skew', 3, GROUPS, {
    given: { load: { reads: 'local', readsPerSecond: 100 }, network: { delay: '20ms' } },
  }),
  part('load.groups', { more: { writesPerSecond: 40 } }, GROUPS, { effect: ['writes', 50, 110] }),
  part('load.via', 'n2', GROUPS),
  part('pods.replicas', 4, [...WHOLE, 'federation'], { given: ROLLOUT }),
  part('pods.cpu', 5000, [...WHOLE, 'federation']),
  part('pods.quota', 3, WHOLE, { given: ROLLOUT }),
  part('pods.rollouts', 1, WHOLE, { effect: ['createdPods', 3, 3] }),
  part('pods.starts', 1, WHOLE, { effect: ['createdPods', 1, 1] }),
  part('pods.burst', 3, WHOLE, { given: { pods: { starts: 1 } }, effect: ['createdPods', 2, 2] }),
  part('pods.waterfall', true, WHOLE, { given: ROLLOUT }),
  part('setup', [POD], WHOLE, { given: { pods: undefined, story: [] } }),
  part('story', [{ delete: 'Pod/a' }], WHOLE, { given: { pods: undefined, setup: [POD] } }),
  part('nodes', 1, WHOLE, { given: { pods: undefined, setup: [POD], story: [{ delete: 'Pod/a' }] } }),
  part('workload.ask', 0.1, ['scheduler']),
  part('workload.order', 'arrival', ['scheduler'], { given: { workload: { ask: undefined } } }),
  part('warmup', '2s', TIMED),
  part('duration', '3s', TIMED),
  part('rules', './rules/paper.ts', REPLICAS, { given: FAILOVER }),
  part('core', './cores/raft.ts', GROUPS),
  part('policy', './rules/pack.ts', [...WHOLE, 'scheduler']),
  part('lifecycle', './rules/slow-start.ts#oneByOne', WHOLE, { given: ROLLOUT }),
  part('without', ['ownWrites'], WHOLE, {
    given: { ...ROLLOUT, pods: { rollouts: 1, replicas: 8 }, settings: { cacheLagMs: 50 }, network: { delay: '5ms' } },
  }),
  { name: 'mutations', set: { variants: [{ name: 'planted', mutations: ['ack-before-sync'] }] }, acts: REPLICAS },

  fault('kill', 'n1', TIMED),
  fault('power', 'n1', TIMED),
  fault('pause', 'n1', GROUPS),
  fault('isolate', 'n1', TIMED),
  fault('deaf', 'n1', GROUPS),
  fault('mute', 'n1', GROUPS),
  fault('cut', ['n1', 'n2'], TIMED),
  fault('split', ['n1', 'n2 n3'], TIMED),
  fault('bridge', 'n3', TIMED),
  // One round trip, also on the links whose both ends are victims.
  fault('slow-link', 'all', TIMED, {
    with: { at: '0s', by: '15ms', for: '9s' },
    given: AT_LEADER,
    effect: ['writeMs', 27, 55],
  }),
  fault('lossy-link', 'n1', GROUPS),
  fault('slow-disk', 'all', GROUPS, {
    with: { at: '0s', by: '20ms', for: '9s' },
    given: AT_LEADER,
    effect: ['writeMs', 18, 60],
  }),
  fault('hung-disk', 'n1', GROUPS),
  fault('full-disk', 'all', GROUPS),
  fault('clock-jump', 'all', GROUPS, { with: { by: '1h' } }),
  fault('transfer', 'leader', REPLICAS),
  fault('remove', 'n3', ['consensus']),
  fault('last-heartbeat', 'leader', ['consensus']),
  entryPart('faults.at', { kill: 'n1' }, '500ms', TIMED),
  entryPart('faults.every', { kill: 'n1', for: '200ms' }, '1s', TIMED),
  entryPart('faults.for', { kill: 'n1' }, '100ms', TIMED),
  entryPart('faults.by', { 'slow-link': 'n1' }, '10ms', TIMED),
  entryPart('faults.loss', { 'lossy-link': 'n1' }, 0.1, GROUPS),
  entryPart('faults.restart', { 'hung-disk': 'n1' }, true, GROUPS),
  entryPart('faults.draw', { draw: ['kill'], whom: 'n1' }, ['isolate'], TIMED),
  entryPart('faults.whom', { draw: ['kill'], whom: 'n1' }, 'n2', TIMED),
  entryPart('network.links.between', { between: ['n1', 'n2'], delay: '9ms' }, ['n1', 'n3'], GROUPS),
  ...Object.entries({ from: 'n3', to: 'n3', delay: '20ms', jitter: '9ms', loss: 0.2, bandwidth: '200kbit' }).map(
    ([name, value]) => entryPart(`network.links.${name}`, { from: 'n1', to: 'n2', delay: '9ms' }, value, GROUPS),
  ),
  ...['uniform', 'normal', 'longTailed'].map((name) => ({
    ...part('network.delay', { [name]: ['2ms', '3ms'] }, GROUPS),
    name: `network.delay.${name}`,
  })),
  { ...part('network.delay', { exponential: '2ms' }, GROUPS), name: 'network.delay.exponential' },

  setting('tickMs', 37, REPLICAS, FAILOVER),
  setting('heartbeatMs', 20, REPLICAS),
  setting('electionMs', 150, REPLICAS, FAILOVER),
  setting('electionSpread', 3, REPLICAS, FAILOVER),
  setting('timeoutStretchMax', 1, REPLICAS, { ...FAILOVER, network: { delay: '60ms' }, warmup: '4s' }),
  setting('reads', 'lease', REPLICAS),
  setting('slowLeader', 'moves', REPLICAS, { places: APART, network: { betweenPlaces: '40ms' }, duration: '9s' }),
  setting('diskHangMs', 200, REPLICAS, { faults: [{ at: '200ms', 'hung-disk': 'n1', for: '1500ms' }] }),
  setting('snapshotEntries', 10, REPLICAS, { ...BEHIND, settings: { trailingEntries: 1 } }),
  setting('trailingEntries', 1, REPLICAS, {
    faults: [{ at: '0s', kill: 'n2', for: '2500ms' }],
    duration: '4s',
    settings: { snapshotEntries: 10 },
  }),
  setting('appendBytesMax', 1, REPLICAS, BEHIND),
  setting('uncommittedBytesMax', 1000, REPLICAS, { load: { valueBytes: 900 }, network: { delay: '30ms' } }),
  setting('voters', 1, ['nodes']),
  setting('leaseRenewMs', 500, WHOLE),
  setting('nodeGraceMs', 1000, WHOLE, { ...LOST_NODE, settings: QUICK_NODES }),
  setting('podEvictionMs', 2000, WHOLE, { ...LOST_NODE, settings: QUICK_NODES }),
  setting('actorsOn', 'follower', WHOLE, ROLLOUT),
  setting('actorLeaseMs', 1000, WHOLE, {
    ...ROLLOUT,
    settings: { actorsOn: 'n2' },
    faults: [{ at: '0s', kill: 'n2', for: '100ms' }],
  }),
  setting('cacheLagMs', 100, WHOLE, ROLLOUT),
  setting('controllerQps', 1, WHOLE, ROLLOUT),
  setting('clusterGraceMs', 5000, ['federation'], SITE_LOSS),
  setting('replicaDivisionPreference', 'Aggregated', ['federation']),
  setting('schedulerName', 'bin-packing-scheduler', ['scheduler']),
  setting('percentageOfNodesToScore', 100, []),
  setting('cpuWeight', 0, ['scheduler'], FULL),
  setting('memoryWeight', 0, ['scheduler'], FULL),
  setting('gpuWeight', 50, ['scheduler'], FULL),
];

const isMap = (value: unknown): value is File => typeof value === 'object' && value !== null && !Array.isArray(value);

/** Merges the fields of files, and the parts of those fields. */
function merge(...files: (File | undefined)[]): File {
  const merged: File = {};
  for (const [name, value] of files.flatMap((file) => Object.entries(file ?? {})))
    merged[name] = isMap(value) && isMap(merged[name]) ? { ...merged[name], ...value } : value;
  return merged;
}

export const experimentOf = (...files: (File | undefined)[]): Experiment =>
  parseExperimentText(PATH, JSON.stringify(merge(...files)));

const played = new Map<string, Promise<ExperimentRunOutcome>>();

/** Many rows have the same control, which is played once. */
function play(experiment: Experiment): Promise<ExperimentRunOutcome> {
  const run = { ...worldAndVariantOf(experiment, experiment.variants[0]!), seed: 1 };
  const key = JSON.stringify(run);
  const outcome = played.get(key) ?? new ExperimentRunner().play(run);
  played.set(key, outcome);
  return outcome;
}

const notesOf = (experiment: Experiment, outcomes: ExperimentRunOutcome[]): string =>
  experimentWarnings({ experiment, outcomes, version: '', tookMs: 0, cases: {} }).join('\n');

/** Returns why the column refuses the row or names it as having no effect, or '' if it takes it. */
export function refusalOf(column: Column, { set }: Row): string {
  try {
    return notesOf(experimentOf(COLUMNS[column], set), []).replaceAll(/^(?!! line ).*\n?/gm, '');
  } catch (error) {
    if (!isKontikiError(error, 'LAB_FILE')) throw error;
    return errorMessageOf(error);
  }
}

/** Plays a row and its control, and asserts that the row acts. */
export async function assertActs(t: ExecutionContext, column: Column, row: Row): Promise<void> {
  const { name, set, effect } = row;
  // Kontiki's Raft does not read the wall clock, so a rule looks at it instead.
  const probe = name === 'clock-jump' && !('core' in COLUMNS[column]) ? { rules: `${PROBES}#rules` } : {};
  // A federation takes no load and no rollouts, and its links show only in the order of its events.
  const own = column === 'federation' ? { ...(row.given !== ROLLOUT && row.given), load: undefined } : row.given;
  // Between whole nodes a cut only holds messages back, so a member falls behind only while it is down.
  const given = column === 'nodes' && own?.['faults'] === BEHIND.faults ? { ...own, ...DOWN } : own;
  const control = await play(experimentOf(COLUMNS[column], given, probe));
  const trial = await play(experimentOf(COLUMNS[column], given, probe, set));
  t.is(control.ending, 'measured', control.why.join());
  if (name === 'clock-jump') return void t.regex(trial.why.join(), /the wall clock jumped/);
  if (name !== 'mutations') t.is(trial.ending, 'measured', trial.why.join());
  if (column === 'federation')
    return void t.not(`${trial.traceHash} ${trial.virtualMs}`, `${control.traceHash} ${control.virtualMs}`);
  if (effect === undefined) {
    // The hash of a run is no evidence here: a fault changes it by being announced.
    const seen = ({ ending, values, samples }: ExperimentRunOutcome): string =>
      JSON.stringify({ ending, values, samples });
    return void t.true(seen(trial) !== seen(control), 'all measures are as without it');
  }
  const [measure, least, most] = effect;
  const change = measureValueOfRun(trial, measure)! - measureValueOfRun(control, measure)!;
  t.true(change >= least && change <= most, `${measure} changed by ${change}, expected ${least} to ${most}`);
}

/** A run in which as much as possible happens, and the measures that it has no value of. */
const BUSY_GROUP = {
  work: 'fitted',
  duration: '8s',
  faults: [
    { at: '200ms', power: 'n1', for: '2s' },
    { at: '4s', transfer: 'leader' },
  ],
};
const BUSY_CORE = { ...BUSY_GROUP, faults: [BUSY_GROUP.faults[0], { at: '4s', pause: 'leader', for: '1s' }] };
// The power cut may take the records of the first rollout with it.
const BUSY_PODS = { pods: { rollouts: 2, starts: 1, quota: 9, waterfall: true } };
const OF_PODS = 'replacedMs lostPods mostLostPods missingPodSeconds doubledPods';
const OF_NODES =
  'rolloutMs unfinishedRollouts podStartMs unfinishedStarts createdPods excessPods refusedCreates freeNodes ' +
  'firstTrafficMs storedMs storedShare trafficCommits rolloutCommits missingWaterfalls';
const OF_SCHEDULER = 'gpuAllocated gpuFragments cpuAllocated memoryAllocated waitS unplacedPods freeNodes';
const OF_GROUP = Object.keys(EXPERIMENT_MEASURES).filter(
  (name) =>
    !`${OF_PODS} ${OF_NODES} ${OF_SCHEDULER} busy stepMs podReadyMs fewestReadyPods mostPods burstMs unfinishedSteps queuedLinkBytes queuedDiskBytes`
      .split(' ')
      .includes(name),
);
const OF_CORE = OF_GROUP.filter((name) => name !== 'elections' && name !== 'unseatedMs');
const MEASURED: Record<Column, { given: File; measures: string }> = {
  consensus: { given: BUSY_GROUP, measures: OF_GROUP.join(' ') },
  core: { given: BUSY_CORE, measures: OF_CORE.join(' ') },
  nodes: { given: { ...BUSY_GROUP, ...BUSY_PODS }, measures: `${OF_GROUP.join(' ')} ${OF_PODS} ${OF_NODES}` },
  nodesWithCore: { given: { ...BUSY_CORE, ...BUSY_PODS }, measures: `${OF_CORE.join(' ')} ${OF_PODS} ${OF_NODES}` },
  federation: { given: { faults: [{ at: '0s', power: 'n3' }] }, measures: `${OF_PODS} idleFaults` },
  scheduler: { given: { workload: { order: 'arrival', ask: undefined } }, measures: OF_SCHEDULER },
};

/** Asks a column for every measure, and asserts that it has those of the table, and that the report says what each other needs. */
export async function assertMeasures(t: ExecutionContext, column: Column): Promise<void> {
  const all = Object.keys(EXPERIMENT_MEASURES);
  const experiment = experimentOf(COLUMNS[column], MEASURED[column].given, { measures: all });
  const outcome = await play(experiment);
  t.is(outcome.ending, 'measured', outcome.why.join());
  const found = all.filter((measure) => Number.isFinite(measureValueOfRun(outcome, measure)));
  t.deepEqual(found.toSorted(), MEASURED[column].measures.split(' ').toSorted());
  const notes = notesOf(experiment, [outcome]);
  t.deepEqual(
    all.filter((measure) => !found.includes(measure) && !notes.includes(` ${measure}, which needs `)),
    [],
  );
}
