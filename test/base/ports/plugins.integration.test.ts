/** Tests kubelet plug-ins over real sockets: discovery, calls, rejection, loss and rediscovery. */
import test from 'ava';
import { mkdirSync, mkdtempSync, readdirSync, readlinkSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Worker } from 'node:worker_threads';
import { linkKubeletDirectories, unlinkKubeletDirectories } from '#src/drivers/plugins/host-links.ts';
import { parseMountsBelow } from '#src/drivers/plugins/unmount.ts';
import { createPlugins } from '#src/drivers/plugins/plugins.ts';
import type { PluginInfo } from '#src/base/ports/plugins.ts';
import { memoryLog } from '#test/support/memory-log.ts';
import { serveDriver, TestDriver } from '#test/support/csi-driver.ts';

async function until(what: () => boolean): Promise<void> {
  for (const endMs = performance.now() + 30_000; !what();) {
    if (performance.now() > endMs) throw new Error(`never: ${String(what)}`);
    await new Promise((resolve) => setTimeout(resolve, 20));
  }
}

test('a CSI driver registers through its socket, serves calls, is removed when it stops, and can register again', async (t) => {
  // This path is longer than a socket address may be. The driver reaches the folder by another path, as a driver in a
  // Pod does.
  const directory = mkdtempSync(join(tmpdir(), `kontiki-${'long-'.repeat(20)}`));
  const short = `${mkdtempSync(join(tmpdir(), 'k-'))}/f`;
  symlinkSync(directory, short);
  const driver = new TestDriver('disk.example.com');
  const plugins = createPlugins({ directory, log: memoryLog() });
  const there: PluginInfo[] = [];
  let refusal: string | undefined = 'not today';
  const stop = plugins.watch({
    async register(plugin) {
      if (refusal !== undefined) throw new Error(refusal);
      there.push(plugin);
      await Promise.resolve();
    },
    gone: () => there.splice(0),
  });
  const first = await serveDriver(driver, short);
  t.teardown(() => {
    stop();
    for (const path of [directory, join(short, '..')]) rmSync(path, { recursive: true, force: true });
  });
  await until(() => first.refusals.length === 1);
  t.deepEqual(first.refusals, ['not today']);
  refusal = undefined;
  first.stop();
  // The restarted driver has a new socket, so it registers without waiting for the next retry.
  const second = await serveDriver(driver, short);
  await until(() => there.length === 1);
  const [plugin] = there;
  t.like(plugin, { type: 'CSIPlugin', name: driver.name, versions: ['1.0.0'] });
  const request = { name: 'a', capacityRange: { requiredBytes: 2 ** 40 } };
  const made = await plugins.call(plugin!, 'csi.v1.Controller/CreateVolume', request, 20_000);
  t.like(made, { volume: { volumeId: 'vol-a', capacityBytes: 2 ** 40, volumeContext: { made: 'here' } } });
  await t.throwsAsync(plugins.call(plugin!, 'csi.v1.Node/NodePublishVolume', { volumeId: 'x' }, 20_000), {
    message: 'rpc error: code = NOT_FOUND desc = there is no volume x',
  });
  driver.hangs = (method) => method === 'NodeStageVolume';
  await t.throwsAsync(plugins.call(plugin!, 'csi.v1.Node/NodeStageVolume', {}, 100), { code: 'PLUGIN_UNAVAILABLE' });
  second.stop();
  await until(() => there.length === 0);
});

test('the plug-in folder keeps its saved records across restarts, and never removes a directory that is not empty', async (t) => {
  const directory = mkdtempSync(join(tmpdir(), 'k-'));
  t.teardown(() => rmSync(directory, { recursive: true, force: true }));
  const { folder } = createPlugins({ directory, log: memoryLog() });
  await folder.save('uid.data/../x', { a: 1 });
  t.deepEqual(await createPlugins({ directory, log: memoryLog() }).folder.notes(), [{ a: 1 }]);
  writeFileSync(folder.hostPath('notes/torn.json'), '');
  t.deepEqual(await folder.notes(), [{ a: 1 }]);
  await folder.forget('uid.data/../x');
  t.deepEqual(await folder.notes(), []);
  await folder.make('pods/u/mount');
  const precious = folder.hostPath('pods/u/mount/precious');
  writeFileSync(precious, '');
  await folder.removeEmpty('pods/u/mount');
  await folder.removeEmpty('pods/none');
  writeFileSync(precious, 'still there', { flag: 'r+' });
  const plugin = { type: 'CSIPlugin', name: 'd', versions: [], endpoint: '/var/lib/kubelet/plugins/d/csi.sock' };
  t.is(folder.pathFor(plugin, 'pods/u'), '/var/lib/kubelet/pods/u');
  t.is(folder.ownPath('/var/lib/kubelet/plugins'), join(directory, 'plugins'));
  for (const path of ['/var/lib/kubelets', '/var/lib/kubelet/seccomp/a.json']) t.is(folder.ownPath(path), path);
});

test("linkKubeletDirectories links the host's kubelet directories to the first node only, and leaves existing directories alone", (t) => {
  const root = mkdtempSync(join(tmpdir(), 'k-'));
  t.teardown(() => rmSync(root, { recursive: true, force: true }));
  const [directory, hostFolder] = [join(root, 'n1/kubelet'), join(root, 'host')] as const;
  mkdirSync(join(hostFolder, 'plugins'), { recursive: true });
  symlinkSync(join(root, 'deleted/kubelet/pods'), join(hostFolder, 'pods'));
  linkKubeletDirectories({ directory, log: memoryLog(), hostFolder });
  linkKubeletDirectories({ directory: join(root, 'n2/kubelet'), log: memoryLog(), hostFolder });
  const linked = ['device-plugins', 'plugins_registry', 'pod-resources', 'pods'];
  for (const name of linked) t.is(readlinkSync(join(hostFolder, name)), join(directory, name));
  unlinkKubeletDirectories(join(root, 'n2/kubelet'), hostFolder);
  t.deepEqual(readdirSync(hostFolder), ['device-plugins', 'plugins', ...linked.slice(1)]);
  unlinkKubeletDirectories(directory, hostFolder);
  t.deepEqual(readdirSync(hostFolder), ['plugins']);
});

test("a node removes its links while another cluster's node makes and removes its own", async (t) => {
  const hostFolder = mkdtempSync(join(tmpdir(), 'k-'));
  const rounds = new Int32Array(new SharedArrayBuffer(4));
  const other = new Worker(
    `const { symlinkSync, unlinkSync } = require('node:fs');
    const { link, rounds } = require('node:worker_threads').workerData;
    for (;;) {
      symlinkSync('/other/kubelet/pods', link);
      unlinkSync(link);
      Atomics.add(rounds, 0, 1);
    }`,
    { eval: true, execArgv: [], workerData: { link: join(hostFolder, 'pods'), rounds } },
  );
  t.teardown(async () => {
    await other.terminate();
    rmSync(hostFolder, { recursive: true });
  });
  await until(() => Atomics.load(rounds, 0) > 0);
  t.notThrows(() => {
    for (let call = 0; call < 20_000; call += 1) unlinkKubeletDirectories('/own/kubelet', hostFolder);
  });
});

test('mountsBelow lists the mounts under a folder, innermost first', (t) => {
  const lines = [
    '/',
    '/data/kubelet',
    '/data/kubelet/pods/a/mount',
    '/data/kubelet/pods/a/mount/in\\040side',
    '/data/kubelets/x',
  ];
  const text = lines.map((path, at) => `${at} 1 8:1 / ${path} rw shared:1 - ext4 /dev/sda1 rw`).join('\n');
  t.deepEqual(parseMountsBelow('/data/kubelet', text), [
    '/data/kubelet/pods/a/mount/in side',
    '/data/kubelet/pods/a/mount',
  ]);
});
