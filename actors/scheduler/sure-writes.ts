/** Writes of the scheduler whose outcome must be known: the capacity or the devices that they take stay reserved until then. */
import { pause } from '#src/base/loop.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import { isFault } from '#src/base/fault.ts';

/** The time between attempts while it is unknown whether something was written. */
export const DOUBT_MS = 1_000;

/** The leadership term under which a batch is written. */
export interface Errand {
  readonly term: number;
  /** This node still leads in this term. */
  readonly isCurrent: () => boolean;
  /** Called when it is unknown whether something was written. The writer retries until that is clear, which may take long. */
  readonly doubted: () => void;
}

/**
 * Repeats a write until it has an answer. Throws the error if the write has certainly not happened, or if the term or
 * `mostMs` is over. `onDoubt` is called once, with the error that leaves it open whether the first attempt was written.
 */
export async function writeSurely<T>(
  write: (isInDoubt: boolean) => Promise<T>,
  { isCurrent, doubted }: Errand,
  { clock, onDoubt, mostMs = Infinity }: { clock: Clock; onDoubt: (error: unknown) => void; mostMs?: number },
): Promise<T> {
  const untilMs = clock.monotonicMs() + mostMs;
  for (let isInDoubt = false; ; isInDoubt = true) {
    try {
      return await write(isInDoubt);
    } catch (error) {
      const isUnknown = isInDoubt || (isFault(error) && error.retry !== 'never');
      if (!isUnknown || !isCurrent() || clock.monotonicMs() >= untilMs) throw error;
      if (!isInDoubt) {
        onDoubt(error);
        doubted();
      }
      await pause(clock, DOUBT_MS);
    }
  }
}
