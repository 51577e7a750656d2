/** Shares one slice of each turn of the event loop among callers whose work has an unknown cost, such as requests. */
import type { Clock } from './ports/clock.ts';
import { TimeSlicer } from './slices.ts';

/**
 * Callers continue until the slice is over, and the rest wait for a later turn. Waiting callers are grouped by flow, and the flows are
 * served round-robin, so a flood delays another flow by one caller.
 *
 * Each waiting caller is resumed by a callback of its own. The promises that it settles run before the next callback, so that callback
 * sees the time that the caller has used. The owner must bound the number of callers.
 */
export class FairTurns {
  readonly #clock: Clock;
  readonly #resumedPerTurnMax: number;
  /** No list is empty. The flow that was served last comes last. */
  readonly #flows = new Map<string, (() => void)[]>();
  #waiting = 0;
  #scheduled = 0;
  /** Undefined until the first caller of a turn. */
  #slice: TimeSlicer | undefined;

  constructor(clock: Clock, resumedPerTurnMax: number) {
    this.#clock = clock;
    this.#resumedPerTurnMax = resumedPerTurnMax;
  }

  /** Returns undefined if the caller may continue at once. */
  enter(flow: string): Promise<void> | undefined {
    return !this.#flows.has(flow) && this.#hasTime() ? undefined : this.wait(flow);
  }

  /** Resolves after other work has had a chance to run. */
  wait(flow: string): Promise<void> {
    return new Promise((resolve) => {
      const callers = this.#flows.get(flow);
      if (callers === undefined) this.#flows.set(flow, [resolve]);
      else callers.push(resolve);
      this.#waiting += 1;
      this.#schedule();
    });
  }

  #hasTime(): boolean {
    if (this.#slice !== undefined) return !this.#slice.isOver(0);
    this.#slice = new TimeSlicer(this.#clock, Infinity);
    this.#clock.soon(() => (this.#slice = undefined));
    return true;
  }

  #schedule(): void {
    for (; this.#scheduled < Math.min(this.#waiting, this.#resumedPerTurnMax); this.#scheduled += 1)
      this.#clock.soon(this.#resumeNext);
  }

  readonly #resumeNext = (): void => {
    this.#scheduled -= 1;
    if (this.#hasTime()) {
      const [flow, callers] = this.#flows.entries().next().value!;
      this.#flows.delete(flow);
      callers.shift()!();
      if (callers.length > 0) this.#flows.set(flow, callers);
      this.#waiting -= 1;
    }
    this.#schedule();
  };
}
