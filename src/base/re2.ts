/**
 * Regular expressions in RE2's syntax and in time linear in the text: patterns and texts come from users, and one that
 * backtracks could block the event loop forever.
 */
import { RE2JS, RE2JSException } from 're2js';

/** Instructions of the pattern times characters of the text; about a tenth of a second each. */
const TEST_STEPS_MAX = 10_000_000;
const FIND_STEPS_MAX = 1_000_000;
/** RE2's own limit, which re2js does not have: instructions of one pattern. */
const PROGRAM_SIZE_MAX = 100_000;

/** The pattern is invalid, or the search would take too long. */
export class RegexpProblem extends Error {}

export interface Match {
  /** In UTF-16 units. */
  readonly start: number;
  readonly end: number;
}

export interface Regexp {
  readonly pattern: string;
  /** Returns true if the pattern matches anywhere in the text. @throws RegexpProblem when it would take too long. */
  test(text: string): boolean;
  /** The leftmost match from an offset on; of several the one that Perl would take. @throws RegexpProblem as `test`. */
  find(text: string, from?: number): Match | undefined;
  /**
   * Matches at the beginning of the text. Returns the whole match, then its groups; a group that did not participate is ''.
   * @throws RegexpProblem as `test`.
   */
  groups(text: string): string[] | undefined;
}

/** @throws RegexpProblem */
export function compileRegexp(pattern: string): Regexp {
  const compiled = compile(pattern);
  const size = compiled.programSize();
  if (size > PROGRAM_SIZE_MAX) throw new RegexpProblem('expression too large');
  const bound = (length: number, stepsMax: number): void => {
    if (length * size > stepsMax) throw new RegexpProblem('the search takes too long');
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
    throw new RegexpProblem(error.message.replace(/^error parsing regexp: /, '').replace(/: `[^]*`$/, ''));
  }
}

/** Returns undefined instead of throwing RegexpProblem. */
export function tryRegexp(pattern: string): Regexp | undefined {
  try {
    return compileRegexp(pattern);
  } catch (error) {
    if (error instanceof RegexpProblem) return undefined;
    throw error;
  }
}
