/** Filters out lines that must not be kept, such as lines with passwords, before anything is stored or sent. */
import { errorMessageOf } from '#src/base/errors.ts';
import type { ContainerLogLine } from '../line.ts';
import { compileTimeLimitedRegexp } from '../store/line-match.ts';

const PATTERNS_MAX = 50;

export interface LogLineFilter {
  /** Returns the lines that may be kept. */
  keep(lines: readonly ContainerLogLine[]): readonly ContainerLogLine[];
}

const EVERYTHING: LogLineFilter = { keep: (lines) => lines };

/**
 * Builds a filter from a text with one regular expression per line. If any expression is unusable, all lines are
 * dropped and each batch gets one line that explains why, because a typo must not expose a password.
 */
export function compileLogLineFilter(text: string | undefined): LogLineFilter {
  const patterns = (text ?? '')
    .split('\n')
    .map((line) => line.trim())
    .filter((line) => line !== '');
  if (patterns.length === 0) return EVERYTHING;
  if (patterns.length > PATTERNS_MAX) return nothing(`there are more than ${PATTERNS_MAX} expressions`);
  let tests: ReturnType<typeof compileTimeLimitedRegexp>[];
  try {
    tests = patterns.map(compileTimeLimitedRegexp);
  } catch (error) {
    return nothing(errorMessageOf(error));
  }
  return {
    keep(lines) {
      const texts = lines.map((line) => line.text);
      try {
        const out = new Set(tests.flatMap((test) => test(texts)));
        return out.size === 0 ? lines : lines.filter((_, at) => !out.has(at));
      } catch (error) {
        return nothing(errorMessageOf(error)).keep(lines);
      }
    },
  };
}

const nothing = (why: string): LogLineFilter => ({
  keep([first, ...more]) {
    if (first === undefined) return [];
    const count = more.length === 0 ? 'a line was' : `${more.length + 1} lines were`;
    return [{ ...first, text: `(${count} left out, as the expressions for that cannot be used: ${why})` }];
  },
});
