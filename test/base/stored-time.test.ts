/** Tests the rules for stored timestamps against a clock that jumps at random. */
import test from 'ava';
import {
  CLOCK_SKEW_MS,
  CLOCK_TRUSTED_AFTER_MS,
  expiryCutoffMs,
  msUntilPeriodicWorkDue,
  watchClockJumps,
} from '#src/base/stored-time.ts';
import fc from '#test/support/fast-check.ts';
import { byHand } from '#test/support/hand-clock.ts';

const MINUTE_MS = 60_000;
/** Random steps in which time passes and the wall clock may then jump by up to a year in either direction. */
const steps = fc.array(
  fc.record({
    minutes: fc.integer({ min: 0, max: 120 }),
    jumpHours: fc.oneof(fc.constant(0), fc.integer({ min: -9000, max: 9000 })),
  }),
  { maxLength: 30, size: 'max' },
);
const intervals = fc.integer({ min: 0, max: CLOCK_TRUSTED_AFTER_MS / MINUTE_MS }).map((minutes) => minutes * MINUTE_MS);

test('expiryCutoffMs never expires a stored time before it is really that old, however the clock jumps', async (t) => {
  let expiredCount = 0;
  await fc.assert(
    fc.property(steps, intervals, (all, keptMs) => {
      const { clock, move, jump } = byHand();
      const read = watchClockJumps(clock);
      const stored: { atMs: number; realMs: number }[] = [];
      for (const { minutes, jumpHours } of all) {
        stored.push({ atMs: clock.wallMs(), realMs: clock.monotonicMs() });
        move(minutes * MINUTE_MS);
        jump(jumpHours * 60 * MINUTE_MS);
        const limitMs = expiryCutoffMs(keptMs, read());
        const expired = stored.filter(({ atMs }) => atMs < limitMs);
        expiredCount += expired.length;
        if (expired.some(({ realMs }) => clock.monotonicMs() - realMs < keptMs)) return false;
      }
      return true;
    }),
  );
  t.true(expiredCount > 100);
});

test('expiryCutoffMs trusts a long age only after the clock has been steady for six hours, also after startup', (t) => {
  const { clock, move, jump } = byHand();
  const read = watchClockJumps(clock);
  const keptMs = 30 * 86_400_000;
  move(CLOCK_TRUSTED_AFTER_MS - 1);
  t.is(expiryCutoffMs(keptMs, read()), -Infinity);
  move(1);
  t.is(expiryCutoffMs(keptMs, read()), clock.wallMs() - keptMs);
  jump(keptMs);
  t.is(expiryCutoffMs(keptMs, read()), -Infinity);
});

test('msUntilPeriodicWorkDue never waits longer than the interval plus the allowed clock skew, for any stored time', async (t) => {
  await t.notThrowsAsync(
    fc.assert(
      fc.property(fc.integer(), fc.integer(), intervals, (atMs, nowMs, intervalMs) => {
        const waitMs = msUntilPeriodicWorkDue(atMs, intervalMs, nowMs);
        return waitMs >= 0 && waitMs <= intervalMs + CLOCK_SKEW_MS;
      }),
    ),
  );
});
