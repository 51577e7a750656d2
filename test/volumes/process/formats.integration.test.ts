/**
 * Tests of formatting new volumes, with the real programs on a file. `KONTIKI_OLD_E2FSPROGS` names a folder with mke2fs
 * and e2fsck older than 1.47.
 */
import { execFileSync, spawnSync } from 'node:child_process';
import { closeSync, existsSync, mkdtempSync, openSync, readSync, rmSync, truncateSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { ExecutionContext } from 'ava';
import { runVolumeCommand } from '#src/volumes/process/commands.ts';
import { format } from '#src/volumes/process/devices/device.ts';
import { canExt4Grow, ext4Bytes } from '#src/volumes/process/devices/ext4.ts';
import {
  EXT4_FEATURES,
  FILE_SYSTEM_FORMATTERS,
  isFormatInterrupted,
  XFS_BYTES_MIN,
} from '#src/volumes/process/devices/formats.ts';
import { needs } from '#test/support/needs.ts';

const OLD = process.env['KONTIKI_OLD_E2FSPROGS'];
const NEWER_DEFAULTS = `[defaults]
  base_features = sparse_super,large_file,filetype,resize_inode,dir_index,ext_attr
[fs_types]
  ext4 = {
    features = has_journal,extent,huge_file,flex_bg,metadata_csum,metadata_csum_seed,64bit,dir_nlink,extra_isize,orphan_file
  }
`;
const withExt4 = needs('e2fsprogs', existsSync('/sbin/mkfs.ext4'));

function diskOf(t: ExecutionContext, bytes = 32 * 1024 * 1024): string {
  const folder = mkdtempSync(join(tmpdir(), 'kt-formats-'));
  t.teardown(() => rmSync(folder, { recursive: true }));
  const disk = join(folder, 'disk');
  writeFileSync(disk, '');
  truncateSync(disk, bytes);
  return disk;
}

async function featuresOf(disk: string): Promise<string[]> {
  const [, features = ''] =
    /^Filesystem features: +(.*)$/m.exec(await runVolumeCommand('dumpe2fs', ['-h', disk])) ?? [];
  return features.split(' ').toSorted();
}

withExt4('ext4 has the same features whatever the defaults of the machine are', async (t) => {
  const disk = diskOf(t);
  writeFileSync(`${disk}.conf`, NEWER_DEFAULTS);
  const hasOrphanFile = !/ 1\.4[0-6]/.test(spawnSync('/sbin/mke2fs', ['-V'], { encoding: 'utf8' }).stderr);
  const settings = hasOrphanFile ? [`MKE2FS_CONFIG=${disk}.conf`] : [];
  await FILE_SYSTEM_FORMATTERS['ext4']!(disk, (program, args) =>
    runVolumeCommand('env', [...settings, program, ...args]),
  );
  t.deepEqual(await featuresOf(disk), EXT4_FEATURES.toSorted());
  if (OLD !== undefined) t.notThrows(() => execFileSync(join(OLD, 'e2fsck'), ['-f', '-p', disk]));
});

needs('KONTIKI_OLD_E2FSPROGS', OLD !== undefined)(
  'mke2fs older than 1.47 creates an ext4 file system with the same features',
  async (t) => {
    const disk = diskOf(t);
    await FILE_SYSTEM_FORMATTERS['ext4']!(disk, (_program, args) =>
      runVolumeCommand(join(OLD!, 'mke2fs'), ['-t', 'ext4', ...args]),
    );
    t.deepEqual(await featuresOf(disk), EXT4_FEATURES.toSorted());
    await runVolumeCommand('e2fsck', ['-f', '-p', disk]);
  },
);

withExt4('the error for a failed file system tool shows its error message, not its usage text', async (t) => {
  await t.throwsAsync(runVolumeCommand('mkfs.ext4', ['-q', '-E', 'unknown=1', diskOf(t)]), {
    message: /failed: Bad option\(s\) specified: unknown$/,
  });
  await t.throwsAsync(runVolumeCommand('resize2fs', ['-y']), { message: /invalid option -- 'y'$/ });
});

needs('xfsprogs', existsSync('/sbin/mkfs.xfs'))(
  'an XFS whose format was interrupted is recognised, and formatted again',
  async (t) => {
    const disk = diskOf(t, XFS_BYTES_MIN);
    const first = (): Buffer => execFileSync('head', ['-c', '4096', disk]);
    await format(disk, 'xfs');
    t.false(isFormatInterrupted(first(), 'xfs'));
    await runVolumeCommand('xfs_db', ['-x', '-c', 'sb 0', '-c', 'write inprogress 1', disk]);
    t.true(isFormatInterrupted(first(), 'xfs'));
    await format(disk, 'xfs');
    t.false(isFormatInterrupted(first(), 'xfs'));
  },
);

function firstBlockOf(disk: string): Buffer {
  const first = Buffer.alloc(4096);
  const descriptor = openSync(disk, 'r');
  readSync(descriptor, first);
  closeSync(descriptor);
  return first;
}

withExt4(
  'a file system counts as growable exactly if resize2fs enlarges it, so one of 20G is not checked at each mount',
  async (t) => {
    const MiB = 2 ** 20;
    // 20G is 19,074 MiB. At 1,152 MiB begins block group 9, which has a backup of the superblock.
    for (const sizes of [
      [19_074, 19_074, 19_075, 19_076],
      [1024, 1025, 1026, 1027, 1152, 1153, 1154, 1155, 1156],
      [16, 16, 17, 128, 129, 133, 137, 140],
    ]) {
      const disk = diskOf(t, sizes[0]! * MiB);
      await format(disk, 'ext4');
      for (const size of sizes.slice(1)) {
        truncateSync(disk, size * MiB);
        const before = firstBlockOf(disk);
        await runVolumeCommand('resize2fs', ['-f', disk]);
        t.is(canExt4Grow(before, size * MiB), ext4Bytes(firstBlockOf(disk)) > ext4Bytes(before), `to ${size} MiB`);
        t.false(canExt4Grow(firstBlockOf(disk), size * MiB), `again at ${size} MiB`);
      }
    }
  },
);
