/**
 * Caches the public keys of an OpenID issuer. They are fetched when first needed, retained while the issuer is
 * unreachable, and fetched again when a token names an unknown key. OpenID Connect Discovery §4, RFC 7517 §5.
 */
import { errorMessageOf } from '#src/base/errors.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { Log } from '#src/base/ports/log.ts';
import type { Http } from '#src/base/ports/http.ts';
import type { ExpiringProblemKind } from '#src/base/ports/problems.ts';
import type { JsonWebKeyData } from '#src/base/ports/web-keys.ts';

const NO_KEYS: ExpiringProblemKind = {
  part: 'authentication',
  effect: 'Tokens that are signed with a new key of the issuer are refused.',
  afterMs: 0,
  expiresMs: 120_000,
};

/**
 * The minimum interval between requests to the issuer. Anybody can trigger a fetch by sending a token with an invented
 * key id.
 */
export const ISSUER_FETCH_INTERVAL_MS = 10_000;
/**
 * The age at which keys are fetched again, so that a key that the issuer has withdrawn stops being accepted here too.
 */
export const ISSUER_KEYS_TTL_MS = 3_600_000;
const KEYS_MAX = 100;
const DOCUMENT_BYTES_MAX = 1024 * 1024;
const FETCH_TIMEOUT_MS = 5_000;

export interface OidcIssuerKeys {
  /** Returns the keys that may have signed a token with this key id, or all keys if there is no id. */
  find(keyId: string | undefined): Promise<readonly JsonWebKeyData[]>;
  /**
   * Like `find`, for a token that none of the returned keys has signed. The issuer may have new keys by now, without an
   * id or under the same id.
   */
  findAgain(keyId: string | undefined): Promise<readonly JsonWebKeyData[]>;
}

export function createOidcIssuerKeys(options: {
  issuerUrl: string;
  /** The CA certificates for the issuer. If absent, the system's CAs are trusted. */
  authorityPem?: string | undefined;
  http: Pick<Http, 'fetch'>;
  clock: Clock;
  log: Log;
}): OidcIssuerKeys {
  const { issuerUrl, authorityPem, http, clock, log } = options;
  let keys: readonly JsonWebKeyData[] = [];
  let fetchedMs = -Infinity;
  let triedMs = -Infinity;
  let fetching: Promise<void> | undefined;

  async function documentAt(url: string): Promise<Record<string, unknown>> {
    const answer = await http.fetch({
      method: 'GET',
      url,
      headers: { accept: 'application/json' },
      ...(authorityPem === undefined ? { systemAuthorities: true } : { authorityPem }),
      timeoutMs: FETCH_TIMEOUT_MS,
      bodyBytesMax: DOCUMENT_BYTES_MAX,
    });
    if (answer.status !== 200) throw new Error(`${url} answered with status ${answer.status}`);
    const value: unknown = JSON.parse(new TextDecoder().decode(answer.body));
    if (typeof value !== 'object' || value === null) throw new Error(`${url} answered with no JSON object`);
    return value as Record<string, unknown>;
  }

  async function fetchKeys(): Promise<void> {
    const { issuer, jwks_uri: at } = await documentAt(
      `${issuerUrl.replace(/\/$/, '')}/.well-known/openid-configuration`,
    );
    if (issuer !== issuerUrl) throw new Error(`it calls itself ${JSON.stringify(issuer)}`);
    if (typeof at !== 'string' || !at.startsWith('https://')) throw new Error('its jwks_uri is not an https:// URL');
    const { keys: found } = await documentAt(at);
    if (!Array.isArray(found)) throw new Error(`${at} has no list of keys`);
    const isKey = (one: unknown): one is JsonWebKeyData => typeof one === 'object' && one !== null;
    // Encryption keys are never used for signing, so they are skipped.
    keys = found.slice(0, KEYS_MAX).filter((one: unknown) => isKey(one) && one['use'] !== 'enc') as JsonWebKeyData[];
    fetchedMs = clock.monotonicMs();
  }

  /** Fetches the keys again. Never rejects, because the cached keys remain valid while the issuer is unreachable. */
  function refresh(): Promise<void> {
    if (fetching !== undefined) return fetching;
    if (clock.monotonicMs() - triedMs < ISSUER_FETCH_INTERVAL_MS) return Promise.resolve();
    triedMs = clock.monotonicMs();
    fetching = fetchKeys()
      .catch((error: unknown) => {
        log.warn(
          'the keys of the OpenID issuer cannot be fetched',
          { issuer: issuerUrl, error: errorMessageOf(error) },
          NO_KEYS,
        );
      })
      .finally(() => {
        fetching = undefined;
      });
    return fetching;
  }

  const fitting = (keyId: string | undefined): readonly JsonWebKeyData[] =>
    keyId === undefined ? keys : keys.filter((key) => key['kid'] === keyId);

  return {
    async find(keyId) {
      const known = fitting(keyId);
      if (known.length === 0) await refresh();
      else if (clock.monotonicMs() - fetchedMs > ISSUER_KEYS_TTL_MS) void refresh();
      else return known;
      return fitting(keyId);
    },
    async findAgain(keyId) {
      await refresh();
      return fitting(keyId);
    },
  };
}
