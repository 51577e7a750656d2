/** The data of an experiment: one world, the variants that are tried in it, and seeds. */
import type { FaultKind } from './faults.ts';

/** The conditions that are the same for every variant of a seed. Times are virtual milliseconds since the load began. */
export interface World {
  /**
   * Consensus, log and store alone, whole nodes with their Pods, clusters of them that belong to one federation, or the scheduler
   * alone with a workload.
   */
  tier: (typeof TIERS)[number];
  /** The clusters of the tier of federations, each in a site of its own. */
  sites?: readonly SiteOf[];
  /**
   * The Deployment of whole nodes. `cpu` is the request of each Pod in millicores, `quota` the most Pods in its namespace, and
   * `rollouts` how often its template is changed.
   */
  pods: { replicas: number; cpu: number; quota?: number; rollouts?: number };
  /** Of the tier of the scheduler. */
  workload?: WorkloadOf;
  /** Voters, n1 to n9. */
  members: number;
  /** The member that leads when the load begins; absent: whichever was elected. */
  leader?: string;
  network: NetworkOf;
  /** The duration of a sync. */
  disk: { syncMs: number };
  load: Load;
  faults: FaultPlan[];
  /** The time for the election of the first leader, the same for all variants. */
  warmupMs: number;
  /** The time that is measured. */
  durationMs: number;
}

/** Delay and loss in one direction between two members, or two sites. */
export interface NetworkOf {
  /** The least delay; with `delay` its median. */
  delayMs: number;
  /** At most this much is added, uniformly distributed. */
  jitterMs: number;
  loss: number;
  delay?: Distribution;
  /** Links that differ from the others. */
  links?: readonly LinkOf[];
}

/** Times in ms: between two; mean and standard deviation; median and 99th percentile of a long tail; measured, in ascending order. */
export type Distribution =
  | { uniform: readonly [number, number] }
  | { normal: readonly [number, number] }
  | { longTailed: readonly [number, number] }
  | { measured: readonly number[] };

export interface LinkOf extends Omit<NetworkOf, 'links'> {
  from: string;
  to: string;
}

export interface WorkloadOf {
  /** Paths of the files; absent: Pods and nodes are drawn from the seed. */
  pods?: string;
  nodes?: string;
  /** `arrival`: Pods come and end at their times. `random`: in an order that the seed draws, without an end. */
  order: 'arrival' | 'random';
  /** In random order: how much is asked for, as a part of what the cluster has. */
  ask: number;
}

export interface SiteOf {
  name: string;
  /** Of its cluster. */
  nodes: number;
}

export interface Load {
  writesPerSecond: number;
  readsPerSecond: number;
  /** `local` reads return the state of the asked node, which may be old. */
  reads: 'linearizable' | 'local';
  valueBytes: number;
  keys: number;
}

/** One entry of the time line: a fault at a given time, or one in each period at a time that the seed draws. */
export interface FaultPlan {
  /** The fault; of several kinds the seed draws one. */
  kinds: FaultKind[];
  /**
   * Names of members, or `leader`, `follower`, `any`, `all`. The seed draws the member for `any`; `leader` is the leader at the
   * time of the fault.
   */
  victims: string[];
  atMs?: number;
  everyMs?: number;
  lastsMs: number;
  /** Of `split`: members reach each other when they share a group. */
  groups?: readonly (readonly string[])[];
  /** Its meaning depends on the kind: ms, a chance, or parts per million. */
  amount: number;
}

/** The faults that an experiment's file can plan; `kontiki lab init` lists them in this order. */
export const EXPERIMENT_FAULTS: readonly FaultKind[] = [
  'kill',
  'power',
  'pause',
  'isolate',
  'deaf',
  'mute',
  'cut',
  'split',
  'bridge',
  'slow-link',
  'lossy-link',
  'slow-disk',
  'hung-disk',
  'full-disk',
  'clock-jump',
  'transfer',
  'remove',
  'last-heartbeat',
];

/** `kontiki` (its Raft alone), the path of a module, or a program with its arguments. */
export type CoreChoice = string | { run: string[] };

/** Settings, rules or a policy that are tried. */
export interface Variant {
  name: string;
  /** Settings by name. */
  settings: Record<string, number | string>;
  /** The path of a module with rules; undefined: the rules of this release. */
  rules: string | undefined;
  /** A protocol of one's own in the place of Kontiki's replicas; undefined: those. */
  core?: CoreChoice | undefined;
  /** For whole nodes: the path of a module with a scheduling policy (actors/scheduler/policy.ts); undefined: the built-in rules. */
  policy?: string | undefined;
  /** For whole nodes: the path of a module with guards, actions or delays of controllers (actors/lifecycles.ts). */
  lifecycle?: string | undefined;
  /** Planted mistakes (docs/developers/raft-traps.md). */
  mutations: string[];
  /** The variant's value for each field of `vary`. */
  factors: Record<string, string>;
  /** Its own world, where `vary` names fields of the world; absent: that of the experiment. */
  world?: World;
}

/** The world in which a variant is played. */
export const worldOf = ({ world }: Pick<Experiment, 'world'>, variant: Variant | undefined): World =>
  variant?.world ?? world;

export interface Expectation {
  measure: string;
  of: Statistic;
  /** The variant; undefined: every variant. */
  variant: string | undefined;
  below?: number;
  above?: number;
  /** The other variant of a comparison in pairs. The difference must be so clear that its interval excludes zero. */
  lessThan?: string;
  moreThan?: string;
}
export const STATISTICS = ['mean', 'median', 'p90', 'p99', 'max', 'min'] as const;
export type Statistic = (typeof STATISTICS)[number];

/** Safety runs: every variant meets random faults of the simulator before anything is measured (docs/developers/simulator.md). */
export interface Hunt {
  tier: (typeof HUNT_TIERS)[number];
  profile: (typeof PROFILES)[number];
  first: number;
  /** Runs of each variant; undefined: some for variants with rules or planted mistakes of their own, none for others. */
  count: number | undefined;
}
export const HUNT_TIERS = ['consensus', 'nodes'] as const;
export const TIERS = [...HUNT_TIERS, 'federation', 'scheduler'] as const;
export const PROFILES = ['calm', 'flaky', 'hostile'] as const;

export interface Experiment {
  name: string;
  question: string;
  world: World;
  variants: Variant[];
  safety: Hunt;
  seeds: { first: number; count: number };
  /** Measures that are shown first, in this order. */
  measures: string[];
  expectations: Expectation[];
}

/** One variant with one seed. */
export interface Run {
  world: World;
  variant: Variant;
  seed: number;
  /** Set for a safety run, in which the simulator draws the faults and nothing is measured. */
  hunt?: Pick<Hunt, 'tier' | 'profile'>;
}

/**
 * Only runs that end as `measured` count. `unsafe`: the run showed what a correct group never shows. `stuck`: no progress
 * although no fault was left. `not-started`: the nodes never ran, which says nothing about the variant.
 */
export type Ending = 'measured' | 'unsafe' | 'stuck' | 'leaderless' | 'broken-rule' | 'hung' | 'not-started';

export interface Outcome {
  variant: string;
  /** Set for a safety run, which only says whether the variant is safe. */
  isHunt?: true;
  seed: number;
  ending: Ending;
  /** The reasons when the run does not count. */
  why: string[];
  /** By name of the measure. */
  values: Record<string, number>;
  /** All values of measures that have several per run. */
  samples: Record<string, number[]>;
  /** Times without a leader: from and to, in ms since the load began. */
  gaps?: [number, number][];
  /** The leaders, and when each began, in ms since the load began. */
  leaders?: [member: string, fromMs: number][];
  virtualMs: number;
  /** A hash of faults, load and delays, equal for all variants of a seed. */
  worldHash: string;
  /** A hash of all events, equal when the run is played again. */
  traceHash: string;
}

/** Plays runs: in the simulator or on real processes. */
export interface Target {
  play(run: Run): Promise<Outcome>;
}
