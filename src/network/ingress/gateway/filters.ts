/** Translates a rule's filters and timeouts into the handling of a request. Pure. */
import {
  buildRouteRetryPolicy,
  type CorsSettings,
  type HeaderChange,
  type RouteBackend,
  type RouteProxySettings,
  type UrlPathRewrite,
} from '../route.ts';
import { percentEncodePathKeepingEscapes } from '../path.ts';
import type { BackendReference, HeaderModifier, PathModifier, RouteFilter, RouteRule } from './objects.ts';
import { sumDurationMs } from '#src/base/durations.ts';

interface Filtering {
  /** The path of a prefix match, without its trailing slash. */
  prefix: string;
  /** Returns the pool of a Service that a filter names; '' if the reference cannot be used. */
  poolOf: (reference: BackendReference) => string;
}

/** The field that holds the settings of each type of filter. Any other type is unknown, and may be a login. */
const FILTER_FIELDS: ReadonlyMap<string, keyof RouteFilter> = new Map([
  ['RequestHeaderModifier', 'requestHeaderModifier'],
  ['ResponseHeaderModifier', 'responseHeaderModifier'],
  ['RequestRedirect', 'requestRedirect'],
  ['URLRewrite', 'urlRewrite'],
  ['RequestMirror', 'requestMirror'],
  ['CORS', 'cors'],
  ['ExtensionRef', 'extensionRef'],
  ['ExternalAuth', 'externalAuth'],
]);

/** Describes the first filter of a rule that cannot be read. Gateway API demands `Accepted=False` for its whole route. */
export function unknownRouteFilter({ filters = [], backendRefs = [] }: RouteRule<unknown>): string | undefined {
  for (const filter of [...filters, ...backendRefs.flatMap((backend) => backend.filters ?? [])]) {
    const field = FILTER_FIELDS.get(filter.type);
    if (field === undefined) return `filters of type ${filter.type} are not supported`;
    if (filter[field] === undefined) return `the filter of type ${filter.type} has no field ${field}`;
  }
  return undefined;
}

/**
 * Describes what a rule uses that is not supported; undefined if everything is. Such a rule is never served partially:
 * it responds with 500.
 */
export function unsupportedRouteRuleFeature({
  filters = [],
  backendRefs = [],
}: RouteRule<unknown>): string | undefined {
  const extension = filters.find(({ type }) => type === 'ExtensionRef')?.extensionRef;
  if (extension !== undefined) return `there are no filters of kind ${extension.kind} here (${extension.name})`;
  const [login, second] = filters.flatMap(({ externalAuth }) => externalAuth ?? []);
  if (second !== undefined) return 'a rule can have only one ExternalAuth filter';
  if (login !== undefined && login.protocol !== 'HTTP')
    return `ExternalAuth has the protocol ${login.protocol}; only HTTP is supported`;
  if (login !== undefined && typeof login.backendRef?.name !== 'string') return 'ExternalAuth has no backendRef';
  if ((login?.forwardBody?.maxSize ?? 0) > 0) return 'ExternalAuth sends no bodies: forwardBody.maxSize must be 0';
  const inner = backendRefs
    .flatMap((backend) => backend.filters ?? [])
    .find(({ type }) => type !== 'RequestHeaderModifier' && type !== 'ResponseHeaderModifier');
  return inner && `a backendRef cannot have a filter of type ${inner.type}: give it to the rule`;
}

export function proxySettingsFromRouteRule(rule: RouteRule<unknown>, filtering: Filtering): RouteProxySettings {
  const { retry } = rule;
  const handling: RouteProxySettings = {
    bodyBytesMax: 0,
    ...timeoutsOf(rule),
    ...(retry === undefined ? {} : { retry: buildRouteRetryPolicy(retry, sumDurationMs(retry.backoff ?? '')) }),
  };
  for (const filter of rule.filters ?? []) Object.assign(handling, effectOf(filter, handling, filtering));
  return handling;
}

export function backendHeaderChanges({
  filters = [],
}: BackendReference): Pick<RouteBackend, 'requestHeaders' | 'responseHeaders'> {
  const request = filters.find(({ requestHeaderModifier }) => requestHeaderModifier)?.requestHeaderModifier;
  const response = filters.find(({ responseHeaderModifier }) => responseHeaderModifier)?.responseHeaderModifier;
  return {
    ...(request === undefined ? {} : { requestHeaders: changeOf(request) }),
    ...(response === undefined ? {} : { responseHeaders: changeOf(response) }),
  };
}

function effectOf(
  filter: RouteFilter,
  handling: RouteProxySettings,
  { prefix, poolOf }: Filtering,
): RouteProxySettings {
  const { requestHeaderModifier, responseHeaderModifier, requestRedirect, urlRewrite, requestMirror, cors } = filter;
  if (requestHeaderModifier) return { requestHeaders: changeOf(requestHeaderModifier) };
  if (responseHeaderModifier) return { responseHeaders: changeOf(responseHeaderModifier) };
  if (requestRedirect) {
    const { scheme, hostname, port, path, statusCode = 302 } = requestRedirect;
    const to = {
      ...(scheme === undefined ? {} : { scheme }),
      ...(hostname === undefined ? {} : { host: hostname }),
      ...(port === undefined ? {} : { port }),
      ...(path === undefined ? {} : { path: pathChangeOf(path, prefix) }),
    };
    return { redirectTo: { ...to, status: statusCode } };
  }
  if (urlRewrite) {
    const { hostname, path } = urlRewrite;
    return {
      ...(hostname === undefined ? {} : { upstreamHost: hostname }),
      ...(path === undefined ? {} : { pathChange: pathChangeOf(path, prefix) }),
    };
  }
  if (requestMirror) {
    const pool = poolOf(requestMirror.backendRef);
    const { percent = 100, fraction } = requestMirror;
    const share = fraction === undefined ? percent : (100 * fraction.numerator) / (fraction.denominator ?? 100);
    return pool === '' ? {} : { mirrors: [...(handling.mirrors ?? []), { pool, percent: share }] };
  }
  if (filter.externalAuth) return loginOf(filter.externalAuth, poolOf);
  return cors ? { cors: corsOf(cors) } : {};
}

function loginOf(
  { backendRef, http }: NonNullable<RouteFilter['externalAuth']>,
  poolOf: Filtering['poolOf'],
): RouteProxySettings {
  const { path = '', allowedHeaders = [], allowedResponseHeaders = [] } = http ?? {};
  const pathPrefix = percentEncodePathKeepingEscapes(path.replace(/^\/*/, '/')).replace(/\/+$/, '');
  const inLowerCase = (names: readonly string[]): string[] => names.map((name) => name.toLowerCase());
  const external = {
    url: `http://${backendRef.name}:${backendRef.port}${pathPrefix}`,
    pool: poolOf(backendRef),
    method: 'GET',
    responseHeaders: inLowerCase(allowedResponseHeaders),
    filter: { pathPrefix, requestHeaders: ['authorization', ...inLowerCase(allowedHeaders)] },
  };
  return { external };
}

function changeOf({ set, add, remove }: HeaderModifier): HeaderChange {
  return {
    ...(set === undefined ? {} : { set }),
    ...(add === undefined ? {} : { add }),
    ...(remove === undefined ? {} : { remove }),
  };
}

function pathChangeOf(
  { type, replaceFullPath = '/', replacePrefixMatch = '/' }: PathModifier,
  from: string,
): UrlPathRewrite {
  return type === 'ReplaceFullPath'
    ? { type: 'full', value: replaceFullPath }
    : { type: 'prefix', from, value: replacePrefixMatch };
}

function corsOf(cors: NonNullable<RouteFilter['cors']>): CorsSettings {
  const { allowOrigins = [], allowMethods = [], allowHeaders = [], exposeHeaders = [] } = cors;
  return {
    origins: allowOrigins,
    methods: allowMethods.join(', '),
    headers: allowHeaders.join(', '),
    ...(exposeHeaders.length === 0 ? {} : { exposed: exposeHeaders.join(', ') }),
    hasCredentials: cors.allowCredentials === true,
    maxAgeSeconds: cors.maxAge ?? 5,
  };
}

/** The timeout used when `0s` disables a limit. It is the longest time that a timer can wait. */
const UNLIMITED_MS = 2 ** 31 - 1;
/** The proxy's default limit on how long a Pod may send nothing. */
const PAUSE_MS_DEFAULT = 60_000;

function timeoutsOf({ timeouts }: RouteRule<unknown>): RouteProxySettings {
  const { request, backendRequest } = timeouts ?? {};
  const [requestMs, tryMs] = [request, backendRequest].map((text) =>
    text === undefined ? undefined : Math.min(sumDurationMs(text), UNLIMITED_MS),
  );
  const longestMs = Math.max(requestMs ?? 0, tryMs ?? 0) || UNLIMITED_MS;
  const isAsked = requestMs !== undefined || tryMs !== undefined;
  return {
    ...(requestMs === undefined || requestMs === 0 ? {} : { requestTimeoutMs: requestMs }),
    ...(tryMs === undefined || tryMs === 0 ? {} : { tryTimeoutMs: tryMs }),
    // Raise the read timeout, so that a Pod may send nothing for as long as the rule's timeouts allow.
    ...(isAsked && longestMs > PAUSE_MS_DEFAULT ? { readTimeoutMs: longestMs } : {}),
  };
}
