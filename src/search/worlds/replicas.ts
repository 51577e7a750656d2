/**
 * A simulation of complete Raft replicas (`--world replicas`) with log files, store and clients, on the machines of the
 * consensus simulator and with its checks. A step is either a fault or a wait until the situation changes. Faults
 * therefore hit short-lived moments that a random time seldom hits: a half-installed snapshot, a batch that is not yet
 * synced, a member in doubt about a lost write.
 */
import { COMPLETES_MARKS } from '#src/consensus/raft/marks.ts';
import type { RaftRules } from '#src/consensus/raft/raft.ts';
import { TODAYS_RULES } from '#src/consensus/raft/rules.ts';
import type { ReplicaPlantedBug } from '#src/consensus/replica/replica.ts';
import { FAULT_DESCRIPTIONS } from '#src/sim/fault-kinds.ts';
import { runConsensusDrill, CONSENSUS_DRILL_NAMES, type ConsensusDrillName } from '#src/sim/consensus/drills/drills.ts';
import { RaftGroupFaultGenerator } from '#src/sim/consensus/fault-draw.ts';
import { RaftGroupFaultInjector } from '#src/sim/consensus/faults.ts';
import type { SimRaftGroup } from '#src/sim/consensus/group.ts';
import { createRaftGroupForSimCase, healAndCheckRaftGroup, startRaftGroupScenario } from '#src/sim/consensus/run.ts';
import { consensusSimParamSimplifiers, violationSignature } from '#src/sim/consensus/shrink.ts';
import { createRaftGroupWorkload, type RaftGroupWorkload } from '#src/sim/consensus/workload.ts';
import type { CoreMaker } from '#src/sim/cores/core.ts';
import type { RecordedSimFault, SimHost } from '#src/sim/engine.ts';
import type { Prng } from '#src/sim/random.ts';
import { knownCoverageMarks } from '#src/sim/state-checks.ts';
import { randomCustomProtocolSetup, randomReplicaSimSetup, type ReplicaSimSetup } from './replica-setup.ts';
import {
  describeReplicaTraits,
  leaderBitmask,
  replicaTraitBits,
  summarizeReplicaSimState,
  transientReplicaTraits,
} from './replica-traits.ts';
import type { GuaranteeViolation, SearchableSimWorld, SimSearchRun, SimStateSummary } from '../world.ts';

export type ReplicaSimStep =
  /** Waits until the situation has changed `changes` times, for at most `ms`. */
  | { do: 'pass'; changes?: number; ms: number }
  /** Waits until a short-lived trait appears, for at most `ms`. */
  | { do: 'await'; ms: number }
  /** Waits until a member becomes leader, for at most `ms`. */
  | { do: 'await-leader'; ms: number }
  | ({ do: 'fault' } & Omit<RecordedSimFault, 'atMs'>)
  /** Ends the active faults early. */
  | { do: 'mend' }
  /** Ends all faults, waits for the group to recover, and checks the responses that clients got. */
  | { do: 'heal' }
  /** Runs a drill: calls that must succeed or fail in a specific way. Allowed only after `heal`. */
  | { do: 'drill'; name: ConsensusDrillName; seed: number };

export interface ReplicasCodeUnderTest {
  /** Creates a simulation host; each run gets its own. */
  createHost: () => SimHost & { close(): void };
  mutations?: readonly ReplicaPlantedBug[];
  rules?: Partial<RaftRules> | undefined;
  core?: CoreMaker | undefined;
}

/**
 * The maximum depth, in events, of a situation to which the simulator's search returns. Replaying deeper ones would
 * take most of its time.
 */
const EVENTS_MAX = 12_000;
const HEAL_CHANCE = 0.25;
/** A long walk ends after this number of events at the latest. */
const LONG_EVENTS = 60_000;
/** The probability that a fault in a long walk follows the previous one within a round trip or a write. */
const BURST_CHANCE = 0.3;
const AWAIT_CHANCE = 0.6;
const ELECTION_WAIT_MS = 1000;
/** The length of the message prefix that identifies a violation. The details after it differ in a shrunk run. */
const SIGNATURE_CHARS = 60;

export function createReplicaSimWorld(
  code: ReplicasCodeUnderTest,
): SearchableSimWorld<ReplicaSimSetup, ReplicaSimStep> {
  return {
    name: 'replicas',
    marks: code.core === undefined ? [...knownCoverageMarks, ...COMPLETES_MARKS] : [],
    stepsPerSetup: 800,
    effortFor: ({ walkMs }) => (walkMs === undefined ? 1 : Number.EPSILON),
    drawSetup: code.core === undefined ? randomReplicaSimSetup : randomCustomProtocolSetup,
    describe: ({ knobs: { voters, replica }, completes }) =>
      `${voters} voters, elections after ${replica.electionMs} ms, a snapshot every ${replica.snapshotEntries} entries` +
      `${replica.reads === 'lease' ? ', leases' : ''}${completes ? ', missing' : ''}`,
    signatureOf: ({ rule, message }) => `${rule} ${violationSignature(message).slice(0, SIGNATURE_CHARS)}`,
    simpler: (setup) => [
      ...(setup.completes ? [{ ...setup, completes: false }] : []),
      ...consensusSimParamSimplifiers
        .slice(1)
        .flatMap((simpler) => simpler(setup.knobs, []) ?? [])
        .map((knobs) => ({ ...setup, knobs })),
    ],
    begin: (setup, mark) => new ReplicasRun(setup, code, mark).formed(),
  };
}

function stepOf({ kind, nodes, lastsMs, amount }: RecordedSimFault, prng: Prng): ReplicaSimStep {
  // A bit drawn from the whole log is seldom in the newest batch, where damage is hardest to distinguish from a torn
  // write.
  const isAtEnd = kind === 'bit-flip' && prng.chance(0.5);
  return { do: 'fault', kind, nodes, lastsMs, amount: isAtEnd ? -1 - prng.below(2 ** (6 + prng.below(6))) : amount };
}

/**
 * Yields the steps after an election: members that missed it return, the winner becomes unreachable, and its voters
 * restart before they learn that it won.
 */
function* afterElection(group: SimRaftGroup, prng: Prng): Generator<ReplicaSimStep, void, void> {
  const leader = group.leader()?.id;
  const running = [...group.running()].map(({ id }) => id);
  if (prng.chance(0.8)) yield { do: 'mend' };
  for (const id of running) {
    if (!prng.chance(id === leader ? 0.85 : 0.5)) continue;
    const kind = id === leader && prng.chance(0.5) ? 'isolate' : prng.chance(0.5) ? 'kill' : 'power';
    yield {
      do: 'fault',
      kind,
      nodes: [id],
      lastsMs: prng.below(id === leader ? 2 * ELECTION_WAIT_MS : 200),
      amount: 0,
    };
  }
  yield { do: 'await-leader', ms: ELECTION_WAIT_MS };
}

class ReplicasRun implements SimSearchRun<ReplicaSimStep> {
  readonly #host: SimHost & { close(): void };
  readonly #group: SimRaftGroup;
  readonly #faults: RaftGroupFaultInjector;
  readonly #workload: RaftGroupWorkload;
  readonly #mark: (name: string) => void;
  readonly #walkMs: number | undefined;
  readonly #isAtElections: boolean;
  readonly #drills: number;
  #isHealed = false;

  constructor(
    { seed, knobs, completes, walkMs, atElections, drills = 0, checksRules }: ReplicaSimSetup,
    code: ReplicasCodeUnderTest,
    mark: (name: string) => void,
  ) {
    const own = checksRules === true ? { ...TODAYS_RULES, ...code.rules } : code.rules;
    const rules = completes ? { ...own, completes: () => true, ...code.rules } : own;
    this.#host = code.createHost();
    this.#group = createRaftGroupForSimCase({ seed, knobs, mutations: [...(code.mutations ?? [])] }, this.#host, {
      rules,
      core: code.core,
    });
    this.#faults = new RaftGroupFaultInjector(this.#group, []);
    this.#workload = createRaftGroupWorkload(this.#group);
    this.#mark = mark;
    this.#walkMs = walkMs;
    // Skip the drills for custom rules, which may be slower than the drills allow without being wrong.
    this.#drills = code.rules === undefined || Object.keys(code.rules).length === 0 ? drills : 0;
    this.#isAtElections = atElections === true;
  }

  async formed(): Promise<this> {
    await this.#group.play(() => startRaftGroupScenario(this.#group, this.#faults, this.#workload));
    return this;
  }

  get broken(): GuaranteeViolation | undefined {
    const [first] = this.#group.violations;
    return first && { rule: first.kind, message: first.message };
  }

  walk(prng: Prng): Iterable<ReplicaSimStep> {
    return this.#walkMs === undefined ? this.#shortWalk(prng) : this.#longWalk(prng, this.#walkMs);
  }

  *#longWalk(prng: Prng, walkMs: number): Generator<ReplicaSimStep, void, void> {
    const group = this.#group;
    const faults = new RaftGroupFaultGenerator(group, prng);
    const endMs = group.world.nowMs() + walkMs;
    while (group.world.nowMs() < endMs && group.steps < LONG_EVENTS) {
      if (this.#isAtElections) {
        yield* afterElection(group, prng);
        continue;
      }
      if (prng.chance(BURST_CHANCE)) yield { do: 'pass', ms: prng.below(4) ** 2 };
      else yield { do: prng.chance(AWAIT_CHANCE) ? 'await' : 'pass', ms: faults.waitMs() };
      const fault = faults.draw(0);
      if (fault !== undefined) yield stepOf(fault, prng);
    }
    yield { do: 'heal' };
    const names = [...CONSENSUS_DRILL_NAMES];
    for (let left = Math.min(this.#drills, names.length); left > 0; left -= 1)
      yield { do: 'drill', name: names.splice(prng.below(names.length), 1)[0]!, seed: prng.uint32() };
  }

  *#shortWalk(prng: Prng): Generator<ReplicaSimStep, void, void> {
    const faults = new RaftGroupFaultGenerator(this.#group, prng);
    const untilEvents = this.#group.steps + EVENTS_MAX / 2;
    for (let count = 4 + prng.below(16); count > 0 && this.#group.steps < untilEvents; count -= 1) {
      const fault = prng.chance(0.55) ? faults.draw(0) : undefined;
      if (fault !== undefined) yield stepOf(fault, prng);
      else if (prng.chance(0.3)) yield { do: 'mend' };
      yield { do: 'pass', changes: 1 + prng.below(prng.chance(0.7) ? 2 : 8), ms: 5 * 4 ** prng.below(5) };
    }
    if (prng.chance(HEAL_CHANCE)) yield { do: 'heal' };
  }

  async take(step: ReplicaSimStep): Promise<boolean> {
    const group = this.#group;
    if (this.#isHealed !== (step.do === 'drill')) return false;
    if (this.#isHealed && group.checks.hasLostCommittedEntry) return false;
    if (step.do === 'drill') await group.play(() => runConsensusDrill(group, step.name, step.seed));
    else if (step.do === 'fault') {
      if (step.kind !== 'join' && !step.nodes.every((id) => group.nodes.has(id))) return false;
      const { do: _do, ...fault } = step;
      await this.#asEvent(() => this.#faults.happen({ ...fault, atMs: group.world.nowMs() }));
    } else if (step.do === 'mend') await this.#asEvent(() => this.#faults.endPresent());
    else if (step.do === 'pass') await this.#pass(step);
    else if (step.do === 'await') await this.#awaitBit(transientReplicaTraits, step.ms);
    else if (step.do === 'await-leader') await this.#awaitBit(leaderBitmask, step.ms);
    else {
      this.#isHealed = true;
      await group.play(() => healAndCheckRaftGroup(group, this.#faults, this.#workload));
    }
    return true;
  }

  /** Runs `act` as an event of the world, so that its consequences are settled and checked. */
  async #asEvent(act: () => void): Promise<void> {
    let isDone = false;
    this.#group.world.after(0, () => {
      isDone = true;
      act();
    });
    await this.#group.until(() => isDone, 1);
  }

  async #pass({ changes, ms }: ReplicaSimStep & { do: 'pass' }): Promise<void> {
    const group = this.#group;
    if (changes === undefined) {
      await group.until(() => group.violations.length > 0 || group.steps > LONG_EVENTS, ms);
      return;
    }
    const untilEvents = group.steps + EVENTS_MAX / 4;
    let last = this.#code();
    let left = changes;
    await group.until(() => {
      const now = this.#code();
      if (now !== last) [last, left] = [now, left - 1];
      return left === 0 || group.violations.length > 0 || group.steps > untilEvents;
    }, ms);
  }

  async #awaitBit(bitsOf: (group: SimRaftGroup) => number, ms: number): Promise<void> {
    const group = this.#group;
    let last = bitsOf(group);
    await group.until(() => {
      const now = bitsOf(group);
      const hasAppeared = (now & ~last) !== 0;
      last = now;
      return hasAppeared || group.violations.length > 0 || group.steps > LONG_EVENTS;
    }, ms);
  }

  /**
   * Returns a number that changes with the group's situation, or when a coverage-marked branch is first taken. It is
   * computed after every event.
   */
  #code(): number {
    let code = this.#group.marks.size;
    for (const traits of replicaTraitBits(this.#group)) code = (Math.imul(code, 8191) + traits) | 0;
    return code;
  }

  situation(): SimStateSummary | undefined {
    return this.#isHealed || this.#group.steps > EVENTS_MAX ? undefined : summarizeReplicaSimState(this.#group);
  }

  tell(step: ReplicaSimStep): string {
    const { staleRead } = this.#group.promises;
    return this.#inWords(step) + (staleRead === undefined ? '' : `\n      ${staleRead}`);
  }

  #inWords(step: ReplicaSimStep): string {
    const { world } = this.#group;
    const at = `${world.nowMs().toFixed(1)} ms:`;
    if (step.do === 'fault')
      return `${at} ${step.kind} ${step.nodes.join(', ')} for ${step.lastsMs} ms (${FAULT_DESCRIPTIONS[step.kind]})`;
    if (step.do === 'drill') return `${at} the drill ${step.name} has ended; ${describeReplicaTraits(this.#group)}`;
    if (step.do === 'mend') return `${at} the faults that have begun end`;
    const { healed } = this.#faults;
    const ended =
      healed === undefined
        ? 'all faults have ended'
        : `the faults of ${healed.join(', ')} have ended, and those of the others stay`;
    if (step.do === 'heal') return `${at} ${ended}\n${this.#group.describe()}`;
    return `${at} ${describeReplicaTraits(this.#group)}`;
  }

  close(): void {
    for (const name of this.#group.marks.keys()) this.#mark(name);
    this.#host.close();
  }
}
