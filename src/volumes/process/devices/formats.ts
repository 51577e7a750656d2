/**
 * Creates the file system of a new volume. Its features are fixed here rather than taken from the host's defaults,
 * because after a failover the volume may be mounted on any other node, whose programs and kernel may be older.
 */
import { isKontikiError } from '#src/base/errors.ts';

/**
 * The ext4 features, all supported since e2fsprogs 1.43 and Linux 3.18. They are passed after `none`, which clears the
 * defaults of /etc/mke2fs.conf.
 */
export const EXT4_FEATURES = [
  ...['has_journal', 'ext_attr', 'resize_inode', 'dir_index', 'filetype', 'extent', '64bit', 'flex_bg'],
  ...['sparse_super', 'large_file', 'huge_file', 'dir_nlink', 'extra_isize', 'metadata_csum'],
];
const EXT4 = ['-q', '-F', '-b', '4096', '-I', '256', '-m', '0', '-O', ['none', ...EXT4_FEATURES].join(',')];

/** The minimum size of an XFS volume. mkfs.xfs has refused smaller ones since xfsprogs 5.19. */
export const XFS_BYTES_MIN = 300 * 1024 * 1024;
/** `sb_inprogress` of struct xfs_dsb (linux/fs/xfs/libxfs/xfs_format.h). */
const XFS_IN_PROGRESS_AT = 126;

type Run = (program: string, args: string[]) => Promise<unknown>;

export const FILE_SYSTEM_FORMATTERS: Record<string, (device: string, run: Run) => Promise<unknown>> = {
  // The volume is new and therefore all zeros. No initialization is deferred to mount time, so that an idle volume
  // causes no I/O.
  async ext4(device, run) {
    const make = (options: string): Promise<unknown> =>
      run('mkfs.ext4', [...EXT4, '-E', `nodiscard,${options}`, device]);
    await make('assume_storage_prezeroed=1').catch(async (error: unknown) => {
      // e2fsprogs before 1.47 rejects the option that declares the device zeroed. The mount option noinit_itable then
      // keeps the kernel from writing the zeros.
      if (!isKontikiError(error, 'VOLUME_COMMAND') || !error.message.includes('Bad option')) throw error;
      await make('lazy_itable_init=1,lazy_journal_init=1');
    });
  },
  xfs: async (device, run) => await run('mkfs.xfs', ['-q', '-f', '-K', device]),
};

/**
 * Detects an interrupted format from the first block. mke2fs writes that block last, so it is still blank. mkfs.xfs
 * writes it first, with a flag that it clears when it finishes.
 */
export const isFormatInterrupted = (first: Uint8Array, type: string): boolean =>
  type === 'xfs' && Buffer.from(first.subarray(0, 4)).toString('latin1') === 'XFSB' && first[XFS_IN_PROGRESS_AT] === 1;
