/**
 * Tests with clusters whose administrators do not trust each other: which propagated objects the receiving cluster
 * accepts, and which it rejects.
 */
import test from 'ava';
import type { KubeObject } from '#src/api/object.ts';
import type { RoleBinding } from '#src/api/objects/access.ts';
import { CONFIG_MAPS, DEPLOYMENTS, NAMESPACES, PODS, SECRETS } from '#src/api/resources.ts';
import { clusterUserName, ownerClusterGroupName } from '#src/federation/identities.ts';
import {
  grantFederationAccess,
  listFederationGrants,
  revokeFederationAccess,
} from '#src/federation/workloads/accepts.ts';
import { propagatedObjectKeyOf, type StoredPropagatedObject } from '#src/federation/workloads/records.ts';
import { clusters, shareEdit, shareSigned, type Cluster, type Clusters } from './clusters.ts';

const RBAC = 'rbac.authorization.k8s.io';
const rbac = (resource: string) => ({ group: RBAC, version: 'v1', resource });
const PROPAGATION = { group: 'policy.karmada.io', version: 'v1alpha1', resource: 'propagationpolicies' };
const BINDINGS = { group: 'work.karmada.io', version: 'v1alpha2', resource: 'resourcebindings' };
const EVENTS = { group: '', version: 'v1', resource: 'events' };
const EVE = [{ kind: 'User', name: 'eve', apiGroup: RBAC }];
const ADMIN = { apiGroup: RBAC, kind: 'ClusterRole', name: 'cluster-admin' };

type Fields = { kind: string; metadata: { name: string; namespace?: string; labels?: object } } & Record<
  string,
  unknown
>;

/** Writes an object into the shared state directly, as a cluster that bypasses its own checks would. */
async function send(c: Clusters, object: Fields): Promise<void> {
  const record = {
    home: 'b',
    uid: 'u',
    generation: 1,
    overrides: [],
    object,
    policy: { uid: 'p', name: 'p', spec: { resourceSelectors: [], placement: {} } },
    sites: ['a', 'c'],
  };
  await shareSigned(c, 'b', record as StoredPropagatedObject);
}

const podSpec = (spec: object = {}, container: object = {}) => ({
  containers: [{ name: 'c', image: 'one', ...container }],
  ...spec,
});
function workload(name: string, pod: object, namespace = 'new'): Fields {
  const labels = { app: name };
  const template = { metadata: { labels }, spec: pod };
  const spec = { replicas: 1, selector: { matchLabels: labels }, template };
  return { apiVersion: 'apps/v1', kind: 'Deployment', metadata: { name, namespace }, spec };
}

/** Returns the status that cluster `a` reports for the object, or undefined if it has reported none yet. */
function told(c: Clusters, object: Fields): { applied: boolean; message?: string } | undefined {
  return c.record(`shares/a/${propagatedObjectKeyOf(object as KubeObject)}`) as never;
}

const isThere = async ({ run, admin }: Cluster, { kind, apiVersion, metadata }: Fields): Promise<boolean> => {
  const found = admin.kinds().find((one) => one.kind === kind && one.apiVersion === (apiVersion as string));
  const place = metadata.namespace === undefined ? {} : { namespace: metadata.namespace };
  return await run(
    admin.get(found!, metadata.name, place).then(
      () => true,
      () => false,
    ),
  );
};

const hook = {
  name: 'x.example.com',
  clientConfig: { url: 'https://x' },
  sideEffects: 'None',
  admissionReviewVersions: ['v1'],
};
const REFUSED: [string, Fields][] = [
  [
    'rights for everything',
    { apiVersion: `${RBAC}/v1`, kind: 'ClusterRoleBinding', metadata: { name: 'eve' }, roleRef: ADMIN, subjects: EVE },
  ],
  ['a role', { apiVersion: `${RBAC}/v1`, kind: 'ClusterRole', metadata: { name: 'x' }, rules: [] }],
  [
    'rights in a namespace',
    {
      apiVersion: `${RBAC}/v1`,
      kind: 'RoleBinding',
      metadata: { name: 'eve', namespace: 'new' },
      roleRef: ADMIN,
      subjects: EVE,
    },
  ],
  [
    'a mutating webhook',
    {
      apiVersion: 'admissionregistration.k8s.io/v1',
      kind: 'MutatingWebhookConfiguration',
      metadata: { name: 'x' },
      webhooks: [hook],
    },
  ],
  [
    'a validating webhook',
    {
      apiVersion: 'admissionregistration.k8s.io/v1',
      kind: 'ValidatingWebhookConfiguration',
      metadata: { name: 'x' },
      webhooks: [hook],
    },
  ],
  [
    'an admission policy',
    {
      apiVersion: 'admissionregistration.k8s.io/v1',
      kind: 'ValidatingAdmissionPolicy',
      metadata: { name: 'x' },
      spec: { validations: [{ expression: 'false' }] },
    },
  ],
  [
    'a definition',
    {
      apiVersion: 'apiextensions.k8s.io/v1',
      kind: 'CustomResourceDefinition',
      metadata: { name: 'x.example.com' },
      spec: {},
    },
  ],
  [
    'an API server',
    { apiVersion: 'apiregistration.k8s.io/v1', kind: 'APIService', metadata: { name: 'v1.example.com' }, spec: {} },
  ],
  ['a priority', { apiVersion: 'scheduling.k8s.io/v1', kind: 'PriorityClass', metadata: { name: 'x' }, value: 1e9 }],
  ['a runtime', { apiVersion: 'node.k8s.io/v1', kind: 'RuntimeClass', metadata: { name: 'x' }, handler: 'x' }],
  [
    'a storage class',
    { apiVersion: 'storage.k8s.io/v1', kind: 'StorageClass', metadata: { name: 'x' }, provisioner: 'x' },
  ],
  [
    'a volume',
    { apiVersion: 'v1', kind: 'PersistentVolume', metadata: { name: 'x' }, spec: { hostPath: { path: '/' } } },
  ],
  ['a node', { apiVersion: 'v1', kind: 'Node', metadata: { name: 'x' } }],
  [
    'a request for a certificate',
    { apiVersion: 'certificates.k8s.io/v1', kind: 'CertificateSigningRequest', metadata: { name: 'x' }, spec: {} },
  ],
  [
    'a namespace with labels',
    {
      apiVersion: 'v1',
      kind: 'Namespace',
      metadata: { name: 'x', labels: { 'pod-security.kubernetes.io/enforce': 'privileged' } },
    },
  ],
  [
    'a token of an account',
    {
      apiVersion: 'v1',
      kind: 'Secret',
      metadata: {
        name: 'x',
        namespace: 'new',
        annotations: { 'kubernetes.io/service-account.name': 'robot' },
      } as never,
      type: 'kubernetes.io/service-account-token',
    },
  ],
  [
    'an object of the cluster itself',
    { apiVersion: 'v1', kind: 'ConfigMap', metadata: { name: 'x', namespace: 'kube-system' } },
  ],
  ['a privileged Pod', workload('privileged', podSpec({}, { securityContext: { privileged: true } }))],
  ['a folder of the machine', workload('path', podSpec({ volumes: [{ name: 'v', hostPath: { path: '/' } }] }))],
  ['the network of the machine', workload('net', podSpec({ hostNetwork: true }))],
  [
    'a place of the control plane',
    workload('place', podSpec({ tolerations: [{ key: 'node-role.kubernetes.io/control-plane' }] })),
  ],
  ['an account with rights', workload('robot', podSpec({ serviceAccountName: 'robot' }))],
  [
    'an address of others',
    {
      apiVersion: 'v1',
      kind: 'Service',
      metadata: { name: 'x', namespace: 'new' },
      spec: { externalIPs: ['192.0.2.1'], ports: [{ port: 80 }] },
    },
  ],
  [
    'a quota',
    {
      apiVersion: 'v1',
      kind: 'ResourceQuota',
      metadata: { name: 'x', namespace: 'new' },
      spec: { hard: { pods: '0' } },
    },
  ],
  ['work in a namespace that was there', workload('theirs', podSpec(), 'pay')],
];

test('a cluster rejects propagated objects that grant permissions or run on its control plane, whatever the sender checked', async (t) => {
  const c = await clusters(t, ['a', 'b']);
  const a = c.by['a']!;
  // Disconnect cluster `b`, because its own controller would delete the forged records.
  c.by['b']!.cut(true);
  await a.run(a.admin.create(NAMESPACES, { metadata: { name: 'pay' } }));
  // Grant permissions to a ServiceAccount that may be created later.
  const subjects = [{ kind: 'ServiceAccount', name: 'robot', namespace: 'new' }];
  await a.run(
    a.admin.create(rbac('clusterrolebindings'), {
      metadata: { name: 'robot' },
      roleRef: ADMIN,
      subjects,
    } as KubeObject),
  );
  const ordinary = workload('ordinary', podSpec());
  for (const object of [ordinary, ...REFUSED.map(([, one]) => one)]) await send(c, object);
  await c.pass(10_000);
  t.true(await isThere(a, ordinary), 'ordinary workloads come, with their namespace');
  for (const [what, object] of REFUSED) {
    t.false(await isThere(a, object), what);
    t.like(told(c, object), { applied: false }, what);
    if (object.metadata.namespace !== 'kube-system' && object.kind !== 'Secret')
      t.regex(told(c, object)?.message ?? '', /'kontiki federation accept .*' there /, what);
  }
  const { items } = await a.run(a.admin.list<KubeObject & { reason: string; message: string }>(EVENTS));
  t.true(items.some(({ reason, message }) => reason === 'NotAccepted' && message.includes('ClusterRoleBinding eve')));
});

test('an existing namespace receives propagated objects only after its cluster accepts it, and then only unprivileged kinds', async (t) => {
  const c = await clusters(t, ['a', 'b']);
  const a = c.by['a']!;
  const b = c.by['b']!;
  const namespace = 'pay';
  for (const { run, admin } of [a, b]) await run(admin.create(NAMESPACES, { metadata: { name: namespace } }));
  const secret = (password: string) =>
    ({ metadata: { name: 'db' }, stringData: { password } }) as unknown as KubeObject;
  await b.run(b.admin.create(SECRETS, secret('of b'), { namespace }));
  await a.run(a.admin.create(SECRETS, secret('of a'), { namespace }));
  const subjects = [{ kind: 'User', name: 'dora', apiGroup: RBAC }];
  const dora = { metadata: { name: 'dora' }, roleRef: { ...ADMIN, name: 'admin' }, subjects } as unknown as KubeObject;
  await a.run(a.admin.create(rbac('rolebindings'), dora, { namespace }));
  const resourceSelectors = [
    { apiVersion: 'v1', kind: 'Secret', name: 'db' },
    { apiVersion: `${RBAC}/v1`, kind: 'RoleBinding', name: 'dora' },
  ];
  const policy = { metadata: { name: 'mine' }, spec: { resourceSelectors, conflictResolution: 'Overwrite' } };
  await a.run(a.admin.create(PROPAGATION, policy as KubeObject, { namespace }));
  await c.pass(5_000);
  const password = async (): Promise<string> => {
    const { data } = await b.run(
      b.admin.get<KubeObject & { data: { password: string } }>(SECRETS, 'db', { namespace }),
    );
    return new TextDecoder().decode(Uint8Array.fromBase64(data.password));
  };
  const bindings = async (): Promise<unknown[]> =>
    (await b.run(b.admin.list(rbac('rolebindings'), { namespace }))).items.map(({ metadata }) => metadata?.name);
  t.is(await password(), 'of b');
  t.deepEqual(await bindings(), []);
  const { status } = await a.run(a.admin.get<KubeObject & { status: object }>(BINDINGS, 'db-secret', { namespace }));
  t.regex(
    JSON.stringify(status),
    /is not shared with the federation; 'kontiki federation accept --namespace pay' there/,
  );

  const federation = b.federation;
  const writer = { client: b.admin, term: 1 };
  await b.run(grantFederationAccess(writer, federation, { namespace }));
  await c.pass(5_000);
  t.is(await password(), 'of a', 'the namespace has one owner now');
  t.false((await bindings()).includes('dora'), 'and rights are another matter');

  await b.run(grantFederationAccess(writer, federation, { what: 'rolebindings', namespace, from: 'a' }));
  await c.pass(8_000);
  t.true((await bindings()).includes('dora'));
  t.deepEqual(
    (await b.run(listFederationGrants(writer, federation))).filter((one) => one.namespace === namespace),
    [
      { what: `rolebindings.${RBAC}`, namespace, from: 'a' },
      { what: 'ordinary workloads', namespace },
    ],
  );
  await b.run(revokeFederationAccess(writer, federation, { what: 'rolebindings', namespace, from: 'a' }));
  await b.run(revokeFederationAccess(writer, federation, { namespace }));
  await c.pass(8_000);
  t.deepEqual(await bindings(), [], 'rights end at once');
  t.is(await password(), 'of a', 'the rest stays as it is');
});

test("a kind that is accepted from one cluster is rejected when another cluster sends it with the first cluster's name", async (t) => {
  const c = await clusters(t, ['a', 'b', 'c']);
  const a = c.by['a']!;
  const b = c.by['b']!;
  const writer = { client: a.admin, term: 1 };
  await a.run(grantFederationAccess(writer, a.federation, { what: 'priorityclasses', from: 'b' }));
  const priority = (name: string): Fields => ({
    apiVersion: 'scheduling.k8s.io/v1',
    kind: 'PriorityClass',
    metadata: { name },
    value: 7,
  });
  // The cluster that leads the federation can replay a record that `b` once signed.
  b.cut(true);
  await send(c, priority('forged'));
  await c.pass(4_000);
  t.false(await isThere(a, priority('forged')));
  t.regex(told(c, priority('forged'))?.message ?? '', /cluster b has not confirmed/);
  b.cut(false);
  const resourceSelectors = [{ apiVersion: 'scheduling.k8s.io/v1', kind: 'PriorityClass', name: 'real' }];
  const policy = { metadata: { name: 'real' }, spec: { resourceSelectors } } as KubeObject;
  await b.run(b.admin.create({ ...PROPAGATION, resource: 'clusterpropagationpolicies' }, policy));
  await b.run(
    b.admin.create({ group: 'scheduling.k8s.io', version: 'v1', resource: 'priorityclasses' }, {
      metadata: { name: 'real' },
      value: 7,
    } as unknown as KubeObject),
  );
  await c.pass(8_000);
  t.true(await isThere(a, priority('real')));
  t.false(await isThere(a, priority('forged')));
  t.false(await isThere(c.by['c']!, priority('real')), 'another cluster has not accepted it');
  // An accepted object remains while `b` is unreachable, even when a new leader re-evaluates all records.
  b.cut(true);
  a.leadAnew();
  await a.run(a.admin.create(rbac('clusterroles'), { metadata: { name: 'any' }, rules: [] } as unknown as KubeObject));
  await c.pass(8_000);
  t.true(await isThere(a, priority('real')));
  t.like(told(c, priority('real')), { applied: true });

  // A cluster that joins under the name of a removed `b` has a different certificate, and so a different user name.
  t.not(clusterUserName('b', 'the certificate of b'), clusterUserName('b', 'another'));
});

test('an edit of a propagated object from another cluster reaches the owner cluster unless it adds privileges, Secrets or host paths', async (t) => {
  const c = await clusters(t, ['a', 'b']);
  const a = c.by['a']!;
  const namespace = 'shop';
  await a.run(a.admin.create(NAMESPACES, { metadata: { name: namespace } }));
  const { metadata, ...web } = workload('web', podSpec(), namespace);
  await a.run(
    a.admin.create(
      PROPAGATION,
      {
        metadata: { name: 'web' },
        spec: { resourceSelectors: [{ apiVersion: 'apps/v1', kind: 'Deployment' }] },
      } as KubeObject,
      { namespace },
    ),
  );
  await a.run(a.admin.create(DEPLOYMENTS, { ...web, metadata } as KubeObject, { namespace }));
  await c.pass(5_000);
  const edit = async (template: object): Promise<string> => {
    await shareEdit(c, 'Deployment.apps/shop/web', { spec: { template: { spec: template } } }, { signer: 'b' });
    await c.pass(5_000);
    const { spec } = await a.run(
      a.admin.get<KubeObject & { spec: { template: unknown } }>(DEPLOYMENTS, 'web', { namespace }),
    );
    return JSON.stringify(spec.template);
  };
  const container = { name: 'c', image: 'two' };
  t.regex(await edit({ containers: [container] }), /"image":"two"/);
  t.notRegex(await edit({ containers: [{ ...container, securityContext: { privileged: true } }] }), /privileged/);
  t.notRegex(await edit({ containers: [{ ...container, envFrom: [{ secretRef: { name: 'db' } }] }] }), /secretRef/);
  t.notRegex(await edit({ volumes: [{ name: 'v', hostPath: { path: '/' } }] }), /hostPath/);
  const { items } = await a.run(a.admin.list<KubeObject & { reason: string; message: string }>(EVENTS, { namespace }));
  t.regex(
    items
      .filter(({ reason }) => reason === 'ChangeRefused')
      .map(({ message }) => message)
      .join(),
    /it would get Secret db; 'kontiki federation accept --namespace shop'/,
  );
});

test('after an upgrade ordinary objects still sync, while privileged copies from the earlier release are deleted or reported', async (t) => {
  const c = await clusters(t, ['a', 'b']);
  const a = c.by['a']!;
  const b = c.by['b']!;
  const namespace = 'shop';
  const resourceSelectors = [
    { apiVersion: 'v1', kind: 'ConfigMap' },
    { apiVersion: 'v1', kind: 'ResourceQuota' },
  ];
  await a.run(a.admin.create(NAMESPACES, { metadata: { name: namespace } }));
  await a.run(
    a.admin.create(PROPAGATION, { metadata: { name: 'all' }, spec: { resourceSelectors } } as KubeObject, {
      namespace,
    }),
  );
  const everywhere = {
    metadata: { name: 'rule' },
    spec: { resourceSelectors: [{ apiVersion: `${RBAC}/v1`, kind: 'ClusterRoleBinding', name: 'eve' }] },
  };
  await a.run(a.admin.create({ ...PROPAGATION, resource: 'clusterpropagationpolicies' }, everywhere as KubeObject));
  const eve = { metadata: { name: 'eve' }, roleRef: ADMIN, subjects: EVE } as unknown as KubeObject;
  await a.run(a.admin.create(rbac('clusterrolebindings'), eve));
  const config = (x: string) => ({ metadata: { name: 'settings' }, data: { x } }) as KubeObject;
  await a.run(a.admin.create(CONFIG_MAPS, config('1'), { namespace }));
  const quotas = { group: '', version: 'v1', resource: 'resourcequotas' };
  const quota = { metadata: { name: 'most' }, spec: { hard: { pods: '9' } } } as unknown as KubeObject;
  await a.run(a.admin.create(quotas, quota, { namespace }));
  await c.pass(5_000);
  // Recreate the state that the earlier release left: every object has a copy, and no binding records what is accepted.
  const labels = { 'kontiki/home': 'a' };
  await b.run(b.admin.create(rbac('clusterrolebindings'), { ...eve, metadata: { name: 'eve', labels } }));
  await b.run(b.admin.create(quotas, { ...quota, metadata: { name: 'most', labels } }, { namespace }));
  b.stop();
  const group = 'kontiki:federation:f';
  await b.run(b.admin.delete(rbac('clusterrolebindings'), group));
  for (const name of [group, `${group}:visitors`])
    await b.run(b.admin.delete(rbac('rolebindings'), name, { namespace }));
  b.leadAnew();
  await c.pass(5_000);
  await a.run(a.admin.patch(CONFIG_MAPS, 'settings', { type: 'merge', body: { data: { x: '2' } } }, { namespace }));
  await c.pass(5_000);
  t.like(await b.run(b.admin.get(CONFIG_MAPS, 'settings', { namespace })), { data: { x: '2' } });
  const names = async (resource: ReturnType<typeof rbac>): Promise<unknown[]> =>
    (await b.run(b.admin.list(resource))).items.map(({ metadata }) => metadata?.name);
  t.false((await names(rbac('clusterrolebindings'))).includes('eve'), 'rights end');
  t.deepEqual(await names(quotas), ['most'], 'the rest stays');
  const { items } = await b.run(b.admin.list<KubeObject & { reason: string; message: string }>(EVENTS));
  const told = items.filter(({ reason }) => reason === 'NotAccepted').map(({ message }) => message);
  t.true(
    told.some((message) => message.includes("'kontiki federation accept resourcequotas --namespace shop --from a'")),
    told.join('\n'),
  );
});

test('replicas that a cluster has not accepted run in the other clusters, and are rebalanced once it accepts them', async (t) => {
  const c = await clusters(t, ['a', 'b', 'c']);
  const a = c.by['a']!;
  const b = c.by['b']!;
  const namespace = 'shop';
  for (const { run, admin } of [a, b]) await run(admin.create(NAMESPACES, { metadata: { name: namespace } }));
  const replicaScheduling = { replicaSchedulingType: 'Divided', replicaDivisionPreference: 'Weighted' };
  const resourceSelectors = [{ apiVersion: 'apps/v1', kind: 'Deployment' }];
  const policy = { metadata: { name: 'web' }, spec: { resourceSelectors, placement: { replicaScheduling } } };
  await a.run(a.admin.create(PROPAGATION, policy as KubeObject, { namespace }));
  const { metadata, spec, ...web } = workload('web', podSpec(), namespace) as Fields & { spec: object };
  await a.run(
    a.admin.create(DEPLOYMENTS, { ...web, metadata, spec: { ...spec, replicas: 6 } } as KubeObject, { namespace }),
  );
  const pods = async (): Promise<number[]> =>
    await Promise.all(
      Object.values(c.by).map(async ({ run, admin }) => (await run(admin.list(PODS, { namespace }))).items.length),
    );
  for (let passed = 0; passed < 3; passed += 1) {
    await c.pass(8_000);
    t.deepEqual(await pods(), [3, 0, 3]);
  }
  const { status } = await a.run(
    a.admin.get<KubeObject & { status: object }>(BINDINGS, 'web-deployment', { namespace }),
  );
  t.regex(JSON.stringify(status), /"clusterName":"b","applied":false.*accept --namespace shop/);
  await b.run(grantFederationAccess({ client: b.admin, term: 1 }, b.federation, { namespace }));
  await c.pass(12_000);
  t.deepEqual(await pods(), [2, 2, 2]);
});

test("a namespace propagated from one cluster rejects objects from another cluster's namespace of the same name until accepted", async (t) => {
  const c = await clusters(t, ['a', 'b', 'c']);
  const third = c.by['c']!;
  const namespace = 'pay';
  for (const { run, admin } of [c.by['a']!, c.by['b']!])
    await run(admin.create(NAMESPACES, { metadata: { name: namespace } }));
  for (const name of ['a', 'b']) {
    const { run, admin } = c.by[name]!;
    const resourceSelectors = [{ apiVersion: 'v1', kind: 'ConfigMap', name: `of-${name}` }];
    const policy = { metadata: { name }, spec: { resourceSelectors } } as KubeObject;
    await run(admin.create(PROPAGATION, policy, { namespace }));
    await run(admin.create(CONFIG_MAPS, { metadata: { name: `of-${name}` } }, { namespace }));
    await c.pass(5_000);
  }
  const names = async (): Promise<unknown[]> =>
    (await third.run(third.admin.list(CONFIG_MAPS, { namespace }))).items.map(({ metadata }) => metadata?.name);
  t.deepEqual(await names(), ['of-a']);
  // Simulate that cluster `a` was removed and has rejoined with another certificate.
  const writer = { client: third.admin, term: 1 };
  const certificateOf = (name: string): string => `another certificate of ${name}`;
  await third.run(grantFederationAccess(writer, { ...third.federation, certificateOf }, { from: 'a' }));
  await c.pass(1_000);
  const [binding] = (await third.run(third.admin.list<RoleBinding>(rbac('rolebindings'), { namespace }))).items;
  t.is(binding?.subjects?.[0]?.name, ownerClusterGroupName('f', 'a', certificateOf('a')));

  await third.run(grantFederationAccess(writer, third.federation, { namespace }));
  await c.pass(5_000);
  t.deepEqual(await names(), ['of-a', 'of-b']);
});
