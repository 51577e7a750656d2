/**
 * Tests of what one node's credentials allow. Each row is a request by n1, and an access review must agree with the
 * authorizer.
 */
import test from 'ava';
import type { Node } from '#src/api/objects/node.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import { requestInfoOf } from '#src/server/apiserver/request-info.ts';
import { parseRequestTarget } from '#src/server/apiserver/request-path.ts';
import { serverFixture, type ServerFixture } from '#test/support/server-fixture.ts';

const N1 = { commonName: 'system:node:n1', organizations: ['system:nodes'] };
const NEW = { commonName: 'system:node:new', organizations: ['system:nodes'] };
const OWN = '/api/v1/namespaces/default';
const OTHER = '/api/v1/namespaces/kube-public';
const LEASES = '/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases';
const RBAC = '/apis/rbac.authorization.k8s.io/v1';
const MERGE = { 'content-type': 'application/merge-patch+json' };

const named = (name: string, rest: object = {}, metadata: object = {}) => ({
  metadata: { name, ...metadata },
  ...rest,
});
const pod = (spec: object, metadata: object = {}) =>
  named('web', { spec: { nodeName: 'n1', containers: [{ name: 'c', image: 'busybox' }], ...spec } }, metadata);
const mirror = (spec: object, metadata: object = {}) =>
  pod(spec, { name: 'static', annotations: { 'kubernetes.io/config.mirror': 'x' }, ...metadata });

/**
 * Sets up the cluster: n1 runs the Pod `web` of default, and n2 that of kube-public. Each Pod references all objects
 * named `used` in its namespace, and the volume named after its node.
 */
async function stage(): Promise<ServerFixture> {
  const f = await serverFixture(undefined, {
    podCidrOf: (_view, node) => (node === 'new' ? '10.64.3.0/24' : undefined),
  });
  const make = async (url: string, body: object): Promise<void> => {
    const { status, text } = await f.ask({ method: 'POST', url, body });
    if (status !== 201) throw new Error(`${url}: ${text}`);
  };
  for (const [node, at] of [
    ['n1', OWN],
    ['n2', OTHER],
  ] as const) {
    const namespace = at.split('/').at(-1);
    await make('/api/v1/nodes', named(node, { spec: { taints: [{ key: 'reserved', effect: 'NoSchedule' }] } }));
    await make(LEASES, named(node));
    for (const resource of ['secrets', 'configmaps', 'serviceaccounts'])
      for (const name of ['used', 'unused']) await make(`${at}/${resource}`, named(name));
    const size = { storage: '1Mi' };
    const shape = { accessModes: ['ReadWriteOnce'], storageClassName: '' };
    const secret = (name: string) => ({ namespace: 'kube-system', name: `${name}-${node}` });
    const csi = {
      driver: 'disk.example.com',
      volumeHandle: node,
      nodeStageSecretRef: secret('stage'),
      controllerPublishSecretRef: secret('publish'),
    };
    for (const name of ['stage', 'publish'])
      await make('/api/v1/namespaces/kube-system/secrets', named(`${name}-${node}`));
    await make(
      '/api/v1/persistentvolumes',
      named(node, { spec: { ...shape, capacity: size, csi, claimRef: { namespace, name: 'used' } } }),
    );
    const claim = (volumeName: string) => ({ spec: { ...shape, resources: { requests: size }, volumeName } });
    await make(`${at}/persistentvolumeclaims`, named('used', claim(node)));
    await make(`${at}/persistentvolumeclaims`, named('greedy', claim('n2')));
    const volumes = [
      { name: 's', secret: { secretName: 'used' } },
      { name: 'm', configMap: { name: 'used' } },
      ...['used', 'greedy'].map((claimName) => ({ name: claimName, persistentVolumeClaim: { claimName } })),
    ];
    await make(`${at}/pods`, pod({ nodeName: node, volumes, serviceAccountName: 'used' }, { labels: { app: 'web' } }));
  }
  const rules = [{ apiGroups: ['apps'], resources: ['deployments'], verbs: ['list'] }];
  await make(`${RBAC}/namespaces/default/roles`, named('look', { rules }));
  const roleRef = { apiGroup: 'rbac.authorization.k8s.io', kind: 'Role', name: 'look' };
  await make(
    `${RBAC}/namespaces/default/rolebindings`,
    named('look', { roleRef, subjects: [{ kind: 'User', name: N1.commonName }] }),
  );
  const versions = [{ name: 'v1', served: true, storage: true, schema: { openAPIV3Schema: { type: 'object' } } }];
  const spec = { group: 'example.com', scope: 'Namespaced', names: { plural: 'services', kind: 'Service' }, versions };
  await make('/apis/apiextensions.k8s.io/v1/customresourcedefinitions', named('services.example.com', { spec }));
  return f;
}

/** The cluster that all rows share, which is safe because their writes are dry runs. */
let shared: Promise<ServerFixture> | undefined;

const READS: [url: string, isAllowed: boolean][] = [
  ...['secrets', 'configmaps', 'serviceaccounts'].flatMap((resource): [string, boolean][] => [
    [`${OWN}/${resource}/used`, true],
    [`${OWN}/${resource}/unused`, false],
    [`${OTHER}/${resource}/used`, false],
    [`${OWN}/${resource}`, false],
  ]),
  [`${OWN}/pods/web`, true],
  [`${OTHER}/pods/web`, false],
  [`${OTHER}/pods/web/log`, false],
  [`${OWN}/persistentvolumeclaims/used`, true],
  [`${OTHER}/persistentvolumeclaims/used`, false],
  ['/api/v1/persistentvolumes/n1', true],
  // A claim of n1's Pod names this volume, but the volume is bound to another claim.
  ['/api/v1/persistentvolumes/n2', false],
  ['/api/v1/namespaces/kube-system/secrets/stage-n1', true],
  ['/api/v1/namespaces/kube-system/secrets/stage-n2', false],
  ['/api/v1/namespaces/kube-system/secrets/publish-n1', false],
  [`${LEASES}/n1`, true],
  [`${LEASES}/n2`, false],
  ['/api/v1/services', true],
  ['/apis/example.com/v1/services', false],
  ['/apis/apps/v1/namespaces/default/deployments', true],
  ['/apis/apps/v1/deployments', false],
];

for (const [url, isAllowed] of READS)
  test.serial(`a node ${isAllowed ? 'reads' : 'cannot read'} ${url}, and an access review agrees`, async (t) => {
    const f = await (shared ??= stage());
    t.is((await f.ask({ url, client: N1 })).status, isAllowed ? 200 : 403);
    const { verb, group, resource, subresource, namespace, name } = requestInfoOf(
      { method: 'GET', url },
      parseRequestTarget(url),
    );
    const body = { spec: { resourceAttributes: { verb, group, resource, subresource, namespace, name } } };
    const review = await f.ask({
      method: 'POST',
      url: '/apis/authorization.k8s.io/v1/selfsubjectaccessreviews',
      client: N1,
      body,
    });
    t.like(review.json, { status: { allowed: isAllowed } });
  });

const NODE = '/api/v1/nodes/n1';
const STATUS = `${OWN}/pods/web/status`;
const labels = (label: string) => ({ metadata: { labels: { [label]: '' } } });
const slice = named(
  'kubernetes-n1',
  { addressType: 'IPv4', endpoints: [] },
  { labels: { 'kubernetes.io/service-name': 'bank' } },
);
const owner = (kind: string, name: string) => ({ ownerReferences: [{ apiVersion: 'v1', kind, name, uid: 'u' }] });
const grown = { status: { capacity: { storage: '2Mi' } } };

const WRITES: [what: string, request: string, body: object, refusal?: RegExp][] = [
  ['annotate its Node', `PATCH ${NODE}`, { metadata: { annotations: { 'kontiki.dev/problems': '[]' } } }],
  ['write its conditions', `PATCH ${NODE}/status`, { status: { conditions: [{ type: 'Any', status: 'True' }] } }],
  ['name its zone', `PATCH ${NODE}`, labels('topology.kubernetes.io/zone')],
  ['write another Node', 'PATCH /api/v1/nodes/n2/status', { status: { phase: 'Running' } }, /write nodes "n2"/],
  ['remove its taints', `PATCH ${NODE}`, { spec: { taints: null } }, /modify spec\.taints/],
  ['cordon or uncordon itself', `PATCH ${NODE}`, { spec: { unschedulable: true } }, /modify spec\.unschedulable/],
  ['give itself a role', `PATCH ${NODE}`, labels('node-role.kubernetes.io/control-plane'), /modify labels/],
  ['give itself a role by its status', `PATCH ${NODE}/status`, labels('node-role.kubernetes.io/db'), /modify labels/],
  ['give its Node an owner', `PATCH ${NODE}`, { metadata: owner('Namespace', 'default') }, /ownerReferences/],
  [
    'offer itself as an API server',
    `PATCH ${NODE}`,
    { metadata: { annotations: { 'kontiki/api-address': '192.0.2.1:1' } } },
    /only servers/,
  ],
  ['register with its Pod range', 'POST /api/v1/nodes', named('new', { spec: { podCIDR: '10.64.3.0/24' } })],
  [
    'register with the Pod range of another',
    'POST /api/v1/nodes',
    named('new', { spec: { podCIDR: '10.64.0.0/24' } }),
    /has the Pod range/,
  ],
  ['renew the Lease of another', `PATCH ${LEASES}/n2`, { spec: { holderIdentity: 'x' } }, /cannot patch/],
  ['make the Lease of another', `POST ${LEASES}`, named('n3'), /write leases "n3"/],
  ['write the status of its Pod', `PATCH ${STATUS}`, { status: { message: 'x' } }],
  ['write the status of another Pod', `PATCH ${OTHER}/pods/web/status`, { status: { message: 'x' } }, /bound to it/],
  ['delete another Pod', `DELETE ${OTHER}/pods/web`, {}, /bound to it/],
  ['label its Pod', `PATCH ${STATUS}`, labels('bank'), /modify metadata\.labels\.bank/],
  [
    'name a ResourceClaim for its Pod',
    `PATCH ${STATUS}`,
    { status: { resourceClaimStatuses: [{ name: 'a', resourceClaimName: 'b' }] } },
    /resourceClaimStatuses/,
  ],
  ['make a mirror Pod', `POST ${OTHER}/pods`, mirror({})],
  ['make an ordinary Pod', `POST ${OTHER}/pods`, pod({}, { name: 'plain' }), /only create mirror pods/],
  ['make a mirror Pod elsewhere', `POST ${OTHER}/pods`, mirror({ nodeName: 'n2' }), /set to itself/],
  [
    'make a mirror Pod for a controller',
    `POST ${OTHER}/pods`,
    mirror({}, owner('ReplicationController', 'a')),
    /owner/,
  ],
  ['make a mirror Pod with an account', `POST ${OTHER}/pods`, mirror({ serviceAccountName: 'used' }), /accounts/],
  [
    'make a mirror Pod with the deprecated serviceAccount field',
    `POST ${OTHER}/pods`,
    mirror({ serviceAccount: 'used' }),
    /accounts/,
  ],
  [
    'make a mirror Pod with imagePullSecrets',
    `POST ${OTHER}/pods`,
    mirror({ imagePullSecrets: [{ name: 'used' }] }),
    /secrets/,
  ],
  [
    'get the token of an account of another node',
    `POST ${OTHER}/serviceaccounts/used/token`,
    { spec: {} },
    /cannot create/,
  ],
  ['write endpoints', 'POST /apis/discovery.k8s.io/v1/namespaces/default/endpointslices', slice, /cannot create/],
  ['write the size of its claim', `PATCH ${OWN}/persistentvolumeclaims/used/status`, grown],
  ['write the size of another claim', `PATCH ${OTHER}/persistentvolumeclaims/used/status`, grown, /cannot patch/],
  [
    'write the phase of its claim',
    `PATCH ${OWN}/persistentvolumeclaims/used/status`,
    { status: { phase: 'Lost' } },
    /status\.phase/,
  ],
  ['label its volume', 'PATCH /api/v1/persistentvolumes/n1', labels('a'), /can only set the annotation/],
];

for (const [what, request, body, refusal] of WRITES)
  test.serial(`a node ${refusal === undefined ? 'can' : 'cannot'} ${what}`, async (t) => {
    const f = await (shared ??= stage());
    const [method = '', path = ''] = request.split(' ');
    const client = what.startsWith('register') ? NEW : N1;
    const headers = method === 'PATCH' ? MERGE : {};
    const { status, json, text } = await f.ask({ method, url: `${path}?dryRun=All`, client, body, headers });
    if (refusal === undefined) t.true(status < 300, text);
    else {
      t.is(status, 403, text);
      t.regex((json as { message: string }).message, refusal);
    }
  });

test('a node loses access to a Secret when the last Pod that uses it is deleted', async (t) => {
  const f = await stage();
  const read = async () => (await f.ask({ url: `${OWN}/secrets/used`, client: N1 })).status;
  t.is(await read(), 200);
  await f.ask({ method: 'DELETE', url: `${OWN}/pods/web?gracePeriodSeconds=0` });
  t.is(await read(), 403);
});

test('a Pod status update from a kubelet with stale labels is accepted without reverting the labels', async (t) => {
  const f = await stage();
  const {
    metadata: { resourceVersion: _any, ...metadata },
    ...seen
  } = (await f.ask({ url: `${OWN}/pods/web` })).json as Pod;
  await f.ask({
    method: 'PATCH',
    url: `${OWN}/pods/web`,
    headers: MERGE,
    body: { metadata: { labels: { app: 'newer' } } },
  });
  const body = { ...seen, metadata, status: { ...seen.status, phase: 'Running' } };
  const { json } = await f.ask({ method: 'PUT', url: STATUS, client: N1, body });
  t.like(json, { metadata: { labels: { app: 'newer' } }, status: { phase: 'Running' } });
});

test('a node may remove its own control-plane label, as a server that has become an agent does', async (t) => {
  const f = await stage();
  const role = 'node-role.kubernetes.io/control-plane';
  await f.ask({ method: 'PATCH', url: NODE, headers: MERGE, body: labels(role) });
  const body = { metadata: { labels: { [role]: null } } };
  const { status, json } = await f.ask({ method: 'PATCH', url: NODE, headers: MERGE, client: N1, body });
  t.deepEqual([status, (json as Node).metadata.labels?.[role]], [200, undefined]);
});
