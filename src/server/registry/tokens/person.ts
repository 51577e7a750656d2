/**
 * Tokens of dashboard users. A page in a browser has no certificate of its own, so a node signs the identity from a certificate:
 * the name and the groups. A login only opens a session, a session is accepted by the API.
 */
import type { Clock } from '#src/base/ports/clock.ts';
import type { Random } from '#src/base/ports/random.ts';
import type { Identity } from '#src/client/client.ts';
import { decodeJwt, encodeJwt, type Jwt } from './jwt.ts';
import type { TokenKeys } from './tokens.ts';

export type PersonUse = 'login' | 'session';

/** Not the issuer of ServiceAccounts: who trusts that one outside of the cluster must not take these tokens for its own. */
const PERSON_ISSUER = 'https://kontiki/people';

interface PersonClaims {
  iss: string;
  aud: PersonUse;
  sub: string;
  groups: string[];
  /** Seconds since 1970. */
  exp: number;
  jti: string;
  /** Seconds since 1970, with a fraction. */
  iat?: number;
  /** Of a login: what it opens ends then at the latest. Seconds since 1970. */
  until?: number;
  /** The fingerprint of the client certificate with which it began. */
  via?: string;
}

export interface Person {
  identity: Identity;
  expiresMs: number;
  id: string;
  untilMs: number;
  via?: string;
  issuedMs: number;
}

export async function issuePersonToken(
  { keys, clock, random }: { keys: TokenKeys; clock: Clock; random: Random },
  {
    identity,
    use,
    lifeMs,
    untilMs,
    via,
  }: {
    identity: Identity;
    use: PersonUse;
    lifeMs: number;
    untilMs?: number | undefined;
    via?: string | undefined;
  },
): Promise<{ token: string; expiresMs: number }> {
  const exp = Math.floor((clock.wallMs() + lifeMs) / 1000);
  const { user: sub, groups } = identity;
  const until = untilMs === undefined ? {} : { until: Math.floor(untilMs / 1000) };
  const claims: PersonClaims = {
    iss: PERSON_ISSUER,
    aud: use,
    sub,
    groups: [...groups],
    exp,
    jti: random.uuid(),
    iat: clock.wallMs() / 1000,
    ...until,
    ...(via === undefined ? {} : { via }),
  };
  const token = await encodeJwt(claims, { id: keys.publicKey.keyId, sign: (bytes) => keys.sign(bytes) });
  return { token, expiresMs: exp * 1000 };
}

/** 'other' for what is no token of a person; undefined for one that is invalid, over, or for another use. */
export async function readPersonToken(
  { keys, clock }: { keys: TokenKeys; clock: Clock },
  { token, use }: { token: string; use: PersonUse },
): Promise<Person | 'other' | undefined> {
  const jwt = decodeJwt(token);
  if (jwt === undefined || !isPersonToken(jwt)) return 'other';
  const person = await verifiedPerson(keys, jwt, use);
  return person === undefined || clock.wallMs() >= person.expiresMs ? undefined : person;
}

export const isPersonToken = ({ claims }: Jwt): boolean => claims['iss'] === PERSON_ISSUER;

/** Undefined for a token that is invalid or for another use. The caller checks whether it is over. */
export async function verifiedPerson(keys: TokenKeys, jwt: Jwt, use: PersonUse): Promise<Person | undefined> {
  const person = personIn(jwt, use);
  return person !== undefined && (await keys.verify(jwt.signed, jwt.signature)) ? person : undefined;
}

/** How the text of each token of a person begins, behind its first dot. Most requests have another one, and are not decoded. */
const BEGINNING = new TextEncoder().encode(`{"iss":"${PERSON_ISSUER}"`);
const ENCODED = BEGINNING.subarray(0, BEGINNING.length - (BEGINNING.length % 3)).toBase64({ alphabet: 'base64url' });

/** The person who says to have this session, for a request that was or will be authenticated; undefined: another kind of token. */
export function sessionIn(token: string): Person | undefined {
  if (!token.startsWith(ENCODED, token.indexOf('.') + 1)) return undefined;
  const jwt = decodeJwt(token);
  return jwt && isPersonToken(jwt) ? personIn(jwt, 'session') : undefined;
}

function personIn(jwt: Jwt, use: PersonUse): Person | undefined {
  const { aud, sub, groups, exp, jti, iat = 0, until = Infinity, via } = jwt.claims as Partial<PersonClaims>;
  if (aud !== use || typeof sub !== 'string' || typeof exp !== 'number' || typeof jti !== 'string') return undefined;
  if (!Array.isArray(groups) || !groups.every((group) => typeof group === 'string')) return undefined;
  return {
    identity: { user: sub, groups },
    expiresMs: exp * 1000,
    id: jti,
    untilMs: until * 1000,
    ...(via === undefined ? {} : { via }),
    issuedMs: iat * 1000,
  };
}
