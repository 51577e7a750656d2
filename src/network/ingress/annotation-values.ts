/** Readers for single annotation values. Each returns undefined when the value is not valid. */
import { parseCidr } from '#src/api/cidr.ts';
import type { Secret } from '#src/api/objects/namespace.ts';
import type { RouteProxySettings } from './route.ts';

const UNITS: Readonly<Record<string, number>> = { '': 1, k: 1024, m: 1024 ** 2, g: 1024 ** 3 };
const REDIRECTS = [301, 302, 303, 307, 308];

/** Parses a boolean in Go's spellings, which ingress-nginx accepts. */
export function parseAnnotationBool(value: string | undefined): boolean | undefined {
  if (/^(?:1|t|true)$/i.test(value ?? '')) return true;
  return /^(?:0|f|false)$/i.test(value ?? '') ? false : undefined;
}

export const isAnnotationTrue = (value: string | undefined): boolean => parseAnnotationBool(value) === true;

/** Returns the text if it is a valid header value. */
export const validHeaderValue = (text: string | undefined): string | undefined =>
  /^[!-~][ -~]*$/.test(text ?? '') ? text : undefined;
export const validHeaderToken = (text: string | undefined): string | undefined =>
  /^[\w.-]+$/.test(text ?? '') ? text : undefined;

export interface IngressAnnotationContext {
  get: (name: string) => string | undefined;
  secret: (name: string) => Secret | undefined;
  /** Reports an invalid annotation. The path is served without it. */
  ignore: (name: string, why: string) => undefined;
  /** Reports an invalid annotation. The path rejects all requests. */
  close: (name: string, why: string) => undefined;
}

export const parseAnnotationNumber = (value: string | undefined): number | undefined =>
  /^\d{1,9}$/.test(value ?? '') ? Number(value) : undefined;

/** Reads a size such as `8m`, `1G` or `4096`. */
export function parseAnnotationBytes(value: string): number | undefined {
  const [, digits, unit = ''] = /^(\d{1,12})([kmg]?)$/i.exec(value) ?? [];
  return digits === undefined ? undefined : Number(digits) * (UNITS[unit.toLowerCase()] ?? 1);
}

export const splitAnnotationList = (value: string | undefined): string[] =>
  (value ?? '')
    .split(',')
    .map((word) => word.trim())
    .filter((word) => /^[!-~]+$/.test(word));

/** Reads a list of address ranges; a single address counts as a range. */
export function parseAddressRangeList(value: string): string[] | undefined {
  const all = value
    .split(',')
    .map((one) => one.trim())
    .filter((one) => one !== '')
    .map((one) => (one.includes('/') ? one : `${one}/${one.includes(':') ? 128 : 32}`));
  return all.every((one) => parseCidr(one) !== undefined) ? all : undefined;
}

export function redirectProxySettingsOf(location: string, status: number): RouteProxySettings | undefined {
  if (!/^(?:https?:\/\/|\/)[!-~]*$/.test(location)) return undefined;
  return { redirect: { location, status: REDIRECTS.includes(status) ? status : 302 } };
}

/**
 * The supported password hashes: `$2y$…` (bcrypt), `$apr1$…` and `$1$…` (MD5), `{SHA}…`, `{SSHA}…`, and `{PLAIN}…`.
 * Each increase of the bcrypt cost doubles the time of a check, and all Ingresses of a node share the time for checks,
 * so costs above 14 are rejected.
 */
const HASH =
  /^(?:\$2[aby]\$(?:0[4-9]|1[0-4])\$[./A-Za-z0-9]{53}|\$(?:apr)?1\$[^$]{0,8}\$[./A-Za-z0-9]{22}|\{SHA\}[+/A-Za-z0-9]{27}=|\{SSHA\}[+/A-Za-z0-9]{28,}={0,2}|\{PLAIN\}.+)$/;

export interface BasicAuthUsers {
  hashes: Record<string, string>;
  /** Users who cannot log in, since their hash type is not supported. */
  refused: string[];
}

/** Parses the users of a basic-auth Secret. Returns undefined if it names no user. */
export function parseBasicAuthUsers({ data = {} }: Secret, isMap: boolean): BasicAuthUsers | undefined {
  const text = (value: string): string => Buffer.from(value, 'base64').toString().trim();
  const pairs = isMap
    ? Object.entries(data).map(([user, hash]) => [user, text(hash)])
    : text(data['auth'] ?? '')
        .split(/\r?\n/)
        .filter((line) => line.trim() !== '' && !line.startsWith('#'))
        // A comment may follow after a second colon.
        .map((line) => line.split(':').map((part) => part.trim()));
  const named = pairs.flatMap(([user = '', hash = '']) => (user === '' ? [] : [{ user, hash }]));
  const [known = [], refused = []] = [true, false].map((is) => named.filter(({ hash }) => HASH.test(hash) === is));
  if (named.length === 0) return undefined;
  return {
    hashes: Object.fromEntries(known.map(({ user, hash }) => [user, hash])),
    refused: refused.map(({ user }) => user),
  };
}
