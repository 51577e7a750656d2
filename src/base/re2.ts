/**
 * Regular expressions with RE2 syntax that run in linear time. Patterns and input come from users, and a backtracking
 * engine could block the event loop forever.
 */
import { RE2JS, RE2JSException } from 're2js';

/**
 * Limits on the work of one search, counted as pattern instructions times input characters. Each limit corresponds to
 * about a tenth of a second.
 */
const TEST_STEPS_MAX = 10_000_000;
const FIND_STEPS_MAX = 1_000_000;
/** The maximum number of instructions in a compiled pattern. RE2 has this limit, but re2js does not. */
const PROGRAM_SIZE_MAX = 100_000;

/** The pattern is invalid, or the search would take too long. */
export class RegexpError extends Error {}

export interface RegexpMatch {
  /** The start offset of the match, in UTF-16 code units. */
  readonly start: number;
  readonly end: number;
}

export interface Regexp {
  readonly pattern: string;
  /** Returns true if the pattern matches anywhere in the text. @throws RegexpError when it would take too long. */
  test(text: string): boolean;
  /**
   * Returns the leftmost match at or after `from`, choosing among alternatives as Perl does. @throws RegexpError when
   * it would take too long.
   */
  find(text: string, from?: number): RegexpMatch | undefined;
  /**
   * Matches at the beginning of the text. Returns the whole match, then its groups; a group that did not participate is ''.
   * @throws RegexpError as `test`.
   */
  groups(text: string): string[] | undefined;
}

/** Compiles a pattern. @throws RegexpError if it is invalid or too large. */
export function compileRegexp(pattern: string): Regexp {
  const compiled = compile(pattern);
  const size = compiled.programSize();
  if (size > PROGRAM_SIZE_MAX) throw new RegexpError('expression too large');
  const bound = (length: number, stepsMax: number): void => {
    if (length * size > stepsMax) throw new RegexpError('the search takes too long');
  };
  return {
    pattern,
    test(text) {
      bound(text.length, TEST_STEPS_MAX);
      return compiled.test(text);
    },
    find(text, from = 0) {
      bound(text.length - from, FIND_STEPS_MAX);
      const matcher = compiled.matcher(text);
      return matcher.find(from) ? { start: matcher.start(), end: matcher.end() } : undefined;
    },
    groups(text) {
      bound(text.length, FIND_STEPS_MAX);
      const matcher = compiled.matcher(text);
      if (!matcher.lookingAt()) return undefined;
      return Array.from({ length: matcher.groupCount() + 1 }, (_, i) => matcher.group(i) ?? '');
    },
  };
}

function compile(pattern: string): RE2JS {
  try {
    return RE2JS.compile(pattern);
  } catch (error) {
    if (!(error instanceof RE2JSException)) throw error;
    throw new RegexpError(error.message.replace(/^error parsing regexp: /, '').replace(/: `[^]*`$/, ''));
  }
}

/** Like `compileRegexp`, but returns undefined instead of throwing RegexpError. */
export function tryCompileRegexp(pattern: string): Regexp | undefined {
  try {
    return compileRegexp(pattern);
  } catch (error) {
    if (error instanceof RegexpError) return undefined;
    throw error;
  }
}
