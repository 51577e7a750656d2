/**
 * Runs users' rules and policies so that a seed always gives the same result: meanwhile Math.random depends on the seed, and Date
 * on the world's time.
 */
import { simEpochMs } from '../clock.ts';
import { createPrng } from '../random.ts';

/** Runs a synchronous function. It must not wait, because other code shares the process. */
export type OwnCode = <T>(act: () => T) => T;

export function ownCode(seed: number, nowMs: () => number): OwnCode {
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

/** Wraps functions so that each of them runs in this way. */
export function ownFunctions<Functions extends object>(functions: Functions, own: OwnCode): Functions {
  const wrapped = Object.entries(functions).map(([name, act]) => [
    name,
    (...given: unknown[]): unknown => own(() => (act as (...all: unknown[]) => unknown).apply(functions, given)),
  ]);
  return Object.fromEntries(wrapped) as Functions;
}

/** Like Date, except for the present time. */
function worldDate(wallMs: () => number): DateConstructor {
  return new Proxy(Date, {
    construct: (target, given: [], self) =>
      Reflect.construct(target, given.length === 0 ? [wallMs()] : given, self) as Date,
    apply: () => new Date(wallMs()).toString(),
    get: (target, name) => (name === 'now' ? wallMs : (Reflect.get(target, name) as unknown)),
  });
}
