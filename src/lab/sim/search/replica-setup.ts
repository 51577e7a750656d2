/** The conditions of the world `replicas`, and how they are drawn. */
import type { FaultKind } from '#src/lab/faults.ts';
import { DRILL_NAMES } from '../consensus/drills/drills.ts';
import { drawKnobs, type Knobs } from '../consensus/knobs.ts';
import type { Prng } from '../random.ts';

export interface ReplicasSetup {
  seed: number;
  knobs: Knobs;
  /** The members have the rule `completes`. */
  completes: boolean;
  /** Only one walk is taken, for this virtual time. Undefined: many short walks, guided by the situations. */
  walkMs?: number;
  /** The faults of that walk come when a leader has just been elected. */
  atElections?: boolean;
  /** The number of drills after the faults of that walk have ended. */
  drills?: number;
  /** The members get the rules of this release as if an experiment gave them, so their answers are checked. */
  checksRules?: boolean;
}

/** The faults of a disk that rots. The weights of the other broken parts are above those of the common faults. */
const OF_ROT: readonly string[] = ['bit-flip', 'misdirected'] satisfies FaultKind[];
const COMMON_WEIGHT_MAX = 4;
/** Faults by which a member falls behind, or a leader is replaced. */
const ABSENCES: readonly FaultKind[] = ['kill', 'power', 'pause', 'isolate', 'one-way', 'split'];
const CHANGES: readonly FaultKind[] = ['join', 'promote', 'remove', 'set-address', 'set-voters', 'transfer'];
const OF_DISKS: readonly FaultKind[] = [
  'hung-disk',
  'slow-disk',
  'broken-sync',
  'failed-write',
  'full-disk',
  'little-space',
];
const NO_CLIENTS = { registers: 0, lists: 0, bank: 0, watchers: 0, locks: 0, padBytes: 0 };

const pick = <T>(values: readonly T[], prng: Prng): T => values[prng.below(values.length)]!;

/** A guided setup costs as much as several of the others. */
const THEMES = [broad, broad, narrow, narrow, narrow, narrow, lagging, lagging, changing, failingDisks, guided];
/** Their setups are short, so they get most of the draws and about a third of the time. */
const SHORT_THEMES = [drilled, drilled, drilled, drilled, drilled, breakingLinks];

export function drawSetup(prng: Prng): ReplicasSetup {
  const other = prng.fork('variation');
  const setup = pick(other.chance(0.27) ? THEMES : SHORT_THEMES, prng)(prng.uint32(), prng);
  const { knobs, walkMs } = setup;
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
    knobs: { ...knobs, quality, clients: { ...knobs.clients, ...drawWorkload(other) } },
  };
}

function drawWorkload(prng: Prng): Partial<Knobs['clients']> {
  return {
    ...(prng.chance(0.25) && { failing: 1 }),
    ...(prng.chance(0.25) && { hotKey: true }),
    ...(prng.chance(0.25) && { idleMs: pick([300, 3000], prng) }),
    ...(prng.chance(0.25) && { watchPauseMs: pick([30, 1000], prng) }),
  };
}

/** Hardly any fault or client, and then every drill. */
function drilled(seed: number, prng: Prng): ReplicasSetup {
  const knobs = drawKnobs({ seed, profile: 'calm', nodes: pick([1, 2, 3, 3, 3, 3, 4], prng) });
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
    drills: DRILL_NAMES.length,
    checksRules: prng.chance(0.3),
  };
}

/** Links break under forwarded writes and reads, so that their outcome is unknown. */
function breakingLinks(seed: number, prng: Prng): ReplicasSetup {
  const knobs = drawKnobs({ seed, profile: 'calm', nodes: 3 });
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

/** The world `core` cannot search the elections of a core of one's own, and its members never change. */
export const drawSetupForCore = (prng: Prng): ReplicasSetup =>
  pick([broad, narrow, narrow, lagging, electing, electing, electing, guided], prng)(prng.uint32(), prng);

/** Members restart and links fail, when the votes are given and the new leader has not yet been heard. */
function electing(seed: number, prng: Prng): ReplicasSetup {
  const knobs = drawKnobs({ seed, profile: 'flaky', nodes: pick([3, 3, 3, 5], prng) });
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

/** The conditions of a random run. They find what needs rare settings or long histories. */
function broad(seed: number, prng: Prng): ReplicasSetup {
  const knobs = drawKnobs({ seed, profile: pick(['hostile', 'hostile', 'flaky'] as const, prng) });
  return { seed, knobs, completes: prng.chance(0.2), walkMs: 6000 };
}

/**
 * A few kinds of faults and one kind of slow clients, for a long time. Each fault comes often, meets the others in many ways, and can
 * outlast a timeout before another one ends its victim (Groce et al., "Swarm testing", 2012).
 */
function narrow(seed: number, prng: Prng): ReplicasSetup {
  const knobs = drawKnobs({ seed, profile: 'hostile', nodes: pick([undefined, 3, 3], prng) });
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

/** Members miss entries and need snapshots, while leaders come and go. */
function lagging(seed: number, prng: Prng): ReplicasSetup {
  const knobs = drawKnobs({ seed, profile: 'flaky', nodes: pick([3, 3, 3, 5], prng) });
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

/** Members are changed, while leaders come and go. */
function changing(seed: number, prng: Prng): ReplicasSetup {
  const knobs = drawKnobs({ seed, profile: 'flaky', nodes: pick([3, 3, 4, 5], prng) });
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

/** Disks hang, fail or fill up, for longer than the timeouts that react to it. */
function failingDisks(seed: number, prng: Prng): ReplicasSetup {
  const knobs = drawKnobs({ seed, profile: 'hostile', nodes: pick([3, 3, 5], prng) });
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

const absences = (count: number, prng: Prng): Knobs['weights'] =>
  Object.fromEntries(Array.from({ length: count }, () => [pick(ABSENCES, prng), 2]));

function guided(seed: number, prng: Prng): ReplicasSetup {
  const knobs = drawKnobs({ seed, profile: 'hostile', nodes: pick([undefined, 3, 3, 3, 5], prng) });
  // Of the common faults only a few are kept, so that they meet each other.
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

/** Few entries are written, so snapshots have to come early. Members with equal settings would all drop the same entries. */
function earlySnapshots({ replica, voters }: Knobs, prng: Prng): Partial<Knobs> {
  const early = { snapshotEntries: pick([10, 10, 25, 60], prng), trailingEntries: pick([1, 5, 20], prng) };
  const keepers = Array.from({ length: voters }, (_, i) => `n${i + 1}`).filter(() => prng.chance(0.35));
  return {
    replica: { ...replica, ...early },
    replicaOf: Object.fromEntries(keepers.map((id) => [id, { snapshotEntries: 1000, trailingEntries: 1000 }])),
  };
}
