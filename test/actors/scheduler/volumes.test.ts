/**
 * Tests the scheduling of Pods with PersistentVolumeClaims, with the real scheduler, controllers and registry, in
 * virtual time.
 */
import test from 'ava';
import { CSI_CONTROLLER_ANNOTATION } from '#src/api/csi-volumes.ts';
import {
  LOCAL_PATH_DRIVER,
  NO_PROVISIONER,
  REPLICATED_VOLUME_DRIVER,
  SELECTED_NODE_ANNOTATION,
} from '#src/api/volume-binding.ts';
import { findCondition, type KubeObject } from '#src/api/object.ts';
import type { Node } from '#src/api/objects/node.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import type { CSINode, PersistentVolume, PersistentVolumeClaim, StorageClass } from '#src/api/objects/storage.ts';
import type { CallCsiDriver } from '#actors/controllers/context.ts';
import {
  CSI_DRIVERS,
  CSI_NODES,
  NODES,
  PERSISTENT_VOLUMES,
  PODS,
  STORAGE_CLASSES,
  VOLUME_CLAIMS,
} from '#src/api/resources.ts';
import { createScheduler } from '#actors/scheduler/scheduler.ts';
import { createPrng, createSimRandom } from '#src/sim/random.ts';
import { createMetrics } from '#src/base/metrics.ts';
import { controlPlane } from '#test/support/control-plane.ts';

const place = { namespace: 'default' };

function podOf(name: string, claims: string[], spec: object = {}): Pod {
  const volumes = claims.map((claimName) => ({ name: claimName, persistentVolumeClaim: { claimName } }));
  const containers = [{ name: 'c', image: 'i' }];
  // These nodes have no kubelet to report them ready, so the Pods tolerate every taint.
  const tolerations = [{ operator: 'Exists' }];
  return {
    apiVersion: 'v1',
    kind: 'Pod',
    metadata: { name, ...place },
    spec: { containers, volumes, tolerations, ...spec },
  };
}

async function lab(callDriver?: CallCsiDriver) {
  const plane = await controlPlane({}, callDriver === undefined ? {} : { callDriver });
  const { admin, run, pass, registry, clock, log } = plane;
  plane.kubelet.accepts = ({ spec }) => (spec?.nodeName ?? '') !== '';
  const client = registry.clientFor({ user: 'system:kube-scheduler', groups: ['system:authenticated'] });
  const metrics = createMetrics();
  const scheduler = createScheduler({
    client,
    clock,
    log,
    random: createSimRandom(createPrng(5)),
    metrics,
    wholeCopies: ({ spec }) => (spec?.csi?.driver === REPLICATED_VOLUME_DRIVER ? [spec.csi.volumeHandle] : undefined),
  });
  for (const name of ['n1', 'n2', 'n3']) {
    const status = { allocatable: { cpu: '4', memory: '8Gi', pods: '110' } };
    const metadata = { name, labels: { 'kubernetes.io/hostname': name } };
    await run(admin.create<Node>(NODES, { apiVersion: 'v1', kind: 'Node', metadata }));
    await run(admin.patch(NODES, name, { type: 'merge', body: { status } }, { subresource: 'status' }));
  }
  for (const [name, provisioner] of [
    ['local-path', LOCAL_PATH_DRIVER],
    ['disks', NO_PROVISIONER],
  ] as const) {
    const volumeBindingMode = 'WaitForFirstConsumer';
    const made = { apiVersion: 'storage.k8s.io/v1', kind: 'StorageClass', metadata: { name } };
    await run(admin.create<StorageClass>(STORAGE_CLASSES, { ...made, provisioner, volumeBindingMode }));
  }
  plane.controllers.start(1);
  scheduler.start(1);
  await pass(1_000);
  return {
    ...plane,
    metrics,
    addClaim: (name: string, spec: object = {}) =>
      run(
        admin.create<PersistentVolumeClaim>(VOLUME_CLAIMS, {
          apiVersion: 'v1',
          kind: 'PersistentVolumeClaim',
          metadata: { name, ...place },
          spec: {
            accessModes: ['ReadWriteOnce'],
            resources: { requests: { storage: '1Gi' } },
            storageClassName: 'local-path',
            ...spec,
          },
        }),
      ),
    async addPod(name: string, claims: string[], spec: object = {}) {
      await run(admin.create<Pod>(PODS, podOf(name, claims, spec)));
      await pass(500);
    },
    pod: (name: string) => run(admin.get<Pod>(PODS, name, place)),
    claim: (name: string) => run(admin.get<PersistentVolumeClaim>(VOLUME_CLAIMS, name, place)),
  };
}

const reason = (pod: Pod) =>
  /^0\/3 nodes are available: (.*?)\. no new/.exec(
    findCondition(pod.status?.conditions, 'PodScheduled')?.message ?? '',
  )?.[1];

test("a WaitForFirstConsumer volume is provisioned on its first Pod's node, and later Pods are scheduled there", async (t) => {
  const l = await lab();
  await l.addClaim('data');
  await l.addPod('first', ['data'], { nodeSelector: { 'kubernetes.io/hostname': 'n2' } });
  t.is((await l.pod('first')).spec?.nodeName, 'n2', 'within half a second');
  t.is((await l.claim('data')).status?.phase, 'Bound');
  t.regex(
    l.metrics.text(),
    /^scheduler_pod_scheduling_sli_duration_seconds_count 1$/m,
    'counted once, when it is bound',
  );
  await l.run(l.admin.delete(PODS, 'first', { ...place, gracePeriodSeconds: 0 }));
  for (const name of ['second', 'third']) {
    await l.addPod(name, ['data']);
    t.is((await l.pod(name)).spec?.nodeName, 'n2');
  }
  await l.addPod('elsewhere', ['data'], { nodeSelector: { 'kubernetes.io/hostname': 'n1' } });
  t.regex(reason(await l.pod('elsewhere')) ?? '', /1 node\(s\) didn't match PersistentVolume's node affinity/);
});

test('a Pod is scheduled to a node that has an available PersistentVolume for each of its claims', async (t) => {
  const l = await lab();
  await l.addClaim('a', { storageClassName: 'disks' });
  await l.addClaim('b', { storageClassName: 'disks' });
  await l.addPod('p', ['a', 'b']);
  t.is(reason(await l.pod('p')), "3 node(s) didn't find available persistent volumes to bind");
  for (const [name, node] of [
    ['x', 'n1'],
    ['y', 'n3'],
    ['z', 'n3'],
  ] as const) {
    const matchExpressions = [{ key: 'kubernetes.io/hostname', operator: 'In', values: [node] }];
    const spec = {
      capacity: { storage: '1Gi' },
      accessModes: ['ReadWriteOnce'],
      storageClassName: 'disks',
      local: { path: `/disks/${name}` },
      nodeAffinity: { required: { nodeSelectorTerms: [{ matchExpressions }] } },
    };
    const volume = { apiVersion: 'v1', kind: 'PersistentVolume', metadata: { name }, spec };
    await l.run(l.admin.create<PersistentVolume>(PERSISTENT_VOLUMES, volume));
  }
  await l.pass(20_000);
  t.is((await l.pod('p')).spec?.nodeName, 'n3');
  const names = [await l.claim('a'), await l.claim('b')].map(({ spec }) => spec?.volumeName ?? '');
  t.deepEqual(names.toSorted(), ['y', 'z']);
});

test("a volume is provisioned only within its StorageClass's allowedTopologies", async (t) => {
  const l = await lab();
  const allowedTopologies = [
    { matchLabelExpressions: [{ key: 'kubernetes.io/hostname', values: ['n3', 'gone'] }] },
    { matchLabelExpressions: [{ key: 'unknown', values: ['a'] }] },
  ];
  const made = { apiVersion: 'storage.k8s.io/v1', kind: 'StorageClass', metadata: { name: 'zonal' } };
  const more = { provisioner: LOCAL_PATH_DRIVER, volumeBindingMode: 'WaitForFirstConsumer', allowedTopologies };
  await l.run(l.admin.create<StorageClass>(STORAGE_CLASSES, { ...made, ...more }));
  await l.addClaim('a', { storageClassName: 'zonal' });
  await l.addPod('p', ['a']);
  t.is((await l.pod('p')).spec?.nodeName, 'n3');
  await l.addClaim('b', { storageClassName: 'zonal' });
  await l.addPod('q', ['b'], { nodeSelector: { 'kubernetes.io/hostname': 'n1' } });
  t.regex(reason(await l.pod('q')) ?? '', /1 node\(s\) didn't find available persistent volumes to bind/);
});

test('the scheduler picks another node when the CSI driver has no capacity for the volume on the chosen one', async (t) => {
  const driver = 'disk.example.com';
  const hostname = 'kubernetes.io/hostname';
  const asked: string[] = [];
  const l = await lab(async ({ request }) => {
    const { accessibilityRequirements, name } = request as {
      name: string;
      accessibilityRequirements: { requisite: { segments: Record<string, string> }[] };
    };
    const [place] = accessibilityRequirements.requisite;
    asked.push(place?.segments[hostname] ?? '');
    if (asked.length < 3) throw new Error('rpc error: code = RESOURCE_EXHAUSTED desc = the disk is full');
    return await Promise.resolve({
      volume: { volumeId: name, capacityBytes: 2 ** 30, volumeContext: {}, accessibleTopology: [place] },
    });
  });
  const { admin, run } = l;
  const apiVersion = 'storage.k8s.io/v1';
  const status = { conditions: [{ type: 'Ready', status: 'True' }] };
  for (const name of ['n1', 'n2', 'n3']) {
    await run(admin.patch(NODES, name, { type: 'merge', body: { status } }, { subresource: 'status' }));
    const annotations = { [CSI_CONTROLLER_ANNOTATION]: JSON.stringify({ [driver]: ['create', 'topology'] }) };
    const drivers = [{ name: driver, nodeID: name, topologyKeys: [hostname] }];
    await run(admin.create<CSINode>(CSI_NODES, { apiVersion, metadata: { name, annotations }, spec: { drivers } }));
  }
  const made = { apiVersion, kind: 'StorageClass', metadata: { name: 'csi' }, provisioner: driver };
  await run(admin.create<StorageClass>(STORAGE_CLASSES, { ...made, volumeBindingMode: 'WaitForFirstConsumer' }));
  await l.addClaim('data', { storageClassName: 'csi' });
  await l.addPod('p', ['data']);
  await l.pass(20_000);
  t.deepEqual(asked.toSorted(), ['n1', 'n2', 'n3']);
  t.is((await l.pod('p')).spec?.nodeName, asked.at(-1));
});

test('a gang whose volume is not yet provisioned is bound all at once when the volume exists', async (t) => {
  const l = await lab();
  const { admin, run } = l;
  const made = { apiVersion: 'storage.k8s.io/v1', kind: 'StorageClass', metadata: { name: 'slow' } };
  const volumeBindingMode = 'WaitForFirstConsumer';
  await run(
    admin.create<StorageClass>(STORAGE_CLASSES, { ...made, provisioner: 'example.com/slow', volumeBindingMode }),
  );
  for (const name of ['training', 'spare']) {
    const group = {
      apiVersion: 'scheduling.k8s.io/v1alpha2',
      kind: 'PodGroup',
      metadata: { name, ...place },
      spec: { schedulingPolicy: { gang: { minCount: 2 } } },
    } as KubeObject;
    await run(admin.create({ group: 'scheduling.k8s.io', version: 'v1alpha2', resource: 'podgroups' }, group));
  }
  await l.addClaim('data', { storageClassName: 'slow' });
  const schedulingGroup = { podGroupName: 'training' };
  await l.addPod('plain', [], { schedulingGroup });
  await l.addPod('keeper', ['data'], { schedulingGroup });
  await l.pass(20_000);
  const nodes = async () => [(await l.pod('plain')).spec?.nodeName, (await l.pod('keeper')).spec?.nodeName];
  t.deepEqual(await nodes(), [undefined, undefined]);
  const { metadata } = await l.claim('data');
  t.truthy(metadata.annotations?.[SELECTED_NODE_ANNOTATION]);
  const spec = {
    capacity: { storage: '1Gi' },
    accessModes: ['ReadWriteOnce'],
    storageClassName: 'slow',
    claimRef: { ...place, name: 'data', uid: metadata.uid ?? '' },
    csi: { driver: 'example.com', volumeHandle: 'v' },
  };
  await run(
    admin.create<PersistentVolume>(PERSISTENT_VOLUMES, {
      apiVersion: 'v1',
      kind: 'PersistentVolume',
      metadata: { name: 'v' },
      spec,
    }),
  );
  await l.pass(1_000);
  t.true((await nodes()).every((node) => node !== undefined));

  await l.addClaim('never', { storageClassName: 'slow' });
  const names = ['waits', 'a', 'b'];
  for (const name of names)
    await l.addPod(name, name === 'waits' ? ['never'] : [], { schedulingGroup: { podGroupName: 'spare' } });
  await l.pass(20_000);
  const bound = await Promise.all(names.map(async (name) => (await l.pod(name)).spec?.nodeName !== undefined));
  t.deepEqual(bound, [false, true, true], 'who makes the gang whole does not wait for the rest');
});

test('a Pod stays pending while its claim is missing, or is ReadWriteOncePod and used by another Pod', async (t) => {
  const l = await lab();
  await l.addPod('early', ['late']);
  t.is(reason(await l.pod('early')), 'persistentvolumeclaim "late" not found');
  await l.addClaim('late', { accessModes: ['ReadWriteOncePod'] });
  await l.pass(1_000);
  t.truthy((await l.pod('early')).spec?.nodeName);
  await l.addPod('rival', ['late']);
  t.is(
    reason(await l.pod('rival')),
    '3 node(s) unavailable due to PersistentVolumeClaim with ReadWriteOncePod access mode already in-use by another pod',
  );
  await l.run(l.admin.delete(PODS, 'early', { ...place, gracePeriodSeconds: 0 }));
  await l.pass(10_000);
  t.truthy((await l.pod('rival')).spec?.nodeName);
});

test("the scheduler enforces a CSINode's volume limit, also for Pods scheduled in the same batch", async (t) => {
  const l = await lab();
  const driver = 'disk.example.com';
  const { admin, run } = l;
  const storage = (resource: string) => ({ group: 'storage.k8s.io', version: 'v1', resource });
  const apiVersion = 'storage.k8s.io/v1';
  for (const [name, count] of [
    ['n1', 2],
    ['n2', 1],
  ] as const) {
    const drivers = [{ name: driver, nodeID: name, allocatable: { count } }];
    await run(admin.create<CSINode>(storage('csinodes'), { apiVersion, metadata: { name }, spec: { drivers } }));
  }
  const addVolume = async (name: string) => {
    const spec = {
      capacity: { storage: '1Gi' },
      accessModes: ['ReadWriteOnce'],
      storageClassName: 'csi',
      csi: { driver, volumeHandle: name },
      claimRef: { ...place, name },
    };
    await run(admin.create<PersistentVolume>(PERSISTENT_VOLUMES, { apiVersion: 'v1', metadata: { name }, spec }));
    await l.addClaim(name, { storageClassName: 'csi', volumeName: name });
  };
  const names = ['a', 'b', 'c', 'd'];
  for (const name of names) await addVolume(name);
  await l.pass(2_000);
  const here = (...nodes: string[]) => ({
    affinity: {
      nodeAffinity: {
        requiredDuringSchedulingIgnoredDuringExecution: {
          nodeSelectorTerms: [{ matchExpressions: [{ key: 'kubernetes.io/hostname', operator: 'In', values: nodes }] }],
        },
      },
    },
  });
  const pods = names.map((name) => podOf(name, [name]));
  await run(admin.batch(pods.map((object) => ({ verb: 'create', resource: PODS, ...place, object }))));
  await l.pass(500);
  const nodes = (await Promise.all(names.map((name) => l.pod(name)))).map(({ spec }) => spec?.nodeName ?? '-');
  t.deepEqual(nodes.toSorted(), ['-', 'n1', 'n1', 'n2']);
  const waits = names[nodes.indexOf('-')] ?? '';
  const why = reason(await l.pod(waits)) ?? '';
  t.is(why, '1 node(s) did not have the CSI driver of a volume, 2 node(s) exceed max volume count');
  // A volume that is already in use on the node does not count against the limit again.
  const onFirst = names[nodes.indexOf('n1')] ?? '';
  await l.addPod('second', [onFirst], here('n1'));
  t.is((await l.pod('second')).spec?.nodeName, 'n1');
  const onSecond = names[nodes.indexOf('n2')] ?? '';
  await run(admin.delete(PODS, onSecond, { ...place, gracePeriodSeconds: 0 }));
  await l.pass(20_000);
  t.is((await l.pod(waits)).spec?.nodeName, 'n2');
});

test('a Pod with a replicated volume waits for a node that has the driver, and prefers a node with an in-sync copy', async (t) => {
  const l = await lab();
  for (const copy of ['n2', 'n3']) {
    const spec = {
      capacity: { storage: '1Gi' },
      accessModes: ['ReadWriteOnce'],
      storageClassName: 'replicated',
      csi: { driver: REPLICATED_VOLUME_DRIVER, volumeHandle: copy },
      claimRef: { ...place, name: copy },
    };
    const volume = { apiVersion: 'v1', kind: 'PersistentVolume', metadata: { name: copy }, spec };
    await l.run(l.admin.create<PersistentVolume>(PERSISTENT_VOLUMES, volume));
    await l.addClaim(copy, { storageClassName: 'replicated', volumeName: copy });
  }
  await l.addPod('early', ['n3']);
  t.is(reason(await l.pod('early')), '3 node(s) did not have the CSI driver of a volume');
  for (const name of ['n1', 'n2', 'n3']) {
    const spec = { drivers: [{ name: REPLICATED_VOLUME_DRIVER, nodeID: name, topologyKeys: [] }] };
    const node = { apiVersion: 'storage.k8s.io/v1', kind: 'CSINode', metadata: { name }, spec };
    await l.run(l.admin.create<CSINode>(CSI_NODES, node));
  }
  await l.pass(20_000);
  await l.addPod('late', ['n2']);
  t.is((await l.pod('early')).spec?.nodeName, 'n3');
  t.is((await l.pod('late')).spec?.nodeName, 'n2');
});

/** The claim `data` has its only copy on n3, and is used by the Pod `old` on n1. */
async function labWithUsedVolume(accessMode: string) {
  const l = await lab();
  for (const name of ['n1', 'n2', 'n3']) {
    const spec = { drivers: [{ name: REPLICATED_VOLUME_DRIVER, nodeID: name, topologyKeys: [] }] };
    const node = { apiVersion: 'storage.k8s.io/v1', kind: 'CSINode', metadata: { name }, spec };
    await l.run(l.admin.create<CSINode>(CSI_NODES, node));
  }
  const common = { accessModes: [accessMode], storageClassName: 'replicated' };
  const csi = { driver: REPLICATED_VOLUME_DRIVER, volumeHandle: 'n3' };
  const spec = { ...common, capacity: { storage: '1Gi' }, csi, claimRef: { ...place, name: 'data' } };
  const volume = { apiVersion: 'v1', kind: 'PersistentVolume', metadata: { name: 'data' }, spec };
  await l.run(l.admin.create<PersistentVolume>(PERSISTENT_VOLUMES, volume));
  await l.addClaim('data', { ...common, volumeName: 'data' });
  await l.addPod('old', ['data'], { nodeName: 'n1' });
  return l;
}

for (const [accessMode, node, where] of [
  ['ReadWriteOnce', 'n1', 'the first'],
  ['ReadWriteMany', 'n3', 'a copy'],
] as const)
  test(`a second Pod of a replicated ${accessMode} claim goes to the node of ${where}`, async (t) => {
    const l = await labWithUsedVolume(accessMode);
    await l.addPod('new', ['data']);
    t.is((await l.pod('new')).spec?.nodeName, node);
  });

test('a Pod that cannot join the user of its replicated claim is scheduled as soon as that one is terminating', async (t) => {
  const l = await labWithUsedVolume('ReadWriteOnce');
  await l.addPod('new', ['data'], { nodeSelector: { 'kubernetes.io/hostname': 'n2' } });
  t.regex(reason(await l.pod('new')) ?? '', /1 node\(s\) could not mount a ReadWriteOnce claim/);
  // Like a Pod on a lost machine, it stays in the API.
  l.kubelet.accepts = () => false;
  const body = { metadata: { finalizers: ['example.com/hold'] } };
  await l.run(l.admin.patch(PODS, 'old', { type: 'merge', body }, place));
  await l.run(l.admin.delete(PODS, 'old', place));
  await l.pass(2000);
  t.truthy((await l.pod('old')).metadata.deletionTimestamp);
  t.is((await l.pod('new')).spec?.nodeName, 'n2');
});

test('a Pod gets no warning while its claim names the new volume and is not yet Bound', async (t) => {
  const l = await lab();
  l.controllers.stop();
  await l.addClaim('data');
  await l.addPod('db', ['data']);
  const chosen = (await l.claim('data')).metadata.annotations?.[SELECTED_NODE_ANNOTATION];
  t.truthy(chosen);
  await l.run(l.admin.patch(VOLUME_CLAIMS, 'data', { type: 'merge', body: { spec: { volumeName: 'new' } } }, place));
  await l.pass(20_000);
  const pod = await l.pod('db');
  t.is(reason(pod), undefined);
  t.is(pod.spec?.nodeName, undefined, 'it still waits for the claim');

  await l.addClaim('by-hand', { volumeName: 'missing' });
  await l.addPod('other', ['by-hand']);
  t.is(reason(await l.pod('other')), 'pod has unbound immediate PersistentVolumeClaims');
});

test('a Pod waits while no node has a driver whose CSIDriver has preventPodSchedulingIfMissing', async (t) => {
  const l = await lab();
  const driver = { metadata: { name: 'disks.example.com' }, spec: { preventPodSchedulingIfMissing: true } };
  await l.run(l.admin.create(CSI_DRIVERS, driver));
  const csi = { driver: driver.metadata.name, volumeHandle: 'v' };
  const spec = { capacity: { storage: '1Gi' }, accessModes: ['ReadWriteOnce'], csi };
  await l.run(l.admin.create<PersistentVolume>(PERSISTENT_VOLUMES, { metadata: { name: 'v' }, spec }));
  await l.addClaim('data', { storageClassName: '', volumeName: 'v' });
  await l.addPod('db', ['data']);
  t.is(reason(await l.pod('db')), '3 node(s) did not have the CSI driver of a volume');
  await l.run(l.admin.delete(CSI_DRIVERS, driver.metadata.name));
  await l.pass(20_000);
  t.truthy((await l.pod('db')).spec?.nodeName);
});
