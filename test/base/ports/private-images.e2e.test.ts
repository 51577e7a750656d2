/**
 * Tests images from a registry that requires a login, on each engine: which Pods may pull them, and which may use an
 * image that is already present.
 */
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test, { type ExecutionContext } from 'ava';
import { connectCri } from '#src/drivers/cri/client.ts';
import { createCriRuntime } from '#src/drivers/cri/cri.ts';
import { createDockerRuntime } from '#src/drivers/docker/docker.ts';
import type { DockerEngine } from '#src/drivers/docker/engine.ts';
import { createDockerImages } from '#src/drivers/docker/images.ts';
import type { RegistryCredentials, Runtime } from '#src/base/ports/runtime.ts';
import { hasContainerd, startContainerd } from '#test/support/containerd.ts';
import { hasDockerd, startDockerd } from '#test/support/dockerd.ts';
import { chunked, tinyImage } from '#test/support/image-archives.ts';
import { memoryLog } from '#test/support/memory-log.ts';
import { needs } from '#test/support/needs.ts';
import { BASIC, BEARER, canStartRegistry, startRegistry } from '#test/support/registry.ts';

const isThere = canStartRegistry() && hasContainerd();
const registry = isThere ? await startRegistry() : undefined;
const containerd = registry && (await startContainerd(registry.beside));
const cri = connectCri(containerd?.socketPath ?? '/no/such/containerd.sock');
const docker =
  registry && containerd && hasDockerd() ? await startDockerd(registry.beside, containerd.socketPath) : undefined;
test.after.always(async () => {
  cri.close();
  await docker?.stop();
  await containerd?.stop();
  await registry?.stop();
});

type Make = (directory: string) => Runtime;
const ENGINES: [string, boolean, Make][] = [
  [
    'containerd',
    containerd !== undefined,
    (directory) =>
      createCriRuntime({
        engine: cri,
        node: 'n1',
        directory,
        log: memoryLog(),
        facts: { version: '', network: 'netns' },
      }),
  ],
  [
    'docker',
    docker !== undefined,
    (directory) =>
      createDockerRuntime({
        ...(docker && { docker: docker.engine }),
        node: 'n1',
        directory,
        network: 'netns',
        log: memoryLog(),
      }),
  ],
];

/** Builds credentials as they would come from an image pull Secret in this namespace. */
const login = (namespace: string, username = 'ann', password = 'secret'): RegistryCredentials => ({
  registry: '127.0.0.*',
  username,
  password,
  holder: { kind: 'Secret', namespace, name: 'pull', uid: `uid-${namespace}` },
});

function clusterOf(t: ExecutionContext): (node: string) => string {
  const directory = mkdtempSync(join(tmpdir(), 'kt-private-'));
  t.teardown(() => rmSync(directory, { recursive: true, force: true }));
  writeFileSync(join(directory, 'cluster.json'), '{}');
  return (node) => {
    mkdirSync(join(directory, node), { recursive: true });
    return join(directory, node);
  };
}

async function archiveOf(runtime: Runtime, image: string): Promise<AsyncIterable<Uint8Array>> {
  const chunks: Uint8Array[] = [];
  await (await runtime.saveImage(image)).pump((chunk) => void chunks.push(Uint8Array.from(chunk)));
  return (async function* () {
    yield* await Promise.resolve(chunks);
  })();
}

for (const [name, isHere, make] of ENGINES) {
  const onEngine = needs(`root, unshare, ${name} and a static busybox`, isHere, { serial: true });

  onEngine(
    `${name}: a private image is pulled with the registry's credentials, using Basic or Bearer authentication`,
    async (t) => {
      const runtime = make(clusterOf(t)('n1'));
      for (const host of [BASIC, BEARER]) {
        const image = `${host}/private/first-${name}:1`;
        await t.throwsAsync(runtime.ensureImage(image, 'IfNotPresent'), { code: 'RUNTIME_IMAGE_PULL' });
        const wrong = runtime.ensureImage(image, 'IfNotPresent', [login('a', 'ann', 'wrong')]);
        await t.throwsAsync(wrong, { code: 'RUNTIME_IMAGE_PULL' });
        const logins = [login('a', 'ann', 'wrong'), login('b', 'bob')];
        t.true((await runtime.ensureImage(image, 'IfNotPresent', logins)).pulled, 'each login has its turn');
      }
    },
  );

  onEngine(`${name}: pulling a missing tag reports it as missing if one of the registry logins is valid`, async (t) => {
    const logins = [login('a', 'ann', 'wrong'), login('b', 'bob'), login('c', 'eve')];
    await t.throwsAsync(make(clusterOf(t)('n1')).ensureImage(`${BASIC}/private/app:absent`, 'Always', logins), {
      code: 'RUNTIME_IMAGE_PULL',
      message: /manifest unknown|not found/,
    });
  });

  onEngine(
    `${name}: a private image pulled for one Pod is not available to Pods without valid credentials`,
    async (t) => {
      const directory = clusterOf(t);
      const image = `${BASIC}/private/second-${name}:1`;
      const first = make(directory('n1'));
      t.true((await first.ensureImage(image, 'IfNotPresent', [login('a')])).pulled);
      await registry?.asked();
      // The image can be used without a new pull after a restart of the node, and on another node that shares the
      // engine.
      for (const runtime of [make(directory('n1')), make(directory('n2'))]) {
        t.false((await runtime.ensureImage(image, 'IfNotPresent', [login('a')])).pulled);
        t.false((await runtime.ensureImage(image, 'Never', [login('a', 'ann', 'changed')])).pulled, 'the same Secret');
        t.false((await runtime.ensureImage(image, 'Never', [login('b')])).pulled, 'the same login in another Secret');
        t.deepEqual(await registry?.asked(), [], 'nobody was asked');
        await t.throwsAsync(runtime.ensureImage(image, 'Never'), { code: 'RUNTIME_IMAGE_PRIVATE' });
        await t.throwsAsync(runtime.ensureImage(image, 'IfNotPresent'), { code: 'RUNTIME_IMAGE_PULL' });
        const wrong = runtime.ensureImage(image, 'IfNotPresent', [login('c', 'eve')]);
        await t.throwsAsync(wrong, { code: 'RUNTIME_IMAGE_PULL' });
        await registry?.asked();
      }
      t.true((await first.ensureImage(image, 'IfNotPresent', [login('d', 'bob')])).pulled, 'the registry was asked');
      t.true((await registry?.asked())?.includes(`bob private/second-${name}`));
      t.false((await first.ensureImage(image, 'Never', [login('d', 'bob')])).pulled, 'and is not asked again');
    },
  );

  onEngine(`${name}: public images and images that were already on the engine are available to all Pods`, async (t) => {
    const directory = clusterOf(t);
    const image = `${BEARER}/public/app-${name}:1`;
    t.true((await make(directory('n1')).ensureImage(image, 'IfNotPresent')).pulled);
    t.false((await make(directory('n1')).ensureImage(image, 'Never')).pulled);
    // This runtime is in a new cluster directory, with no record of who pulled the image.
    const brought = make(clusterOf(t)('n1'));
    t.false((await brought.ensureImage(image, 'Never')).pulled);
    t.true((await brought.ensureImage(image, 'Always', [login('a')])).pulled);
    t.false((await brought.ensureImage(image, 'Never')).pulled, 'as it was');
  });

  onEngine(
    `${name}: an image loaded from a file is available to all Pods, and one copied from a node only with its credentials`,
    async (t) => {
      const image = `${BASIC}/private/third-${name}:1`;
      const runtime = make(clusterOf(t)('n1'));
      await runtime.ensureImage(image, 'IfNotPresent', [login('a')]);
      const unnamed = (namespace: string): RegistryCredentials => ({ ...login(namespace), username: '', password: '' });
      await runtime.loadImages(await archiveOf(runtime, image), { image, login: login('b', 'bob') });
      t.false((await runtime.ensureImage(image, 'Never', [unnamed('b')])).pulled, 'whose it is will do');
      await t.throwsAsync(runtime.ensureImage(image, 'Never', [unnamed('c')]), { code: 'RUNTIME_IMAGE_PRIVATE' });
      await t.throwsAsync(runtime.ensureImage(image, 'Never'), { code: 'RUNTIME_IMAGE_PRIVATE' });
      await runtime.loadImages(await archiveOf(runtime, image));
      t.false((await runtime.ensureImage(image, 'Never')).pulled);
    },
  );

  onEngine(
    `${name}: Docker and OCI archives load under the chosen names only, and keep their digests when saved`,
    async (t) => {
      const runtime = make(clusterOf(t)('n1'));
      const image = await tinyImage(`formats ${name}`);
      const namesOf = async () => (await runtime.listImages()).find(({ id }) => id === image.digest)?.names.toSorted();
      const loadAs = (archive: AsyncIterable<Uint8Array>, tag: string) =>
        runtime.loadImages(archive, undefined, async (found) => {
          t.deepEqual(
            found.map(({ digest }) => digest),
            [image.digest],
          );
          if (tag === '') throw new Error('refused');
          return [{ digest: image.digest, names: [`a.test/chosen:${tag}`] }];
        });
      await t.throwsAsync(loadAs(chunked(await image.docker('a.test/theirs:1')), ''), { message: 'refused' });
      t.is(await namesOf(), undefined);
      await loadAs(chunked(await image.oci({ 'io.containerd.image.name': 'a.test/theirs:1' })), 'oci');
      await loadAs(chunked(await image.docker('a.test/theirs:1')), 'docker');
      await loadAs(await archiveOf(runtime, image.digest), 'saved');
      t.deepEqual(await namesOf(), ['a.test/chosen:docker', 'a.test/chosen:oci', 'a.test/chosen:saved']);
      await runtime.removeImage?.('a.test/chosen:oci');
      t.is((await runtime.ensureImage('a.test/chosen:docker', 'Never')).imageId, image.digest, 'other names stay');
      for (const tag of ['docker', 'saved']) await runtime.removeImage?.(`a.test/chosen:${tag}`);
      t.is(await namesOf(), undefined);
    },
  );

  onEngine(
    `${name}: an image that has lost its tag is removed as unused, but an image recorded as loaded from a file is kept`,
    async (t) => {
      const directory = clusterOf(t)('n1');
      const tag = 'a.test/replaced:1';
      const older = await tinyImage(`older ${name}`);
      const newer = await tinyImage(`newer ${name}`);
      const first = make(directory);
      for (const image of [older, newer])
        await first.loadImages(chunked(await image.docker(tag)), undefined, async (found) => found);
      first.imageReceipts?.set(tag, { loadedAt: 'once', digest: newer.digest, imageId: newer.digest });
      const file = join(directory, 'runtime/pulled-images.json');
      writeFileSync(file, readFileSync(file, 'utf8').replaceAll(/:\d{13}/g, ':0'));
      const later = make(directory);
      t.deepEqual([await later.removeUnusedImage(), await later.removeUnusedImage()], [older.digest, undefined]);
      later.imageReceipts?.set(tag, undefined);
      t.is(await later.removeUnusedImage(), tag);
    },
  );
}

// These need an engine that lacks an image. Removing it from the machine's engine would fail the files that run beside this one.
const onOwnDocker = needs('root, unshare, docker and a static busybox', docker !== undefined, { serial: true });

onOwnDocker('docker: nodes that start at the same time build the kontiki/demo image only once', async (t) => {
  const log = memoryLog();
  const nodes = Array.from({ length: 3 }, () => createDockerImages(docker?.engine as DockerEngine, log));
  const found = await Promise.all(nodes.map((images) => images.ensure('kontiki/demo', 'IfNotPresent')));
  t.is(new Set(found.map(({ imageId }) => imageId)).size, 1);
  t.is(log.lines.filter(({ message }) => message === 'built the image kontiki/demo').length, 1);
});

onOwnDocker('docker: the sandbox image is re-created after it was pruned', async (t) => {
  const engine = docker?.engine as DockerEngine;
  const images = createDockerImages(engine, memoryLog());
  const { image } = await images.pause();
  await engine.calls.getImage(image).remove();
  await Promise.all([images.pause(), images.pause()]);
  t.true((await images.list()).some(({ names }) => names.includes(image)));
});
