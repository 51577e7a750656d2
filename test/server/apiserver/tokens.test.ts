/**
 * Tests of bearer tokens at the HTTP edge: token requests, reviews, the issuer's discovery documents, and
 * impersonation.
 */
import test from 'ava';
import { decodeJwt } from '#src/server/registry/tokens/jwt.ts';
import { createMissingObjects } from '#src/server/registry/first-objects.ts';
import { decodeProtobuf } from '#src/api/protobuf.ts';
import { encodeProtobufObject } from '#src/api/protobuf-encode.ts';
import { REPEATED_HEADER_SEPARATOR } from '#src/base/ports/http.ts';
import { serverFixture, type ServerFixture } from '#test/support/server-fixture.ts';
import { manifests } from '#test/support/kubectl-server.ts';
import { tokenKeys } from '#test/support/token-keys.ts';
import { core, object } from '../registry/admission/support.ts';

const TOKEN = '/api/v1/namespaces/default/serviceaccounts/builder/token';
const MAPS = '/api/v1/namespaces/default/configmaps';
const PROTOBUF = 'application/vnd.kubernetes.protobuf';
const API = 'rbac.authorization.k8s.io/v1';
const ISSUER = 'https://kubernetes.default.svc.cluster.local';

async function bench(): Promise<ServerFixture> {
  const f = await serverFixture(undefined, { tokens: await tokenKeys() });
  await f.run(createMissingObjects(f.admin, manifests()));
  await f.run(f.admin.create(core('serviceaccounts'), object('v1', 'ServiceAccount', 'builder')));
  return f;
}

const bearer = (token: string) => ({ client: false as const, headers: { authorization: `Bearer ${token}` } });
async function tokenOf(f: ServerFixture): Promise<string> {
  const answer = await f.ask({ method: 'POST', url: TOKEN, body: { spec: {} } });
  return (answer.json as { status: { token: string } }).status.token;
}

test('a TokenRequest returns a token, as JSON and as protobuf', async (t) => {
  const f = await bench();
  const body = { apiVersion: 'authentication.k8s.io/v1', kind: 'TokenRequest', spec: { expirationSeconds: 1200 } };
  const plain = await f.ask({ method: 'POST', url: TOKEN, body });
  t.is(plain.status, 201);
  t.like(plain.json, { kind: 'TokenRequest', metadata: { name: 'builder', namespace: 'default' } });
  const binary = await f.ask({
    method: 'POST',
    url: TOKEN,
    headers: { 'content-type': PROTOBUF, accept: PROTOBUF },
    body: encodeProtobufObject(body),
  });
  t.is(binary.status, 201);
  t.is(binary.headers['content-type'], PROTOBUF);
  const { object: answer } = decodeProtobuf(binary.bytes);
  t.like(answer, { kind: 'TokenRequest', spec: { expirationSeconds: 1200, audiences: [ISSUER] } });
  t.regex((answer as { status: { token: string } }).status.token, /^[\w-]+\.[\w-]+\.[\w-]+$/);
});

test("a ServiceAccount token is authorized by RBAC under the account's user name", async (t) => {
  const f = await bench();
  const token = await tokenOf(f);
  const refused = await f.ask({ url: MAPS, ...bearer(token) });
  t.is(refused.status, 403);
  t.regex(refused.text, /User \\"system:serviceaccount:default:builder\\" cannot list resource \\"configmaps\\"/);
  const roleRef = { apiGroup: 'rbac.authorization.k8s.io', kind: 'ClusterRole', name: 'view' };
  const subjects = [{ kind: 'ServiceAccount', name: 'builder', namespace: 'default' }];
  const binding = { ...object(API, 'RoleBinding', 'b'), roleRef, subjects };
  const rbac = { group: 'rbac.authorization.k8s.io', version: 'v1', resource: 'rolebindings' };
  await f.run(f.admin.create(rbac, binding));
  t.is((await f.ask({ url: MAPS, ...bearer(token) })).status, 200);
});

test('an invalid token, or the token of a deleted ServiceAccount, gets status 401', async (t) => {
  const f = await bench();
  const token = await tokenOf(f);
  for (const wrong of [`${token}x`, 'nonsense', ''])
    t.is((await f.ask({ url: MAPS, ...bearer(wrong) })).status, 401, wrong);
  t.is((await f.ask({ url: MAPS, client: false, headers: { authorization: 'Basic YTpi' } })).status, 401);
  await f.run(f.admin.delete(core('serviceaccounts'), 'builder', { namespace: 'default' }));
  const gone = await f.ask({ url: MAPS, ...bearer(token) });
  t.is(gone.status, 401);
  t.like(gone.json, { kind: 'Status', reason: 'Unauthorized', message: 'Unauthorized' });
});

test('a client certificate takes precedence over a bearer token', async (t) => {
  const f = await bench();
  const answer = await f.ask({ url: MAPS, headers: { authorization: 'Bearer nonsense' } });
  t.is(answer.status, 200);
});

test('SelfSubjectReview and TokenReview report the same identity for a token', async (t) => {
  const f = await bench();
  const token = await tokenOf(f);
  const url = '/apis/authentication.k8s.io/v1/selfsubjectreviews';
  const own = await f.ask({
    method: 'POST',
    url,
    body: {},
    client: false,
    headers: { authorization: `bearer ${token}` },
  });
  t.is(own.status, 201, own.text);
  const { userInfo } = (own.json as { status: { userInfo: Record<string, unknown> } }).status;
  t.is(userInfo['username'], 'system:serviceaccount:default:builder');
  t.deepEqual(Object.keys(userInfo['extra'] as object), ['authentication.kubernetes.io/credential-id']);
  const review = async (spec: object) =>
    (await f.ask({ method: 'POST', url: '/apis/authentication.k8s.io/v1/tokenreviews', body: { spec } })).json as {
      status: object;
    };
  t.deepEqual((await review({ token })).status, { authenticated: true, user: userInfo, audiences: [ISSUER] });
  t.deepEqual((await review({ token: 'x' })).status, { authenticated: false, user: {}, error: 'invalid bearer token' });
  t.like(await review({ token, audiences: ['vault'] }), { status: { authenticated: false } });
});

test("the OIDC issuer's configuration and keys are served to ServiceAccounts, but not to other users", async (t) => {
  const f = await bench();
  const token = await tokenOf(f);
  const found = await f.ask({ url: '/.well-known/openid-configuration', ...bearer(token) });
  t.like(found.json, { issuer: ISSUER, jwks_uri: 'https://10.0.0.1:6443/openid/v1/jwks' });
  const keys = await f.ask({ url: '/openid/v1/jwks', ...bearer(token) });
  t.is(keys.headers['content-type'], 'application/jwk-set+json');
  const [key] = (keys.json as { keys: { kid: string }[] }).keys;
  t.is(decodeJwt(token)?.keyId, key?.kid ?? '');
  const stranger = { client: { commonName: 'eve', organizations: [] } };
  t.is((await f.ask({ url: '/openid/v1/jwks', ...stranger })).status, 403);
});

const BOB = { commonName: 'bob', organizations: [] };
const AS: [string, object[], Record<string, string>, number, RegExp][] = [
  [
    'nothing',
    [],
    { 'impersonate-user': 'eve' },
    403,
    /users \\"eve\\" is forbidden: User \\"bob\\" cannot impersonate/,
  ],
  ['a user', [{ resources: ['users'], resourceNames: ['eve'] }], { 'impersonate-user': 'eve' }, 200, /"eve"/],
  [
    'a user with a non-ASCII name',
    [{ resources: ['users'], resourceNames: ['Łukasz'] }],
    { 'impersonate-user': Buffer.from('Łukasz').toString('latin1') },
    200,
    /"Łukasz"/,
  ],
  [
    'another user',
    [{ resources: ['users'], resourceNames: ['eve'] }],
    { 'impersonate-user': 'ann' },
    403,
    /users \\"ann/,
  ],
  [
    'a user but not his group',
    [{ resources: ['users'] }],
    { 'impersonate-user': 'eve', 'impersonate-group': 'developers' },
    403,
    /groups \\"developers\\" is forbidden/,
  ],
  [
    'a user and a group',
    [{ resources: ['users', 'groups'] }],
    { 'impersonate-user': 'eve', 'impersonate-group': 'developers' },
    200,
    /"groups":\["developers","system:authenticated"\]/,
  ],
  [
    'a ServiceAccount, which comes with its groups',
    [{ resources: ['serviceaccounts'] }],
    { 'impersonate-user': 'system:serviceaccount:default:builder' },
    200,
    /"groups":\["system:serviceaccounts","system:serviceaccounts:default","system:authenticated"\]/,
  ],
  [
    'a uid and extra fields',
    [
      { resources: ['users'] },
      { apiGroups: ['authentication.k8s.io'], resources: ['uids', 'userextras/acme.com/team'] },
    ],
    {
      'impersonate-user': 'eve',
      'impersonate-uid': '7',
      'impersonate-extra-acme.com%2fteam': ['a', 'b'].join(REPEATED_HEADER_SEPARATOR),
    },
    200,
    /"uid":"7".*"extra":\{"acme.com\/team":\["a","b"\]\}/,
  ],
  [
    'a user but not the extra fields',
    [{ resources: ['users'] }],
    { 'impersonate-user': 'eve', 'impersonate-extra-scopes': 'all' },
    403,
    /cannot impersonate resource \\"userextras\/scopes\\" in API group \\"authentication.k8s.io\\" at the cluster scope/,
  ],
  [
    'a group without a user',
    [{ resources: ['groups'] }],
    { 'impersonate-group': 'x' },
    400,
    /without impersonating a user/,
  ],
];
for (const [title, rules, headers, code, told] of AS) {
  test(`a request by a user who may impersonate ${title} gets status ${code}`, async (t) => {
    const f = await bench();
    const role = {
      apiVersion: API,
      kind: 'ClusterRole',
      metadata: { name: 'stand-in' },
      rules: rules.map((rule) => ({ apiGroups: [''], verbs: ['impersonate'], ...rule })),
    };
    const rbac = (resource: string) => ({ group: 'rbac.authorization.k8s.io', version: 'v1', resource });
    await f.run(f.admin.create(rbac('clusterroles'), role));
    const binding = {
      apiVersion: API,
      kind: 'ClusterRoleBinding',
      metadata: { name: 'stand-in' },
      roleRef: { apiGroup: 'rbac.authorization.k8s.io', kind: 'ClusterRole', name: 'stand-in' },
      subjects: [{ kind: 'User', apiGroup: 'rbac.authorization.k8s.io', name: 'bob' }],
    };
    await f.run(f.admin.create(rbac('clusterrolebindings'), binding));
    const url = '/apis/authentication.k8s.io/v1/selfsubjectreviews';
    const answer = await f.ask({ method: 'POST', url, body: {}, client: BOB, headers });
    t.is(answer.status, code === 200 ? 201 : code, answer.text);
    t.regex(answer.text, told);
  });
}
