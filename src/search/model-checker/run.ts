/**
 * One path through the model checker's state graph, taken step by step: for the guided search, and to replay and
 * describe a counterexample.
 */
import type { Prng } from '#src/sim/random.ts';
import type { GuaranteeViolation, SimSearchRun, SimStateSummary } from '#src/search/world.ts';
import { FAIR_CYCLE, type StateSurvey, type StoryModel } from './model.ts';
import { remembered } from './objects.ts';
import type { ActorsState, StepEvent } from './state.ts';
import { type ActorStep, isSameActorStep, type PossibleStep } from './steps.ts';
import { type TakenStep, tellActorStep, tellPods } from './words.ts';

const WALK_STEPS_MAX = 120;
/**
 * Each walk draws one of these weights for each process, and for each kind of step that need not happen. With equal
 * weights no cache would lag for long, and the few faults of a story would be spent on its first steps.
 */
const WEIGHTS = { cache: [1, 100, 100], process: [5, 100, 100, 100, 100], optional: [1, 1, 10, 60] };

/** Returns true if a cycle serves each process that can act throughout. Each entry has the possible steps, and who has acted. */
export function isFairCycle(cycle: readonly { steps: readonly PossibleStep[]; process: number }[]): boolean {
  const isServed = (process: number): boolean =>
    cycle.some((one) => one.process === process || one.steps.every((other) => other.process !== process));
  return cycle[0]!.steps.every(({ process }) => process === undefined || isServed(process));
}

export class StoryRun implements SimSearchRun<ActorStep> {
  broken: GuaranteeViolation | undefined;
  state: ActorsState;
  /** The step that was taken last. */
  last: TakenStep | undefined;
  readonly #model: StoryModel;
  #survey: StateSurvey;
  /** The steps since the last one that need not have happened, each with the state in which it was taken. */
  #fair: { state: ActorsState; steps: readonly PossibleStep[]; process: number; events: readonly StepEvent[] }[] = [];

  constructor(model: StoryModel) {
    this.#model = model;
    this.state = model.first;
    this.#survey = model.visit(model.first);
    this.broken = this.#survey.violations[0];
  }

  *walk(prng: Prng): Iterable<ActorStep> {
    const drawn = new Map<number | string, number>();
    const weightOf = ({ step, process }: PossibleStep): number =>
      remembered(drawn, process ?? step.do, () => {
        const weights = WEIGHTS[process === undefined ? 'optional' : step.do === 'see' ? 'cache' : 'process'];
        return weights[prng.below(weights.length)]!;
      });
    for (let left = 1 + prng.below(WALK_STEPS_MAX); left > 0 && this.#survey.steps.length > 0; left -= 1) {
      const { steps } = this.#survey;
      let ticket = prng.below(steps.reduce((sum, one) => sum + weightOf(one), 0));
      yield steps.find((one) => (ticket -= weightOf(one)) < 0)!.step;
    }
    yield { do: 'heal' };
  }

  take(step: ActorStep): boolean | Promise<boolean> {
    const before = this.state;
    const events: StepEvent[] = [];
    const arrive = (after: ActorsState, broken?: GuaranteeViolation): boolean | Promise<boolean> => {
      const learning = this.#model.learnOf(after);
      if (learning !== undefined) return learning.then(() => arrive(after, broken));
      this.state = after;
      this.last = { step, before, after, events };
      this.#survey = this.#model.visit(after);
      this.broken = broken ?? this.#survey.violations[0];
      return true;
    };
    if (step.do === 'repeat') {
      const cycle = this.#findFairCycle();
      return cycle !== undefined && arrive(before, cycle);
    }
    if (step.do === 'heal') {
      this.#fair = [];
      return this.#model.heal(before).then(({ state, broken }) => arrive(state, broken));
    }
    const possible = this.#survey.steps.find(({ step: one }) => isSameActorStep(one, step));
    if (possible === undefined) return false;
    if (possible.process === undefined) this.#fair = [];
    else this.#fair.push({ state: before, steps: this.#survey.steps, process: possible.process, events });
    const after = this.#model.after(before, possible, events);
    return after instanceof Promise ? after.then(arrive) : arrive(after);
  }

  /** Returns a violation if the last steps have led back to this state, and have served each process that could always act. */
  #findFairCycle(): GuaranteeViolation | undefined {
    const key = this.#model.keyOf(this.state);
    const from = this.#fair.findIndex(({ state }) => this.#model.keyOf(state) === key);
    if (from < 0) return undefined;
    const cycle = this.#fair.slice(from);
    if (!isFairCycle(cycle)) return undefined;
    const refusal = cycle.flatMap(({ events }) => events).find((event) => event.type === 'refused');
    return refusal ? { ...FAIR_CYCLE, message: `a request is refused again and again: ${refusal.reason}` } : FAIR_CYCLE;
  }

  situation(): SimStateSummary | undefined {
    if (this.last?.step.do === 'heal') return undefined;
    const { history, lanes, actors, openNames } = this.state;
    const lagging = lanes.map(({ unseen }) => Math.min(unseen.length, 1)).join('');
    const writing = actors.flatMap(({ flight }) => flight?.decision.state ?? []).sort();
    return { name: `${history.id} ${tellPods(this.state)} ${lagging} ${writing.join()} ${openNames.length}` };
  }

  tell(): string {
    return tellActorStep(this.#model.story, this.last!);
  }
}
