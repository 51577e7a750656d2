/**
 * User-supplied regular expressions for log lines. They use JavaScript syntax, plus a leading `(?i)` to ignore case, as
 * in other languages.
 */
import { KontikiError } from '#src/base/errors.ts';

const CHARS_MAX = 1000;

/** Compiles an expression. Run it only with a time limit (logs/store/line-match.ts). @throws LOGS_PATTERN. */
export function compileLogPattern(text: string): RegExp {
  const ignoresCase = text.startsWith('(?i)');
  const source = ignoresCase ? text.slice(4) : text;
  if (source.length > CHARS_MAX)
    throw new KontikiError('LOGS_PATTERN', `a regular expression has at most ${CHARS_MAX} characters`, 'never');
  try {
    return new RegExp(source, ignoresCase ? 'i' : '');
  } catch {
    throw new KontikiError('LOGS_PATTERN', `'${text}' is no regular expression of JavaScript`, 'never');
  }
}
