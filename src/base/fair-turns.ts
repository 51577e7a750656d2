/**
 * Shares one time slice of each event-loop turn among callers whose work has an unknown cost, such as request handlers.
 */
import type { Clock } from './ports/clock.ts';
import { TimeSlicer } from './slices.ts';

/**
 * Shares a time slice of each event-loop turn fairly. Callers continue until the slice is used up, and later callers
 * wait for a later turn. Waiting callers are grouped by flow, and the flows are served round-robin, so a flood in one
 * flow delays another flow by only one caller.
 *
 * Each waiting caller is resumed by a separate callback. The promises that it settles run before the next callback, so
 * that callback sees the time that the caller has used. The user of this class must bound the number of callers.
 */
export class FairEventLoopQueue {
  readonly #clock: Clock;
  readonly #resumedPerTurnMax: number;
  /** The waiting callers of each flow. No list is empty, and the most recently served flow is last in the map. */
  readonly #flows = new Map<string, (() => void)[]>();
  #waiting = 0;
  #scheduled = 0;
  /** The time slice of the current event-loop turn; undefined until the turn's first caller arrives. */
  #slice: TimeSlicer | undefined;

  constructor(clock: Clock, resumedPerTurnMax: number) {
    this.#clock = clock;
    this.#resumedPerTurnMax = resumedPerTurnMax;
  }

  /** Returns a promise that resolves when the caller may run, or undefined if it may continue at once. */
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
