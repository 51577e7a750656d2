/** Tests of which image is taken from an archive that `docker save` wrote with the containerd image store. */
import { hash } from 'node:crypto';
import { Readable } from 'node:stream';
import test from 'ava';
import { loadSelectedImages } from '#src/drivers/engines/image-archive.ts';
import { buildTarArchive, type TarEntry } from '#src/drivers/engines/tar.ts';

const [OWN, OTHER] = process.arch === 'x64' ? ['amd64', 'arm64'] : ['arm64', 'amd64'];

/** manifest.json names the other platform, and the index both. The layers of `omitted` are not in the archive. */
async function savedOnOtherPlatform(omitted?: string): Promise<Buffer> {
  const files: TarEntry[] = [];
  const file = (path: string, value: unknown): void =>
    void files.push({ path, type: 'file', content: Buffer.from(JSON.stringify(value)) });
  const blob = (value: unknown, isStored = true) => {
    const hex = hash('sha256', JSON.stringify(value));
    if (isStored) file(`blobs/sha256/${hex}`, value);
    return { digest: `sha256:${hex}`, path: `blobs/sha256/${hex}` };
  };
  const images = [OTHER, OWN].map((architecture) => {
    const config = blob({ architecture });
    const layer = blob(architecture, architecture !== omitted);
    return { config, layer, descriptor: { ...blob({ config, layers: [layer] }), platform: { architecture } } };
  });
  file('index.json', { manifests: [blob({ manifests: images.map(({ descriptor }) => descriptor) })] });
  file('manifest.json', [{ Config: images[0]!.config.path, RepoTags: ['app:1'], Layers: [images[0]!.layer.path] }]);
  return await buildTarArchive(files);
}

async function imagesIn(archive: Buffer): Promise<string[]> {
  let found: string[] = [];
  await loadSelectedImages(Readable.from([archive]), {
    choose(images) {
      found = images.map(({ names, architecture }) => `${names.join()} ${architecture}`);
      return Promise.resolve(images);
    },
    async load(rewritten) {
      await Array.fromAsync(rewritten);
      if (found.length === 0) throw new Error('no manifest');
    },
  });
  return found;
}

test("of an image for two processors, this machine's is loaded, under the name in Docker's manifest", async (t) => {
  t.deepEqual(await imagesIn(await savedOnOtherPlatform()), [`app:1 ${OWN}`]);
});

test('a platform whose layers the archive omits is not chosen', async (t) => {
  t.deepEqual(await imagesIn(await savedOnOtherPlatform(OWN)), [`app:1 ${OTHER}`]);
});

test('an empty archive is reported as empty', async (t) => {
  await t.throwsAsync(imagesIn(Buffer.alloc(0)), { code: 'RUNTIME_IMAGE_LOAD', message: /it is empty/ });
});
