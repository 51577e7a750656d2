/**
 * Filters out the differences from the fault-free runs that do not indicate a bug: direct effects of the injected
 * fault, and differences that the experiment ignores.
 */
import { wildcardSource } from '#src/base/wildcards.ts';
import type { IgnoredDifference } from './experiment.ts';
import type { DifferenceFilter } from './run.ts';

/** `matched` gets each entry of `ignore` that fits a difference. */
export function createDifferenceFilter(
  ignore: readonly IgnoredDifference[],
  matched = new Set<IgnoredDifference>(),
): DifferenceFilter {
  const rules = ignore.map((rule) => ({
    ...rule,
    entry: rule,
    objects: new RegExp(`^${wildcardSource(rule.object)}$`),
    fields: new RegExp(`^${wildcardSource(rule.field)}($|[.[])`),
  }));
  return ({ object, field, expected, found }, { kind }) => {
    const isFewer = (field === 'created' || field === 'deleted') && Number(found) < Number.parseInt(expected);
    if (kind === 'missed-state' && isFewer) return 'a controller need not act on a state that it has not seen';
    const fitting = rules.filter(
      ({ objects, fields, faults }) =>
        objects.test(object) && fields.test(field) && (faults?.some((one) => one === kind) ?? true),
    );
    for (const { entry } of fitting) matched.add(entry);
    const [rule] = fitting;
    return rule && `the experiment ignores ${rule.object} ${rule.field}`;
  };
}

export const describeIdleIgnores = (
  ignore: readonly IgnoredDifference[],
  matched: ReadonlySet<IgnoredDifference>,
): string[] =>
  ignore
    .filter((entry) => !matched.has(entry))
    .map(({ object, field }) => `! 'ignore' has '${object} ${field}', and no difference here matches it`);
