/**
 * Runs one seed in the consensus tier. After a phase with faults and clients, the faults are healed in a quorum of the
 * group (the core), which must then make progress whatever the other members do (liveness, as in TigerBeetle's VOPR).
 * Then all faults end, and the client histories are checked.
 * Read next: group.ts, faults.ts, workload.ts, checks.ts.
 */
import { hasQuorum } from '#src/consensus/raft/configuration.ts';
import type { RaftRules } from '#src/consensus/raft/raft.ts';
import type { NodeId } from '#src/consensus/raft/types.ts';
import type { ReplicaPlantedBug } from '#src/consensus/replica/replica.ts';
import { DEFAULT_REPLICA_SETTINGS } from '#src/consensus/replica/settings.ts';
import type { InjectedFaultKind } from '#src/sim/fault-kinds.ts';
import type { CoreMaker, ConsensusCoreChoice } from '../cores/core.ts';
import type { RecordedSimFault, SimHost } from '../engine.ts';
import type { FaultProfile } from '../faults.ts';
import type { SimViolation } from '../history.ts';
import { countRunCheck, type RunCheckCounts } from '../run-checks.ts';
import { RaftGroupFaultInjector } from './faults.ts';
import { mustRejoinRaftGroup, SimRaftGroup } from './group.ts';
import { type ConsensusSimParams, randomConsensusSimParams } from './knobs.ts';
import { createRaftGroupWorkload, type RaftGroupWorkload, answerWithinMs } from './workload.ts';
import { hasQuorumTo, NAME_QUORUMS_ADVICE, namedQuorumsOf } from '../cores/quorums.ts';

/** The description of a simulator run, from which it can be replayed completely or in part. */
export interface ConsensusSimCase {
  seed: number;
  profile: FaultProfile;
  knobs: ConsensusSimParams;
  mutations: ReplicaPlantedBug[];
  /** The faults to replay. If undefined, they are drawn from the seed during the run. */
  faults?: RecordedSimFault[];
  /**
   * A custom consensus protocol, as named on the command line and in experiments; undefined uses Kontiki's replicas.
   * The caller loads it.
   */
  core?: ConsensusCoreChoice;
  /** The path of the module with the members' rules; undefined: the rules of this release. The caller loads the module. */
  rules?: string;
}

/** Called with the group before the first event. Returns a function that is called after each event. */
export type RaftGroupRunObserver = (group: SimRaftGroup) => () => void;

export interface ConsensusSimCounts {
  /** The number of messages delivered to nodes. */
  messages: number;
  timers: number;
  disk: number;
  acknowledged: number;
  refused: number;
  unknown: number;
  reads: number;
  watched: number;
  leaderChanges: number;
  configurations: number;
  committed: number;
  /** The number of checks of entries and histories. */
  checks: number;
  registers: number;
  transactions: number;
  /** The numbers of lock leases that were granted (`locksTaken`), renewed (`locksKept`) and expired (`locksLost`). */
  locksTaken: number;
  locksKept: number;
  locksLost: number;
  lost: number;
  duplicated: number;
  replayed: number;
  crashes: number;
  snapshotsSaved: number;
  snapshotsInstalled: number;
  tornWrites: number;
  /** How often disks lost data that they had acknowledged. */
  liesTold: number;
}

export interface ConsensusSimResult {
  seed: number;
  virtualMs: number;
  counts: ConsensusSimCounts;
  applied: RunCheckCounts;
  models: string[];
  faultsByKind: Partial<Record<InjectedFaultKind, number>>;
  marks: Record<string, number>;
  violations: SimViolation[];
  /** A hash of all events, which is the same each time a saved run is replayed. */
  traceHash: string;
  /** The run as it happened, including its faults, in a form that can be replayed. */
  played: ConsensusSimCase;
  /** Details for a run with violations. */
  details: string;
}

/** The maximum number of events in the fault phase, because many short runs find more bugs than one long run. */
const stepsMax = 300_000;
const formMs = 10_000;
const coreMs = 30_000;
const recoveryMs = 30_000;
const levelMs = 30_000;
/** Long enough for several full state comparisons and the replacement of a corrupted state. */
const comparedMs = 6000;

/**
 * Reduces the knobs to those that a custom protocol supports: membership is fixed, and disks never lose acknowledged
 * data.
 */
export function simParamsForCustomProtocol(knobs: ConsensusSimParams): ConsensusSimParams {
  const { rotten: _r, liar: _l, forgetful: _f, losesWrites: _w, workMs: _o, weights, clients, ...rest } = knobs;
  const { undone: _u, hurried: _h, failing: _c, ...kinds } = clients;
  return {
    ...rest,
    rotten: undefined,
    liar: undefined,
    forgetful: undefined,
    weights: Object.fromEntries(Object.entries(weights).filter(([kind]) => CORE_FAULTS.has(kind as InjectedFaultKind))),
    clients: { ...kinds, locks: 0 },
  };
}
const CORE_FAULTS: ReadonlySet<InjectedFaultKind> = new Set<InjectedFaultKind>([
  ...(['kill', 'power', 'power-all', 'crash-in-call', 'pause', 'stop'] as const),
  ...(['isolate', 'one-way', 'cut', 'split', 'bridge', 'flapping', 'swizzle', 'broken-link'] as const),
  ...(['slow-disk', 'hung-disk', 'late-power', 'full-disk', 'little-space', 'drift', 'clock-jump'] as const),
]);

export interface ConsensusSimCaseOptions {
  seed: number;
  profile?: FaultProfile;
  nodes?: number | undefined;
  safetyMs?: number | undefined;
  mutations?: readonly ReplicaPlantedBug[];
}

export function randomConsensusSimCase({
  seed,
  profile = 'flaky',
  nodes,
  safetyMs,
  mutations = [],
}: ConsensusSimCaseOptions): ConsensusSimCase {
  return {
    seed,
    profile,
    knobs: randomConsensusSimParams({ seed, profile, nodes, safetyMs }),
    mutations: [...mutations],
  };
}

export async function simulateConsensusCase(
  played: ConsensusSimCase,
  host: SimHost,
  {
    rules,
    core,
    watch,
  }: {
    rules?: Partial<RaftRules> | undefined;
    core?: CoreMaker | undefined;
    watch?: RaftGroupRunObserver | undefined;
  } = {},
): Promise<ConsensusSimResult> {
  const { seed } = played;
  const group = createRaftGroupForSimCase(played, host, { rules, core });
  group.afterEvent = watch?.(group);
  const faults = new RaftGroupFaultInjector(group, played.faults);
  const workload = createRaftGroupWorkload(group);
  await group.play(() => describeRun(group, faults, workload));
  return {
    seed,
    virtualMs: Math.round(group.world.nowMs()),
    counts: countsOf(group, workload),
    applied: group.applied,
    models: [...group.models],
    faultsByKind: faults.byKind,
    marks: Object.fromEntries([...group.marks].sort(([a], [b]) => (a < b ? -1 : 1))),
    violations: group.violations,
    traceHash: group.trace.digest(),
    played: { ...played, faults: faults.records },
    details: group.violations.length === 0 ? '' : group.describe(),
  };
}

/** Creates the Raft group for a simulator run. Custom code gets its time and its random numbers from the run. */
export function createRaftGroupForSimCase(
  { seed, knobs, mutations }: Pick<ConsensusSimCase, 'seed' | 'knobs' | 'mutations'>,
  host: SimHost,
  { rules, core }: { rules?: Partial<RaftRules> | undefined; core?: CoreMaker | undefined },
): SimRaftGroup {
  return new SimRaftGroup({
    seed,
    mutations,
    host,
    knobs: core === undefined ? knobs : simParamsForCustomProtocol(knobs),
    rules,
    core,
  });
}

async function describeRun(
  group: SimRaftGroup,
  faults: RaftGroupFaultInjector,
  workload: RaftGroupWorkload,
): Promise<void> {
  await startRaftGroupScenario(group, faults, workload);
  await group.pass(group.knobs.safetyMs, () => group.steps > stepsMax);
  await healAndCheckRaftGroup(group, faults, workload);
}

/**
 * The first phase of a consensus simulation: waits until a leader is elected, then starts the clients and the faults.
 */
export async function startRaftGroupScenario(
  group: SimRaftGroup,
  faults: RaftGroupFaultInjector,
  workload: RaftGroupWorkload,
): Promise<void> {
  for (const id of [...group.nodes.keys()]) group.start(id);
  group.boundEvents(true);
  await group.demand('no leader was elected', formMs, () => group.leader() !== undefined);
  group.boundEvents(false);
  workload.start();
  faults.start();
}

/**
 * The last phase of a consensus simulation: ends the faults, first in a quorum of the group, and checks the client
 * histories.
 */
export async function healAndCheckRaftGroup(
  group: SimRaftGroup,
  faults: RaftGroupFaultInjector,
  workload: RaftGroupWorkload,
): Promise<void> {
  faults.stop();
  if (faults.lateBootMs > 0) await group.pass(faults.lateBootMs);
  group.boundEvents(true);

  // Only a quorum of members, the `core`, is healed at first. Faults of the other members continue.
  const core = drawCore(group);
  if (core.length > 0) {
    faults.healCore(core, drawHub(group, core));
    // The probe makes a write even if no client is left.
    workload.probe();
    const isAssumed = group.isForeign && namedQuorumsOf(group.nodes.get(core[0]!)!.raft!) === undefined;
    const hint = isAssumed
      ? `; a majority was assumed to be one: if this core needs others, ${NAME_QUORUMS_ADVICE}`
      : '';
    const what = `${core.join()} have not all learned of a new commit, although they are a quorum and have no fault${hint}`;
    await group.demand(what, coreMs + doubtMsOf(group), coreWorks(group, core));
  }

  faults.heal();
  workload.stop();
  const probe = workload.probe();
  const isCommitted = (): boolean => {
    const raft = group.leader()?.process.replica.raft;
    return (
      raft !== undefined && raft.commitIndex === raft.log.lastIndex && raft.configuration.votersOutgoing.length === 0
    );
  };
  await group.demand('no leader has committed all it has, although everything is mended', recoveryMs, isCommitted);
  faults.retireStrangers();
  const isRunning = (): boolean =>
    [...group.nodes.values()].every(
      (node) => node.retired || node.process?.replica || mustRejoinRaftGroup(node.fatals),
    );
  await group.demand('not every node runs, although everything is mended', recoveryMs, isRunning);
  if (group.checks.hasLostCommittedEntry) {
    await group.demand('the members have not applied the same', levelMs, () => isLevel(group));
    return compareDeeply(group);
  }
  await group.demand('clients still wait for answers', recoveryMs, () => workload.isIdle());
  await group.demand('a last write did not come to every watcher', recoveryMs, probe.done);
  await group.demand('a request has no answer', recoveryMs, () => workload.isIdle());
  // A node whose clock was frozen until the faults ended has not reached the request's deadline yet.
  const overdue = workload.overdue();
  if (overdue !== undefined) await group.demand(overdue, answerWithinMs, () => workload.overdue() === undefined);
  // No client renews its leases any more.
  await group.demand('leases of clients that are gone have not run out', recoveryMs, () => noLeases(group));
  if (group.knobs.forgetful !== undefined) {
    // Small writes continue, because the full states are compared only while there are new writes, about once a second.
    // A member whose state differs gets it replaced.
    faults.trickle();
    await group.pass(comparedMs);
    await group.demand('a state that differs was not refilled', recoveryMs, () =>
      members(group).every((id) => alarmsOf(group, id).length === 0),
    );
    faults.endTrickle();
  }
  await group.demand('the members have not applied the same', levelMs, () => isLevel(group));
  compareDeeply(group);
  countRunCheck(group.applied, 'recovery');
  if (group.violations.length === 0) workload.judge();
  const { registers, lists: transactions, events: watches } = workload.judged;
  Object.assign(group.applied, { registers, transactions, watches });
}

/** Returns how long a member with a torn write waits for a voter that is not in the healed quorum. */
const doubtMsOf = ({ knobs }: SimRaftGroup): number => knobs.replica.doubtMs ?? DEFAULT_REPLICA_SETTINGS.doubtMs;

/** Draws members in random order until every known configuration has a quorum. */
function drawCore(group: SimRaftGroup): NodeId[] {
  const prng = group.prng.fork('core');
  const rafts = [...group.nodes.values()].flatMap(({ raft }) => (raft === undefined ? [] : [raft]));
  const configured = rafts.filter(({ configuration }) => configuration.voters.length > 0);
  const able = [...group.nodes.values()]
    .filter(({ retired, raft, fatals }) => !retired && raft !== undefined && !mustRejoinRaftGroup(fatals))
    .map(({ id }) => id);
  for (let i = able.length - 1; i > 0; i -= 1) {
    const j = prng.below(i + 1);
    [able[i], able[j]] = [able[j]!, able[i]!];
  }
  const core: NodeId[] = [];
  // A member that needs repair does not vote until a leader has repaired it.
  const { rotten, liar } = group.knobs;
  const votes = (id: NodeId): boolean => core.includes(id) && id !== rotten && id !== liar;
  const enough = (): boolean =>
    configured.every((raft) => hasQuorumTo('elect', raft, votes) && hasQuorumTo('decide', raft, votes));
  for (const id of able) {
    if (core.length > 0 && enough()) break;
    core.push(id);
  }
  // An old configuration may have lost its majority permanently, so fall back to all usable members.
  return enough() ? core : able;
}

/**
 * Picks the hub, the only member to which the other healed members stay linked. This applies to half of the runs with
 * the Raft rule `completes`, under which voters send a candidate its missing entries. A majority that is connected
 * through one member must make progress too, even if that member has missed entries. The other members must still have
 * all the entries that the hub lacks, because otherwise only a leader could bring it up to date.
 */
function drawHub(group: SimRaftGroup, core: readonly NodeId[]): NodeId | undefined {
  const { knobs } = group;
  const prng = group.prng.fork('hub');
  const isDamaged = [knobs.rotten, knobs.liar, knobs.forgetful].some((id) => id !== undefined) || knobs.losesWrites;
  if (isDamaged === true || group.isForeign || !group.completesLogs || !prng.chance(0.5)) return undefined;
  const rafts = core.flatMap((id) => group.nodes.get(id)?.raft ?? []);
  const hubs = rafts.filter(({ id, log }) =>
    rafts.every(({ log: other, configuration }) => {
      const { firstIndex } = other;
      const reaches = log.lastIndex >= firstIndex - 1 && log.termAt(firstIndex - 1) !== undefined;
      return (reaches || log.firstIndex >= firstIndex) && configuration.voters.includes(id);
    }),
  );
  return hubs.sort((a, b) => a.log.lastIndex - b.log.lastIndex)[0]?.id;
}

/**
 * Returns a predicate that is true once the healed quorum (`core`) has committed a new entry. The leader may be outside
 * that quorum.
 */
function coreWorks(group: SimRaftGroup, core: readonly NodeId[]): () => boolean {
  const next = group.checks.committed + 1;
  return () => {
    const leader = group.leader();
    if (leader === undefined) return false;
    const { raft } = leader.process.replica;
    const { voters } = raft.configuration;
    const { network } = group;
    // Not every healed member must catch up: its link from a leader outside the healed quorum may stay cut, while the
    // other members have no reason to replace that leader. Disk damage may also be discovered only now.
    const reached = core.filter(
      (id) =>
        voters.includes(id) &&
        !network.isCut(leader.id, id) &&
        !network.isCut(id, leader.id) &&
        !mustRejoinRaftGroup(group.nodes.get(id)?.fatals ?? []),
    );
    // A leader whose state is corrupt cannot send a snapshot, and only a member outside the healed quorum could replace
    // that state.
    const lacksSnapshot = (id: NodeId): boolean =>
      (group.nodes.get(id)?.raft?.log.lastIndex ?? Infinity) < raft.log.firstIndex - 1;
    const isCorrupt =
      leader.id === group.knobs.forgetful &&
      alarmsOf(group, leader.id).some((alarm) => alarm.startsWith('STATE_DIVERGED'));
    if (isCorrupt && !hasQuorum(raft.configuration, (id) => reached.includes(id) && !lacksSnapshot(id))) return true;
    // The indexes of lost entries are used again.
    const wanted = group.checks.hasLostCommittedEntry ? Math.min(next, raft.log.lastIndex) : next;
    if (raft.commitIndex < wanted) return false;
    // A leader outside the healed quorum whose clock is frozen still commits, but never resends a lost message.
    if (!core.includes(leader.id) && leader.process.clock.isFrozen) return true;
    return reached.every((id) => (group.nodes.get(id)?.process?.replica?.raft.commitIndex ?? 0) >= wanted);
  };
}

function members(group: SimRaftGroup): NodeId[] {
  const configuration = group.leader()?.process.replica.raft.configuration;
  return configuration === undefined ? [] : [...configuration.voters, ...configuration.learners];
}

function isLevel(group: SimRaftGroup): boolean {
  const ids = members(group);
  if (ids.length === 0) return false;
  let level: number | undefined;
  for (const id of ids) {
    const node = group.nodes.get(id);
    if (node?.retired === true || mustRejoinRaftGroup(node?.fatals ?? [])) continue;
    const store = node?.process?.replica?.raft;
    if (store === undefined || store.appliedIndex !== store.commitIndex) return false;
    level ??= store.appliedIndex;
    if (store.appliedIndex !== level) return false;
  }
  return true;
}

function noLeases(group: SimRaftGroup): boolean {
  const store = group.leader()?.process.replica.store;
  return store !== undefined && store.leases.size === 0;
}

function alarmsOf(group: SimRaftGroup, id: NodeId): string[] {
  return group.nodes.get(id)?.process?.replica?.members.status().alarms ?? [];
}

/** Checks that states restored from snapshots and from replayed logs are byte-for-byte equal. */
function compareDeeply(group: SimRaftGroup): void {
  let first: { id: NodeId; hash: string } | undefined;
  for (const id of members(group)) {
    const store = group.nodes.get(id)?.process?.replica?.store;
    if (store === undefined) continue;
    const hash = store.deepHash();
    for (const alarm of alarmsOf(group, id))
      group.reportDespiteLoss({ kind: 'diverged', message: `${id} says: ${alarm}` });
    first ??= { id, hash };
    if (first.hash === hash) continue;
    group.reportDespiteLoss({ kind: 'diverged', message: `the states of ${first.id} and ${id} differ at rest` });
  }
}

function countsOf(group: SimRaftGroup, workload: RaftGroupWorkload): ConsensusSimCounts {
  const { world, network, checks } = group;
  const { counts, judged } = workload;
  return {
    messages: network.delivered,
    timers: world.timersFired,
    disk: group.diskCompletions,
    acknowledged: counts.acknowledged,
    refused: counts.refused,
    unknown: counts.unknown,
    reads: counts.reads,
    watched: counts.events,
    leaderChanges: checks.leaderChanges,
    configurations: checks.configurations,
    committed: checks.committed,
    checks: checks.done,
    registers: judged.registers,
    transactions: judged.lists,
    locksTaken: workload.locks.counts.taken,
    locksKept: workload.locks.counts.renewed,
    locksLost: workload.locks.counts.lost,
    lost: network.lost.cut + network.lost.drop + network.lost.filter + network.lost.gone,
    duplicated: network.extra.duplicate,
    replayed: network.extra.replay,
    crashes: group.crashes,
    snapshotsSaved: group.told.saved,
    snapshotsInstalled: group.told.installed,
    tornWrites: group.told.torn,
    liesTold: group.lost,
  };
}
