/**
 * Parses the path of an API request. The grammar is small and fixed, so that no library is needed. Pure: later code checks
 * whether the resource exists.
 */
import { badRequest } from '#src/server/registry/refusals.ts';

export interface ResourceRoute {
  type: 'resource';
  group: string;
  version: string;
  resource: string;
  namespace: string | undefined;
  name: string | undefined;
  subresource: string | undefined;
  /**
   * The path after the subresource. For `proxy` it starts with its slash and stays percent-encoded, since it belongs to
   * another server.
   */
  rest: string;
  /** Whether the path is `/api/v1/watch/…`, the old form of ?watch=true. */
  legacyWatch: boolean;
}

export type ParsedApiPath = ResourceRoute | { type: 'path'; path: string };

/**
 * The longest URL that is parsed, equal to the limit for all headers: the query may hold long selectors, or the command of an
 * exec.
 */
export const URL_CHARACTERS_MAX = 1024 * 1024;

export interface ApiRequestTarget {
  route: ParsedApiPath;
  query: URLSearchParams;
}

/** An empty query shared by all requests without one. No code modifies a request's query. */
const NO_QUERY = new URLSearchParams();

/**
 * Parses a request URL. @throws ApiError 400 for invalid percent-encoding, control characters and segments like `..`.
 */
export function parseRequestTarget(url: string): ApiRequestTarget {
  if (url.length > URL_CHARACTERS_MAX)
    throw badRequest(`the URL has ${url.length} characters; at most ${URL_CHARACTERS_MAX}`);
  const question = url.indexOf('?');
  const path = question === -1 ? url : url.slice(0, question);
  const query = question === -1 ? NO_QUERY : new URLSearchParams(url.slice(question + 1));
  return { route: parsePath(path), query };
}

/** Matches names that need no decoding, as nearly all do. */
const PLAIN = /^[\w-]+(?:\.[\w-]+)*$/;

function decodeSegment(segment: string): string {
  if (PLAIN.test(segment)) return segment;
  let decoded: string;
  try {
    decoded = decodeURIComponent(segment);
  } catch {
    throw badRequest(`invalid URL escape in path segment ${JSON.stringify(segment)}`);
  }
  // A name must be a single path segment (Kubernetes' path-segment-name validation). Names such as `..` could lead to
  // another path.
  const tricks = decoded === '.' || decoded === '..' || decoded.includes('/');
  if (tricks || /[\u0000-\u001f\u007f]/.test(decoded)) {
    throw badRequest(`path segment ${JSON.stringify(decoded)} is not allowed`);
  }
  return decoded;
}

function parsePath(path: string): ParsedApiPath {
  if (!path.startsWith('/')) throw badRequest(`the path ${JSON.stringify(path)} does not begin with "/"`);
  const isApi = path.startsWith('/api/') || path.startsWith('/apis/');
  if (!isApi) return { type: 'path', path };
  const whole = path.split('/').slice(1);
  const proxied = proxyIndex(whole);
  if (proxied !== undefined) return proxyRoute(whole, proxied);
  const raw = whole;
  if (raw.at(-1) === '') raw.pop();
  const segments = raw.map(decodeSegment);
  if (segments.includes('')) return { type: 'path', path };
  const core = segments[0] === 'api';
  const group = core ? '' : (segments[1] ?? '');
  const version = core ? segments[1] : segments[2];
  const rest = segments.slice(core ? 2 : 3);
  if (version === undefined || rest.length === 0) return { type: 'path', path: `/${segments.join('/')}` };
  const legacyWatch = rest[0] === 'watch' && rest.length > 1;
  return resourceRoute(group, version, legacyWatch ? rest.slice(1) : rest, legacyWatch);
}

/** Returns the index of the segment `proxy`, if it is the subresource of a named object. */
function proxyIndex(raw: string[]): number | undefined {
  const first = raw[0] === 'api' ? 2 : 3;
  const at = raw[first] === 'namespaces' && raw[first + 2] !== 'proxy' ? first + 4 : first + 2;
  return raw[at] === 'proxy' && raw.slice(0, at).every((segment) => segment !== '') ? at : undefined;
}

function proxyRoute(raw: string[], at: number): ParsedApiPath {
  const core = raw[0] === 'api';
  const segments = raw.slice(0, at + 1).map(decodeSegment);
  const [group = '', version = ''] = core ? ['', segments[1]] : segments.slice(1, 3);
  const rest = raw.slice(at + 1);
  const route = resourceRoute(group, version, segments.slice(core ? 2 : 3), false);
  return { ...route, rest: rest.length === 0 ? '' : `/${rest.join('/')}` };
}

function resourceRoute(group: string, version: string, parts: string[], legacyWatch: boolean): ResourceRoute {
  const base = { type: 'resource' as const, group, version, legacyWatch };
  // /namespaces/NAME and its subresources mean the Namespace; longer paths mean objects in it.
  const inNamespace =
    parts[0] === 'namespaces' &&
    parts.length > 2 &&
    !(parts.length === 3 && ['status', 'finalize'].includes(parts[2] ?? ''));
  const namespace = inNamespace ? parts[1] : undefined;
  const [resource = '', name, subresource, ...rest] = inNamespace ? parts.slice(2) : parts;
  return { ...base, resource, namespace, name, subresource, rest: rest.join('/') };
}
