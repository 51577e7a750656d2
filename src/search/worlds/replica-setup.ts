/** The random configurations for the simulation of complete Raft replicas (`--world replicas`). */
import type { InjectedFaultKind } from '#src/sim/fault-kinds.ts';
import { CONSENSUS_DRILL_NAMES } from '#src/sim/consensus/drills/drills.ts';
import { type ConsensusSimParams, randomConsensusSimParams, withShippedSettings } from '#src/sim/consensus/knobs.ts';
import type { Prng } from '#src/sim/random.ts';
import { SHIPPED_REPLICA_SETTINGS } from '#src/sim/shipped.ts';

export interface ReplicaSimSetup {
  seed: number;
  knobs: ConsensusSimParams;
  /** True if the members use the rule `completes`. */
  completes: boolean;
  /** If set, a single walk of this virtual duration is taken. Otherwise the search takes many short, guided walks. */
  walkMs?: number;
  /** If true, the faults of the single walk are injected just after a leader has been elected. */
  atElections?: boolean;
  /** The number of drills to run after the faults of the single walk have ended. */
  drills?: number;
  /**
   * If true, the members get this release's rules as if an experiment had supplied them, so that the rules' results are
   * validated.
   */
  checksRules?: boolean;
}

/**
 * The disk corruption faults. They are listed by name, whereas the faults of other broken components are recognized by
 * a weight above `COMMON_WEIGHT_MAX`.
 */
const OF_ROT: readonly string[] = ['bit-flip', 'misdirected'] satisfies InjectedFaultKind[];
const COMMON_WEIGHT_MAX = 4;
/** Faults by which a member falls behind, or a leader is replaced. */
const ABSENCES: readonly InjectedFaultKind[] = ['kill', 'power', 'pause', 'isolate', 'one-way', 'split'];
const CHANGES: readonly InjectedFaultKind[] = ['join', 'promote', 'remove', 'set-address', 'set-voters', 'transfer'];
const OF_DISKS: readonly InjectedFaultKind[] = [
  'hung-disk',
  'slow-disk',
  'broken-sync',
  'failed-write',
  'full-disk',
  'little-space',
];
const NO_CLIENTS = { registers: 0, lists: 0, bank: 0, watchers: 0, locks: 0, padBytes: 0 };

const pick = <T>(values: readonly T[], prng: Prng): T => values[prng.below(values.length)]!;

/**
 * The generators of long setups, each repeated by its weight. `guided` appears once, because it costs as much as
 * several others.
 */
const THEMES = [
  broad,
  broad,
  narrow,
  narrow,
  narrow,
  narrow,
  lagging,
  lagging,
  changing,
  failingDisks,
  losingWrites,
  guided,
];
/** The generators of short setups, which get most of the draws and about a third of the time. */
const SHORT_THEMES = [drilled, drilled, drilled, drilled, drilled, breakingLinks];

export function randomReplicaSimSetup(prng: Prng): ReplicaSimSetup {
  const other = prng.fork('variation');
  const setup = pick(other.chance(0.27) ? THEMES : SHORT_THEMES, prng)(prng.uint32(), prng);
  const { walkMs } = setup;
  const isShipped = setup.knobs.shipped === true;
  const knobs = isShipped ? withShippedSettings(setup.knobs) : setup.knobs;
  const quality = {
    breakChance: pick([0, 0, 0.005], other),
    overloadChance: pick([0, 0, 0.02], other),
    ...knobs.quality,
  };
  // A session that expires within an election leaves the outcome of a write unknown, and no drill allows that.
  const isSound = [knobs.rotten, knobs.liar, knobs.forgetful, knobs.workMs, knobs.replica.sessionIdleMs].every(
    (flaw) => flaw === undefined,
  );
  return {
    ...(isSound && walkMs !== undefined && { drills: 3 }),
    ...setup,
    completes: setup.completes && !isShipped,
    knobs: { ...knobs, quality, clients: { ...knobs.clients, ...drawWorkload(other) } },
  };
}

function drawWorkload(prng: Prng): Partial<ConsensusSimParams['clients']> {
  return {
    ...(prng.chance(0.25) && { failing: 1 }),
    ...(prng.chance(0.25) && { hotKey: true }),
    ...(prng.chance(0.25) && { idleMs: pick([300, 3000], prng) }),
    ...(prng.chance(0.25) && { watchPauseMs: pick([30, 1000], prng) }),
  };
}

/** A setup with hardly any faults or clients, followed by every drill (scripted check of a fault-free group). */
function drilled(seed: number, prng: Prng): ReplicaSimSetup {
  const knobs = randomConsensusSimParams({ seed, profile: 'calm', nodes: pick([1, 2, 3, 3, 3, 3, 4], prng) });
  const early = { ...knobs, ...(prng.chance(0.5) && earlySnapshots(knobs, prng)) };
  const { sessionIdleMs: _short, ...replica } = early.replica;
  return {
    seed,
    knobs: {
      ...early,
      replica: { ...replica, ...(prng.chance(0.5) && { checkMs: 700, deepCheckMs: 700 }) },
      weights: absences(1, prng),
      clients: { ...NO_CLIENTS, registers: 1, thinkMs: 40 },
      faultEveryMs: 500,
    },
    completes: false,
    walkMs: 300,
    drills: CONSENSUS_DRILL_NAMES.length,
    checksRules: prng.chance(0.3),
  };
}

/** A setup in which links break during forwarded writes and reads, so that their outcome is unknown. */
function breakingLinks(seed: number, prng: Prng): ReplicaSimSetup {
  const knobs = randomConsensusSimParams({ seed, profile: 'calm', nodes: 3 });
  return {
    seed,
    knobs: {
      ...knobs,
      quality: { ...knobs.quality, breakChance: 0.1 },
      weights: { 'broken-link': 2, ...absences(1, prng) },
      clients: { ...NO_CLIENTS, registers: 3, thinkMs: 100 },
      faultEveryMs: 5000,
    },
    completes: false,
    walkMs: 15_000,
  };
}

/**
 * Draws a setup for a custom protocol core. It favours elections, which the `core` world cannot search for such a core,
 * and has no membership changes.
 */
export const randomCustomProtocolSetup = (prng: Prng): ReplicaSimSetup =>
  pick([broad, narrow, narrow, lagging, electing, electing, electing, guided], prng)(prng.uint32(), prng);

/**
 * A setup in which members restart and links fail after the votes are cast but before the new leader's first message
 * arrives.
 */
function electing(seed: number, prng: Prng): ReplicaSimSetup {
  const knobs = randomConsensusSimParams({ seed, profile: 'flaky', nodes: pick([3, 3, 3, 5], prng) });
  return {
    seed,
    knobs: {
      ...knobs,
      weights: {},
      clients: { ...NO_CLIENTS, registers: 3, thinkMs: 150 },
    },
    completes: false,
    walkMs: 30_000,
    atElections: true,
  };
}

/** A setup with the conditions of a random run, which finds bugs that need rare settings or long histories. */
function broad(seed: number, prng: Prng): ReplicaSimSetup {
  const knobs = randomConsensusSimParams({ seed, profile: pick(['hostile', 'hostile', 'flaky'] as const, prng) });
  return { seed, knobs, completes: prng.chance(0.2), walkMs: 6000 };
}

/**
 * A long setup with a few kinds of fault and one kind of slow client. Each fault occurs often, combines with the others
 * in many ways, and can outlast a timeout before another fault kills its victim (Groce et al., "Swarm testing", 2012).
 */
function narrow(seed: number, prng: Prng): ReplicaSimSetup {
  const knobs = randomConsensusSimParams({ seed, profile: 'hostile', nodes: pick([undefined, 3, 3], prng) });
  const all = Object.entries(knobs.weights);
  const special = all.filter(([kind, weight]) => weight > COMMON_WEIGHT_MAX || OF_ROT.includes(kind));
  const common = Array.from({ length: 2 + prng.below(4) }, () => pick(all, prng));
  const kind = pick([{ registers: 1, watchers: 1 }, { lists: 1 }, { bank: 1 }, { locks: 2 }, { locks: 3 }], prng);
  return {
    seed,
    knobs: {
      ...knobs,
      ...(prng.chance(0.6) && earlySnapshots(knobs, prng)),
      weights: Object.fromEntries([...special.filter(() => prng.chance(0.6)), ...common]),
      clients: { ...NO_CLIENTS, ...kind, thinkMs: pick([40, 150, 400], prng) },
      // The group needs time between the faults to elect a leader and to write.
      faultEveryMs: 600 + knobs.faultLastsMs,
    },
    completes: prng.chance(0.3),
    walkMs: 30_000,
  };
}

/** A setup in which members miss entries and need snapshots, while leadership changes. */
function lagging(seed: number, prng: Prng): ReplicaSimSetup {
  const knobs = randomConsensusSimParams({ seed, profile: 'flaky', nodes: pick([3, 3, 3, 5], prng) });
  return {
    seed,
    knobs: {
      ...knobs,
      ...earlySnapshots(knobs, prng),
      weights: { ...absences(3, prng), ...(prng.chance(0.5) && { 'slow-disk': 1 }) },
      clients: { ...NO_CLIENTS, registers: 2, thinkMs: 20 },
      faultEveryMs: 2500,
      faultLastsMs: 2000,
    },
    completes: prng.chance(0.6),
    walkMs: 20_000,
  };
}

/** A setup in which the membership changes while leadership changes. */
function changing(seed: number, prng: Prng): ReplicaSimSetup {
  const knobs = randomConsensusSimParams({ seed, profile: 'flaky', nodes: pick([3, 3, 4, 5], prng) });
  const changes = CHANGES.filter(() => prng.chance(0.6)).map((kind) => [kind, 1] as const);
  return {
    seed,
    knobs: {
      ...knobs,
      ...(prng.chance(0.3) && earlySnapshots(knobs, prng)),
      weights: { ...absences(2, prng), ...Object.fromEntries(changes) },
      clients: { ...NO_CLIENTS, registers: 1, thinkMs: 150 },
      faultEveryMs: 1000,
      faultLastsMs: 1500,
    },
    completes: prng.chance(0.3),
    walkMs: 30_000,
  };
}

/** A setup in which disks hang, fail or fill up for longer than the timeouts that detect this. */
function failingDisks(seed: number, prng: Prng): ReplicaSimSetup {
  const knobs = randomConsensusSimParams({ seed, profile: 'hostile', nodes: pick([3, 3, 5], prng) });
  const faults = Array.from({ length: 3 }, () => [pick(OF_DISKS, prng), 2] as const);
  return {
    seed,
    knobs: {
      ...knobs,
      ...(prng.chance(0.5) && earlySnapshots(knobs, prng)),
      weights: { ...absences(1, prng), ...Object.fromEntries(faults) },
      clients: { ...NO_CLIENTS, registers: 2, thinkMs: 150 },
      faultEveryMs: 3000,
      faultLastsMs: 3000,
    },
    completes: prng.chance(0.2),
    walkMs: 30_000,
  };
}

/**
 * A setup in which disks lose their last write while members are down or boot late. Messages are often small, so that a
 * new leader needs several of them for the entries of an older term.
 */
function losingWrites(seed: number, prng: Prng): ReplicaSimSetup {
  const knobs = randomConsensusSimParams({ seed, profile: 'calm', nodes: pick([3, 3, 3, 5], prng) });
  const { doubtMs } = SHIPPED_REPLICA_SETTINGS;
  return {
    seed,
    knobs: {
      ...knobs,
      replica: { ...knobs.replica, doubtMs, appendBytesMax: pick([1, 300, 1024 * 1024], prng) },
      losesWrites: true,
      weights: { ...absences(2, prng), 'lost-write': 4 },
      clients: { ...NO_CLIENTS, registers: 3, thinkMs: pick([10, 40], prng) },
      faultEveryMs: 1000,
      faultLastsMs: 3000,
    },
    completes: false,
    walkMs: pick([1000, 3000, 10_000], prng),
  };
}

const absences = (count: number, prng: Prng): ConsensusSimParams['weights'] =>
  Object.fromEntries(Array.from({ length: count }, () => [pick(ABSENCES, prng), 2]));

function guided(seed: number, prng: Prng): ReplicaSimSetup {
  const knobs = randomConsensusSimParams({ seed, profile: 'hostile', nodes: pick([undefined, 3, 3, 3, 5], prng) });
  // Only a few of the common faults are enabled, so that they overlap often.
  const weights = Object.entries(knobs.weights).filter(
    ([kind, weight]) => weight >= COMMON_WEIGHT_MAX || kind === 'kill' || prng.chance(0.4),
  );
  // With one slow client, many more runs fit into a second.
  const one = { ...NO_CLIENTS, registers: 1, thinkMs: pick([10, 40], prng), padBytes: pick([0, 600], prng) };
  return {
    seed,
    knobs: {
      ...knobs,
      ...(prng.chance(0.7) && earlySnapshots(knobs, prng)),
      clients: prng.chance(0.5) ? one : knobs.clients,
      weights: { isolate: 2, ...Object.fromEntries(weights) },
    },
    completes: prng.chance(0.4),
  };
}

/**
 * Lowers the snapshot thresholds, because few entries are written. Members get different settings, since they would
 * otherwise all drop the same entries.
 */
function earlySnapshots({ replica, voters }: ConsensusSimParams, prng: Prng): Partial<ConsensusSimParams> {
  const early = { snapshotEntries: pick([10, 10, 25, 60], prng), trailingEntries: pick([1, 5, 20], prng) };
  const keepers = Array.from({ length: voters }, (_, i) => `n${i + 1}`).filter(() => prng.chance(0.35));
  return {
    replica: { ...replica, ...early },
    replicaOf: Object.fromEntries(keepers.map((id) => [id, { snapshotEntries: 1000, trailingEntries: 1000 }])),
  };
}
