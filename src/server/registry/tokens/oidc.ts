/**
 * Authenticates ID tokens of an OpenID issuer, as kube-apiserver does with its --oidc flags: checks the signer and the
 * audience, and reads the user and groups from the claims. Source: Kubernetes 1.36
 * apiserver/plugin/pkg/authenticator/token/oidc.
 */
import type { Clock } from '#src/base/ports/clock.ts';
import type { JsonWebKeyData, JwtSigningAlgorithm, JwtSignatureVerifier } from '#src/base/ports/web-keys.ts';
import type { Identity } from '#src/client/client.ts';
import type { OidcSettings } from '../config.ts';
import type { OidcIssuerKeys } from './issuer-keys.ts';
import { decodeJwt } from './jwt.ts';
import { INVALID_TOKEN_MESSAGE, invalidTokenResult } from './token-judge.ts';
import { API_AUDIENCES, type TokenAuthenticator } from './tokens.ts';

type Claims = Record<string, unknown>;

/** Tolerance for the clock of an issuer that is ahead. */
const NOT_BEFORE_LEEWAY_MS = 300_000;
const GROUPS_MAX = 1000;
/** The prefix of the cluster's own user and group names, which an external issuer may not assign. */
const RESERVED = 'system:';

export function createOidcAuthenticator(
  settings: OidcSettings,
  { keys, jwtVerifier, clock }: { keys: OidcIssuerKeys; jwtVerifier: JwtSignatureVerifier; clock: Clock },
): TokenAuthenticator {
  return async (token, asked) => {
    const jwt = decodeJwt(token, settings.signingAlgorithms);
    if (jwt === undefined || jwt.claims['iss'] !== settings.issuerUrl) return { ok: false, why: INVALID_TOKEN_MESSAGE };
    const isSignedByAny = async (candidates: readonly JsonWebKeyData[]): Promise<boolean> => {
      for (const key of candidates)
        if (await jwtVerifier.verify(key, jwt.algorithm as JwtSigningAlgorithm, token)) return true;
      return false;
    };
    const isSigned =
      (await isSignedByAny(await keys.find(jwt.keyId))) || (await isSignedByAny(await keys.findAgain(jwt.keyId)));
    if (!isSigned) return invalidTokenResult('oidc: no known key of the issuer has signed the token');
    const wrong = problemOf(settings, jwt.claims, clock.wallMs());
    if (wrong !== undefined) return invalidTokenResult(`oidc: ${wrong}`);
    const identity = identityIn(settings, jwt.claims);
    if (typeof identity === 'string') return invalidTokenResult(`oidc: ${identity}`);
    const audiences = API_AUDIENCES.filter((one) => asked.length === 0 || asked.includes(one));
    return audiences.length === 0
      ? invalidTokenResult('oidc: the token is for the API only')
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

/** Returns the identity in the claims, or a string that describes what is wrong with them. */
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
