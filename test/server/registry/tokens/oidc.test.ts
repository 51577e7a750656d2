/** Tests of OIDC tokens. The issuer is a loopback server that the test runs. */
import { constants, createPublicKey, generateKeyPairSync, sign, type KeyObject } from 'node:crypto';
import test, { type ExecutionContext } from 'ava';
import { createJwtSignatureVerifier } from '#src/drivers/crypto/web-keys.ts';
import { createSimLog } from '#src/sim/log.ts';
import {
  createOidcIssuerKeys,
  ISSUER_FETCH_INTERVAL_MS,
  ISSUER_KEYS_TTL_MS,
} from '#src/server/registry/tokens/issuer-keys.ts';
import { createOidcAuthenticator } from '#src/server/registry/tokens/oidc.ts';
import type { TokenAuthResult } from '#src/server/registry/tokens/tokens.ts';
import { createSimWorld } from '#src/sim/clock.ts';
import { loopback, type Loopback } from '#test/support/loopback.ts';
import { runFor } from '#test/support/virtual.ts';
import type { OidcSettings } from '#src/server/registry/config.ts';

interface Key {
  kid: string;
  privateKey: KeyObject;
  jwk: object;
}

function rsaKey(kid: string): Key {
  const { publicKey, privateKey } = generateKeyPairSync('rsa', { modulusLength: 2048 });
  return { kid, privateKey, jwk: { ...publicKey.export({ format: 'jwk' }), kid, use: 'sig', alg: 'RS256' } };
}

const part = (value: object): string => Buffer.from(JSON.stringify(value)).toString('base64url');

function signed({ kid, privateKey }: Key, claims: object, head: object = {}): string {
  const text = `${part({ alg: 'RS256', kid, ...head })}.${part(claims)}`;
  return `${text}.${sign('sha256', Buffer.from(text), privateKey).toString('base64url')}`;
}

const ONE = rsaKey('one');
const TWO = rsaKey('two');

async function bench(t: ExecutionContext, more: Partial<OidcSettings> = {}) {
  const world = createSimWorld();
  const clock = world.clock();
  const published = { keys: [ONE.jwk], fetches: 0 };
  const issuer: Loopback = await loopback(t, ({ url }) => {
    if (url === '/.well-known/openid-configuration') return { issuer: issuer.url, jwks_uri: `${issuer.url}/keys` };
    if (url !== '/keys') return undefined;
    published.fetches += 1;
    return { keys: published.keys };
  });
  const settings: OidcSettings = {
    issuerUrl: issuer.url,
    clientId: 'kontiki',
    usernameClaim: 'sub',
    groupsPrefix: '',
    requiredClaims: {},
    signingAlgorithms: ['RS256'],
    authorityPem: issuer.authorityPem,
    ...more,
  };
  const keys = createOidcIssuerKeys({ ...settings, http: issuer.http, clock, log: createSimLog(clock) });
  const judge = createOidcAuthenticator(settings, { keys, jwtVerifier: createJwtSignatureVerifier(), clock });
  const claims = (own: object = {}): object => ({
    iss: issuer.url,
    aud: 'kontiki',
    sub: 'jane',
    exp: Math.floor(clock.wallMs() / 1000) + 86_400,
    ...own,
  });
  return { world, issuer, published, claims, judge: async (token: string) => await judge(token, []) };
}

const userOf = (found: TokenAuthResult): string => (found.ok ? found.identity.user : found.why);

test("an OIDC token's user and groups come from its claims, with the configured prefixes", async (t) => {
  const named = { usernamePrefix: 'corp:', groupsClaim: 'roles', groupsPrefix: 'corp:' };
  const b = await bench(t, named);
  const found = await b.judge(signed(ONE, b.claims({ roles: ['dev', 'ops'], aud: ['other', 'kontiki'] })));
  t.like(found, {
    ok: true,
    identity: { user: 'corp:jane', groups: ['corp:dev', 'corp:ops', 'system:authenticated'] },
  });
  const plain = await bench(t);
  t.is(userOf(await plain.judge(signed(ONE, plain.claims()))), `${plain.issuer.url}#jane`);
});

for (const [alg, pair, options] of [
  ['ES256', generateKeyPairSync('ec', { namedCurve: 'P-256' }), { dsaEncoding: 'ieee-p1363' }],
  [
    'PS256',
    { privateKey: ONE.privateKey, publicKey: createPublicKey(ONE.privateKey) },
    { padding: constants.RSA_PKCS1_PSS_PADDING, saltLength: 32 },
  ],
] as const)
  test(`an OIDC token signed with ${alg} is accepted, even when the issuer lists a key of another type first`, async (t) => {
    const b = await bench(t, { signingAlgorithms: [alg] });
    b.published.keys = [{ kty: 'oct', k: 'c2VjcmV0' }, TWO.jwk, pair.publicKey.export({ format: 'jwk' })];
    const text = `${part({ alg })}.${part(b.claims())}`;
    const signature = sign('sha256', Buffer.from(text), { key: pair.privateKey, ...options });
    t.is(userOf(await b.judge(`${text}.${signature.toString('base64url')}`)), `${b.issuer.url}#jane`);
  });

const refusals: [what: string, claims: object, head: object, why: RegExp, settings?: Partial<OidcSettings>][] = [
  ['another audience', { aud: 'other' }, {}, /not for "kontiki"/],
  ['an expiry in the past', { exp: 1 }, {}, /has expired/],
  ['no expiry', { exp: undefined }, {}, /has expired/],
  ['not valid yet', { nbf: 1e11 }, {}, /not valid yet/],
  ['another issuer', { iss: 'https://192.0.2.1' }, {}, /^invalid bearer token$/],
  ['no algorithm', {}, { alg: 'none' }, /^invalid bearer token$/],
  ['an algorithm that is not configured', {}, { alg: 'RS512' }, /^invalid bearer token$/],
  ['a symmetric algorithm', {}, { alg: 'HS256' }, /^invalid bearer token$/],
  ['a critical header that is unknown', {}, { crit: ['ttl'], ttl: 1 }, /no known key/],
  ['an unknown key', {}, { kid: 'three' }, /no known key/],
  ['without a user', { sub: '' }, {}, /names nobody/],
  ['a required claim that differs', { hd: 'b' }, {}, /"hd" is not "a"/, { requiredClaims: { hd: 'a' } }],
  [
    'an unverified email address',
    { email: 'a@b', email_verified: false },
    {},
    /not verified/,
    { usernameClaim: 'email' },
  ],
  [
    'a user name that is reserved for the cluster',
    { sub: 'system:admin' },
    {},
    /cluster's own/,
    { usernamePrefix: '-' },
  ],
];
for (const [what, claims, head, why, settings] of refusals) {
  test(`an OIDC token is rejected: ${what}`, async (t) => {
    const b = await bench(t, settings);
    const found = await b.judge(signed(ONE, b.claims(claims), head));
    t.false(found.ok);
    t.regex(userOf(found), why);
  });
}

test('an OIDC token is rejected when another key signed it or its claims were changed', async (t) => {
  const b = await bench(t);
  t.regex(userOf(await b.judge(signed({ ...TWO, kid: 'one' }, b.claims()))), /no known key/);
  const [head, , signature] = signed(ONE, b.claims()).split('.');
  t.regex(userOf(await b.judge(`${head}.${part(b.claims({ sub: 'root' }))}.${signature}`)), /no known key/);
});

test("an OIDC token cannot grant the cluster's own groups, such as system:masters", async (t) => {
  const b = await bench(t, { groupsClaim: 'groups' });
  const found = await b.judge(signed(ONE, b.claims({ groups: ['system:masters', 'dev'] })));
  t.like(found, { ok: true, identity: { groups: ['dev', 'system:authenticated'] } });
});

test('cached OIDC keys work while the issuer is down, and unknown keys trigger only rate-limited fetches', async (t) => {
  const b = await bench(t);
  t.true((await b.judge(signed(ONE, b.claims()))).ok);
  b.published.keys = [TWO.jwk];
  for (let i = 0; i < 20; i += 1) t.false((await b.judge(signed(TWO, b.claims()))).ok);
  t.is(b.published.fetches, 1);
  await runFor(b.world, ISSUER_FETCH_INTERVAL_MS + 1);
  t.true((await b.judge(signed(TWO, b.claims()))).ok);
  t.is(b.published.fetches, 2);
  t.false((await b.judge(signed(ONE, b.claims()))).ok, 'the issuer has withdrawn it');
  await b.issuer.stop();
  await runFor(b.world, ISSUER_KEYS_TTL_MS + 1);
  for (let i = 0; i < 3; i += 1) t.true((await b.judge(signed(TWO, b.claims()))).ok);
});

test('an OIDC issuer can rotate a key that has no key id', async (t) => {
  const b = await bench(t);
  const nameless = ({ jwk }: Key): object => ({ ...jwk, kid: undefined });
  const token = (key: Key): string => signed(key, b.claims(), { kid: undefined });
  b.published.keys = [nameless(ONE)];
  t.true((await b.judge(token(ONE))).ok);
  b.published.keys = [nameless(TWO)];
  t.false((await b.judge(token(TWO))).ok);
  await runFor(b.world, ISSUER_FETCH_INTERVAL_MS + 1);
  t.true((await b.judge(token(TWO))).ok);
  t.is(b.published.fetches, 2);
});
