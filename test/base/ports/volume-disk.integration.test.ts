/**
 * Checks that the real and the simulated VolumeDisk behave alike. Their failures are tested in failures/volume-disk.ts.
 */
import { execFileSync } from 'node:child_process';
import test, { type ExecutionContext } from 'ava';
import type { VolumeDisk, VolumeFileHandle } from '#src/base/ports/volume-disk.ts';
import { readFileRange, syncFile, writeFiles } from '#src/volumes/process/file-io.ts';
import { pathExists } from '#src/volumes/process/folders.ts';
import { hasCachedReadsIn } from '#test/support/cached-reads.ts';
import { onRealDisk, onSimulatedDisk } from './volume-disks.ts';

const MB = 1024 ** 2;
const textOf = async (disk: VolumeDisk, path: string): Promise<string> => (await disk.readFile(path)).toString();

const CONTRACT: Record<string, (t: ExecutionContext, disk: VolumeDisk, root: string) => Promise<void>> = {
  async 'a read returns what was written, zeros in a hole, and less at the end of the file'(t, disk, root) {
    const file = await disk.open(`${root}/a`, 'new');
    await writeFiles(disk, [
      { file, at: 4094, data: Buffer.from('abcd') },
      { file, at: 4096, data: Buffer.from('X') },
    ]);
    await syncFile(file);
    const into = Buffer.alloc(8, '.');
    t.is(await new Promise((resolve) => file.read(into, 4093, (_error, count) => resolve(count))), 5);
    t.is(into.toString(), '\0abXd...');
    t.is(await new Promise((resolve) => file.read(into, 5000, (_error, count) => resolve(count))), 0);
    await file.close();
  },
  async 'a file that grows takes no space, and a punched hole gives space back'(t, disk, root) {
    await disk.writeFile(`${root}/a`, '');
    await disk.truncate(`${root}/a`, 4 * MB);
    t.like(await disk.stat(`${root}/a`), { bytes: 4 * MB, usedBytes: 0 });
    const file = await disk.open(`${root}/a`, 'existing');
    await writeFiles(disk, [{ file, at: MB, data: Buffer.alloc(MB, 1) }]);
    t.true((await file.stat()).usedBytes >= MB);
    await writeFiles(disk, [{ file, at: MB + 1, zeros: MB }]);
    t.deepEqual([...(await readFileRange(file, MB, Buffer.alloc(2)))], [1, 0]);
    t.true((await file.stat()).usedBytes < MB / 2);
    t.is((await file.stat()).bytes, 4 * MB);
    await file.close();
  },
  async 'large and concurrent writes all arrive, and a failed write ends only its own sequence'(t, disk, root) {
    const file = await disk.open(`${root}/a`, 'new');
    const closed = await disk.open(`${root}/b`, 'new');
    await closed.close();
    const content = Buffer.from(Uint8Array.from({ length: 3 * MB }, (_, at) => at % 251));
    const small = Array.from({ length: 1000 }, (_, at) => ({ file, at, data: content.subarray(at, at + 1) }));
    const failing = [closed, file].map((one) => ({ file: one, at: 4 * MB, data: content }));
    const outcomes = await Promise.allSettled(
      [[{ file, at: 1000, data: content.subarray(1000) }], failing, small].map((writes) => writeFiles(disk, writes)),
    );
    t.like(outcomes, [{ status: 'fulfilled' }, { reason: { code: 'EBADF' } }, { status: 'fulfilled' }]);
    t.true(content.equals(await disk.readFile(`${root}/a`)));
    await file.close();
  },
  async 'calls with a sync run in order, and report how many have succeeded'(t, disk, root) {
    const file = await disk.open(`${root}/a`, 'new');
    const closed = await disk.open(`${root}/b`, 'new');
    await closed.close();
    const run = (synced: VolumeFileHandle, text: string): Promise<unknown> => {
      const [first, last] = [0, 1].map((at) => ({ file, at, data: Buffer.from(text) }));
      return new Promise((resolve) =>
        disk.write([first!, { file: synced, isSync: true }, last!], (error, count) => resolve([error?.code, count])),
      );
    };
    t.deepEqual([await run(file, 'a'), await textOf(disk, `${root}/a`)], [[undefined, 3], 'aa']);
    t.deepEqual([await run(closed, 'b'), await textOf(disk, `${root}/a`)], [['EBADF', 1], 'ba']);
    await file.close();
  },
  async 'a cached read returns the newest bytes or nothing'(t, disk, root) {
    const file = await disk.open(`${root}/a`, 'new', { hasCachedReads: true });
    const into = Buffer.alloc(6, '.').subarray(2);
    for (let round = 1000; round < 1020; round += 1) {
      await writeFiles(disk, [{ file, at: 4094, data: Buffer.from(`${round}`) }]);
      t.true(!file.readCached(into, 4094) || into.toString() === `${round}`);
      t.false(file.readCached(into, 4095), 'the file ends before the buffer does');
    }
    await file.close();
    t.false(file.readCached(into, 4094));
  },
  async 'an open file keeps its content and identity when another takes its name'(t, disk, root) {
    await disk.writeFile(`${root}/a`, 'old');
    const file = await disk.open(`${root}/a`, 'any');
    const { identity } = await disk.stat(`${root}/a`);
    await disk.writeFile(`${root}/b`, 'longer', { flush: true });
    await disk.rename(`${root}/b`, `${root}/a`);
    t.like(await file.stat(), { identity, bytes: 3 });
    t.not((await disk.stat(`${root}/a`)).identity, identity);
    t.deepEqual([await disk.list(root), await textOf(disk, `${root}/a`)], [['a'], 'longer']);
    await file.close();
  },
  async 'a linked file outlives the folder of its first name'(t, disk, root) {
    await disk.makeFolder(`${root}/z/y`);
    await disk.writeFile(`${root}/z/y/a`, 'longer');
    await disk.writeFile(`${root}/z/y/a`, 'text');
    await disk.link(`${root}/z/y/a`, `${root}/b`);
    t.deepEqual(await disk.list(root), ['b', 'z']);
    for (const path of ['z', 'missing/too']) await disk.remove(`${root}/${path}`);
    t.deepEqual([await pathExists(disk, `${root}/z`), await textOf(disk, `${root}/b`)], [false, 'text']);
  },
  async 'a folder keeps the time that it is given, and its file system has a size'(t, disk, root) {
    await disk.setModified(root, 60_000);
    t.is((await disk.stat(root)).modifiedMs, 60_000);
    const { freeBytes, totalBytes } = await disk.space(root);
    t.true(freeBytes > 0 && freeBytes <= totalBytes);
  },
};

for (const [side, on] of Object.entries({ real: onRealDisk, simulated: onSimulatedDisk }))
  for (const [title, check] of Object.entries(CONTRACT))
    test(`${side} volume disk: ${title}`, async (t) => void (await on(t, (disk, root) => check(t, disk, root))));

test('real volume disk: a cached read of bytes that only the disk has fails, and asks the disk for nothing', async (t) => {
  await onRealDisk(t, async (disk, root) => {
    const path = `${root}/a`;
    await disk.writeFile(path, Buffer.alloc(4 * MB, 1), { flush: true });
    const file = await disk.open(path, 'existing', { hasCachedReads: true });
    const block = Buffer.alloc(4096);
    t.deepEqual(await readFileRange(file, 0, block), Buffer.alloc(4096, 1));
    if (hasCachedReadsIn(root)) {
      execFileSync('dd', [`if=${path}`, 'iflag=nocache', 'count=0'], { stdio: 'ignore' });
      t.false(file.readCached(block, MB));
      // The kernel would read ahead after these, if it were allowed to.
      for (const at of [0, 4096, 8192]) await readFileRange(file, at, block);
      t.deepEqual(
        [8192, 12_288, MB].map((at) => file.readCached(block, at)),
        [true, false, false],
      );
    }
    await file.close();
  });
});

test('simulated volume disk: a power cut loses the bytes and names that were not synced', async (t) => {
  await onSimulatedDisk(t, async (disk, root, simulated) => {
    await disk.writeFile(`${root}/synced`, 'text', { flush: true });
    await disk.writeFile(`${root}/empty`, 'text');
    await disk.syncFolder(root);
    await disk.writeFile(`${root}/unnamed`, 'text', { flush: true });
    const bootId = disk.bootId();
    simulated.losePower(1);
    t.not(disk.bootId(), bootId);
    t.deepEqual(await disk.list(root), ['empty', 'synced']);
    t.deepEqual([await textOf(disk, `${root}/empty`), await textOf(disk, `${root}/synced`)], ['', 'text']);
  });
});

test('simulated volume disk: restoring a disk image returns the files to their earlier state', async (t) => {
  await onSimulatedDisk(t, async (disk, root, simulated) => {
    await disk.writeFile(`${root}/a`, 'old');
    const image = simulated.image(root, 'backup');
    await disk.writeFile(`${root}/a`, 'new');
    await disk.writeFile(`${root}/b`, 'new');
    simulated.putBack(root, image);
    t.deepEqual([await disk.list(root), await textOf(disk, `${root}/a`)], [['a'], 'old']);
  });
});
