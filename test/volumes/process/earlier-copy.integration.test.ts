/** Opens a copy that commit 69054a0b has written, with a snapshot that it has taken and one that it has fetched. */
import { execFileSync } from 'node:child_process';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import test from 'ava';
import { createClock } from '#src/drivers/clock.ts';
import { createChecksumPageCache } from '#src/volumes/process/checksums/checksum-file.ts';
import { readVolumeCopyMetadata } from '#src/volumes/process/copies/copy-label.ts';
import { createLinuxVolumeStoragePorts } from '#src/volumes/process/linux.ts';
import { LocalVolumeCopy } from '#src/volumes/process/copies/local-copy.ts';
import { VOLUME_REGION_BYTES as MIB, type VolumeDiskResult } from '#src/volumes/replication/messages.ts';

const FIXTURE = fileURLToPath(new URL('../../fixtures/volume-copies-5.tgz', import.meta.url));
const WRITTEN_BYTES = 8192;

/** Returns an image whose first and third region begin with these letters. */
function imageOf(letters: string): Buffer {
  const image = Buffer.alloc(3 * MIB);
  for (const [index, at] of [0, 2 * MIB].entries()) image.fill(letters[index]!, at, at + WRITTEN_BYTES);
  return image;
}

test('a copy of commit 69054a0b opens whole, and keeps its snapshots through writes and a restart', async (t) => {
  const root = mkdtempSync(join(tmpdir(), 'kt-earlier-'));
  t.teardown(() => rmSync(root, { recursive: true }));
  execFileSync('tar', ['-xzf', FIXTURE, '-C', root]);
  const folder = join(root, 'copies', 'v');
  const storage = await createLinuxVolumeStoragePorts(createClock());
  for (const [session, live] of [
    [2, 'ed'],
    [3, 'ef'],
  ] as const) {
    t.like(await readVolumeCopyMetadata(storage.disk, folder), { cluster: 'c', even: 6, cuts: ['fetched', 'taken'] });
    const copy = await LocalVolumeCopy.open(storage, {
      folder,
      bytes: 3 * MIB,
      incarnation: '',
      checksumPages: createChecksumPageCache(),
      holders: { nodesWith: () => [], readRegion: () => ReadableStream.from([]) },
      changed: () => undefined,
      log: (message) => t.fail(message),
    });
    const read = await new Promise<VolumeDiskResult>((resolve) => copy.files.blocks.read(0, 3 * MIB, resolve));
    t.deepEqual([imageOf(live).equals(read.data!), read.isUnverified], [true, undefined]);
    const writer = { generation: 1, session };
    const write = { id: 1, mark: 6, at: 2 * MIB, length: WRITTEN_BYTES, data: Buffer.alloc(WRITTEN_BYTES, 'f') };
    await new Promise((resolve) => copy.receive('w', { ...writer, type: 'hello' }, resolve));
    await new Promise((resolve) => copy.receive('w', { ...writer, type: 'write', ...write }, resolve));
    for (const region of [0, 2]) await copy.snapshots.scrub(region);
    for (const [name, letters] of Object.entries({ fetched: 'ab', taken: 'cd' })) {
      const image = Buffer.alloc(3 * MIB);
      for await (const { offset, bytes } of copy.snapshots.read(name)) image.set(bytes, offset);
      t.true(image.equals(imageOf(letters)), name);
    }
    t.is(copy.damage.report, undefined);
    await copy.close();
  }
});
