/**
 * The time that the work queues of a node may take in one turn of the event loop. They share one slice: with a slice each, some
 * thirty queues would keep consensus waiting for a tenth of a second.
 */
import type { Clock } from '#src/base/ports/clock.ts';
import { Slices } from '#src/base/slices.ts';

/** Returns true if work may still begin in this turn. If not, `resume` is called in a later turn; callers take turns. */
export type HasTime = (resume: () => void) => boolean;

/** Each clock identifies one thread. */
const budgets = new WeakMap<Clock, HasTime>();

export function turnBudgetOf(clock: Clock): HasTime {
  const budget = budgets.get(clock) ?? createBudget(clock);
  budgets.set(clock, budget);
  return budget;
}

function createBudget(clock: Clock): HasTime {
  const slice = new Slices(clock, Infinity);
  /** Whether work has begun in this turn. */
  let hasBegun = false;
  const waiting = new Set<() => void>();
  const isSpent = (): boolean => hasBegun && slice.isOver(0);

  function nextTurn(): void {
    hasBegun = false;
    for (const resume of [...waiting]) {
      // Those that are left keep their place, ahead of the one that has spent this slice.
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
