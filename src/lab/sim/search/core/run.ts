/** One run of the world `core`: members, the messages between them, and the checks after each step. */
import type { ConfigurationChange, NodeId, RaftMessage } from '#src/consensus/raft/types.ts';
import type { Prng } from '../../random.ts';
import { Mail } from '../mail.ts';
import type { Broken, Run, Situation } from '../world.ts';
import { isPossible, kindsOf, type Kind } from './actions.ts';
import { heal, type Healed } from './healing.ts';
import { History } from './history.ts';
import { isReplaced, readLate } from './late-reads.ts';
import type { Offer } from './letters.ts';
import { Member, type Blueprint, type Effect, type Input, type View } from './member.ts';
import type { CoreSetup, CoreStep } from './setup.ts';
import { situationOf } from './sketch.ts';
import { walk } from './walk.ts';
import { healingInWords, inWords } from './words.ts';

const namedBy = (change: ConfigurationChange): readonly NodeId[] => ('voters' in change ? change.voters : [change.id]);

export class CoreRun implements Run<CoreStep> {
  broken: Broken | undefined;
  readonly setup: CoreSetup;
  readonly kinds: readonly Kind[];
  readonly views: View[];
  readonly history: History;
  readonly mail = new Mail<RaftMessage | Offer>();
  readonly #members: Member[];
  /** The tick of the common clock; undefined if there is none. */
  #now: number | undefined;
  /** True once a final check has run. */
  #isOver = false;
  #last: { input: Input; before: View; effect: Effect } | undefined;
  #healed: Healed | undefined;
  #situation: Situation | undefined;

  constructor(setup: CoreSetup, blueprints: readonly Blueprint[]) {
    this.setup = setup;
    this.kinds = kindsOf(setup);
    this.history = new History(setup);
    this.#members = blueprints.map((blueprint) => new Member(blueprint));
    this.views = this.#members.map(({ view }) => view);
    this.#now = setup.features.includes('one clock') ? 0 : undefined;
  }

  walk(prng: Prng): Iterable<CoreStep> {
    return walk(this, prng);
  }

  take(step: CoreStep): boolean {
    if (this.#isOver && step.do !== 'read-late') return false;
    if (step.do === 'heal') {
      this.#isOver = true;
      this.#healed = heal(this, step);
      this.broken ??= this.#healed.broken;
      return true;
    }
    const view = this.views.find(({ id }) => id === step.on);
    if (view === undefined) return false;
    if (step.do === 'read-late') {
      if (!isReplaced(view, this.history)) return false;
      this.#isOver = true;
      readLate(this, step.on);
      return true;
    }
    if (step.do === 'deliver') {
      const letter = this.mail.take(step);
      if (letter !== undefined) this.give(step.on, { do: 'receive', letter });
      return letter !== undefined;
    }
    if (!this.kinds.includes(step.do) || !isPossible(step.do, view, this.setup, this.history)) return false;
    // Shrinking removes members, so skip changes that name a nonexistent one. It would become a voter that never
    // responds.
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
  give(on: NodeId, input: Input): void {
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
  #leaseOfAnother(before: View, { id, role, term }: View): Broken | undefined {
    const now = this.#now;
    if (now === undefined || role !== 'leader' || before.role === 'leader') return undefined;
    const holder = this.views.find((view, at) => view.term < term && this.#members[at]!.holdsLease(now));
    if (holder === undefined) return undefined;
    return {
      rule: 'Leases',
      message: `${id} leads term ${term} while ${holder.id} holds a lease of term ${holder.term}`,
    };
  }

  situation(): Situation | undefined {
    return this.#isOver ? undefined : (this.#situation ??= situationOf(this));
  }

  tell(step: CoreStep): string {
    if (step.do === 'heal') return healingInWords(step, this.#healed!, this.views);
    const { input, before, effect } = this.#last!;
    return inWords(step.do === 'read-late' ? step : input, before, effect);
  }
}
