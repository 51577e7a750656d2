/**
 * ID tokens of an OpenID issuer, as kube-apiserver takes them with its --oidc flags: who signed the token, for whom, and the user
 * and groups that its claims name. Source: Kubernetes 1.36 apiserver/plugin/pkg/authenticator/token/oidc.
 */
import type { WebAlgorithm, WebKey, WebKeys } from '#src/base/ports/web-keys.ts';
import type { Identity } from '#src/client/client.ts';
import type { Clock, Log } from '#src/base/ports/clock.ts';
import type { Http } from '#src/base/ports/http.ts';
import { decodeJwt } from './jwt.ts';
import { INVALID_TOKEN, refusedToken } from './token-judge.ts';
import { API_AUDIENCES, type TokenJudge } from './tokens.ts';
import { messageOf } from '#src/base/fault.ts';
import type { OidcSettings } from '../config.ts';
import type { ExpiringProblemKind } from '#src/base/ports/problems.ts';

const NO_KEYS: ExpiringProblemKind = {
  part: 'authentication',
  effect: 'Tokens that are signed with a new key of the issuer are refused.',
  afterMs: 0,
  expiresMs: 120_000,
};

type Claims = Record<string, unknown>;

/** Tolerance for the clock of an issuer that is ahead. */
const NOT_BEFORE_LEEWAY_MS = 300_000;
const GROUPS_MAX = 1000;
/** Names of the cluster itself: another issuer can give them to nobody. */
const RESERVED = 'system:';

export function createOidcJudge(
  settings: OidcSettings,
  { keys, webKeys, clock }: { keys: IssuerKeys; webKeys: WebKeys; clock: Clock },
): TokenJudge {
  return async (token, asked) => {
    const jwt = decodeJwt(token, settings.signingAlgorithms);
    if (jwt === undefined || jwt.claims['iss'] !== settings.issuerUrl) return { ok: false, why: INVALID_TOKEN };
    const isSignedBy = (key: WebKey): boolean =>
      webKeys.verify(key, jwt.algorithm as WebAlgorithm, jwt.signed, jwt.signature);
    const isSigned =
      (await keys.find(jwt.keyId)).some(isSignedBy) || (await keys.findAgain(jwt.keyId)).some(isSignedBy);
    if (!isSigned) return refusedToken('oidc: no known key of the issuer has signed the token');
    const wrong = problemOf(settings, jwt.claims, clock.wallMs());
    if (wrong !== undefined) return refusedToken(`oidc: ${wrong}`);
    const identity = identityIn(settings, jwt.claims);
    if (typeof identity === 'string') return refusedToken(`oidc: ${identity}`);
    const audiences = API_AUDIENCES.filter((one) => asked.length === 0 || asked.includes(one));
    return audiences.length === 0
      ? refusedToken('oidc: the token is for the API only')
      : { ok: true, identity, audiences };
  };
}

function problemOf({ clientId, requiredClaims }: OidcSettings, claims: Claims, nowMs: number): string | undefined {
  const { aud, exp, nbf } = claims;
  const audiences: unknown[] = Array.isArray(aud) ? aud : [aud];
  if (!audiences.includes(clientId)) return `the token is not for "${clientId}"`;
  if (typeof exp !== 'number' || nowMs >= exp * 1000) return 'the token has expired';
  if (nbf !== undefined && (typeof nbf !== 'number' || nowMs + NOT_BEFORE_LEEWAY_MS < nbf * 1000))
    return 'the token is not valid yet';
  const missing = Object.entries(requiredClaims).find(([name, value]) => claims[name] !== value);
  return missing && `the claim "${missing[0]}" is not "${missing[1]}"`;
}

/** A text says what is wrong with the claims. */
function identityIn(settings: OidcSettings, claims: Claims): Identity | string {
  const { issuerUrl, usernameClaim, usernamePrefix, groupsClaim, groupsPrefix } = settings;
  const name = claims[usernameClaim];
  if (typeof name !== 'string' || name === '') return `the claim "${usernameClaim}" names nobody`;
  if (usernameClaim === 'email' && claims['email_verified'] !== undefined && claims['email_verified'] !== true)
    return 'the email address is not verified';
  const ownPrefix = usernameClaim === 'email' ? '' : `${issuerUrl}#`;
  const user = (usernamePrefix === '-' ? '' : (usernamePrefix ?? ownPrefix)) + name;
  if (user.startsWith(RESERVED)) return `names that begin with "${RESERVED}" are the cluster's own`;
  const given = groupsClaim === undefined ? [] : (claims[groupsClaim] ?? []);
  const groups: unknown[] = Array.isArray(given) ? given : [given];
  if (groups.length > GROUPS_MAX) return `more than ${GROUPS_MAX} groups`;
  if (!groups.every((group) => typeof group === 'string')) return `the claim "${groupsClaim}" is no list of texts`;
  const named = groups.map((group) => groupsPrefix + group).filter((group) => !group.startsWith(RESERVED));
  return { user, groups: [...named, 'system:authenticated'] };
}

// The public keys of an OpenID issuer: fetched when first needed, kept while the issuer is away, and fetched again for a key that is
// not known yet. OpenID Connect Discovery §4, RFC 7517 §5.

/** Anybody can send a token with an invented key id: the issuer is not asked more often than this. */
export const FETCH_PAUSE_MS = 10_000;
/** Keys that are older are fetched again, so that one that the issuer has withdrawn ends here, too. */
export const KEYS_FRESH_MS = 3_600_000;
const KEYS_MAX = 100;
const DOCUMENT_BYTES_MAX = 1024 * 1024;
const FETCH_TIMEOUT_MS = 5_000;

interface IssuerKeys {
  /** The keys that may have signed it. Without an id these are all. */
  find(keyId: string | undefined): Promise<readonly WebKey[]>;
  /** The same, for a token that none of them has signed: the issuer may have other keys now, without an id or under the same one. */
  findAgain(keyId: string | undefined): Promise<readonly WebKey[]>;
}

export function createIssuerKeys(options: {
  issuerUrl: string;
  /** Absent: the authorities of the system are trusted. */
  authorityPem?: string | undefined;
  http: Pick<Http, 'fetch'>;
  clock: Clock;
  log: Log;
}): IssuerKeys {
  const { issuerUrl, authorityPem, http, clock, log } = options;
  let keys: readonly WebKey[] = [];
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
    if (typeof at !== 'string' || !at.startsWith('https://')) throw new Error('its jwks_uri is no https:// address');
    const { keys: found } = await documentAt(at);
    if (!Array.isArray(found)) throw new Error(`${at} has no list of keys`);
    const isKey = (one: unknown): one is WebKey => typeof one === 'object' && one !== null;
    // A key for encryption signs nothing.
    keys = found.slice(0, KEYS_MAX).filter((one: unknown) => isKey(one) && one['use'] !== 'enc') as WebKey[];
    fetchedMs = clock.monotonicMs();
  }

  /** Never rejects: the keys that are known stay good while the issuer is away. */
  function refresh(): Promise<void> {
    if (fetching !== undefined) return fetching;
    if (clock.monotonicMs() - triedMs < FETCH_PAUSE_MS) return Promise.resolve();
    triedMs = clock.monotonicMs();
    fetching = fetchKeys()
      .catch((error: unknown) => {
        log.warn(
          'the keys of the OpenID issuer cannot be fetched',
          { issuer: issuerUrl, error: messageOf(error) },
          NO_KEYS,
        );
      })
      .finally(() => {
        fetching = undefined;
      });
    return fetching;
  }

  const fitting = (keyId: string | undefined): readonly WebKey[] =>
    keyId === undefined ? keys : keys.filter((key) => key['kid'] === keyId);

  return {
    async find(keyId) {
      const known = fitting(keyId);
      if (known.length === 0) await refresh();
      else if (clock.monotonicMs() - fetchedMs > KEYS_FRESH_MS) void refresh();
      else return known;
      return fitting(keyId);
    },
    async findAgain(keyId) {
      await refresh();
      return fitting(keyId);
    },
  };
}
