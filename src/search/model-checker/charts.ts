/** Records which transitions of a state chart the search has taken. */
import { ANY_LIFECYCLE_STATE, buildLifecycleGraph, type LifecycleGraph } from '#actors/chart.ts';
import type { PlainStateStepper } from '#actors/container/plain-state.ts';
import type { KindLifecycle } from '#actors/life.ts';
import type { ActorIntent } from '#actors/plan.ts';
import type { SimGraphCoverage } from '#src/search/world.ts';

type Arrow = LifecycleGraph['arrows'][number];

const nameOf = ({ from, to, event, guard }: Arrow): string =>
  `${from} ${event === undefined ? '' : `─${event}`}→ ${to}${guard === undefined ? '' : ` [${guard}]`}`;

export class ChartCoverage {
  /** The kind's own transitions. Those that all machines share are left out. */
  readonly #arrows: readonly Arrow[];
  /** The names of the transitions. A kind with a state table has only its states. */
  readonly #names: readonly string[];
  readonly #taken = new Set<string>();

  constructor(life: KindLifecycle) {
    const isOwn = ({ from }: Arrow): boolean => from !== ANY_LIFECYCLE_STATE && from !== 'backingOff';
    this.#arrows = life.machine === undefined ? [] : buildLifecycleGraph(life).arrows.filter(isOwn);
    this.#names = life.machine === undefined ? [...life.states.keys()] : this.#arrows.map(nameOf);
  }

  /** Records an observation that led to `state` through these true guards. */
  observed(state: string, guards: readonly string[]): void {
    this.#taken.add(state);
    this.#follow('observing', undefined, guards);
  }

  /** Records the step after the intents of a state. */
  finished(state: string, guards: readonly string[]): void {
    this.#follow(state, 'DONE', guards);
  }

  /** Returns a stepper of a kubelet's machine that records its transitions here. */
  watching<Stepper extends PlainStateStepper<unknown, { type: string }, ActorIntent>>(stepper: Stepper): Stepper {
    const step: Stepper['step'] = (state, event) => {
      const result = stepper.step(state, event);
      const isTaken = (one: Arrow): boolean =>
        one.from === state.value && one.event === event.type && one.to === result.state.value;
      const arrow = this.#arrows.find(isTaken);
      if (arrow !== undefined) this.#taken.add(nameOf(arrow));
      return result;
    };
    return { ...stepper, step };
  }

  /** A state takes its first transition whose guard is true, so the true guards determine the path. */
  #follow(state: string, event: string | undefined, guards: readonly string[]): void {
    const arrow = this.#arrows.find(
      (one) => one.from === state && one.event === event && (one.guard === undefined || one.guard === guards[0]),
    );
    if (arrow === undefined) return;
    this.#taken.add(nameOf(arrow));
    this.#follow(arrow.to, undefined, guards.slice(arrow.guard === undefined ? 0 : 1));
  }

  report(): SimGraphCoverage['charts'][string] {
    return {
      taken: this.#names.filter((name) => this.#taken.has(name)),
      neverTaken: this.#names.filter((name) => !this.#taken.has(name)),
    };
  }
}
