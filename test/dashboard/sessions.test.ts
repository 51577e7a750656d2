/** Tests of signing in to the dashboard, and of cross-site requests. */
import test from 'ava';
import { ApiError } from '#src/api/api-error.ts';
import { UNLIMITED_RANGE_READ } from '#src/base/store/view.ts';
import { DASHBOARD_REQUESTS_PER_USER_MAX, DashboardRequestLimiter } from '#src/dashboard/request-limiter.ts';
import { parseAuditPolicy } from '#src/server/apiserver/audit/policy.ts';
import { isCrossSiteRequest } from '#src/server/apiserver/authenticate.ts';
import { createDashboard } from '#src/dashboard/dashboard.ts';
import { listReadableNamespaces } from '#src/dashboard/find.ts';
import { createDashboardSessions, DASHBOARD_SESSION_TTL_MS } from '#src/dashboard/sessions.ts';
import type { TokenKeys } from '#src/server/registry/tokens/tokens.ts';
import { createPrng, createSimRandom } from '#src/sim/random.ts';
import type { FakeAnswer, FakeRequest } from '#test/support/fake-exchange.ts';
import { serverFixture } from '#test/support/server-fixture.ts';
import { tokenKeys } from '#test/support/token-keys.ts';

async function fixture() {
  const withdrawn = new Set<string>();
  const keys: TokenKeys = { ...(await tokenKeys()), isWithdrawn: (fingerprint) => withdrawn.has(fingerprint) };
  const random = createSimRandom(createPrng(2));
  const f = await serverFixture(
    ({ registry, clock, replica: { reader } }) => ({
      extraRoutes: createDashboard({
        registry,
        random,
        files: {
          read: (name) =>
            Promise.resolve(
              name === 'index.html'
                ? { bytes: new TextEncoder().encode('<meta content="NONCE">'), isBrotli: false }
                : undefined,
            ),
        },
        sessions: createDashboardSessions({ keys, clock, random, registry }),
        objects: undefined as never,
        network: undefined as never,
        storage: undefined as never,
        moments: undefined as never,
        diagnose: undefined as never,
        doors: undefined as never,
        find: undefined as never,
        namespaces: (identity) => listReadableNamespaces({ registry, view: () => reader.local() }, identity),
        members: () => Promise.resolve({ by: 'n1', nodes: [], silent: {}, survival: null }),
      }),
    }),
    { tokens: keys },
  );
  const tokenOf = (answer: FakeAnswer): string => (answer.json as { token: string }).token;
  const bearer = (token: string): Partial<FakeRequest> => ({
    client: false,
    headers: { authorization: `Bearer ${token}` },
  });
  const pass = async (ms: number): Promise<void> =>
    await f.run(new Promise<void>((resolve) => f.clock.after(ms, resolve)));
  return { ...f, tokenOf, bearer, pass, withdrawn };
}

test('a client certificate gets a login token, which opens one session that authenticates its user until it expires', async (t) => {
  const f = await fixture();
  const login = f.tokenOf(
    await f.ask({ method: 'POST', url: '/ui/login', client: { commonName: 'ann', organizations: ['team'] } }),
  );
  const open = await f.ask({ method: 'POST', url: '/ui/session', ...f.bearer(login) });
  const session = f.tokenOf(open);
  const whoAmI = { kind: 'SelfSubjectReview', apiVersion: 'authentication.k8s.io/v1' };
  const url = '/apis/authentication.k8s.io/v1/selfsubjectreviews';
  const review = await f.ask({ method: 'POST', url, body: whoAmI, ...f.bearer(session) });
  t.like((review.json as { status: { userInfo: object } }).status.userInfo, {
    username: 'ann',
    groups: ['team', 'system:authenticated'],
  });

  t.is((await f.ask({ method: 'POST', url: '/ui/session', ...f.bearer(login) })).status, 401, 'a login works once');
  t.is((await f.ask({ url: '/api/v1/pods', ...f.bearer(login) })).status, 401, 'a login is no session');
  await f.pass(DASHBOARD_SESSION_TTL_MS);
  t.is((await f.ask({ url: '/api/v1/pods', ...f.bearer(session) })).status, 401);
});

test('a dashboard session ends when the certificate that started it is revoked', async (t) => {
  const f = await fixture();
  const client = { commonName: 'ann', organizations: ['system:masters'], fingerprint: 'f1' };
  const login = f.tokenOf(await f.ask({ method: 'POST', url: '/ui/login', client }));
  const session = f.tokenOf(await f.ask({ method: 'POST', url: '/ui/session', ...f.bearer(login) }));
  f.withdrawn.add('f2');
  t.is((await f.ask({ url: '/api/v1/pods', ...f.bearer(session) })).status, 200);
  f.withdrawn.add('f1');
  t.is((await f.ask({ url: '/api/v1/pods', ...f.bearer(session) })).status, 401);
});

test('a used login token and a sign-out apply on all nodes, and no token is written to the store', async (t) => {
  const f = await fixture();
  const client = { commonName: 'ann', organizations: [] };
  const login = f.tokenOf(await f.ask({ method: 'POST', url: '/ui/login', client }));
  // This simulates another node with the same store and the same key.
  const { registry, clock } = f;
  const keys = registry.tokens;
  const other = createDashboardSessions({ keys, clock, random: createSimRandom(createPrng(3)), registry });
  const { token } = await f.run(other.open(login));
  t.is((await f.ask({ method: 'POST', url: '/ui/session', ...f.bearer(login) })).status, 401, 'used on the other node');

  t.is((await f.ask({ url: '/ui/api/namespaces', ...f.bearer(token) })).status, 200);
  t.is((await f.ask({ method: 'POST', url: '/ui/logout', ...f.bearer(token) })).status, 200);
  t.is(
    (await f.ask({ url: '/ui/api/namespaces', ...f.bearer(token) })).status,
    401,
    'a copy of the token is worth nothing',
  );
  const { items } = f.replica.store.range({ from: '/kontiki/', to: '/kontiki0', ...UNLIMITED_RANGE_READ });
  const stored = items.map(({ key, value }) => key + new TextDecoder().decode(value.bytes)).join('\n');
  t.false([login, token].some((one) => stored.includes(one.split('.')[2] ?? '')));
});

test('a user with a certificate can end all their dashboard sessions and sign in again immediately', async (t) => {
  const f = await fixture();
  const client = { commonName: 'ann', organizations: [] };
  const signIn = async (): Promise<string> => {
    const login = f.tokenOf(await f.ask({ method: 'POST', url: '/ui/login', client }));
    return f.tokenOf(await f.ask({ method: 'POST', url: '/ui/session', ...f.bearer(login) }));
  };
  const statusWith = async (token: string) => (await f.ask({ url: '/ui/api/namespaces', ...f.bearer(token) })).status;
  const lost = await signIn();
  const other = await signIn();
  t.is(await statusWith(lost), 200);
  await f.pass(10);
  t.is(
    (await f.ask({ method: 'POST', url: '/ui/logout', client: { commonName: 'ben', organizations: [] } })).status,
    200,
  );
  t.is(await statusWith(lost), 200, 'another user ends nothing of hers');
  t.is((await f.ask({ method: 'POST', url: '/ui/logout', client })).status, 200);
  t.deepEqual([await statusWith(lost), await statusWith(other)], [401, 401]);
  await f.pass(10);
  t.is(await statusWith(await signIn()), 200);
});

test('signing out with a session token ends only that session; signing out everywhere also invalidates unused login tokens', async (t) => {
  const f = await fixture();
  const client = { commonName: 'ann', organizations: [] };
  const logins = [];
  for (const _ of [1, 2, 3]) logins.push(f.tokenOf(await f.ask({ method: 'POST', url: '/ui/login', client })));
  const open = (login = '') => f.ask({ method: 'POST', url: '/ui/session', ...f.bearer(login) });
  const sessions = [f.tokenOf(await open(logins[0])), f.tokenOf(await open(logins[1]))];
  const statuses = () =>
    Promise.all(sessions.map(async (one) => (await f.ask({ url: '/ui/api/namespaces', ...f.bearer(one) })).status));
  await f.ask({ method: 'POST', url: '/ui/logout', ...f.bearer(sessions[0] ?? ''), client });
  t.deepEqual(await statuses(), [401, 200]);
  await f.pass(10);
  await f.ask({ method: 'POST', url: '/ui/logout', client });
  t.deepEqual(await statuses(), [401, 401]);
  t.is((await open(logins[2])).status, 401);
});

test('the dashboard deletes its records of expired tokens when the next token is used', async (t) => {
  const f = await fixture();
  const spent = () =>
    f.replica.store.range({ from: '/kontiki/spent', to: '/kontiki/spent~', ...UNLIMITED_RANGE_READ }).count;
  const spend = (id: string) => {
    const issuedMs = f.clock.wallMs();
    const ends = { expiresMs: issuedMs + 60_000, untilMs: Infinity };
    return f.run(f.registry.revokeToken({ id, identity: { user: 'ann', groups: [] }, issuedMs, ...ends }));
  };
  t.true(await spend('a'));
  t.false(await spend('a'));
  t.true(await spend('b'));
  t.is(spent(), 2);
  await f.pass(120_000);
  await spend('c');
  t.is(spent(), 1);
});

test('a dashboard login requires a client certificate, and the session expires no later than that certificate', async (t) => {
  const f = await fixture();
  t.is((await f.ask({ method: 'POST', url: '/ui/login', client: false })).status, 401);
  const expiresMs = f.clock.wallMs() + 60_000;
  const client = { commonName: 'ann', organizations: [], expiresMs };
  const login = f.tokenOf(await f.ask({ method: 'POST', url: '/ui/login', client }));
  const opened = await f.ask({ method: 'POST', url: '/ui/session', ...f.bearer(login) });
  t.true((opened.json as { expiresMs: number }).expiresMs <= expiresMs);
});

test("the dashboard's Content-Security-Policy allows only its own scripts, and styles with a new nonce for each page load", async (t) => {
  const f = await fixture();
  const pages = [await f.ask({ url: '/ui/', client: false }), await f.ask({ url: '/ui/', client: false })];
  const nonces = pages.map(({ text }) => /content="(\w{32})"/.exec(text)?.[1]);
  t.not(nonces[0], nonces[1]);
  const policy = String(pages[0]?.headers['content-security-policy']);
  t.true(policy.includes("default-src 'none'") && policy.includes("script-src 'self'"));
  t.true(policy.includes(`'nonce-${nonces[0]}'`) && !policy.includes('unsafe'));
  t.is((await f.ask({ url: '/ui/../secret.js', client: false })).status, 404);
});

test("the dashboard's members endpoint serves administrators and denies users without a role for its path", async (t) => {
  const f = await fixture();
  t.is((await f.ask({ url: '/ui/api/members' })).status, 200);
  t.is((await f.ask({ url: '/ui/api/members', client: { commonName: 'ann', organizations: [] } })).status, 403);
});

test('users who may not list namespaces still get the namespaces in which they may list Pods', async (t) => {
  const f = await fixture();
  const ann = { commonName: 'ann', organizations: [] };
  const create = (url: string, body: object) =>
    f.ask({ method: 'POST', url: `/apis/rbac.authorization.k8s.io/v1/${url}`, body });
  const rules = [{ apiGroups: [''], resources: ['pods'], verbs: ['list'] }];
  await create('namespaces/kube-public/roles', { metadata: { name: 'pods' }, rules });
  await create('namespaces/kube-public/rolebindings', {
    metadata: { name: 'ann' },
    roleRef: { apiGroup: 'rbac.authorization.k8s.io', kind: 'Role', name: 'pods' },
    subjects: [{ kind: 'User', apiGroup: 'rbac.authorization.k8s.io', name: 'ann' }],
  });
  t.deepEqual((await f.ask({ url: '/ui/api/namespaces', client: ann })).json as string[], ['kube-public']);
  t.true(((await f.ask({ url: '/ui/api/namespaces' })).json as string[]).includes('default'));
});

test('the dashboard API rejects anonymous requests and limits the concurrent requests of each user', async (t) => {
  const f = await fixture();
  t.is((await f.ask({ url: '/ui/api/namespaces', client: false })).status, 401);
  const turns = new DashboardRequestLimiter();
  const end = Promise.withResolvers<void>();
  const running = Array.from({ length: DASHBOARD_REQUESTS_PER_USER_MAX }, () => turns.take('ann', () => end.promise));
  await t.throwsAsync(
    turns.take('ann', () => end.promise),
    { message: /try again/ },
  );
  await t.notThrowsAsync(turns.take('ben', () => Promise.resolve()));
  end.resolve();
  await Promise.all(running);
  await t.notThrowsAsync(turns.take('ann', () => Promise.resolve()));
});

const sites: [title: string, method: string, headers: Record<string, string>, isOther: boolean][] = [
  ['kubectl', 'POST', {}, false],
  ['the page itself', 'POST', { 'sec-fetch-site': 'same-origin', 'sec-fetch-mode': 'cors' }, false],
  ['a link from elsewhere', 'GET', { 'sec-fetch-site': 'cross-site', 'sec-fetch-mode': 'navigate' }, false],
  ['a form of another site', 'POST', { 'sec-fetch-site': 'cross-site', 'sec-fetch-mode': 'navigate' }, true],
  ['a script of another site', 'POST', { 'sec-fetch-site': 'cross-site', 'sec-fetch-mode': 'no-cors' }, true],
  [
    'a WebSocket of a page at another port',
    'GET',
    { 'sec-fetch-site': 'same-site', 'sec-fetch-mode': 'websocket' },
    true,
  ],
  ['a page behind a proxy', 'POST', { 'sec-fetch-site': 'cross-site', 'x-forwarded-for': '192.0.2.1' }, false],
];
for (const [title, method, headers, isOther] of sites)
  test(`isCrossSiteRequest classifies a request: ${title}`, (t) =>
    t.is(isCrossSiteRequest({ method, headers } as never), isOther));

test('a client certificate that the browser sends automatically does not authorize a cross-site request', async (t) => {
  const f = await fixture();
  const url = '/api/v1/secrets';
  t.is((await f.ask({ url, headers: { 'sec-fetch-site': 'same-origin', 'sec-fetch-mode': 'cors' } })).status, 200);
  t.is((await f.ask({ url, headers: { 'sec-fetch-site': 'cross-site', 'sec-fetch-mode': 'websocket' } })).status, 403);
});

test('opening a port from the dashboard appears in the audit log as a port-forward request', async (t) => {
  const lines: string[] = [];
  const random = createSimRandom(createPrng(2));
  const keys = await tokenKeys();
  const f = await serverFixture(
    ({ registry, clock }) => ({
      audit: {
        policy: parseAuditPolicy({ apiVersion: 'audit.k8s.io/v1', kind: 'Policy', rules: [{ level: 'Metadata' }] }),
        sink: { write: (line) => lines.push(new TextDecoder().decode(line)) > 0 },
        random,
      },
      extraRoutes: createDashboard({
        registry,
        random,
        files: undefined,
        sessions: createDashboardSessions({ keys, clock, random, registry }),
        objects: undefined as never,
        network: undefined as never,
        storage: undefined as never,
        moments: undefined as never,
        diagnose: undefined as never,
        find: undefined as never,
        namespaces: undefined as never,
        members: undefined as never,
        doors: {
          open: (_identity, { port }) =>
            port === 80
              ? Promise.resolve({ port: 4000, path: '/' })
              : Promise.reject(new ApiError(403, 'Forbidden', 'ann cannot create pods/portforward')),
        },
      }),
    }),
    { tokens: keys },
  );
  for (const port of [80, 81])
    await f.ask({ method: 'POST', url: `/ui/api/open?namespace=shop&pod=web-1&port=${port}` });
  const done = lines
    .map((line) => JSON.parse(line) as object)
    .filter((one) => 'stage' in one && one.stage === 'ResponseComplete');
  t.is(done.length, 2);
  t.like(done[0], {
    verb: 'create',
    user: { username: 'admin' },
    responseStatus: { code: 200 },
    objectRef: { resource: 'pods', subresource: 'portforward', namespace: 'shop', name: 'web-1' },
  });
  t.like(done[1], { responseStatus: { code: 403 } });
});
