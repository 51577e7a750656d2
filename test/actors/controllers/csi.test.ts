/**
 * Tests the controller side of CSI, which the leader runs when the driver has no sidecars in the cluster. Runs in
 * virtual time.
 */
import test from 'ava';
import { CSI_CONTROLLER_ANNOTATION, csiVolumeInUseName } from '#src/api/csi-volumes.ts';
import { REPLICATED_VOLUME_DRIVER, SELECTED_NODE_ANNOTATION } from '#src/api/volume-binding.ts';
import type { KubeObject } from '#src/api/object.ts';
import type { Event } from '#src/api/objects/event.ts';
import type { PersistentVolume, PersistentVolumeClaim, VolumeAttachment } from '#src/api/objects/storage.ts';
import {
  CLUSTER_ROLE_BINDINGS,
  CLUSTER_ROLES,
  CSI_DRIVERS,
  CSI_NODES,
  EVENTS,
  LEASES,
  NODES,
  PERSISTENT_VOLUMES,
  PODS,
  STORAGE_CLASSES,
  VOLUME_ATTACHMENTS,
  VOLUME_CLAIMS,
} from '#src/api/resources.ts';
import { controlPlane } from '#test/support/control-plane.ts';
import { TestDriver } from '#test/support/csi-driver.ts';

const place = { namespace: 'default' };

type Created = readonly [typeof PODS, KubeObject];
const listed = (name: string, sidecars: string): Created => [
  CSI_DRIVERS,
  { metadata: { name, annotations: { 'csi.kontiki/sidecars': sidecars } } },
];
const lease = (namespace: string, name: string): Created => [LEASES, { metadata: { name, namespace } }];

/** The objects with which a chart installs a csi-provisioner that holds no Lease. The Pod is not running yet. */
const provisioner = (subject: object = { kind: 'ServiceAccount', name: 'default', ...place }): Created[] => {
  const metadata = { name: 'provisioner' };
  const role = { metadata, rules: [{ apiGroups: [''], resources: ['persistentvolumes'], verbs: ['get', 'create'] }] };
  const roleRef = { apiGroup: 'rbac.authorization.k8s.io', kind: 'ClusterRole', name: 'provisioner' };
  const binding = { metadata, roleRef, subjects: [subject] };
  const pod = { metadata: { ...metadata, ...place }, spec: { containers: [{ name: 'c', image: 'i' }] } };
  return [
    [PODS, pod],
    [CLUSTER_ROLES, role],
    [CLUSTER_ROLE_BINDINGS, binding],
  ];
};

/**
 * Creates a test cluster with a CSI driver. `before` lists the objects that already exist when the claim is created.
 */
async function lab(before: readonly Created[] = [], driverName = 'disk.example.com') {
  const driver = new TestDriver(driverName);
  const asked: string[] = [];
  const requests: object[] = [];
  const plane = await controlPlane(
    {},
    {
      callDriver: async ({ node, method, request }) => {
        asked.push(`${node} ${method}`);
        requests.push(request);
        return await Promise.resolve(driver.answer(method, request as never));
      },
    },
  );
  const { admin, run, pass, controllers } = plane;
  plane.kubelet.readyAfterMs = undefined;
  const create = (resource: typeof PODS, object: object, options = {}) =>
    run(admin.create(resource, object as KubeObject, options));
  for (const name of ['n1', 'n2']) {
    await create(NODES, { apiVersion: 'v1', metadata: { name } });
    const status = { conditions: [{ type: 'Ready', status: 'True' }] };
    await run(admin.patch(NODES, name, { type: 'merge', body: { status } }, { subresource: 'status' }));
    const annotations = {
      [CSI_CONTROLLER_ANNOTATION]: JSON.stringify({ [driver.name]: ['create', 'attach', 'expand'] }),
    };
    const drivers = [{ name: driver.name, nodeID: `id-${name}` }];
    await create(CSI_NODES, { apiVersion: 'storage.k8s.io/v1', metadata: { name, annotations }, spec: { drivers } });
  }
  await create(STORAGE_CLASSES, {
    apiVersion: 'storage.k8s.io/v1',
    metadata: { name: 'disks' },
    provisioner: driver.name,
    volumeBindingMode: 'WaitForFirstConsumer',
    allowVolumeExpansion: true,
    parameters: { kind: 'fast', 'csi.storage.k8s.io/fstype': 'ext4' },
  });
  for (const [resource, object] of before) await create(resource, object);
  controllers.start(1);
  await pass(1_000);
  await create(VOLUME_CLAIMS, {
    apiVersion: 'v1',
    metadata: { name: 'data', ...place, annotations: { [SELECTED_NODE_ANNOTATION]: 'n2' } },
    spec: { accessModes: ['ReadWriteOnce'], storageClassName: 'disks', resources: { requests: { storage: '1Gi' } } },
  });
  await pass(2_000);
  return {
    ...plane,
    driver,
    asked,
    requests,
    create,
    claim: () => run(admin.get<PersistentVolumeClaim>(VOLUME_CLAIMS, 'data', place)),
    volumes: async () => (await run(admin.list<PersistentVolume>(PERSISTENT_VOLUMES))).items,
    attachments: async () => (await run(admin.list<VolumeAttachment>(VOLUME_ATTACHMENTS))).items,
  };
}

test('a CSI volume is provisioned for its claim, attached while a Pod uses it, expanded and finally deleted', async (t) => {
  const l = await lab();
  const { admin, run, pass, driver } = l;
  t.is((await l.claim()).status?.phase, 'Bound');
  const [volume] = await l.volumes();
  t.like(volume?.spec, { csi: { driver: driver.name, fsType: 'ext4', volumeAttributes: { made: 'here' } } });
  t.deepEqual(l.asked, ['n2 CreateVolume']);
  t.deepEqual((l.requests[0] as { parameters: object }).parameters, {
    kind: 'fast',
    'csi.storage.k8s.io/pvc/name': 'data',
    'csi.storage.k8s.io/pvc/namespace': 'default',
    'csi.storage.k8s.io/pv/name': volume?.metadata.name,
  });

  const volumes = [{ name: 'v', persistentVolumeClaim: { claimName: 'data' } }];
  const spec = { nodeName: 'n1', containers: [{ name: 'c', image: 'i' }], volumes };
  await l.create(PODS, { apiVersion: 'v1', metadata: { name: 'user', ...place }, spec });
  await pass(2_000);
  const [attachment] = await l.attachments();
  t.like(attachment?.status, { attached: true, attachmentMetadata: { device: 'sdx' } });
  const handle = volume?.spec?.csi?.volumeHandle ?? '';
  t.deepEqual([...driver.attached], [`${handle} id-n1`]);

  const grown = { spec: { resources: { requests: { storage: '3Gi' } } } };
  await run(admin.patch(VOLUME_CLAIMS, 'data', { type: 'merge', body: grown }, place));
  await pass(2_000);
  t.is((await l.volumes())[0]?.spec?.capacity?.['storage'], '3Gi');
  t.like((await l.claim()).status, {
    capacity: { storage: '1Gi' },
    allocatedResources: { storage: '3Gi' },
    allocatedResourceStatuses: { storage: 'NodeResizePending' },
  });
  t.true((await l.claim()).status?.conditions?.some(({ type }) => type === 'FileSystemResizePending'));

  // The volume is not detached while the Node still lists it in `volumesInUse`.
  const inUse = (list: string[]) =>
    run(
      admin.patch(NODES, 'n1', { type: 'merge', body: { status: { volumesInUse: list } } }, { subresource: 'status' }),
    );
  await inUse([csiVolumeInUseName(driver.name, handle)]);
  await run(admin.delete(PODS, 'user', { ...place, gracePeriodSeconds: 0 }));
  await run(admin.delete(VOLUME_CLAIMS, 'data', place));
  await pass(20_000);
  t.is(driver.attached.size, 1);
  t.is(driver.volumes.size, 1);
  await inUse([]);
  await pass(20_000);
  t.deepEqual(await l.attachments(), []);
  t.deepEqual([driver.attached.size, driver.volumes.size], [0, 0]);
  t.deepEqual(await l.volumes(), []);
});

test("CreateVolume gets the topology that the StorageClass allows or that of the Pod's node, whichever node makes the call", async (t) => {
  const l = await lab();
  const { admin, run, pass, driver } = l;
  const claim = (name: string, storageClassName: string, annotations = {}) =>
    l.create(VOLUME_CLAIMS, {
      apiVersion: 'v1',
      metadata: { name, ...place, annotations },
      spec: { accessModes: ['ReadWriteOnce'], storageClassName, resources: { requests: { storage: '1Gi' } } },
    });
  for (const [name, zone, abilities] of [
    ['n1', 'a', ['create', 'topology']],
    ['n2', 'b', ['create', 'topology']],
    ['n3', 'c', ['topology']],
  ] as const) {
    if (name === 'n3') await l.create(NODES, { apiVersion: 'v1', metadata: { name } });
    else await run(admin.delete(CSI_NODES, name));
    await run(admin.patch(NODES, name, { type: 'merge', body: { metadata: { labels: { zone } } } }));
    const annotations = { [CSI_CONTROLLER_ANNOTATION]: JSON.stringify({ [driver.name]: abilities }) };
    const drivers = [{ name: driver.name, nodeID: `id-${name}`, topologyKeys: ['zone'] }];
    await l.create(CSI_NODES, { apiVersion: 'storage.k8s.io/v1', metadata: { name, annotations }, spec: { drivers } });
  }
  const classOf = (name: string, values: string[]) =>
    l.create(STORAGE_CLASSES, {
      apiVersion: 'storage.k8s.io/v1',
      metadata: { name },
      provisioner: driver.name,
      volumeBindingMode: 'Immediate',
      allowedTopologies: [{ matchLabelExpressions: [{ key: 'zone', values }] }],
    });
  await classOf('some-zones', ['c', 'b']);
  await claim('at-once', 'some-zones');
  await pass(2_000);
  const [b, c] = ['b', 'c'].map((zone) => ({ segments: { zone } }));
  t.is(l.asked.at(-1), 'n2 CreateVolume');
  t.like(l.requests.at(-1), { accessibilityRequirements: { requisite: [c, b], preferred: [b, c] } });

  await claim('for-a-pod', 'disks', { [SELECTED_NODE_ANNOTATION]: 'n3' });
  await pass(2_000);
  t.is(l.asked.at(-1), 'n1 CreateVolume');
  t.like(l.requests.at(-1), { accessibilityRequirements: { requisite: [c], preferred: [c] } });

  const asked = l.asked.length;
  await classOf(
    'too-many-zones',
    Array.from({ length: 1001 }, (_, i) => `z${i}`),
  );
  await claim('nowhere', 'too-many-zones');
  await pass(2_000);
  t.is(l.asked.length, asked);
  const { items } = await run(admin.list<Event>(EVENTS, place));
  t.true(items.some(({ message }) => message?.includes('allowedTopologies stand for 1001 places') === true));
});

for (const [how, before] of [
  ['its CSIDriver lists csi-provisioner', [listed('disk.example.com', 'csi-attacher, csi-provisioner')]],
  ['its csi-provisioner has a Lease in kube-system', [lease('kube-system', 'disk-example-com')]],
  ['a Pod may create PersistentVolumes', provisioner()],
  [
    "a Pod's group may create PersistentVolumes",
    provisioner({ kind: 'Group', name: 'system:serviceaccounts:default' }),
  ],
] as const)
  test(`a claim is left to the CSI driver's own provisioner if ${how}, and Kontiki provisions it once that condition ends`, async (t) => {
    const l = await lab(before);
    await l.pass(20_000);
    t.deepEqual(l.asked, []);
    t.is((await l.claim()).metadata.annotations?.['volume.kubernetes.io/storage-provisioner'], l.driver.name);
    const [resource, { metadata }] = before[0];
    await l.run(l.admin.delete(resource, metadata?.name ?? '', { namespace: metadata?.namespace ?? '' }));
    await l.pass(2_000);
    t.is((await l.claim()).status?.phase, 'Bound');
  });

test('a claim that no sidecar answers gets an Event that names the annotation, and the annotation ends the wait', async (t) => {
  const l = await lab(provisioner());
  const advice = async () =>
    (await l.run(l.admin.list<Event>(EVENTS, place))).items.find(({ reason }) => reason === 'WaitingForSidecar');
  t.is(await advice(), undefined);
  await l.pass(29_000);
  t.regex((await advice())?.message ?? '', /annotate csidriver disk.example.com csi.kontiki\/sidecars=none/);
  await l.create(...listed(l.driver.name, 'none'));
  await l.pass(2_000);
  t.is((await l.claim()).status?.phase, 'Bound');
});

test('Kontiki goes on serving a driver when a Pod gets the right to create PersistentVolumes', async (t) => {
  const l = await lab();
  for (const [resource, object] of provisioner()) await l.create(resource, object);
  const grown = { spec: { resources: { requests: { storage: '3Gi' } } } };
  await l.run(l.admin.patch(VOLUME_CLAIMS, 'data', { type: 'merge', body: grown }, place));
  await l.pass(2_000);
  t.deepEqual(l.asked, ['n2 CreateVolume', 'n1 ControllerExpandVolume']);
});

test("a driver whose sidecar has created a volume stays the sidecar's while its Pod is away", async (t) => {
  const volume = {
    metadata: { name: 'theirs', annotations: { 'pv.kubernetes.io/provisioned-by': 'disk.example.com' } },
    spec: {
      capacity: { storage: '1Gi' },
      accessModes: ['ReadWriteOnce'],
      csi: { driver: 'disk.example.com', volumeHandle: 'theirs' },
    },
  };
  t.deepEqual((await lab([[PERSISTENT_VOLUMES, volume]])).asked, []);
});

const sidecarPod = {
  metadata: { name: 'nfs', ...place },
  spec: { containers: [{ name: 'c', image: 'sig-storage/csi-provisioner:v5' }] },
};
for (const [what, before, driver] of [
  ['a Pod with the image of a sidecar', [[PODS, sidecarPod]]],
  [
    'a right to create PersistentVolumes that no Pod has',
    provisioner({ kind: 'ServiceAccount', name: 'other', ...place }),
  ],
  ["a Lease in a user's namespace", [lease('default', 'disk-example-com')]],
  [
    'the sidecars of another driver',
    [listed('nfs.example.com', 'csi-provisioner'), lease('kube-system', 'nfs-example-com')],
  ],
  [
    'a Lease that its CSIDriver overrules',
    [listed('disk.example.com', 'none'), lease('kube-system', 'disk-example-com')],
  ],
  [
    'a Lease with the name of the built-in driver',
    [lease('kube-system', 'replicated-kontiki')],
    REPLICATED_VOLUME_DRIVER,
  ],
] as const)
  test(`the CSI controller provisions a PersistentVolumeClaim despite ${what}`, async (t) => {
    t.is((await (await lab(before, driver)).claim()).status?.phase, 'Bound');
  });

test('a node-local CSI volume is expanded and deleted on its node, and its deletion waits while that node is not ready', async (t) => {
  const l = await lab();
  const { admin, run, pass } = l;
  const term = { matchExpressions: [{ key: 'kubernetes.io/hostname', operator: 'In', values: ['n2'] }] };
  const body = { spec: { nodeAffinity: { required: { nodeSelectorTerms: [term] } } } };
  await run(admin.patch(PERSISTENT_VOLUMES, (await l.volumes())[0]?.metadata.name ?? '', { type: 'merge', body }));
  const grown = { spec: { resources: { requests: { storage: '3Gi' } } } };
  await run(admin.patch(VOLUME_CLAIMS, 'data', { type: 'merge', body: grown }, place));
  await pass(2_000);
  const setReady = async (status: string): Promise<void> => {
    const conditions = [{ type: 'Ready', status }];
    await run(admin.patch(NODES, 'n2', { type: 'merge', body: { status: { conditions } } }, { subresource: 'status' }));
  };
  await setReady('False');
  await run(admin.delete(VOLUME_CLAIMS, 'data', place));
  await pass(5_000);
  t.is((await l.volumes()).length, 1);
  await setReady('True');
  await pass(2_000);
  t.deepEqual(l.asked, ['n2 CreateVolume', 'n2 ControllerExpandVolume', 'n2 DeleteVolume']);
  t.deepEqual(await l.volumes(), []);
});

test('the VolumeAttachment of an unresponsive node is deleted after six minutes', async (t) => {
  const l = await lab();
  const { admin, run, pass, driver } = l;
  const volumes = [{ name: 'v', persistentVolumeClaim: { claimName: 'data' } }];
  const spec = { nodeName: 'n1', containers: [{ name: 'c', image: 'i' }], volumes };
  await l.create(PODS, { apiVersion: 'v1', metadata: { name: 'user', ...place }, spec });
  await pass(2_000);
  const [handle = ''] = driver.volumes.keys();
  const status = { volumesInUse: [csiVolumeInUseName(driver.name, handle)] };
  await run(admin.patch(NODES, 'n1', { type: 'merge', body: { status } }, { subresource: 'status' }));
  await run(admin.delete(PODS, 'user', { ...place, gracePeriodSeconds: 0 }));
  const now = new Date(l.clock.wallMs()).toISOString().replace(/\.\d+/, '');
  const conditions = [{ type: 'Ready', status: 'Unknown', lastTransitionTime: now }];
  await run(admin.patch(NODES, 'n1', { type: 'merge', body: { status: { conditions } } }, { subresource: 'status' }));
  await pass(300_000);
  const isLeaving = async () => (await l.attachments()).map(({ metadata }) => metadata.deletionTimestamp !== undefined);
  t.deepEqual(await isLeaving(), [false]);
  await pass(120_000);
  // The attachment stays in deletion, because no node is left that could call the driver.
  t.deepEqual(await isLeaving(), [true]);
});

test('a CSI volume is detached from its own node only, even when the driver is no longer on that node', async (t) => {
  const l = await lab();
  const { admin, run, pass, driver } = l;
  const volumes = [{ name: 'v', persistentVolumeClaim: { claimName: 'data' } }];
  const spec = { nodeName: 'n1', containers: [{ name: 'c', image: 'i' }], volumes };
  await l.create(PODS, { apiVersion: 'v1', metadata: { name: 'user', ...place }, spec });
  await pass(2_000);
  const [handle = ''] = driver.volumes.keys();
  t.deepEqual([...driver.attached], [`${handle} id-n1`]);
  await run(admin.delete(CSI_NODES, 'n1'));
  await run(admin.delete(PODS, 'user', { ...place, gracePeriodSeconds: 0 }));
  await pass(20_000);
  t.deepEqual([...driver.attached], []);
  t.deepEqual(await l.attachments(), []);
});

test('a deleted PersistentVolume remains until it is detached', async (t) => {
  const l = await lab();
  const { admin, run, pass, driver } = l;
  const spec = {
    capacity: { storage: '1Gi' },
    accessModes: ['ReadWriteOnce'],
    storageClassName: 'own',
    persistentVolumeReclaimPolicy: 'Retain',
    csi: { driver: driver.name, volumeHandle: 'own' },
  };
  driver.volumes.set('own', 1);
  await l.create(PERSISTENT_VOLUMES, { apiVersion: 'v1', metadata: { name: 'own' }, spec });
  const claim = {
    accessModes: ['ReadWriteOnce'],
    storageClassName: 'own',
    resources: { requests: { storage: '1Gi' } },
  };
  await l.create(VOLUME_CLAIMS, { apiVersion: 'v1', metadata: { name: 'own', ...place }, spec: claim });
  const volumes = [{ name: 'v', persistentVolumeClaim: { claimName: 'own' } }];
  const user = { nodeName: 'n1', containers: [{ name: 'c', image: 'i' }], volumes };
  await l.create(PODS, { apiVersion: 'v1', metadata: { name: 'user', ...place }, spec: user });
  await pass(2_000);
  t.deepEqual([...driver.attached], ['own id-n1']);
  const inUse = (list: string[]) =>
    run(
      admin.patch(NODES, 'n1', { type: 'merge', body: { status: { volumesInUse: list } } }, { subresource: 'status' }),
    );
  // Nothing was attached for this VolumeAttachment, so it does not delay the deletion.
  await l.create(VOLUME_ATTACHMENTS, {
    apiVersion: 'storage.k8s.io/v1',
    metadata: { name: 'of-somebody' },
    spec: { attacher: 'another.example.com', nodeName: 'n1', source: { persistentVolumeName: 'own' } },
  });
  await inUse([csiVolumeInUseName(driver.name, 'own')]);
  await run(admin.delete(PODS, 'user', { ...place, gracePeriodSeconds: 0 }));
  await run(admin.delete(VOLUME_CLAIMS, 'own', place));
  await pass(2_000);
  await run(admin.delete(PERSISTENT_VOLUMES, 'own'));
  await pass(20_000);
  t.true((await l.volumes()).some(({ metadata }) => metadata.name === 'own'));
  await inUse([]);
  await pass(20_000);
  t.deepEqual([...driver.attached], []);
  t.deepEqual(
    (await l.attachments()).map(({ metadata }) => metadata.name),
    ['of-somebody'],
  );
  t.false((await l.volumes()).some(({ metadata }) => metadata.name === 'own'));
});

test('a VolumeAttachment is removed when its PersistentVolume no longer exists', async (t) => {
  const l = await lab();
  const finalizers = ['csi.kontiki/attachment'];
  const source = { persistentVolumeName: 'long-gone' };
  await l.create(VOLUME_ATTACHMENTS, {
    apiVersion: 'storage.k8s.io/v1',
    metadata: { name: 'left', finalizers },
    spec: { attacher: l.driver.name, nodeName: 'n1', source },
  });
  // Kubernetes' conformance tests create VolumeAttachments like this one.
  await l.create(VOLUME_ATTACHMENTS, {
    apiVersion: 'storage.k8s.io/v1',
    metadata: { name: 'of-somebody' },
    spec: { attacher: 'another.example.com', nodeName: 'n1', source },
  });
  // A change to the Node triggers a reconcile of its attachments, as a leader change would.
  const status = { volumesInUse: [csiVolumeInUseName(l.driver.name, 'another')] };
  await l.run(l.admin.patch(NODES, 'n1', { type: 'merge', body: { status } }, { subresource: 'status' }));
  await l.pass(20_000);
  t.deepEqual(
    (await l.attachments()).map(({ metadata }) => metadata.name),
    ['of-somebody'],
  );
});

test('a ReadWriteOnce volume is attached to a second node only after it is detached from the first', async (t) => {
  const l = await lab();
  const { admin, run, pass, driver } = l;
  const volumes = [{ name: 'v', persistentVolumeClaim: { claimName: 'data' } }];
  const containers = [{ name: 'c', image: 'i' }];
  // Both Pods are created together, so neither VolumeAttachment is visible when the controller decides on the other.
  for (const nodeName of ['n1', 'n2'])
    await l.create(PODS, {
      apiVersion: 'v1',
      metadata: { name: nodeName, ...place },
      spec: { nodeName, containers, volumes },
    });
  await pass(5_000);
  const [handle = ''] = driver.volumes.keys();
  t.is(driver.attached.size, 1);
  const [winner, loser] = driver.attached.has(`${handle} id-n1`) ? ['n1', 'n2'] : ['n2', 'n1'];
  await run(admin.delete(PODS, winner, { ...place, gracePeriodSeconds: 0 }));
  await pass(5_000);
  t.deepEqual([...driver.attached], [`${handle} id-${loser}`]);
});

test('volumes that Kontiki provisioned and attached are also detached and deleted by it, even if CSI sidecars were installed since', async (t) => {
  const l = await lab();
  const { admin, run, pass, driver } = l;
  const volumes = [{ name: 'v', persistentVolumeClaim: { claimName: 'data' } }];
  const spec = { nodeName: 'n1', containers: [{ name: 'c', image: 'i' }], volumes };
  await l.create(PODS, { apiVersion: 'v1', metadata: { name: 'user', ...place }, spec });
  await pass(2_000);
  t.is(driver.attached.size, 1);
  await l.create(...listed(driver.name, 'csi-attacher,csi-provisioner'));
  await run(admin.delete(PODS, 'user', { ...place, gracePeriodSeconds: 0 }));
  await run(admin.delete(VOLUME_CLAIMS, 'data', place));
  await pass(20_000);
  t.deepEqual([await l.attachments(), await l.volumes()], [[], []]);
  t.deepEqual([driver.attached.size, driver.volumes.size], [0, 0]);
});

test('a VolumeAttachment is marked attached without a driver call only after the driver has reported that it does not attach', async (t) => {
  const l = await lab();
  const name = 'other.example.com';
  const register = async (abilities: string[]): Promise<void> => {
    const annotations = { [CSI_CONTROLLER_ANNOTATION]: JSON.stringify({ [name]: abilities }) };
    const body = { metadata: { annotations }, spec: { drivers: [{ name, nodeID: 'id-n1' }] } };
    await l.run(l.admin.patch(CSI_NODES, 'n1', { type: 'merge', body }));
    await l.pass(2_000);
  };
  await l.create(VOLUME_ATTACHMENTS, {
    apiVersion: 'storage.k8s.io/v1',
    metadata: { name: 'waits' },
    spec: { attacher: name, nodeName: 'n1', source: { persistentVolumeName: 'some' } },
  });
  await register([]);
  t.not((await l.attachments())[0]?.status?.attached, true);
  await register(['create']);
  t.is((await l.attachments())[0]?.status?.attached, true);
});
