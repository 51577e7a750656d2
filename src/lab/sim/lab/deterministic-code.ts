/**
 * Runs user-defined rules and policies deterministically: while they run, Math.random follows the seed and Date follows
 * the world's time.
 */
import { simEpochMs } from '../clock.ts';
import { createPrng } from '../random.ts';

/**
 * Runs a function with the seeded Math.random and Date. The function must be synchronous, because other code shares the
 * process.
 */
export type DeterministicRunner = <T>(act: () => T) => T;

export function createDeterministicRunner(seed: number, nowMs: () => number): DeterministicRunner {
  const prng = createPrng(seed, 'lab/own-code');
  const wallMs = (): number => Math.floor(simEpochMs + nowMs());
  const random = (): number => prng.uint32() / 2 ** 32;
  const Date = worldDate(wallMs);
  return (act) => {
    const before = { random: Math['random'], Date: globalThis.Date };
    Object.assign(Math, { random });
    Object.assign(globalThis, { Date });
    try {
      return act();
    } finally {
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
  const wrapped = Object.entries(functions).map(([name, act]) => [
    name,
    (...given: unknown[]): unknown => own(() => (act as (...all: unknown[]) => unknown).apply(functions, given)),
  ]);
  return Object.fromEntries(wrapped) as Functions;
}

/** Returns a Date constructor whose current time is the world's time. */
function worldDate(wallMs: () => number): DateConstructor {
  return new Proxy(Date, {
    construct: (target, given: [], self) =>
      Reflect.construct(target, given.length === 0 ? [wallMs()] : given, self) as Date,
    apply: () => new Date(wallMs()).toString(),
    get: (target, name) => (name === 'now' ? wallMs : (Reflect.get(target, name) as unknown)),
  });
}
