/** Tests of what the dashboard's Storage page shows about claims, volumes and StorageClasses. */
import test from 'ava';
import type { Pod } from '#src/api/objects/pod.ts';
import type { PersistentVolume, PersistentVolumeClaim } from '#src/api/objects/storage.ts';
import type { DashboardOverviewSource } from '#src/dashboard/overview.ts';
import { createStorageSummarizer, summarizeClaims, summarizeVolume } from '#src/dashboard/storage/storage.ts';
import { apiFixture } from '#test/support/api-fixture.ts';

const GIB = 1024 ** 3;
const claim = (name: string, more: Partial<PersistentVolumeClaim> = {}): PersistentVolumeClaim => ({
  metadata: { name, namespace: 'shop' },
  spec: { accessModes: ['ReadWriteOnce'], storageClassName: 'fast', resources: { requests: { storage: '2Gi' } } },
  ...more,
});
const user = (name: string, phase: string, namespace = 'shop'): Pod => ({
  metadata: { name, namespace },
  spec: { containers: [], volumes: [{ name: 'data', persistentVolumeClaim: { claimName: 'goods' } }] },
  status: { phase },
});

test("the Storage page lists only running Pods in the claim's own namespace as users of a PersistentVolumeClaim", (t) => {
  const bound = { phase: 'Bound', capacity: { storage: '3Gi' } };
  const pods = [user('db-0', 'Running'), user('import', 'Succeeded'), user('other', 'Running', 'test')];
  const [goods, waits] = summarizeClaims([claim('goods', { status: bound }), claim('waits')], pods);
  t.like(goods, { state: 'Bound', askedBytes: 2 * GIB, hasBytes: 3 * GIB, pods: ['db-0'], podCount: 1 });
  t.like(waits, { state: 'Pending', hasBytes: undefined, volume: undefined, podCount: 0, storageClass: 'fast' });
});

test("the Storage page shows a PersistentVolume's claim, its driver and the nodes that can use it", (t) => {
  const matchExpressions = [{ key: 'kubernetes.io/hostname', operator: 'In', values: ['n2'] }];
  const volume: PersistentVolume = {
    metadata: { name: 'pv-1' },
    spec: {
      capacity: { storage: '1Gi' },
      hostPath: { path: '/data' },
      claimRef: { namespace: 'shop', name: 'goods' },
      persistentVolumeReclaimPolicy: 'Retain',
      nodeAffinity: { required: { nodeSelectorTerms: [{ matchExpressions }] } },
    },
    status: { phase: 'Bound' },
  };
  const claimRef = { namespace: 'shop', name: 'goods' };
  t.like(summarizeVolume(volume), {
    bytes: GIB,
    claim: claimRef,
    source: 'hostPath',
    nodes: ['n2'],
    afterwards: 'Retain',
  });
});

test("a user who may not list PersistentVolumes sees their namespace's claims, and which resources are hidden", async (t) => {
  const f = await apiFixture();
  const create = (resource: string, object: object, namespace?: string) => {
    const group = resource === 'persistentvolumeclaims' ? '' : 'rbac.authorization.k8s.io';
    const place = namespace === undefined ? {} : { namespace };
    return f.run(f.admin.create({ group, version: 'v1', resource }, object, place));
  };
  await create('persistentvolumeclaims', claim('goods', { metadata: { name: 'goods' } }), 'default');
  const rules = [{ apiGroups: [''], resources: ['persistentvolumeclaims'], verbs: ['list'] }];
  await create('roles', { metadata: { name: 'claims' }, rules }, 'default');
  const roleRef = { apiGroup: 'rbac.authorization.k8s.io', kind: 'Role', name: 'claims' };
  const subjects = [{ kind: 'User', apiGroup: 'rbac.authorization.k8s.io', name: 'ann' }];
  await create('rolebindings', { metadata: { name: 'ann' }, roleRef, subjects }, 'default');
  const objects = {
    listVisible: () => Promise.resolve({ seen: { pods: [] }, hidden: [] }),
  } as unknown as DashboardOverviewSource;
  const storage = createStorageSummarizer({ registry: f.registry, objects });
  const ann = { user: 'ann', groups: ['system:authenticated'] };
  const here = await f.run(storage(ann, 'default'));
  t.deepEqual([here.claims.map(({ name }) => name), here.hidden], [['goods'], ['persistentvolumes', 'storageclasses']]);
  const blind = {
    listVisible: () => Promise.resolve({ seen: { pods: [] }, hidden: ['pods'] }),
  } as unknown as DashboardOverviewSource;
  const unsure = await f.run(createStorageSummarizer({ registry: f.registry, objects: blind })(ann, 'default'));
  t.true(unsure.hidden.includes('pods'), 'a claim may have users that she does not see');
  const everywhere = await f.run(storage(ann, ''));
  t.true(everywhere.hidden.includes('persistentvolumeclaims'));
});
