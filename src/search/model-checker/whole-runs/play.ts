/**
 * Runs a story once to its end in the model checker: in the default, fault-free order, apart from the given
 * deviations.
 */
import type { GuaranteeViolation, SimGraphFinding } from '#src/search/world.ts';
import { whenLearned } from '../answers.ts';
import { CONVERGES } from '../checks.ts';
import { FAIR_CYCLE, type StoryModel } from '../model.ts';
import { isFairCycle } from '../run.ts';
import type { ActorsState, StepEvent } from '../state.ts';
import { type ActorStep, isSameActorStep, type PossibleStep } from '../steps.ts';
import type { TakenStep } from '../words.ts';
import { describeDeviation, type Deviation, inCalmOrder, listDeviations, partyOf, type Turn } from './deviations.ts';

/** Others may work for as long as a slow party stays behind, as when they retry a conflict. That is no finding. */
const SLOW_STEPS_MAX = 150;
/** The calm order is not fair. After this many steps without rest, each process takes its turn. */
const UNFAIR_STEPS_MAX = 1000;

export type PlayedModel = Pick<
  StoryModel,
  'story' | 'first' | 'guarantees' | 'keyOf' | 'survey' | 'visit' | 'after' | 'heal'
>;

export interface WholeRunFinding extends SimGraphFinding<ActorStep> {
  readonly deviations: readonly Deviation[];
  /** The deviations in words. */
  readonly causes: readonly string[];
  /** The steps with their effects, if the run was played without `seen`. */
  readonly told?: readonly TakenStep[];
}

/** The steps so far, last first. Runs share their common beginning. */
interface Path {
  readonly step: ActorStep;
  readonly length: number;
  readonly before: Path | undefined;
}

/** A point of a run, from which other runs can go on. */
export interface RunPoint extends Pick<Deviation, 'after'> {
  readonly state: ActorsState;
  readonly slow: readonly string[];
  readonly path: Path | undefined;
  readonly taken: readonly { deviation: Deviation; index: number }[];
}

interface PlayOptions {
  /** By default the model's first state. */
  readonly from?: RunPoint | undefined;
  /** By the key of each state that runs have passed, the slow parties that they had there. The rest of such a run is known. */
  readonly seen?: Map<string, string[]> | undefined;
  /** Gets each deviation that is possible after the given ones. */
  readonly offer?: (deviation: Deviation, from: RunPoint) => void;
  readonly isOver?: () => boolean;
  /** Gets each violation. By default the first one ends the run. */
  readonly goesOnAfter?: ((finding: WholeRunFinding) => boolean) | undefined;
}

export type RunEnd =
  | { readonly is: 'broken'; readonly finding: WholeRunFinding }
  // `repeated`: its deviation has changed nothing. `missed`: one was not possible, which needs a model that is not deterministic.
  | { readonly is: 'passed' | 'repeated' | 'missed' | 'stopped' };

export const playDeviations = (
  model: PlayedModel,
  deviations: readonly Deviation[],
  options: PlayOptions = {},
): Promise<RunEnd> => new WholeRun(model, deviations, options).play();

class WholeRun {
  readonly #model: PlayedModel;
  readonly #options: PlayOptions;
  readonly #planned: Deviation[];
  readonly #told: TakenStep[] = [];
  #point: RunPoint;
  /** The fair steps since the last other step, or since the slow parties have changed. */
  #stretch: { key: string; steps: readonly PossibleStep[]; process: number }[] = [];

  constructor(model: PlayedModel, deviations: readonly Deviation[], options: PlayOptions) {
    this.#model = model;
    this.#options = options;
    this.#planned = [...deviations];
    this.#point = options.from ?? { state: model.first, slow: [], path: undefined, taken: [], after: 0 };
  }

  async play(): Promise<RunEnd> {
    const { seen, isOver, goesOnAfter } = this.#options;
    const model = this.#model;
    while (isOver?.() !== true) {
      const { state } = this.#point;
      const key = model.keyOf(state);
      const order = this.#planned.length === 0 ? this.#point : undefined;
      const { steps, violations } = await whenLearned(() =>
        seen?.has(key) ? model.survey(state, order) : model.visit(state, order),
      );
      const run = violations.length > 0 ? this.#describeRun() : undefined;
      const last = violations.find((broken) => goesOnAfter?.({ ...run!, broken }) !== true);
      if (last !== undefined) return { is: 'broken', finding: { ...run!, broken: last } };
      const cycleStart = this.#stretch.findIndex((one) => one.key === key);
      const isSlowed = this.#point.slow.length > 0;
      const isStuck = cycleStart >= 0 || this.#stretch.length >= (isSlowed ? SLOW_STEPS_MAX : UNFAIR_STEPS_MAX);
      if (isStuck && isSlowed) this.#setSlow([]);
      const next = isStuck && !isSlowed ? await this.#takeTurns(cycleStart) : this.#choose(key, steps);
      if (next === undefined) continue;
      if ('is' in next) return next;
      if (next.process === undefined) this.#stretch = [];
      else this.#stretch.push({ key, steps, process: next.process });
      const events = seen === undefined ? [] : undefined;
      this.#advance(next.step, await model.after(state, next, events), events);
    }
    return { is: 'stopped' };
  }

  /** Each round takes a planned deviation or ends the wait of a slow party, so the loop ends. */
  #choose(key: string, steps: readonly PossibleStep[]): PossibleStep | RunEnd {
    const { seen, offer, from } = this.#options;
    const fair = inCalmOrder(steps);
    for (;;) {
      const { state, slow, after, path } = this.#point;
      const turn = { state, steps, slow, next: fair.find(({ step }) => !slow.includes(partyOf(step, state))) };
      const due = this.#takeDueDeviation(turn);
      if (due === 'slow') continue;
      if (due !== undefined) return due;
      if (this.#planned.length === 0) {
        const known = seen?.getOrInsert(key, []);
        if (known?.includes(slow.join())) return { is: path === from?.path ? 'repeated' : 'passed' };
        known?.push(slow.join());
        for (const one of listDeviations(turn)) offer?.({ ...one, told: state.history.facts.told, after }, this.#point);
      }
      if (turn.next !== undefined) return turn.next;
      if (slow.length === 0) return steps.find(({ step }) => step.do === 'user') ?? this.#end();
      this.#setSlow(slow.slice(1));
    }
  }

  /**
   * A reconciler that is not deterministic takes other steps in each run, and may choose other names. So a deviation happens
   * at the first moment from its own on at which it is possible, and to another object if its own is not there.
   */
  #takeDueDeviation({ state, steps, slow }: Turn): PossibleStep | 'slow' | undefined {
    const [deviation] = this.#planned;
    if (deviation === undefined) return undefined;
    const { after, taken, path } = this.#point;
    const { told } = state.history.facts;
    const isAtRest = steps.every(({ process }) => process === undefined);
    if (told < deviation.told || (told === deviation.told && after < deviation.after && !isAtRest)) return undefined;
    const wanted = deviation.step;
    const alike = steps.filter(({ step }) => step.do === wanted?.do && step.nth === wanted.nth);
    const possible = wanted && (alike.find(({ step }) => isSameActorStep(step, wanted)) ?? alike[0]);
    if (wanted !== undefined && possible === undefined) return undefined;
    this.#planned.shift();
    this.#point = { ...this.#point, after: 0, taken: [...taken, { deviation, index: path?.length ?? 0 }] };
    this.#setSlow([...new Set([...slow, ...(deviation.slow ?? [])])]);
    return possible ?? 'slow';
  }

  /** Only endless work in a fair order is a finding. Returns undefined if that order comes to rest. */
  async #takeTurns(cycleStart: number): Promise<RunEnd | undefined> {
    const model = this.#model;
    if (cycleStart >= 0 && model.guarantees.includes(CONVERGES) && isFairCycle(this.#stretch.slice(cycleStart))) {
      this.#advance({ do: 'repeat' }, this.#point.state);
      return this.#broken(FAIR_CYCLE);
    }
    const { state, broken } = await model.heal(this.#point.state);
    this.#advance({ do: 'heal' }, state);
    this.#stretch = [];
    if (broken !== undefined) return this.#broken(broken);
    // With `converges` waived, there may be no rest to wait for.
    const { steps } = await whenLearned(() => model.survey(state));
    return inCalmOrder(steps).length > 0 ? this.#end() : undefined;
  }

  #setSlow(slow: readonly string[]): void {
    this.#point = { ...this.#point, slow };
    this.#stretch = [];
  }

  #advance(step: ActorStep, to: ActorsState, events: readonly StepEvent[] = []): void {
    const { state, path, after } = this.#point;
    if (this.#options.seen === undefined) this.#told.push({ step, before: state, after: to, events });
    this.#point = {
      ...this.#point,
      state: to,
      path: { step, length: (path?.length ?? 0) + 1, before: path },
      after: to.history.facts.told === state.history.facts.told ? after + 1 : 0,
    };
  }

  #end(): RunEnd {
    return { is: this.#planned.length === 0 ? 'passed' : 'missed' };
  }

  #broken(broken: GuaranteeViolation): RunEnd {
    return { is: 'broken', finding: { ...this.#describeRun(), broken } };
  }

  #describeRun(): Omit<WholeRunFinding, 'broken'> {
    const { path, taken } = this.#point;
    const steps: ActorStep[] = [];
    for (let at = path; at !== undefined; at = at.before) steps.push(at.step);
    return {
      steps: steps.reverse(),
      deviations: taken.map(({ deviation }) => deviation),
      causes: taken.map(({ deviation, index }) => describeDeviation(deviation, index)),
      ...(this.#options.seen === undefined && { told: [...this.#told] }),
    };
  }
}
