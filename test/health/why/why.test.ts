/**
 * Tests of `kontiki why`, which shows the chain from an object to the cause and a remedy, limited by the caller's
 * permissions.
 */
import test from 'ava';
import type { KubeObject } from '#src/api/object.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import type { PersistentVolume } from '#src/api/objects/storage.ts';
import {
  DEPLOYMENTS,
  EVENTS,
  PERSISTENT_VOLUMES,
  PODS,
  type ResourceRef,
  SECRETS,
  STATEFUL_SETS,
  STORAGE_CLASSES,
  VOLUME_CLAIMS,
} from '#src/api/resources.ts';
import { FEDERATION_LOCAL_SHARE_ANNOTATION } from '#src/api/well-known.ts';
import { formatWhyCommandOutput } from '#src/health/why/print.ts';
import { createMissingObjects } from '#src/server/registry/first-objects.ts';
import { explainWhyWaiting, type ActorReport, type SchedulingExplanation } from '#src/health/why/why.ts';
import { definitions as federationKinds } from '../../../.build/generators/federation/definitions.ts';
import { definitions } from '../../../.build/generators/gateway-api/definitions.ts';
import { controlPlane } from '#test/support/control-plane.ts';

/** Builds the smallest text that has the form of a PEM block. */
const pemOf = (label: string): string => `-----BEGIN ${label}-----\nMAA=\n-----END ${label}-----\n`;
const OLD = pemOf('CERTIFICATE');

const namespace = 'default';
const spec = { containers: [{ name: 'c', image: 'nginx:nope' }] };

async function lab() {
  const plane = await controlPlane();
  const { admin, controllers, registry, run } = plane;
  plane.kubelet.readyAfterMs = undefined;
  controllers.start(1);
  await plane.pass(500);
  const said: { kubelet?: ActorReport; placement?: SchedulingExplanation } = {};
  const why = (target: string, identity = admin.identity) => {
    const [type = '', name = ''] = target.split('/');
    const sources = {
      client: registry.clientFor(identity),
      controller: (of: { kind: string; namespace: string; name: string }) => Promise.resolve(controllers.viewActor(of)),
      kubelet: () => Promise.resolve(said.kubelet),
      placement: () => Promise.resolve(said.placement),
      copies: ({ spec }: PersistentVolume) =>
        spec?.csi?.volumeHandle === 'poor'
          ? {
              copies: [
                { node: 'n1', state: 'whole' as const, isThere: true },
                { node: 'n2', state: 'whole' as const, isThere: false },
              ],
              wanted: 2,
              loss: 'the loss of n1 loses the data',
              snapshots: 0,
            }
          : undefined,
      nowMs: plane.clock.wallMs(),
      certificate: () => Promise.resolve({ dnsNames: ['shop.example'], notBeforeMs: 0, notAfterMs: 1 }),
      elsewhere: (cluster: string) =>
        Promise.resolve(
          cluster === 'there'
            ? { chain: [{ kind: 'Pod', namespace, name: 'p', state: 'no image', transitions: [] }] }
            : undefined,
        ),
    };
    return run(explainWhyWaiting(sources, { type, name, namespace }));
  };
  const status = (name: string, body: object) =>
    run(admin.patch(PODS, name, { type: 'merge', body: { status: body } }, { namespace, subresource: 'status' }));
  const bind = (pod: Pod, node: string) => {
    const { name = '', uid = '' } = pod.metadata;
    return run(admin.batch([{ verb: 'bind', namespace, name, uid, node }]));
  };
  return { ...plane, why, said, status, bind };
}

const web: KubeObject & { spec: object } = {
  apiVersion: 'apps/v1',
  kind: 'Deployment',
  metadata: { name: 'web', namespace },
  spec: {
    replicas: 2,
    selector: { matchLabels: { app: 'web' } },
    template: { metadata: { labels: { app: 'web' } }, spec },
  },
};

test('`kontiki why` traces a Deployment through its ReplicaSet and Pod to a failing image pull, and prints the remedy last', async (t) => {
  const c = await lab();
  await c.run(c.admin.create(DEPLOYMENTS, web));
  await c.pass(1_000);
  const [pod] = (await c.run(c.admin.list<Pod>(PODS, { namespace }))).items;
  await c.bind(pod!, 'n1');
  const waiting = { reason: 'ImagePullBackOff', message: 'Back-off pulling image "nginx:nope": manifest unknown' };
  const container = { name: 'c', image: 'nginx:nope', imageID: '', ready: false, restartCount: 0, state: { waiting } };
  await c.status(pod!.metadata.name ?? '', { phase: 'Pending', containerStatuses: [container] });
  await c.pass(200);
  const found = await c.why('deploy/web');
  t.deepEqual(
    found.chain.map(({ kind }) => kind),
    ['Deployment', 'ReplicaSet', 'Pod'],
  );
  t.regex(
    found.chain[0]?.waitsFor ?? '',
    /^ReplicaSet web-\w+ \(the Deployment has 0 of 2 Pods available, 2 up to date\)$/,
  );
  t.regex(found.chain[2]?.waitsFor ?? '', /container c: ImagePullBackOff: Back-off pulling image "nginx:nope"/);
  t.regex(found.remedy ?? '', /correct the container's `image`/);
  const unasked = { ...container, state: { waiting: { reason: 'ImageInspectError', message: 'no answer' } } };
  await c.status(pod!.metadata.name ?? '', { phase: 'Pending', containerStatuses: [unasked] });
  await c.pass(200);
  t.regex((await c.why(`pod/${pod!.metadata.name}`)).remedy ?? '', /container runtime .* did not respond/);
  const text = formatWhyCommandOutput(found);
  t.regex(
    text,
    /^Deployment default\/web: waiting for Pods\n {2}waits for ReplicaSet[^]*\n {4}Pod default\/web-[^]*\nSuggested fix: /,
  );
});

test('`kontiki why` lists the nodes that reject an unscheduled Pod, and only their count for a user who may not read Nodes', async (t) => {
  const c = await lab();
  await c.run(c.admin.create(PODS, { apiVersion: 'v1', kind: 'Pod', metadata: { name: 'big', namespace }, spec }));
  c.said.placement = {
    fits: [],
    refused: [{ reason: 'Insufficient cpu', nodes: ['n1', 'n2'], remedy: 'ask for less' }],
  };
  const found = await c.why('pod/big');
  t.like(found.chain[0], { kind: 'Pod', name: 'big', state: 'Pending', placement: c.said.placement });
  t.is(found.remedy, 'ask for less');
  t.regex(formatWhyCommandOutput(found), /rejected by n1, n2: Insufficient cpu/);

  const role = {
    apiVersion: 'rbac.authorization.k8s.io/v1',
    kind: 'Role',
    metadata: { name: 'reader', namespace },
    rules: [{ apiGroups: [''], resources: ['pods'], verbs: ['get'] }],
  };
  const rbac = (resource: string) => ({ group: 'rbac.authorization.k8s.io', version: 'v1', resource });
  const binding = {
    apiVersion: 'rbac.authorization.k8s.io/v1',
    kind: 'RoleBinding',
    metadata: { name: 'reader', namespace },
    roleRef: { apiGroup: 'rbac.authorization.k8s.io', kind: 'Role', name: 'reader' },
    subjects: [{ apiGroup: 'rbac.authorization.k8s.io', kind: 'User', name: 'ann' }],
  };
  await c.run(c.admin.create(rbac('roles'), role));
  await c.run(c.admin.create(rbac('rolebindings'), binding));
  const ann = { user: 'ann', groups: ['system:authenticated'] };
  const seen = await c.why('pod/big', ann);
  t.deepEqual(seen.chain[0]?.placement?.refused[0]?.nodes, ['2 nodes']);
  await t.throwsAsync(c.why('deployment/web', ann), { message: /forbidden/ });
});

test('`kontiki why` reports a missing claim and an unknown resource type, and nothing for a healthy object', async (t) => {
  const c = await lab();
  const volumes = [{ name: 'v', persistentVolumeClaim: { claimName: 'data' } }];
  const pod = { apiVersion: 'v1', kind: 'Pod', metadata: { name: 'db', namespace }, spec: { ...spec, volumes } };
  await c.run(c.admin.create(PODS, pod));
  t.like(await c.why('pod/db'), { remedy: 'create claim data' });
  const claim = { accessModes: ['ReadWriteOnce'], resources: { requests: { storage: '1Gi' } }, storageClassName: 'no' };
  await c.run(
    c.admin.create(VOLUME_CLAIMS, {
      apiVersion: 'v1',
      kind: 'PersistentVolumeClaim',
      metadata: { name: 'data', namespace },
      spec: claim,
    } as KubeObject),
  );
  const found = await c.why('po/db');
  t.deepEqual(
    found.chain.map(({ kind, waitsFor }) => `${kind} ${waitsFor}`),
    ['Pod claim data', 'PersistentVolumeClaim StorageClass no, which does not exist'],
  );
  await t.throwsAsync(c.why('pot/db'), { message: /there is no type 'pot'/ });
  await t.throwsAsync(c.why('pod/none'), { message: /"none" not found/ });
  t.deepEqual((await c.why('ns/default')).chain, [
    {
      kind: 'Namespace',
      name: 'default',
      state: 'active',
      actor: { state: 'active', waitsFor: 'a change' },
      transitions: [],
    },
  ]);
});

test('`kontiki why` explains a claim that names a volume by that volume, and not by its class', async (t) => {
  const c = await lab();
  const create = (resource: ResourceRef, object: object) => c.run(c.admin.create(resource, object as KubeObject));
  await create(STORAGE_CLASSES, {
    metadata: { name: 'late' },
    provisioner: 'example.com/disks',
    volumeBindingMode: 'WaitForFirstConsumer',
  });
  const accessModes = ['ReadWriteOnce'];
  await create(VOLUME_CLAIMS, {
    metadata: { name: 'data', namespace },
    spec: { accessModes, resources: { requests: { storage: '1Gi' } }, storageClassName: 'late', volumeName: 'share' },
  });
  t.is((await c.why('pvc/data')).chain[0]?.waitsFor, 'PersistentVolume share, which does not exist');
  const volume = { accessModes, capacity: { storage: '1Gi' }, hostPath: { path: '/share' } };
  await create(PERSISTENT_VOLUMES, { metadata: { name: 'share' }, spec: volume });
  await c.pass(60_000);
  const { chain, remedy, diagnosis } = await c.why('pvc/data');
  t.is(chain[0]?.waitsFor, 'PersistentVolume share, which does not fit: storageClassName does not match');
  t.regex(remedy ?? '', /`spec.claimRef` to \{namespace: default, name: data\}/);
  t.is(diagnosis?.severity, 'bad');
});

test('`kontiki why` explains a claim whose expansion is pending and a claim that is smaller than its source', async (t) => {
  const c = await lab();
  const claimOf = (name: string, storage: string, more: object = {}, annotations: Record<string, string> = {}) =>
    c.run(
      c.admin.create(VOLUME_CLAIMS, {
        apiVersion: 'v1',
        kind: 'PersistentVolumeClaim',
        metadata: { name, namespace, annotations },
        spec: {
          accessModes: ['ReadWriteOnce'],
          resources: { requests: { storage } },
          storageClassName: 'replicated',
          ...more,
        },
      } as KubeObject),
    );
  await c.run(
    c.admin.create(STORAGE_CLASSES, {
      apiVersion: 'storage.k8s.io/v1',
      kind: 'StorageClass',
      metadata: { name: 'replicated' },
      provisioner: 'replicated.kontiki',
      volumeBindingMode: 'WaitForFirstConsumer',
    } as KubeObject),
  );
  await claimOf('data', '2Gi', { volumeName: 'v' });
  const body = { status: { phase: 'Bound', capacity: { storage: '1Gi' } } };
  await c.run(c.admin.patch(VOLUME_CLAIMS, 'data', { type: 'merge', body }, { namespace, subresource: 'status' }));
  const growing = await c.why('pvc/data');
  t.is(growing.chain[0]?.waitsFor, 'volume expansion from 1Gi to 2Gi');
  t.regex(growing.remedy ?? '', /start a Pod/);

  const source = { dataSource: { kind: 'PersistentVolumeClaim', name: 'data' } };
  await claimOf('small', '10Mi', source, { 'volume.kubernetes.io/selected-node': 'n1' });
  const volumes = [{ name: 'v', persistentVolumeClaim: { claimName: 'small' } }];
  await c.run(
    c.admin.create(PODS, {
      apiVersion: 'v1',
      kind: 'Pod',
      metadata: { name: 'db', namespace },
      spec: { ...spec, volumes },
    }),
  );
  c.said.placement = { fits: [{ node: 'n1', score: 1, parts: {} }], refused: [] } as unknown as SchedulingExplanation;
  const found = await c.why('pod/db');
  t.deepEqual(
    found.chain.map(({ waitsFor }) => waitsFor),
    ['claim small', 'a larger request than 10Mi: claim data, its data source, has 1Gi'],
  );
  t.is(found.remedy, 'recreate it with a request of 1Gi');
});

test('`kontiki why` names the cause and the remedy for Jobs and other kinds', async (t) => {
  const c = await lab();
  const core = (resource: string) => ({ group: '', version: 'v1', resource });
  const batch = (resource: string) => ({ group: 'batch', version: 'v1', resource });
  const make = (resource: { group: string; version: string; resource: string }, object: object) =>
    c.run(c.admin.create(resource, object as KubeObject));
  const metadata = { name: 'x', namespace };
  const job = { template: { spec: { ...spec, restartPolicy: 'Never' } }, suspend: true };
  const held = { name: 'held', namespace, finalizers: ['example.org/keep'] };
  await make(core('services'), {
    apiVersion: 'v1',
    kind: 'Service',
    metadata,
    spec: { selector: { app: 'no' }, ports: [{ port: 80 }] },
  });
  const labels = { app: 'named' };
  const ports = [{ port: 80, targetPort: 'http' }];
  await make(core('pods'), { apiVersion: 'v1', kind: 'Pod', metadata: { name: 'named', namespace, labels }, spec });
  await make(core('services'), {
    apiVersion: 'v1',
    kind: 'Service',
    metadata: { name: 'named', namespace },
    spec: { selector: labels, ports },
  });
  await make(batch('jobs'), { apiVersion: 'batch/v1', kind: 'Job', metadata, spec: job });
  await make(batch('cronjobs'), {
    apiVersion: 'batch/v1',
    kind: 'CronJob',
    metadata,
    spec: { schedule: '0 3 * * *', jobTemplate: { spec: job } },
  });
  await make(core('persistentvolumeclaims'), {
    apiVersion: 'v1',
    kind: 'PersistentVolumeClaim',
    metadata,
    spec: { accessModes: ['ReadWriteOnce'], resources: { requests: { storage: '1Gi' } }, storageClassName: '' },
  });
  const size = { storage: '1Gi' };
  await make(core('persistentvolumes'), {
    apiVersion: 'v1',
    kind: 'PersistentVolume',
    metadata: { name: 'poor' },
    spec: {
      accessModes: ['ReadWriteOnce'],
      capacity: size,
      claimRef: { namespace, name: 'poor' },
      csi: { driver: 'replicated.kontiki', volumeHandle: 'poor' },
    },
  });
  await make(core('persistentvolumeclaims'), {
    apiVersion: 'v1',
    kind: 'PersistentVolumeClaim',
    metadata: { name: 'poor', namespace },
    spec: { accessModes: ['ReadWriteOnce'], resources: { requests: size }, storageClassName: '', volumeName: 'poor' },
  });
  await make(core('nodes'), { apiVersion: 'v1', kind: 'Node', metadata: { name: 'n9' } });
  await make(core('configmaps'), { apiVersion: 'v1', kind: 'ConfigMap', metadata: held });
  await c.run(c.admin.delete(core('configmaps'), 'held', { namespace }));
  await c.pass(1_000);
  const rows: [string, RegExp, RegExp][] = [
    ['svc/x', /^a Pod with the labels app=no$/, /show-labels/],
    ['svc/named', /^a container with a TCP port named http$/, /targetPort/],
    ['job/x', /^`spec.suspend` to be false$/, /kubectl patch job\/x -n default/],
    ['cj/x', /^its next scheduled run, /, /^$/],
    ['pvc/x', /^a matching PersistentVolume$/, /create one/],
    ['pvc/poor', /^n2 to come back: it has 1 of 2 replicas$/, /start n2 again/],
    ['no/n9', /^the kubelet to report Ready/, /start node n9/],
    ['cm/held', /^the removal of the finalizers example.org\/keep$/, /^$/],
  ];
  for (const [target, waitsFor, remedy] of rows) {
    const found = await c.why(target);
    t.regex(found.chain.at(-1)?.waitsFor ?? '', waitsFor, target);
    t.regex(found.remedy ?? '', remedy, target);
  }
});

test("`kontiki why` hides the names of a Deployment's dependents from a user who may read only the Deployment", async (t) => {
  const c = await lab();
  await c.run(c.admin.create(DEPLOYMENTS, web));
  await c.pass(1_000);
  const causes = async (identity?: { user: string; groups: string[] }) =>
    (await c.why('deploy/web', identity)).chain[0]?.transitions.map(({ cause }) => cause);
  t.true((await causes())?.some((cause) => /^ReplicaSet web-\w+ /.test(cause ?? '')));

  const metadata = { name: 'viewer', namespace };
  const rbac = (resource: string) => ({ group: 'rbac.authorization.k8s.io', version: 'v1', resource });
  const apiVersion = 'rbac.authorization.k8s.io/v1';
  const rules = [{ apiGroups: ['apps'], resources: ['deployments'], verbs: ['get'] }];
  const roleRef = { apiGroup: 'rbac.authorization.k8s.io', kind: 'Role', name: 'viewer' };
  const subjects = [{ apiGroup: 'rbac.authorization.k8s.io', kind: 'User', name: 'ann' }];
  await c.run(c.admin.create(rbac('roles'), { apiVersion, kind: 'Role', metadata, rules } as KubeObject));
  const binding = { apiVersion, kind: 'RoleBinding', metadata, roleRef, subjects };
  await c.run(c.admin.create(rbac('rolebindings'), binding as KubeObject));
  const ann = { user: 'ann', groups: ['system:authenticated'] };
  const seen = await c.why('deploy/web', ann);
  t.regex(seen.chain[0]?.waitsFor ?? '', /^an object that you may not read$/);
  t.notRegex(JSON.stringify(seen), /web-/);
  t.true((await causes(ann))?.includes('Deployment web was created'));
});

test('`kontiki why` names what is missing for a Pod that waits for a device, from the ResourceClaimTemplate to the DeviceClass', async (t) => {
  const c = await lab();
  const devices = (resource: string) => ({ group: 'resource.k8s.io', version: 'v1', resource });
  const apiVersion = 'resource.k8s.io/v1';
  const resourceClaims = [{ name: 'gpu', resourceClaimTemplateName: 'one' }];
  const pod = {
    apiVersion: 'v1',
    kind: 'Pod',
    metadata: { name: 'train', namespace },
    spec: { ...spec, resourceClaims },
  };
  await c.run(c.admin.create(PODS, pod));
  t.like(await c.why('pod/train'), { remedy: 'create ResourceClaimTemplate one' });
  const requests = [{ name: 'r', exactly: { deviceClassName: 'gpu' } }];
  const template = { metadata: { name: 'one', namespace }, spec: { spec: { devices: { requests } } } };
  await c.run(c.admin.create(devices('resourceclaimtemplates'), { apiVersion, ...template } as KubeObject));
  await c.pass(5_000);
  const { chain, remedy } = await c.why('pod/train');
  t.regex(chain[0]?.waitsFor ?? '', /^DeviceClass gpu, which claim train-gpu-\w+ asks for and which does not exist$/);
  t.regex(remedy ?? '', /install the device driver/);
  await c.run(
    c.admin.create(devices('deviceclasses'), { apiVersion, metadata: { name: 'gpu' }, spec: {} } as KubeObject),
  );
  c.said.placement = {
    fits: [],
    refused: [{ reason: 'cannot allocate all claims', nodes: ['n1'], remedy: 'devices' }],
  };
  t.like(await c.why('pod/train'), { remedy: 'devices' });
});

const INGRESSES = { group: 'networking.k8s.io', version: 'v1', resource: 'ingresses' };
const SERVICES = { group: '', version: 'v1', resource: 'services' };
const ingressTo = (name: string, ingressClassName?: string): KubeObject & { spec: object } => {
  const paths = [{ path: '/', pathType: 'Prefix', backend: { service: { name, port: { number: 80 } } } }];
  const rules = [{ host: `${name}.example`, http: { paths } }];
  const metadata = { name, namespace };
  return { apiVersion: 'networking.k8s.io/v1', kind: 'Ingress', metadata, spec: { ingressClassName, rules } };
};

test('`kontiki why` traces an HTTPRoute to its missing or invalid Gateway, and then to a missing Pod', async (t) => {
  const c = await lab();
  const group = 'gateway.networking.k8s.io';
  await c.run(createMissingObjects(c.admin, definitions(), { isChecked: true }));
  const create = (kind: string, object: object, resource = `${kind.toLowerCase()}s`) =>
    c.run(
      c.admin.create({ group, version: 'v1', resource }, {
        apiVersion: `${group}/v1`,
        kind,
        metadata: { name: 'web', namespace },
        ...object,
      } as KubeObject),
    );
  const tell = (kind: string, status: object) =>
    c.run(
      c.admin.patch(
        { group, version: 'v1', resource: `${kind.toLowerCase()}s` },
        'web',
        { type: 'merge', body: { status } },
        { namespace, subresource: 'status' },
      ),
    );
  const condition = (type: string, isGood: boolean) => ({
    type,
    status: isGood ? 'True' : 'False',
    reason: 'Any',
    message: isGood ? '' : 'port 80 has an owner',
    lastTransitionTime: '2027-01-01T00:00:00Z',
  });
  const rules = [{ backendRefs: [{ name: 'web', port: 80 }] }];
  await create('HTTPRoute', { spec: { parentRefs: [{ name: 'web' }], rules } });
  t.regex((await c.why('httproute/web')).chain[0]?.waitsFor ?? '', /Gateway default\/web, which does not exist/);
  const listeners = [{ name: 'web', port: 80, protocol: 'HTTP' }];
  await create('Gateway', { spec: { gatewayClassName: 'theirs', listeners } });
  t.regex((await c.why('gateway/web')).chain[0]?.waitsFor ?? '', /GatewayClass theirs/);
  const metadata = { name: 'theirs' };
  await create('GatewayClass', { metadata, spec: { controllerName: 'kontiki/gateway' } }, 'gatewayclasses');
  await tell('Gateway', { conditions: [condition('Programmed', false)] });
  const { chain } = await c.why('httproute/web');
  t.deepEqual(
    chain.map(({ kind }) => kind),
    ['HTTPRoute', 'Gateway'],
  );
  t.regex(chain[1]?.waitsFor ?? '', /port 80 has an owner/);
  await tell('Gateway', { conditions: [condition('Programmed', true)], addresses: [{ value: '192.0.2.1' }] });
  t.regex((await c.why('gateway/web')).chain[0]?.state ?? '', /^listening at 192\.0\.2\.1, and answers 404/);
  const body = { metadata: { annotations: { 'kontiki/acme': 'true' } } };
  await c.run(
    c.admin.patch({ group, version: 'v1', resource: 'gateways' }, 'web', { type: 'merge', body }, { namespace }),
  );
  const missing = {
    ...condition('ResolvedRefs', false),
    reason: 'InvalidCertificateRef',
    message: 'Secret a is missing',
  };
  await tell('Gateway', { listeners: [{ name: 'web', attachedRoutes: 0, supportedKinds: [], conditions: [missing] }] });
  t.is((await c.why('gateway/web')).chain[0]?.waitsFor, 'a certificate authority: Secret a is missing');
  const entry = { parentRef: { name: 'web' }, controllerName: 'kontiki/gateway' };
  await tell('HTTPRoute', { parents: [{ ...entry, conditions: [condition('Accepted', true)] }] });
  const service = {
    apiVersion: 'v1',
    kind: 'Service',
    metadata: { name: 'web', namespace },
    spec: { selector: { a: 'b' }, ports: [{ port: 80 }] },
  };
  await c.run(c.admin.create({ group: '', version: 'v1', resource: 'services' }, service as KubeObject));
  t.like((await c.why('httproute/web')).diagnosis, {
    kind: 'Service',
    reason: 'no Pod of its namespace has the labels a=b',
  });
});

test('`kontiki why` follows the Service of a member that waits for its turn to the StatefulSet, and not to its selector', async (t) => {
  const c = await lab();
  await c.run(c.admin.create(STATEFUL_SETS, { ...web, kind: 'StatefulSet' }));
  for (const name of ['web-1', 'web-2']) {
    const selector = { app: 'web', 'statefulset.kubernetes.io/pod-name': name };
    const service = { apiVersion: 'v1', kind: 'Service', metadata: { name, namespace } };
    await c.run(c.admin.create(SERVICES, { ...service, spec: { selector, ports: [{ port: 80 }] } } as KubeObject));
  }
  await c.pass(1000);
  t.is((await c.why('service/web-1')).chain[1]?.kind, 'StatefulSet');
  t.regex((await c.why('service/web-2')).remedy ?? '', /spec.selector/, 'a set of two has no such member');
});

test('`kontiki why` traces an Ingress to a missing Service, a missing ready Pod, or a missing IngressClass', async (t) => {
  const c = await lab();
  await c.run(c.admin.create(INGRESSES, ingressTo('none')));
  t.regex((await c.why('ingress/none')).chain[0]?.waitsFor ?? '', /Service none does not exist in namespace default$/);
  const service = { apiVersion: 'v1', kind: 'Service', metadata: { name: 'web', namespace } };
  await c.run(
    c.admin.create(SERVICES, { ...service, spec: { selector: { app: 'web' }, ports: [{ port: 80 }] } } as KubeObject),
  );
  await c.run(c.admin.create(INGRESSES, ingressTo('web')));
  await c.pass(500);
  const empty = await c.why('ingress/web');
  t.is(empty.chain[0]?.waitsFor, 'a ready Pod behind Service web');
  t.regex(empty.diagnosis?.reason ?? '', /app=web$/);
  await c.run(c.admin.create(DEPLOYMENTS, web));
  await c.pass(1_000);
  t.deepEqual(
    (await c.why('ingress/web')).chain.map(({ kind }) => kind),
    ['Ingress', 'Service', 'Pod'],
  );
  await c.run(c.admin.create(INGRESSES, { ...ingressTo('other', 'nginx') }));
  const other = await c.why('ingress/other');
  t.is(other.chain[0]?.waitsFor, 'IngressClass nginx, which does not exist');
  t.regex(other.remedy ?? '', /`ingressClassName: kontiki`/);
});

test('`kontiki why` names the NetworkPolicy that keeps the proxy of another machine from the Pods of an Ingress', async (t) => {
  const c = await lab();
  const create = (group: string, resource: string, object: object) =>
    c.run(c.admin.create({ group, version: 'v1', resource }, object as KubeObject));
  const metadata = { name: 'web', namespace };
  await create('', 'nodes', {
    metadata: { name: 'far', labels: { 'node-role.kubernetes.io/control-plane': '' } },
    spec: { podCIDR: '10.64.9.0/24' },
    status: { addresses: [{ type: 'InternalIP', address: '192.0.2.9' }] },
  });
  await create('', 'pods', { metadata, spec: { ...spec, nodeName: 'near' } });
  await c.status('web', { podIP: '10.64.1.2' });
  await create('', 'services', { metadata, spec: { ports: [{ port: 80 }] } });
  await create('discovery.k8s.io', 'endpointslices', {
    metadata: { ...metadata, labels: { 'kubernetes.io/service-name': 'web' } },
    addressType: 'IPv4',
    endpoints: [{ addresses: ['10.64.1.2'] }],
    ports: [{ port: 8080 }],
  });
  await c.run(c.admin.create(INGRESSES, ingressTo('web')));
  await create('networking.k8s.io', 'networkpolicies', { metadata, spec: { podSelector: {} } });
  const { chain, remedy } = await c.why('ingress/web');
  t.regex(chain[0]?.waitsFor ?? '', /the proxy of far cannot reach port 8080: NetworkPolicy default\/web has no rule/);
  t.regex(remedy ?? '', /kubernetes\.io\/metadata\.name: ingress-nginx/);
});

test('`kontiki why` reports that an Ingress with an expired certificate needs a new one', async (t) => {
  const c = await lab();
  const data = { 'tls.crt': btoa(OLD), 'tls.key': btoa(pemOf('PRIVATE KEY')) };
  const secret = { metadata: { name: 'tls', namespace }, type: 'kubernetes.io/tls', data } as KubeObject;
  await c.run(c.admin.create(SECRETS, secret));
  const ports = [{ port: 80 }];
  await c.run(c.admin.create(SERVICES, { metadata: { name: 'web', namespace }, spec: { ports } } as KubeObject));
  const ingress = ingressTo('web');
  const tls = [{ hosts: ['shop.example'], secretName: 'tls' }];
  await c.run(
    c.admin.create(INGRESSES, { ...ingress, spec: { ...ingress.spec, tls, rules: [{ host: 'shop.example' }] } }),
  );
  const { chain, diagnosis } = await c.why('ingress/web');
  t.is(chain[0]?.waitsFor, 'a new certificate in Secret tls');
  t.regex(diagnosis?.reason ?? '', /for shop.example \(Secret tls\) expired on 1970-01-01: browsers refuse it$/);
});

test('`kontiki why` reports that a Pod waits for a scheduler that does not exist', async (t) => {
  const c = await lab();
  const pod = { metadata: { name: 'lonely', namespace }, spec: { ...spec, schedulerName: 'defualt-scheduler' } };
  await c.run(c.admin.create(PODS, pod as KubeObject));
  const { chain, remedy } = await c.why('pod/lonely');
  t.is(chain[0]?.waitsFor, 'a scheduler named defualt-scheduler, which has not picked it up');
  t.regex(remedy ?? '', /schedulerName: default-scheduler/);
});

test('`kontiki why` follows a propagated object into the cluster that is blocking it', async (t) => {
  const c = await lab();
  await c.run(createMissingObjects(c.admin, federationKinds()));
  const metadata = { ...web.metadata, annotations: { [FEDERATION_LOCAL_SHARE_ANNOTATION]: '{"spec":{"replicas":1}}' } };
  await c.run(c.admin.create(DEPLOYMENTS, { ...web, metadata }));
  const bindings = { group: 'work.karmada.io', version: 'v1alpha2', resource: 'resourcebindings' };
  const resource = { apiVersion: 'apps/v1', kind: 'Deployment', name: 'web' };
  const spec = { resource, clusters: [{ name: 'here' }, { name: 'there' }] };
  const binding = await c.run(
    c.admin.create(bindings, { metadata: { name: 'web-deployment', namespace }, spec } as KubeObject),
  );
  const told = async (aggregatedStatus: object[]): Promise<string> => {
    const body = { status: { aggregatedStatus } };
    const options = { namespace, subresource: 'status' };
    await c.run(c.admin.patch(bindings, binding.metadata?.name ?? '', { type: 'merge', body }, options));
    return formatWhyCommandOutput(await c.why('deploy/web'));
  };
  const healthy = { clusterName: 'here', applied: true, health: 'Healthy' };
  t.is(await told([healthy]), 'Deployment default/web: runs in here, there');
  const text = await told([healthy, { clusterName: 'there', applied: true, health: 'Unhealthy' }]);
  t.regex(text, /waits for its copy in cluster there\n {2}in cluster there: Pod default\/p: no image/);
  t.regex(await told([{ clusterName: 'there', applied: false, appliedMessage: 'quota' }]), /last warning: quota/);
  t.regex(
    await told([{ clusterName: 'here', applied: true, health: 'Unhealthy' }]),
    /in cluster here\n {2}Deployment .*\n.*0 of 1/,
  );
});

test('`kontiki why` reports an evicted Pod on its workload, and follows the replacement Pod instead of the evicted Pod', async (t) => {
  const c = await lab();
  await c.run(c.admin.create(DEPLOYMENTS, { ...web, spec: { ...web.spec, replicas: 1 } }));
  await c.pass(1_000);
  const pods = async () => (await c.run(c.admin.list<Pod>(PODS, { namespace }))).items;
  const [first] = await pods();
  const name = first?.metadata.name ?? '';
  await c.bind(first!, 'n1');
  const message = 'The node was low on resource: memory. Threshold quantity: 100Mi, available: 12Mi. ';
  const state = { terminated: { exitCode: 137, reason: 'Error' } };
  const containerStatuses = [{ name: 'c', image: 'i', imageID: '', ready: false, restartCount: 0, state }];
  await c.status(name, { phase: 'Failed', reason: 'Evicted', message, containerStatuses });
  await c.pass(5_000);

  const evicted = await c.why(`pod/${name}`);
  t.regex(evicted.chain[0]?.state ?? '', /^Evicted from node n1: The node was low on resource: memory/);
  t.regex(evicted.remedy ?? '', /^on node n1: free or add memory.*its controller creates a replacement$/);
  const next = (await pods()).find(({ metadata }) => metadata.name !== name);
  const { chain } = await c.why('deploy/web');
  t.regex(chain[1]?.state ?? '', /1 Pod was evicted: node n1 was short of memory$/);
  t.is(chain[2]?.name, next?.metadata.name);

  await c.bind(next!, 'n1');
  await c.status(next?.metadata.name ?? '', { phase: 'Running', conditions: [{ type: 'Ready', status: 'True' }] });
  await c.pass(2_000);
  t.regex(
    (await c.why('deploy/web')).chain[0]?.state ?? '',
    /^complete; 1 Pod was evicted: node n1 was short of memory$/,
  );
  const service = { metadata: { name: 'web', namespace }, spec: { selector: { app: 'web' }, ports: [{ port: 80 }] } };
  await c.run(c.admin.create({ ...PODS, resource: 'services' }, { apiVersion: 'v1', kind: 'Service', ...service }));
  t.regex((await c.why('svc/web')).chain[0]?.state ?? '', /1 of 1 Pods/);
});

test('`kontiki why` names a pull Secret that is missing or has no credentials when an image pull fails', async (t) => {
  const c = await lab();
  const pod = {
    apiVersion: 'v1',
    kind: 'Pod',
    metadata: { name: 'p', namespace },
    spec: { ...spec, imagePullSecrets: [{ name: 'lgoin' }] },
  };
  await c.bind(await c.run(c.admin.create<Pod>(PODS, pod)), 'n1');
  const state = { waiting: { reason: 'ErrImagePull', message: 'no basic auth credentials' } };
  await c.status('p', {
    containerStatuses: [{ name: 'c', image: 'i', imageID: '', ready: false, restartCount: 0, state }],
  });
  const missing = await c.why('pod/p');
  t.regex(missing.chain[0]?.waitsFor ?? '', /its pull Secret lgoin does not exist in the namespace default$/);
  t.regex(missing.remedy ?? '', /kubectl create secret docker-registry lgoin -n default/);
  await c.run(c.admin.create(SECRETS, { apiVersion: 'v1', kind: 'Secret', metadata: { name: 'lgoin', namespace } }));
  t.regex((await c.why('pod/p')).chain[0]?.waitsFor ?? '', /its pull Secret lgoin has no key \.dockerconfigjson$/);
});

test('`kontiki why` names the old Pod and suggests the Recreate strategy when a rolling update waits for a ReadWriteOnce claim', async (t) => {
  const l = await lab();
  const claim = { accessModes: ['ReadWriteOnce'], storageClassName: '', resources: { requests: { storage: '1Gi' } } };
  const metadata = { name: 'data', namespace };
  await l.run(l.admin.create(VOLUME_CLAIMS, { apiVersion: 'v1', metadata, spec: claim } as KubeObject));
  const volumes = [{ name: 'data', persistentVolumeClaim: { claimName: 'data' } }];
  const template = { metadata: { labels: { app: 'web' } }, spec: { ...spec, volumes } };
  await l.run(l.admin.create(DEPLOYMENTS, { ...web, spec: { ...web.spec, replicas: 1, template } } as KubeObject));
  await l.pass(1000);
  const pods = async () => (await l.run(l.admin.list<Pod>(PODS, { namespace }))).items;
  const [old] = await pods();
  await l.bind(old!, 'n1');
  const running = { name: 'c', image: 'nginx', imageID: '', ready: true, restartCount: 0, state: { running: {} } };
  const conditions = [{ type: 'Ready', status: 'True' }];
  await l.status(old!.metadata.name!, { phase: 'Running', conditions, containerStatuses: [running] });
  const body = { spec: { template: { metadata: { annotations: { restarted: 'now' } } } } };
  await l.run(l.admin.patch(DEPLOYMENTS, 'web', { type: 'merge', body }, { namespace }));
  await l.pass(1000);
  await l.bind(
    (await pods()).find((pod) => !pod.spec?.nodeName)!,
    'n2',
  );
  const text = formatWhyCommandOutput(await l.why('deploy/web'));
  t.true(text.includes(`claim data, which is ReadWriteOnce and used by Pod ${old!.metadata.name} on node n1`), text);
  t.regex(text, /Suggested fix: .*Recreate/);
});

test('`kontiki why` reports that a LoadBalancer Service with a ready Pod is waiting for an address, until it gets one', async (t) => {
  const c = await lab();
  const services = { group: '', version: 'v1', resource: 'services' };
  const labels = { app: 'front' };
  const pod = { apiVersion: 'v1', kind: 'Pod', metadata: { name: 'front', namespace, labels }, spec };
  await c.run(c.admin.create(PODS, pod));
  await c.status('front', { conditions: [{ type: 'Ready', status: 'True' }] });
  for (const [name, more] of Object.entries({ pool: {}, other: { loadBalancerClass: 'example.org/lb' } })) {
    const spec = { type: 'LoadBalancer', selector: labels, ports: [{ port: 80 }], ...more };
    const service = { apiVersion: 'v1', kind: 'Service', metadata: { name, namespace }, spec };
    await c.run(c.admin.create(services, service));
  }
  await c.pass(1_000);
  const waiting = await c.why('svc/pool');
  t.like(waiting.chain[0], { state: '1 of 1 Pods are ready', waitsFor: 'a load balancer to give it an address' });
  t.regex(waiting.remedy ?? '', /network\.loadBalancer/);
  t.regex((await c.why('svc/other')).remedy ?? '', /example\.org\/lb/);

  const body = { status: { loadBalancer: { ingress: [{ ip: '192.0.2.200' }] } } };
  await c.run(c.admin.patch(services, 'other', { type: 'merge', body }, { namespace, subresource: 'status' }));
  t.is((await c.why('svc/other')).remedy, undefined);
});

test('kontiki why names a failed postStart hook as the cause of a failed Pod', async (t) => {
  const { admin, run, why, status } = await lab();
  const containers = [{ name: 'c', image: 'app:1', lifecycle: { postStart: { exec: { command: ['false'] } } } }];
  const pod = await run(admin.create(PODS, { metadata: { name: 'h', namespace }, spec: { containers } } as Pod));
  const state = { terminated: { exitCode: 143, reason: 'Error' } };
  const container = { name: 'c', image: 'app:1', imageID: '', ready: false, restartCount: 0, state };
  await status('h', { phase: 'Failed', containerStatuses: [container] });
  t.notRegex(formatWhyCommandOutput(await why('pod/h')), /postStart/);
  const event = {
    metadata: { name: 'h.1', namespace },
    involvedObject: { kind: 'Pod', namespace, name: 'h', uid: pod.metadata.uid },
    type: 'Warning',
    reason: 'FailedPostStartHook',
    message: 'PostStartHook failed: exited with code 3',
  };
  await run(admin.create(EVENTS, event as KubeObject));
  t.regex(formatWhyCommandOutput(await why('pod/h')), /exited with code 3.*check `lifecycle.postStart`/s);
});
