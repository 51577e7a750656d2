/**
 * Tests of local volumes of PersistentVolumeClaims: their directories outlive Pods, are deleted with the
 * PersistentVolume, and belong to one node.
 */
import test from 'ava';
import { ApiError, isApiError } from '#src/api/api-error.ts';
import { LOCAL_PATH_NODE_ANNOTATION } from '#src/api/local-path.ts';
import type { KubeObject } from '#src/api/object.ts';
import type { Event } from '#src/api/objects/event.ts';
import type { PersistentVolume, PersistentVolumeClaim } from '#src/api/objects/storage.ts';
import {
  AWAITS_RESTORE_ANNOTATION,
  LOCAL_PATH_DRIVER,
  LOCAL_PATH_EXISTED_MARKER,
  LOCAL_PATH_FINALIZER,
} from '#src/api/volume-binding.ts';
import { EVENTS, PERSISTENT_VOLUMES, VOLUME_CLAIMS } from '#src/api/resources.ts';
import type { Client } from '#src/client/client.ts';
import { app, bench, type Bench } from './bench.ts';

const place = { namespace: 'default' };

/** Creates a PersistentVolume and a claim that are bound to each other, as the volume binder would leave them. */
async function addBound(b: Bench, name: string, spec: Partial<PersistentVolume['spec']> = {}): Promise<void> {
  const { accessModes = ['ReadWriteOnce'], volumeMode = 'Filesystem' } = spec ?? {};
  const common = { accessModes, volumeMode, storageClassName: '' };
  const claim = await b.run(
    b.admin.create<PersistentVolumeClaim>(VOLUME_CLAIMS, {
      apiVersion: 'v1',
      kind: 'PersistentVolumeClaim',
      metadata: { name, ...place },
      spec: { ...common, volumeName: name, resources: { requests: { storage: '1Gi' } } },
    }),
  );
  const body = { status: { phase: 'Bound' } };
  await b.run(b.admin.patch(VOLUME_CLAIMS, name, { type: 'merge', body }, { ...place, subresource: 'status' }));
  const volumeHandle = `pvc-${name}`;
  await b.run(
    b.admin.create<PersistentVolume>(PERSISTENT_VOLUMES, {
      apiVersion: 'v1',
      kind: 'PersistentVolume',
      metadata: { name, finalizers: [LOCAL_PATH_FINALIZER] },
      spec: {
        ...common,
        capacity: { storage: '1Gi' },
        claimRef: { ...place, name, uid: claim.metadata.uid ?? '' },
        persistentVolumeReclaimPolicy: 'Delete',
        ...(spec?.hostPath === undefined && spec?.local === undefined
          ? { csi: { driver: LOCAL_PATH_DRIVER, volumeHandle, volumeAttributes: { node: 'n1' } } }
          : {}),
        ...spec,
      },
    }),
  );
  // No volume controller runs in this test to remove the protection finalizer of a deleted volume, so drop it now.
  const change = { metadata: { finalizers: [LOCAL_PATH_FINALIZER] } };
  await b.run(b.admin.patch(PERSISTENT_VOLUMES, name, { type: 'merge', body: change }));
}

const using = (claimName: string) => ({
  containers: [{ ...app(), volumeMounts: [{ name: 'v', mountPath: '/data' }] }],
  volumes: [{ name: 'v', persistentVolumeClaim: { claimName } }],
});

test("a claim's directory outlives its Pods, and is removed with its PersistentVolume unless the reclaim policy is Retain", async (t) => {
  const b = await bench(t);
  await addBound(b, 'data');
  await addBound(b, 'kept', { persistentVolumeReclaimPolicy: 'Retain' });
  for (const name of ['data', 'kept']) {
    await b.create(using(name), name);
    await b.pass(2_000);
    t.is((await b.pod(name)).status?.phase, 'Running');
    await b.remove(1, name);
    await b.pass(5_000);
    t.true(await b.gone(name));
  }
  t.deepEqual([...b.host.emptyDirs.keys()], ['pvc-data/data', 'pvc-kept/data']);
  for (const name of ['data', 'kept']) await b.run(b.admin.delete(PERSISTENT_VOLUMES, name));
  await b.pass(2_000);
  t.deepEqual([...b.host.emptyDirs.keys()], ['pvc-kept/data']);
  t.deepEqual((await b.run(b.admin.list(PERSISTENT_VOLUMES))).items, []);
});

test('a local-path volume with a `local` source is created, marked and removed by its node like one of an earlier release', async (t) => {
  const b = await bench(t);
  const term = { matchExpressions: [{ key: 'kubernetes.io/hostname', operator: 'In', values: ['n1'] }] };
  const nodeAffinity = { required: { nodeSelectorTerms: [term] } };
  await addBound(b, 'data', { local: { path: '/before/the/move/pvc-data/data' }, nodeAffinity });
  const body = { metadata: { annotations: { [LOCAL_PATH_NODE_ANNOTATION]: 'n1' } } };
  await b.run(b.admin.patch(PERSISTENT_VOLUMES, 'data', { type: 'merge', body }));
  await b.create(using('data'));
  await b.pass(2_000);
  t.is((await b.pod()).status?.phase, 'Running');
  t.deepEqual([...b.host.emptyDirs.keys()], ['pvc-data/data']);
  const marked = { metadata: { annotations: { [LOCAL_PATH_EXISTED_MARKER]: 'yes' } } };
  t.like(await b.run(b.admin.get(PERSISTENT_VOLUMES, 'data')), marked);
  await b.remove(1);
  await b.pass(5_000);
  await b.run(b.admin.delete(PERSISTENT_VOLUMES, 'data'));
  await b.pass(2_000);
  t.deepEqual([b.host.emptyDirs.size, (await b.run(b.admin.list(PERSISTENT_VOLUMES))).items], [0, []]);
});

test('a volume whose directory is lost is not recreated empty: its Pod stays Pending, and an Event gives the remedy', async (t) => {
  const b = await bench(t);
  await addBound(b, 'data');
  await b.create(using('data'));
  await b.pass(2_000);
  await b.remove(1);
  await b.pass(5_000);
  b.crash();
  b.host.emptyDirs.clear();
  b.boot();
  await b.create(using('data'), 'next');
  await b.pass(3_000);
  t.is((await b.pod('next')).status?.phase, 'Pending');
  const told = (await b.told()).find((line) => line.startsWith('FailedMount')) ?? '';
  t.regex(
    told,
    /persistentvolumeclaim "data" is not on the node n1 any more: \/sim\/volumes\/pvc-data\/data is missing/,
  );
  t.regex(told, /Restore this directory, or delete the claim/);
  t.is(b.host.emptyDirs.size, 0);
  b.host.emptyDirs.set('pvc-data/data', 1);
  await b.pass(10_000);
  t.is((await b.pod('next')).status?.phase, 'Running');
});

test('the kubelet retries marking a PersistentVolume as used when the API rejected the first write', async (t) => {
  const b = await bench(t);
  b.crash();
  const node = b.registry.clientFor({ user: 'system:node:n1', groups: ['system:nodes', 'system:authenticated'] });
  let refusals = 0;
  const cut: Client = {
    ...node,
    identity: node.identity,
    patch: (ref, ...rest) => {
      if (ref.resource !== 'persistentvolumes' || refusals > 0) return node.patch(ref, ...rest);
      refusals += 1;
      return Promise.reject(new ApiError(503, 'ServiceUnavailable', 'no quorum'));
    },
  };
  b.boot(cut);
  await addBound(b, 'data');
  await b.create(using('data'));
  const isMarked = async (): Promise<boolean> => {
    const { metadata } = await b.run(b.admin.get<PersistentVolume>(PERSISTENT_VOLUMES, 'data'));
    return metadata.annotations?.[LOCAL_PATH_EXISTED_MARKER] !== undefined;
  };
  await b.pass(5_000);
  t.is((await b.pod()).status?.phase, 'Running');
  t.deepEqual([refusals, await isMarked()], [1, false]);
  await b.pass(20_000);
  t.true(await isMarked());
});

for (const [title, isAway] of [
  ['a volume is never used by two Pods of which one was deleted by force', false],
  ['nor by one that was deleted while the node was away, as long as nobody may remove it', true],
] as const)
  test(title, async (t) => {
    const b = await bench(t, (host) => host.programs.set('app', { termMs: 1500 }));
    await addBound(b, 'data');
    await b.create(using('data'), 'old');
    await b.pass(2000);
    if (isAway) b.crash();
    await b.remove(0, 'old');
    await b.create(using('data'), 'new');
    await b.create({ containers: [app()] }, 'other');
    // The kubelet removes the old Pod only after it has a Pod list confirmed by a quorum.
    const node = b.registry.clientFor({ user: 'system:node:n1', groups: ['system:nodes', 'system:authenticated'] });
    let hasQuorum = false;
    const cut: Client = {
      ...node,
      identity: node.identity,
      list: (ref, options) =>
        hasQuorum || options?.fieldSelector === undefined
          ? node.list(ref, options)
          : Promise.reject(new ApiError(503, 'ServiceUnavailable', 'no quorum')),
    };
    if (isAway) b.boot(cut);
    const users = (): number =>
      [...b.host.containers.values()].filter(({ state, spec }) => state.state === 'running' && spec.mounts.length > 0)
        .length;
    let most = 0;
    for (let ms = 0; ms < 5000; ms += 50) {
      await b.pass(50);
      hasQuorum = ms > 4000;
      most = Math.max(most, users());
    }
    t.is(most, 1);
    await b.pass(5000);
    t.is((await b.pod('new')).status?.phase, 'Running');
    t.is((await b.pod('other')).status?.phase, 'Running');
    t.true((await b.told()).some((line) => line.startsWith('WaitingForPredecessor')));
  });

test('emptyDirs of a Pod deleted while the node was down are removed even without a sandbox, and claim directories are kept', async (t) => {
  const b = await bench(t);
  await addBound(b, 'data');
  const volumes = [...using('data').volumes, { name: 'tmp', emptyDir: {} }];
  await b.create({ ...using('data'), volumes });
  const { metadata } = await b.create({ ...using('data'), volumes }, 'other');
  await b.pass(3000);
  t.is(b.host.emptyDirs.size, 3);
  b.crash();
  // Simulate `docker system prune -f`, or a kill before the sandbox was created.
  b.host.containers.clear();
  b.host.sandboxes.clear();
  await b.remove(0);
  b.boot();
  await b.pass(3000);
  t.deepEqual(new Set(b.host.emptyDirs.keys()), new Set(['pvc-data/data', `${metadata.uid}/tmp`]));
});

test('taking the cluster down removes emptyDirs but keeps the directories of claims', async (t) => {
  const b = await bench(t);
  await addBound(b, 'data');
  const { containers, volumes } = using('data');
  const waits = { name: 'late', configMap: { name: 'absent' } };
  await b.create({ containers, volumes: [...volumes, { name: 'tmp', emptyDir: {} }, waits] });
  await b.pass(3000);
  t.is(b.host.emptyDirs.size, 2);
  await b.run(b.kubelet.removeContainers());
  t.deepEqual([...b.host.emptyDirs.keys()], ['pvc-data/data']);
});

test('a Pod whose volume cannot be mounted stays Pending, and an Event gives the reason', async (t) => {
  const b = await bench(t);
  const csi = (volumeHandle: string, node: string) => ({
    csi: { driver: LOCAL_PATH_DRIVER, volumeHandle, volumeAttributes: { node } },
  });
  await addBound(b, 'far', csi('pvc-far', 'n2'));
  await addBound(b, 'sly', csi('../../etc', 'n1'));
  await addBound(b, 'host', { hostPath: { path: '/srv/data' } });
  for (const [name, why] of [
    ['far', /persistentvolume "far" is on the node n2/],
    ['sly', /volumeHandle "\.\.\/\.\.\/etc" is not the name of a volume/],
    ['absent', /persistentvolumeclaim "absent" not found/],
  ] as const) {
    await b.create(using(name), name);
    await b.pass(3_000);
    t.is((await b.pod(name)).status?.phase, 'Pending', name);
    t.true(
      (await b.told()).some((line) => line.startsWith('FailedMount') && why.test(line)),
      (await b.told()).join('\n'),
    );
  }
  await b.create(using('host'), 'host');
  await b.pass(2_000);
  t.is((await b.pod('host')).status?.phase, 'Running');
});

test('a node may change only its own finalizer and the in-use annotation, and only on its own PersistentVolumes', async (t) => {
  const b = await bench(t);
  await addBound(b, 'mine');
  await addBound(b, 'other', {
    csi: { driver: LOCAL_PATH_DRIVER, volumeHandle: 'pvc-other', volumeAttributes: { node: 'n2' } },
  });
  const node = b.registry.clientFor({ user: 'system:node:n1', groups: ['system:nodes', 'system:authenticated'] });
  const patch = async (name: string, body: object): Promise<string> => {
    try {
      await b.run(node.patch(PERSISTENT_VOLUMES, name, { type: 'merge', body }));
      return 'done';
    } catch (error) {
      return isApiError(error, 'Forbidden') ? 'forbidden' : String(error);
    }
  };
  t.is(await patch('mine', { spec: { persistentVolumeReclaimPolicy: 'Retain' } }), 'forbidden');
  t.is(await patch('other', { metadata: { finalizers: null } }), 'forbidden');
  t.is(await patch('other', { metadata: { annotations: { [LOCAL_PATH_EXISTED_MARKER]: 'yes' } } }), 'forbidden');
  t.is(await patch('mine', { metadata: { annotations: { note: 'yes' } } }), 'forbidden');
  t.is(await patch('mine', { metadata: { annotations: { [LOCAL_PATH_EXISTED_MARKER]: 'yes' } } }), 'done');
  t.is(await patch('mine', { metadata: { finalizers: null } }), 'done');
});

test('a Pod whose ResourceClaim has no driver on the node stays Pending, and an Event says why', async (t) => {
  const b = await bench(t);
  const claims = { group: 'resource.k8s.io', version: 'v1', resource: 'resourceclaims' };
  const requests = [{ name: 'r', exactly: { deviceClassName: 'gpu' } }];
  const claim = {
    apiVersion: 'resource.k8s.io/v1',
    metadata: { name: 'gpu', ...place },
    spec: { devices: { requests } },
  };
  await b.run(b.admin.create(claims, claim as KubeObject));
  await b.create({ containers: [app()], resourceClaims: [{ name: 'g', resourceClaimName: 'gpu' }] }, 'train');
  const results = [{ request: 'r', driver: 'gpu.example.com', pool: 'n1', device: 'g0' }];
  const { uid } = (await b.pod('train')).metadata;
  const status = { allocation: { devices: { results } }, reservedFor: [{ resource: 'pods', name: 'train', uid }] };
  await b.run(b.admin.patch(claims, 'gpu', { type: 'merge', body: { status } }, { ...place, subresource: 'status' }));
  await b.pass(5_000);
  t.is((await b.pod('train')).status?.phase, 'Pending');
  const { items } = await b.run(b.admin.list<Event>(EVENTS, place));
  const told = items.filter(({ reason }) => reason === 'FailedPrepareDynamicResources').map(({ message }) => message);
  t.true(
    told.some((message) => /DRA driver gpu\.example\.com is not registered on n1/.test(message ?? '')),
    told.join('\n'),
  );
});

test('a ReadWriteOncePod local volume is mounted for only one Pod at a time', async (t) => {
  const b = await bench(t);
  await addBound(b, 'own', { accessModes: ['ReadWriteOncePod'] });
  await b.create(using('own'), 'first');
  await b.pass(2_000);
  await b.create(using('own'), 'second');
  await b.pass(5_000);
  t.is((await b.pod('second')).status?.phase, 'Pending');
  t.true((await b.told()).some((line) => line.includes('already in use by another pod')));
  await b.remove(1, 'first');
  await b.pass(60_000);
  t.is((await b.pod('second')).status?.phase, 'Running');
});

test('a local PersistentVolume with volumeMode Block is passed to the container as a device', async (t) => {
  const b = await bench(t);
  const matchExpressions = [{ key: 'kubernetes.io/hostname', operator: 'In', values: ['n1'] }];
  const nodeAffinity = { required: { nodeSelectorTerms: [{ matchExpressions }] } };
  await addBound(b, 'disk', { volumeMode: 'Block', local: { path: '/dev/sdb' }, nodeAffinity });
  const volumes = [{ name: 'v', persistentVolumeClaim: { claimName: 'disk', readOnly: true } }];
  const volumeDevices = [{ name: 'v', devicePath: '/dev/data' }];
  await b.create({ containers: [{ ...app(), volumeDevices }], volumes });
  await b.pass(2_000);
  const [container] = b.host.containers.values();
  t.deepEqual(container?.spec.devices, [{ hostPath: '/dev/sdb', containerPath: '/dev/data', permissions: 'r' }]);
});

test('a Pod stays Pending while its volume is still being filled by a cluster restore', async (t) => {
  const b = await bench(t);
  await addBound(b, 'data');
  const annotate = (value: string | null): Promise<unknown> => {
    const body = { metadata: { annotations: { [AWAITS_RESTORE_ANNOTATION]: value } } };
    return b.run(b.admin.patch(PERSISTENT_VOLUMES, 'data', { type: 'merge', body }));
  };
  await annotate('');
  await b.create(using('data'), 'db');
  await b.pass(5_000);
  t.is((await b.pod('db')).status?.phase, 'Pending');
  await annotate(null);
  await b.pass(10_000);
  t.is((await b.pod('db')).status?.phase, 'Running');
});
