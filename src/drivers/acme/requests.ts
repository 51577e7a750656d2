/**
 * Routes the requests of acme-client through the node's own HTTP client and its limits. The library has one global HTTP
 * adapter, but each authority may need different trusted roots, so those are kept in async-local storage for each call.
 */
import { AsyncLocalStorage } from 'node:async_hooks';
import type { axios } from 'acme-client';
import type { Http, HttpFetchOptions } from '#src/base/ports/http.ts';
import { assert, errorMessageOf, KontikiError } from '#src/base/errors.ts';

const REQUEST_TIMEOUT_MS = 30_000;
/** The response size limit. The largest responses are certificate chains. */
const ANSWER_BYTES_MAX = 1024 * 1024;
const TOO_MANY = 429;
/** The cap on `Retry-After`, because a broken authority may ask for any delay. */
const WAIT_MS_MAX = 24 * 3_600_000;
const DETAIL_CHARS_MAX = 200;

type Adapter = Extract<NonNullable<typeof axios.defaults.adapter>, (...args: never[]) => unknown>;

/** Runs work that calls an ACME authority, with the trusted roots that this authority needs. */
export type AcmeTrustScope = <T>(work: () => Promise<T>) => Promise<T>;

interface RequestContext extends Pick<HttpFetchOptions, 'authorityPem' | 'systemAuthorities'> {
  http: Http;
  /** The retry delay from the last response. */
  againMs?: number | undefined;
}

const ways = new AsyncLocalStorage<RequestContext>();

export function createAcmeTrustScope(http: Http, authorityPem: string | undefined): AcmeTrustScope {
  const way = { http, ...acmeTrustOptions(authorityPem) };
  return (work) => ways.run({ ...way }, work);
}

export const acmeTrustOptions = (
  authorityPem: string | undefined,
): Pick<RequestContext, 'authorityPem' | 'systemAuthorities'> =>
  authorityPem === undefined ? { systemAuthorities: true } : { authorityPem };

/** The retry delay that the authority requested in its last response within the current async context. */
export const lastAcmeRetryAfterMs = (): number | undefined => ways.getStore()?.againMs;

/** Reads `Retry-After` (RFC 9110 §10.2.3), a number of seconds or a time. */
export function retryAfterMs(headers: Readonly<Record<string, unknown>>): number | undefined {
  const given = headers['retry-after'];
  const text = typeof given === 'string' ? given.trim() : '';
  if (text === '') return undefined;
  const ms = /^\d+$/.test(text) ? Number(text) * 1000 : Date.parse(text) - Date.now();
  return Number.isNaN(ms) ? undefined : Math.min(Math.max(ms, 0), WAIT_MS_MAX);
}

export const acmeHttpAdapter: Adapter = async (config) => {
  const { url = '', method = 'get', data } = config as { url?: string; method?: string; data?: string };
  const way = ways.getStore();
  assert(way !== undefined, `${url} is asked outside of trusting()`);
  const { http, ...trust } = way;
  const { status, headers, body } = await http
    .fetch({
      url,
      method: method.toUpperCase(),
      timeoutMs: REQUEST_TIMEOUT_MS,
      bodyBytesMax: ANSWER_BYTES_MAX,
      ...trust,
      headers: config.headers.toJSON() as Record<string, string>,
      ...(data === undefined ? {} : { body: new TextEncoder().encode(data) }),
    })
    .catch((error: unknown) => {
      throw new KontikiError('ACME_UNREACHABLE', errorMessageOf(error), 'later', error);
    });
  const text = new TextDecoder().decode(body);
  way.againMs = retryAfterMs(headers);
  // The library's own errors do not distinguish a busy authority from one that rejects the request.
  if (status === TOO_MANY || status >= 500)
    throw new KontikiError('ACME_UNREACHABLE', `the authority answers ${status}: ${acmeProblemDetail(text)}`, 'later', {
      againMs: way.againMs,
    });
  return { data: text, status, statusText: '', headers, config };
};

/** Returns the `detail` of a problem document (RFC 7807), or the beginning of any other response body. */
export function acmeProblemDetail(answer: string | object): string {
  const text = typeof answer === 'string' ? answer : JSON.stringify(answer);
  try {
    const { detail } = JSON.parse(text) as { detail?: unknown };
    if (typeof detail === 'string') return detail;
  } catch {
    // The body is not JSON.
  }
  return text.slice(0, DETAIL_CHARS_MAX) || 'no reason is given';
}
