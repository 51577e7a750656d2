/** The variables of nginx that annotations may use, such as `$host` in `auth-url`, in a snippet or in `upstream-hash-by`. Pure. */
import { KontikiError } from '#src/base/errors.ts';
import type { HttpHeaderField } from './head.ts';

/** What the variables of one request are computed from. Texts have one character for each byte, as in a head. */
export interface NginxVariableSource {
  request: { method: string; target: string; host: string; authority: string; fields: readonly HttpHeaderField[] };
  origin: { address: string; port: number; isSecure: boolean };
  /** The request's id, once it is known. */
  id?: string;
}

type ReadVariable = (source: NginxVariableSource) => string;

const VARIABLE = /\$(?:\{([a-z]\w*)\}|([a-z]\w*))/gi;
/** Each variable may search all headers of a request, in a process that serves every namespace. */
const VARIABLES_MAX = 200;
/** What one annotation may yield for one request: twice the largest head. */
const EXPANDED_BYTES_MAX = 64 * 1024;

const fieldOf = ({ request }: NginxVariableSource, key: string): string =>
  request.fields.flatMap((one) => (one.key === key ? one.value : [])).join(key === 'cookie' ? '; ' : ', ');
const queryOf: ReadVariable = ({ request }) => /\?(.*)/.exec(request.target)?.[1] ?? '';
const schemeOf: ReadVariable = ({ origin }) => (origin.isSecure ? 'https' : 'http');

/** Returns the value of the first `NAME=VALUE` with this name, in any case. */
function valueIn(pairs: readonly string[], name: string): string {
  const prefix = `${name}=`;
  const found = pairs.find((pair) => pair.slice(0, prefix.length).toLowerCase() === prefix);
  return found?.slice(prefix.length) ?? '';
}

const VARIABLES = new Map<string, ReadVariable>([
  ['scheme', schemeOf],
  ['pass_access_scheme', schemeOf],
  ['host', ({ request }) => request.host],
  ['http_host', ({ request }) => request.authority],
  ['best_http_host', ({ request }) => request.authority],
  ['server_port', ({ origin }) => String(origin.port)],
  ['request_method', ({ request }) => request.method],
  ['request_uri', ({ request }) => request.target],
  ['escaped_request_uri', ({ request }) => encodeURIComponent(request.target)],
  ['uri', ({ request }) => request.target.split('?')[0] ?? '/'],
  ['is_args', (source) => (queryOf(source) === '' ? '' : '?')],
  ['args', queryOf],
  ['query_string', queryOf],
  ['remote_addr', ({ origin }) => origin.address],
  // Its only use is as a key to hash, for which the text serves as well.
  ['binary_remote_addr', ({ origin }) => origin.address],
  [
    'proxy_add_x_forwarded_for',
    (source) => [fieldOf(source, 'x-forwarded-for'), source.origin.address].filter(Boolean).join(', '),
  ],
  [
    'remote_user',
    (source) => {
      const [, login = ''] = /^basic (.+)/i.exec(fieldOf(source, 'authorization')) ?? [];
      // A line break would end the header that the name stands in.
      return (Buffer.from(login, 'base64').toString('latin1').split(':')[0] ?? '').replaceAll(/[^ -~\x80-\xff]/g, ' ');
    },
  ],
  ['req_id', ({ id = '' }) => id],
  ['request_id', ({ id = '' }) => id],
]);

function readerOf(variable: string): ReadVariable | undefined {
  const name = variable.toLowerCase();
  const known = VARIABLES.get(name);
  if (known !== undefined) return known;
  const [, kind, rest = ''] = /^(http|cookie|arg)_(.+)/.exec(name) ?? [];
  if (kind === 'http') return (source) => fieldOf(source, rest.replaceAll('_', '-'));
  if (kind === 'cookie') return (source) => valueIn(fieldOf(source, 'cookie').split(/; */), rest);
  return kind === 'arg' ? (source) => valueIn(queryOf(source).split('&'), rest) : undefined;
}

/** Replaces the variables whose values are the same for all requests, such as `$namespace`. */
export const expandConstantVariables = (text: string, values: ReadonlyMap<string, string>): string =>
  text.replaceAll(VARIABLE, (whole, braced?: string, bare?: string) => values.get(braced ?? bare ?? '') ?? whole);

export const unknownNginxVariablesIn = (text: string): string[] =>
  [...text.matchAll(VARIABLE)].flatMap(([whole, braced, bare]) => (readerOf(braced ?? bare ?? '') ? [] : whole));

/** Returns why a text has too many variables or references to groups, if it has. */
export const excessOfVariablesIn = (text: string): string | undefined =>
  text.split('$', VARIABLES_MAX + 2).length > VARIABLES_MAX + 1
    ? `it has more than ${VARIABLES_MAX} variables`
    : undefined;

/** @throws INGRESS_EXPANSION_TOO_LARGE */
export function checkExpandedBytes(bytes: number): void {
  if (bytes <= EXPANDED_BYTES_MAX) return;
  const message = `the variables of an annotation yield more than ${EXPANDED_BYTES_MAX / 1024} KiB`;
  throw new KontikiError('INGRESS_EXPANSION_TOO_LARGE', message, 'never');
}

/** Replaces the known variables in a text, and leaves others as they are. @throws INGRESS_EXPANSION_TOO_LARGE */
export function expandNginxVariables(text: string, source: NginxVariableSource): string {
  let bytes = 0;
  return text.replaceAll(VARIABLE, (whole, braced?: string, bare?: string) => {
    const value = readerOf(braced ?? bare ?? '')?.(source) ?? whole;
    checkExpandedBytes((bytes += value.length));
    return value;
  });
}
