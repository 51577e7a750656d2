/**
 * Draws the conditions of a run before it begins (swarm testing, Groce et al. 2012): sizes, rates, and which faults
 * occur. The conditions are plain data, so that a run can be recorded, changed and replayed.
 */
import type { InjectedFaultKind } from '#src/sim/fault-kinds.ts';
import type { NodeId } from '#src/consensus/raft/types.ts';
import type { ReplicaSettings } from '#src/consensus/replica/replica.ts';
import { walSegmentBytesDefault } from '#src/consensus/wal/wal.ts';
import type { FaultProfile } from '../faults.ts';
import { createPrng, type Prng } from '../random.ts';
import { SHIPPED_REPLICA_SETTINGS, usesShippedValues } from '../shipped.ts';
import type { PeerNetworkQuality } from './network.ts';

export interface ConsensusSimParams {
  voters: number;
  /** The length of the fault phase, in virtual ms. */
  safetyMs: number;
  replica: Partial<ReplicaSettings>;
  /** Setting overrides for individual members. */
  replicaOf?: Record<NodeId, Partial<ReplicaSettings>>;
  walSegmentBytes: number;
  /** True if `replica` and `walSegmentBytes` are the values of a release. */
  shipped?: boolean;
  quality: PeerNetworkQuality;
  clocks: { wallOffsetMs: number; driftPpm: number };
  syncMs: number;
  /** The longest time from one fault to the next; 0: no faults. */
  faultEveryMs: number;
  faultLastsMs: number;
  weights: Partial<Record<InjectedFaultKind, number>>;
  /**
   * The only node whose disk may be corrupted, so that a quorum has every byte (as in VOPR's fault atlas). If it is
   * set, members are not removed.
   */
  rotten: NodeId | undefined;
  /**
   * The only node whose disk may acknowledge syncs without performing them, so that the other nodes still form a
   * majority with all its acknowledged data. If it is set, the voters do not change.
   */
  liar: NodeId | undefined;
  /**
   * The only node whose memory may be corrupted, so that a majority has the right value. If it is set, members are not
   * removed.
   */
  forgetful: NodeId | undefined;
  /**
   * If true, one disk at a time may lose its last write when its node is killed. The voters then do not change,
   * because all of them are needed to determine what was committed.
   */
  losesWrites?: boolean;
  /**
   * The longest background work that every node does before each event-loop turn, throughout the run, as on an
   * overloaded machine.
   */
  workMs?: number;
  clients: {
    registers: number;
    lists: number;
    bank: number;
    watchers: number;
    locks: number;
    /** The number of clients whose transactions fail in their second part. */
    undone?: number;
    /**
     * If true, a client occasionally writes so fast that its session forgets an earlier request before that request
     * arrives (special-clients.ts).
     */
    hurried?: boolean;
    /** The number of clients whose transactions fail after they have changed a counter and a key. */
    failing?: number;
    /** If true, all register clients use the same register at any one time. */
    hotKey?: boolean;
    /**
     * The clients alternate between working and idling for this long, because a constant load hides a lost write by
     * overwriting it.
     */
    idleMs?: number;
    /** Watchers pause for up to this long between two reads. */
    watchPauseMs?: number;
    thinkMs: number;
    padBytes: number;
  };
}

export interface ConsensusSimParamOptions {
  seed: number;
  profile: FaultProfile;
  /** The number of voters at the beginning; by default the seed draws 1 to 7. */
  nodes?: number | undefined;
  /** The length of the fault phase; the default depends on the profile. */
  safetyMs?: number | undefined;
}

const votersDrawn = [1, 2, 3, 3, 3, 3, 4, 5, 5, 5, 7] as const;
const profileOf = {
  calm: { everyMs: [0], onChance: 0, tail: [0], drop: [0], drift: 0, wall: 0 },
  flaky: { everyMs: [800, 1500, 3000], onChance: 0.6, tail: [0, 0.02], drop: [0, 0, 0.01], drift: 200, wall: 500 },
  hostile: {
    everyMs: [150, 400, 800, 1500],
    onChance: 0.7,
    tail: [0, 0.05, 0.3],
    drop: [0, 0.02, 0.15],
    drift: 2000,
    wall: 5000,
  },
} as const;
/** A small limit for uncommitted data, above which a leader refuses writes. */
const smallUncommittedBytes = 2000;
/** A small limit, so that a lagging member often needs a snapshot. */
const smallLaggingBytes = 2000;
/** An idle timeout short enough for the sessions of idle clients to expire. */
const shortIdleMs = 200;
/** Faults that only the hostile profile has. */
const hostileOnly: readonly InjectedFaultKind[] = [
  'power-all',
  'broken-sync',
  'failed-write',
  'full-disk',
  'little-space',
  'late-power',
  'hung-disk',
  'freeze',
  'freeze-alone',
  'drift',
  'clock-jump',
  'filter',
  'one-way',
  'bridge',
  'swizzle',
  'flapping',
  'old-program',
];
/** The kinds of fault whose probabilities are drawn separately, so that older seeds still give the same runs. */
const drawnApart: readonly InjectedFaultKind[] = [
  'rot-memory',
  'misdirected',
  'lying-sync',
  'stall',
  'wrong-value',
  'return',
  'loaded',
  'lost-write',
  'stop',
];
/**
 * How long a node with a torn last write waits for a missing voter, in runs whose disks lose nothing that was
 * acknowledged. The others wait as long as a release does.
 */
const shortDoubtMs = 2000;
const worksMs = [10, 25, 50] as const;
/** The election timeouts to draw from. Each has as many ticks as the production setting. */
const electionsMs = [100, 250, 250, 500] as const;

/**
 * Separate random streams. Newer conditions are drawn from their own streams, so that older seeds still give the same
 * runs.
 */
interface Streams {
  first: Prng;
  later: Prng;
  disks: Prng;
  states: Prng;
  load: Prng;
}

/** The components that are faulty in this simulator run. */
interface Flaws {
  profile: FaultProfile;
  /** True if one node's disk gets corrupted. */
  rots: boolean;
  /** True if one node's memory gets corrupted. */
  forgets: boolean;
  /** True if one node's disk acknowledges syncs without performing them. */
  lies: boolean;
  /**
   * True if the memory of one of only two replicas gets corrupted, so that no majority shows which replica is right.
   */
  errs: boolean;
  /** True if a client writes so fast that its session has forgotten delayed requests when they arrive. */
  hurries: boolean;
  losesWrites: boolean;
  /** True if messages are delivered out of order. */
  unordered: boolean;
}

const pickFrom =
  (prng: Prng) =>
  <T>(values: readonly T[]): T =>
    values[prng.below(values.length)] as T;

export function randomConsensusSimParams({
  seed,
  profile,
  nodes,
  safetyMs,
}: ConsensusSimParamOptions): ConsensusSimParams {
  const streams: Streams = {
    first: createPrng(seed, 'knobs'),
    later: createPrng(seed, 'knobs/later'),
    disks: createPrng(seed, 'knobs/disks'),
    states: createPrng(seed, 'knobs/states'),
    load: createPrng(seed, 'knobs/load'),
  };
  const { first, load } = streams;
  const facts = profileOf[profile];
  const pick = pickFrom(first);
  const electionMs = pick(electionsMs);
  const voters = nodes ?? (profile === 'calm' ? 3 : pick(votersDrawn));
  const weights = drawWeights(first, profile, facts.onChance);
  const found = drawFlaws(streams, { seed, profile, voters }, weights);
  const { rots, forgets, lies, errs, losesWrites } = found;
  const workMs = profile !== 'calm' && load.chance(0.08) ? worksMs[load.below(worksMs.length)] : undefined;
  // The small lag limit is not used with overloaded nodes, where a snapshot takes a second. More than the limit would
  // be written meanwhile, so a member would never catch up.
  const laggingBytes = load.chance(0.15) && workMs === undefined ? smallLaggingBytes : undefined;
  const sessionIdleMs = load.chance(0.15) ? shortIdleMs : undefined;
  // Leases rely on running clocks, so they make no promise for a process whose clock is frozen.
  const reads = pick(['index', 'index', 'lease'] as const);
  if (reads === 'lease') for (const kind of ['freeze', 'freeze-alone'] as const) delete weights[kind];
  if (lies && reads === 'lease') weights['stall'] = 12;
  const flaws: Flaws = { ...found, unordered: profile !== 'calm' && first.chance(0.3) };
  const oneOf = (prng: Prng): NodeId => `n${1 + prng.below(voters)}`;
  // Do not reorder the fields: their order is the order of the random draws.
  const knobs: ConsensusSimParams = {
    voters,
    forgetful: forgets ? oneOf(first) : errs ? oneOf(streams.states) : undefined,
    liar: lies ? oneOf(streams.disks) : undefined,
    rotten: rots ? oneOf(first) : undefined,
    safetyMs: safetyMs ?? (profile === 'hostile' ? 30_000 : 20_000),
    replica: {
      ...drawReplica(streams, flaws, { electionMs, reads }),
      ...(sessionIdleMs === undefined ? {} : { sessionIdleMs }),
      ...(laggingBytes === undefined ? {} : { laggingBytes }),
      ...(profile !== 'calm' && streams.later.chance(0.1) ? { uncommittedBytesMax: smallUncommittedBytes } : {}),
    },
    walSegmentBytes: pick([32 * 1024, 128 * 1024]),
    quality: { ...drawQuality(first, flaws), ...drawDistance(seed, profile) },
    clocks: { wallOffsetMs: facts.wall, driftPpm: facts.drift },
    syncMs: pick([0.1, 0.5, 3, 15]),
    faultEveryMs: pick(facts.everyMs),
    faultLastsMs: pick([300, 1200, 4000]),
    weights,
    ...(workMs === undefined ? {} : { workMs }),
    ...(losesWrites ? { losesWrites } : {}),
    clients: drawClients(first, flaws),
  };
  // Corrupt memory is found only by the full comparison of states, which a release runs every 30 minutes.
  return usesShippedValues(seed) && knobs.forgetful === undefined ? withShippedSettings(knobs) : knobs;
}

/** Replaces all settings of the members with those of a release. */
export function withShippedSettings({ replicaOf: _, ...knobs }: ConsensusSimParams): ConsensusSimParams {
  return { ...knobs, replica: SHIPPED_REPLICA_SETTINGS, walSegmentBytes: walSegmentBytesDefault, shipped: true };
}

/**
 * Draws the broken components of a run. Updates `weights` to enable the fault of each, and to disable the faults that
 * Raft could not survive in combination with it.
 */
function drawFlaws(
  { first, later, disks, states, load }: Streams,
  { seed, profile, voters }: { seed: number; profile: FaultProfile; voters: number },
  weights: ConsensusSimParams['weights'],
): Omit<Flaws, 'unordered'> {
  const without = (...kinds: InjectedFaultKind[]): void => {
    for (const kind of kinds) delete weights[kind];
  };
  const isHostile = profile === 'hostile';
  const rots = isHostile && voters >= 3 && first.chance(0.35);
  if (rots) without('remove', 'remove-while-down', 'set-voters');
  else without('bit-flip');
  if (rots) weights['bit-flip'] = 4;
  const forgets = isHostile && voters >= 3 && !rots && later.chance(0.2);
  if (forgets) {
    without('remove', 'remove-while-down', 'set-voters', 'set-version', 'old-program');
    weights['rot-memory'] = 8;
  }
  const lies = isHostile && voters >= 3 && !rots && !forgets && disks.chance(0.2);
  if (lies) {
    without('remove', 'remove-while-down', 'set-voters', 'promote');
    weights['lying-sync'] = 6;
  }
  if (rots && disks.chance(0.5)) weights['misdirected'] = 4;
  // With only two voters, there is no way to tell which of two different states is right until the value is written
  // again.
  const errs = isHostile && voters === 2 && states.chance(0.8);
  if (errs) {
    without('remove', 'remove-while-down', 'set-voters', 'set-version', 'old-program');
    weights['wrong-value'] = 8;
  }
  const hurries = profile !== 'calm' && voters > 1 && states.chance(0.08);
  if (weights['remove'] !== undefined && states.chance(0.12)) weights['return'] = 6;
  if (profile !== 'calm' && load.chance(0.12)) weights['loaded'] = 6;
  const isSound = !rots && !forgets && !lies && !errs && !hurries;
  const losesWrites = isHostile && voters >= 3 && isSound && createPrng(seed, 'knobs/lost-write').chance(0.25);
  if (losesWrites) {
    without('remove', 'remove-while-down', 'return', 'set-voters', 'promote', 'join');
    weights['lost-write'] = 10;
  }
  if (profile !== 'calm' && createPrng(seed, 'knobs/stop').chance(0.2)) weights['stop'] = 6;
  return { profile, rots, forgets, lies, errs, hurries, losesWrites };
}

function drawReplica(
  { first }: Streams,
  { forgets, errs, losesWrites, unordered }: Flaws,
  { electionMs, reads }: { electionMs: number; reads: 'index' | 'lease' },
): Partial<ReplicaSettings> {
  const pick = pickFrom(first);
  return {
    electionMs,
    heartbeatMs: electionMs / 5,
    tickMs: electionMs / 25,
    diskHangMs: pick([500, 2000]),
    doubtMs: losesWrites ? SHIPPED_REPLICA_SETTINGS.doubtMs : shortDoubtMs,
    snapshotEntries: pick([40, 150, 600, 3000, 100_000]),
    trailingEntries: pick([1, 5, 40, 1000]),
    retainMs: pick([500, 1500, 300_000]),
    // Small pipelined messages that arrive out of order are rejected one by one and resent hundreds of times, which
    // tests nothing new.
    appendBytesMax: pick(unordered ? [1024 * 1024, 3000] : [1024 * 1024, 1024 * 1024, 300, 1]),
    compactionIntervalMs: pick([300, 1000]),
    reads,
    checkMs: pick([60_000, 700]),
    checkEntries: pick([100_000, 100]),
    ...(forgets || errs ? { checkMs: 700, deepCheckMs: 700 } : {}),
    // Use a short retention, so that a wrong value also leaves the history once it is overwritten.
    ...(errs ? { retainMs: 500 } : {}),
  };
}

function drawQuality(prng: Prng, { profile, unordered, hurries }: Flaws): PeerNetworkQuality {
  const pick = pickFrom(prng);
  const { tail, drop } = profileOf[profile];
  return {
    minMs: pick([0.05, 0.2, 2]),
    jitterMs: pick([0, 0.5, 5]),
    tailChance: pick<number>(tail),
    tailMax: pick([4, 64]),
    dropChance: pick<number>(drop),
    duplicateChance: unordered ? pick([0, 0.02, 0.2]) : 0,
    replayChance: unordered ? pick([0, 0, 0.02]) : 0,
    reorder: unordered,
    chunkMs: pick([0.05, 5, 150]),
    ...(hurries ? { lateRequestChance: 0.05 } : {}),
  };
}

/** In some runs the members are so far apart that ten round trips take longer than the configured election timeout. */
function drawDistance(seed: number, profile: FaultProfile): Partial<PeerNetworkQuality> {
  const prng = createPrng(seed, 'knobs/distance');
  return profile !== 'calm' && prng.chance(0.08) ? { minMs: pickFrom(prng)([15, 40]) } : {};
}

function drawClients(prng: Prng, { lies, hurries }: Flaws): ConsensusSimParams['clients'] {
  const pick = pickFrom(prng);
  return {
    registers: 1 + prng.below(4),
    lists: 1 + prng.below(3),
    bank: prng.below(2),
    watchers: 1 + prng.below(2),
    locks: prng.below(3),
    ...(lies ? { undone: 1 } : {}),
    ...(hurries ? { hurried: true } : {}),
    thinkMs: pick([2, 10, 40]),
    padBytes: pick([0, 0, 600, 4000]),
  };
}

function drawWeights(prng: Prng, profile: FaultProfile, onChance: number): ConsensusSimParams['weights'] {
  const weights: ConsensusSimParams['weights'] = {};
  for (const kind of consensusFaultKinds) {
    if (drawnApart.includes(kind)) continue;
    const on = prng.chance(onChance);
    const weight = 1 + prng.below(4);
    if (on && (profile === 'hostile' || !hostileOnly.includes(kind))) weights[kind] = weight;
  }
  return weights;
}

/** The kinds of fault that seeds of the consensus tier draw. Reordering them would change the run of every seed. */
export const consensusFaultKinds: readonly InjectedFaultKind[] = [
  'kill',
  'power',
  'power-all',
  'crash-in-call',
  'pause',
  'stop',
  'isolate',
  'one-way',
  'cut',
  'split',
  'bridge',
  'flapping',
  'swizzle',
  'filter',
  'broken-link',
  'no-snapshots',
  'freeze',
  'freeze-alone',
  'stall',
  'loaded',
  'drift',
  'clock-jump',
  'slow-disk',
  'hung-disk',
  'late-power',
  'bit-flip',
  'misdirected',
  'lying-sync',
  'lost-write',
  'broken-sync',
  'failed-write',
  'full-disk',
  'little-space',
  'transfer',
  'join',
  'promote',
  'remove',
  'remove-while-down',
  'return',
  'set-address',
  'set-voters',
  'set-version',
  'old-program',
  'rot-memory',
  'wrong-value',
];
