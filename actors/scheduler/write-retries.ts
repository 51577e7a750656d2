/**
 * Retries the scheduler's writes until their outcome is known. The capacity or devices that they take stay reserved
 * until then.
 */
import { pause } from '#src/base/loop.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import { isKontikiError } from '#src/base/errors.ts';

/** The retry interval while the outcome of a write is unknown. */
export const UNKNOWN_OUTCOME_RETRY_MS = 1_000;

/** The leadership term under which a batch is written. */
export interface LeaderWriteContext {
  readonly term: number;
  /** Returns true while this node is still the leader in this term. */
  readonly isCurrent: () => boolean;
  /**
   * Called when the outcome of a write is unknown. The writer retries until the outcome is known, which may take long.
   */
  readonly doubted: () => void;
}

/**
 * Retries a write until its outcome is known. Throws the error if the write has certainly not happened, or if the term
 * has ended or `mostMs` has passed. `onDoubt` is called once, with the error that made the first attempt's outcome
 * unknown.
 */
export async function writeUntilOutcomeKnown<T>(
  write: (isInDoubt: boolean) => Promise<T>,
  { isCurrent, doubted }: LeaderWriteContext,
  { clock, onDoubt, mostMs = Infinity }: { clock: Clock; onDoubt: (error: unknown) => void; mostMs?: number },
): Promise<T> {
  const untilMs = clock.monotonicMs() + mostMs;
  for (let isInDoubt = false; ; isInDoubt = true) {
    try {
      return await write(isInDoubt);
    } catch (error) {
      const isUnknown = isInDoubt || (isKontikiError(error) && error.retry !== 'never');
      if (!isUnknown || !isCurrent() || clock.monotonicMs() >= untilMs) throw error;
      if (!isInDoubt) {
        onDoubt(error);
        doubted();
      }
      await pause(clock, UNKNOWN_OUTCOME_RETRY_MS);
    }
  }
}
