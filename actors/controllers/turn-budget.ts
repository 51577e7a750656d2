/**
 * Limits the time that a node's work queues may use in one event-loop turn. All queues share one time slice: with a
 * slice each, some thirty queues would delay consensus by 100 ms.
 */
import type { Clock } from '#src/base/ports/clock.ts';
import { TimeSlicer } from '#src/base/slices.ts';

/**
 * Returns true if work may still begin in this event-loop turn. If not, `resume` is called in a later turn; waiting
 * callers are served in order.
 */
export type EventLoopBudget = (resume: () => void) => boolean;

/** The budget of each thread, which is identified by its clock. */
const budgets = new WeakMap<Clock, EventLoopBudget>();

export function eventLoopBudgetFor(clock: Clock): EventLoopBudget {
  const budget = budgets.get(clock) ?? createBudget(clock);
  budgets.set(clock, budget);
  return budget;
}

function createBudget(clock: Clock): EventLoopBudget {
  const slice = new TimeSlicer(clock, Infinity);
  /** True if any work queue has begun work in this event-loop turn. */
  let hasBegun = false;
  const waiting = new Set<() => void>();
  const isSpent = (): boolean => hasBegun && slice.isOver(0);

  function nextTurn(): void {
    hasBegun = false;
    for (const resume of [...waiting]) {
      // Stop once the time slice is used up. The remaining callers keep their positions, so they run before the caller
      // that used up the slice runs again.
      if (isSpent()) return;
      waiting.delete(resume);
      resume();
    }
  }

  return (resume) => {
    if (!hasBegun) {
      hasBegun = true;
      slice.restart();
      clock.soon(nextTurn);
    } else if (isSpent()) {
      waiting.add(resume);
      return false;
    }
    return true;
  };
}
