/** Tests the allocation of resource.k8s.io devices with the real scheduler and the real registry, in virtual time. */
import test from 'ava';
import type { KubeObject } from '#src/api/object.ts';
import type { Device, ResourceClaim } from '#src/api/objects/devices.ts';
import type { ResourceRef } from '#src/api/resources.ts';
import { allocateDevices } from '#actors/scheduler/devices/allocate.ts';
import { DeviceTracker, type SchedulerDeviceLists } from '#actors/scheduler/devices/devices.ts';
import { buildPodInfo } from '#actors/scheduler/pod-info.ts';
import { KontikiError } from '#src/base/errors.ts';
import { schedulerLab, type LabOptions } from '#test/support/scheduler-lab.ts';

const refOf = (resource: string): ResourceRef => ({ group: 'resource.k8s.io', version: 'v1', resource });
const CLAIMS = refOf('resourceclaims');
const apiVersion = 'resource.k8s.io/v1';
const driver = 'gpu.example.com';
const namespace = 'default';

async function lab(options: LabOptions = {}) {
  const l = await schedulerLab(options);
  const create = (resource: string, object: object) =>
    l.run(l.admin.create(refOf(resource), { apiVersion, ...object } as KubeObject));
  const selectors = [{ cel: { expression: `device.driver == "${driver}"` } }];
  await create('deviceclasses', { metadata: { name: 'gpu' }, spec: { selectors } });
  return {
    ...l,
    create,
    addSlice: (node: string, devices: Device[], more: object = {}) =>
      create('resourceslices', {
        metadata: { name: `${node}-gpus` },
        spec: { driver, nodeName: node, pool: { name: node, generation: 1, resourceSliceCount: 1 }, devices, ...more },
      }),
    addClaim: (name: string, wish: object = {}, more: object = {}) =>
      create('resourceclaims', {
        metadata: { name, namespace },
        spec: { devices: { requests: [{ name: 'r', exactly: { deviceClassName: 'gpu', ...wish } }], ...more } },
      }),
    addUser: (name: string, claim: string, spec: object = {}) =>
      l.addPod(name, { spec: { resourceClaims: [{ name: 'c', resourceClaimName: claim }], ...spec } }),
    claim: (name: string) => l.run(l.admin.get<ResourceClaim>(CLAIMS, name, { namespace })),
    devicesOf: async (name: string) =>
      (
        (await l.run(l.admin.get<ResourceClaim>(CLAIMS, name, { namespace }))).status?.allocation?.devices?.results ??
        []
      ).map(({ device }) => device),
  };
}

const gpu = (name: string, memory: string, model = 'a'): Device => ({
  name,
  attributes: { model: { string: model }, version: { version: '1.2.0' } },
  capacity: { memory: { value: memory } },
});

test('a ResourceClaim is allocated a device that matches its selectors before the Pod is bound, and no device is allocated twice', async (t) => {
  const l = await lab();
  await l.addNode('n1');
  await l.addNode('n2');
  await l.addSlice('n1', [gpu('g0', '40Gi')]);
  await l.addSlice('n2', [gpu('g0', '40Gi'), gpu('g1', '80Gi')]);
  const expression = `device.capacity["${driver}"].memory.compareTo(quantity("80Gi")) >= 0`;
  for (const name of ['a', 'b']) {
    await l.addClaim(name, { selectors: [{ cel: { expression } }] });
    await l.addUser(name, name);
  }
  await l.begin();
  await l.pass(1_000);
  const nodes = [await l.nodeOf('a'), await l.nodeOf('b')];
  t.deepEqual(new Set(nodes), new Set(['n2', undefined]));
  const [winner, loser] = nodes[0] === 'n2' ? ['a', 'b'] : ['b', 'a'];
  t.deepEqual(await l.devicesOf(winner), ['g1']);
  const { metadata, status } = await l.claim(winner);
  t.deepEqual(metadata.finalizers, ['resource.kubernetes.io/delete-protection']);
  t.like(status?.reservedFor?.[0], { resource: 'pods', name: winner });
  t.deepEqual(status?.allocation?.nodeSelector?.nodeSelectorTerms[0]?.matchFields?.[0]?.values, ['n2']);
  t.regex((await l.why(loser)) ?? '', /^0\/2 nodes are available: 2 cannot allocate all claims\./);
  const explained = l.scheduler.explain({ namespace, name: loser });
  t.regex(explained?.refused[0]?.remedy ?? '', /\(1 of class gpu\): 2 of 3 devices are free/);
  // A new device makes the other Pod schedulable.
  await l.addNode('n3');
  await l.addSlice('n3', [gpu('g9', '80Gi')]);
  await l.pass(20_000);
  t.is(await l.nodeOf(loser), 'n3');
});

test('Pods scheduled in one batch never get the same device, and Pods that share a ResourceClaim run on its node', async (t) => {
  const l = await lab();
  for (const node of ['n1', 'n2']) {
    await l.addNode(node);
    await l.addSlice(node, [gpu('g0', '1Gi'), gpu('g1', '1Gi')]);
  }
  await l.addClaim('shared');
  for (let i = 0; i < 4; i += 1) await l.addUser(`a${i}`, 'shared');
  for (let i = 0; i < 4; i += 1) {
    await l.addClaim(`own${i}`);
    await l.addUser(`o${i}`, `own${i}`);
  }
  await l.begin();
  await l.pass(2_000);
  t.is(new Set(await Promise.all([0, 1, 2, 3].map((i) => l.nodeOf(`a${i}`)))).size, 1);
  t.is((await l.claim('shared')).status?.reservedFor?.length, 4);
  const { items } = await l.run(l.admin.list<ResourceClaim>(CLAIMS, { namespace }));
  const given = items.flatMap(({ status }) =>
    (status?.allocation?.devices?.results ?? []).map(({ pool, device }) => `${pool}/${device}`),
  );
  t.is(given.length, 4);
  t.is(new Set(given).size, 4, given.join());
  const placed = (await l.pods()).filter(({ spec }) => spec?.nodeName !== undefined);
  t.is(placed.length, 7, 'one claim has to wait');
});

test("device allocation honors a ResourceClaim's count, constraints, allocationMode, tolerations, selectors and capacity", async (t) => {
  const l = await lab();
  await l.addNode('n1');
  const taints = [{ key: 'worn', effect: 'NoSchedule' }];
  const devices = [
    gpu('g0', '10Gi'),
    gpu('g1', '10Gi', 'b'),
    gpu('g2', '10Gi', 'b'),
    { ...gpu('g3', '10Gi', 'c'), taints },
  ];
  await l.addSlice('n1', devices);
  const model = `${driver}/model`;
  const version = `device.attributes["${driver}"].version.isGreaterThan(semver("1.1.0"))`;
  const rows: [string, object, object, string[] | RegExp][] = [
    ['two of one model', { count: 2 }, { constraints: [{ matchAttribute: model }] }, ['g1', 'g2']],
    ['two of different models', { count: 2 }, { constraints: [{ distinctAttribute: model }] }, ['g0', 'g1']],
    ['more than there are', { count: 4 }, {}, /cannot allocate all claims/],
    ['all that are not tainted', { allocationMode: 'All' }, {}, ['g0', 'g1', 'g2']],
    [
      'also the tainted one',
      { allocationMode: 'All', tolerations: [{ operator: 'Exists' }] },
      {},
      ['g0', 'g1', 'g2', 'g3'],
    ],
    ['a version', { selectors: [{ cel: { expression: version } }] }, {}, ['g0']],
    [
      'what no device says',
      { selectors: [{ cel: { expression: `device.attributes["${driver}"].colour == "red"` } }] },
      {},
      /a selector of a device failed: no such key: colour/,
    ],
    ['an unknown class', { deviceClassName: 'tpu' }, {}, /request r: device class tpu does not exist/],
    ['capacity', { capacity: { requests: { memory: '11Gi' } } }, {}, /cannot allocate all claims/],
  ];
  await l.begin();
  for (const [at, [title, wish, more, wanted]] of rows.entries()) {
    const name = `p${at}`;
    await l.addClaim(name, wish, more);
    await l.addUser(name, name);
    await l.pass(2_000);
    if (wanted instanceof RegExp) t.regex((await l.why(name)) ?? '', wanted, title);
    else t.deepEqual(await l.devicesOf(name), wanted, title);
    await l.deletePod(name);
    // Releases the devices, as the ResourceClaim controller would.
    const claim = await l.claim(name);
    const status = { allocation: null, reservedFor: null };
    if (claim.status?.allocation !== undefined)
      await l.run(
        l.admin.patch(CLAIMS, name, { type: 'merge', body: { status } }, { namespace, subresource: 'status' }),
      );
  }
});

test('device allocation picks the first available alternative of a request, and honors counters that devices share', async (t) => {
  const l = await lab();
  await l.addNode('n1');
  const part = (name: string, value: string): Device => ({
    name,
    consumesCounters: [{ counterSet: 'card', counters: { memory: { value } } }],
  });
  const sharedCounters = [{ name: 'card', counters: { memory: { value: '80Gi' } } }];
  await l.addSlice('n1', [part('whole', '80Gi'), part('half0', '40Gi'), part('half1', '40Gi')], { sharedCounters });
  const firstAvailable = [
    { name: 'three', deviceClassName: 'gpu', count: 3 },
    { name: 'one', deviceClassName: 'gpu' },
  ];
  const spec = { devices: { requests: [{ name: 'r', firstAvailable }] } };
  await l.begin();
  for (const name of ['a', 'b']) {
    await l.create('resourceclaims', { metadata: { name, namespace }, spec });
    await l.addUser(name, name);
    await l.pass(1_000);
  }
  t.deepEqual(await l.devicesOf('a'), ['whole']);
  t.is((await l.claim('a')).status?.allocation?.devices?.results?.[0]?.request, 'r/one');
  t.deepEqual(await l.devicesOf('b'), [], 'the halves have nothing left to share');
});

test('an unschedulable Pod releases the allocated devices that tie it to a node', async (t) => {
  const l = await lab();
  for (const node of ['n1', 'n2']) {
    await l.addNode(node, { resources: { cpu: node === 'n1' ? '1' : '4' } });
    await l.addSlice(node, [gpu('g0', '1Gi')]);
  }
  await l.addClaim('c');
  await l.begin();
  await l.addUser('first', 'c', { nodeSelector: { 'kubernetes.io/hostname': 'n1' } });
  await l.pass(1_000);
  t.is(await l.nodeOf('first'), 'n1');
  await l.deletePod('first');
  await l.run(
    l.admin.patch(
      CLAIMS,
      'c',
      { type: 'merge', body: { status: { reservedFor: null } } },
      { namespace, subresource: 'status' },
    ),
  );
  await l.addUser('second', 'c', { nodeSelector: { 'kubernetes.io/hostname': 'n2' } });
  await l.pass(20_000);
  t.is(await l.nodeOf('second'), 'n2');
});

test("a ResourceClaim's stored allocation replaces the devices that the scheduler had planned for it", (t) => {
  const devices = new DeviceTracker();
  const requests = [{ name: 'r', exactly: { deviceClassName: 'gpu' } }];
  const claim: ResourceClaim = { metadata: { name: 'c', namespace, uid: 'c' }, spec: { devices: { requests } } };
  const pool = { name: 'n1', generation: 1, resourceSliceCount: 1 };
  const spec = { driver, nodeName: 'n1', pool, devices: [gpu('g0', '1Gi'), gpu('g1', '1Gi')] };
  const classes = [{ metadata: { name: 'gpu' }, spec: {} }];
  devices.refill({ claims: [claim], classes, slices: [{ metadata: { name: 's' }, spec }] } as SchedulerDeviceLists);
  const resourceClaims = [{ name: 'c', resourceClaimName: 'c' }];
  const pod = buildPodInfo({ metadata: { name: 'p', namespace, uid: 'p' }, spec: { containers: [], resourceClaims } });
  devices.plan(pod, { metadata: { name: 'n1' } });
  const taken = () => ['g0', 'g1'].filter((device) => devices.isTaken(`${driver}/n1/${device}`));
  t.deepEqual(taken(), ['g0']);
  const results = [{ request: 'r', driver, pool: 'n1', device: 'g1' }];
  devices.setClaim({ ...claim, status: { allocation: { devices: { results } } } });
  t.deepEqual(taken(), ['g1']);
});

test('a ResourceClaim with too many device combinations does not stall the scheduler on every node', async (t) => {
  const l = await lab();
  const constraints = [{ matchAttribute: `${driver}/model` }];
  const devices = Array.from({ length: 64 }, (_, at) => gpu(`g${at}`, at < 56 ? '1Gi' : '2Gi', `m${at >> 3}`));
  const same = devices.map((device, at) => gpu(device.name, at < 56 ? '1Gi' : '2Gi', at < 56 ? 'a' : 'b'));
  for (let at = 0; at < 5; at += 1) {
    await l.addNode(`n${at}`);
    await l.addSlice(`n${at}`, same);
  }
  // No model has nine devices, which the allocator detects without trying every combination.
  await l.addNode('n5');
  await l.addSlice('n5', devices);
  await l.addClaim('greedy', { count: 9 }, { constraints });
  await l.addUser('greedy', 'greedy', { nodeSelector: { 'kubernetes.io/hostname': 'n5' } });
  // Requests eight of the common devices, and then one device that matches none of them.
  const exactly = { deviceClassName: 'gpu' };
  const large = { capacity: { requests: { memory: '2Gi' } } };
  const requests = [
    {
      name: 'many',
      exactly: {
        ...exactly,
        count: 8,
        selectors: [{ cel: { expression: `device.attributes["${driver}"].model == "a"` } }],
      },
    },
    { name: 'one', exactly: { ...exactly, ...large } },
  ];
  const spec = { devices: { requests, constraints } };
  await l.create('resourceclaims', { metadata: { name: 'endless', namespace }, spec });
  await l.addUser('endless', 'endless');
  await l.begin();
  await l.pass(1_000);
  t.regex((await l.why('greedy')) ?? '', /1 cannot allocate all claims/);
  const why = (await l.why('endless')) ?? '';
  t.regex(why, /3 cannot allocate all claims/);
  t.regex(why, /3 too many combinations of devices to try/);
});

test('a ResourceClaim for 32 devices is allocated the first matching ones from several large ResourceSlices', (t) => {
  const devices = new DeviceTracker();
  const requests = [{ name: 'r', exactly: { deviceClassName: 'gpu', count: 32 } }];
  const claim: ResourceClaim = { metadata: { name: 'c', namespace, uid: 'c' }, spec: { devices: { requests } } };
  const slices = [0, 1, 2, 3].map((slice) => ({
    metadata: { name: `s${slice}` },
    spec: {
      driver,
      nodeName: 'n1',
      pool: { name: 'n1', generation: 1, resourceSliceCount: 4 },
      devices: Array.from({ length: 128 }, (_, at) => gpu(`g${slice}-${at}`, '1Gi')),
    },
  }));
  devices.refill({
    claims: [claim],
    classes: [{ metadata: { name: 'gpu' }, spec: {} }],
    slices,
  } as SchedulerDeviceLists);
  const allocated = allocateDevices([claim], { metadata: { name: 'n1' } }, devices);
  t.is('results' in allocated ? allocated.results[0]?.devices?.results?.length : allocated.why, 32);
});

test('devices stay reserved while the outcome of their allocation write is unknown', async (t) => {
  let isFirst = true;
  const l = await lab({
    through: (client, clock) => ({
      ...client,
      async batch(writes, options) {
        const isReservation = writes.some((write) => write.verb === 'update' && write.resource.group === CLAIMS.group);
        if (!isReservation || !isFirst) return await client.batch(writes, options);
        isFirst = false;
        clock.after(5_000, () => void client.batch(writes, options));
        throw new KontikiError('REPLICA_OUTCOME_UNKNOWN', 'planted', 'later');
      },
    }),
  });
  await l.addNode('n1');
  await l.addSlice('n1', [gpu('g0', '1Gi')]);
  await l.addClaim('a');
  await l.addUser('a', 'a');
  await l.begin();
  t.false(isFirst);
  await l.deletePod('a');
  await l.addClaim('b');
  await l.addUser('b', 'b');
  await l.pass(20_000);
  t.deepEqual([await l.devicesOf('a'), await l.devicesOf('b')], [['g0'], []]);
  t.is(await l.nodeOf('b'), undefined);
});

test('a shared ResourceClaim is reserved for at most 256 Pods', async (t) => {
  const l = await lab();
  await l.addNode('n1', { resources: { pods: '400' } });
  await l.addSlice('n1', [gpu('g0', '1Gi')]);
  await l.addClaim('shared');
  const add = async (from: number, to: number) => {
    for (let at = from; at < to; at += 1) await l.addUser(`p${at}`, 'shared');
  };
  await add(0, 8);
  await l.begin();
  l.scheduler.stop();
  await add(8, 264);
  await l.begin();
  const placed = (await l.pods()).filter(({ spec }) => spec?.nodeName !== undefined);
  t.is(placed.length, 256);
  t.is((await l.claim('shared')).status?.reservedFor?.length, 256);
});
