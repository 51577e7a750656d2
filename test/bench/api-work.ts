/**
 * `npm run bench -- api --only work` measures the API server's own work per request, in one process without network,
 * consensus or disk. It uses the CPU time of many short rounds, which background load affects little. Use it to compare
 * two versions of the program.
 */
import { createRandom } from '#src/drivers/random.ts';
import { createApiServer, type ApiServer } from '#src/server/apiserver/apiserver.ts';
import { createClock } from '#src/drivers/clock.ts';
import { createLog } from '#src/drivers/log/log.ts';
import type { KubeObject } from '#src/api/object.ts';
import type { Client } from '#src/client/client.ts';
import type { Http, HttpRequest, HttpResponse } from '#src/base/ports/http.ts';
import { createMissingObjects, defaultNamespaceObjects } from '#src/server/registry/first-objects.ts';
import { createRegistry } from '#src/server/registry/registry.ts';
import { memoryReplica } from '#test/support/memory-replica.ts';
import { TEST_VERSION } from '#test/support/server-fixture.ts';
import { configMap, CONFIG_MAPS } from './api-cluster.ts';
import { runningStatus } from './fake-nodes.ts';
import { percentile, row, titles } from './load.ts';

const ROUNDS = 45;
/** The number of initial rounds that are not measured, because V8 is still compiling. */
const WARM_UP_ROUNDS = 15;
const REQUESTS_A_ROUND = 200;
const AT_ONCE = 20;
const OBJECTS = 50;
const BINDINGS = 60;
const PODS = '/api/v1/namespaces/default/pods';
const TEAM = 'team';
const RBAC = { group: 'rbac.authorization.k8s.io', version: 'v1' };
const encoder = new TextEncoder();

type Ask = (method: string, url: string, body?: string) => Promise<void>;

export async function apiWork(): Promise<void> {
  const ports = { clock: createClock(), random: createRandom(), log: createLog({ level: 'error' }, 'bench') };
  const config = { serviceCidr: '10.96.0.0/16' };
  const registry = createRegistry({ ...ports, ...memoryReplica({ keepsLog: false }), config });
  const root = registry.clientFor({ user: 'root', groups: ['system:masters'] });
  await createMissingObjects(root, defaultNamespaceObjects());
  await bind(root);
  const server = createApiServer({
    ...ports,
    http: undefined as unknown as Http, // Only `start` uses the Http port.
    registry,
    config: { serverAddress: '127.0.0.1:6443', version: TEST_VERSION },
  });
  const admin = askerOf(server, 'system:masters');
  for (let at = 0; at < OBJECTS; at += 1) await admin('POST', CONFIG_MAPS, configMap(`base-${at}`));
  console.log('\n## The work of the API server alone, CPU µs for each request\n');
  titles(['verb', 'median', 'tenth']);
  await show('get', (n) => admin('GET', `${CONFIG_MAPS}/base-${n % OBJECTS}`));
  const user = askerOf(server, TEAM);
  await show(`get, by a user, ${BINDINGS} bindings`, (n) => user('GET', `${CONFIG_MAPS}/base-${n % OBJECTS}`));
  await show('create', (n) => admin('POST', CONFIG_MAPS, configMap(`new-${n}`)));
  await show('patch', (n) => admin('PATCH', `${CONFIG_MAPS}/base-${n % OBJECTS}`, `{"data":{"n":"${n}"}}`));
  await admin('POST', '/api/v1/namespaces/default/serviceaccounts', '{"metadata":{"name":"default"}}');
  await show('create a Pod', (n) => admin('POST', PODS, JSON.stringify(podOf(`pod-${n}`))));
  await show("patch a Pod's status", (n) =>
    admin('PATCH', `${PODS}/pod-${n}/status`, JSON.stringify({ status: runningStatus(n) })),
  );
}

function podOf(name: string): object {
  const container = { name: 'c', image: 'x', resources: { requests: { cpu: '100m', memory: '64Mi' } } };
  return { metadata: { name, labels: { app: 'web' } }, spec: { nodeName: 'n1', containers: [container] } };
}

/** Creates a ClusterRole and many bindings, of which only the last names the requesting group. */
async function bind(client: Client): Promise<void> {
  const rules = [{ apiGroups: [''], resources: ['configmaps'], verbs: ['get'] }];
  const role = { metadata: { name: 'reader' }, rules };
  await client.create({ ...RBAC, resource: 'clusterroles' }, role as KubeObject);
  for (let at = 1; at <= BINDINGS; at += 1) {
    const binding = {
      metadata: { name: `binding-${at}` },
      roleRef: { apiGroup: RBAC.group, kind: 'ClusterRole', name: 'reader' },
      subjects: [{ apiGroup: RBAC.group, kind: 'Group', name: at === BINDINGS ? TEAM : `team-${at}` }],
    };
    await client.create({ ...RBAC, resource: 'clusterrolebindings' }, binding as KubeObject);
  }
}

function askerOf(server: ApiServer, organization: string): Ask {
  const client = { commonName: 'somebody', organizations: [organization] };
  return (method, url, text) =>
    new Promise((resolve, reject) => {
      const body = encoder.encode(text ?? '');
      const type = method === 'PATCH' ? 'application/merge-patch+json' : 'application/json';
      const sent: Record<string, string> =
        text === undefined ? {} : { 'content-type': type, 'content-length': String(body.length) };
      const request: HttpRequest = {
        method,
        url,
        client,
        httpVersion: '1.1',
        remoteAddress: '127.0.0.1',
        headers: { host: '127.0.0.1', accept: 'application/json', ...sent },
        body: () => Promise.resolve(body),
      };
      server.handle(request, responseTo(resolve, reject));
    });
}

function responseTo(resolve: () => void, reject: (error: Error) => void): HttpResponse {
  let status = 0;
  return {
    closed: false,
    head: (given) => void (status = given),
    write: () => true,
    drained: () => Promise.resolve(),
    bufferedBytes: () => 0,
    end: () => (status < 300 ? resolve() : reject(new Error(String(status)))),
    abort: () => reject(new Error('broken off')),
    onClose: () => undefined,
  };
}

async function show(verb: string, ask: (n: number) => Promise<void>): Promise<void> {
  const costs: number[] = [];
  for (let round = 0; round < ROUNDS; round += 1) {
    const before = process.threadCpuUsage();
    for (let n = 0; n < REQUESTS_A_ROUND; n += AT_ONCE)
      await Promise.all(Array.from({ length: AT_ONCE }, (_, at) => ask(round * REQUESTS_A_ROUND + n + at)));
    const { user, system } = process.threadCpuUsage(before);
    if (round >= WARM_UP_ROUNDS) costs.push((user + system) / REQUESTS_A_ROUND);
  }
  row([verb, percentile(costs, 0.5), percentile(costs, 0.1)]);
}
