/** Tests of which image is taken from an archive that `docker save` wrote with the containerd image store. */
import { Readable } from 'node:stream';
import test from 'ava';
import { loadSelectedImages } from '#src/drivers/engines/image-archive.ts';
import {
  OTHER_ARCHITECTURE as OTHER,
  OWN_ARCHITECTURE as OWN,
  savedOnOtherPlatform,
} from '#test/support/saved-image.ts';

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
  t.deepEqual(await imagesIn(await savedOnOtherPlatform('app:1')), [`app:1 ${OWN}`]);
});

test('a platform whose layers the archive omits is not chosen', async (t) => {
  t.deepEqual(await imagesIn(await savedOnOtherPlatform('app:1', 'omitted')), [`app:1 ${OTHER}`]);
});

test('an empty archive is reported as empty', async (t) => {
  await t.throwsAsync(imagesIn(Buffer.alloc(0)), { code: 'RUNTIME_IMAGE_LOAD', message: /it is empty/ });
});
