/** The field `accept`: the causes of findings that a file knows of, in which `*` stands for any text. */
import type { YamlField } from '../fields.ts';

export function readAcceptedCauses(field: YamlField): string[] {
  return field.items().map((item) => {
    const pattern = item.text('');
    if (!/\w/.test(pattern)) item.fail(`is ${item.told}; it must be the text that a finding prints after 'cause:'`);
    return pattern;
  });
}
