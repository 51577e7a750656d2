/**
 * Runs an experiment in the consensus tier: the real replicas of one group, under conditions that depend only on the
 * seed. All checks of the simulator run after every event.
 * Read next: load.ts, faults.ts; src/lab/chance.ts (the conditions).
 */
import {
  generateTimedFaults,
  deterministicLinkRandom,
  generateLoadRequests,
  type TimedFault,
} from '#src/lab/chance.ts';
import {
  type ExperimentRun,
  type ExperimentRunAdaptations,
  type ExperimentRunEnding,
  type ExperimentRunOutcome,
  type ExperimentWorld,
  replicaSettingsOfVariant,
} from '#src/lab/experiment.ts';
import type { RaftRules } from '#src/consensus/raft/raft.ts';
import type { RaftMessage } from '#src/consensus/raft/types.ts';
import type { ReplicaPlantedBug, ReplicaSettings } from '#src/consensus/replica/replica.ts';
import { SimRaftGroup } from '../consensus/group.ts';
import type { ConsensusSimParams } from '../consensus/knobs.ts';
import { calmPeerNetworkQuality } from '../consensus/network.ts';
import type { TimedPeerMessage } from '../consensus/network.ts';
import type { CoreMaker } from '../cores/core.ts';
import type { ConsensusCoreTiming } from '../cores/kontiki.ts';
import type { SimHost } from '../engine.ts';
import { createEventTraceHash } from '../state-checks.ts';
import { LabFaultInjector } from './faults.ts';
import { RaftGroupLoadGenerator, runEndingForViolations, formatViolationReasons } from './load.ts';
import { createDeterministicRunner, wrapDeterministically } from './deterministic-code.ts';
import { type LeaderGap, LeaderGaps } from './leader-gaps.ts';
import { watchLeaderSpeed } from './slow-leader.ts';
import { SHIPPED_REPLICA_SETTINGS } from '../shipped.ts';
import { walSegmentBytesDefault } from '#src/consensus/wal/wal.ts';
import { buildRunTimeline } from '#src/lab/run-timeline.ts';

/** The time that pending requests get to complete after the measured period. */
const settleMs = 15_000;
/** The event limit of a run. A run that exceeds it is stuck in a message loop. */
const stepsMax = 20_000_000;

export interface LabHost extends SimHost {
  /** For `lab trace`: gets the group before the first event. The function that it returns is called after each event. */
  watch?: (group: SimRaftGroup, faults: LabFaultInjector) => (() => void) | undefined;
}

export async function runConsensusExperiment(
  run: ExperimentRun,
  rules: Partial<RaftRules> | undefined,
  host: LabHost,
  core?: CoreMaker,
): Promise<ExperimentRunOutcome> {
  const { world, variant, seed } = run;
  const nowMs = (): number => group.world.nowMs();
  const group: SimRaftGroup = new SimRaftGroup({
    seed,
    host,
    knobs: knobsOf(run),
    mutations: variant.mutations as ReplicaPlantedBug[],
    rules: rules === undefined ? undefined : wrapDeterministically(rules, createDeterministicRunner(seed, nowMs)),
    core:
      core === undefined || core.isTrusted === true
        ? core
        : { ...core, within: createDeterministicRunner(seed, nowMs) },
    powerCuts: false,
    ...(core === undefined && { onStarted: (process) => watchLeaderSpeed(group, process) }),
  });
  const planned = generateTimedFaults(world, seed);
  const faults = new LabFaultInjector(group, world, seed);
  const load = new RaftGroupLoadGenerator(group, world);
  const leaders = new LeaderGaps(group);
  const adapted = new Adaptations(group);
  const traffic = new Traffic();
  group.network.witness = (passage) => traffic.note(passage);
  const after = host.watch?.(group, faults);
  // Members start at different times, because members with equal waits would never elect a leader.
  for (const [place, id] of [...group.nodes.keys()].entries())
    group.world.after(deterministicLinkRandom(seed, place, 0) * (world.warmupMs / 4), () => group.start(id));
  const endMs = world.warmupMs + world.durationMs;
  const before = { term: 0, messages: 0, bytes: 0, steps: 0 };
  group.world.after(world.warmupMs, () => {
    leaders.sample();
    Object.assign(before, { term: leaders.termMax, messages: traffic.messages, bytes: traffic.bytes });
    faults.start(planned);
    load.start(world, seed);
  });
  const measured = { term: 0, messages: 0, bytes: 0 };
  let isOver = false;
  group.world.after(endMs, () => {
    isOver = true;
    leaders.close();
    Object.assign(measured, { term: leaders.termMax, messages: traffic.messages, bytes: traffic.bytes });
    faults.heal();
  });
  group.afterEvent = () => {
    after?.();
    if (isOver) return;
    leaders.sample();
    if (!group.isForeign && group.world.nowMs() >= world.warmupMs) adapted.sample();
  };
  const isBroken = (): boolean => group.violations.length > 0 || group.steps > stepsMax;
  const isDone = (): boolean => isOver && (load.isIdle() || group.world.nowMs() > endMs + settleMs);
  await group.until(() => isBroken() || isDone(), Infinity);
  const counted = {
    elections: measured.term - before.term,
    messages: measured.messages - before.messages,
    bytes: measured.bytes - before.bytes,
  };
  const led = leaders.leaders.map(([id, fromMs]): [string, number] => [id, fromMs - world.warmupMs]);
  return {
    ...resultsOf({ group, world, load, faults, counted, gaps: gapsWithin(leaders.gaps, world) }),
    leaders: led,
    timeline: buildRunTimeline({ world, requests: load.requests, faults: faults.acted, leaders: led }),
    adaptations: {
      ...adapted.of(variant.settings),
      ...(faults.earlyReturns > 0 && { earlyReturns: faults.earlyReturns }),
    },
    variant: variant.name,
    seed,
    virtualMs: Math.round(group.world.nowMs()),
    worldHash: hashOf(world, seed, planned),
    traceHash: group.trace.digest(),
  };
}

function resultsOf(played: {
  group: SimRaftGroup;
  world: ExperimentWorld;
  load: RaftGroupLoadGenerator;
  faults: LabFaultInjector;
  /** The numbers of elections, messages and bytes during the measured period. */
  counted: { elections: number; messages: number; bytes: number };
  gaps: LeaderGap[];
}): Pick<ExperimentRunOutcome, 'ending' | 'why' | 'values' | 'gaps' | 'samples'> {
  const { group, world, load, faults, counted, gaps } = played;
  const { elections, messages, bytes } = counted;
  const lengthOf = ({ fromMs, toMs }: LeaderGap): number => toMs - fromMs;
  const failoverMs = gaps.filter(({ isUnseating }) => !isUnseating).map(lengthOf);
  const unseatedMs = gaps.filter(({ isUnseating }) => isUnseating).map(lengthOf);
  const leaderlessMs = gaps.reduce((sum, gap) => sum + lengthOf(gap), 0);
  const { writes, reads, ...refusals } = load.counts;
  const [ending, why] = endingOf(group, leaderlessMs >= world.durationMs);
  return {
    ending,
    why,
    values: {
      leaderlessMs,
      failovers: failoverMs.length,
      unseatings: unseatedMs.length,
      elections,
      writes,
      reads,
      ...refusals,
      messages,
      ...(writes === 0 ? {} : { messagesPerWrite: messages / writes, bytesPerWrite: bytes / writes }),
      missedFaults: faults.missed,
      idleFaults: faults.idle,
    },
    gaps: gaps.map(({ fromMs, toMs }) => [fromMs, toMs]),
    samples: { failoverMs, unseatedMs, unansweredMs: load.unansweredMs, writeMs: load.writesMs, readMs: load.readsMs },
  };
}

function endingOf(group: SimRaftGroup, isLeaderless: boolean): [ExperimentRunEnding, string[]] {
  const { violations } = group;
  const ending = runEndingForViolations(violations);
  if (ending !== undefined) return [ending, formatViolationReasons(violations)];
  if (group.steps > stepsMax) return ['hung', [`more than ${stepsMax} events`]];
  if (isLeaderless) return ['leaderless', ['nobody led at any time']];
  return ['measured', []];
}

/** Clips the leaderless periods to the measured period. */
function gapsWithin(gaps: readonly LeaderGap[], { warmupMs, durationMs }: ExperimentWorld): LeaderGap[] {
  return gaps
    .map((gap) => ({
      ...gap,
      fromMs: Math.max(0, gap.fromMs - warmupMs),
      toMs: Math.min(gap.toMs - warmupMs, durationMs),
    }))
    .filter(({ fromMs, toMs }) => toMs > fromMs);
}

/** Observes where the members' timers depart from their settings. */
class Adaptations {
  readonly #group: SimRaftGroup;
  #stretchMax = 1;
  /** How often a leader had rested at the first sample, and at the last. */
  #rests: { first: number; last: number } | undefined;

  constructor(group: SimRaftGroup) {
    this.#group = group;
  }

  sample(): void {
    const rests = this.#group.marks.get('raft: leader rests') ?? 0;
    (this.#rests ??= { first: rests, last: rests }).last = rests;
    for (const { raft } of this.#group.nodes.values())
      if (raft !== undefined)
        this.#stretchMax = Math.max(this.#stretchMax, raft.electionTicks / raft.config.electionTimeoutTicks);
  }

  of(settings: ExperimentRun['variant']['settings']): ExperimentRunAdaptations {
    const { electionMs } = consensusCoreTimingOf(settings);
    const setsTimers = 'electionMs' in settings || 'heartbeatMs' in settings;
    return {
      ...(this.#stretchMax > 1 && { electionMs: [electionMs, Math.round(electionMs * this.#stretchMax)] }),
      ...(setsTimers && this.#rests?.first !== this.#rests?.last && { hasRested: true }),
    };
  }
}

/** Counts the consensus messages between members. */
class Traffic {
  messages = 0;
  bytes = 0;

  note({ channel, message }: TimedPeerMessage): void {
    if (channel !== 'raft') return;
    this.messages += 1;
    this.bytes += MESSAGE_BYTES;
    const told = message as RaftMessage;
    // The commands of a custom protocol may be anywhere in a message, so their bytes are not counted.
    if (told.type === 'append') for (const { data } of told.entries) this.bytes += (data?.length ?? 0) + ENTRY_BYTES;
  }
}
/** The approximate size of a message and of an entry without their data, in msgpack. */
const MESSAGE_BYTES = 60;
const ENTRY_BYTES = 20;

function hashOf(world: ExperimentWorld, seed: number, planned: readonly TimedFault[]): string {
  const trace = createEventTraceHash();
  trace.text(JSON.stringify(planned));
  for (const { atMs, key, member, kind } of generateLoadRequests(world, seed)) {
    trace.number(atMs);
    trace.text(`${kind} ${key} ${member}`);
  }
  return trace.digest();
}

const replicaOf = (settings: ExperimentRun['variant']['settings']): ReplicaSettings => ({
  ...SHIPPED_REPLICA_SETTINGS,
  ...replicaSettingsOfVariant(settings),
});

/** Returns the timing settings for running Kontiki's Raft core on its own. */
export function consensusCoreTimingOf(settings: ExperimentRun['variant']['settings']): ConsensusCoreTiming {
  const { tickMs, electionMs, heartbeatMs } = replicaOf(settings);
  return { tickMs, electionMs, heartbeatMs };
}

function knobsOf({ world, variant }: ExperimentRun): ConsensusSimParams {
  return {
    voters: world.members,
    safetyMs: world.durationMs,
    replica: replicaOf(variant.settings),
    walSegmentBytes: walSegmentBytesDefault,
    quality: { ...calmPeerNetworkQuality, minMs: world.network.delayMs, jitterMs: world.network.jitterMs },
    clocks: { wallOffsetMs: 0, driftPpm: 0 },
    syncMs: world.disk.syncMs,
    faultEveryMs: 0,
    faultLastsMs: 0,
    weights: {},
    rotten: undefined,
    liar: undefined,
    forgetful: undefined,
    clients: { registers: 0, lists: 0, bank: 0, watchers: 0, locks: 0, thinkMs: 1, padBytes: 0 },
  };
}
