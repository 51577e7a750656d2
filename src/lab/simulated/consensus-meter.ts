/**
 * Measures the consensus protocol in a simulated run, of replicas alone or of complete nodes: who led, the traffic and
 * the work. It sees each message only as bytes, so it measures every protocol alike.
 */
import {
  type ExperimentRun,
  type ExperimentRunOutcome,
  type LabVariant,
  replicaSettingsOfVariant,
} from '#src/lab/measurement/experiment.ts';
import type { Raft } from '#src/consensus/raft/raft.ts';
import type { ReplicaSettings } from '#src/consensus/replica/replica.ts';
import { peerMessageBytes } from '#src/sim/message-bytes.ts';
import type { ProcessWork } from '#src/sim/process-work.ts';
import { SHIPPED_REPLICA_SETTINGS } from '#src/sim/shipped.ts';
import { type LeaderGap, LeaderGaps } from './leader-gaps.ts';
import type { ObservedGroup } from './observed-group.ts';
import { CatchUpMeter } from './catch-ups.ts';
import { STALLING_FAULTS } from '#src/lab/simulated/fixed-conditions.ts';
import type { ExperimentLinks } from '#src/lab/measurement/links.ts';
import { absentFor } from '#src/lab/measurement/phases.ts';
import { longWaitMsOf } from '#src/lab/measurement/request-log.ts';
import { NAME_QUORUMS_ADVICE } from '#src/sim/cores/quorums.ts';
import { measureWork } from '#src/lab/measurement/measures.ts';

/** Returns all settings of a variant's replicas. */
export const replicaSettingsOf = (settings: LabVariant['settings']): ReplicaSettings => ({
  ...SHIPPED_REPLICA_SETTINGS,
  ...replicaSettingsOfVariant(settings),
});

interface Totals {
  term: number;
  messages: number;
  bytes: number;
  busyMs: number[];
}

export type ConsensusMeasures = Required<
  Pick<ExperimentRunOutcome, 'values' | 'samples' | 'absent' | 'gaps' | 'leaders' | 'adaptations'>
>;

export class ConsensusMeter {
  readonly #group: ObservedGroup;
  readonly #run: ExperimentRun;
  readonly #work: ProcessWork | undefined;
  readonly #leaders: LeaderGaps;
  readonly #catchUps: CatchUpMeter | undefined;
  #messages = 0;
  #bytes = 0;
  #stretchMax = 1;
  /** False for a core that shows no `term`. Its ballots, if it has any, need not rise by one with each election. */
  #hasTerms = true;
  #beganMs = 0;
  #endMs = Infinity;
  #first: Totals | undefined;
  #last: Totals | undefined;

  constructor(
    group: ObservedGroup,
    run: ExperimentRun,
    { work, links }: { work: ProcessWork | undefined; links: ExperimentLinks },
  ) {
    const { world } = run;
    this.#group = group;
    this.#run = run;
    this.#work = work;
    const mayStall = world.faults.some(({ kinds }) => kinds.some((kind) => STALLING_FAULTS.test(kind)));
    const isDead = (from: string, to: string): boolean => links.isDead(from, to);
    this.#leaders = new LeaderGaps(group, mayStall ? { longMs: longWaitMsOf(world), isDead } : undefined);
    this.#catchUps = world.faults.length > 0 ? new CatchUpMeter(group) : undefined;
    group.onMessage(({ message }) => {
      this.#messages += 1;
      this.#bytes += peerMessageBytes(message);
    });
  }

  get leader(): string | undefined {
    return this.#leaders.leader?.id;
  }

  /** Returns true if the file's leader leads, or anybody if it names none. */
  isLed(): boolean {
    this.#leaders.sample();
    return this.leader !== undefined && this.leader === (this.#run.world.leader ?? this.leader);
  }

  /** Begins the window. */
  begin(): void {
    this.#leaders.sample();
    this.#beganMs = this.#group.world.nowMs();
    this.#first = this.#totals();
    if (this.#group.isForeign) this.#hasTerms = this.#rafts().some((raft) => 'term' in shownOf(raft));
  }

  /** Called after each event. */
  sample(): void {
    this.#leaders.sample();
    if (this.#first === undefined) return;
    this.#catchUps?.sample(this.#last === undefined);
    if (this.#last !== undefined || this.#group.isForeign) return;
    for (const { electionTicks, config } of this.#rafts())
      this.#stretchMax = Math.max(this.#stretchMax, electionTicks / config.electionTimeoutTicks);
  }

  /** Ends the window. Elections count up to the end of its last gap. */
  end(): void {
    this.#endMs = this.#group.world.nowMs();
    this.#last = this.#totals();
  }

  isSettled(): boolean {
    return this.#openGap() === undefined && this.#catchUps?.isSettled() !== false;
  }

  /** Call it at the end of the drain. `writes` is the number of writes that were acknowledged in the window. */
  measures(writes: number): ConsensusMeasures {
    const last = this.#last ?? this.#totals();
    const first = this.#first ?? last;
    const durationMs = this.#endMs - this.#beganMs;
    const open = this.#openGap();
    const gaps = [...this.#leaders.gaps, ...(open ? [open] : [])]
      .map((gap) => ({ ...gap, fromMs: gap.fromMs - this.#beganMs, toMs: gap.toMs - this.#beganMs }))
      .filter(({ fromMs, toMs }) => toMs > Math.max(0, fromMs) && fromMs < durationMs);
    const clipped = gaps.map(({ fromMs, toMs }): [number, number] => [Math.max(0, fromMs), Math.min(toMs, durationMs)]);
    const lengthOf = ({ fromMs, toMs }: LeaderGap): number => toMs - fromMs;
    const failoverMs = gaps.filter(({ kind, fromMs }) => kind === 'failover' && fromMs >= 0).map(lengthOf);
    const unseatedMs = gaps.filter(({ kind, fromMs }) => kind === 'unseating' && fromMs >= 0).map(lengthOf);
    const messages = last.messages - first.messages;
    // The agents' queues follow those of the members.
    const busyMs = last.busyMs.slice(0, this.#run.world.members).map((ms, at) => ms - first.busyMs[at]!);
    const { electionMs } = replicaSettingsOf(this.#run.variant.settings);
    const misjudged = `a leader went on deciding without a majority, so ${NAME_QUORUMS_ADVICE}`;
    const term = gaps.some(({ toMs }) => toMs > durationMs) && open === undefined ? this.#leaders.termMax : last.term;
    return {
      values: {
        leaderlessMs: clipped.reduce((sum, [fromMs, toMs]) => sum + toMs - fromMs, 0),
        failovers: failoverMs.length,
        unseatings: unseatedMs.length,
        ...(this.#hasTerms && { elections: term - first.term }),
        messages,
        ...(writes > 0 && { messagesPerWrite: messages / writes, bytesPerWrite: (last.bytes - first.bytes) / writes }),
        ...measureWork(busyMs, writes),
      },
      samples: { failoverMs, unseatedMs, ...(this.#catchUps && { catchUpMs: this.#catchUps.catchUpMs }) },
      absent: {
        ...(open && absentFor('failoverMs unseatedMs', 'nobody led')),
        ...(this.#catchUps?.isSettled() === false && absentFor('catchUpMs', 'a member had not caught up')),
        ...(this.#leaders.hasDecidedWithoutQuorum &&
          Object.fromEntries(['failovers', 'failoverMs', 'leaderlessMs'].map((name) => [name, misjudged]))),
      },
      gaps: clipped,
      leaders: this.#leaders.leaders.map(([id, fromMs]) => [id, fromMs - this.#beganMs]),
      adaptations: {
        ...(this.#stretchMax > 1 && { electionMs: [electionMs, Math.round(electionMs * this.#stretchMax)] }),
      },
    };
  }

  #openGap(): LeaderGap | undefined {
    const fromMs = this.#leaders.openSinceMs ?? Infinity;
    return fromMs < this.#endMs ? { fromMs, toMs: Infinity, kind: 'failover' } : undefined;
  }

  #rafts(): Raft[] {
    const rafts: Raft[] = [];
    for (const id of this.#group.members()) {
      const raft = this.#group.processOf(id)?.replica?.raft;
      if (raft !== undefined) rafts.push(raft);
    }
    return rafts;
  }

  #totals(): Totals {
    return {
      term: this.#leaders.termMax,
      messages: this.#messages,
      bytes: this.#bytes,
      busyMs: this.#work?.busyMs() ?? [],
    };
  }
}

const shownOf = (raft: Raft): object => (raft as { shown?: object }).shown ?? {};
