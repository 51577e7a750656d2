/**
 * Tests of the devices of a Pod's ResourceClaims on a node with their DRA driver: they are prepared before the
 * containers start and unprepared after they end.
 */
import test from 'ava';
import type { KubeObject } from '#src/api/object.ts';
import { RESOURCE_CLAIMS } from '#src/api/resources.ts';
import { createDraDeviceDrivers } from '#src/kubelet/devices.ts';
import type { Plugins } from '#src/base/ports/plugins.ts';
import type { Client } from '#src/client/client.ts';
import type { SimNodeClock } from '#src/sim/clock.ts';
import { exitSimContainer } from '#src/sim/runtime-host.ts';
import { memoryPlugins } from '#test/support/csi-driver.ts';
import { memoryLog } from '#test/support/memory-log.ts';
import { app, bench } from './bench.ts';

const place = { namespace: 'default' };
const driver = 'gpu.example.com';

test('a container gets the CDI devices of the claims it names, and they are unprepared when the Pod has ended', async (t) => {
  const calls: string[] = [];
  const memory = memoryPlugins([]);
  const plugins = (clock: SimNodeClock): Plugins => ({
    ...memory(clock),
    watch({ register }) {
      const info = { type: 'DRAPlugin', name: driver, endpoint: '/gpu', versions: ['v1.DRAPlugin'] };
      clock.after(100, () => void register(info));
      return () => undefined;
    },
    call(_plugin, method, request) {
      const [{ uid, name }] = (request as { claims: [{ uid: string; name: string }] }).claims;
      calls.push(`${method.slice(method.indexOf('/') + 1)} ${name}`);
      const devices = ['a', 'b'].map((one) => ({ requestNames: [one], cdiDeviceIds: [`example.com/gpu=${one}`] }));
      return Promise.resolve({ claims: { [uid]: { devices, error: '' } } });
    },
  });
  const b = await bench(t, undefined, undefined, undefined, plugins);
  const requests = ['a', 'b'].map((name) => ({ name, exactly: { deviceClassName: 'gpu' } }));
  const claim = {
    apiVersion: 'resource.k8s.io/v1',
    metadata: { name: 'two', ...place },
    spec: { devices: { requests } },
  };
  await b.run(b.admin.create(RESOURCE_CLAIMS, claim as KubeObject));
  const container = (name: string, claims: { name: string; request?: string }[]) => ({
    ...app(),
    name,
    resources: { claims },
  });
  const containers = [
    container('all', [{ name: 'g' }]),
    container('one', [{ name: 'g', request: 'b' }]),
    container('none', []),
  ];
  await b.create({ containers, resourceClaims: [{ name: 'g', resourceClaimName: 'two' }] }, 'train');
  const { uid } = (await b.pod('train')).metadata;
  const results = ['a', 'b'].map((request) => ({ request, driver, pool: 'n1', device: request }));
  const status = { allocation: { devices: { results } }, reservedFor: [{ resource: 'pods', name: 'train', uid }] };
  const options = { ...place, subresource: 'status' };
  await b.run(b.admin.patch(RESOURCE_CLAIMS, 'two', { type: 'merge', body: { status } }, options));
  await b.pass(20_000);
  t.is((await b.pod('train')).status?.phase, 'Running');
  const given = [...b.host.containers.values()].map(({ spec }) => [spec.name, spec.cdiDevices]);
  t.deepEqual(
    new Map(given as [string, string[] | undefined][]),
    new Map([
      ['all', ['example.com/gpu=a', 'example.com/gpu=b']],
      ['one', ['example.com/gpu=b']],
      ['none', undefined],
    ]),
  );
  b.crash();
  b.boot();
  await b.pass(5_000);
  const [all] = [...b.host.containers].find(([, { spec }]) => spec.name === 'all') ?? [''];
  exitSimContainer(b.host, all, 1);
  await b.pass(20_000);
  const again = [...b.host.containers.values()].find(({ spec }) => spec.name === 'all' && spec.attempt === 1);
  t.deepEqual(again?.spec.cdiDevices, ['example.com/gpu=a', 'example.com/gpu=b'], 'after a restart of the node, too');
  t.false(calls.includes('NodeUnprepareResources two'));
  await b.remove(1, 'train');
  await b.pass(10_000);
  t.true(await b.gone('train'));
  t.is(calls.at(-1), 'NodeUnprepareResources two');
});

test('when two Pods that share a ResourceClaim end together, its devices are unprepared exactly once', async (t) => {
  const calls: string[] = [];
  const results = [{ request: 'r', driver, pool: 'n1', device: 'g' }];
  const reservedFor = ['a', 'b'].map((uid) => ({ resource: 'pods', name: uid, uid }));
  const claim = {
    metadata: { name: 'shared', uid: 'c', ...place },
    status: { allocation: { devices: { results } }, reservedFor },
  };
  const plugins: Plugins = {
    ...memoryPlugins([])(undefined as never),
    call(_plugin, method) {
      calls.push(method.slice(method.indexOf('/') + 1));
      return Promise.resolve({ claims: { c: { devices: [], error: '' } } });
    },
  };
  const client = { get: () => Promise.resolve(claim) } as unknown as Client;
  const devices = createDraDeviceDrivers({ plugins, client, log: memoryLog(), nodeName: 'n1' });
  await devices.register({ type: 'DRAPlugin', name: driver, endpoint: '/gpu', versions: ['v1.DRAPlugin'] });
  const spec = { containers: [], resourceClaims: [{ name: 'g', resourceClaimName: 'shared' }] };
  for (const uid of ['a', 'b']) await devices.prepare({ metadata: { name: uid, uid, ...place }, spec });
  await Promise.all(['a', 'b'].map((uid) => devices.unprepare(uid)));
  t.deepEqual(calls, ['NodePrepareResources', 'NodePrepareResources', 'NodeUnprepareResources']);
});
