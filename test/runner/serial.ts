/**
 * A replacement for AVA's `test` in a process that several files share (together.ts). It makes every test
 * `test.serial`, and prefixes each title with its file. It has no `beforeEach` or `afterEach`, which would also run
 * around the tests of other files.
 */
import test from 'ava';
import { TITLE_SEPARATOR } from './results.ts';

let file = '';
/** AVA starts as soon as a test is declared, and refuses later ones. So they wait here until all files have loaded. */
const declarations: (() => void)[] = [];

/** Sets the file for the tests declared from now on. */
export function beginFile(name: string): void {
  file = name;
}

export function declareAll(): void {
  for (const declare of declarations.splice(0)) declare();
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

/** Wraps a function of AVA that takes an optional title and a body. */
const deferred =
  (declare: (...args: never[]) => void) =>
  (first: unknown, ...rest: unknown[]): void => {
    const args =
      typeof first === 'string'
        ? [file + TITLE_SEPARATOR + first, limited(rest[0]), ...rest.slice(1)]
        : [limited(first)];
    declarations.push(() => void Reflect.apply(declare, undefined, args));
  };

export default Object.assign(deferred(test.serial), {
  serial: deferred(test.serial),
  skip: deferred(test.serial.skip),
  before: deferred(test.before),
  after: Object.assign(deferred(test.after), { always: deferred(test.after.always) }),
});
