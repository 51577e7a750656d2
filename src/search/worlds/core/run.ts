/**
 * One run of a simulated group of Raft state machines: members, the messages between them, and the checks after each
 * step.
 */
import type { ConfigurationChange, NodeId, RaftMessage } from '#src/consensus/raft/types.ts';
import type { Prng } from '#src/sim/random.ts';
import { InFlightMessages } from '../../mail.ts';
import type { GuaranteeViolation, SimSearchRun, SimStateSummary } from '../../world.ts';
import { isRaftSimActionPossible, enabledRaftSimActions, type RaftSimActionKind } from './actions.ts';
import { healAndCheckRaftLiveness, type RaftSimLivenessResult } from './healing.ts';
import { RaftSimHistory } from './history.ts';
import { isReplacedLeader, readFromReplacedLeader } from './late-reads.ts';
import type { RaftSimSnapshotMessage } from './letters.ts';
import {
  RaftSimMember,
  type RaftSimMemberBlueprint,
  type RaftSimStepEffect,
  type RaftSimMemberInput,
  type RaftSimMemberView,
} from './member.ts';
import type { RaftSimSetup, RaftSimStep } from './setup.ts';
import { summarizeRaftSimState } from './sketch.ts';
import { generateRandomRaftSimSteps } from './walk.ts';
import { describeRaftSimHealStep, describeRaftSimStep } from './words.ts';

const namedBy = (change: ConfigurationChange): readonly NodeId[] => ('voters' in change ? change.voters : [change.id]);

export class RaftCoreSimRun implements SimSearchRun<RaftSimStep> {
  broken: GuaranteeViolation | undefined;
  readonly setup: RaftSimSetup;
  readonly kinds: readonly RaftSimActionKind[];
  readonly views: RaftSimMemberView[];
  readonly history: RaftSimHistory;
  readonly mail = new InFlightMessages<RaftMessage | RaftSimSnapshotMessage>();
  readonly #members: RaftSimMember[];
  /** The tick of the common clock; undefined if there is none. */
  #now: number | undefined;
  /** True once a final check has run. */
  #isOver = false;
  #last: { input: RaftSimMemberInput; before: RaftSimMemberView; effect: RaftSimStepEffect } | undefined;
  #healed: RaftSimLivenessResult | undefined;
  #situation: SimStateSummary | undefined;

  constructor(setup: RaftSimSetup, blueprints: readonly RaftSimMemberBlueprint[]) {
    this.setup = setup;
    this.kinds = enabledRaftSimActions(setup);
    this.history = new RaftSimHistory(setup);
    this.#members = blueprints.map((blueprint) => new RaftSimMember(blueprint));
    this.views = this.#members.map(({ view }) => view);
    this.#now = setup.features.includes('one clock') ? 0 : undefined;
  }

  walk(prng: Prng): Iterable<RaftSimStep> {
    return generateRandomRaftSimSteps(this, prng);
  }

  take(step: RaftSimStep): boolean {
    if (this.#isOver && step.do !== 'read-late') return false;
    if (step.do === 'heal' && this.history.gaveUp.length === 0) {
      this.#isOver = true;
      this.#healed = healAndCheckRaftLiveness(this, step);
      this.broken ??= this.#healed.broken;
      return true;
    }
    // Once a member has given up its torn write, Raft's guarantees hold only for the members that formed its majority.
    if (step.do === 'heal' || this.history.gaveUp.length > 0) return false;
    const view = this.views.find(({ id }) => id === step.on);
    if (view === undefined) return false;
    if (step.do === 'read-late') {
      if (!isReplacedLeader(view, this.history)) return false;
      this.#isOver = true;
      readFromReplacedLeader(this, step.on);
      return true;
    }
    if (step.do === 'deliver') {
      const letter = this.mail.take(step);
      if (letter !== undefined) this.give(step.on, { do: 'receive', letter });
      return letter !== undefined;
    }
    if (!this.kinds.includes(step.do) || !isRaftSimActionPossible(step.do, view, this.setup, this.history))
      return false;
    // Configuration changes that name a nonexistent member are skipped, because shrinking a failing run removes
    // members. Such a member would become a voter that never responds.
    if (step.do === 'change' && !namedBy(step.change).every((one) => this.views.some(({ id }) => id === one)))
      return false;
    if (this.#now !== undefined && (step.do === 'time-out' || step.do === 'tick'))
      this.#now = Math.max(this.#now, this.#members[this.views.indexOf(view)]!.dueTick);
    this.give(step.on, step);
    return true;
  }

  /** Advances the common clock. Returns false if the setup has no common clock. */
  passTicks(count: number): boolean {
    if (this.#now !== undefined) this.#now += count;
    return this.#now !== undefined;
  }

  /** Applies an input to a member, ignoring the bounds of the setup. */
  give(on: NodeId, input: RaftSimMemberInput): void {
    const at = this.views.findIndex(({ id }) => id === on);
    const before = this.views[at];
    if (before === undefined || this.broken !== undefined) return;
    const effect = this.#members[at]!.take(input, this.#now);
    this.views[at] = effect.view;
    for (const letter of effect.sent) this.mail.post(letter);
    this.broken = this.history.judge(input, before, effect, this.views) ?? this.#leaseOfAnother(before, effect.view);
    this.#last = { input, before, effect };
    this.#situation = undefined;
  }

  /** Checks that no member becomes leader while a leader of an older term still holds a lease. */
  #leaseOfAnother(before: RaftSimMemberView, { id, role, term }: RaftSimMemberView): GuaranteeViolation | undefined {
    const now = this.#now;
    if (now === undefined || role !== 'leader' || before.role === 'leader') return undefined;
    const holder = this.views.find((view, at) => view.term < term && this.#members[at]!.holdsLease(now));
    if (holder === undefined) return undefined;
    return {
      rule: 'Leases',
      message: `${id} leads term ${term} while ${holder.id} holds a lease of term ${holder.term}`,
    };
  }

  situation(): SimStateSummary | undefined {
    return this.#isOver || this.history.gaveUp.length > 0
      ? undefined
      : (this.#situation ??= summarizeRaftSimState(this));
  }

  tell(step: RaftSimStep): string {
    if (step.do === 'heal') return describeRaftSimHealStep(step, this.#healed!, this.views);
    const { input, before, effect } = this.#last!;
    return describeRaftSimStep(step.do === 'read-late' ? step : input, before, effect);
  }
}
