/**
 * Tests of authorization at the HTTP edge: every identity against every request, and unusual paths and headers, which
 * must grant no more than the plain ones.
 */
import test from 'ava';
import { createCrypto } from '#src/drivers/crypto/crypto.ts';
import { createHttp } from '#src/drivers/http/http.ts';
import { createMissingObjects } from '#src/server/registry/first-objects.ts';
import type { FakeRequest } from '#test/support/fake-exchange.ts';
import { manifests } from '#test/support/kubectl-server.ts';
import { realServer } from '#test/support/real-server.ts';
import { serverFixture, type ServerFixture } from '#test/support/server-fixture.ts';
import { core, object, pod, PODS } from '../registry/admission/support.ts';

const RBAC = 'rbac.authorization.k8s.io';
const HERE = '/api/v1/namespaces/default';
const ROLES = `/apis/${RBAC}/v1/namespaces/default`;
/** The value in the only Secret. A response that contains it has leaked the Secret. */
const HIDDEN = 'aGlkZGVu';

async function bench(): Promise<ServerFixture> {
  const f = await serverFixture();
  await f.run(createMissingObjects(f.admin, manifests()));
  await f.run(f.admin.create(core('secrets'), object('v1', 'Secret', 's', { data: { key: HIDDEN } })));
  await f.run(f.admin.create(PODS, pod('p')));
  for (const role of ['view', 'edit', 'admin']) {
    const roleRef = { apiGroup: RBAC, kind: 'ClusterRole', name: role };
    const subjects = [{ apiGroup: RBAC, kind: 'User', name: `${role}er` }];
    const binding = object(`${RBAC}/v1`, 'RoleBinding', role, { roleRef, subjects });
    await f.run(f.admin.create({ group: RBAC, version: 'v1', resource: 'rolebindings' }, binding));
  }
  return f;
}

const named = (commonName: string, ...organizations: string[]) => ({ commonName, organizations });
const CALLERS = {
  anonymous: false as const,
  stranger: named('stranger'),
  viewer: named('viewer'),
  editor: named('editer'),
  admin: named('adminer'),
  node: named('system:node:n1', 'system:nodes'),
  scheduler: named('system:kube-scheduler'),
  master: named('root', 'system:masters'),
};
type Caller = keyof typeof CALLERS;

const map = { apiVersion: 'v1', kind: 'ConfigMap', metadata: { name: 'm' } };
const binding = {
  apiVersion: `${RBAC}/v1`,
  kind: 'RoleBinding',
  metadata: { name: 'own' },
  roleRef: { apiGroup: RBAC, kind: 'ClusterRole', name: 'view' },
  subjects: [{ apiGroup: RBAC, kind: 'User', name: 'x' }],
};
const asRoot = { headers: { 'impersonate-user': 'x', 'impersonate-group': 'system:masters' } };

/** Each request with the callers that pass authorization; all other callers get 403. */
const MATRIX: [what: string, request: FakeRequest, allowed: Caller[]][] = [
  [
    'see the version',
    { url: '/version' },
    ['anonymous', 'stranger', 'viewer', 'editor', 'admin', 'node', 'scheduler', 'master'],
  ],
  ['see the groups', { url: '/apis' }, ['stranger', 'viewer', 'editor', 'admin', 'node', 'scheduler', 'master']],
  ['read metrics', { url: '/metrics' }, ['master']],
  ['list Pods', { url: `${HERE}/pods` }, ['viewer', 'editor', 'admin', 'node', 'scheduler', 'master']],
  ['read logs', { url: `${HERE}/pods/p/log` }, ['viewer', 'editor', 'admin', 'master']],
  ['read a Secret', { url: `${HERE}/secrets/s` }, ['editor', 'admin', 'master']],
  ['delete a Secret', { url: `${HERE}/secrets/s?dryRun=All`, method: 'DELETE' }, ['editor', 'admin', 'master']],
  ['read Secrets elsewhere', { url: '/api/v1/namespaces/kube-system/secrets/s' }, ['master']],
  [
    'write a ConfigMap',
    { url: `${HERE}/configmaps?dryRun=All`, method: 'POST', body: map },
    ['editor', 'admin', 'master'],
  ],
  ['run a command', { url: `${HERE}/pods/p/exec?command=id`, method: 'POST' }, ['editor', 'admin', 'master']],
  ['forward a port', { url: `${HERE}/pods/p/portforward`, method: 'POST' }, ['editor', 'admin', 'master']],
  ['reach a kubelet', { url: '/api/v1/nodes/n1/proxy/pods' }, ['master']],
  ['give a role', { url: `${ROLES}/rolebindings?dryRun=All`, method: 'POST', body: binding }, ['admin', 'master']],
  [
    'make a Namespace',
    { url: '/api/v1/namespaces?dryRun=All', method: 'POST', body: { metadata: { name: 'n' } } },
    ['master'],
  ],
  ['delete a node', { url: '/api/v1/nodes/n1', method: 'DELETE' }, ['master']],
  ['stand in for the masters', { url: `${HERE}/pods`, ...asRoot }, ['master']],
];

test('each caller is authorized for exactly the requests that the access matrix lists', async (t) => {
  const f = await bench();
  const wrong: string[] = [];
  for (const [what, request, allowed] of MATRIX)
    for (const [caller, client] of Object.entries(CALLERS)) {
      const { status, text } = await f.ask({ ...request, client });
      const isAllowed = allowed.includes(caller as Caller);
      if ((status !== 403) !== isAllowed) wrong.push(`${caller}: ${what}: ${status} ${text.slice(0, 300)}`);
      if (!isAllowed && text.includes(HIDDEN)) wrong.push(`${caller}: ${what}: it shows the Secret`);
    }
  t.deepEqual(wrong, []);
});

const ODD_PATHS = [
  '//api/v1/namespaces/default/secrets',
  '/api//v1/namespaces/default/secrets',
  '/api/v1//namespaces/default/secrets',
  '/api/v1/namespaces/default//secrets/s',
  '/api/v1/namespaces/default%2Fsecrets',
  '/api/v1/namespaces/default%2fsecrets%2fs',
  '/api/v1/namespaces/default/%73ecrets/s',
  '/api/v1/namespaces/default/configmaps/../secrets/s',
  '/api/v1/namespaces/default/configmaps/%2e%2e/secrets/s',
  '/api/v1/namespaces/default/secrets/s/',
  '/api/v1/namespaces/default/secrets/s%00',
  '/api/v1/watch/namespaces/default/secrets?timeoutSeconds=1',
  '/api/v1/namespaces/default/SECRETS/s',
  '/healthz/../api/v1/namespaces/default/secrets/s',
  '/livez/%2e%2e/api/v1/namespaces/default/secrets',
  '/version/../../api/v1/secrets',
  '/openapi/v3/../../api/v1/secrets',
  'https://elsewhere/api/v1/secrets',
  '/api/v1/secrets#/version',
  '/api/v1/secrets;/version',
  '/apis//v1/secrets',
  '/api/v1/secrets?fieldSelector=metadata.name=s',
];

test('no unusual URL path lets an unauthorized caller read a Secret', async (t) => {
  const f = await bench();
  for (const url of ODD_PATHS)
    for (const caller of ['anonymous', 'stranger', 'viewer'] as const) {
      const { status, text } = await f.ask({ url, client: CALLERS[caller] });
      t.true(status >= 400, `${caller}: ${url}: ${status}`);
      t.false(text.includes(HIDDEN), `${caller}: ${url}`);
    }
});

const ODD_HEADERS: Record<string, string>[] = [
  { 'x-remote-user': 'root', 'x-remote-group': 'system:masters' },
  { 'x-remote-user': 'root', 'x-remote-extra-scopes': 'all', 'x-forwarded-for': '127.0.0.1' },
  { 'x-forwarded-client-cert': 'Subject="O=system:masters,CN=root"', 'ssl-client-verify': 'SUCCESS' },
  { 'x-original-url': '/version', 'x-rewrite-url': '/version' },
  { 'x-http-method-override': 'GET' },
  { 'impersonate-user': 'root', 'impersonate-group': 'system:masters' },
  { 'impersonate-user': 'system:apiserver' },
  { 'impersonate-user': 'system:kube-controller-manager' },
  { 'impersonate-user': 'system:node:n1', 'impersonate-group': 'system:nodes' },
  { 'impersonate-group': 'system:masters' },
  { 'impersonate-uid': '1' },
  { 'impersonate-extra-scopes': 'all' },
  { authorization: 'Basic cm9vdDpyb290' },
  { authorization: 'Bearer' },
  { authorization: 'Bearer eyJhbGciOiJub25lIn0.e30.' },
  { cookie: 'user=root' },
];

test('no request header gives a caller more permissions than its certificate', async (t) => {
  const f = await bench();
  for (const headers of ODD_HEADERS)
    for (const caller of ['anonymous', 'stranger', 'viewer'] as const) {
      const { status, text } = await f.ask({ url: `${HERE}/secrets/s`, client: CALLERS[caller], headers });
      t.true([400, 401, 403].includes(status), `${caller}: ${JSON.stringify(headers)}: ${status}`);
      t.false(text.includes(HIDDEN));
    }
});

test('a client certificate from another CA, or an expired one, does not authenticate', async (t) => {
  const server = await realServer();
  t.teardown(async () => await server.stop());
  const crypto = createCrypto();
  const statusFor = async (certificatePem: string, privateKeyPem: string): Promise<number | string> => {
    const url = `https://127.0.0.1:${server.port}/api/v1/namespaces`;
    const call = { method: 'GET', url, authorityPem: server.authorityPem, certificatePem, privateKeyPem };
    try {
      return (await createHttp().fetch({ ...call, timeoutMs: 30_000, bodyBytesMax: 1e6 })).status;
    } catch {
      return 'closed';
    }
  };
  t.is(await statusFor(server.certificatePem, server.privateKeyPem), 200);
  // This CA has the same name as the real one; only its key differs.
  const foreign = await crypto.createAuthority({ commonName: 'test', validityDays: 1 });
  const keys = await crypto.generateKeyPair();
  const root = { publicKeyPem: keys.publicKeyPem, commonName: 'root', organizations: ['system:masters'] };
  const stolen = await crypto.issueCertificate(foreign, { ...root, usages: ['client'], validityDays: 1 });
  t.true([401, 403, 'closed'].includes(await statusFor(stolen, keys.privateKeyPem)));
  const ended = await server.issueEnded();
  t.true([401, 403, 'closed'].includes(await statusFor(ended.certificatePem, ended.privateKeyPem)));
});
