/**
 * Tests whether lines match a search: either a literal text, as with `grep -i -F`, or a JavaScript regular expression.
 * Expressions come from users and may run practically forever on some lines, so they run with a time limit.
 */
import { createContext, Script } from 'node:vm';
import { KontikiError } from '#src/base/errors.ts';
import { compileLogPattern } from '#src/telemetry/pattern.ts';
import type { TrigramIndexer } from './trigrams.ts';

/** The time that an expression may take for the lines of one block. */
const EXPRESSION_MS_MAX = 200;
/**
 * The maximum number of attempts to run an expression that timed out. On a busy machine the process waits for the CPU,
 * and that waiting time is not charged to the expression.
 */
const TRIES_MAX = 20;

export interface CompiledLogSearch {
  /** The FTS5 query for the index, or undefined if any block may contain matching lines. */
  query: string | undefined;
  /** Returns the indices of the matching lines in the text. Undefined if all lines match. */
  find: ((texts: string) => number[]) | undefined;
}

/** Compiles a search. @throws LOGS_PATTERN, which names the error in the expression. */
export function compileLogSearch(
  asked: { search?: string; regexp?: string },
  grams: TrigramIndexer,
): CompiledLogSearch {
  if (asked.regexp !== undefined && asked.search !== undefined)
    throw new KontikiError('LOGS_PATTERN', 'look for a text or for a regular expression, not for both', 'never');
  if (asked.regexp !== undefined) {
    const test = compileTimeLimitedRegexp(asked.regexp);
    return { query: grams.query(requiredRegexpLiterals(asked.regexp)), find: (texts) => test(texts.split('\n')) };
  }
  const sought = asked.search?.toLowerCase();
  if (sought === undefined || sought === '') return { query: undefined, find: undefined };
  return { query: grams.query(sought), find: (texts) => linesWith(texts.toLowerCase(), sought) };
}

function linesWith(texts: string, sought: string): number[] {
  const found: number[] = [];
  let line = 0;
  let counted = 0;
  for (let at = texts.indexOf(sought); at >= 0;) {
    for (let end = texts.indexOf('\n', counted); end >= 0 && end < at; end = texts.indexOf('\n', counted)) {
      line += 1;
      counted = end + 1;
    }
    found.push(line);
    const next = texts.indexOf('\n', at);
    if (next < 0) break;
    at = texts.indexOf(sought, next);
  }
  return found;
}

/**
 * Compiles a regular expression into a function that returns the indices of the matching lines.
 * @throws LOGS_PATTERN.
 */
export function compileTimeLimitedRegexp(pattern: string): (lines: readonly string[]) => number[] {
  const expression = compileLogPattern(pattern);
  const place = {
    lines: [] as readonly string[],
    found: [] as number[],
    run() {
      for (const [at, line] of place.lines.entries()) if (expression.test(line)) place.found.push(at);
    },
  };
  const context = createContext({ run: () => place.run() });
  const script = new Script('run()');
  return (lines) => {
    place.lines = lines;
    for (let tries = 1; ; tries += 1) {
      place.found = [];
      const before = process.cpuUsage();
      try {
        script.runInContext(context, { timeout: EXPRESSION_MS_MAX });
        return place.found;
      } catch (error) {
        if ((error as { code?: string }).code !== 'ERR_SCRIPT_EXECUTION_TIMEOUT') throw error;
        const usedMs = process.cpuUsage(before).user / 1000;
        if (usedMs < EXPRESSION_MS_MAX / 2 && tries < TRIES_MAX) continue;
        throw new KontikiError(
          'LOGS_PATTERN',
          `'${pattern}' takes too long; repeat less within repetitions`,
          'never',
          error,
        );
      }
    }
  };
}

/**
 * Extracts the literal text that every match must contain, in the simple cases. Text in groups or alternatives is
 * ignored.
 */
export function requiredRegexpLiterals(pattern: string): string {
  const source = pattern.replace(/^\(\?i\)/, '');
  if (/[|()]/.test(source)) return '';
  return source
    .replace(/\[(?:\\.|[^\]\\])*\]/g, '\u0080')
    // Escape sequences are not literal text, and neither are the digits of an escape such as \x41.
    .replace(/\\(?:[xuck]\S*|.)/g, '\u0080')
    .replace(/.(?:[?*]|\{[^}]*\})/g, '\u0080')
    .replace(/[.^$+]/g, '\u0080');
}
