/**
 * Checks that VolumeSnapshots are created, reported, restored and deleted as clients of this API expect. Runs in
 * virtual time.
 */
import { readFileSync } from 'node:fs';
import test from 'ava';
import { CSI_CONTROLLER_ANNOTATION } from '#src/api/csi-volumes.ts';
import type { KubeObject } from '#src/api/object.ts';
import type { Event } from '#src/api/objects/event.ts';
import type { PersistentVolume, PersistentVolumeClaim } from '#src/api/objects/storage.ts';
import {
  CSI_DRIVERS,
  CSI_NODES,
  CUSTOM_RESOURCE_DEFINITIONS,
  LEASES,
  EVENTS,
  NODES,
  PERSISTENT_VOLUMES,
  STORAGE_CLASSES,
  VOLUME_CLAIMS,
  type ResourceRef,
} from '#src/api/resources.ts';
import {
  CLAIM_SNAPSHOT_FINALIZER,
  DEFAULT_SNAPSHOT_CLASS_ANNOTATION,
  VOLUME_SNAPSHOT_API_GROUP,
  VOLUME_SNAPSHOT_CLASSES,
  VOLUME_SNAPSHOT_CONTENTS,
  VOLUME_SNAPSHOTS,
  type VolumeSnapshot,
  type VolumeSnapshotContent,
} from '#src/api/snapshots.ts';
import { createMetrics } from '#src/base/metrics.ts';
import { createMissingObjects } from '#src/server/registry/first-objects.ts';
import { explainWhyWaiting } from '#src/health/why/why.ts';
import { definitions, FILE, fileText } from '../../../.build/generators/snapshots/definitions.ts';
import { controlPlane } from '#test/support/control-plane.ts';
import { TestDriver } from '#test/support/csi-driver.ts';

const place = { namespace: 'default' };
const API = `${VOLUME_SNAPSHOT_API_GROUP}/v1`;
const ABILITIES = ['create', 'attach', 'expand', 'snapshot', 'listSnapshots', 'clone'];

/** Creates a cluster with a CSI driver and a bound claim `data`, whose volume contains `rows`. */
async function lab({ abilities = ABILITIES, sidecars = '' }: { abilities?: string[]; sidecars?: string } = {}) {
  const driver = new TestDriver('disk.example.com');
  /** The names of the driver calls whose responses are dropped. */
  const lost = new Set<string>();
  const requests: { node: string; method: string; request: object }[] = [];
  const metrics = createMetrics();
  const plane = await controlPlane(
    {},
    {
      metrics,
      callDriver: async ({ node, method, request }) => {
        requests.push({ node, method, request });
        const answer = driver.answer(method, request as never);
        if (lost.delete(method)) throw new Error('the plug-in does not answer');
        return await Promise.resolve(answer);
      },
    },
  );
  const { admin, run, pass, controllers } = plane;
  const create = (resource: ResourceRef, object: object) => run(admin.create(resource, object as KubeObject));
  await run(createMissingObjects(admin, definitions()));
  await create(NODES, { apiVersion: 'v1', metadata: { name: 'n1' } });
  const setReady = async (): Promise<void> => {
    const status = { conditions: [{ type: 'Ready', status: 'True' }] };
    await run(admin.patch(NODES, 'n1', { type: 'merge', body: { status } }, { subresource: 'status' }));
  };
  await setReady();
  const annotations = { [CSI_CONTROLLER_ANNOTATION]: JSON.stringify({ [driver.name]: abilities }) };
  const drivers = [{ name: driver.name, nodeID: 'id-n1' }];
  await create(CSI_NODES, {
    apiVersion: 'storage.k8s.io/v1',
    metadata: { name: 'n1', annotations },
    spec: { drivers },
  });
  const disks = { apiVersion: 'storage.k8s.io/v1', metadata: { name: 'disks' }, provisioner: driver.name };
  await create(STORAGE_CLASSES, { ...disks, volumeBindingMode: 'Immediate' });
  await create(CSI_DRIVERS, { metadata: { name: driver.name, annotations: { 'csi.kontiki/sidecars': sidecars } } });
  await create(VOLUME_SNAPSHOT_CLASSES, {
    apiVersion: API,
    kind: 'VolumeSnapshotClass',
    metadata: { name: 'snaps', annotations: { [DEFAULT_SNAPSHOT_CLASS_ANNOTATION]: 'true' } },
    driver: driver.name,
    deletionPolicy: 'Delete',
    parameters: { kind: 'fast', 'csi.storage.k8s.io/fstype': 'none' },
  });
  controllers.start(1);
  await pass(1_000);
  const claim = (name: string, more: object = {}) =>
    create(VOLUME_CLAIMS, {
      apiVersion: 'v1',
      metadata: { name, ...place },
      spec: {
        accessModes: ['ReadWriteOnce'],
        storageClassName: 'disks',
        resources: { requests: { storage: '1Gi' } },
        ...more,
      },
    });
  const get = <T extends KubeObject>(resource: ResourceRef, name: string, options = {}) =>
    run(admin.get<T>(resource, name, options)).catch(() => undefined);
  const claimed = (name: string) => get<PersistentVolumeClaim>(VOLUME_CLAIMS, name, place);
  const handleOf = async (name: string) => {
    const volume = (await claimed(name))?.spec?.volumeName ?? '';
    return (await get<PersistentVolume>(PERSISTENT_VOLUMES, volume))?.spec?.csi?.volumeHandle ?? '';
  };
  await claim('data');
  await pass(2_000);
  driver.data.set(await handleOf('data'), 'rows');
  return {
    ...plane,
    driver,
    lost,
    setReady,
    metrics,
    requests,
    create,
    claim,
    claimed,
    handleOf,
    calls: (method: string) => requests.filter((one) => one.method === method).length,
    take: (name: string, spec: object = { source: { persistentVolumeClaimName: 'data' } }) =>
      create(VOLUME_SNAPSHOTS, { apiVersion: API, kind: 'VolumeSnapshot', metadata: { name, ...place }, spec }),
    snapshot: (name: string) => get<VolumeSnapshot>(VOLUME_SNAPSHOTS, name, place),
    content: (name: string) => get<VolumeSnapshotContent>(VOLUME_SNAPSHOT_CONTENTS, name),
    contents: async () => (await run(admin.list<VolumeSnapshotContent>(VOLUME_SNAPSHOT_CONTENTS))).items,
    /** Returns one `KIND: what it waits for` line for each step from the object to the root cause. */
    async why(type: string, name: string): Promise<string[]> {
      const unasked = () => Promise.resolve(undefined);
      const sources = { client: admin, nowMs: 0, controller: unasked, kubelet: unasked, placement: unasked };
      const { chain } = await run(explainWhyWaiting(sources, { type, name, ...place }));
      return chain.map(({ kind, waitsFor = 'nothing' }) => `${kind}: ${waitsFor}`);
    },
    remove: (resource: ResourceRef, name: string, options = {}) => run(admin.delete(resource, name, options)),
    reasons: async (name: string) =>
      (await run(admin.list<Event>(EVENTS))).items
        .filter(({ involvedObject }) => involvedObject.name === name)
        .map(({ reason }) => reason),
  };
}

test('the snapshot CRD manifest matches its generator; if not, run .build/generators/snapshots/definitions.ts', (t) => {
  t.is(readFileSync(FILE, 'utf8'), fileText());
});

test('a VolumeSnapshot of a claim gets the default class and a VolumeSnapshotContent, and becomes ready to use', async (t) => {
  const l = await lab();
  await l.take('s');
  await l.pass(3_000);
  const snapshot = await l.snapshot('s');
  const name = `snapcontent-${snapshot?.metadata.uid}`;
  t.is(snapshot?.spec.volumeSnapshotClassName, 'snaps', 'the default class is written');
  t.like(snapshot?.status, {
    boundVolumeSnapshotContentName: name,
    readyToUse: true,
    restoreSize: '1Gi',
    creationTime: '2023-11-14T22:13:20Z',
  });
  const content = await l.content(name);
  t.like(content, {
    spec: { driver: l.driver.name, deletionPolicy: 'Delete', sourceVolumeMode: 'Filesystem' },
    status: { readyToUse: true, restoreSize: 2 ** 30, creationTime: 1_700_000_000_000_000_005n },
  });
  t.deepEqual(content?.metadata.annotations ?? {}, {});
  const [asked] = l.requests.filter(({ method }) => method === 'CreateSnapshot');
  t.like(asked?.request, { name: `snapshot-${snapshot?.metadata.uid}`, parameters: { kind: 'fast' } });
  t.deepEqual(new Set(await l.reasons('s')), new Set(['CreatingSnapshot', 'SnapshotCreated', 'SnapshotReady']));
  t.false((await l.claimed('data'))?.metadata.finalizers?.includes(CLAIM_SNAPSHOT_FINALIZER));

  await l.remove(VOLUME_SNAPSHOTS, 's', place);
  await l.pass(3_000);
  t.is(await l.snapshot('s'), undefined);
  t.deepEqual(await l.contents(), []);
  t.is(l.driver.snapshots.size, 0);
  t.is(l.calls('CreateSnapshot'), 1);
});

const fromSnapshot = (name: string): object => ({
  dataSource: { apiGroup: VOLUME_SNAPSHOT_API_GROUP, kind: 'VolumeSnapshot', name },
});
const fromClaim = (name: string): object => ({ dataSource: { kind: 'PersistentVolumeClaim', name } });

test("a claim restored from a VolumeSnapshot or cloned from a claim gets the source's data, and may be larger but not smaller", async (t) => {
  const l = await lab();
  await l.take('s');
  // The claims are created together, so each has to wait for its data source.
  await l.claim('restored', { ...fromSnapshot('s'), resources: { requests: { storage: '2Gi' } } });
  await l.claim('copy', fromClaim('restored'));
  await l.claim('clone', { ...fromClaim('restored'), resources: { requests: { storage: '2Gi' } } });
  await l.pass(10_000);
  for (const name of ['restored', 'clone']) {
    t.is((await l.claimed(name))?.status?.phase, 'Bound', name);
    t.is(l.driver.data.get(await l.handleOf(name)), 'rows', name);
    t.is(l.driver.volumes.get(await l.handleOf(name)), 2 * 2 ** 30, name);
  }
  t.is((await l.claimed('copy'))?.status?.phase, 'Pending', 'smaller than its source');
  t.true((await l.reasons('copy')).includes('ProvisioningFailed'));
});

test('the snapshot controller copes with a CSI driver that is slow, that fails, or whose response is lost', async (t) => {
  const l = await lab();
  l.driver.isSlow = true;
  await l.take('slow');
  await l.pass(600);
  t.like((await l.snapshot('slow'))?.status, { readyToUse: false, restoreSize: '1Gi' });
  t.true((await l.claimed('data'))?.metadata.finalizers?.includes(CLAIM_SNAPSHOT_FINALIZER), 'it is still being read');
  await l.pass(3_000);
  t.true((await l.snapshot('slow'))?.status?.readyToUse);

  l.driver.isSlow = false;
  const handle = await l.handleOf('data');
  l.driver.volumes.delete(handle);
  await l.take('failing');
  await l.pass(60_000);
  const { status } = (await l.snapshot('failing')) ?? {};
  t.false(status?.readyToUse);
  t.regex(status?.error?.message ?? '', /failed to take snapshot of the volume .*there is no volume/);
  const tried = l.calls('CreateSnapshot');
  t.true(tried > 4 && tried < 20, `${tried} attempts in a minute`);
  l.driver.volumes.set(handle, 2 ** 30);
  // The node has sent no heartbeat for a minute by now, so it is marked Ready again.
  await l.pass(10_000);
  await l.setReady();
  await l.pass(5_000);
  t.like((await l.snapshot('failing'))?.status, { readyToUse: true, error: undefined });

  l.lost.add('CreateSnapshot');
  await l.take('lost');
  await l.pass(50);
  // The snapshot is deleted before the controller has learned the id that the driver gave it.
  await l.remove(VOLUME_SNAPSHOTS, 'lost', place);
  await l.pass(5_000);
  t.is(await l.snapshot('lost'), undefined);
  t.is(l.driver.snapshots.size, 2);
});

test('a VolumeSnapshot reports a misconfiguration in its status until it is corrected', async (t) => {
  const l = await lab();
  const class_ = (name: string, driver: string) => ({
    apiVersion: API,
    kind: 'VolumeSnapshotClass',
    metadata: { name },
    driver,
    deletionPolicy: 'Delete',
  });
  await l.create(VOLUME_SNAPSHOT_CLASSES, class_('foreign', 'other.example.com'));
  const source = { persistentVolumeClaimName: 'data' };
  const wrong: [name: string, spec: object, says: RegExp][] = [
    ['no-claim', { source: { persistentVolumeClaimName: 'later' } }, /persistentvolumeclaim "later" not found/],
    ['no-class', { source, volumeSnapshotClassName: 'later' }, /volumesnapshotclass "later" not found/],
    ['foreign', { source, volumeSnapshotClassName: 'foreign' }, /is for the driver other\.example\.com/],
    ['no-content', { source: { volumeSnapshotContentName: 'later' } }, /VolumeSnapshotContent later is missing/],
  ];
  for (const [name, spec] of wrong) await l.take(name, spec);
  await l.pass(2_000);
  for (const [name, , says] of wrong) t.regex((await l.snapshot(name))?.status?.error?.message ?? '', says);
  await l.claim('later');
  await l.create(VOLUME_SNAPSHOT_CLASSES, class_('later', l.driver.name));
  await l.pass(30_000);
  t.true((await l.snapshot('no-claim'))?.status?.readyToUse);
  t.true((await l.snapshot('no-class'))?.status?.readyToUse);
  for (const name of ['foreign', 'no-content']) await l.remove(VOLUME_SNAPSHOTS, name, place);
  await l.pass(1_000);
  t.deepEqual([await l.snapshot('foreign'), await l.snapshot('no-content')], [undefined, undefined]);
});

test('deleting a VolumeSnapshot or a claim is delayed while a new claim is being provisioned from it', async (t) => {
  const l = await lab();
  await l.take('s');
  await l.pass(3_000);
  const make = l.driver.answer.bind(l.driver);
  let isHeld = true;
  l.driver.answer = (method, request) => {
    if (method === 'CreateVolume' && isHeld) throw new Error('busy');
    return make(method, request);
  };
  await l.claim('restored', fromSnapshot('s'));
  await l.claim('copy', fromClaim('data'));
  await l.pass(1_000);
  await l.remove(VOLUME_SNAPSHOTS, 's', place);
  await l.remove(VOLUME_CLAIMS, 'data', place);
  await l.pass(5_000);
  t.is(l.driver.snapshots.size, 1);
  t.true((await l.reasons('s')).includes('SnapshotDeletePending'));
  t.not(await l.claimed('data'), undefined);
  isHeld = false;
  await l.pass(70_000);
  t.is(l.driver.data.get(await l.handleOf('copy')), 'rows');
  // A new claim cannot use a snapshot that is being deleted.
  await l.remove(VOLUME_CLAIMS, 'restored', place);
  await l.pass(5_000);
  t.deepEqual([await l.snapshot('s'), await l.claimed('data'), l.driver.snapshots.size], [undefined, undefined, 0]);
});

test("Velero's workflow: a snapshot is retained in the driver, imported into another namespace and restored there", async (t) => {
  const l = await lab();
  const { admin, run } = l;
  await l.take('backup', { source: { persistentVolumeClaimName: 'data' }, volumeSnapshotClassName: 'snaps' });
  await l.pass(3_000);
  const name = (await l.snapshot('backup'))?.status?.boundVolumeSnapshotContentName ?? '';
  const handle = (await l.content(name))?.status?.snapshotHandle ?? '';
  // With the Retain policy, the driver's snapshot is kept when its API objects are deleted.
  const retain = { spec: { deletionPolicy: 'Retain' } };
  await run(admin.patch(VOLUME_SNAPSHOT_CONTENTS, name, { type: 'merge', body: retain }));
  await l.remove(VOLUME_SNAPSHOTS, 'backup', place);
  await l.pass(1_000);
  t.is(await l.snapshot('backup'), undefined);
  await l.remove(VOLUME_SNAPSHOT_CONTENTS, name);
  await l.pass(1_000);
  t.is(await l.content(name), undefined);
  t.is(l.driver.snapshots.size, 1);

  const namespace = 'velero';
  await l.create({ group: '', version: 'v1', resource: 'namespaces' }, { metadata: { name: namespace } });
  await l.create(VOLUME_SNAPSHOT_CONTENTS, {
    apiVersion: API,
    kind: 'VolumeSnapshotContent',
    metadata: { name: 'exposed' },
    spec: {
      driver: l.driver.name,
      deletionPolicy: 'Delete',
      source: { snapshotHandle: handle },
      volumeSnapshotRef: { namespace, name: 'exposed' },
    },
  });
  const source = { volumeSnapshotContentName: 'exposed' };
  const exposed = {
    apiVersion: API,
    kind: 'VolumeSnapshot',
    metadata: { name: 'exposed', namespace },
    spec: { source },
  };
  await l.create(VOLUME_SNAPSHOTS, exposed);
  await l.pass(3_000);
  const snapshot = await run(admin.get<VolumeSnapshot>(VOLUME_SNAPSHOTS, 'exposed', { namespace }));
  t.like(snapshot.status, { readyToUse: true, restoreSize: '1Gi', boundVolumeSnapshotContentName: 'exposed' });
  t.is((await l.content('exposed'))?.spec.volumeSnapshotRef.uid, snapshot.metadata.uid);
  const spec = {
    accessModes: ['ReadWriteOnce'],
    storageClassName: 'disks',
    resources: { requests: { storage: '1Gi' } },
  };
  await l.create(VOLUME_CLAIMS, {
    apiVersion: 'v1',
    metadata: { name: 'exposed', namespace },
    spec: { ...spec, ...fromSnapshot('exposed') },
  });
  await l.pass(3_000);
  const claim = await run(admin.get<PersistentVolumeClaim>(VOLUME_CLAIMS, 'exposed', { namespace }));
  const volume = await run(admin.get<PersistentVolume>(PERSISTENT_VOLUMES, claim.spec?.volumeName ?? ''));
  t.is(l.driver.data.get(volume.spec?.csi?.volumeHandle ?? ''), 'rows');
  await l.remove(VOLUME_SNAPSHOTS, 'exposed', { namespace });
  await l.pass(3_000);
  t.deepEqual([await l.contents(), l.driver.snapshots.size], [[], 0]);
});

test("CloudNativePG's workflow: a VolumeSnapshot with a named class shows a transient error, becomes ready and is restored", async (t) => {
  const l = await lab();
  const source = { persistentVolumeClaimName: 'data' };
  const spec = { source, volumeSnapshotClassName: 'snaps' };
  const labels = { 'cnpg.io/cluster': 'pg', 'cnpg.io/pvcRole': 'PG_DATA' };
  l.lost.add('CreateSnapshot');
  await l.create(VOLUME_SNAPSHOTS, {
    apiVersion: API,
    kind: 'VolumeSnapshot',
    metadata: { name: 'pg-1', ...place, labels },
    spec,
  });
  await l.pass(300);
  t.like((await l.snapshot('pg-1'))?.status, { readyToUse: false });
  t.regex((await l.snapshot('pg-1'))?.status?.error?.message ?? '', /the plug-in does not answer/);
  await l.pass(3_000);
  t.is((await l.snapshot('pg-1'))?.status?.error, undefined);
  t.true((await l.snapshot('pg-1'))?.status?.readyToUse);
  t.is(l.driver.snapshots.size, 1);
  const { snapshot } = { snapshot: { apiGroup: VOLUME_SNAPSHOT_API_GROUP, kind: 'VolumeSnapshot', name: 'pg-1' } };
  await l.claim('pg-restored-1', { dataSource: snapshot, dataSourceRef: snapshot });
  await l.pass(3_000);
  t.is(l.driver.data.get(await l.handleOf('pg-restored-1')), 'rows');
});

test('Kontiki leaves snapshot work to a snapshot-controller or csi-snapshotter that runs in the cluster', async (t) => {
  const both = await lab();
  const renewTime = new Date(both.clock.wallMs()).toISOString().replace('Z', '000Z');
  await both.create(LEASES, {
    metadata: { name: 'snapshot-controller-leader', namespace: 'kube-system' },
    spec: { renewTime },
  });
  await both.take('s');
  await both.pass(5_000);
  t.deepEqual([(await both.snapshot('s'))?.metadata.finalizers, await both.contents()], [undefined, []]);
  // Once the Lease is no longer renewed, Kontiki's leader takes over the work.
  await both.pass(60_000);
  await both.setReady();
  await both.pass(5_000);
  t.true((await both.snapshot('s'))?.status?.readyToUse);

  const beside = await lab({ sidecars: 'csi-snapshotter' });
  await beside.take('s');
  await beside.pass(5_000);
  const [content] = await beside.contents();
  t.is(beside.calls('CreateSnapshot'), 0);
  const status = {
    readyToUse: true,
    snapshotHandle: 'theirs',
    creationTime: 1_700_000_000_000_000_000n,
    restoreSize: 5,
  };
  const name = content?.metadata.name ?? '';
  await beside.run(
    beside.admin.patch(VOLUME_SNAPSHOT_CONTENTS, name, { type: 'merge', body: { status } }, { subresource: 'status' }),
  );
  await beside.pass(1_000);
  t.like((await beside.snapshot('s'))?.status, { readyToUse: true, restoreSize: '5' });

  const alone = await lab();
  const body = { metadata: { annotations: { 'csi.kontiki/sidecars': 'snapshot-controller' } } };
  await alone.run(
    alone.admin.patch(CUSTOM_RESOURCE_DEFINITIONS, `volumesnapshots.${VOLUME_SNAPSHOT_API_GROUP}`, {
      type: 'merge',
      body,
    }),
  );
  await alone.create(VOLUME_SNAPSHOT_CONTENTS, {
    apiVersion: API,
    kind: 'VolumeSnapshotContent',
    metadata: { name: 'theirs' },
    spec: {
      driver: alone.driver.name,
      deletionPolicy: 'Delete',
      source: { volumeHandle: await alone.handleOf('data') },
      volumeSnapshotRef: { ...place, name: 's', uid: 'u' },
    },
  });
  await alone.pass(2_000);
  t.like(await alone.content('theirs'), { metadata: { finalizers: undefined }, status: { readyToUse: true } });
});

test('beside an external snapshot-controller, a deleted snapshot is not checked again', async (t) => {
  const l = await lab();
  const body = { metadata: { annotations: { 'csi.kontiki/sidecars': 'snapshot-controller' } } };
  const definition = `volumesnapshots.${VOLUME_SNAPSHOT_API_GROUP}`;
  await l.run(l.admin.patch(CUSTOM_RESOURCE_DEFINITIONS, definition, { type: 'merge', body }));
  const checksInTwoMinutes = async (): Promise<number> => {
    const adds = () => Number(/workqueue_adds_total\{name="volume-snapshots"\} (\d+)/.exec(l.metrics.text())?.[1]);
    const before = adds();
    await l.pass(120_000);
    return adds() - before;
  };
  await l.take('s');
  await l.pass(1_000);
  t.true((await checksInTwoMinutes()) > 0);
  await l.remove(VOLUME_SNAPSHOTS, 's', place);
  await l.pass(120_000);
  t.is(await checksInTwoMinutes(), 0);
});

test('the snapshot of a node-local volume is deleted on that node, even after the volume was deleted', async (t) => {
  const l = await lab();
  const { admin, run } = l;
  await l.create(NODES, { metadata: { name: 'n2' } });
  const status = { conditions: [{ type: 'Ready', status: 'True' }] };
  await run(admin.patch(NODES, 'n2', { type: 'merge', body: { status } }, { subresource: 'status' }));
  const annotations = { [CSI_CONTROLLER_ANNOTATION]: JSON.stringify({ [l.driver.name]: ABILITIES }) };
  await l.create(CSI_NODES, {
    metadata: { name: 'n2', annotations },
    spec: { drivers: [{ name: l.driver.name, nodeID: 'id-n2' }] },
  });
  const [volume] = (await run(admin.list(PERSISTENT_VOLUMES))).items;
  const term = { matchExpressions: [{ key: 'kubernetes.io/hostname', operator: 'In', values: ['n2'] }] };
  const body = { spec: { nodeAffinity: { required: { nodeSelectorTerms: [term] } } } };
  await run(admin.patch(PERSISTENT_VOLUMES, volume?.metadata?.name ?? '', { type: 'merge', body }));
  await l.take('s');
  await l.pass(3_000);
  await l.remove(VOLUME_CLAIMS, 'data', place);
  await l.pass(15_000);
  t.deepEqual((await run(admin.list(PERSISTENT_VOLUMES))).items, []);
  await l.remove(VOLUME_SNAPSHOTS, 's', place);
  await l.pass(3_000);
  t.deepEqual(
    l.requests.slice(1).map(({ node, method }) => `${node} ${method}`),
    ['n2 CreateSnapshot', 'n2 DeleteVolume', 'n2 DeleteSnapshot'],
  );
});

test("`kontiki why` traces a pending claim through its VolumeSnapshot to the driver's error", async (t) => {
  const l = await lab();
  l.driver.volumes.delete(await l.handleOf('data'));
  await l.take('s');
  await l.claim('restored', fromSnapshot('s'));
  await l.claim('filled', {
    dataSourceRef: { apiGroup: 'volsync.backube', kind: 'ReplicationDestination', name: 'r' },
  });
  await l.pass(3_000);
  const [claim, snapshot, content, ...others] = await l.why('pvc', 'restored');
  t.is(claim, 'PersistentVolumeClaim: snapshot s, its data source');
  t.regex(snapshot ?? '', /^VolumeSnapshot: its content snapcontent-\S+ to be ready$/);
  t.regex(content ?? '', /^VolumeSnapshotContent: .*there is no volume/);
  t.deepEqual(others, []);
  t.regex((await l.why('pvc', 'filled')).join(), /the volume populator for ReplicationDestination r/);
  t.is(l.calls('CreateVolume'), 1, 'no empty volume is made for a claim that another program fills');
  await l.take('none', { source: { persistentVolumeClaimName: 'none' } });
  await l.take('early', { source: { persistentVolumeClaimName: 'filled' } });
  await l.pass(500);
  t.deepEqual(await l.why('vs', 'none'), ['VolumeSnapshot: claim none, which does not exist']);
  t.is((await l.why('vs', 'early'))[0], 'VolumeSnapshot: claim filled to be bound');
  await l.remove(VOLUME_SNAPSHOTS, 's', place);
  await l.pass(200);
  t.is((await l.why('vs', 's'))[0], 'VolumeSnapshot: claim restored, which is being restored from it, to be bound');
});

test("VolSync's workflow: a volume filled by an external populator is bound to the claim that waits for it", async (t) => {
  const l = await lab();
  const dataSourceRef = { apiGroup: 'volsync.backube', kind: 'ReplicationDestination', name: 'r' };
  await l.claim('wanted', { dataSourceRef });
  await l.pass(2_000);
  const wanted = await l.claimed('wanted');
  t.is(wanted?.status?.phase, 'Pending');
  const filled = (await l.claimed('data'))?.spec?.volumeName ?? '';
  const claimRef = { ...place, name: 'wanted', uid: wanted?.metadata.uid ?? '', resourceVersion: '' };
  await l.run(l.admin.patch(PERSISTENT_VOLUMES, filled, { type: 'merge', body: { spec: { claimRef } } }));
  await l.pass(2_000);
  await l.remove(VOLUME_CLAIMS, 'data', place);
  await l.pass(20_000);
  t.like(await l.claimed('wanted'), { status: { phase: 'Bound' }, spec: { volumeName: filled } });
  t.is(l.driver.data.get(await l.handleOf('wanted')), 'rows');
});
