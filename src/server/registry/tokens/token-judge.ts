/**
 * Decides whether a token is valid. The signature and the times are checked first, and the result is cached. The bound
 * objects are looked up in the local state on every request, so that deleting one invalidates the token at once.
 */
import { BoundedCache, MIB } from '#src/base/bounded-cache.ts';
import type { StoreView } from '#src/base/store/view.ts';
import { awaitFreshStoreView, type RegistryCore } from '../core.ts';
import { lookUpCoreObject } from './bound-objects.ts';
import { identityFromClaims, parseServiceAccountClaims, type ServiceAccountClaims } from './claims.ts';
import { decodeJwt, type Jwt, TOKEN_CHARACTERS_MAX } from './jwt.ts';
import { type DashboardUser, isDashboardToken, verifyDashboardJwt } from './dashboard-tokens.ts';
import { isTokenRevoked } from './spent-tokens.ts';
import {
  acceptedTokenKeys,
  API_AUDIENCES,
  SERVICE_ACCOUNT_ISSUER,
  type TokenAuthenticator,
  type TokenAuthResult,
  type TokenKeys,
} from './tokens.ts';

/** The maximum number of verified tokens in the cache. */
export const VERIFIED_TOKENS_MAX = 8192;
const TOKEN_IDLE_MS = 10 * 60_000;
/**
 * The leeway in token validation, for other nodes' clock skew and for an object that is being deleted to finish its
 * work.
 */
const LEEWAY_MS = 60_000;

const INVALID = 'invalid bearer token';
const refused = (why: string): TokenAuthResult => ({ ok: false, why: `[${INVALID}, ${why}]` });

/** The owner of a token whose signature is valid. */
type Verified = { person: DashboardUser } | { claims: ServiceAccountClaims };

export function createTokenAuthenticator(core: RegistryCore, keys: TokenKeys): TokenAuthenticator {
  /** Verified tokens by their full text. */
  const verified = new BoundedCache<string, { owner: Verified; keyId: string | undefined }>({
    bytesMax: 32 * MIB,
    entriesMax: VERIFIED_TOKENS_MAX,
    idle: { clock: core.clock, ms: TOKEN_IDLE_MS },
  });
  /** When a key is no longer accepted, its tokens become invalid, including those already in the cache. */
  const isAccepted = (keyId: string | undefined): boolean =>
    keyId === undefined || acceptedTokenKeys(keys).some((one) => one.keyId === keyId);

  /**
   * Verifies the signature. Returns undefined if the token is from another issuer, is incomplete or has an invalid
   * signature.
   */
  async function verify(jwt: Jwt): Promise<Verified | undefined> {
    if (isDashboardToken(jwt)) {
      const person = await verifyDashboardJwt(keys, jwt, 'session');
      return person && { person };
    }
    const claims = parseServiceAccountClaims(jwt.claims);
    if (claims === undefined || claims.iss !== SERVICE_ACCOUNT_ISSUER) return undefined;
    return (await keys.verify(jwt.signed, jwt.signature)) ? { claims } : undefined;
  }

  /** Returns the owner of a token. Most requests carry a token that was seen before, which is not decoded again. */
  async function ownerOf(token: string): Promise<Verified | undefined> {
    const known = verified.get(token);
    if (known !== undefined) return isAccepted(known.keyId) ? known.owner : undefined;
    const jwt = decodeJwt(token);
    if (jwt === undefined || !isAccepted(jwt.keyId)) return undefined;
    const found = await verify(jwt);
    if (found === undefined) return undefined;
    verified.set(token, { owner: found, keyId: jwt.keyId });
    return found;
  }

  return async (token, asked) => {
    if (token.length > TOKEN_CHARACTERS_MAX) return { ok: false, why: INVALID };
    const owner = await ownerOf(token);
    if (owner === undefined) return { ok: false, why: INVALID };
    if ('person' in owner) {
      const { person } = owner;
      const isOver = core.clock.wallMs() >= person.expiresMs || isTokenRevoked(core.reader.local(), person);
      if (isOver) verified.delete(token);
      return isOver ? refused('the session is over') : authenticatePerson(person, asked, keys);
    }
    const { claims } = owner;
    const nowMs = core.clock.wallMs();
    const untimely = problemOfDates(claims, nowMs);
    if (untimely !== undefined) {
      verified.delete(token);
      return refused(untimely);
    }
    const wanted = asked.length === 0 ? API_AUDIENCES : asked;
    const audiences = claims.aud.filter((one) => wanted.includes(one));
    if (audiences.length === 0) {
      const text = (list: readonly string[]): string => `[${list.map((one) => JSON.stringify(one)).join(' ')}]`;
      return refused(`token audiences ${text(claims.aud)} is invalid for the target audiences ${text(wanted)}`);
    }
    // An object that is missing from the local state may be newer than that state, so a quorum read confirms the
    // rejection.
    const problem =
      problemOfObjects(core, core.reader.local(), claims, nowMs) &&
      problemOfObjects(core, await awaitFreshStoreView(core, { type: 'linearizable' }), claims, nowMs);
    if (problem !== undefined) return refused(problem);
    return { ok: true, identity: identityFromClaims(claims), audiences };
  };
}

/** Authenticates a dashboard user, whose token is valid only for the API audience. */
function authenticatePerson(person: DashboardUser, asked: readonly string[], keys: TokenKeys): TokenAuthResult {
  if (person.via !== undefined && keys.isWithdrawn?.(person.via) === true)
    return refused('the kubeconfig with which the session began was withdrawn');
  const audiences = API_AUDIENCES.filter((one) => asked.length === 0 || asked.includes(one));
  return audiences.length === 0
    ? refused('a session is for the API only')
    : { ok: true, identity: person.identity, audiences };
}

function problemOfDates({ exp, nbf }: ServiceAccountClaims, nowMs: number): string | undefined {
  if (nowMs - LEEWAY_MS > exp * 1000) return 'service account token has expired';
  if (nowMs + LEEWAY_MS < nbf * 1000)
    return `service account token is not valid yet: it was made by a clock that is ${Math.round(nbf - nowMs / 1000)} s ahead of this node's`;
  return undefined;
}

/**
 * Checks that the ServiceAccount and the bound object still exist with the uids in the token. Returns the reason if
 * they do not.
 */
function problemOfObjects(
  core: RegistryCore,
  view: StoreView,
  claims: ServiceAccountClaims,
  nowMs: number,
): string | undefined {
  const { namespace, serviceaccount, pod, node, secret } = claims['kubernetes.io'];
  const is = (resource: string, { name, uid }: { name: string; uid?: string }): boolean => {
    const found = lookUpCoreObject(core, view, resource, namespace, name);
    if (found === undefined || found.metadata.uid !== uid) return false;
    const { deletionTimestamp } = found.metadata;
    return deletionTimestamp === undefined || Date.parse(deletionTimestamp) + LEEWAY_MS >= nowMs;
  };
  if (!is('serviceaccounts', serviceaccount)) return 'service account token has been invalidated: its account is gone';
  if (pod !== undefined && !is('pods', pod)) return 'service account token has been invalidated: its pod is gone';
  if (secret !== undefined && !is('secrets', secret))
    return 'service account token has been invalidated: its secret is gone';
  // In a token that is bound to a Pod, the node claim is only informational.
  if (pod === undefined && node !== undefined && !is('nodes', node))
    return 'service account token has been invalidated: its node is gone';
  return undefined;
}

/** The error for a token that this authenticator does not recognize as its own. */
export const INVALID_TOKEN_MESSAGE = INVALID;
export const invalidTokenResult = (why: string): TokenAuthResult => ({
  ok: false,
  why: `[${INVALID_TOKEN_MESSAGE}, ${why}]`,
});

/**
 * Chains token authenticators: first the authenticator for the cluster's own tokens, then those for external users. A
 * token that one of them recognizes and rejects is not passed to the others.
 */
export function chainTokenAuthenticators(authenticators: readonly TokenAuthenticator[]): TokenAuthenticator {
  return async (token, audiences) => {
    for (const authenticate of authenticators) {
      const found = await authenticate(token, audiences);
      if (found.ok || found.why !== INVALID_TOKEN_MESSAGE) return found;
    }
    return { ok: false, why: INVALID_TOKEN_MESSAGE };
  };
}
