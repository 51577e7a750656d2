/** A time limit for waits that may never end, such as for a process that is blocked in the kernel. */
import type { Clock } from '#src/base/ports/clock.ts';

/** Waits for the work, but no longer than `ms`. */
export async function waitForWorkOrTimeout(clock: Clock, ms: number, work: Promise<unknown>): Promise<void> {
  const late = Promise.withResolvers<void>();
  const timer = clock.after(ms, late.resolve);
  await Promise.race([work, late.promise]).finally(() => timer.cancel());
}
