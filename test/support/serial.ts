/**
 * A replacement for AVA's `test` that makes every test `test.serial` and prefixes each title with its file:
 * `node/agents › …`.
 */
import test from 'ava';

let file = '';

/** Sets the file name for the tests declared from now on. .ci/results.ts reads it from their titles. */
export function beginFile(name: string): void {
  file = name;
}

/**
 * The time limit of one test. Without it, a hanging test would block all other tests of its process until AVA aborts
 * the whole run.
 */
const MINUTES_MAX = 5;

async function ended(running: PromiseLike<unknown>): Promise<unknown> {
  const { promise: never, reject } = Promise.withResolvers<never>();
  const timer = setTimeout(
    () => reject(new Error(`the test has not ended after ${MINUTES_MAX} minutes`)),
    MINUTES_MAX * 60_000,
  );
  try {
    return await Promise.race([running, never]);
  } finally {
    clearTimeout(timer);
  }
}

const limited = (body: unknown): unknown =>
  typeof body !== 'function'
    ? body
    : (...args: unknown[]): unknown => {
        const result: unknown = Reflect.apply(body, undefined, args);
        return result instanceof Promise ? ended(result) : result;
      };

const named =
  (register: (...args: never[]) => void) =>
  (title: unknown, body: unknown, ...others: unknown[]): void =>
    void Reflect.apply(register, undefined, [
      typeof title === 'string' ? `${file} › ${title}` : title,
      limited(body),
      ...others,
    ]);

export default Object.assign(named(test.serial), test, { serial: named(test.serial), skip: named(test.serial.skip) });
