/** The functions label_replace, label_join and sorting by labels, which read no values. */
import { compileRegexp, type Regexp, RegexpError } from '#src/base/re2.ts';
import { PromqlQueryError } from './problems.ts';
import { mergeRowsByLabels, type PromqlRow, withLabel } from './rows.ts';
import { seriesKeyOf } from '../series/labels.ts';

/**
 * Sets the target label if the whole source value matches. In the replacement, `$1` and `$name` refer to capture
 * groups.
 */
export function labelReplace(
  rows: readonly PromqlRow[],
  [target = '', replacement = '', source = '', pattern = '']: readonly string[],
): PromqlRow[] {
  refuseName(target, 'destination', 'label_replace');
  let regexp: Regexp;
  try {
    compileRegexp(pattern);
    regexp = compileRegexp(`^(?s:${pattern})$`);
  } catch (error) {
    if (!(error instanceof RegexpError)) throw error;
    throw new PromqlQueryError('execution', `invalid regular expression in label_replace(): ${pattern}`);
  }
  const names = groupNames(pattern);
  const known = new Map<string, string | undefined>();
  const replaced = (value: string): string | undefined => {
    if (!known.has(value)) known.set(value, expand(replacement, regexp.groups(value), names));
    return known.get(value);
  };
  return mergeRowsByLabels(
    rows.map(({ labels, values }) => {
      const text = replaced(labels[source] ?? '');
      return { labels: text === undefined ? labels : withLabel(labels, target, text), values };
    }),
  );
}

/**
 * Substitutes capture groups. As in Go, `$1x` refers to a group named "1x", which does not exist and expands to
 * nothing.
 */
function expand(template: string, groups: string[] | undefined, names: readonly string[]): string | undefined {
  if (groups === undefined) return undefined;
  return template.replace(/\$(?:\$|\{(\w+)\}|(\w+))/g, (whole, braced?: string, plain?: string) => {
    const name = braced ?? plain;
    if (name === undefined) return whole === '$$' ? '$' : '';
    const index = /^\d+$/.test(name) ? Number(name) : names.indexOf(name);
    return index < 0 ? '' : (groups[index] ?? '');
  });
}

/** The names of all groups, by number; a group without a name has ''. */
function groupNames(pattern: string): string[] {
  const names = [''];
  let inClass = false;
  for (let at = 0; at < pattern.length; at++) {
    if (pattern[at] === '\\') at++;
    else if (pattern[at] === '[') inClass = true;
    else if (pattern[at] === ']') inClass = false;
    else if (pattern[at] === '(' && !inClass) {
      const named = /^\(\?P?<(\w+)>/.exec(pattern.slice(at));
      if (named) names.push(named[1] ?? '');
      else if (pattern[at + 1] !== '?') names.push('');
    }
  }
  return names;
}

export function labelJoin(
  rows: readonly PromqlRow[],
  [target = '', separator = '', ...sources]: readonly string[],
): PromqlRow[] {
  refuseName(target, 'destination', 'label_join');
  for (const source of sources) refuseName(source, 'source', 'label_join');
  return mergeRowsByLabels(
    rows.map(({ labels, values }) => ({
      labels: withLabel(labels, target, sources.map((source) => labels[source] ?? '').join(separator)),
      values,
    })),
  );
}

function refuseName(name: string, which: string, call: string): void {
  if (name === '') throw new PromqlQueryError('execution', `invalid ${which} label name in ${call}(): ${name}`);
}

/** Sorts rows by labels in natural order, so that n2 comes before n10. */
export function sortByLabels(rows: readonly PromqlRow[], names: readonly string[], sign: 1 | -1): PromqlRow[] {
  return rows.toSorted((a, b) => {
    for (const name of names) {
      const order = natural(a.labels[name] ?? '', b.labels[name] ?? '');
      if (order !== 0) return order * sign;
    }
    return (seriesKeyOf(a.labels) < seriesKeyOf(b.labels) ? -1 : 1) * sign;
  });
}

function natural(left: string, right: string): number {
  const [ours, theirs] = [left, right].map((text) => text.match(/\d+|\D+/g) ?? []);
  for (const [index, part] of (ours ?? []).entries()) {
    const other = theirs?.[index];
    if (other === undefined) return 1;
    if (part === other) continue;
    if (/^\d/.test(part) && /^\d/.test(other) && Number(part) !== Number(other)) return Number(part) - Number(other);
    return part < other ? -1 : 1;
  }
  return (ours?.length ?? 0) - (theirs?.length ?? 0);
}
