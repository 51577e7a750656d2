/** The conformance tests whose backend is a Pod behind a Service, and some that wait for Pods. */
import type { ExecutionContext } from 'ava';
import type { Lab } from '#test/support/lab.ts';
import { isLong } from '#test/sim/seeds.ts';
import type { Json } from './asked.ts';
import { realCluster, SERVICE, SPACE, sweep, type RealCluster } from './real-cluster.ts';
import { WEBHOOK_ROWS, type REAL_ROWS } from './rows-more.ts';
import { askedWith, CASES, CRDS, type Case, type Hooked } from './webhook-cases.ts';

type Body = (t: ExecutionContext, c: RealCluster, h: Hooked) => Promise<void>;

const clientOf = (c: RealCluster, path: string): object => ({
  service: { namespace: SPACE, name: SERVICE, path, port: 443 },
  caBundle: c.caBundle,
});

function hookedAt(t: ExecutionContext, c: RealCluster, row: string): Hooked {
  return {
    call: c.call,
    ...askedWith(t, c.call, () => clientOf(c, `/${row.toLowerCase()}`)),
    async attach() {
      const container = { name: 'main', image: 'sleep', command: ['sleep', '600'] };
      const pod = { apiVersion: 'v1', kind: 'Pod', metadata: { name: 'p' }, spec: { containers: [container] } };
      t.is((await c.call('POST', '/api/v1/namespaces/default/pods', pod)).status, 201);
      await c.until('the Pod runs', async () => {
        const { object } = await c.call('GET', '/api/v1/namespaces/default/pods/p');
        return (object['status'] as { phase?: string }).phase === 'Running';
      });
      const attached = await c.lab.kubectl('attach', 'p', '--pod-running-timeout=20s');
      t.is(attached.code, 1);
      return attached.stderr;
    },
  };
}

/** The conformance rows that run only in the real cluster, plus two other rows that need running Pods. */
const real: Record<keyof typeof REAL_ROWS | 'scaleDeployment' | 'replicaSets', Body> = {
  async convertOne(t, c, h) {
    await h.done('POST', CRDS, converting(c, 'v1'));
    const made = await h.done('POST', `${CROSS}/v1/namespaces/default/crosses`, cross('a', 'v1', { hostPort: 'h:80' }));
    t.is(made['hostPort'], 'h:80');
    const shown = await h.done('GET', `${CROSS}/v2/namespaces/default/crosses/a`);
    t.like(shown, { apiVersion: 'cross.example.com/v2', host: 'h', port: '80' });
    t.is(shown['hostPort'], undefined);
  },
  async convertList(t, c, h) {
    const definition = await h.done('POST', CRDS, converting(c, 'v1'));
    await h.done('POST', `${CROSS}/v1/namespaces/default/crosses`, cross('a', 'v1', { hostPort: 'h:80' }));
    const { versions } = definition['spec'] as { versions: { name: string }[] };
    const stored = versions.map((version) => ({ ...version, storage: version.name === 'v2' }));
    await h.done('PATCH', `${CRDS}/crosses.cross.example.com`, { spec: { versions: stored } });
    await h.done('POST', `${CROSS}/v2/namespaces/default/crosses`, cross('b', 'v2', { host: 'i', port: '81' }));
    const items = async (version: string): Promise<Json[]> =>
      (await h.done('GET', `${CROSS}/${version}/namespaces/default/crosses`))['items'] as Json[];
    t.deepEqual(
      (await items('v1')).map((one) => one['hostPort']),
      ['h:80', 'i:81'],
    );
    t.deepEqual(
      (await items('v2')).map((one) => [one['host'], one['port']]),
      [
        ['h', '80'],
        ['i', '81'],
      ],
    );
  },
  async aggregator(t, c, h) {
    const services = '/apis/apiregistration.k8s.io/v1/apiservices';
    const name = 'v1alpha1.wardle.example.com';
    const spec = { group: 'wardle.example.com', version: 'v1alpha1', groupPriorityMinimum: 2000, versionPriority: 200 };
    await h.done('POST', services, {
      apiVersion: 'apiregistration.k8s.io/v1',
      kind: 'APIService',
      metadata: { name, labels: { e2e: 'sample' } },
      spec: { ...spec, service: { namespace: SPACE, name: SERVICE }, caBundle: c.caBundle },
    });
    await c.until('it is available', async () => {
      const { status } = (await h.done('GET', `${services}/${name}`)) as {
        status?: { conditions?: { reason: string }[] };
      };
      return status?.conditions?.some(({ reason }) => reason === 'Passed');
    });
    const flunders = '/apis/wardle.example.com/v1alpha1/namespaces/default/flunders';
    await h.done('POST', flunders, {
      apiVersion: 'wardle.example.com/v1alpha1',
      kind: 'Flunder',
      metadata: { name: 'f' },
    });
    t.is(((await h.done('GET', flunders))['items'] as Json[])[0]?.metadata.name, 'f');
    // The stock kubectl finds the aggregated resource through discovery.
    const listed = await c.lab.kubectl('get', 'flunders', '-o', 'name');
    t.is(listed.stdout, 'flunder.wardle.example.com/f\n', listed.stderr);
    t.is((await c.lab.kubectl('delete', 'flunder', 'f')).code, 0);
    t.deepEqual((await h.done('GET', flunders))['items'], []);
    const updated = { type: 'StatusUpdated', status: 'True', reason: 'E2E', message: 'Set from an e2e test' };
    const read = await h.done('GET', `${services}/${name}/status`);
    const { conditions } = read['status'] as { conditions: object[] };
    const put = await h.done('PUT', `${services}/${name}/status`, {
      ...read,
      status: { conditions: [...conditions, updated] },
    });
    t.like((put['status'] as { conditions: object[] }).conditions.at(-1), updated);
    const patched = await h.done('PATCH', `${services}/${name}`, { metadata: { labels: { patched: 'yes' } } });
    t.like(patched.metadata, { labels: { patched: 'yes' } });
    await h.done('DELETE', `${services}?labelSelector=patched%3Dyes`);
    t.is((await h.call('GET', flunders)).status, 404);
  },
  async scaleDeployment(t, c, h) {
    await h.done('POST', DEPLOYMENTS, deployment(1));
    await c.until('one is ready', async () => (await statusOf(h, `${DEPLOYMENTS}/d`)).readyReplicas === 1);
    const scale = await h.done('GET', `${DEPLOYMENTS}/d/scale`);
    await h.done('PUT', `${DEPLOYMENTS}/d/scale`, { ...scale, spec: { replicas: 2 } });
    await c.until('two are ready', async () => (await statusOf(h, `${DEPLOYMENTS}/d`)).readyReplicas === 2);
    const patched = await h.done('PATCH', `${DEPLOYMENTS}/d/scale`, { spec: { replicas: 3 } });
    t.like(patched, { kind: 'Scale', spec: { replicas: 3 } });
    await c.until('three are ready', async () => (await statusOf(h, `${DEPLOYMENTS}/d`)).readyReplicas === 3);
    await removed(c, h, 'Foreground');
  },
  async cascade(t, c, h) {
    await h.done('POST', DEPLOYMENTS, deployment(1));
    await c.until('its ReplicaSet', async () => (await itemsOf(h, SETS)).length === 1);
    await removed(c, h, 'Background');
    await c.until(
      'nothing is left',
      async () => (await itemsOf(h, SETS)).length === 0 && (await podsOf(h)).length === 0,
    );
    t.is((await h.call('GET', `${DEPLOYMENTS}/d`)).status, 404);
  },
  async orphan(t, c, h) {
    await h.done('POST', DEPLOYMENTS, deployment(1));
    await c.until('its ReplicaSet', async () => (await itemsOf(h, SETS)).length === 1);
    await c.until('its Pod', async () => (await podsOf(h)).length === 1);
    await removed(c, h, 'Orphan');
    const [set, ...others] = await itemsOf(h, SETS);
    t.deepEqual(others, []);
    t.is(set?.metadata['ownerReferences'], undefined);
    t.is((await podsOf(h)).length, 1);
    await h.done('DELETE', SETS);
    await c.until('nothing is left', async () => (await podsOf(h)).length === 0);
  },
  async replicaSets(t, c, h) {
    const { spec } = deployment(2) as { spec: object };
    for (const name of ['a', 'b'])
      await h.done('POST', SETS, {
        apiVersion: 'apps/v1',
        kind: 'ReplicaSet',
        metadata: { name, labels: LABELS },
        spec,
      });
    await c.until('four are ready', async () => {
      const all = (await itemsOf(h, SETS)) as unknown as { status: { readyReplicas?: number } }[];
      return all.every(({ status }) => status.readyReplicas === 2);
    });
    t.is((await itemsOf(h, `${SETS}?labelSelector=app%3Dd`)).length, 2);
    await h.done('DELETE', `${SETS}?labelSelector=app%3Dd`);
    await c.until(
      'nothing is left',
      async () => (await itemsOf(h, SETS)).length === 0 && (await podsOf(h)).length === 0,
    );
  },
};

const CROSS = '/apis/cross.example.com';
const cross = (name: string, version: string, rest: object): object => ({
  apiVersion: `cross.example.com/${version}`,
  kind: 'Cross',
  metadata: { name },
  ...rest,
});

function converting(c: RealCluster, storage: string): object {
  const openAPIV3Schema = { type: 'object', 'x-kubernetes-preserve-unknown-fields': true };
  return {
    apiVersion: 'apiextensions.k8s.io/v1',
    kind: 'CustomResourceDefinition',
    metadata: { name: 'crosses.cross.example.com' },
    spec: {
      group: 'cross.example.com',
      scope: 'Namespaced',
      names: { plural: 'crosses', kind: 'Cross' },
      versions: ['v1', 'v2'].map((name) => ({
        name,
        served: true,
        storage: name === storage,
        schema: { openAPIV3Schema },
      })),
      conversion: {
        strategy: 'Webhook',
        webhook: { conversionReviewVersions: ['v1'], clientConfig: clientOf(c, '/convert') },
      },
    },
  };
}

const DEPLOYMENTS = '/apis/apps/v1/namespaces/default/deployments';
const SETS = '/apis/apps/v1/namespaces/default/replicasets';
const LABELS = { app: 'd' };
const deployment = (replicas: number): object => ({
  apiVersion: 'apps/v1',
  kind: 'Deployment',
  metadata: { name: 'd' },
  spec: {
    replicas,
    selector: { matchLabels: LABELS },
    template: {
      metadata: { labels: LABELS },
      spec: {
        terminationGracePeriodSeconds: 1,
        containers: [{ name: 'main', image: 'sleep', command: ['sleep', '600'] }],
      },
    },
  },
});

const itemsOf = async (h: Hooked, url: string): Promise<Json[]> => (await h.done('GET', url))['items'] as Json[];
const podsOf = async (h: Hooked): Promise<Json[]> => await itemsOf(h, '/api/v1/namespaces/default/pods');
const statusOf = async (h: Hooked, url: string): Promise<{ readyReplicas?: number }> =>
  (await h.done('GET', url))['status'] as { readyReplicas?: number };

async function removed(c: RealCluster, h: Hooked, propagationPolicy: string): Promise<void> {
  await h.done('DELETE', `${DEPLOYMENTS}/d`, { kind: 'DeleteOptions', apiVersion: 'v1', propagationPolicy });
  await c.until('the Deployment is gone', async () => (await h.call('GET', `${DEPLOYMENTS}/d`)).status === 404);
}

/**
 * The webhook cases that a normal run tests with a Pod as the backend: a request about a running Pod, a request about a
 * new Pod, and a webhook whose Service does not respond. These suffice because the server treats all webhook responses
 * alike, and webhooks.sim.test.ts runs all cases.
 */
const BY_A_POD: readonly Case['row'][] = ['denyAttach', 'mutateDefaults', 'failClosed'];

/**
 * Runs the cases in which a Pod is the admission webhook, the conversion webhook or the aggregated API server. They
 * need exclusive use of the namespace `default` and of all webhooks.
 */
export async function podCases(t: ExecutionContext, lab: Lab): Promise<void> {
  const c = await realCluster(lab);
  try {
    for (const { row, body } of CASES.filter((one) => isLong || BY_A_POD.includes(one.row))) {
      t.log(WEBHOOK_ROWS[row].name);
      await body(t, hookedAt(t, c, row));
      await sweep(t, c);
    }
    for (const [row, body] of Object.entries(real)) {
      t.log(row);
      await body(t, c, hookedAt(t, c, row));
      await sweep(t, c);
    }
  } finally {
    c.close();
  }
}
