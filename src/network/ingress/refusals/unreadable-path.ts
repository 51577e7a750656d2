/**
 * What stands in for a rule whose path is no regular expression of RE2. If the rule were dropped, its requests would go
 * to a shorter path or a wider host, which may have none of its protections. Pure.
 */
import type { IngressRoute, PathMatch } from '../route.ts';

export const escapeRegex = (text: string): string => text.replaceAll(/[\\^$.*+?()[\]{}|]/g, String.raw`\$&`);

/**
 * Returns a path that covers all that the pattern might have matched. That may be far more, so the closed rule leaves
 * to other namespaces the paths of theirs that are at least as long.
 */
export function coverOfUnreadablePath(pattern: string): {
  path: PathMatch;
  yields: NonNullable<IngressRoute['yields']>;
} {
  const prefix = literalPrefixOf(pattern);
  return {
    path: { type: 'regex', value: escapeRegex(prefix) },
    yields: { toOthersFrom: prefix.replace(/\/+$/, '').length },
  };
}

function literalPrefixOf(pattern: string): string {
  if (hasOuterAlternative(pattern)) return '/';
  const [, plain = '', next = ''] = /^\^?((?:[\w/~-]|\\[./-])*)(.?)/.exec(pattern) ?? [];
  const prefix = plain.replaceAll('\\', '');
  // The last letter is optional before a quantifier.
  return (/[?*{]/.test(next) ? prefix.slice(0, -1) : prefix) || '/';
}

/** Whether a `|` may stand outside of all groups. In a pattern whose brackets do not pair up, any may. */
function hasOuterAlternative(pattern: string): boolean {
  let depth = 0;
  for (const [token] of pattern.matchAll(/\\.|\[(?:\\.|[^\]\\[])*\]|[()|]/g)) {
    if (token === '|' && depth <= 0) return true;
    depth += token === '(' ? 1 : token === ')' ? -1 : 0;
  }
  return depth !== 0 && pattern.includes('|');
}
