/**
 * Normalizes request paths for comparison with rules. A rule must hold for every spelling of a path, so each path is
 * interpreted in every way in which the programs behind the proxy might interpret it. A path with an invalid escape, a
 * zero byte or a `.` or `..` segment is rejected.
 */
import type { UrlPathRewrite } from './route.ts';

/** All interpretations of a path. They differ in how they treat encoded slashes, backslashes, control characters and parameters after `;`. */
type Readings = readonly string[];

const ESCAPE = /%([0-9a-fA-F]{2})?/g;
/** Matches control characters, which URL parsers drop and other programs trim. */
const CONTROL = /[^ -~\x80-\xff]/g;
const PLAIN = /^(?:\/[A-Za-z0-9_~!$&'()*+,=:@-][A-Za-z0-9_~!$&'()*+,=:@.-]*)*\/?$/;

/**
 * Returns all interpretations of a path, or undefined if it is rejected. All interpretations must lead to the same
 * route.
 */
export function urlPathInterpretations(path: string): Readings | undefined {
  // Nearly all paths are plain and have a single interpretation.
  if (PLAIN.test(path)) return [path];
  if (!path.startsWith('/')) return undefined;
  let isBroken = false;
  const decode = (text: string, slash: string): string =>
    text.replaceAll(ESCAPE, (whole, hex: string | undefined) => {
      if (hex === undefined) isBroken = true;
      const letter = String.fromCharCode(parseInt(hex ?? '0', 16));
      return letter === '/' ? slash : letter;
    });
  const decoded = decode(path, '/');
  if (isBroken || decoded.includes('\0')) return undefined;
  // A valid path has no zero byte, so here one stands for an encoded slash that does not separate segments.
  let readings = [decoded, decode(path, '\0')];
  for (const reread of REREADINGS) readings = [...new Set([...readings, ...readings.map(reread)])];
  if (readings.some((one) => one.split('/').some(isDots))) return undefined;
  return [...new Set(readings.map((one) => one.replaceAll(/\/{2,}/g, '/')))];
}

/** What some servers do to a path and others do not. */
const REREADINGS: readonly ((path: string) => string)[] = [
  (path) => path.replaceAll('\\', '/'),
  (path) => path.replaceAll(CONTROL, (letter) => (letter === '\0' ? letter : '')),
  (path) => path.replaceAll(/;[^/]*/g, ''),
  // Tomcat reads backslashes only after it has removed the parameters.
  (path) => path.replaceAll('\\', '/'),
];

const isDots = (segment: string): boolean => segment === '.' || segment === '..';

/** The path of a rule in the form in which it is compared with the paths of requests. */
export const normalizeIngressRulePath = (path: string): string => urlPathInterpretations(latin1Of(path))?.[0] ?? path;

/** Turns each UTF-8 byte into one character, which is how the proxy reads request heads. */
const latin1Of = (text: string): string => Buffer.from(text).toString('latin1');

/** Percent-encodes a decoded path for a request line, which may contain no space or line break. */
export const percentEncodePath = (text: string): string =>
  text.replaceAll(
    /[^\w.~!$&'()*+,;=:@/-]/g,
    (letter) => `%${letter.charCodeAt(0).toString(16).toUpperCase().padStart(2, '0')}`,
  );

/**
 * Encodes a path that an API user wrote. Its escapes are kept, and characters that are not valid in a path are encoded.
 */
export const percentEncodePathKeepingEscapes = (text: string): string =>
  latin1Of(text)
    .split(/(%[0-9A-Fa-f]{2})/)
    .map((part, i) => (i % 2 === 1 ? part : percentEncodePath(part)))
    .join('');

/** Returns the path of a request after a Gateway API URLRewrite or RequestRedirect. */
export function applyUrlPathRewrite(path: string, change: UrlPathRewrite): string {
  const value = percentEncodePathKeepingEscapes(change.value);
  if (change.type === 'full') return value.startsWith('/') ? value : `/${value}`;
  const from = change.from.replace(/\/+$/, '');
  const rest =
    restBehind(path, from) ??
    restBehind(urlPathInterpretations(path)?.[0] ?? '', normalizeIngressRulePath(from), percentEncodePath);
  // The route matched, but the request spells the prefix in a way that cannot be split off, so the path is left
  // unchanged.
  if (rest === undefined) return path;
  const made = value.replace(/\/+$/, '') + rest;
  return made.startsWith('/') ? made : `/${made}`;
}

function restBehind(path: string, prefix: string, write = (text: string): string => text): string | undefined {
  const rest = path.slice(prefix.length);
  return path.startsWith(prefix) && (rest === '' || rest.startsWith('/')) ? write(rest) : undefined;
}
