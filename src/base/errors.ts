/**
 * The base class of expected failures: bad input, a full disk, a peer that is down. Any other exception is a bug.
 * Code that handles a failure compares `code`. The message is for people, and may change in any release.
 */
export class KontikiError extends Error {
  override readonly name = 'KontikiError';
  readonly code: string;
  /** What the caller should do: give up, try again later, or ask another node. */
  readonly retry: 'never' | 'later' | 'elsewhere';

  constructor(code: string, message: string, retry: KontikiError['retry'], cause?: unknown) {
    super(message, cause === undefined ? undefined : { cause });
    this.code = code;
    this.retry = retry;
  }
}

/** Returns true if `error` is a KontikiError, optionally one with this code. */
export function isKontikiError(error: unknown, code?: string): error is KontikiError {
  return error instanceof KontikiError && (code === undefined || error.code === code);
}

/** The code of the system or TLS error that caused this one, such as `ECONNREFUSED`; '' if there is none. */
export function causeCodeOf(error: unknown): string {
  const code = isKontikiError(error) ? (error.cause as { code?: unknown } | undefined)?.code : undefined;
  return typeof code === 'string' ? code : '';
}

/** The message of anything that was thrown. */
export function errorMessageOf(error: unknown): string {
  // Node reports a host whose addresses all failed as an AggregateError without a message.
  if (error instanceof AggregateError && error.message === '') return error.errors.map(errorMessageOf).join('; ');
  return error instanceof Error ? error.message : String(error);
}

/**
 * Thrown when an assertion detects a bug. Assertions stay on in production, because stopping is better than diverging.
 * Bad input and network failures are not asserted; they are KontikiErrors.
 */
export class AssertionFailure extends Error {
  override readonly name = 'AssertionFailure';
}

/**
 * Throws if an invariant does not hold. State one invariant, with its numbers. Hot code passes the numbers separately,
 * one for each `%` in the message, because unoptimized code (as at startup) would otherwise build the string on every
 * call.
 */
export function assert(
  holds: unknown,
  message: string,
  first?: Detail,
  second?: Detail,
  third?: Detail,
): asserts holds {
  if (!holds) throw new AssertionFailure(first === undefined ? message : filled(message, [first, second, third]));
}

type Detail = string | number | undefined;

function filled(message: string, values: Detail[]): string {
  return message.replaceAll('%', () => String(values.shift()));
}

/** Throws for an unhandled case. Call it in the default branch of a switch over a closed union. */
export function assertUnreachable(value: never): never {
  throw new AssertionFailure(`unreachable value ${JSON.stringify(value)}`);
}
