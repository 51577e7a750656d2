/**
 * Tests of node pressure on the simulated engine, in virtual time: Node conditions, image removal, and Pod eviction in
 * Kubernetes' order.
 */
import test from 'ava';
import type { Node } from '#src/api/objects/node.ts';
import type { Peers } from '#src/base/ports/peers.ts';
import { isSameDisk } from '#src/host/free-resources.ts';
import { createEngineImagePathCache } from '#src/host/image-directory.ts';
import { measurePodConsumption } from '#src/kubelet/eviction/consumption.ts';
import type { NodeEvictionProposal } from '#src/kubelet/eviction/local-nodes.ts';
import { detectResourcePressure, evictionOrder, needsImageCleanup } from '#src/kubelet/eviction/pressure.ts';
import { createSimWorld } from '#src/sim/clock.ts';
import { runFor, settle } from '#test/support/virtual.ts';
import { app, bench, condition, type Bench } from '#test/kubelet/bench.ts';

const MIB = 1024 * 1024;
const NODES = { group: '', version: 'v1', resource: 'nodes' };
const enough = { memoryAvailableBytes: 1024 * MIB };

async function nodeCondition(b: Bench, type: string): Promise<string | undefined> {
  const node = await b.run(b.admin.get<Node>(NODES, 'n1'));
  return node.status?.conditions?.find((one) => one.type === type)?.status;
}

test('under memory pressure the Node reports MemoryPressure, and Pods above their request are evicted first, one at a time', async (t) => {
  const uses = (mib: number): object => ({ uses: { cpuMillis: 1, memoryBytes: mib * MIB } });
  const b = await bench(t, (host) => {
    host.programs.set('modest', uses(200));
    host.programs.set('greedy', uses(100));
  });
  const asks = { resources: { requests: { memory: '300Mi' } } };
  await b.create({ containers: [app({ image: 'modest', ...asks })] }, 'modest');
  await b.create({ containers: [app({ image: 'greedy' })] }, 'greedy');
  await b.pass(2000);
  t.is(await nodeCondition(b, 'MemoryPressure'), 'False');
  b.room = { memoryAvailableBytes: 50 * MIB };
  await b.pass(10_500);
  b.room = enough;
  await b.pass(15_000);
  const { status } = await b.pod('greedy');
  t.like(status, { phase: 'Failed', reason: 'Evicted' });
  t.regex(status?.message ?? '', /low on resource: memory. Threshold quantity: 100Mi, available: 50Mi. .* 102400Ki/);
  t.is(condition(await b.pod('greedy'), 'DisruptionTarget'), 'True');
  t.is((await b.pod('modest')).status?.phase, 'Running');
  t.is(await nodeCondition(b, 'MemoryPressure'), 'True', 'it stays short for a while');
  await b.pass(310_000);
  t.is(await nodeCondition(b, 'MemoryPressure'), 'False');
});

test('a Pod whose usage cannot be measured is evicted before one that is above its request, with a warning', async (t) => {
  const warned: unknown[] = [];
  const meters = {
    runtime: {
      usage: ([id]: string[]) =>
        id === 'stuck' ? Promise.reject(new Error('timed out')) : Promise.resolve([{ memoryBytes: 500 * MIB }]),
    },
    log: { warn: (_message: string, fields: unknown) => warned.push(fields) },
  };
  const measure = (name: string) => {
    const worker = { pod: { metadata: { name } }, claimed: () => ({ memoryBytes: MIB }), runningIds: () => [name] };
    return measurePodConsumption(worker as never, 'memory', enough, meters as never);
  };
  const order = evictionOrder([await measure('large'), await measure('stuck')]);
  t.deepEqual(
    order.map(({ pod }) => pod.metadata.name),
    ['stuck', 'large'],
  );
  t.like(warned, [{ pod: 'stuck', error: 'timed out' }]);
});

test('under disk pressure unused images are removed first, and no Pod is evicted if that frees enough', async (t) => {
  const b = await bench(t);
  await b.create({ containers: [app()] });
  await b.pass(2000);
  const disk = { bytes: 100_000 * MIB, availableBytes: 500 * MIB, inodes: 0, inodesFree: 0 };
  const { unusedImages } = b.host;
  unusedImages.push('newer', 'older');
  b.room = {
    ...enough,
    get disk() {
      return unusedImages.length === 0 ? { ...disk, availableBytes: 5000 * MIB } : disk;
    },
  };
  await b.pass(15_000);
  t.deepEqual(unusedImages, []);
  t.is((await b.pod()).status?.phase, 'Running');
  t.is(await nodeCondition(b, 'DiskPressure'), 'False');
});

test("under disk pressure an evicted Pod's emptyDir is removed, so that no other Pod has to be evicted", async (t) => {
  const b = await bench(t);
  const full = await b.create({ volumes: [{ name: 'data', emptyDir: {} }], containers: [app()] }, 'full');
  await b.create({ containers: [app()] }, 'other');
  await b.pass(2000);
  b.host.emptyDirs.set(`${full.metadata.uid}/data`, 99_500 * MIB);
  const bytes = 100_000 * MIB;
  b.room = {
    ...enough,
    get disk() {
      const used = [...b.host.emptyDirs.values()].reduce((sum, one) => sum + one, 0);
      return { bytes, availableBytes: bytes - used, inodes: 0, inodesFree: 0 };
    },
  };
  await b.pass(60_000);
  t.like((await b.pod('full')).status, { phase: 'Failed', reason: 'Evicted' });
  t.is((await b.pod('other')).status?.phase, 'Running');
  await b.remove(undefined, 'full');
  await b.pass(3000);
  t.true(await b.gone('full'));
});

test('when images cannot be removed under disk pressure, the Node still reports DiskPressure and a Pod is evicted', async (t) => {
  const b = await bench(t, undefined, undefined, (runtime) => ({
    ...runtime,
    removeUnusedImage: () => Promise.reject(new Error('no space left on device')),
  }));
  await b.create({ containers: [app()] });
  await b.pass(2000);
  b.room = { ...enough, disk: { bytes: 100_000 * MIB, availableBytes: 0, inodes: 0, inodesFree: 0 } };
  await b.pass(15_000);
  t.is((await b.pod()).status?.reason, 'Evicted');
  t.is(await nodeCondition(b, 'DiskPressure'), 'True');
});

test('unused images are removed once the disk is 85 % full, until usage is down to 80 %', async (t) => {
  const b = await bench(t);
  const { unusedImages } = b.host;
  unusedImages.push(...'abcdefghij');
  let others = 74;
  const disk = () => ({
    bytes: 100_000 * MIB,
    availableBytes: (100 - others - unusedImages.length) * 1000 * MIB,
    inodes: 0,
    inodesFree: 0,
  });
  b.room = Object.defineProperty({ ...enough }, 'disk', { get: disk, enumerable: true });
  await b.pass(15_000);
  t.is(unusedImages.length, 10);
  others = 76;
  await b.pass(15_000);
  t.is(unusedImages.length, 4);
  t.not(await nodeCondition(b, 'DiskPressure'), 'True');
});

test('when the image disk is full, images are removed first, then the Pod with the largest writable layer is evicted', async (t) => {
  const bytes = 100_000 * MIB;
  const written = new Map<string, number>();
  const b = await bench(t, undefined, undefined, (runtime) => ({
    ...runtime,
    diskBytes: (id) => Promise.resolve(written.get(id) ?? 0),
  }));
  const volume = await b.create({ volumes: [{ name: 'data', emptyDir: {} }], containers: [app()] }, 'volume');
  await b.create({ containers: [app()] }, 'writer');
  await b.pass(2000);
  b.host.emptyDirs.set(`${volume.metadata.uid}/data`, 50_000 * MIB);
  const { containerID = '' } = (await b.pod('writer')).status?.containerStatuses?.[0] ?? {};
  written.set(containerID.replace(/^.*:\/\//, ''), 10 * MIB);
  const { unusedImages } = b.host;
  unusedImages.push('unused');
  const disk = { bytes, availableBytes: 1500 * MIB, inodes: 0, inodesFree: 0 };
  b.room = { ...enough, disk, imageDisk: { ...disk, availableBytes: 50_000 * MIB } };
  await b.pass(15_000);
  t.deepEqual(unusedImages, ['unused'], 'on the other disk it takes no room');
  b.room = { ...enough, disk, imageDisk: { ...disk, availableBytes: 500 * MIB } };
  await b.pass(10_000);
  t.deepEqual(unusedImages, []);
  b.room = enough;
  await b.pass(15_000);
  t.like((await b.pod('writer')).status, { phase: 'Failed', reason: 'Evicted' });
  t.is((await b.pod('volume')).status?.phase, 'Running');
  t.is(await nodeCondition(b, 'DiskPressure'), 'True');
});

test("the engine's image directory is queried at intervals, and a hanging query does not block the caller", async (t) => {
  const world = createSimWorld();
  const clock = world.clock();
  const answers: (() => Promise<string | undefined>)[] = [
    () => Promise.reject(new Error('away')),
    () => Promise.resolve('/var/lib/docker'),
    () => new Promise(() => undefined),
  ];
  const directory = createEngineImagePathCache(
    clock,
    () => answers.shift()?.() ?? Promise.resolve('more than expected'),
  );
  const ask = (): Promise<string | undefined> => settle(world, directory());
  t.is(await ask(), undefined);
  t.is(await ask(), undefined);
  t.is(answers.length, 2, 'not at once again');
  await runFor(world, 60_000);
  t.is(await ask(), '/var/lib/docker');
  await runFor(world, 299_000);
  t.is(await ask(), '/var/lib/docker');
  t.is(answers.length, 1);
  await runFor(world, 1000);
  const sinceMs = clock.monotonicMs();
  t.is(await ask(), '/var/lib/docker', 'as it said last');
  t.is(clock.monotonicMs() - sinceMs, 2000);
  await runFor(world, 3_600_000);
  t.is(await ask(), '/var/lib/docker');
  t.is(answers.length, 0, 'one question at a time');
});

test('nodes on one machine coordinate to evict only one Pod, and a node evicts on its own if the other never does', async (t) => {
  /** The eviction proposal with which the other node on the same machine responds. */
  let other: NodeEvictionProposal | null = null;
  const asked: unknown[] = [];
  const peers = {
    self: 'n1',
    onStream: () => undefined,
    onRequest: () => undefined,
    states: () => ['n1', 'n2'].map((name) => ({ name, address: '', connected: true })),
    request: (_to: string, method: string, question: unknown) => {
      asked.push([method, question]);
      return Promise.resolve(other);
    },
  } as unknown as Peers;
  const b = await bench(t, undefined, undefined, undefined, undefined, peers);
  for (const name of ['a', 'b', 'c']) await b.create({ containers: [app()] }, name);
  await b.pass(2000);
  const evicted = async (): Promise<number> =>
    (await Promise.all(['a', 'b', 'c'].map(b.pod))).filter(({ status }) => status?.reason === 'Evicted').length;
  b.room = { memoryAvailableBytes: 50 * MIB };
  other = { rank: { isOver: true, priority: -1, excess: 1 }, hasEvicted: false };
  await b.pass(10_500);
  t.is(await evicted(), 0, 'its Pod goes first');
  t.deepEqual(asked, [['kubelet.shortage', { bootId: 'b', shortage: 'memory' }]]);
  other = { ...other, hasEvicted: true };
  await b.pass(20_000);
  t.is(await evicted(), 0, 'that may have been enough');
  other = { rank: { isOver: false, priority: 5, excess: 0 }, hasEvicted: false };
  await b.pass(10_000);
  t.is(await evicted(), 1);
  other = { rank: { isOver: true, priority: -1, excess: 1 }, hasEvicted: false };
  await b.pass(20_000);
  t.is(await evicted(), 1);
  await b.pass(10_000);
  t.is(await evicted(), 2, 'it does not come to it');
  other = { ...other, hasEvicted: true };
  await b.pass(80_000);
  t.is(await evicted(), 3, 'a node that always says so cannot stop evictions here');
});

test('evictionOrder ranks by usage above request, then priority, then the excess, and skips critical Pods', (t) => {
  const of = (
    name: string,
    priority: number,
    used: number,
    requested: number,
  ): Parameters<typeof evictionOrder>[0][0] => ({
    pod: { metadata: { name }, spec: { priority, containers: [] } },
    used,
    requested,
  });
  const order = evictionOrder([
    of('within', 0, 10, 20),
    of('important', 100, 90, 0),
    of('critical', 2_000_000_000, 500, 0),
    of('little', 0, 30, 20),
    of('much', 0, 300, 20),
  ]);
  t.deepEqual(
    order.map(({ pod }) => pod.metadata.name),
    ['much', 'little', 'important', 'within'],
  );
});

test('the eviction threshold is 1 GiB free on a large disk, 10 % on a small disk, and 5 % of process ids', (t) => {
  const disk = (bytes: number, availableBytes: number): string[] => [
    ...detectResourcePressure({ ...enough, disk: { bytes, availableBytes, inodes: 100, inodesFree: 50 } }).keys(),
  ];
  t.deepEqual(disk(1_000_000 * MIB, 2000 * MIB), []);
  t.deepEqual(disk(1_000_000 * MIB, 1000 * MIB), ['disk']);
  t.deepEqual(disk(1000 * MIB, 99 * MIB), ['disk']);
  t.deepEqual([...detectResourcePressure({ ...enough, pids: { max: 1000, used: 951 } }).keys()], ['pids']);
  t.deepEqual([...detectResourcePressure({ ...enough, pids: { max: 1000, used: 950 } }).keys()], []);
});

test('the image disk has its own space and inode thresholds, unless it is the same disk as the data disk', (t) => {
  const disk = { bytes: 1000 * MIB, availableBytes: 900 * MIB, inodes: 1000, inodesFree: 900 };
  const full = { ...disk, inodesFree: 49 };
  t.deepEqual(
    [...detectResourcePressure({ ...enough, disk, imageDisk: full }).entries()],
    [['imageDisk', 'The node was low on resource: inodes. Threshold quantity: 50, available: 49. ']],
  );
  t.true(needsImageCleanup({ ...enough, disk, imageDisk: { ...disk, inodesFree: 99 } }));
  t.true(needsImageCleanup({ ...enough, disk: full }));
  t.false(needsImageCleanup({ ...enough, disk: full, imageDisk: disk }));
  t.false(needsImageCleanup(enough));

  t.true(isSameDisk({ device: 1, room: disk }, { device: 1, room: full }), 'something was written meanwhile');
  t.true(isSameDisk({ device: 1, room: disk }, { device: 2, room: disk }), 'subvolumes');
  t.false(isSameDisk({ device: 1, room: disk }, { device: 2, room: { ...disk, availableBytes: 1 } }));
});
