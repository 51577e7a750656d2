/**
 * The field `accept` of an experiment's file: patterns for the causes of known findings, which do not fail a run. `*`
 * stands for any text.
 */
import type { YamlField } from '../fields.ts';

export function readAcceptedCauses(field: YamlField): string[] {
  return field.items().map((item) => {
    const pattern = item.text('');
    if (!/\w/.test(pattern)) item.fail(`is ${item.told}; it must be the text that a finding prints after 'cause:'`);
    return pattern;
  });
}
