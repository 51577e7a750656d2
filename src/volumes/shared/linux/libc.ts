/** The Linux implementation of SharedVolumeFileSystem, using the libc file functions that Node does not offer. */
import { closeSync, fdatasync, fsync, openSync, statfsSync } from 'node:fs';
import { promisify } from 'node:util';
import { ErrnoError, type SharedVolumeFileSystem } from '#src/base/ports/home-file-system.ts';
import { loadFfi, type ForeignFunction } from '#src/drivers/system/ffi.ts';
import { runVolumeCommand } from '#src/volumes/process/commands.ts';
import { SHARED_VOLUME_ERRNO } from '#src/volumes/shared/protocol.ts';

const FUNCTIONS = {
  open_by_handle_at: ['i32', 'buffer', 'i32'],
  name_to_handle_at: ['i32', 'buffer', 'buffer', 'buffer', 'i32'],
  statx: ['i32', 'buffer', 'i32', 'u32', 'buffer'],
  mkdirat: ['i32', 'buffer', 'u32'],
  mknodat: ['i32', 'buffer', 'u32', 'u64'],
  symlinkat: ['buffer', 'i32', 'buffer'],
  unlinkat: ['i32', 'buffer', 'i32'],
  renameat2: ['i32', 'buffer', 'i32', 'buffer', 'u32'],
  linkat: ['i32', 'buffer', 'i32', 'buffer', 'i32'],
  readlinkat: ['i32', 'buffer', 'buffer', 'u64'],
  fchownat: ['i32', 'buffer', 'u32', 'u32', 'i32'],
  fchmodat: ['i32', 'buffer', 'u32', 'i32'],
  utimensat: ['i32', 'buffer', 'buffer', 'i32'],
  truncate: ['buffer', 'i64'],
  setxattr: ['buffer', 'buffer', 'buffer', 'u64', 'i32'],
  getxattr: ['buffer', 'buffer', 'buffer', 'u64'],
  listxattr: ['buffer', 'buffer', 'u64'],
  removexattr: ['buffer', 'buffer'],
  getdents64: ['i32', 'buffer', 'u64'],
  lseek: ['i32', 'i64', 'i32'],
  pread: ['i32', 'buffer', 'u64', 'i64'],
  pwrite: ['i32', 'buffer', 'u64', 'i64'],
  fallocate: ['i32', 'i32', 'i64', 'i64'],
  posix_fadvise: ['i32', 'i64', 'i64', 'i32'],
  copy_file_range: ['i32', 'buffer', 'i32', 'buffer', 'u64', 'u32'],
} as const;
/** The functions that return a byte count or an offset. */
const LONG: ReadonlySet<string> = new Set([
  'readlinkat',
  'getxattr',
  'listxattr',
  'getdents64',
  'lseek',
  'pread',
  'pwrite',
  'copy_file_range',
]);

type Libc = Pick<SharedVolumeFileSystem, keyof typeof FUNCTIONS>;

/** Opens the file system that is mounted at `folder`. */
export function openSharedVolumeFileSystem(folder: string): SharedVolumeFileSystem {
  const root = openSync(folder, 'r');
  return {
    ...loadLibc(),
    root,
    close: closeSync,
    space: () => statfsSync(`/proc/self/fd/${root}`, { bigint: true }),
    async sync(descriptor, isDataOnly) {
      try {
        await promisify(isDataOnly ? fdatasync : fsync)(descriptor);
      } catch (error) {
        throw new ErrnoError(-((error as NodeJS.ErrnoException).errno ?? -SHARED_VOLUME_ERRNO.EIO));
      }
    },
    // Syncs through an external program. Neither Node nor a call from this thread can do it while other requests are
    // being answered.
    async syncAll() {
      try {
        await runVolumeCommand('sync', ['-f', folder]);
      } catch {
        // The program does not report an errno.
        throw new ErrnoError(SHARED_VOLUME_ERRNO.EIO);
      }
    },
  };
}

/**
 * Loads the libc functions. Each throws an ErrnoError where C returns -1. Loading throws if this version of Node cannot
 * call them.
 */
function loadLibc(): Libc {
  const ffi = loadFfi();
  const wanted = Object.entries(FUNCTIONS).map(([name, parameters]) => [
    name,
    { arguments: parameters, return: LONG.has(name) ? 'i64' : 'i32' },
  ]);
  const { functions } = ffi.dlopen(null, {
    ...Object.fromEntries(wanted),
    __errno_location: { arguments: [], return: 'pointer' },
  });
  const errno = BigInt(functions['__errno_location']!());
  const checked =
    (call: ForeignFunction) =>
    (...args: unknown[]) => {
      const result = Number(call(...args));
      if (result < 0) throw new ErrnoError(ffi.getInt32(errno, 0));
      return result;
    };
  return Object.fromEntries(Object.keys(FUNCTIONS).map((name) => [name, checked(functions[name]!)])) as unknown as Libc;
}
