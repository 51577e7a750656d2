/** One run of the world `core`: members, the messages between them, and the checks after each step. */
import type { ConfigurationChange, NodeId, RaftMessage } from '#src/consensus/raft/types.ts';
import type { Prng } from '../../random.ts';
import { InFlightMessages } from '../mail.ts';
import type { GuaranteeViolation, SearchRun, SearchSituation } from '../world.ts';
import { isCoreActionPossible, enabledActionKinds, type CoreActionKind } from './actions.ts';
import { type CoreLivenessResult, healAndCheckCoreLiveness } from './healing.ts';
import { CoreRunHistory } from './history.ts';
import { isReplacedLeader, readFromReplacedLeader } from './late-reads.ts';
import type { CoreSnapshotMessage } from './letters.ts';
import {
  CoreSearchMember,
  type CoreMemberBlueprint,
  type CoreStepEffect,
  type CoreMemberInput,
  type CoreMemberView,
} from './member.ts';
import type { CoreSetup, CoreStep } from './setup.ts';
import { sketchCoreSituation } from './sketch.ts';
import { walkCoreWorld } from './walk.ts';
import { describeCoreStep, describeHealStep } from './words.ts';

const namedBy = (change: ConfigurationChange): readonly NodeId[] => ('voters' in change ? change.voters : [change.id]);

export class CoreSearchRun implements SearchRun<CoreStep> {
  broken: GuaranteeViolation | undefined;
  readonly setup: CoreSetup;
  readonly kinds: readonly CoreActionKind[];
  readonly views: CoreMemberView[];
  readonly history: CoreRunHistory;
  readonly mail = new InFlightMessages<RaftMessage | CoreSnapshotMessage>();
  readonly #members: CoreSearchMember[];
  /** The tick of the common clock; undefined if there is none. */
  #now: number | undefined;
  /** True once a final check has run. */
  #isOver = false;
  #last: { input: CoreMemberInput; before: CoreMemberView; effect: CoreStepEffect } | undefined;
  #healed: CoreLivenessResult | undefined;
  #situation: SearchSituation | undefined;

  constructor(setup: CoreSetup, blueprints: readonly CoreMemberBlueprint[]) {
    this.setup = setup;
    this.kinds = enabledActionKinds(setup);
    this.history = new CoreRunHistory(setup);
    this.#members = blueprints.map((blueprint) => new CoreSearchMember(blueprint));
    this.views = this.#members.map(({ view }) => view);
    this.#now = setup.features.includes('one clock') ? 0 : undefined;
  }

  walk(prng: Prng): Iterable<CoreStep> {
    return walkCoreWorld(this, prng);
  }

  take(step: CoreStep): boolean {
    if (this.#isOver && step.do !== 'read-late') return false;
    if (step.do === 'heal') {
      this.#isOver = true;
      this.#healed = healAndCheckCoreLiveness(this, step);
      this.broken ??= this.#healed.broken;
      return true;
    }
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
    if (!this.kinds.includes(step.do) || !isCoreActionPossible(step.do, view, this.setup, this.history)) return false;
    // Configuration changes that name a nonexistent member are skipped, because shrinking a failing run removes
    // members. Such a member would become a voter that never responds.
    if (step.do === 'change' && !namedBy(step.change).every((one) => this.views.some(({ id }) => id === one)))
      return false;
    if (this.#now !== undefined && (step.do === 'time-out' || step.do === 'tick'))
      this.#now = Math.max(this.#now, this.#members[this.views.indexOf(view)]!.dueTick);
    this.give(step.on, step);
    return true;
  }

  /** Advances the common clock by one tick. Returns false if the setup has no common clock. */
  passTick(): boolean {
    if (this.#now !== undefined) this.#now += 1;
    return this.#now !== undefined;
  }

  /** Applies an input to a member, ignoring the bounds of the setup. */
  give(on: NodeId, input: CoreMemberInput): void {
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
  #leaseOfAnother(before: CoreMemberView, { id, role, term }: CoreMemberView): GuaranteeViolation | undefined {
    const now = this.#now;
    if (now === undefined || role !== 'leader' || before.role === 'leader') return undefined;
    const holder = this.views.find((view, at) => view.term < term && this.#members[at]!.holdsLease(now));
    if (holder === undefined) return undefined;
    return {
      rule: 'Leases',
      message: `${id} leads term ${term} while ${holder.id} holds a lease of term ${holder.term}`,
    };
  }

  situation(): SearchSituation | undefined {
    return this.#isOver ? undefined : (this.#situation ??= sketchCoreSituation(this));
  }

  tell(step: CoreStep): string {
    if (step.do === 'heal') return describeHealStep(step, this.#healed!, this.views);
    const { input, before, effect } = this.#last!;
    return describeCoreStep(step.do === 'read-late' ? step : input, before, effect);
  }
}
