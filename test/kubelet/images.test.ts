/**
 * Tests of sharing images between nodes. The image exchange, the puller and the archives are real; the engines are maps
 * and the links are in memory.
 */
import { hash } from 'node:crypto';
import { text } from 'node:stream/consumers';
import { gzipSync, zstdCompressSync } from 'node:zlib';
import test from 'ava';
import { extract } from 'tar-stream';
import { ApiError } from '#src/api/api-error.ts';
import type { KubeObject } from '#src/api/object.ts';
import { KontikiError } from '#src/base/errors.ts';
import { fullImageName } from '#src/base/image-reference.ts';
import type { ByteStream, Peers } from '#src/base/ports/peers.ts';
import type { EnsuredImage, RegistryCredentials, Runtime } from '#src/base/ports/runtime.ts';
import type { Client } from '#src/client/client.ts';
import { createInstalledImageRecords } from '#src/drivers/engines/image-receipts.ts';
import { createPulledImages } from '#src/drivers/engines/pulled-images.ts';
import { buildTarArchive } from '#src/drivers/engines/tar.ts';
import { createImageAccessControl } from '#src/drivers/image-access.ts';
import { createImagePuller } from '#src/drivers/image-puller.ts';
import { createClusterImageDistributor, isRegistryUnavailable } from '#src/kubelet/images.ts';
import { type LoadedImage, withLoadedImages } from '#src/client/loaded-images.ts';
import type { KubeletDependencies } from '#src/kubelet/parts.ts';
import { ensurePodImage, type PodImageRequest } from '#src/kubelet/pull.ts';
import { createSimWorld } from '#src/sim/clock.ts';
import { chunked, fileEntry, tinyImage, type TinyImage } from '#test/support/image-archives.ts';
import { memoryLog } from '#test/support/memory-log.ts';

const v1 = await tinyImage('v1');
const v2 = await tinyImage('v2');
const PINNED = `app@sha256:${'1'.repeat(64)}`;

/** Returns the two ends of an in-memory stream. */
function pair(): [ByteStream, ByteStream] {
  const ends = [0, 1].map(() => ({
    chunks: [] as (Uint8Array | undefined)[],
    wake: (): void => undefined,
    failure: '',
  }));
  const side = (own: number): ByteStream => {
    const [into, from] = [ends[1 - own], ends[own]] as [(typeof ends)[0], (typeof ends)[0]];
    const put = (chunk: Uint8Array | undefined): void => {
      into.chunks.push(chunk);
      into.wake();
    };
    return {
      write: (chunk) => Promise.resolve(put(chunk)),
      end: () => put(undefined),
      cancel(reason) {
        into.failure = reason;
        put(undefined);
      },
      async read() {
        while (from.chunks.length === 0) await new Promise<void>((resolve) => (from.wake = resolve));
        if (from.failure !== '') throw new KontikiError('WIRE_CANCELLED', from.failure, 'never');
        return from.chunks.shift();
      },
      onClose: () => undefined,
    };
  };
  return [side(0), side(1)];
}

/**
 * A fake engine that maps names to images. Its registry serves `registry.image`, and is unreachable when that is unset.
 */
function engine(registry: { image?: TinyImage }) {
  const names = new Map<string, string>();
  const ids = new Set<string>();
  const tag = (name: string, id: string): void => void (names.set(fullImageName(name), id), ids.add(id));
  const list: Runtime['listImages'] = async () =>
    [...ids].map((id) => {
      const all = [...names.keys()].filter((name) => names.get(name) === id);
      return {
        id,
        bytes: 1,
        names: all.filter((one) => !one.includes('@')),
        digests: all.filter((one) => one.includes('@')),
      };
    });
  const receipts = createInstalledImageRecords(undefined);
  const { ensure, load } = createImagePuller<EnsuredImage>(
    {
      list,
      async findLocal(image) {
        const imageId = names.get(fullImageName(image));
        return imageId === undefined ? undefined : { imageId, pulled: false, bytes: 1, user: '' };
      },
      async pull(image) {
        if (registry.image === undefined)
          throw new KontikiError('RUNTIME_IMAGE_PULL', 'dial tcp: connection refused', 'later');
        tag(image, registry.image.digest);
      },
      async load(archive) {
        const files = new Map<string, string>();
        const entries = extract();
        entries.end(Buffer.concat(await Array.fromAsync(archive)));
        for await (const entry of entries) files.set(entry.header.name, await text(entry));
        const manifest = JSON.parse(files.get('manifest.json') ?? '') as { Config: string; RepoTags: string[] }[];
        for (const { Config, RepoTags } of manifest)
          for (const name of RepoTags) tag(name, `sha256:${hash('sha256', files.get(Config) ?? '')}`);
        return manifest.flatMap(({ RepoTags }) => RepoTags);
      },
    },
    { access: createImageAccessControl(undefined), pulled: createPulledImages(), receipts, log: memoryLog() },
  );
  const calls: Partial<Runtime> = {
    listImages: list,
    ensureImage: ensure,
    loadImages: load,
    imageReceipts: receipts,
    removeImage: async (name) => void names.delete(name),
    async saveImage(id) {
      const archive = await (id === v1.digest ? v1 : v2).docker();
      return { pump: async (handle) => await handle(archive, 'stdout'), cancel: () => undefined };
    },
  };
  return { runtime: calls as Runtime, tag, idOf: (name: string) => names.get(fullImageName(name)) };
}

/** Creates the nodes a, b and c. Nodes listed in `away` are disconnected from the others. */
function cluster() {
  const registry: { image?: TinyImage } = {};
  const away = new Set<string>();
  const api: { stored?: KubeObject; refusesWrites?: boolean } = {};
  const write = async (_: unknown, object: KubeObject) => {
    if (api.refusesWrites) throw new ApiError(503, 'ServiceUnavailable', 'no quorum');
    return (api.stored = object);
  };
  const get = async () => api.stored ?? Promise.reject(new ApiError(404, 'NotFound', 'not found'));
  const client = { get, create: write, update: write } as unknown as Client;
  const handlers = new Map<string, (from: string, payload: unknown, stream?: ByteStream) => Promise<unknown>>();
  const node = (self: string) => {
    const on = (method: string, handle: never): void => void handlers.set(`${self} ${method}`, handle);
    const peers = {
      self,
      states: () => ['a', 'b', 'c'].map((name) => ({ name, address: '', connected: !away.has(name) })),
      onRequest: on,
      onStream: on,
      request: async (to: string, method: string, payload: unknown) =>
        await handlers.get(`${to} ${method}`)?.(self, payload),
      async openStream(to: string, method: string, header: unknown) {
        const [near, far] = pair();
        await handlers.get(`${to} ${method}`)?.(self, header, far);
        return near;
      },
    } as unknown as Peers;
    const own = engine(registry);
    const parts = { runtime: own.runtime, clock: createSimWorld().clock(), log: memoryLog(), client };
    const images = createClusterImageDistributor({ ...parts, peers });
    /** Returns the id of the image that a container would start with. */
    const start = async (
      image: string,
      { namespace = 'default', ...wish }: Partial<PodImageRequest> & { namespace?: string } = {},
    ) => {
      const kubelet = { ...parts, images, config: {}, references: () => ({}) } as unknown as KubeletDependencies;
      const all = { pod: { metadata: { namespace } }, image, policy: 'IfNotPresent', event: () => undefined, ...wish };
      const { engineImage = image } = await ensurePodImage(kubelet, all as PodImageRequest);
      return own.idOf(engineImage);
    };
    return { ...own, images, start };
  };
  return { a: node('a'), b: node('b'), c: node('c'), registry, away, api };
}

test('while the registry is unreachable, a container with pull policy Always restarts with its own image, never an older one', async (t) => {
  const { a, b, c } = cluster();
  a.tag('app', v2.digest);
  b.tag('app', v1.digest);
  t.is(await a.start('app', { policy: 'Always', replaced: { image: 'app', imageId: v2.digest } }), v2.digest);
  await t.throwsAsync(b.start('app', { policy: 'Always' }), {
    message: /connection refused; the node has an image of this name/,
  });
  await t.throwsAsync(c.start('app', { policy: 'Always' }), { message: /connection refused$/ });
  t.deepEqual([a.idOf('app'), b.idOf('app'), c.idOf('app')], [v2.digest, v1.digest, undefined]);
});

test('a node fetches a tag from other nodes only if the tag refers to the same image on all of them', async (t) => {
  const { a, b, c } = cluster();
  a.tag('app:1', v2.digest);
  b.tag('app:1', v1.digest);
  await t.throwsAsync(c.start('app:1'), { code: 'RUNTIME_IMAGE_PULL' });
  b.tag('app:1', v2.digest);
  t.is(await c.start('app:1'), v2.digest);
});

test('an image that a Pod names by digest is fetched from another node with any policy, and kept', async (t) => {
  const { a, b, registry, away } = cluster();
  registry.image = v1;
  await a.start(PINNED);
  delete registry.image;
  t.is(await b.start(PINNED, { policy: 'Always' }), v1.digest);
  away.add('a');
  t.is(await b.start(PINNED), v1.digest);
});

test('a private image is fetched from another node only with the pull Secret that originally pulled it', async (t) => {
  const { a, b, registry } = cluster();
  const login = (uid: string): RegistryCredentials => ({
    registry: 'r',
    username: uid,
    password: 'secret',
    holder: { kind: 'Secret', namespace: 'default', name: 'pull', uid },
  });
  registry.image = v1;
  await b.runtime.ensureImage('app:1', 'Always', [login('u1')]);
  t.is(await a.images.fetch('app:1', [login('u2')]), undefined);
  t.deepEqual(await a.images.fetch('app:1', [login('u2'), login('u1')]), { node: 'b', name: 'app:1' });
  await t.throwsAsync(a.runtime.ensureImage('app:1', 'Never'), { code: 'RUNTIME_IMAGE_PRIVATE' });
});

test('a loaded image takes over its tag on all nodes, and on a disconnected node before its next container starts', async (t) => {
  const { a, b, c, away } = cluster();
  await a.images.load(chunked(await v1.docker('app:1')));
  away.add('c');
  t.like(await b.images.load(chunked(await v2.docker('app:1'))), {
    images: ['app:1'],
    deliveries: [
      { node: 'a', result: 'given' },
      { node: 'c', result: 'later' },
    ],
  });
  t.deepEqual([a.idOf('app:1'), c.idOf('app:1')], [v2.digest, v1.digest]);
  away.clear();
  t.is(await c.start('app:1'), v2.digest);
  t.is(await c.start('app:1', { policy: 'Always' }), v2.digest, 'also while the registry is away');
});

test('a starting node fetches the loaded images even if no Pod needs them', async (t) => {
  const { a, c, away } = cluster();
  away.add('c');
  await a.images.load(chunked(await v1.docker('app:1')));
  away.clear();
  const { promise, resolve } = Promise.withResolvers<void>();
  const receipts = c.runtime.imageReceipts!;
  receipts.set = () => resolve();
  c.images.installer?.start();
  await promise;
  c.images.installer?.stop();
  t.is(c.idOf('app:1'), v1.digest);
});

test('a container start fails with a pull error if no connected node has its loaded image', async (t) => {
  const { a, c, away } = cluster();
  c.tag('app:1', v1.digest);
  away.add('c');
  await a.images.load(chunked(await v2.docker('app:1')));
  away.add('a').add('b').delete('c');
  await t.throwsAsync(c.start('app:1'), { code: 'RUNTIME_IMAGE_PULL', message: /no connected node has it/ });
});

test('a load reports the architecture of the images in the archive', async (t) => {
  const { architectures } = await cluster().a.images.load(chunked(await v1.docker('app:1')));
  t.deepEqual(architectures, [process.arch === 'arm64' ? 'arm64' : 'amd64']);
});

test('pulling a tag replaces the image that was loaded under that tag, also for later container starts', async (t) => {
  const { a, registry } = cluster();
  await a.images.load(chunked(await v1.docker('app:latest')));
  registry.image = v2;
  await a.start('app', { policy: 'Always' });
  t.is(await a.start('app'), v2.digest);
});

test("an image loaded for a namespace is used only by that namespace's Pods, whatever name the archive gives it", async (t) => {
  const { a, b, registry } = cluster();
  await a.images.load(chunked(await v1.docker('app:1')));
  await a.images.load(chunked(await v2.docker('app:1', 'localhost:5000/nginx:1')), { namespace: 'shop' });
  registry.image = v1;
  for (const image of ['app:1', 'localhost:5000/nginx:1']) {
    t.is(await b.start(image, { namespace: 'shop' }), v2.digest);
    t.is(await b.start(image, { namespace: 'other' }), v1.digest);
  }
  const forged = await v2.docker('other.namespace.kontiki.invalid/docker.io/library/app:1');
  await t.throwsAsync(a.images.load(chunked(forged), { namespace: 'shop' }), { message: /cannot be the name/ });
  await a.images.remove('app:1', 'shop');
  t.is(await b.start('app:1', { namespace: 'shop' }), v1.digest);
  await t.throwsAsync(a.images.remove('app:1', 'shop'), { message: /the namespace shop has no image app:1/ });
});

test('an image load that cannot be recorded fails, and the earlier image keeps its name', async (t) => {
  const { a, away, api } = cluster();
  away.add('b').add('c');
  await a.images.load(chunked(await v1.docker('app:1')));
  api.refusesWrites = true;
  await t.throwsAsync(a.images.load(chunked(await v2.docker('app:1'))), { message: 'no quorum' });
  t.is(await a.start('app:1'), v1.digest);
});

test("`kontiki image push` distributes the image of the node that it runs on, and refuses to choose between other nodes' differing images", async (t) => {
  const { a, b, c } = cluster();
  b.tag('app:1', v2.digest);
  c.tag('app:1', v1.digest);
  await t.throwsAsync(a.images.push('app:1'), { message: /different images named app:1/ });
  await t.throwsAsync(a.images.push('none'), { code: 'KUBELET_NO_IMAGE' });
  await b.images.push('app:1');
  t.deepEqual([a.idOf('app:1'), c.idOf('app:1')], [v2.digest, v2.digest]);
  t.deepEqual(
    (await a.images.remove('app:1')).map(({ result }) => result),
    ['removed', 'removed', 'removed'],
  );
});

const whole = await v1.docker('app:1');
for (const [format, archive, name] of [
  ['gzip', gzipSync(whole)],
  ['zstd', zstdCompressSync(whole)],
  ['OCI with the name of containerd', await v1.oci({ 'io.containerd.image.name': 'docker.io/library/app:1' })],
  ['OCI with the standard name', await v1.oci({ 'org.opencontainers.image.ref.name': 'app:1' })],
  ['OCI with only a tag, and --name', await v1.oci({ 'org.opencontainers.image.ref.name': '1' }), 'app:1'],
] as const)
  test(`an image archive is loaded onto other nodes: ${format}`, async (t) => {
    const { a, b } = cluster();
    await a.images.load(chunked(archive, 3), { name });
    t.is(b.idOf('app:1'), v1.digest);
  });

const manifestOf = (content: string) => buildTarArchive([fileEntry('manifest.json', Buffer.from(content))]);
for (const [flaw, archive, message] of [
  ['empty', Buffer.alloc(0), /it is empty/],
  ['no tar file', Buffer.from('junk'.repeat(200)), /must be a complete tar file/],
  ['cut off', whole.subarray(0, 1000), /must be a complete tar file/],
  ['cut off inside gzip', gzipSync(whole).subarray(0, 200), /must be a complete tar file/],
  ['a manifest of another shape', await manifestOf('[7]'), /manifest is malformed/],
  ['a missing file', await manifestOf('[{"Config":"../../etc/passwd"}]'), /file \.\.\/\.\.\/etc\/passwd is missing/],
  ['no name', await v1.docker(), /has no name in the archive; give it one with --name/],
  ['an invalid name', await v1.docker('App One'), /"App One" cannot be the name/],
] as const)
  test(`an invalid image archive is rejected and changes nothing: ${flaw}`, async (t) => {
    const { a, api } = cluster();
    await t.throwsAsync(a.images.load(chunked(archive)), { message });
    t.deepEqual([await a.runtime.listImages(), api.stored], [[], undefined]);
    await t.notThrowsAsync(a.images.load(chunked(whole)), 'the next load does not wait for it');
  });

test('a namespace may have at most 200 loaded images', (t) => {
  const image = (tag: number): LoadedImage => ({
    name: `a/b:${tag}`,
    namespace: 'shop',
    digest: '',
    imageId: '',
    loadedAt: '',
  });
  const full = Array.from({ length: 200 }, (_, tag) => image(tag));
  t.is(withLoadedImages(full, [image(7)]).length, 200);
  t.throws(() => withLoadedImages(full, [image(200)]), { message: /a namespace may have 200 loaded images/ });
});

test('fullImageName normalizes equivalent image names, and isRegistryUnavailable matches network errors but not denied pulls', (t) => {
  for (const name of ['app', 'app:latest', 'library/app', 'docker.io/app', 'docker.io/library/app:latest'])
    t.is(fullImageName(name), 'docker.io/library/app:latest', name);
  t.is(fullImageName('localhost:5000/app'), 'localhost:5000/app:latest');
  for (const said of ['Get "https://x/v2/": dial tcp: lookup x: no such host', 'the registry of x does not answer'])
    t.true(isRegistryUnavailable(said), said);
  for (const said of ['pull access denied for x', 'manifest unknown', 'unauthorized: authentication required'])
    t.false(isRegistryUnavailable(said), said);
});
