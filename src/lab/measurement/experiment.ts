/**
 * The types of a measurement, an experiment that compares variants of the system: the conditions that all variants
 * share (the "world"), the variants, and the seeds. Its tier says how much of the system runs (tiers.ts), and its
 * target whether that is simulated or real. This folder runs measurements, and produces a verdict and plots
 * (docs/laboratory.md).
 * Owns: the experiment's file, the random streams, the order of runs, statistics, reports.
 * Never: Raft, files, processes; the caller executes the runs.
 * Read next: read.ts (the file), chance.ts (why runs with the same seed are comparable), campaign.ts, results.ts,
 * report.ts.
 */
import type { BackoffPolicy } from '#src/base/backoff.ts';
import type { ConsensusCoreChoice } from '#src/sim/cores/core.ts';
import type { InjectedFaultKind } from '#src/sim/fault-kinds.ts';
import type { RunCheckCounts } from '#src/sim/run-checks.ts';
import type { StepOf, StoryStep } from '#src/sim/story/steps.ts';
import type { ModuleCalls } from '#src/sim/module-calls.ts';
import type { RunTimeline } from './timeline-data.ts';
import type { Waterfall } from '#src/lab/waterfall/waterfall.ts';
import type { WorkCosts } from '#src/sim/work-costs.ts';
import type { ActorStory } from '#src/search/model-checker/story.ts';
import type { CheckCount } from '#src/sim/check.ts';
import { faultKindsWith } from '#src/base/fault-table.ts';

/** The conditions that are the same for every variant of a seed. Times are virtual milliseconds since the load began. */
export interface ExperimentWorld {
  /**
   * The simulated system: only the consensus, log and store; complete nodes with their Pods; a federation of clusters;
   * or only the scheduler with a workload.
   */
  tier: (typeof EXPERIMENT_TIERS)[number];
  /** The clusters of the 'federation' tier, each in its own site. */
  sites?: readonly ExperimentSiteSpec[];
  /**
   * The Deployment that runs in an experiment with complete nodes. `cpu` is each Pod's request in millicores, `quota`
   * the maximum number of Pods in its namespace, `rollouts` the number of times that its template is changed, and
   * `starts` the number of times that `burst` Pods (by default one) are added and removed again. With `waterfall`, the
   * Pods get a Service, and their way is recorded (waterfall/waterfall.ts).
   */
  pods: {
    replicas: number;
    cpu: number;
    quota?: number;
    rollouts?: number;
    starts?: number;
    burst?: number;
    waterfall?: true;
    /** The guarantees that are not checked. */
    waive?: readonly string[];
  };
  /** The user's own manifests and steps, which then take the place of `pods`. */
  story?: MeasuredStorySpec;
  /** The workload of the 'scheduler' tier. */
  workload?: SchedulerWorkloadSpec;
  /** The number of voters, which are named n1 to n9. */
  members: number;
  /** The number of agents, which are named a1, a2 and so on. If there are any, Pods run only on them. */
  agents?: number;
  /** The server of each agent for which the file names one. The others use the nearest. */
  agentsVia?: Record<string, string>;
  /** The member that leads when the load begins; absent: whichever was elected. */
  leader?: string;
  network: ExperimentNetworkSpec;
  /** On whole nodes, the place of each node that has one. */
  zones?: Record<string, string>;
  /** The duration of a sync, and what a disk can write. */
  disk: { syncMs: number; bytesPerSecond?: number };
  /** What work costs a process; absent if work takes no time. */
  work?: WorkCosts & { requestTimes?: DelayDistribution };
  load: ClientLoadSpec;
  faults: FaultTimelineEntry[];
  /** The least time before the window, the same for all variants (phases.ts). */
  warmupMs: number;
  /** The length of the measured period. */
  durationMs: number;
}

export interface MeasuredStorySpec {
  setup: StepOf<'apply'>['objects'];
  steps: readonly StoryStep[];
  /** The rest of a story that keeps its nodes, faults and invariants. Its nodes are the agents. */
  checked?: Omit<ActorStory, 'setup' | 'steps'>;
}

/** Delay and loss in one direction between two members, or two sites. */
export interface ExperimentNetworkSpec {
  /** The minimum delay, or the median delay if `delay` is set. */
  delayMs: number;
  /** The maximum extra delay, which is uniformly distributed. */
  jitterMs: number;
  loss: number;
  delay?: DelayDistribution;
  /** The links whose delay or loss differs from the default. Their ends are nodes or clients, never places. */
  links?: readonly ExperimentLinkSpec[];
  bandwidth?: NetworkBandwidthSpec;
}

/** In bytes a second. */
export interface NetworkBandwidthSpec {
  /** By machine: what it can send, and what it can receive at the same time. */
  cards: Record<string, number>;
  /** All connections from one of `from` to one of `to` share such a line. */
  lines: readonly { from: readonly string[]; to: readonly string[]; bytesPerSecond: number }[];
}

/**
 * A distribution of times in ms: uniform (minimum and maximum), normal (mean and standard deviation), long-tailed
 * (median and 99th percentile), exponential (mean), or measured values in ascending order.
 */
export type DelayDistribution =
  | { uniform: readonly [number, number] }
  | { normal: readonly [number, number] }
  | { longTailed: readonly [number, number] }
  | { exponential: number }
  | { measured: readonly number[] };

export interface ExperimentLinkSpec extends Omit<ExperimentNetworkSpec, 'links'> {
  from: string;
  to: string;
}

/** The name of the clients that have no place as a group, as the end of a link. */
export const CLIENTS = 'clients';

export interface SchedulerWorkloadSpec {
  /** The paths of the Pod and node files. If absent, Pods and nodes are generated from the seed. */
  pods?: string;
  nodes?: string;
  /**
   * `arrival`: Pods are created and deleted at their given times. `random`: Pods arrive in an order drawn from the seed
   * and never finish.
   */
  order: 'arrival' | 'random';
  /** For `random` order: the total resources requested, as a fraction of the cluster's capacity. */
  ask: number;
}

export interface ExperimentSiteSpec {
  name: string;
  /** The number of nodes in the site's cluster. */
  nodes: number;
}

/** What some clients ask for. */
export interface ClientDemand {
  writesPerSecond: number;
  readsPerSecond: number;
  keys: number;
  /** The exponent of Zipf's law: the key of rank r is drawn in proportion to 1 / r^skew. If absent, all are equally likely. */
  skew?: number;
  /** The key of rank 1; by default 0. */
  firstKey?: number;
  /** Clients that send their next request `thinkMs` after the answer to their last. Absent if there are none. */
  clients?: { writers: number; readers: number; thinkMs: number };
  /** The member that gets every request first, or `all` in turn. If absent, distance chooses (requests.ts). */
  via?: string;
  /** If absent, they wait for every answer (client-retries.ts). */
  patience?: ClientPatience;
  /** Other rates for some time of the window. Where two overlap, the later entry holds. */
  changes?: LoadChange[];
}

export interface ClientPatience {
  /** For each try. */
  timeoutMs: number;
  retries: number;
  backoff?: BackoffPolicy & { hasJitter: boolean };
  /** The retries that a group may make for each request, on average. */
  retryBudget?: number;
}

export interface LoadChange extends Pick<ClientDemand, 'writesPerSecond' | 'readsPerSecond'> {
  fromMs: number;
  toMs: number;
}

export interface ClientGroupSpec extends ClientDemand {
  name: string;
  /** Its name as the end of a link: c1, c2 and so on, or `clients` if it has no place of its own. */
  end: string;
}

export interface ClientLoadSpec extends ClientDemand {
  /** `local` reads return the state of the queried node, which may be stale. */
  reads: 'linearizable' | 'local';
  valueBytes: number;
  /** Further clients. */
  groups?: ClientGroupSpec[];
}

/** Returns the load's own clients, whose name is empty, and then its groups. */
export const clientGroupsOf = ({ groups = [], ...own }: ClientLoadSpec): ClientGroupSpec[] => [
  { ...own, name: '', end: CLIENTS },
  ...groups,
];

export const asksWrites = ({ writesPerSecond, clients, changes = [] }: ClientDemand): boolean =>
  writesPerSecond + (clients?.writers ?? 0) > 0 || changes.some((one) => one.writesPerSecond > 0);
export const asksReads = ({ readsPerSecond, clients, changes = [] }: ClientDemand): boolean =>
  readsPerSecond + (clients?.readers ?? 0) > 0 || changes.some((one) => one.readsPerSecond > 0);
/** True if writes through the API replace the objects of their keys. Otherwise each makes a new one, as in all releases. */
export const writesToKeys = (load: ClientLoadSpec): boolean =>
  clientGroupsOf(load).some(({ skew, firstKey = 0 }) => skew !== undefined || firstKey > 0);
export const hasWrites = (load: ClientLoadSpec): boolean => clientGroupsOf(load).some(asksWrites);
export const hasReads = (load: ClientLoadSpec): boolean => clientGroupsOf(load).some(asksReads);
export const hasRequests = (load: ClientLoadSpec): boolean => hasWrites(load) || hasReads(load);

/** One entry of the fault timeline: a fault at a given time, or one fault per period at a time drawn from the seed. */
export interface FaultTimelineEntry {
  /** The kind of fault. If several are listed, one is drawn from the seed. */
  kinds: InjectedFaultKind[];
  /**
   * Names of members, or `leader`, `follower`, `any`, `all`. The seed draws the member for `any`; `leader` is the leader at the
   * time of the fault.
   */
  victims: string[];
  atMs?: number;
  everyMs?: number;
  lastsMs: number;
  /** If true, a crashed leader stays down beyond `lastsMs` until another member leads, if the others can elect one. */
  awaitsSuccessor?: true;
  /** If true, the victims of a crash stay down for the rest of the run, unless no leader can be elected without them. */
  staysDown?: true;
  /** Whether a `hung-disk` ends with a restart of its victim. */
  restarts?: boolean;
  /** The groups of a `split` fault: members can reach each other if they share a group. */
  groups?: readonly (readonly string[])[];
  /** The strength of the fault. Depending on the kind, it is in ms, a probability, or parts per million. */
  amount: number;
}

/** The faults that an experiment's file can plan; `kontiki lab init` lists them in this order. */
export const EXPERIMENT_FAULTS: readonly InjectedFaultKind[] = faultKindsWith('measured');

/** One configuration under test: settings, rules or a policy. */
export interface LabVariant {
  name: string;
  /** Settings by name. */
  settings: Record<string, number | string>;
  /** The path of a module with rules; undefined: the rules of this release. */
  rules: string | undefined;
  /** A custom protocol that replaces Kontiki's replicas; undefined uses Kontiki's replicas. */
  core?: ConsensusCoreChoice | undefined;
  /**
   * In experiments with complete nodes, the path of a module with a scheduling policy (actors/scheduler/policy.ts);
   * undefined means the built-in rules.
   */
  policy?: string | undefined;
  /**
   * In experiments with complete nodes, the path of a module with guards, actions or delays for controllers
   * (actors/lifecycles.ts).
   */
  lifecycle?: string | undefined;
  /** In experiments with complete nodes, the safeguards that controllers lack (actors/safeguards.ts). */
  without?: string[];
  /** The planted bugs (docs/developers/raft-traps.md). */
  mutations: string[];
  /** The variant's value for each field of `vary`. */
  factors: Record<string, string>;
  /** The variant's own simulated conditions, if `vary` changes any; absent means the experiment's conditions. */
  world?: ExperimentWorld;
}

/** Returns a variant's settings for a replica. A timeout that the variant sets is not lengthened, unless it allows that. */
export function withFixedTimeouts(settings: LabVariant['settings']): LabVariant['settings'] {
  return 'electionMs' in settings || 'diskHangMs' in settings ? { timeoutStretchMax: 1, ...settings } : settings;
}

/**
 * Returns the settings in which a variant's replicas differ from a release's, in the simulator and on real nodes. If it
 * sets the election timeout, heartbeats and ticks follow that, unless it sets them too.
 */
export function replicaSettingsOfVariant({
  slowLeader: _ofNode,
  ...settings
}: LabVariant['settings']): LabVariant['settings'] {
  const { electionMs, heartbeatMs = electionMs === undefined ? undefined : Number(electionMs) / 5 } = settings;
  if (heartbeatMs === undefined) return withFixedTimeouts(settings);
  return { heartbeatMs, tickMs: Math.min(10, Number(heartbeatMs) / 5), ...withFixedTimeouts(settings) };
}

/** Returns the settings of a variant that belong to the section `times` of a node. */
export function nodeTimesOfVariant(settings: LabVariant['settings']): Record<string, number> {
  const names = ['nodeGraceMs', 'podEvictionMs', 'leaseRenewMs'].filter((name) => name in settings);
  return Object.fromEntries(names.map((name) => [name, Number(settings[name])]));
}

/** Returns the simulated conditions (the world) under which a variant runs. */
export const worldOfVariant = (
  { world }: Pick<Experiment, 'world'>,
  variant: LabVariant | undefined,
): ExperimentWorld => variant?.world ?? world;

export interface ExperimentExpectation {
  measure: string;
  of: ExpectationStatistic;
  /** The variant to which the expectation applies; undefined means every variant. */
  variant: string | undefined;
  below?: number;
  above?: number;
  /**
   * The variant whose value this variant's value must be less than, in a seed-by-seed comparison. The confidence
   * interval of the difference must exclude zero.
   */
  lessThan?: string;
  moreThan?: string;
}
export const EXPECTATION_STATISTICS = ['mean', 'median', 'p90', 'p99', 'max', 'min'] as const;
export type ExpectationStatistic = (typeof EXPECTATION_STATISTICS)[number];

/**
 * The settings of safety runs, in which every variant is exposed to the simulator's random faults before anything is
 * measured (docs/developers/simulator.md).
 */
export interface SafetyRunSpec {
  tier: (typeof SAFETY_RUN_TIERS)[number];
  profile: (typeof SAFETY_RUN_PROFILES)[number];
  first: number;
  /**
   * The number of safety runs per variant. If undefined, only variants with their own rules or planted bugs get a few.
   */
  count: number | undefined;
  /** True if the runs have their variant's number of members. Otherwise the seed draws it, as in `kontiki sim`. */
  hasOwnMembers?: true;
}
export const SAFETY_RUN_TIERS = ['consensus', 'nodes'] as const;
export const EXPERIMENT_TIERS = [...SAFETY_RUN_TIERS, 'federation', 'scheduler'] as const;
export const SAFETY_RUN_PROFILES = ['calm', 'flaky', 'hostile'] as const;

export interface Experiment {
  name: string;
  question: string;
  world: ExperimentWorld;
  variants: LabVariant[];
  safety: SafetyRunSpec;
  seeds: { first: number; count: number };
  /** Measures that are shown first, in this order. */
  measures: string[];
  expectations: ExperimentExpectation[];
  /** The causes of known findings. */
  accept?: string[];
  /** True if the file sets or varies `work`, also as `none`. */
  namesWork?: true;
  /** The verdict's lines about fields without effect, and about defaults that may not be meant. */
  idleNotes?: string[];
}

/** One run of an experiment: one variant with one seed. */
export interface ExperimentRun {
  /** Replaces the default size of every simulated machine. */
  machine?: { cpuMillis: number; memoryBytes: number; diskBytes: number };
  world: ExperimentWorld;
  variant: LabVariant;
  seed: number;
  /** Set for a safety run, in which the simulator draws the faults and nothing is measured. */
  hunt?: Pick<SafetyRunSpec, 'tier' | 'profile' | 'hasOwnMembers'>;
}

/**
 * How a run ended. Only `measured` runs enter the statistics. `unsafe`: the run violated a safety property. `stuck`:
 * there was no progress although all faults had ended. `not-started`: the run could not be played as the file
 * says, or not to its end, which says nothing about the variant.
 */
export type ExperimentRunEnding =
  | 'measured'
  | 'unsafe'
  | 'stuck'
  | 'leaderless'
  | 'broken-rule'
  | 'hung'
  | 'not-started';

export interface ExperimentRunAdaptations {
  /** The configured election timeout, and the longest to which a member stretched it. */
  electionMs?: [configured: number, longest: number];
  /** The number of crashed leaders that started again while there was no new one. */
  earlyReturns?: number;
  /** The fields that ceased to hold, each with the time since the load began. `leaders` shows that for `leader`. */
  ceasedMs?: Partial<Record<'voters' | 'agentsVia' | 'actorsOn', number>>;
}

export interface ExperimentRunOutcome {
  variant: string;
  /** Set for a safety run, which only says whether the variant is safe. */
  isHunt?: true;
  seed: number;
  ending: ExperimentRunEnding;
  /** The reasons why the run is excluded from the statistics; empty if it is included. */
  why: string[];
  /** The measured values, keyed by the name of the measure. */
  values: Record<string, number>;
  /** All values of measures that have several per run. */
  samples: Record<string, number[]>;
  /** The measures that cannot be right in this run, each with the reason. The variant then has no figure of them. */
  absent?: Record<string, string>;
  /** On whole nodes, for the checks of the story: how often each has applied, what did not happen, the accepted causes, and those that `without` has allowed. */
  story?: { checks: CheckCount[]; doubts: string[]; accepted: string[]; brokenOnPurpose?: string[] };
  /** The cause of a story's finding, as its `accept` names it. */
  cause?: string;
  /** Times without a leader: from and to, in ms since the load began. */
  gaps?: [number, number][];
  /** The leaders, and when each began, in ms since the load began. */
  leaders?: [member: string, fromMs: number][];
  /** Requests and faults over time, reduced for drawing. Only a variant's first seed keeps it. */
  timeline?: RunTimeline;
  /** The ways of a Pod and of a rollout. Only a variant's first seed keeps them. */
  waterfalls?: Waterfall[];
  /** The writes and reads that were answered in each of equal parts of the run, per second. Only runs with faults or a scarce resource have it. */
  throughput?: { writes: number[]; reads: number[] };
  /** By measure: its mean in each of those parts. A run has those that apply to it. */
  overTime?: Record<string, number[]>;
  /** The indexes of the entries of `faults` that have acted. Results of 0.7.0 and before lack it. */
  actedFaults?: number[];
  /** How often each check has applied, and the parts that were models. Results of 0.7.0 and before lack both. */
  checks?: RunCheckCounts;
  models?: string[];
  /** The calls of the variant's modules. Only simulated runs count them, and results of 0.7.0 and before lack it. */
  calls?: Partial<VariantCalls>;
  /** For `broken-rule`: a module or a data file of the experiment could not be loaded. */
  isMistake?: true;
  /** In merged results: the name that the variant has in its file. */
  variantInFile?: string;
  /** What made the run differ from its settings. */
  adaptations?: ExperimentRunAdaptations;
  virtualMs: number;
  /** A hash of faults, load and delays, equal for all variants of a seed. */
  worldHash: string;
  /** A hash of all events, which is the same when the run is repeated. */
  traceHash: string;
}

export type RunMeasures = Pick<ExperimentRunOutcome, 'values' | 'samples' | 'absent' | 'overTime'>;

/** Joins what the meters of one run have measured. An absent measure loses its values. */
export function joinRunMeasures(...parts: (Partial<RunMeasures> | undefined)[]): RunMeasures {
  const absent = Object.fromEntries(parts.flatMap((part) => Object.entries(part?.absent ?? {})));
  const join = <T>(of: (part: Partial<RunMeasures>) => Record<string, T> | undefined): Record<string, T> =>
    Object.fromEntries(
      parts.flatMap((part) => Object.entries(of(part ?? {}) ?? {})).filter(([name]) => !(name in absent)),
    );
  const overTime = join((part) => part.overTime);
  return {
    ...(Object.keys(overTime).length > 0 && { overTime }),
    values: join(({ values }) => values),
    samples: join(({ samples }) => samples),
    ...(Object.keys(absent).length > 0 && { absent }),
  };
}

export const COUNTED_MODULES = ['rules', 'policy', 'lifecycle'] as const;
export type VariantCalls = Record<(typeof COUNTED_MODULES)[number], ModuleCalls>;
