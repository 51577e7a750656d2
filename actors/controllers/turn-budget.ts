/**
 * The time that the work queues of a node may take in one turn of the event loop. They share one slice: with a slice each, some
 * thirty queues would keep consensus waiting for a tenth of a second.
 */
import type { Clock } from '#src/base/ports/clock.ts';
import { SLICE_MS } from '#src/base/slices.ts';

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
  /** When work began in this turn; undefined: not yet. */
  let beganMs: number | undefined;
  const waiting = new Set<() => void>();
  const isSpent = (): boolean => beganMs !== undefined && clock.monotonicMs() - beganMs >= SLICE_MS;

  function nextTurn(): void {
    beganMs = undefined;
    for (const resume of [...waiting]) {
      // Those that are left keep their place, ahead of the one that has spent this slice.
      if (isSpent()) return;
      waiting.delete(resume);
      resume();
    }
  }

  return (resume) => {
    if (beganMs === undefined) {
      beganMs = clock.monotonicMs();
      clock.soon(nextTurn);
    } else if (isSpent()) {
      waiting.add(resume);
      return false;
    }
    return true;
  };
}
