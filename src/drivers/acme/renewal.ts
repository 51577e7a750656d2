/**
 * ACME Renewal Information (RFC 9773): when the authority wants a certificate to be renewed. It may plan to revoke the
 * certificate early, or want to spread its load.
 */
import { BoundedCache, MIB } from '#src/base/bounded-cache.ts';
import { DER_SEQUENCE_TAG, matchesOidHex, parseDerElements } from '#src/base/der.ts';
import type { AcmeRenewal } from '#src/base/ports/acme.ts';
import type { Http, HttpFetchOptions } from '#src/base/ports/http.ts';
import { retryAfterMs } from './requests.ts';

const TIMEOUT_MS = 30_000;
const ANSWER_BYTES_MAX = 65_536;
/**
 * Bounds for the interval between queries for renewal information. Authorities mostly ask for six hours; the bounds
 * prevent both constant polling and never polling again.
 */
const AGAIN_MS = { min: 60_000, usual: 6 * 3_600_000, max: 24 * 3_600_000 };
const AUTHORITY_KEY = '551d23';

/** The RFC 9773 identifier of a certificate. Returns undefined if the certificate has no Authority Key Identifier. */
export function acmeCertificateId(certificatePem: string): string | undefined {
  const [, body = ''] = /-----BEGIN CERTIFICATE-----([^-]+)-----END/.exec(certificatePem) ?? [];
  try {
    const [certificate] = parseDerElements(Uint8Array.fromBase64(body.replaceAll(/\s/g, '')));
    const parts = parseDerElements(parseDerElements(certificate!.content)[0]!.content);
    // The serial number is found by its tag, because a version field precedes it in every X.509 version but the first.
    const serial = parts.find(({ tag }) => tag === 0x02);
    const extensions = parseDerElements(parts.find(({ tag }) => tag === 0xa3)!.content)[0];
    const found = parseDerElements(extensions!.content)
      .map(({ content }) => parseDerElements(content))
      .find(([id]) => matchesOidHex(id!.content, AUTHORITY_KEY));
    const [value] = parseDerElements(found!.at(-1)!.content);
    const key =
      value?.tag === DER_SEQUENCE_TAG ? parseDerElements(value.content).find(({ tag }) => tag === 0x80) : undefined;
    if (serial === undefined || key === undefined) return undefined;
    return [key, serial].map(({ content }) => Buffer.from(content).toString('base64url')).join('.');
  } catch {
    return undefined; // The input is not a certificate, or lacks the extension.
  }
}

export function createRenewalInfoReader(
  http: Http,
  directory: string,
  trust: Pick<HttpFetchOptions, 'authorityPem' | 'systemAuthorities'>,
): (certificatePem: string) => Promise<AcmeRenewal | undefined> {
  const get = (url: string) =>
    http.fetch({ method: 'GET', url, timeoutMs: TIMEOUT_MS, bodyBytesMax: ANSWER_BYTES_MAX, ...trust });
  const read = (body: Uint8Array): Record<string, unknown> =>
    JSON.parse(new TextDecoder().decode(body)) as Record<string, unknown>;
  let place: string | null | undefined;
  /**
   * The renewal information of each certificate, cached until the next query is due, because an order in progress reads
   * it every second.
   */
  const known = new BoundedCache<string, { window: AcmeRenewal; dueMs: number }>({ bytesMax: 8 * MIB });

  return async (certificatePem) => {
    const id = acmeCertificateId(certificatePem);
    const before = known.get(id ?? '');
    if (before !== undefined && before.dueMs > Date.now()) return before.window;
    if (place === undefined) {
      const { renewalInfo } = read((await get(directory)).body);
      place = typeof renewalInfo === 'string' ? renewalInfo : null;
    }
    if (place === null || id === undefined) return undefined;
    const { status, headers, body } = await get(`${place.replace(/\/$/, '')}/${id}`);
    if (status !== 200) return undefined;
    const { start, end } = read(body)['suggestedWindow'] as { start: string; end: string };
    const fromMs = Date.parse(start);
    const untilMs = Date.parse(end);
    if (!(fromMs < untilMs)) return undefined;
    const againMs = retryAfterMs(headers) ?? AGAIN_MS.usual;
    const window = { fromMs, untilMs, againMs: Math.min(Math.max(againMs, AGAIN_MS.min), AGAIN_MS.max) };
    known.set(id, { window, dueMs: Date.now() + window.againMs });
    return window;
  };
}
