/** Tests which changes the Pod resize subresource allows, with Kubernetes' error messages. */
import test from 'ava';
import { serverFixture } from '#test/support/server-fixture.ts';

const POD = '/api/v1/namespaces/default/pods/p';
type Resources = Record<'requests' | 'limits', Record<string, string>>;
type Loose = Record<string, unknown> & {
  metadata: { generation: number };
  spec: { containers: { resources: unknown; image: string }[] };
};

const BURSTABLE: Resources = { requests: { cpu: '100m', memory: '64Mi' }, limits: { cpu: '200m', memory: '128Mi' } };

async function resized(resources: object, patch: object, status?: object) {
  const f = await serverFixture();
  const body = {
    apiVersion: 'v1',
    kind: 'Pod',
    metadata: { name: 'p' },
    spec: { containers: [{ name: 'c', image: 'i', resources }] },
  };
  await f.ask({ method: 'POST', url: '/api/v1/namespaces/default/pods', body });
  if (status !== undefined) {
    const headers = { 'content-type': 'application/merge-patch+json' };
    await f.ask({ method: 'PATCH', url: `${POD}/status`, body: { status }, headers });
  }
  const headers = { 'content-type': 'application/strategic-merge-patch+json' };
  return await f.ask({ method: 'PATCH', url: `${POD}/resize`, body: patch, headers });
}

const container = (resources: object, rest: object = {}) => ({
  spec: { containers: [{ name: 'c', resources, ...rest }] },
});

test('a Pod resize changes cpu and memory and increments the generation, but ignores the other fields sent', async (t) => {
  const { status, json } = await resized(
    BURSTABLE,
    container({ requests: { cpu: '150m' }, limits: { cpu: '300m' } }, { image: 'other' }),
  );
  t.is(status, 200);
  const { metadata, spec } = json as unknown as Loose;
  t.is(metadata.generation, 2);
  t.deepEqual(spec.containers[0]?.resources, {
    requests: { cpu: '150m', memory: '64Mi' },
    limits: { cpu: '300m', memory: '128Mi' },
  });
  t.is(spec.containers[0]?.image, 'i');
});

const QOS = 'Pod QOS Class may not change as a result of resizing';
const running = {
  containerStatuses: [{ name: 'c', image: 'i', imageID: '', ready: true, restartCount: 0, state: { running: {} } }],
};
for (const [what, before, patch, status, want] of [
  ['a change of the QoS class', BURSTABLE, container({ requests: { cpu: '200m', memory: '128Mi' } }), undefined, QOS],
  ['requests where there were none', {}, container({ requests: { cpu: '1' } }), undefined, QOS],
  [
    'a removed limit',
    BURSTABLE,
    container({ limits: { cpu: null } }),
    undefined,
    'spec.containers[0].resources.limits: Forbidden: resource limits cannot be removed',
  ],
  [
    'a removed request',
    { requests: { cpu: '1', memory: '1Mi' } },
    container({ requests: { cpu: null } }),
    undefined,
    'spec.containers[0].resources.requests: Forbidden: resource requests cannot be removed',
  ],
  [
    'a request above the limit',
    BURSTABLE,
    container({ requests: { cpu: '1' } }),
    undefined,
    'must be less than or equal to cpu limit of 200m',
  ],
  [
    'a resource other than cpu and memory',
    BURSTABLE,
    container({ limits: { 'ephemeral-storage': '1Gi' } }),
    undefined,
    'spec: Forbidden: only cpu and memory resources are mutable',
  ],
  [
    'a node that does not support resizing',
    BURSTABLE,
    container({ requests: { cpu: '150m' } }),
    running,
    'spec: Forbidden: Pod running on node without support for resize',
  ],
] as const) {
  test(`a Pod resize is rejected with 422: ${what}`, async (t) => {
    const answer = await resized(before, patch, status);
    t.is(answer.status, 422, answer.text);
    t.true((answer.json as { message: string }).message.includes(want), answer.text);
  });
}

test("a Pod resize beyond the node's allocatable resources is rejected with 403", async (t) => {
  const f = await serverFixture();
  const node = { apiVersion: 'v1', kind: 'Node', metadata: { name: 'n' } };
  await f.ask({ method: 'POST', url: '/api/v1/nodes', body: node });
  const headers = { 'content-type': 'application/merge-patch+json' };
  const allocatable = { cpu: '2', memory: '1Gi' };
  await f.ask({ method: 'PATCH', url: '/api/v1/nodes/n/status', body: { status: { allocatable } }, headers });
  const spec = { nodeName: 'n', containers: [{ name: 'c', image: 'i', resources: { requests: { cpu: '1' } } }] };
  const body = { apiVersion: 'v1', kind: 'Pod', metadata: { name: 'p' }, spec };
  await f.ask({ method: 'POST', url: '/api/v1/namespaces/default/pods', body });
  const grow = async (cpu: string) =>
    await f.ask({
      method: 'PATCH',
      url: `${POD}/resize`,
      body: container({ requests: { cpu } }),
      headers: { 'content-type': 'application/strategic-merge-patch+json' },
    });
  t.is((await grow('2')).status, 200);
  const refused = await grow('3');
  t.is(refused.status, 403);
  const why = "node didn't have enough allocatable resources: cpu, requested: 3000, allocatable: 2000";
  t.like(refused.json, {
    message: `pods "p" is forbidden: ${why}`,
    details: { causes: [{ reason: 'NodeCapacity', message: why }] },
  });
});

test("a resize of a Pod's own resources or of a volume in memory is refused, and its containers can still be resized", async (t) => {
  const f = await serverFixture();
  const spec = {
    resources: { limits: { memory: '400Mi' } },
    volumes: [{ name: 'v', emptyDir: { medium: 'Memory', sizeLimit: '1Mi' } }],
    containers: [{ name: 'c', image: 'i', resources: BURSTABLE }],
  };
  const body = { apiVersion: 'v1', kind: 'Pod', metadata: { name: 'p' }, spec };
  t.is((await f.ask({ method: 'POST', url: '/api/v1/namespaces/default/pods', body })).status, 201);
  const headers = { 'content-type': 'application/strategic-merge-patch+json' };
  const resize = (patch: object) => f.ask({ method: 'PATCH', url: `${POD}/resize`, body: patch, headers });
  for (const resources of [{ limits: { memory: '200Mi' } }, null]) {
    const { status, json } = await resize({ spec: { resources } });
    t.is(status, 422);
    t.regex(JSON.stringify(json), /spec.resources: Forbidden: a Pod's own resources cannot be resized in place/);
  }
  const { json } = await resize({ spec: { volumes: [{ name: 'v', emptyDir: { sizeLimit: '2Mi' } }] } });
  t.regex(JSON.stringify(json), /spec.volumes\[0].emptyDir: Forbidden: a volume cannot be resized in place/);
  t.is((await resize(container({ limits: { memory: '200Mi' } }))).status, 200);
});
