/** Tests that validation rules that an earlier release did not have do not make stored objects unusable. */
import test from 'ava';
import { BUILT_IN_KINDS } from '#src/api/kinds.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import type { EndpointSlice } from '#src/api/objects/service.ts';
import { apiFixture } from '#test/support/api-fixture.ts';
import { controlPlane } from '#test/support/control-plane.ts';
import { core, DEPLOYMENTS, object, pod, PODS } from './admission/support.ts';

const place = { namespace: 'default' };
const labels = { app: 'web' };
/** The identity that restores a backup. */
const RESTORER = { user: 'system:apiserver', groups: ['system:masters'] };

test('a Deployment that is invalid today can be restored, gets its Pods, and can be scaled and deleted', async (t) => {
  const { admin, registry, run, pass, controllers } = await controlPlane();
  controllers.start(1);
  const { spec } = pod('p', {}, { lifecycle: { preStop: { sleep: { seconds: 60 } } } });
  const old = object('apps/v1', 'Deployment', 'web', {
    spec: { selector: { matchLabels: labels }, template: { metadata: { labels }, spec } },
  });
  await t.throwsAsync(run(admin.create(DEPLOYMENTS, old)), { message: /preStop\.sleep/ });
  await run(registry.clientFor(RESTORER).create(DEPLOYMENTS, old));
  await run(admin.patch(DEPLOYMENTS, 'web', { type: 'merge', body: { spec: { replicas: 2 } } }, place));
  await pass(2000);
  const { items } = await run(admin.list<Pod>(PODS, place));
  t.is(items.length, 2);
  await run(
    admin.patch(
      PODS,
      items[0]?.metadata.name ?? '',
      { type: 'merge', body: { metadata: { labels: { a: 'b' } } } },
      place,
    ),
  );
  await run(admin.delete(DEPLOYMENTS, 'web', place));
});

test('a stored Pod with an invalid IP address does not keep other Pods out of its Service', async (t) => {
  const { admin, registry, run, pass, controllers } = await controlPlane();
  controllers.start(1);
  await run(
    admin.create(
      core('services'),
      object('v1', 'Service', 'web', { spec: { selector: labels, ports: [{ port: 80 }] } }),
    ),
  );
  const create = async (name: string): Promise<void> => {
    await run(admin.create(PODS, { ...pod(name), metadata: { name, labels, ...place } }));
    await pass(3000);
  };
  await create('bad');
  const nonsense = { type: 'merge', body: { status: { podIP: 'nonsense', podIPs: [{ ip: 'nonsense' }] } } } as const;
  const status = { ...place, subresource: 'status' } as const;
  await t.throwsAsync(run(admin.patch(PODS, 'bad', nonsense, status)), { message: /status\.podIP/ });
  await run(registry.clientFor(RESTORER).patch(PODS, 'bad', nonsense, status));
  await create('good');
  const slices = { group: 'discovery.k8s.io', version: 'v1', resource: 'endpointslices' };
  const { items } = await run(
    admin.list<EndpointSlice>(slices, { ...place, labelSelector: 'kubernetes.io/service-name=web' }),
  );
  t.deepEqual(
    items.flatMap(({ endpoints = [] }) => endpoints.flatMap(({ addresses }) => addresses)),
    [(await run(admin.get<Pod>(PODS, 'good', place))).status?.podIP],
  );
});

const schema = {
  type: 'object',
  properties: { spec: { type: 'object', 'x-kubernetes-preserve-unknown-fields': true } },
};
const set = { type: 'array', 'x-kubernetes-list-type': 'set', items: { type: 'object' } };
const definition = (group: string, openAPIV3Schema: object) => ({
  metadata: { name: `boats.${group}` },
  spec: {
    group,
    scope: 'Cluster',
    names: { plural: 'boats', kind: 'Boat' },
    versions: [{ name: 'v1', served: true, storage: true, schema: { openAPIV3Schema } }],
  },
});
const never = { restartPolicy: 'Never', containers: [{ name: 'c', image: 'i' }] };
const rules = [
  { apiGroups: ['none.example.com'], apiVersions: ['v1'], operations: ['CREATE'], resources: ['nothings'] },
];

for (const [kindName, refusal, fields] of [
  ['CustomResourceDefinition', /api-approved/, definition('boats.k8s.io', schema)],
  ['CustomResourceDefinition', /must be atomic/, definition('example.com', { type: 'object', properties: { set } })],
  [
    'ValidatingAdmissionPolicy',
    /undefined field 'none'/,
    { spec: { matchConstraints: { resourceRules: rules }, validations: [{ expression: 'variables.none' }] } },
  ],
  [
    'CustomResourceDefinition',
    /must be a boolean or a schema/,
    definition('example.com', {
      type: 'object',
      properties: { spec: { type: 'object', additionalProperties: 'text' } },
    }),
  ],
  ['IngressClass', /path of a URL/, { spec: { controller: 'example.com/a b' } }],
  ['Job', /labels\[job-name\]/, { spec: { template: { metadata: { labels: { 'job-name': 'other' } }, spec: never } } }],
  ['Pod', /volumeID/, { spec: { ...never, volumes: [{ name: 'v', cinder: { volumeID: '' } }] } }],
  ['Pod', /schedulingGates/, { spec: { ...never, nodeName: 'a', schedulingGates: [{ name: 'a' }] } }],
  [
    'Pod',
    /overcommitted/,
    {
      spec: { ...never, containers: [{ name: 'c', image: 'i', resources: { requests: { 'example.com/gpu': '1' } } }] },
    },
  ],
  [
    'PodTemplate',
    /ephemeral containers/,
    { template: { spec: { ...never, ephemeralContainers: [{ name: 'e', image: 'i' }] } } },
  ],
  ['Pod', /overhead/, { spec: { ...never, overhead: { cpu: '1' } } }],
  [
    'Job',
    /not auto-generated/,
    { spec: { selector: { matchLabels: labels }, template: { metadata: { labels }, spec: never } } },
  ],
  [
    'CronJob',
    /capital letters/,
    { spec: { schedule: '@daily', timeZone: 'europe/berlin', jobTemplate: { spec: { template: { spec: never } } } } },
  ],
] as const)
  test(`a ${kindName} that is invalid today (${refusal.source}) can be restored, changed and deleted`, async (t) => {
    const { admin, registry, run } = await apiFixture();
    const kind = BUILT_IN_KINDS.find((one) => one.kind === kindName)!;
    const where = kind.namespaced ? place : {};
    const old = { apiVersion: kind.apiVersion, kind: kindName, metadata: { name: 'old', ...where }, ...fields };
    await t.throwsAsync(run(admin.create(kind, old)), { message: refusal });
    await run(registry.clientFor(RESTORER).create(kind, old));
    await run(
      admin.patch(kind, old.metadata.name, { type: 'merge', body: { metadata: { labels: { a: 'b' } } } }, where),
    );
    await run(admin.delete(kind, old.metadata.name, where));
  });
