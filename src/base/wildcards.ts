/** Patterns in which `*` stands for any text. */

export const matchesAnyWildcard = (patterns: readonly string[], text: string): boolean =>
  patterns.some((pattern) => new RegExp(`^${wildcardSource(pattern)}$`).test(text));

/** Returns the source of a regular expression for a pattern. */
export const wildcardSource = (text: string): string =>
  text
    .split('*')
    .map((part) => RegExp.escape(part))
    .join('.*');
