/** Tests of CSI volumes on a node, in virtual time, with a driver that follows the CSI protocol. */
import test from 'ava';
import { volumeAttachmentName } from '#src/api/csi-volumes.ts';
import type { KubeObject } from '#src/api/object.ts';
import type { Node } from '#src/api/objects/node.ts';
import type { CSINode } from '#src/api/objects/storage.ts';
import { CSI_NODES, NODES, PERSISTENT_VOLUMES, VOLUME_ATTACHMENTS, VOLUME_CLAIMS } from '#src/api/resources.ts';
import { REPLICATED_VOLUME_DRIVER } from '#src/api/volume-binding.ts';
import { createSimRuntime } from '#src/sim/runtime.ts';
import { app } from './bench.ts';
import { csiLab } from './csi-lab.ts';

const place = { namespace: 'default' };

test('a CSI volume is staged once, published per Pod and unstaged after the last Pod, and the node reports drivers and volumes in use', async (t) => {
  const l = await csiLab(t);
  l.driver.volumesMax = 7;
  l.bench.crash();
  l.bench.boot();
  await l.pass(2_000);
  const csiNode = await l.run(l.admin.get<CSINode>(CSI_NODES, 'n1'));
  t.like(csiNode.spec.drivers[0], { name: l.driver.name, nodeID: 'id-of-n1', allocatable: { count: 7 } });
  t.is(csiNode.spec.drivers.length, 2, 'those that register at the same time are all shown');
  await l.addVolume('data');
  l.driver.calls.length = 0;
  for (const name of ['a', 'b']) {
    await l.addPod(name, 'data');
    await l.pass(3_000);
    t.is((await l.pod(name)).status?.phase, 'Running');
  }
  t.deepEqual(l.driver.calls, ['NodeStageVolume', 'NodePublishVolume', 'NodePublishVolume']);
  const mounts = [...l.host.containers.values()].flatMap(({ spec }) => spec.mounts.map(({ hostPath }) => hostPath));
  t.true(
    mounts.every((path) => /^\/node\/pods\/[-\w]+\/volumes\/kubernetes\.io~csi\/data\/mount$/.test(path)),
    mounts.join(),
  );
  const inUse = async () => (await l.run(l.admin.get<Node>(NODES, 'n1'))).status?.volumesInUse;
  t.deepEqual(await inUse(), ['kubernetes.io/csi/disk.example.com^data']);
  await l.remove(1, 'a');
  await l.pass(5_000);
  t.is(l.driver.staged.size, 1);
  await l.remove(1, 'b');
  await l.pass(5_000);
  t.true(await l.gone('b'));
  t.deepEqual([l.driver.published.size, l.driver.staged.size], [0, 0]);
  t.deepEqual((await inUse()) ?? [], []);
});

test('after the node process is killed, CSI volumes of running Pods stay mounted and those of deleted Pods are unmounted', async (t) => {
  const l = await csiLab(t);
  for (const name of ['kept', 'gone']) {
    await l.addVolume(name);
    await l.addPod(name, name);
  }
  await l.pass(3_000);
  t.is(l.driver.published.size, 2);
  l.driver.calls.length = 0;
  l.bench.crash();
  await l.run(
    l.admin.delete({ group: '', version: 'v1', resource: 'pods' }, 'gone', { ...place, gracePeriodSeconds: 0 }),
  );
  l.bench.boot();
  await l.pass(30_000);
  t.is((await l.pod('kept')).status?.phase, 'Running');
  t.deepEqual([...l.driver.published.values()], ['kept']);
  t.deepEqual(
    l.driver.calls.filter((call) => /^Node(Un)?(publish|stage)/i.test(call)),
    ['NodeUnpublishVolume', 'NodeUnstageVolume'],
  );
  // The restarted kubelet still tracks the volumes of the Pods that kept running.
  await l.remove(1, 'kept');
  await l.pass(5_000);
  t.deepEqual([l.driver.published.size, l.driver.staged.size], [0, 0]);
});

test('a hanging CSI driver blocks only the Pods that use it, with an Event, and they start once it responds', async (t) => {
  const l = await csiLab(t);
  l.slow.hangs = (method) => method === 'NodeStageVolume';
  await l.addVolume('stuck', l.slow);
  await l.addVolume('data');
  await l.addPod('stuck', 'stuck');
  await l.pass(1_000);
  await l.addPod('fine', 'data');
  await l.pass(3_000);
  t.is((await l.pod('fine')).status?.phase, 'Running');
  await l.pass(150_000);
  t.true(
    (await l.told()).some((line) => /^FailedMount: .*does not answer NodeStageVolume/.test(line)),
    (await l.told()).join('\n'),
  );
  l.slow.hangs = () => false;
  await l.pass(300_000);
  t.is((await l.pod('stuck')).status?.phase, 'Running');
});

for (const [deleted, kept] of [
  ['first', 'second'],
  ['second', 'first'],
] as const)
  test(`the ${deleted} of two Pods that wait for replicated volumes is deleted at once, and the other starts later`, async (t) => {
    const l = await csiLab(t, REPLICATED_VOLUME_DRIVER);
    const claims = ['data', 'log'];
    for (const name of claims) await l.addVolume(name);
    l.driver.hangs = (method) => method === 'NodeStageVolume';
    const containers = [{ ...app(), volumeMounts: claims.map((name) => ({ name, mountPath: `/${name}` })) }];
    const volumes = claims.map((name) => ({ name, persistentVolumeClaim: { claimName: name } }));
    for (const name of ['first', 'second']) {
      await l.create({ containers, volumes }, name);
      await l.pass(2_000);
    }
    t.true(l.driver.calls.includes('NodeStageVolume hangs'));
    await l.remove(30, deleted);
    await l.pass(2_000);
    t.true(await l.gone(deleted));
    l.driver.hangs = () => false;
    await l.pass(150_000);
    t.is((await l.pod(kept)).status?.phase, 'Running');
  });

test("a deleted Pod waits for another driver's mount, which is not cancelled", async (t) => {
  const l = await csiLab(t);
  await l.addVolume('data');
  l.driver.hangs = (method) => method === 'NodeStageVolume';
  await l.addPod('a', 'data');
  await l.pass(2_000);
  await l.remove(1, 'a');
  await l.pass(10_000);
  t.is(l.driver.calls.at(-1), 'NodeStageVolume hangs');
});

test('the file system of an expanded CSI volume is resized while its Pod runs', async (t) => {
  const l = await csiLab(t);
  const metadata = { name: 'keys', ...place };
  const secret = { apiVersion: 'v1', kind: 'Secret', metadata, data: { pass: btoa('word') } };
  await l.run(l.admin.create({ group: '', version: 'v1', resource: 'secrets' }, secret, place));
  const secretRef = { name: 'keys', ...place };
  await l.addVolume('data', l.driver, { nodeStageSecretRef: secretRef, nodeExpandSecretRef: secretRef });
  await l.addPod('a', 'data');
  await l.pass(3_000);
  const patch = (resource: typeof VOLUME_CLAIMS, body: object, options: object) =>
    l.run(l.admin.patch(resource, 'data', { type: 'merge', body }, options));
  await patch(PERSISTENT_VOLUMES, { spec: { capacity: { storage: '2Gi' } } }, {});
  const conditions = [{ type: 'FileSystemResizePending', status: 'True' }];
  await patch(VOLUME_CLAIMS, { status: { conditions } }, { ...place, subresource: 'status' });
  await l.pass(30_000);
  t.deepEqual(l.driver.secrets.get('NodeStageVolume'), { pass: 'word' });
  t.deepEqual(l.driver.secrets.get('NodeExpandVolume'), { pass: 'word' });
  const { status } = (await l.run(l.admin.get(VOLUME_CLAIMS, 'data', place))) as { status?: object };
  t.like(status, { capacity: { storage: '2Gi' } });
  t.false(JSON.stringify(status).includes('FileSystemResizePending'));

  // csi-resizer also sets a state, and starts no further expansion until the node has cleared it.
  const pending = {
    allocatedResources: { storage: '3Gi' },
    allocatedResourceStatuses: { storage: 'NodeResizePending' },
  };
  await patch(VOLUME_CLAIMS, { status: pending }, { ...place, subresource: 'status' });
  await l.pass(30_000);
  const read = () => l.run(l.admin.get(VOLUME_CLAIMS, 'data', place));
  t.like(await read(), { status: pending }, 'the node waits for the new size of the volume');
  await patch(PERSISTENT_VOLUMES, { spec: { capacity: { storage: '3Gi' } } }, {});
  await l.pass(30_000);
  t.like(await read(), { status: { capacity: { storage: '3Gi' }, allocatedResourceStatuses: undefined } });
});

test('a CSI volume that is being detached is not mounted, and the Pod waits until it is attached again', async (t) => {
  const l = await csiLab(t);
  await l.addVolume('data');
  const attachment = volumeAttachmentName({ driver: l.driver.name, handle: 'data', node: 'n1' });
  const hold = (finalizers: string[]) =>
    l.run(l.admin.patch(VOLUME_ATTACHMENTS, attachment, { type: 'merge', body: { metadata: { finalizers } } }));
  await hold(['example.com/driver']);
  await l.run(l.admin.delete(VOLUME_ATTACHMENTS, attachment));
  l.driver.calls.length = 0;
  await l.addPod('a', 'data');
  await l.pass(5_000);
  t.deepEqual(l.driver.calls, []);
  await hold([]);
  await l.run(
    l.admin.create(VOLUME_ATTACHMENTS, {
      apiVersion: 'storage.k8s.io/v1',
      metadata: { name: attachment },
      spec: { attacher: l.driver.name, nodeName: 'n1', source: { persistentVolumeName: 'data' } },
    } as KubeObject),
  );
  const body = { status: { attached: true } };
  await l.run(l.admin.patch(VOLUME_ATTACHMENTS, attachment, { type: 'merge', body }, { subresource: 'status' }));
  await l.pass(5_000);
  t.is((await l.pod('a')).status?.phase, 'Running');
});

test('after a machine reboot, a CSI volume shared by two Pods is staged again before it is published', async (t) => {
  const l = await csiLab(t);
  await l.addVolume('data');
  for (const name of ['a', 'b']) await l.addPod(name, 'data');
  await l.pass(5_000);
  l.bench.crash();
  l.host.containers.clear();
  l.host.sandboxes.clear();
  l.driver.staged.clear();
  l.driver.published.clear();
  l.driver.calls.length = 0;
  l.bench.boot();
  await l.pass(30_000);
  t.is(l.driver.published.size, 2);
  t.is(
    l.driver.calls.find((call) => /^Node(Publish|Stage)/.test(call)),
    'NodeStageVolume',
  );
});

test('the volume of a Pod that finished while its CSI driver was down is released when the driver is back', async (t) => {
  const l = await csiLab(t);
  l.host.programs.set('job', { runMs: 2_000, exitCode: 0 });
  await l.addVolume('data');
  const container = { ...app({ image: 'job' }), volumeMounts: [{ name: 'v', mountPath: '/data' }] };
  const volumes = [{ name: 'v', persistentVolumeClaim: { claimName: 'data' } }];
  await l.create({ restartPolicy: 'Never', containers: [container], volumes }, 'job');
  await l.pass(1_000);
  t.is(l.driver.published.size, 1);
  l.driver.hangs = (method) => method === 'NodeUnpublishVolume';
  await l.pass(130_000);
  t.is((await l.pod('job')).status?.phase, 'Succeeded');
  t.is(l.driver.published.size, 1);
  l.driver.hangs = () => false;
  await l.pass(150_000);
  t.deepEqual([l.driver.published.size, l.driver.staged.size], [0, 0]);
});

test('a CSI block volume is passed to the container as a device, not as a directory', async (t) => {
  const l = await csiLab(t);
  await l.addVolume('raw', l.driver, {}, { volumeMode: 'Block' });
  const volumes = [{ name: 'v', persistentVolumeClaim: { claimName: 'raw' } }];
  const volumeDevices = [{ name: 'v', devicePath: '/dev/xvda' }];
  await l.create({ containers: [{ ...app(), volumeDevices }], volumes }, 'db');
  await l.pass(3_000);
  t.is((await l.pod('db')).status?.phase, 'Running');
  const [container] = l.host.containers.values();
  const [target = ''] = l.driver.published.keys();
  t.regex(target, /^\/node\/plugins\/kubernetes\.io\/csi\/volumeDevices\/publish\/raw\/[-\w]+$/);
  t.deepEqual(container?.spec.devices, [{ hostPath: target, containerPath: '/dev/xvda', permissions: 'mrw' }]);
  for (const call of ['NodeStageVolume', 'NodePublishVolume'])
    t.deepEqual(l.driver.requests.get(call)?.['volumeCapability'], { block: {}, accessMode: { mode: 7 } });
  await l.remove(1, 'db');
  await l.pass(5_000);
  t.deepEqual([l.driver.published.size, l.driver.staged.size], [0, 0]);

  await l.addPod('mounts-it', 'raw');
  await l.pass(3_000);
  const told = await l.told();
  t.true(
    told.some((line) => line.includes('volume v has volumeMode Block, but is specified in volumeMounts')),
    told.join('\n'),
  );
});

test('a ReadWriteOncePod CSI volume is published for only one Pod at a time, even when the scheduler is bypassed', async (t) => {
  const l = await csiLab(t);
  await l.addVolume('own', l.driver, {}, { accessModes: ['ReadWriteOncePod'] });
  await l.addPod('first', 'own');
  await l.pass(3_000);
  t.like(l.driver.requests.get('NodePublishVolume'), { volumeCapability: { accessMode: { mode: 6 } } });
  await l.addPod('second', 'own');
  await l.pass(10_000);
  t.is((await l.pod('second')).status?.phase, 'Pending');
  t.true((await l.told()).some((line) => line.includes('is already in use by another pod')));
  await l.remove(1, 'first');
  await l.pass(60_000);
  t.is((await l.pod('second')).status?.phase, 'Running');
});

test('a container whose volume is unmounted is stopped, and starts only when the volume is mounted again', async (t) => {
  const l = await csiLab(t);
  await l.addVolume('data');
  await l.addPod('db', 'data');
  await l.pass(3_000);
  const status = async () => (await l.pod('db')).status?.containerStatuses?.[0];
  l.driver.hangs = (method) => method === 'NodeStageVolume';
  l.driver.fileSystems.clear();
  await l.pass(60_000);
  t.like(await status(), { ready: false, state: { running: undefined } });
  t.true((await l.told()).some((line) => line.includes('VolumeFailed')));
  l.driver.hangs = () => false;
  await l.pass(150_000);
  t.like(await status(), { ready: true, restartCount: 1 });
  t.is(l.driver.fileSystems.size, 1);
});

for (const [isFenced, reason] of [
  [false, 'FailedMount'],
  [true, 'VolumeLeaseExpired'],
] as const)
  test(`a container whose volume cannot be mounted again waits with ${reason}, and blames no setting`, async (t) => {
    const l = await csiLab(t, REPLICATED_VOLUME_DRIVER, (runtime) => ({ ...runtime, isFenced: () => isFenced }));
    await l.addVolume('data');
    await l.addPod('db', 'data');
    await l.pass(12_000);
    l.driver.hangs = (method) => method === 'NodeStageVolume';
    l.driver.fileSystems.clear();
    await l.pass(300_000);
    t.like((await l.pod('db')).status?.containerStatuses?.[0]?.state?.waiting, { reason });
  });

test('a Pod is not ready while the lease of its volume has expired, and is not restarted for that', async (t) => {
  let isFenced = false;
  const l = await csiLab(t, REPLICATED_VOLUME_DRIVER, (runtime) => ({ ...runtime, isFenced: () => isFenced }));
  await l.addVolume('data');
  await l.addPod('db', 'data');
  await l.pass(12_000);
  const ready = async () => (await l.pod('db')).status?.conditions?.find(({ type }) => type === 'Ready');
  isFenced = true;
  await l.pass(3_000);
  t.like(await ready(), { status: 'False', reason: 'VolumeLeaseExpired' });
  t.true((await l.told()).some((line) => line.includes('VolumeLeaseExpired')));
  isFenced = false;
  await l.pass(3_000);
  t.like(await ready(), { status: 'True' });
  t.is((await l.pod('db')).status?.containerStatuses?.[0]?.restartCount, 0);
});

test("a container that mounts nothing restarts only when its Pod's replicated volume is mounted again", async (t) => {
  const l = await csiLab(t, REPLICATED_VOLUME_DRIVER);
  await l.addVolume('data');
  await l.create({ containers: [app()], volumes: [{ name: 'data', persistentVolumeClaim: { claimName: 'data' } }] });
  await l.pass(12_000);
  const status = async () => (await l.pod()).status?.containerStatuses?.[0];
  l.driver.hangs = (method) => method === 'NodeStageVolume';
  l.driver.fileSystems.clear();
  await l.pass(10_000);
  t.like(await status(), { ready: true, restartCount: 0 });
  const runtime = createSimRuntime(l.host, { clock: l.clock, node: 'n1' });
  for (const id of [...l.host.containers.keys()]) await l.run(runtime.signalContainer(id, 'SIGKILL'));
  await l.pass(60_000);
  t.like(await status(), { ready: false });
  l.driver.hangs = () => false;
  await l.pass(150_000);
  t.like(await status(), { ready: true, restartCount: 1 });
  t.is(l.driver.fileSystems.size, 1);
});

test('a container is restarted when the file system under its CSI mount is replaced, even while the node was down', async (t) => {
  const l = await csiLab(t);
  await l.addVolume('data');
  await l.addPod('db', 'data');
  await l.pass(3_000);
  const restarts = async () => (await l.pod('db')).status?.containerStatuses?.[0]?.restartCount;
  const [target = ''] = l.driver.fileSystems.keys();
  l.driver.fileSystems.set(target, '7:100');
  await l.pass(30_000);
  t.is(await restarts(), 1);
  for (const [fileSystem, count] of [
    ['7:100', 1],
    ['7:101', 2],
  ] as const) {
    l.bench.crash();
    l.driver.fileSystems.set(target, fileSystem);
    l.bench.boot();
    await l.pass(30_000);
    t.is(await restarts(), count);
  }
});

test('a CSI volume that fails repeatedly restarts its container with back-off', async (t) => {
  const l = await csiLab(t);
  await l.addVolume('data');
  await l.addPod('db', 'data');
  for (let count = 0; count < 40; count += 1) {
    await l.pass(3_000);
    l.driver.fileSystems.clear();
  }
  const restarts = (await l.pod('db')).status?.containerStatuses?.[0]?.restartCount ?? 0;
  t.true(restarts >= 2 && restarts <= 5, `${restarts} restarts`);
});
