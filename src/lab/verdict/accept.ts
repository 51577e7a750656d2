/** The field `accept`: the causes of findings that a file knows of, in which `*` stands for any text. */
import type { YamlField } from '../fields.ts';

export function readAcceptedCauses(field: YamlField): string[] {
  return field.items().map((item) => {
    const pattern = item.text('');
    if (!/\w/.test(pattern)) item.fail(`is ${item.told}; it must be the text that a finding prints after 'cause:'`);
    return pattern;
  });
}

export const matchesCause = (accept: readonly string[], cause: string): boolean =>
  accept.some((pattern) => new RegExp(`^${wildcardSource(pattern)}$`).test(cause));

/** Returns the source of a regular expression for a text in which `*` stands for any text. */
export const wildcardSource = (text: string): string =>
  text
    .split('*')
    .map((part) => RegExp.escape(part))
    .join('.*');
