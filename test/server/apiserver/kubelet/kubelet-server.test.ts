/** Tests of the kubelet's own HTTP server: its authorization, and its choice of port. */
import test from 'ava';
import type { Peers } from '#src/base/ports/peers.ts';
import { kubeletPermissionsFor } from '#src/server/apiserver/kubelet/access.ts';
import { createKubeletServer, type KubeletServer } from '#src/server/apiserver/kubelet/kubelet-server.ts';
import type { Http, HttpServeOptions } from '#src/base/ports/http.ts';
import { KontikiError } from '#src/base/errors.ts';
import { apiFixture, type ApiFixture } from '#test/support/api-fixture.ts';
import { send, type FakeAnswer, type FakeRequest } from '#test/support/fake-exchange.ts';
import { gateOf } from '#test/support/gate.ts';

const RBAC = { group: 'rbac.authorization.k8s.io', version: 'v1' };
const LEAF = { certificatePem: '', privateKeyPem: '', clientAuthorityPem: '' };

interface Lab extends ApiFixture {
  server: KubeletServer;
  ask: (request: FakeRequest) => Promise<FakeAnswer>;
}

async function kubeletLab(taken: number[] = [], foreign = ''): Promise<Lab> {
  const f = await apiFixture();
  let served: HttpServeOptions | undefined;
  const http = {
    serve(options: HttpServeOptions) {
      const [{ host, port } = { host: '', port: 0 }] = options.listen;
      if (host === foreign) return Promise.reject(new KontikiError('HTTP_ADDRESS_UNAVAILABLE', `no ${host}`, 'never'));
      if (taken.includes(port))
        return Promise.reject(new KontikiError('HTTP_ADDRESS_IN_USE', `${port} is in use`, 'never'));
      served = options;
      return Promise.resolve({ ports: [port === 0 ? 40_000 : port], close: () => Promise.resolve() });
    },
  } as unknown as Http;
  const streams = {
    request: (node: string, _method: string, { path }: { path: string }) =>
      Promise.resolve({ status: 200, contentType: 'text/plain', body: `${node} ${path}` }),
  } as unknown as Peers;
  const server = createKubeletServer({
    http,
    clock: f.clock,
    log: f.log,
    registry: f.registry,
    gate: gateOf(f),
    streams,
    node: 'n1',
  });
  const ask = async (request: FakeRequest): Promise<FakeAnswer> => {
    const answer = send((one, response) => served?.handle(one, response), request);
    await f.run(answer.done);
    return answer;
  };
  return { ...f, server, ask };
}

for (const [path, ...subresources] of [
  ['/metrics', 'metrics'],
  ['/metrics/cadvisor', 'metrics'],
  ['/stats/summary', 'stats'],
  ['/pods', 'pods', 'proxy'],
  ['/runningpods/', 'pods', 'proxy'],
  ['/healthz', 'healthz', 'proxy'],
  ['/exec/ns/pod/c', 'proxy'],
  ['/metricsother', 'proxy'],
  ['/%6detrics', 'proxy'],
] as const)
  test(`the kubelet path ${path} needs permission for one of nodes/${subresources.join(', nodes/')}`, (t) => {
    t.deepEqual(kubeletPermissionsFor('GET', path), { verb: 'get', subresources: [...subresources] });
  });

test("a user with get on nodes/metrics can read only the kubelet's metrics, and anonymous requests are rejected", async (t) => {
  const f = await kubeletLab();
  t.is(await f.run(f.server.start({ ...LEAF, host: '10.0.0.1', port: 10_250 })), 10_250);
  const rules = [{ apiGroups: [''], resources: ['nodes/metrics'], verbs: ['get'] }];
  const role = { apiVersion: 'rbac.authorization.k8s.io/v1', kind: 'ClusterRole', metadata: { name: 'm' }, rules };
  await f.run(f.admin.create({ ...RBAC, resource: 'clusterroles' }, role));
  const binding = {
    apiVersion: 'rbac.authorization.k8s.io/v1',
    kind: 'ClusterRoleBinding',
    metadata: { name: 'm' },
    roleRef: { apiGroup: RBAC.group, kind: 'ClusterRole', name: 'm' },
    subjects: [{ kind: 'User', apiGroup: RBAC.group, name: 'prometheus' }],
  };
  await f.run(f.admin.create({ ...RBAC, resource: 'clusterrolebindings' }, binding));
  const client = { commonName: 'prometheus', organizations: [] };
  t.is((await f.ask({ url: '/metrics?x=1', client })).text, 'n1 /metrics');
  for (const url of ['/stats/summary', '/pods', '/configz', '/containerLogs/default/web/c'])
    t.is((await f.ask({ url, client })).status, 403, url);
  t.is((await f.ask({ url: '/metrics', client: false })).status, 401);
  // The kubelet ignores impersonation headers, even from a user who may impersonate at the API server.
  t.is((await f.ask({ url: '/pods', headers: { 'impersonate-user': 'nobody' } })).text, 'n1 /pods');
  t.is((await f.ask({ url: '/pods', method: 'POST' })).status, 405);
  t.is((await f.ask({ url: '/containerLogs/default/web/c' })).status, 404);
  t.is((await f.ask({ url: '/exec/default/web' })).status, 400);
});

test('the kubelet server falls back to a free port, listens on all addresses behind NAT, and is optional if no port is free', async (t) => {
  const second = await kubeletLab([10_250]);
  t.is(await second.run(second.server.start({ ...LEAF, host: '10.0.0.1', port: 10_250 })), 40_000);
  const translated = await kubeletLab([], '203.0.113.7');
  t.is(await translated.run(translated.server.start({ ...LEAF, host: '203.0.113.7', port: 10_250 })), 10_250);
  const none = await kubeletLab([10_250, 0]);
  t.is(await none.run(none.server.start({ ...LEAF, host: '10.0.0.1', port: 10_250 })), undefined);
});
