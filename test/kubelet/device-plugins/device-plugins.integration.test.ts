/** Tests of device plugins, over real sockets. */
import test, { type ExecutionContext } from 'ava';
import { existsSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { Container } from '#src/api/objects/container.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import { createClock } from '#src/drivers/clock.ts';
import { createPlugins } from '#src/drivers/plugins/plugins.ts';
import { createDevicePlugins, type DevicePlugins } from '#src/kubelet/device-plugins/device-plugins.ts';
import { askAt, TestDevicePlugin } from '#test/support/device-plugin.ts';
import { memoryLog } from '#test/support/memory-log.ts';

const GPU = 'vendor.example/gpu';

async function until(what: () => boolean): Promise<void> {
  for (const endMs = performance.now() + 30_000; !what();) {
    if (performance.now() > endMs) throw new Error(`never: ${String(what)}`);
    await new Promise((resolve) => setTimeout(resolve, 10));
  }
}

const container = (name: string, count = 1): Container => ({
  name,
  resources: { limits: { [GPU]: String(count), cpu: '1' } },
});
const podOf = (uid: string, containers: Container[], initContainers: Container[] = []): Pod => ({
  metadata: { name: uid, namespace: 'default', uid },
  spec: { containers, initContainers },
});

async function lab(t: ExecutionContext) {
  const directory = mkdtempSync(join(tmpdir(), 'k-'));
  const folder = join(directory, 'device-plugins');
  const pods: Pod[] = [];
  const nodes: DevicePlugins[] = [];
  /** Starts a new incarnation of the node's device plugin manager, stopping the previous one. */
  const boot = async (): Promise<DevicePlugins> => {
    nodes.at(-1)?.stop();
    await until(() => !existsSync(join(folder, 'kubelet.sock')));
    const plugins = createPlugins({ directory, log: memoryLog() });
    const node = createDevicePlugins({
      plugins,
      clock: createClock(),
      log: memoryLog(),
      pods: () => pods,
      changed: () => undefined,
    });
    nodes.push(node);
    node.start();
    await until(
      () => existsSync(join(folder, 'kubelet.sock')) && existsSync(join(directory, 'pod-resources/kubelet.sock')),
    );
    return node;
  };
  const plugin = new TestDevicePlugin(GPU, ['a', 'b', 'c']);
  t.teardown(() => {
    plugin.stop();
    nodes.at(-1)?.stop();
    rmSync(directory, { recursive: true, force: true });
  });
  const counts = (node: DevicePlugins): string => {
    const { capacity, allocatable } = node.resources();
    return `${allocatable[GPU]} of ${capacity[GPU]}`;
  };
  return { directory, folder, pods, boot, plugin, counts };
}

test('a device plugin registers, and containers get the variables, mounts and devices that it returns from Allocate', async (t) => {
  const { folder, directory, boot, plugin, counts, pods } = await lab(t);
  const node = await boot();
  plugin.needs = (ids) => ({
    envs: { DEVICES: ids.join() },
    mounts: [{ containerPath: '/usr/lib/gpu', hostPath: '/opt/gpu', readOnly: true }],
    devices: ids.map((id) => ({ containerPath: `/dev/${id}`, hostPath: `/dev/${id}`, permissions: 'rw' })),
    annotations: { 'vendor.example/mode': 'fast' },
    cdiDevices: ids.map((id) => ({ name: `vendor.example/gpu=${id}` })),
  });
  plugin.preferred = ['c'];
  await plugin.start(folder);
  await until(() => counts(node) === '3 of 3');
  const train = podOf('train', [container('main', 2), { name: 'side' }]);
  pods.push(train);
  const granted = await node.grant(train, container('main', 2));
  t.deepEqual(granted, {
    env: [{ name: 'DEVICES', value: 'c,a' }],
    mounts: [{ volume: 'device-0', containerPath: '/usr/lib/gpu', hostPath: '/opt/gpu', readOnly: true }],
    devices: ['c', 'a'].map((id) => ({ containerPath: `/dev/${id}`, hostPath: `/dev/${id}`, permissions: 'rw' })),
    annotations: { 'vendor.example/mode': 'fast' },
    cdiDevices: ['vendor.example/gpu=c', 'vendor.example/gpu=a'],
  });
  t.is(await node.grant(train, { name: 'side', resources: { limits: { cpu: '1' } } }), undefined);
  t.deepEqual(await node.grant(train, container('main', 2)), granted, 'after a restart of the container');
  t.deepEqual(plugin.calls, ['GetPreferredAllocation', 'Allocate', 'PreStartContainer', 'PreStartContainer']);
  const asked = async (method: string, request = {}) =>
    await askAt(join(directory, 'pod-resources/kubelet.sock'), method, request);
  const topology = { nodes: [{ id: 1 }] };
  const own = {
    name: 'train',
    namespace: 'default',
    containers: [
      { name: 'main', devices: [{ resourceName: GPU, deviceIds: ['c', 'a'], topology }] },
      { name: 'side', devices: [] },
    ],
  };
  for (const version of ['v1', 'v1alpha1'])
    t.deepEqual(await asked(`${version}.PodResourcesLister/List`), { podResources: [own] });
  const name = { podName: 'train', podNamespace: 'default' };
  t.deepEqual(await asked('v1.PodResourcesLister/Get', name), { podResources: own });
  const { devices } = (await asked('v1.PodResourcesLister/GetAllocatableResources')) as { devices: object[] };
  t.is(devices.length, 3);
});

test('a device is granted to one Pod at a time, never while it is unhealthy, and is freed when its Pod ends', async (t) => {
  const { folder, boot, plugin, counts } = await lab(t);
  const node = await boot();
  await plugin.start(folder);
  await until(() => counts(node) === '3 of 3');
  const given = await Promise.all(
    ['p', 'q'].map(async (uid) => (await node.grant(podOf(uid, []), container('c')))?.env[0]?.value),
  );
  t.deepEqual(new Set(given), new Set(['a', 'b']));
  plugin.devices.set('c', false);
  plugin.tell();
  await until(() => counts(node) === '2 of 3');
  await t.throwsAsync(node.grant(podOf('r', []), container('c')), {
    code: 'KUBELET_DEVICES',
    message: `requested number of devices unavailable for ${GPU}. Requested: 1, Available: 0`,
  });
  await node.release('p');
  t.is((await node.grant(podOf('r', []), container('c')))?.env[0]?.value, given[0]);
});

test('the devices of an init container are reused by the next container of its Pod', async (t) => {
  const { folder, boot, plugin, counts } = await lab(t);
  const node = await boot();
  await plugin.start(folder);
  await until(() => counts(node) === '3 of 3');
  const sidecar: Container = { ...container('sidecar'), restartPolicy: 'Always' };
  const pod = podOf('p', [container('main', 2)], [container('init', 2), sidecar]);
  const ids: unknown[] = [];
  for (const one of [container('init', 2), sidecar, container('main', 2)])
    ids.push((await node.grant(pod, one))?.env[0]?.value);
  t.deepEqual(ids, ['a,b', 'a', 'b,c']);
});

test('a device plugin registers again after it or the node restarts, and containers keep their devices', async (t) => {
  const { folder, boot, plugin, counts } = await lab(t);
  let node = await boot();
  await plugin.start(folder);
  await until(() => counts(node) === '3 of 3');
  const pod = podOf('p', [container('c')]);
  const granted = await node.grant(pod, container('c'));
  plugin.stop();
  await until(() => counts(node) === '0 of 3');
  await t.throwsAsync(node.grant(podOf('q', []), container('c')), { message: /plug-in of .* is not registered/ });
  await plugin.start(folder);
  await until(() => counts(node) === '3 of 3');
  node = await boot();
  await until(() => counts(node) === '0 of 0');
  t.false(existsSync(join(folder, 'vendor.example-gpu.sock')), 'by that a plug-in learns that it has to register');
  t.deepEqual(await node.grant(pod, container('c')), granted);
  plugin.stop();
  await plugin.start(folder);
  await until(() => counts(node) === '3 of 3');
  t.not((await node.grant(podOf('q', []), container('c')))?.env[0]?.value, granted?.env[0]?.value);
});

const refusals: [string, object, RegExp][] = [
  ['version', { version: 'v1alpha' }, /version: v1beta1 is spoken here, not "v1alpha"/],
  ['resource', { resourceName: 'gpu' }, /resource_name: "gpu" is no name of the form vendor\.example\/device/],
  ['a resource name under kubernetes.io', { resourceName: 'kubernetes.io/gpu' }, /resource_name/],
  ['endpoint', { endpoint: '../../x.sock' }, /endpoint: "..\/..\/x.sock" is no name of a socket/],
];
for (const [what, more, message] of refusals)
  test(`a device plugin's registration is rejected with a reason: ${what}`, async (t) => {
    const { folder, boot, plugin } = await lab(t);
    const node = await boot();
    await t.throwsAsync(plugin.start(folder, more), { message });
    t.deepEqual(node.resources().capacity, {});
  });
