/**
 * Snippet annotations are nginx configuration, which this proxy does not run, except for header-snippets.ts. Snippets that reject requests protect
 * paths, though, so the proxy blocks those paths; and a header that a snippet would set is dropped from requests. Pure.
 */
import { tryCompileRegexp } from '#src/base/re2.ts';
import {
  parseHeaderSnippet,
  requestHeadersNamedIn,
  SNIPPET_ITEMS_MAX,
  withoutHeaderDirectives,
} from './header-snippets.ts';
import { escapeRegex } from './refusals/unreadable-path.ts';
import type { RouteProxySettings } from './route.ts';

/**
 * Matches directives that reject requests or require a login, or that may change any header of a request. `allow` alone
 * rejects nobody, and `auth_request_set` only copies a header.
 */
const REFUSING =
  /(?:^|[\s;{}])(?:deny|return\s+[45]\d\d|internal|auth_(?!request_set\b|\w+\s+off\b)\w+|ssl_verify_client(?!\s+off\b)|(?:access|(?:server_)?rewrite)_by_lua\w*|proxy_pass_request_headers\s+off|modsecurity\w*)(?=[\s;{]|$)/;
/** Matches a comment, or captures a quoted string on one line, in which `#` starts no comment. */
const STRING_OR_COMMENT = /("(?:\\.|[^"\\\n])*"?|'(?:\\.|[^'\\\n])*'?)|(?<!\S)#.*/g;
/** Matches a `location` block without nested blocks. */
const LOCATION = /(?<![^\s;{}])location\s+(?:(=|~\*|~|\^~)\s*)?("[^"]*"|'[^']*'|[^\s{}]+)\s*\{([^{}]*)\}/g;

export type SnippetProtection = Pick<RouteProxySettings, 'closed' | 'closedPaths' | 'droppedHeaders'>;

/** Returns what the proxy must refuse or drop, so that a client gains nothing where a snippet is not applied. */
export function protectionOfSnippet(annotation: string, snippet: string): SnippetProtection {
  const edits = parseHeaderSnippet(snippet, { isOfServer: annotation === 'server-snippet' });
  const droppedHeaders =
    typeof edits === 'string'
      ? requestHeadersNamedIn(snippet)
      : edits.flatMap(({ of, name }) => (of === 'request' ? name.toLowerCase() : []));
  if (droppedHeaders === undefined) return { closed: annotation };
  return { ...pathsBlockedBySnippet(annotation, snippet), ...(droppedHeaders.length === 0 ? {} : { droppedHeaders }) };
}

/**
 * Returns what a snippet blocks. If the snippet protects only individual locations, `closedPaths` has their path
 * patterns. Otherwise the whole route is blocked, and `closed` has the annotation's name.
 */
export function pathsBlockedBySnippet(
  annotation: string,
  snippet: string,
): Pick<RouteProxySettings, 'closed' | 'closedPaths'> {
  // A header's value may be a word such as `deny`.
  const code = withoutHeaderDirectives(snippet).replaceAll(STRING_OR_COMMENT, '$1');
  const closedPaths: string[] = [];
  const rest = code.replaceAll(LOCATION, (whole, sign: string | undefined, place: string, body: string) => {
    if (!REFUSING.test(body)) return '';
    const pattern = patternOf(sign, place.replaceAll(/^["']|["']$/g, ''));
    if (closedPaths.length >= SNIPPET_ITEMS_MAX || tryCompileRegexp(pattern) === undefined) return whole;
    closedPaths.push(pattern);
    return '';
  });
  if (REFUSING.test(rest)) return { closed: annotation };
  return closedPaths.length === 0 ? {} : { closedPaths };
}

/**
 * Converts an nginx location to a pattern. Patterns match from the start of a path, and ignore case unless they specify
 * otherwise.
 */
function patternOf(sign: string | undefined, place: string): string {
  if (sign === '~') return `(?-i:.*(?:${place}))`;
  if (sign === '~*') return `.*(?:${place})`;
  // In nginx the location `/admin` covers `/administrator`, too.
  const plain = escapeRegex(place);
  return sign === '=' ? `${plain}$` : plain;
}
