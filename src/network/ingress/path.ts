/**
 * Normalizes paths for the comparison with rules. A rule must hold for every spelling of a path, so each path is read in every way in which
 * the programs behind the proxy may read it. A path with a broken escape, a forbidden character or a `.` or `..` segment is refused.
 */
import type { PathChange } from './route.ts';

/** All ways in which a path may be read: they differ in encoded slashes, and in parameters after `;`. */
type Readings = readonly string[];

const ESCAPE = /%([0-9a-fA-F]{2})?/g;
/** Matches control characters, and the backslash, which some servers read as a slash. */
const FORBIDDEN = /[^ -[\]-~\x80-\xff]/;
const PLAIN = /^(?:\/[A-Za-z0-9_~!$&'()*+,=:@-][A-Za-z0-9_~!$&'()*+,=:@.-]*)*\/?$/;

/** Returns undefined if the path is refused. All readings must lead to the same route. */
export function readPath(path: string): Readings | undefined {
  // Nearly all paths are plain, and have one reading.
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
  if (isBroken || FORBIDDEN.test(decoded) || decoded.split('/').some(isDots)) return undefined;
  const all = new Set<string>();
  // A valid path has no line break, so here a line break stands for an encoded slash that does not separate segments.
  for (const one of [decoded, decode(path, '\n')])
    for (const reading of [one, one.replaceAll(/;[^/]*/g, '')]) all.add(reading.replaceAll(/\/{2,}/g, '/'));
  return [...all];
}

/** Whether a segment is `.` or `..`. Servers written in Java also read `..;a=b` as `..`. */
const isDots = (segment: string): boolean => /^\.\.?(?:;.*)?$/.test(segment);

/** The path of a rule in the form in which it is compared with the paths of requests. */
export const pathOfRule = (path: string): string => readPath(latin1Of(path))?.[0] ?? path;

/** Turns each byte of UTF-8 into one character, as the proxy reads heads. */
const latin1Of = (text: string): string => Buffer.from(text).toString('latin1');

/** Encodes a decoded path for a request, where it may hold no space or line break. */
export const encodedPath = (text: string): string =>
  text.replaceAll(
    /[^\w.~!$&'()*+,;=:@/-]/g,
    (letter) => `%${letter.charCodeAt(0).toString(16).toUpperCase().padStart(2, '0')}`,
  );

/** Encodes a path that a user of the API wrote: its escapes stay, and characters that are not valid in a path are encoded. */
export const writtenPath = (text: string): string =>
  latin1Of(text)
    .split(/(%[0-9A-Fa-f]{2})/)
    .map((part, i) => (i % 2 === 1 ? part : encodedPath(part)))
    .join('');

/** The path of a request after a URLRewrite or RequestRedirect of Gateway API. */
export function changedPath(path: string, change: PathChange): string {
  const value = writtenPath(change.value);
  if (change.type === 'full') return value.startsWith('/') ? value : `/${value}`;
  const from = change.from.replace(/\/+$/, '');
  const rest = restBehind(path, from) ?? restBehind(readPath(path)?.[0] ?? '', pathOfRule(from), encodedPath);
  // The route matched by this prefix, so this path spells the prefix in another way and cannot be cut.
  if (rest === undefined) return path;
  const made = value.replace(/\/+$/, '') + rest;
  return made.startsWith('/') ? made : `/${made}`;
}

function restBehind(path: string, prefix: string, write = (text: string): string => text): string | undefined {
  const rest = path.slice(prefix.length);
  return path.startsWith(prefix) && (rest === '' || rest.startsWith('/')) ? write(rest) : undefined;
}
