/**
 * The requests of acme-client go through the node's own HTTP client, with its limits. The library has one way out for all its clients,
 * and each authority may need another trust, which is kept beside the calls that belong to it.
 */
import { AsyncLocalStorage } from 'node:async_hooks';
import type { axios } from 'acme-client';
import type { Http, HttpFetchOptions } from '#src/base/ports/http.ts';
import { assert, Fault, messageOf } from '#src/base/fault.ts';

const REQUEST_TIMEOUT_MS = 30_000;
/** The longest answers are chains of certificates. */
const ANSWER_BYTES_MAX = 1024 * 1024;
const TOO_MANY = 429;
/** An authority that is broken may ask for anything. */
const WAIT_MS_MAX = 24 * 3_600_000;
const DETAIL_CHARS_MAX = 200;

type Adapter = Extract<NonNullable<typeof axios.defaults.adapter>, (...args: never[]) => unknown>;

/** Runs what asks an authority, with the trust that this one needs. */
export type Trusting = <T>(work: () => Promise<T>) => Promise<T>;

interface Way extends Pick<HttpFetchOptions, 'authorityPem' | 'systemAuthorities'> {
  http: Http;
  /** The retry delay from the last response. */
  againMs?: number | undefined;
}

const ways = new AsyncLocalStorage<Way>();

export function trusting(http: Http, authorityPem: string | undefined): Trusting {
  const way = { http, ...trustIn(authorityPem) };
  return (work) => ways.run({ ...way }, work);
}

export const trustIn = (authorityPem: string | undefined): Pick<Way, 'authorityPem' | 'systemAuthorities'> =>
  authorityPem === undefined ? { systemAuthorities: true } : { authorityPem };

/** The time until the next question, as the authority asked in its last answer to this piece of work. */
export const lastWaitMs = (): number | undefined => ways.getStore()?.againMs;

/** Reads `Retry-After` (RFC 9110 §10.2.3), a number of seconds or a time. */
export function retryAfterMs(headers: Readonly<Record<string, unknown>>): number | undefined {
  const given = headers['retry-after'];
  const text = typeof given === 'string' ? given.trim() : '';
  if (text === '') return undefined;
  const ms = /^\d+$/.test(text) ? Number(text) * 1000 : Date.parse(text) - Date.now();
  return Number.isNaN(ms) ? undefined : Math.min(Math.max(ms, 0), WAIT_MS_MAX);
}

export const adapter: Adapter = async (config) => {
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
      throw new Fault('ACME_UNREACHABLE', messageOf(error), 'later', error);
    });
  const text = new TextDecoder().decode(body);
  way.againMs = retryAfterMs(headers);
  // The library's own errors do not tell an authority that is busy from one that says no.
  if (status === TOO_MANY || status >= 500)
    throw new Fault('ACME_UNREACHABLE', `the authority answers ${status}: ${detailOf(text)}`, 'later', {
      againMs: way.againMs,
    });
  return { data: text, status, statusText: '', headers, config };
};

/** Of a problem document (RFC 7807), or the beginning of what was sent instead. */
export function detailOf(answer: string | object): string {
  const text = typeof answer === 'string' ? answer : JSON.stringify(answer);
  try {
    const { detail } = JSON.parse(text) as { detail?: unknown };
    if (typeof detail === 'string') return detail;
  } catch {
    // It is no JSON.
  }
  return text.slice(0, DETAIL_CHARS_MAX) || 'no reason is given';
}
