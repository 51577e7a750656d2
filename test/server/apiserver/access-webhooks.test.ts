/** Tests of authorization and token webhooks, as real loopback servers that the API server queries. */
import test, { type ExecutionContext } from 'ava';
import { findKindByResource } from '#src/api/kinds.ts';
import { PODS } from '#src/api/resources.ts';
import { createDashboard } from '#src/dashboard/dashboard.ts';
import { listReadableNamespaces } from '#src/dashboard/find.ts';
import { createListPermissionCheckWithWebhook } from '#src/server/apiserver/listing.ts';
import { createUserScopedLister } from '#src/dashboard/lists.ts';
import { createPrng, createSimRandom } from '#src/sim/random.ts';
import { parseAuditPolicy } from '#src/server/apiserver/audit/policy.ts';
import type { RegistryConfig } from '#src/server/registry/registry.ts';
import { send, type FakeAnswer, type FakeRequest } from '#test/support/fake-exchange.ts';
import { loopback, type Loopback } from '#test/support/loopback.ts';
import { serverFixture } from '#test/support/server-fixture.ts';
import { runFor, settleBeside } from '#test/support/virtual.ts';
import { gateOf } from '#test/support/gate.ts';

const MAPS = '/api/v1/namespaces/default/configmaps';
const jane = { commonName: 'jane', organizations: ['people'] };
const map = (name: string) => ({ apiVersion: 'v1', kind: 'ConfigMap', metadata: { name } });

interface Access {
  user: string;
  groups: string[];
  resourceAttributes?: { verb: string; resource: string; namespace?: string; name?: string };
  nonResourceAttributes?: { path: string };
}

async function bench(
  t: ExecutionContext,
  answer: (spec: never) => object,
  settingsFor: (server: Loopback) => NonNullable<RegistryConfig['externalAuth']>,
) {
  const asked: unknown[] = [];
  const server = await loopback(
    t,
    (_request, { kind, apiVersion, spec }: { kind: string; apiVersion: string; spec: never }) => {
      asked.push(spec);
      return { kind, apiVersion, status: answer(spec) };
    },
  );
  const auditEvents: unknown[] = [];
  const audit = {
    policy: parseAuditPolicy({ apiVersion: 'audit.k8s.io/v1', kind: 'Policy', rules: [{ level: 'Metadata' }] }),
    sink: { write: (line: Uint8Array) => auditEvents.push(JSON.parse(new TextDecoder().decode(line))) > 0 },
    random: createSimRandom(createPrng(1)),
  };
  const f = await serverFixture(() => ({ audit }), { http: server.http }, { externalAuth: settingsFor(server) });
  const ask = async (request: FakeRequest): Promise<FakeAnswer> => {
    const given = f.open(request);
    await settleBeside(f.world, given.done);
    return given;
  };
  return { f, server, asked: asked as Access[], ask, auditEvents };
}

const access = (server: Loopback) => ({
  accessWebhook: { server, allowedCacheSeconds: 300, refusedCacheSeconds: 30 },
});

test('the authorization webhook may allow what RBAC does not, and each decision is cached', async (t) => {
  const may = ({ user, resourceAttributes: what }: Access): object =>
    user === 'jane' && what?.resource === 'configmaps' && what.verb !== 'delete'
      ? { allowed: true }
      : { allowed: false, reason: 'not in the book' };
  const b = await bench(t, may, access);
  t.is((await b.ask({ url: MAPS, client: jane })).status, 200);
  t.is((await b.ask({ url: MAPS, client: jane })).status, 200);
  t.is(b.asked.length, 1);
  t.like(b.asked[0], {
    user: 'jane',
    resourceAttributes: { verb: 'list', resource: 'configmaps', namespace: 'default' },
  });
  t.is((await b.ask({ method: 'POST', url: MAPS, client: jane, body: map('m') })).status, 201, 'with its body');
  const refused = await b.ask({ method: 'DELETE', url: `${MAPS}/m`, client: jane });
  t.is(refused.status, 403);
  t.regex(refused.text, /cannot delete resource \\"configmaps\\".*: not in the book/);
  t.like(b.auditEvents.at(-1), { annotations: { 'authorization.k8s.io/decision': 'forbid' } });
  t.is((await b.ask({ url: MAPS, client: false })).status, 403, 'and nobody else');
  t.is((await b.ask({ url: MAPS })).status, 200);
  t.true(
    b.asked.every(({ user }) => user !== 'admin'),
    'what is allowed here is not asked there',
  );
});

test('a cached webhook permission expires, and an unresponsive authorization webhook allows nothing', async (t) => {
  let isAllowed = true;
  const b = await bench(t, () => ({ allowed: isAllowed }), access);
  t.is((await b.ask({ url: MAPS, client: jane })).status, 200);
  isAllowed = false;
  t.is((await b.ask({ url: MAPS, client: jane })).status, 200);
  await runFor(b.f.world, 301_000);
  t.is((await b.ask({ url: MAPS, client: jane })).status, 403);
  await b.server.stop();
  await runFor(b.f.world, 31_000);
  const refused = await b.ask({ url: MAPS, client: jane });
  t.is(refused.status, 403);
  t.regex(refused.text, /authorization webhook does not answer/);
  t.is((await b.ask({ url: MAPS })).status, 200, 'the roles of the cluster go on');
});

test('the authorization webhook may allow impersonation and non-resource paths, and an access review reports its reason', async (t) => {
  const may = ({ user }: Access): object => ({ allowed: user === 'jane', reason: 'she is in the book' });
  const b = await bench(t, may, access);
  t.is((await b.ask({ url: '/metrics', client: jane })).status, 200);
  const headers = { 'impersonate-user': 'joe' };
  const asJoe = await b.ask({ url: MAPS, client: jane, headers });
  t.regex(asJoe.text, /User \\"joe\\" cannot list/);
  t.is(
    (await b.ask({ url: MAPS, client: { ...jane, commonName: 'joe' }, headers: { 'impersonate-user': 'jane' } }))
      .status,
    403,
  );
  const spec = { resourceAttributes: { verb: 'get', resource: 'pods' } };
  const url = '/apis/authorization.k8s.io/v1/selfsubjectaccessreviews';
  const review = await b.ask({ method: 'POST', url, client: jane, body: { spec } });
  t.like(review.json, { status: { allowed: true, reason: 'the authorization webhook allows it: she is in the book' } });
  const rulesUrl = '/apis/authorization.k8s.io/v1/selfsubjectrulesreviews';
  const rules = await b.ask({ method: 'POST', url: rulesUrl, client: jane, body: { spec: { namespace: 'default' } } });
  t.true((rules.json as { status: { incomplete: boolean } }).status.incomplete, 'the webhook may allow more');
});

test('the dashboard shows what the authorization webhook allows, even before any decision is cached', async (t) => {
  const may = ({ user, resourceAttributes: what, nonResourceAttributes: path }: Access): object => ({
    allowed: user === 'jane' && (path !== undefined || (what?.resource === 'pods' && what.namespace === 'default')),
  });
  const b = await bench(t, may, access);
  const { registry, replica } = b.f;
  const identity = { user: 'jane', groups: ['system:authenticated'] };
  const view = () => replica.reader.local();
  t.deepEqual(await listReadableNamespaces({ registry, view }, identity), ['default']);
  const lists = createUserScopedLister(registry, { ...identity, uid: '1' }, 'default');
  t.deepEqual([await lists.read(PODS), lists.hidden], [[], []]);
  const pods = findKindByResource(PODS);
  t.truthy(pods);
  const listing =
    pods && (await createListPermissionCheckWithWebhook(registry, { ...identity, uid: '2' }, pods, 'default'));
  t.deepEqual([listing?.('default'), listing?.('kube-system'), listing?.()], [true, false, false]);
  const members = () => Promise.resolve({ by: 'n1', nodes: [], silent: {}, survival: null });
  const page = createDashboard({ registry, random: createSimRandom(createPrng(1)), members } as never);
  const answer = send(gateOf(b.f).port(page).handle, {
    url: '/ui/api/members',
    client: jane,
  });
  await answer.done;
  t.is(answer.status, 200);
});

test('the token webhook authenticates bearer tokens, and its responses are cached', async (t) => {
  const known = ({ token }: { token: string }): object =>
    token === 'good' ? { authenticated: true, user: { username: 'jane', groups: ['system:masters'] } } : {};
  const b = await bench(t, known, (server) => ({ tokenWebhook: { server, cacheSeconds: 120 } }));
  const bearer = (token: string) => ({
    url: MAPS,
    client: false as const,
    headers: { authorization: `Bearer ${token}` },
  });
  t.is((await b.ask(bearer('good'))).status, 200);
  t.is((await b.ask(bearer('good'))).status, 200);
  t.is((await b.ask(bearer('bad'))).status, 401);
  t.is(b.asked.length, 2);
  await b.server.stop();
  t.is((await b.ask(bearer('good'))).status, 200, 'for as long as the answer is remembered');
  t.is((await b.ask(bearer('new'))).status, 401);
  await runFor(b.f.world, 121_000);
  t.is((await b.ask(bearer('good'))).status, 401);
});
