/** Tests that a partial restore names the files of lost blocks. The judge is debugfs, on a file system of mke2fs. */
import { execFileSync } from 'node:child_process';
import { existsSync, mkdirSync, mkdtempSync, openSync, readFileSync, rmSync, writeFileSync, writeSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { describeLostBlocks } from '#src/backups/restore/lost-blocks.ts';
import { uploadVolumeBackup } from '#src/backups/write/volume-packer.ts';
import { createPrng } from '#src/sim/random.ts';
import { needs } from '#test/support/needs.ts';
import { memoryStore } from './memory-place.ts';

needs('e2fsprogs', existsSync('/sbin/mke2fs'))(
  'lost blocks are named by their files, and a garbled file system only costs the names',
  async (t) => {
    const folder = mkdtempSync(join(tmpdir(), 'kt-lost-'));
    t.teardown(() => rmSync(folder, { recursive: true }));
    const root = join(folder, 'root');
    mkdirSync(join(root, 'base/many'), { recursive: true });
    for (let count = 0; count < 400; count += 1) writeFileSync(join(root, `base/many/file-${count}`), 'x');
    // More than four extents need a tree.
    const sparse = openSync(join(root, 'base/table'), 'w');
    for (let part = 0; part < 9; part += 1) writeSync(sparse, 'row', part * 8192);
    const image = join(folder, 'image');
    const options = { encoding: 'utf8', stdio: 'pipe' } as const;
    execFileSync('/sbin/mke2fs', ['-q', '-t', 'ext4', '-b', '4096', '-g', '1024', '-d', root, image, '12M'], options);
    const blockOf = (path: string, block: number): [number, number] => [
      Number(execFileSync('/sbin/debugfs', ['-R', `bmap ${path} ${block}`, image], options)),
      1,
    ];
    const bytes = readFileSync(image);
    async function describe(lost: [number, number][]): Promise<string> {
      const store = memoryStore(new Map());
      const about = { volume: 'v', cut: 'backup-1', cutAt: '', bytes: bytes.length };
      const changes = ReadableStream.from([{ offset: 0, bytes }]);
      const { index } = await uploadVolumeBackup(store, { time: '1', attempt: 'a', about, changes });
      return await describeLostBlocks(store, index, lost);
    }
    const lost = [blockOf('/base/table', 16), blockOf('/base/many/file-399', 0)];
    t.is(await describe(lost), '2 blocks of 4 KiB are lost, in /base/many/file-399, /base/table');
    t.regex(await describe([blockOf('/base', 0), ...lost]), /^3 blocks of 4 KiB are lost, in \/base\/; 2 of them are/);
    t.is(await describe([[0, 1]]), '1 block of 4 KiB is lost, at the byte offsets 0');
    const prng = createPrng(1);
    bytes.set(prng.bytes(64), 4096);
    t.regex(await describe(lost), /^2 blocks of 4 KiB are lost, /);
  },
);
