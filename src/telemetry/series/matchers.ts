/** Compiles the matchers of selectors. Regular expressions are RE2's, match whole values, and their dot matches line breaks. */
import { compileRegexp, RegexpError } from '#src/base/re2.ts';
import type { SeriesLabelMatcher, SeriesLabels } from './series.ts';

/** The number of values whose match result is cached for each regular expression. */
const REMEMBERED_MAX = 100_000;

/** Thrown when a regular expression of a selector is invalid or takes too long. */
export class SeriesSelectorError extends Error {}

/** Returns a predicate for the value of one label, where '' means a missing label. @throws SeriesSelectorError */
export function compileSeriesLabelMatcher({ name, type, value }: SeriesLabelMatcher): (text: string) => boolean {
  if (type === '=') return (text) => text === value;
  if (type === '!=') return (text) => text !== value;
  const fits = compilePattern(name, value);
  return type === '=~' ? fits : (text) => !fits(text);
}

/** Returns a predicate that is true if labels satisfy all matchers. @throws SeriesSelectorError */
export function compileSeriesLabelMatchers(matchers: readonly SeriesLabelMatcher[]): (labels: SeriesLabels) => boolean {
  const tests = matchers.map((matcher) => ({ name: matcher.name, fits: compileSeriesLabelMatcher(matcher) }));
  return (labels) => {
    for (const { name, fits } of tests) if (!fits(labels[name] ?? '')) return false;
    return true;
  };
}

function compilePattern(name: string, pattern: string): (text: string) => boolean {
  if (pattern === '.*') return () => true;
  if (pattern === '.+') return (text) => text !== '';
  // Most patterns of dashboards are lists: `a|b|c`.
  if (/^[\w\-:/ |]*$/.test(pattern)) {
    const list = new Set(pattern.split('|'));
    return (text) => list.has(text);
  }
  const [, start, more] = /^([\w\-:/ ]+)\.([*+])$/.exec(pattern) ?? [];
  if (start !== undefined) return (text) => text.startsWith(start) && (more === '*' || text.length > start.length);
  return remembering(name, pattern);
}

function remembering(name: string, pattern: string): (text: string) => boolean {
  const regexp = guarded(name, pattern, () => {
    // The pattern is first compiled on its own. Inside the anchoring parentheses, an unbalanced parenthesis would go
    // unnoticed.
    compileRegexp(pattern);
    return compileRegexp(`^(?s:${pattern})$`);
  });
  const known = new Map<string, boolean>();
  return (text) => {
    let answer = known.get(text);
    if (answer === undefined) {
      answer = guarded(name, pattern, () => regexp.test(text));
      if (known.size < REMEMBERED_MAX) known.set(text, answer);
    }
    return answer;
  };
}

function guarded<T>(name: string, pattern: string, work: () => T): T {
  try {
    return work();
  } catch (error) {
    if (!(error instanceof RegexpError)) throw error;
    throw new SeriesSelectorError(`the regular expression "${pattern}" for label ${name}: ${error.message}`);
  }
}
