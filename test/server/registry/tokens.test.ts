/** Tests of ServiceAccount tokens: their claims, their audiences, and when they stop being valid. */
import test from 'ava';
import { createServiceAccountKeys } from '#src/cluster/account-keys.ts';
import { encodeHex } from '#src/cluster/join.ts';
import { createTrustBundle, encryptTrustWithKey, toPublicTrustBundle, type TrustBundle } from '#src/cluster/pki.ts';
import { beginCaRotation, distrustFormerCa, switchSigningToNextCa } from '#src/cluster/rotation.ts';
import { decodeJwt } from '#src/server/registry/tokens/jwt.ts';
import { jsonWebKeys, SERVICE_ACCOUNT_ISSUER } from '#src/server/registry/tokens/tokens.ts';
import type { TokenRequestObject } from '#src/server/registry/tokens/token-request.ts';
import { VERIFIED_TOKENS_MAX } from '#src/server/registry/tokens/token-judge.ts';
import { createSimWorld } from '#src/sim/clock.ts';
import { createSimCrypto } from '#src/sim/crypto.ts';
import { createPrng } from '#src/sim/random.ts';
import { ADMIN, apiFixture, type ApiFixture } from '#test/support/api-fixture.ts';
import { tokenKeys } from '#test/support/token-keys.ts';
import { runFor } from '#test/support/virtual.ts';
import { core, object, pod, PODS, refusal, type Loose } from './admission/support.ts';

const ACCOUNTS = core('serviceaccounts');
const NODE = { apiVersion: 'v1', kind: 'Node', metadata: { name: 'n1' } };
const BUILDER = { namespace: 'default', name: 'builder' };

async function bench(): Promise<ApiFixture> {
  const f = await apiFixture({ tokens: await tokenKeys() });
  await f.run(f.admin.create(ACCOUNTS, object('v1', 'ServiceAccount', 'builder')));
  await f.run(f.admin.create(core('nodes'), NODE));
  return f;
}

const asked = (spec: TokenRequestObject['spec'] = {}): TokenRequestObject => ({ spec });
const ask = async (f: ApiFixture, spec?: TokenRequestObject['spec']): Promise<TokenRequestObject> =>
  await f.run(f.admin.requestToken(BUILDER, asked(spec)));
const tokenOf = async (f: ApiFixture, spec?: TokenRequestObject['spec']): Promise<string> =>
  (await ask(f, spec)).status?.token ?? '';
const bound = (kind: string, { metadata }: Loose) => ({
  boundObjectRef: { apiVersion: 'v1', kind, name: metadata?.name ?? '', uid: metadata?.uid ?? '' },
});
const judge = async (f: ApiFixture, token: string, audiences: string[] = []) =>
  await f.run(f.registry.authenticateToken?.(token, audiences) ?? Promise.reject(new Error('no tokens here')));
const why = async (f: ApiFixture, token: string, audiences: string[] = []): Promise<string> => {
  const judged = await judge(f, token, audiences);
  return judged.ok ? 'believed' : judged.why;
};
const podOf = async (f: ApiFixture, name = 'p', spec: Record<string, unknown> = {}): Promise<Loose> =>
  await f.run(f.admin.create(PODS, pod(name, { serviceAccountName: 'builder', nodeName: 'n1', ...spec })));
const node = (f: ApiFixture, name: string) =>
  f.registry.clientFor({ user: `system:node:${name}`, groups: ['system:nodes', 'system:authenticated'] });

test('a ServiceAccount token has the expected subject, issuer, audience and expiry', async (t) => {
  const f = await bench();
  const answer = await ask(f);
  t.like(answer, { kind: 'TokenRequest', apiVersion: 'authentication.k8s.io/v1' });
  t.deepEqual(answer.spec, { audiences: [SERVICE_ACCOUNT_ISSUER], expirationSeconds: 3600 });
  const { claims, keyId } = decodeJwt(answer.status?.token ?? '') ?? {};
  const account = await f.run(f.admin.get(ACCOUNTS, 'builder', { namespace: 'default' }));
  const now = Math.floor(f.clock.wallMs() / 1000);
  t.like(claims, {
    iss: SERVICE_ACCOUNT_ISSUER,
    aud: [SERVICE_ACCOUNT_ISSUER],
    sub: 'system:serviceaccount:default:builder',
  });
  t.deepEqual(claims?.['kubernetes.io'], {
    namespace: 'default',
    serviceaccount: { name: 'builder', uid: account.metadata?.uid },
  });
  t.deepEqual([claims?.['iat'], claims?.['nbf'], Number(claims?.['exp']) - now], [now, now, 3600]);
  t.is(Date.parse(answer.status?.expirationTimestamp ?? ''), (now + 3600) * 1000);
  t.is(keyId, f.registry.tokens?.publicKey.keyId);
  t.notDeepEqual(decodeJwt(await tokenOf(f))?.claims['jti'], claims?.['jti']);
});

test('a token authenticates as its ServiceAccount, with its groups and its bound object in the extra fields', async (t) => {
  const f = await bench();
  const made = await podOf(f);
  const judged = await judge(f, await tokenOf(f, bound('Pod', made)));
  t.true(judged.ok);
  if (!judged.ok) return;
  const { user, uid, groups, extra } = judged.identity;
  t.is(user, 'system:serviceaccount:default:builder');
  t.deepEqual(groups, ['system:serviceaccounts', 'system:serviceaccounts:default', 'system:authenticated']);
  t.is(uid, (await f.run(f.admin.get(ACCOUNTS, 'builder', { namespace: 'default' }))).metadata?.uid);
  const nodeUid = (await f.run(f.admin.get(core('nodes'), 'n1'))).metadata?.uid;
  t.regex(extra?.['authentication.kubernetes.io/credential-id']?.[0] ?? '', /^JTI=[\da-f-]{36}$/);
  t.like(extra, {
    'authentication.kubernetes.io/pod-name': ['p'],
    'authentication.kubernetes.io/pod-uid': [made.metadata?.uid],
    'authentication.kubernetes.io/node-name': ['n1'],
    'authentication.kubernetes.io/node-uid': [nodeUid],
  });
});

const REFUSED: [string, TokenRequestObject, number, RegExp][] = [
  [
    'an expiry under 10 minutes',
    asked({ expirationSeconds: 599 }),
    422,
    /Invalid value: 599: may not .* less than 10 minutes$/,
  ],
  [
    'an expiry above 2^32 seconds',
    asked({ expirationSeconds: 2 ** 32 + 1 }),
    422,
    /may not specify a duration larger than 2\^32 seconds/,
  ],
  [
    'another name',
    { metadata: { name: 'x' }, spec: {} },
    422,
    /metadata.name: Invalid value: "x": must match the serv/,
  ],
  ['another namespace', { metadata: { namespace: 'x' }, spec: {} }, 422, /must match the service account namespace/],
  [
    'a bound object of an unsupported kind',
    asked(bound('ConfigMap', object('v1', '', 'm'))),
    400,
    /of type \/v1, Kind=ConfigMap$/,
  ],
  ['a Pod that is not there', asked(bound('Pod', object('v1', '', 'p'))), 404, /^pods "p" not found$/],
];
for (const [title, request, code, message] of REFUSED) {
  test(`a TokenRequest with ${title} is rejected`, async (t) => {
    const f = await bench();
    const refused = await refusal(f, f.admin.requestToken(BUILDER, request));
    t.is(refused.code, code);
    t.regex(refused.message, message);
  });
}

test('a token is bound only to an object with the given uid, and only to a Pod of its own ServiceAccount', async (t) => {
  const f = await bench();
  const made = await podOf(f);
  const other = { ...made, metadata: { ...made.metadata, uid: 'other' } };
  t.like(await refusal(f, f.admin.requestToken(BUILDER, asked(bound('Pod', other)))), {
    code: 409,
    message:
      'Operation cannot be fulfilled on Pod "p": the UID in the bound object reference (other) does not match the UID in record. The object might have been deleted and then recreated',
  });
  await f.run(f.admin.create(ACCOUNTS, object('v1', 'ServiceAccount', 'second')));
  const asSecond = f.admin.requestToken({ ...BUILDER, name: 'second' }, asked(bound('Pod', made)));
  t.like(await refusal(f, asSecond), {
    code: 400,
    message: 'cannot bind token for serviceaccount "second" to pod running with different serviceaccount name.',
  });
  t.like(await refusal(f, f.admin.requestToken({ ...BUILDER, name: 'nobody' }, asked())), { code: 404 });
});

test('a token request that names a uid is refused unless the ServiceAccount has it', async (t) => {
  const f = await bench();
  const request = (uid = '') => f.admin.requestToken(BUILDER, { metadata: { uid }, spec: {} });
  t.like(await refusal(f, request('of-a-deleted-account')), { code: 409 });
  const { metadata } = await f.run(f.admin.get(ACCOUNTS, BUILDER.name, BUILDER));
  t.truthy((await f.run(request(metadata?.uid))).status?.token);
});

test('a token is invalid once its ServiceAccount, Pod, Secret or Node is deleted or recreated', async (t) => {
  const f = await bench();
  const made = await podOf(f);
  const secret = await f.run(f.admin.create(core('secrets'), object('v1', 'Secret', 's')));
  const machine = (await f.run(f.admin.get(core('nodes'), 'n1'))) as Loose;
  const plain = await tokenOf(f);
  const tokens = await Promise.all(
    [bound('Pod', made), bound('Secret', secret), bound('Node', machine)].map((spec) => tokenOf(f, spec)),
  );
  for (const token of [plain, ...tokens]) t.is(await why(f, token), 'believed');
  const now = { gracePeriodSeconds: 0 };
  await f.run(f.admin.delete(PODS, 'p', { namespace: 'default', ...now }));
  await podOf(f);
  t.regex(await why(f, tokens[0] ?? ''), /its pod is gone/);
  await f.run(f.admin.delete(core('secrets'), 's', { namespace: 'default' }));
  t.regex(await why(f, tokens[1] ?? ''), /its secret is gone/);
  await f.run(f.admin.delete(core('nodes'), 'n1'));
  t.regex(await why(f, tokens[2] ?? ''), /its node is gone/);
  await f.run(f.admin.delete(ACCOUNTS, 'builder', { namespace: 'default' }));
  await f.run(f.admin.create(ACCOUNTS, object('v1', 'ServiceAccount', 'builder')));
  t.regex(
    await why(f, plain),
    /^\[invalid bearer token, service account token has been invalidated: its account is gone/,
  );
});

test('a ServiceAccount token stays valid for one minute past its expiry, to allow for clock skew', async (t) => {
  const f = await bench();
  const token = await tokenOf(f, { expirationSeconds: 600 });
  await runFor(f.world, 650_000);
  t.is(await why(f, token), 'believed');
  await runFor(f.world, 20_000);
  t.is(await why(f, token), '[invalid bearer token, service account token has expired]');
});

test("a Pod's token for the API is extended to a year, with warnafter at the requested expiry", async (t) => {
  const f = await bench();
  const made = await podOf(f);
  const claims = async (spec: TokenRequestObject['spec']) => decodeJwt(await tokenOf(f, spec))?.claims ?? {};
  const own = await claims({ ...bound('Pod', made), expirationSeconds: 3607 });
  const now = Math.floor(f.clock.wallMs() / 1000);
  t.is(own['exp'], now + 365 * 86_400);
  t.like(own['kubernetes.io'], { warnafter: now + 3607 });
  t.is((await claims({ expirationSeconds: 3607 }))['exp'], now + 3607, 'not bound to a Pod');
  const elsewhere = { ...bound('Pod', made), expirationSeconds: 3607, audiences: ['vault'] };
  t.is((await claims(elsewhere))['exp'], now + 3607, 'not for the API');
});

test('a token for other audiences is invalid for the API, but a review may ask for those audiences', async (t) => {
  const f = await bench();
  const token = await tokenOf(f, { audiences: ['vault', 'mail'] });
  t.is(
    await why(f, token),
    `[invalid bearer token, token audiences ["vault" "mail"] is invalid for the target audiences ["${SERVICE_ACCOUNT_ISSUER}"]]`,
  );
  t.like(await judge(f, token, ['mail', 'more']), { ok: true, audiences: ['mail'] });
});

test('a token that another key signed, or whose claims were changed, is invalid', async (t) => {
  const f = await bench();
  const strange = await apiFixture({ tokens: await tokenKeys(2) });
  await strange.run(strange.admin.create(ACCOUNTS, object('v1', 'ServiceAccount', 'builder')));
  const token = await tokenOf(f);
  const [header = '', claims = '', signature = ''] = token.split('.');
  const altered = new TextEncoder()
    .encode(JSON.stringify({ ...decodeJwt(token)?.claims, exp: 9e9 }))
    .toBase64({ alphabet: 'base64url', omitPadding: true });
  const none = new TextEncoder().encode('{"alg":"none"}').toBase64({ alphabet: 'base64url', omitPadding: true });
  const wrong = [
    await tokenOf(strange),
    `${header}.${altered}.${signature}`,
    `${none}.${claims}.${signature}`,
    `${header}.${claims}.`,
    `${header}.${claims}`,
    `${header}.${claims}.${signature}.`,
    'nonsense',
    'x'.repeat(1_000_000),
  ];
  for (const text of wrong) t.is(await why(f, text), 'invalid bearer token', text.slice(0, 80));
  t.is(await why(f, token), 'believed');
});

test('a token that a lagging node cannot validate is checked against confirmed state before it is rejected', async (t) => {
  const f = await bench();
  f.replica.lag();
  await f.run(f.admin.create(ACCOUNTS, object('v1', 'ServiceAccount', 'late')));
  const { status } = await f.run(f.admin.requestToken({ ...BUILDER, name: 'late' }, asked()));
  f.replica.lag();
  t.is(await why(f, status?.token ?? ''), 'believed');
});

test('the cache of verified tokens is bounded', async (t) => {
  let verified = 0;
  const keys = await tokenKeys();
  const counting = {
    ...keys,
    verify: async (a: Uint8Array, b: Uint8Array) => ((verified += 1), await keys.verify(a, b)),
  };
  const f = await apiFixture({ tokens: counting });
  await f.run(f.admin.create(ACCOUNTS, object('v1', 'ServiceAccount', 'builder')));
  const first = await tokenOf(f);
  for (let i = 0; i < 3; i += 1) t.is(await why(f, first), 'believed');
  t.is(verified, 1);
  const requests = Array.from({ length: VERIFIED_TOKENS_MAX }, () => f.admin.requestToken(BUILDER, asked()));
  const others = await f.run(Promise.all(requests));
  await f.run(
    Promise.all(others.map(async ({ status }) => await f.registry.authenticateToken?.(status?.token ?? '', []))),
  );
  await judge(f, first);
  t.is(verified, VERIFIED_TOKENS_MAX + 2, 'the first was forgotten');
});

test('a node can request tokens only for its own Pods, and only for the audiences that they name', async (t) => {
  const f = await bench();
  const volumes = [{ name: 'v', projected: { sources: [{ serviceAccountToken: { audience: 'vault', path: 'x' } }] } }];
  const made = await podOf(f, 'p', { volumes });
  await podOf(f, 'same-account', { nodeName: 'n3' });
  const request = (who: string, spec: TokenRequestObject['spec']) => node(f, who).requestToken(BUILDER, asked(spec));
  const own = bound('Pod', made);
  t.truthy((await f.run(request('n1', own))).status?.token);
  t.truthy((await f.run(request('n1', { ...own, audiences: ['vault'] }))).status?.token);
  const { uid: _none, ...nameless } = own.boundObjectRef;
  const refused: [string, TokenRequestObject['spec'], RegExp][] = [
    ['n1', {}, /node requested token not bound to a pod$/],
    ['n1', { boundObjectRef: nameless }, /with a pod binding without a uid$/],
    ['n2', own, /cannot create resource "serviceaccounts\/token"/],
    ['n3', own, /bound to a pod scheduled on a different node$/],
    ['n1', { ...own, audiences: ['mail'] }, /^serviceaccounts "builder" is forbidden: audience "mail" not found/],
  ];
  for (const [who, spec, message] of refused) {
    const { code, message: told } = await refusal(f, request(who, spec));
    t.is(code, 403);
    t.regex(told, message);
  }
});

test('the ServiceAccount token is mounted in every container that has no mount of its own at that path', async (t) => {
  const f = await bench();
  const own = {
    name: 'own',
    image: 'x',
    volumeMounts: [{ name: 'v', mountPath: '/var/run/secrets/kubernetes.io/serviceaccount' }],
  };
  const spec = {
    volumes: [{ name: 'v', emptyDir: {} }],
    initContainers: [{ name: 'init', image: 'x' }, own],
  };
  const made = (await podOf(f, 'p', spec)) as Loose & {
    spec: { volumes: { name: string; projected?: unknown }[] } & Record<string, { volumeMounts: object[] }[]>;
  };
  const { volumes, initContainers = [], containers = [] } = made.spec;
  const [, access] = volumes;
  t.regex(access?.name ?? '', /^kube-api-access-[a-z0-9]{5}$/);
  const mount = { name: access?.name, readOnly: true, mountPath: '/var/run/secrets/kubernetes.io/serviceaccount' };
  t.deepEqual(containers[0]?.volumeMounts, [mount]);
  t.deepEqual(initContainers[0]?.volumeMounts, [mount]);
  t.like(initContainers[1]?.volumeMounts, [{ name: 'v' }]);
  t.deepEqual(access?.projected, {
    sources: [
      { serviceAccountToken: { expirationSeconds: 3607, path: 'token' } },
      { configMap: { name: 'kube-root-ca.crt', items: [{ key: 'ca.crt', path: 'ca.crt' }] } },
      {
        downwardAPI: {
          items: [{ path: 'namespace', fieldRef: { apiVersion: 'v1', fieldPath: 'metadata.namespace' } }],
        },
      },
    ],
    defaultMode: 420,
  });
});

const MOUNTS: [string, boolean | undefined, boolean | undefined, boolean][] = [
  ['automountServiceAccountToken is not set', undefined, undefined, true],
  ['its ServiceAccount disables automounting', false, undefined, false],
  ['the Pod enables automounting and its ServiceAccount disables it', false, true, true],
  ['the Pod disables automounting and its ServiceAccount enables it', true, false, false],
];
for (const [title, ofAccount, ofPod, want] of MOUNTS) {
  test(`a Pod ${want ? 'has a' : 'has no'} token volume when ${title}`, async (t) => {
    const f = await bench();
    const account = object('v1', 'ServiceAccount', 'quiet', { automountServiceAccountToken: ofAccount });
    await f.run(f.admin.create(ACCOUNTS, account));
    const made = await podOf(f, 'p', { serviceAccountName: 'quiet', automountServiceAccountToken: ofPod });
    t.is(((made['spec'] as { volumes?: unknown[] }).volumes ?? []).length, want ? 1 : 0);
  });
}

test('the audit annotations record the id of an issued token', async (t) => {
  const f = await bench();
  const annotations: Record<string, string> = {};
  const verbs = f.registry.verbsFor(ADMIN, annotations);
  const kind = f.registry.kinds.find(ACCOUNTS);
  if (kind === undefined) throw new Error('ServiceAccounts are served');
  const { status } = await f.run(verbs.requestToken(kind, BUILDER, asked(), {}));
  const { jti } = decodeJwt(status?.token ?? '')?.claims ?? {};
  t.deepEqual(annotations, {
    'authorization.k8s.io/decision': 'allow',
    'authentication.kubernetes.io/issued-credential-id': `JTI=${String(jti)}`,
  });
});

test('after a signing key rotation, old tokens stay valid until they expire or the old key is retired', async (t) => {
  const crypto = createSimCrypto({ clock: createSimWorld().clock(), prng: createPrng(5) });
  const seal = async (trust: TrustBundle): Promise<string> =>
    encodeHex(await encryptTrustWithKey(crypto, new Uint8Array(32), trust));
  const first = await createTrustBundle(crypto);
  const leaf = { certificatePem: '', privateKeyPem: '' };
  const keys = { peer: leaf, serving: leaf, trust: toPublicTrustBundle(first), clusterKey: '00'.repeat(32) };
  const use = async (trust: TrustBundle): Promise<object> =>
    Object.assign(keys, { trust: toPublicTrustBundle(trust), sealedTrust: await seal(trust) });
  await use(first);
  const tokens = createServiceAccountKeys({ crypto, keys, records: undefined as never });
  const f = await apiFixture({ tokens });
  await f.run(f.admin.create(ACCOUNTS, object('v1', 'ServiceAccount', 'builder')));
  const old = await tokenOf(f);
  const spreading = await beginCaRotation(crypto, first, 'serviceAccount', 0);
  await use(spreading);
  t.is(decodeJwt(await tokenOf(f))?.keyId, decodeJwt(old)?.keyId, 'all nodes must know the next key first');
  t.is((jsonWebKeys(tokens) as { keys: unknown[] }).keys.length, 2);
  const replaced = await switchSigningToNextCa(crypto, spreading, 'serviceAccount', 0);
  await use(replaced);
  const fresh = await tokenOf(f);
  t.not(decodeJwt(fresh)?.keyId, decodeJwt(old)?.keyId);
  t.deepEqual([await why(f, old), await why(f, fresh)], ['believed', 'believed']);
  await use(distrustFormerCa(crypto, replaced, 'serviceAccount'));
  t.deepEqual([await why(f, old), await why(f, fresh)], ['invalid bearer token', 'believed'], 'also one seen before');
});

test('jsonWebKeys publishes the signing key as a JSON Web Key Set', async (t) => {
  const keys = await tokenKeys();
  const { keyId: kid, x, y } = keys.publicKey;
  t.deepEqual(jsonWebKeys(keys), { keys: [{ use: 'sig', kty: 'EC', kid, crv: 'P-256', alg: 'ES256', x, y }] });
});
