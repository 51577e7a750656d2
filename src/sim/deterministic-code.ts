/**
 * Runs user-defined rules and policies deterministically: while they run, Math.random follows the seed and Date follows
 * virtual time.
 */
import type { Clock } from '#src/base/ports/clock.ts';
import { simEpochMs } from './clock.ts';
import { createPrng } from './random.ts';

/**
 * Runs a function with the seeded Math.random and Date. The function must be synchronous, because other code shares the
 * process. With `clock`, Date is that member's wall clock, so that its skew and its jumps reach the code.
 */
export type DeterministicRunner = <T>(act: () => T, clock?: Pick<Clock, 'wallMs'>) => T;

export function createDeterministicRunner(seed: number, nowMs: () => number): DeterministicRunner {
  const prng = createPrng(seed, 'lab/own-code');
  let memberClock: Pick<Clock, 'wallMs'> | undefined;
  const wallMs = (): number => memberClock?.wallMs() ?? Math.floor(simEpochMs + nowMs());
  const random = (): number => prng.uint32() / 2 ** 32;
  const Date = worldDate(wallMs);
  return (act, clock) => {
    const before = { random: Math['random'], Date: globalThis.Date, memberClock };
    memberClock = clock;
    Object.assign(Math, { random });
    Object.assign(globalThis, { Date });
    try {
      return act();
    } finally {
      memberClock = before.memberClock;
      Object.assign(Math, { random: before.random });
      Object.assign(globalThis, { Date: before.Date });
    }
  };
}

/** Wraps each function of an object so that it runs with the seeded Math.random and Date. */
export function wrapDeterministically<Functions extends object>(
  functions: Functions,
  own: DeterministicRunner,
): Functions {
  const wrapped = Object.entries(functions)
    .filter(([, act]) => act !== undefined)
    .map(([name, act]) => [
      name,
      (...given: unknown[]): unknown => own(() => (act as (...all: unknown[]) => unknown).apply(functions, given)),
    ]);
  return Object.fromEntries(wrapped) as Functions;
}

/** Returns a Date constructor whose current time is `wallMs`. */
function worldDate(wallMs: () => number): DateConstructor {
  return new Proxy(Date, {
    construct: (target, given: [], self) =>
      Reflect.construct(target, given.length === 0 ? [wallMs()] : given, self) as Date,
    apply: () => new Date(wallMs()).toString(),
    get: (target, name) => (name === 'now' ? wallMs : (Reflect.get(target, name) as unknown)),
  });
}
