/**
 * Requests every route in the route tables as four unauthorized users. A new route must reject all of them, or be
 * listed here with the reason why it does not.
 */
import test, { type ExecutionContext } from 'ava';
import type { HttpClientIdentity } from '#src/base/ports/http.ts';
import { createMetrics } from '#src/base/metrics.ts';
import { readDiskTextFile } from '#src/cluster/identity.ts';
import { createPrng, createSimRandom } from '#src/sim/random.ts';
import { createLogRoutes } from '#src/node/routes/log-routes.ts';
import { createMetricsRoutes } from '#src/node/routes/metrics-routes.ts';
import { AUDIT_LOG_DEFAULTS } from '#src/server/apiserver/audit/log-file.ts';
import { parseAuditPolicy } from '#src/server/apiserver/audit/policy.ts';
import { createApiRequestGate } from '#src/server/apiserver/gate.ts';
import { kubeletRoutes } from '#src/server/apiserver/kubelet/kubelet-server.ts';
import { findRoute, type NodeHttpRoute } from '#src/server/apiserver/route.ts';
import { Stage } from '#test/cluster/stage.ts';
import { apiFixture } from '#test/support/api-fixture.ts';
import { send, type FakeAnswer, type FakeRequest } from '#test/support/fake-exchange.ts';
import { settle } from '#test/support/virtual.ts';

const STRANGERS: Record<string, HttpClientIdentity | false> = {
  'system:anonymous': false,
  nobody: { commonName: 'nobody', organizations: [] },
  'admin-of-other': { commonName: 'admin-of-other', organizations: [] },
  'system:node:a9': { commonName: 'system:node:a9', organizations: ['system:nodes'] },
};

/** Routes open to everyone. They reveal nothing about the cluster, or check their own secret. */
const OPEN = [
  ...['GET /cluster/v1/ca', 'POST /cluster/v1/join', 'POST /cluster/v1/reach', 'POST /cluster/v1/federation/admit'],
  ...['* /ui', '* /ui/*', 'POST /ui/login', 'POST /ui/session', 'POST /ui/logout'],
  ...['GET /ui/openid', 'GET /ui/openid/begin', 'GET /ui/openid/back'],
];
/** Routes open to every authenticated user. They return only what that user may read. */
const SIGNED_IN = [
  ...['GET /cluster/v1/why', '* /ui/clusters/*', '* /telemetry/v1/logs'],
  ...[
    'overview',
    'diagnoses',
    'namespaces',
    'find',
    'network',
    'reach',
    'storage',
    'moments',
    'clusters',
    'charts',
    'chart',
    'changed',
    'then',
    'along',
  ].map((name) => `GET /ui/api/${name}`),
];

/** A canary string that appears in everything in the namespace `shop`, and in no request. */
const PRIVATE = 'c4nary';
const QUERIES = [
  'namespace=shop&type=pod&name=web&pod=web&port=80&q=c4n&resource=configmaps&from=shop/web&to=shop/web',
  'q=c4n&type=deployment&name=web',
];

const POLICY = parseAuditPolicy({
  apiVersion: 'audit.k8s.io/v1',
  kind: 'Policy',
  rules: [{ level: 'RequestResponse' }],
});
const RBAC = 'rbac.authorization.k8s.io';
const ADMIN_OF_OTHER = {
  metadata: { name: 'boss' },
  roleRef: { apiGroup: RBAC, kind: 'ClusterRole', name: 'cluster-admin' },
  subjects: [{ kind: 'User', name: 'admin-of-other' }],
};

interface Port {
  routes: readonly NodeHttpRoute[];
  ask: (request: FakeRequest) => Promise<FakeAnswer>;
  auditLog: () => Promise<string>;
}

async function walk(
  t: ExecutionContext,
  { routes, ask, auditLog }: Port,
  paths: readonly string[] = [],
): Promise<void> {
  const requests = [
    ...routes.flatMap(({ method, path }) =>
      (method === '*' ? ['GET', 'POST'] : [method]).map((one) => ({
        method: one,
        path: path.replace(/^\*$/, '/x').replace('*', 'x'),
      })),
    ),
    ...paths.map((path) => ({ method: 'GET', path })),
  ];
  const reached = new Set<NodeHttpRoute | undefined>();
  const expected = new Map<string, string>();
  for (const { method, path } of requests)
    for (const [user, client] of Object.entries(STRANGERS))
      for (const query of QUERIES) {
        const route = findRoute(routes, { method, url: path });
        reached.add(route);
        const name = `${route?.method} ${route?.path}`;
        const id = `walk-${expected.size}`;
        const body = method === 'POST' ? { secret: PRIVATE } : undefined;
        const { status, text } = await ask({
          method,
          url: `${path}?${query}`,
          client,
          headers: { 'audit-id': id },
          body,
        });
        const what = `${user}: ${method} ${path} is answered ${status} ${text.slice(0, 200)}`;
        const isAnswered = OPEN.includes(name) || (client !== false && SIGNED_IN.includes(name));
        if (!isAnswered) t.true(status === 401 || status === 403, what);
        t.not(status, 500, what);
        t.false(text.includes(PRIVATE), what);
        expected.set(id, `${user} ${status}`);
      }
  t.deepEqual(
    routes.filter((route) => !reached.has(route)),
    [],
  );
  const lines = (await auditLog()).split('\n').filter((line) => line.includes('"walk-'));
  t.false(lines.join().includes(PRIVATE), 'the bodies of these routes are never recorded');
  type Event = {
    auditID: string;
    stage: string;
    requestURI: string;
    user: { username: string };
    responseStatus: { code: number };
    annotations?: Record<string, string>;
  };
  const done = lines.map((line) => JSON.parse(line) as Event).filter(({ stage }) => stage === 'ResponseComplete');
  t.deepEqual(
    new Map(done.map(({ auditID, user, responseStatus }) => [auditID, `${user.username} ${responseStatus.code}`])),
    expected,
  );
  const misread = done.filter(
    ({ responseStatus: { code }, annotations }) =>
      (annotations?.['authorization.k8s.io/decision'] === 'allow') !== code < 400 && (code < 400 || code === 401),
  );
  t.deepEqual(misread, [], 'what succeeds was allowed, and what is not authenticated was not');
  for (const { requestURI, responseStatus, annotations } of done)
    if (requestURI.startsWith('/cluster/v1/status') && responseStatus.code === 403)
      t.is(annotations?.['authorization.k8s.io/decision'], 'forbid');
}

test('no server route reveals data of a namespace to an unauthorized user, and every request is audited', async (t) => {
  const stage = new Stage({ seed: 5, nodes: 1 });
  const { cluster } = stage;
  cluster.node('n1').config.audit = { ...AUDIT_LOG_DEFAULTS, policy: POLICY };
  await cluster.up();
  const create = async (path: string, object: object): Promise<void> => {
    const { status, body } = await stage.call('n1', 'POST', path, object);
    t.is(status, 201, JSON.stringify(body));
  };
  for (const name of ['shop', 'other']) await create('/api/v1/namespaces', { metadata: { name } });
  const rules = [{ apiGroups: ['*'], resources: ['*'], verbs: ['*'] }];
  await create(`/apis/${RBAC}/v1/clusterroles`, { metadata: { name: 'cluster-admin' }, rules });
  await create(`/apis/${RBAC}/v1/namespaces/other/rolebindings`, ADMIN_OF_OTHER);
  const metadata = { name: PRIVATE };
  const containers = [{ name: 'c', image: PRIVATE, env: [{ name: 'A', value: PRIVATE }] }];
  await create('/api/v1/namespaces/shop/configmaps', { metadata, data: { a: PRIVATE } });
  await create('/api/v1/namespaces/shop/pods', {
    metadata: { name: 'web' },
    spec: { containers, nodeSelector: { a: PRIVATE } },
  });
  const claim = { accessModes: ['ReadWriteOnce'], resources: { requests: { storage: '1Mi' } } };
  await create('/api/v1/namespaces/shop/persistentvolumeclaims', { metadata, spec: claim });
  const kubeconfig = { type: 'kontiki.io/kubeconfig', stringData: { kubeconfig: `current-context: ${PRIVATE}` } };
  for (const name of ['x', PRIVATE])
    await create('/api/v1/namespaces/kube-system/secrets', { metadata: { name }, ...kubeconfig });
  await stage.pass(2000);
  const { node, disk } = cluster.node('n1').process!;
  const { routes, handle } = node.api()!;
  const ask = async (request: FakeRequest): Promise<FakeAnswer> => {
    const answer = send(handle, request);
    await settle(cluster.world, answer.done);
    return answer;
  };
  for (const path of ['/ui/api/find', '/ui/api/storage', '/ui/api/clusters', '/ui/clusters/x/api'])
    t.regex((await ask({ url: `${path}?${QUERIES[0]}` })).text, /c4nary/, `the walk would see a leak at ${path}`);
  const auditLog = async (): Promise<string> => {
    await stage.pass(1000);
    return (await settle(cluster.world, readDiskTextFile(disk, 'audit/audit.log'))) ?? '';
  };
  const paths = [
    '/ui/clusters/x/api',
    '/metrics',
    '/api/v1/namespaces/shop/configmaps',
    '/api/v1/namespaces/shop/pods/web/log',
  ];
  await walk(t, { routes, ask, auditLog }, paths);
  const impersonated = await ask({ url: '/cluster/v1/secrets/key', headers: { 'impersonate-user': 'ann' } });
  t.is(impersonated.status, 403);

  const client = { commonName: 'carol', organizations: [] };
  const askAsCarol = (): Promise<FakeAnswer> => ask({ url: '/cluster/v1/backups', client });
  t.is((await askAsCarol()).status, 403);
  await create(`/apis/${RBAC}/v1/clusterrolebindings`, {
    ...ADMIN_OF_OTHER,
    subjects: [{ kind: 'User', name: 'carol' }],
  });
  t.regex((await askAsCarol()).text, /this cluster has no backup schedule/, 'cluster-admin may use backups');
  t.is((await ask({ url: '/cluster/v1/secrets/key', client })).status, 403, 'but gets no keys');
});

for (const port of ['telemetry', 'kubelet'])
  test(`the routes of the ${port} reject unauthorized users, and every request is audited`, async (t) => {
    const { registry, clock, log, admin, run } = await apiFixture();
    const rules = [{ apiGroups: ['*'], resources: ['*'], verbs: ['*'] }];
    const of = (resource: string) => ({ group: RBAC, version: 'v1', resource });
    await run(admin.create(of('clusterroles'), { metadata: { name: 'cluster-admin' }, rules }));
    await run(admin.create(of('rolebindings'), ADMIN_OF_OTHER, { namespace: 'kube-public' }));
    let written = '';
    const sink = { write: (line: Uint8Array) => (written += new TextDecoder().decode(line)) !== '' };
    const audit = { policy: POLICY, sink, random: createSimRandom(createPrng(1)) };
    const leak = () => Promise.resolve({ status: 200, body: PRIVATE, contentType: 'text/plain' });
    const telemetry = { ask: leak, askAll: () => Promise.resolve({ answers: [], away: [] }) } as never;
    const routes =
      port === 'kubelet'
        ? kubeletRoutes({ registry, clock, node: 'n1', streams: { request: leak } as never })
        : [...createLogRoutes({ registry, telemetry, clock }), ...createMetricsRoutes({ registry, telemetry })];
    const { handle } = createApiRequestGate({ registry, clock, log, audit, metrics: createMetrics() }).port(routes);
    const ask = async (request: FakeRequest): Promise<FakeAnswer> => {
      const answer = send(handle, request);
      await run(answer.done);
      return answer;
    };
    const paths =
      port === 'kubelet'
        ? ['/pods', '/metrics', '/containerLogs/shop/web/c']
        : ['/prometheus/api/v1/query', '/prometheus/namespaces/shop/api/v1/query'];
    await walk(t, { routes, ask, auditLog: () => Promise.resolve(written) }, paths);
  });

// @ts-expect-error A route without a need does not compile.
export const WITHOUT_NEED: NodeHttpRoute = { method: 'GET', path: '/new', answer: () => ({}) };
