/**
 * Contract tests that every implementation of the Disk port must pass while nothing crashes. Crash behavior is tested
 * with the simulator.
 */
import type { ExecutionContext, TestFn } from 'ava';
import { freeBuffer } from '#src/base/free-buffer.ts';

import type { Disk } from '#src/base/ports/disk.ts';

export interface DiskFixture {
  disk: Disk;
  /**
   * A second Disk on the same directory, as another process would have. Undefined if the implementation does not
   * support that.
   */
  second?: Disk;
  run: <T>(promise: Promise<T>) => Promise<T>;
  dispose?: () => Promise<void>;
}

const text = (value: string): Uint8Array => new TextEncoder().encode(value);
const read = (bytes: Uint8Array): string => new TextDecoder().decode(bytes);

/**
 * Declares the contract tests. `isDirectory` is true if the Disk is a directory on a machine that one process can lock.
 */
export function diskContract(
  test: TestFn,
  name: string,
  make: () => Promise<DiskFixture>,
  { isDirectory = true }: { isDirectory?: boolean } = {},
): void {
  const withDisk = (
    title: string,
    body: (t: ExecutionContext, disk: Disk, fixture: DiskFixture) => Promise<void>,
  ): void => {
    test(`${name}: ${title}`, async (t) => {
      const fixture = await make();
      try {
        await fixture.run(body(t, fixture.disk, fixture));
      } finally {
        await fixture.dispose?.();
      }
    });
  };

  withDisk('positional writes of several chunks are read back', async (t, disk) => {
    const file = await disk.open('a', { create: true });
    await file.write(3, [text('de'), new Uint8Array(0), text('fgh')]);
    // The disk keeps neither the buffers that it has written nor those that it has returned.
    const written = text('abc');
    await file.write(0, [written]);
    freeBuffer(written);
    freeBuffer(await file.read(0, 8));
    await file.sync();
    t.is(read(await file.read(0, 100)), 'abcdefgh');
    t.is(read(await file.read(2, 3)), 'cde');
    t.is((await file.read(8, 10)).length, 0);
    t.is(await file.size(), 8);
    t.is(file.path, 'a');
    await file.close();
  });

  withDisk(
    'a write beyond the end of a file fills the gap with zeros, and many chunks are written in order',
    async (t, disk) => {
      const file = await disk.open('a', { create: true });
      const chunks = Array.from({ length: 2500 }, (_, i) => new Uint8Array([i & 0xff]));
      await file.write(1000, chunks);
      const bytes = await file.read(998, 4);
      t.deepEqual([...bytes], [0, 0, 0, 1]);
      t.is((await file.read(1000 + 2499, 10))[0], 2499 & 0xff);
      await file.close();
    },
  );

  withDisk('truncate shortens a file, or extends it with zeros', async (t, disk) => {
    const file = await disk.open('a', { create: true });
    await file.write(0, [text('abcdef')]);
    await file.truncate(2);
    await file.truncate(4);
    t.deepEqual([...(await file.read(0, 10))], [97, 98, 0, 0]);
    await file.close();
  });

  withDisk('a missing file or parent is DISK_NOT_FOUND, and the message names the path', async (t, disk) => {
    await t.throwsAsync(disk.open('missing'), { code: 'DISK_NOT_FOUND', message: /missing/ });
    await t.throwsAsync(disk.open('no/parent', { create: true }), { code: 'DISK_NOT_FOUND' });
    await t.throwsAsync(disk.rename('missing', 'b'), { code: 'DISK_NOT_FOUND', message: /missing/ });
  });

  withDisk('list returns sorted names, rename replaces its target, and remove is idempotent', async (t, disk) => {
    await disk.makeDirectory('d/e');
    await disk.makeDirectory('d/e');
    for (const path of ['d/z', 'd/a']) await (await disk.open(path, { create: true })).close();
    t.deepEqual(await disk.list('d'), ['a', 'e', 'z']);
    t.deepEqual(await disk.list('nothing'), []);
    const file = await disk.open('d/z');
    await file.write(0, [text('z')]);
    await disk.rename('d/z', 'd/a');
    t.deepEqual(await disk.list('d'), ['a', 'e']);
    // An open handle follows the file after a rename.
    await file.write(1, [text('!')]);
    await file.close();
    const renamed = await disk.open('d/a');
    t.is(read(await renamed.read(0, 9)), 'z!');
    await renamed.close();
    await disk.remove('d/a');
    await disk.remove('d/a');
    t.false(await disk.exists('d/a'));
    t.true(await disk.exists('d'));
    await t.throwsAsync(disk.remove('d/e'), { code: 'DISK_IO' }, 'files only');
    await disk.syncDirectory('d');
    await disk.syncDirectory('');
  });

  withDisk('opening an existing file with create keeps its content', async (t, disk) => {
    const file = await disk.open('a', { create: true });
    await file.write(0, [text('kept')]);
    await file.close();
    const again = await disk.open('a', { create: true });
    t.is(read(await again.read(0, 9)), 'kept');
    await again.close();
  });

  withDisk('a Disk reports its free space as a positive number of bytes', async (t, disk) => {
    t.true((await disk.freeBytes()) > 0);
  });

  withDisk('a path that leaves the data directory is rejected as a programming error', async (t, disk) => {
    await t.throwsAsync(async () => disk.open('../a', { create: true }), { message: /leaves the data directory/ });
    await t.throwsAsync(async () => disk.open('/a', { create: true }), { message: /leaves the data directory/ });
  });

  if (!isDirectory) return;
  withDisk(
    "a second lock of the directory fails with DISK_LOCKED and names the holder's pid",
    async (t, disk, { second }) => {
      await disk.lock();
      await t.throwsAsync((second ?? disk).lock(), { code: 'DISK_LOCKED', message: /process \d+/ });
    },
  );
}
