/** Runs the Runtime contract tests on containerd, over the CRI. */
import { hash } from 'node:crypto';
import { once } from 'node:events';
import { existsSync, mkdtempSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { type AddressInfo, createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import test, { type ExecutionContext } from 'ava';
import { connectCri } from '#src/drivers/cri/client.ts';
import { createCriRuntime } from '#src/drivers/cri/cri.ts';
import { prepareCriEngine } from '#src/drivers/cri/prepare.ts';
import { createCriLogRotation } from '#src/drivers/cri/log-rotation.ts';
import { containerdSnapshotterDirectory } from '#src/drivers/docker/image-directory.ts';
import { ensureSelfTestImage } from '#src/drivers/engines/self-test-image.ts';
import { buildTarArchive, type TarEntry, streamTarArchive } from '#src/drivers/engines/tar.ts';
import { hasContainerd, startContainerd } from '#test/support/containerd.ts';
import { memoryLog } from '#test/support/memory-log.ts';
import { needs } from '#test/support/needs.ts';
import { podFenceContract } from './contracts/pod-fence.ts';
import {
  containerSpec,
  ended,
  logOptions,
  NODE,
  run,
  runtimeContract,
  sandboxSpec,
  shell,
  textOf,
  until,
  type RuntimeHarness,
} from './contracts/runtime.ts';
import { nestedVolumesContract } from './contracts/nested-volumes.ts';
import { podLimitsContract } from './contracts/pod-limits.ts';
import { confinementContract } from './contracts/runtime-confinement.ts';

const isThere = hasContainerd();
const onContainerd = needs('root, containerd and a static busybox', isThere, { serial: true });
const containerd = isThere ? await startContainerd() : undefined;
const engine = connectCri(containerd?.socketPath ?? '/no/such/containerd.sock');
const facts = containerd ? await prepareCriEngine(engine, memoryLog()) : { version: '', network: 'netns' as const };
test.after.always(async () => {
  engine.close();
  await containerd?.stop();
});

function open(
  t: ExecutionContext,
  directory = mkdtempSync(join(tmpdir(), 'kontiki-containerd-')),
): RuntimeHarness & { directory: string } {
  const make = (): RuntimeHarness['runtime'] =>
    createCriRuntime({ engine, node: NODE, directory, log: memoryLog(), facts });
  const runtime = make();
  t.teardown(async () => {
    for (const { id } of await runtime.listSandboxes()) await runtime.removeSandbox(id);
    rmSync(directory, { recursive: true, force: true });
  });
  return { runtime, again: make, directory };
}

runtimeContract(onContainerd, 'containerd', open);
confinementContract(onContainerd, 'containerd', open);
podFenceContract(onContainerd, 'containerd', open);
podLimitsContract(onContainerd, 'containerd', open);
nestedVolumesContract(onContainerd, 'containerd', open);

onContainerd('containerd: an oversized container log is rotated without losing lines', async (t) => {
  const { runtime } = open(t);
  const { id } = await run(runtime, shell('for i in 1 2 3 4 5; do echo line $i; done; sleep 1; echo last; sleep 300'));
  const { status } = await engine.call<{ status: { logPath: string } }>('ContainerStatus', { containerId: id });
  await until('the first lines', () => Promise.resolve(statSync(status.logPath).size > 20));
  await createCriLogRotation(engine, 20, 0)(id, status.logPath);
  await until('the last line', () => Promise.resolve(readFileSync(status.logPath, 'utf8').includes('last')));
  t.regex(readFileSync(`${status.logPath}.1`, 'utf8'), /line 5/);
  t.is((await textOf(await runtime.logs(id, logOptions()))).stdout, 'last\n');
});

onContainerd("containerd: a running container's limits can be resized, but not below the memory it uses", async (t) => {
  const { runtime } = open(t);
  const holding = shell('dd if=/dev/zero bs=30M count=1 | (head -c 1; sleep 300)');
  const { id } = await run(runtime, { ...holding, resources: { memoryBytes: 64 << 20 } });
  const used = await until('30 MB in use', async () => {
    const [found] = await runtime.usage([id]);
    return (found?.memoryBytes ?? 0) > 30e6 && found;
  });
  t.true((used?.processes ?? 0) > 1);
  const less = runtime.resizeContainer(id, { memoryBytes: 16 << 20 });
  await t.throwsAsync(less, { code: 'RUNTIME_REFUSED', message: /while the container uses/ });
  await runtime.resizeContainer(id, { memoryBytes: 96 << 20 });
  t.is((await runtime.inspectContainer(id)).state, 'running');
});

onContainerd('containerd: a reader slower than the command gets all of its output', async (t) => {
  const { runtime } = open(t);
  const { id } = await run(runtime, shell('sleep 300'));
  const command = ['node', '-e', 'process.stdout.write("x".repeat(900_000))'];
  const session = await runtime.exec(id, { command, tty: false, stdin: false });
  let bytes = 0;
  await session.output.pump(async (chunk) => {
    bytes += chunk.length;
    await new Promise((resolve) => setTimeout(resolve, 20));
  });
  t.deepEqual([bytes, await session.exited], [900_000, { exitCode: 0 }]);
});

onContainerd(
  'containerd: an exec that cannot start closes its output, and fails with an error that names the program',
  async (t) => {
    const { runtime } = open(t);
    const { id } = await run(runtime, shell('sleep 300'));
    // Repeats the test, because a race decides whether the engine closes the output cleanly or aborts it.
    for (let round = 0; round < 3; round += 1) {
      const session = await runtime.exec(id, { command: ['absent'], tty: false, stdin: false });
      await t.notThrowsAsync(session.output.pump(() => undefined));
      await t.throwsAsync(session.exited, { code: 'RUNTIME_START_FAILED', message: /"absent".*not found/ });
    }
  },
);

onContainerd('containerd: the CNI plug-in is installed again after it was removed', async (t) => {
  const { runtime } = open(t);
  const plugin = join(dirname(engine.socketPath), 'cni/bin/kontiki');
  rmSync(plugin);
  t.is((await runtime.runSandbox(sandboxSpec())).state, 'ready');
  t.true(existsSync(plugin));
});

onContainerd(
  'containerd: a privileged container can be created (not started, which some machines do not allow)',
  async (t) => {
    const { runtime } = open(t);
    await runtime.ensureImage('kontiki/demo', 'IfNotPresent');
    const { id } = await runtime.runSandbox(sandboxSpec());
    await t.notThrowsAsync(runtime.createContainer(id, containerSpec({ privileged: true })));
  },
);

/** Builds an image archive with one file and a custom stop signal. */
async function tinyImage(name: string): Promise<AsyncIterable<Uint8Array>> {
  const file = (path: string, content: Buffer): TarEntry => ({ path, type: 'file', content, mode: 0o644 });
  const layer = await buildTarArchive([file('hello', Buffer.from('world'))]);
  const config = {
    architecture: process.arch === 'arm64' ? 'arm64' : 'amd64',
    os: 'linux',
    config: { StopSignal: 'SIGQUIT', Entrypoint: ['/hello'] },
    rootfs: { type: 'layers', diff_ids: [`sha256:${hash('sha256', layer)}`] },
  };
  const manifest = [{ Config: 'config.json', RepoTags: [name], Layers: ['layer.tar'] }];
  return streamTarArchive([
    file('config.json', Buffer.from(JSON.stringify(config))),
    file('manifest.json', Buffer.from(JSON.stringify(manifest))),
    file('layer.tar', layer),
  ]);
}

onContainerd(
  'containerd: an image can be mounted as a volume, supplies its stop signal, and is removed only when unused',
  async (t) => {
    const image = 'docker.io/kontiki-test/tiny:1';
    const { runtime, directory } = open(t);
    const place = await runtime.imageDirectory?.();
    t.is(place, join(dirname(engine.socketPath), 'root/io.containerd.snapshotter.v1.overlayfs'));
    t.is(
      await containerdSnapshotterDirectory(engine.socketPath, 'overlayfs'),
      place,
      'as a Docker engine that uses it has to ask',
    );
    t.deepEqual(await runtime.loadImages(await tinyImage(image)), [image]);
    const spec = sandboxSpec();
    const volume = { podUid: spec.podUid, name: 'data', image: 'kontiki-test/tiny:1' };
    const { hostPath } = await runtime.volumes.mountImage(volume);
    t.is(readFileSync(join(hostPath, 'hello'), 'utf8'), 'world');
    t.deepEqual(await runtime.volumes.mountImage(volume), { hostPath });
    writeFileSync(join(directory, 'runtime/pulled-images.json'), JSON.stringify({ [image]: 0 }));
    t.is(await open(t, directory).runtime.removeUnusedImage(), undefined, 'a volume has it');
    await runtime.volumes.remove(volume.podUid);
    t.false(existsSync(hostPath));
    t.deepEqual(await runtime.volumes.mountImage(volume), { hostPath }, 'and again');
    await runtime.volumes.remove(volume.podUid);

    const sandbox = await runtime.runSandbox(spec);
    const { id } = await runtime.createContainer(sandbox.id, containerSpec({ image }));
    t.is((await runtime.inspectContainer(id)).stopSignal, 'SIGQUIT');

    writeFileSync(join(directory, 'runtime/pulled-images.json'), JSON.stringify({ [image]: 0 }));
    const later = open(t, directory).runtime;
    t.is(await later.removeUnusedImage(), undefined, 'a container has it');
    await later.removeContainer(id);
    t.is(await later.removeUnusedImage(), image);
    t.false((await later.listImages()).some(({ names }) => names.includes(image)));
  },
);

test('containerd: the error for a missing containerd names the socket and the remedy', async (t) => {
  const nobody = connectCri('/no/such/containerd.sock');
  const fault = await t.throwsAsync(prepareCriEngine(nobody, memoryLog()), { code: 'RUNTIME_UNAVAILABLE' });
  t.regex(fault?.message ?? '', /no containerd answers at \/no\/such\/containerd.sock .* CONTAINER_RUNTIME_ENDPOINT/);
  nobody.close();
});

onContainerd(
  'containerd: the self-test image loads, and its program distinguishes an open port from a closed one',
  async (t) => {
    const { runtime } = open(t);
    const server = createServer((socket) => socket.destroy()).listen(0, '127.0.0.1');
    await once(server, 'listening');
    const port = String((server.address() as AddressInfo).port);
    const { image, command } = await ensureSelfTestImage(runtime);
    const connect = async (): Promise<[number | undefined, string]> => {
      const { id } = await run(runtime, { image, command: [...command, '127.0.0.1', port] });
      const { exitCode } = await ended(runtime, id);
      return [exitCode, (await textOf(await runtime.logs(id, logOptions()))).stdout];
    };
    t.deepEqual(await connect().finally(() => server.close()), [0, '']);
    t.deepEqual(await connect(), [1, 'Connection refused\n']);
  },
);
