/** Provokes the failures of the port VolumeDisk. */
import type { VolumeFileHandle, VolumeDisk } from '#src/base/ports/volume-disk.ts';
import type { SimVolumeDisk } from '#src/search/worlds/volumes/process/disk.ts';
import { readFileRange, syncFile, writeFiles } from '#src/volumes/process/file-io.ts';
import type { PortFailures, Proof, Provoke } from '../contracts/failures.ts';
import { onRealDisk, onSimulatedDisk, type DiskWork } from '../volume-disks.ts';

/**
 * The errors that the real driver can produce, as `operation CODE`.
 * In addition, every call with a path can fail with EIO, and every call that creates a directory entry can
 * fail with ENOSPC.
 */
const VOLUME_DISK_FAILURES = [
  'open ENOENT',
  'open EEXIST',
  'open EISDIR',
  'stat ENOENT',
  'stat ENOTDIR',
  'list ENOENT',
  'list ENOTDIR',
  'readFile ENOENT',
  'readFile EIO',
  'writeFile ENOSPC',
  'syncFolder ENOENT',
  'rename ENOENT',
  'rename ENOTEMPTY',
  'link EEXIST',
  'removeEmptyFolder ENOTEMPTY',
  'read EIO',
  'read EBADF',
  'write EIO',
  'write ENOSPC',
  'sync EIO',
] as const;

const read = (file: VolumeFileHandle): Promise<unknown> => readFileRange(file, 0, Buffer.alloc(8));
const write = (file: VolumeFileHandle, disk: VolumeDisk): Promise<unknown> =>
  writeFiles(disk, [{ file, at: 0, data: new Uint8Array(8) }]);

const opened =
  (act: (file: VolumeFileHandle, disk: VolumeDisk) => Promise<unknown>) =>
  async (disk: VolumeDisk, path: string): Promise<unknown> => {
    const file = await disk.open(path, 'existing');
    try {
      return await act(file, disk);
    } finally {
      await file.close();
    }
  };

/** Runs the work in a folder that contains an empty `file` and `folder/file`. */
const prepared =
  (work: DiskWork): DiskWork =>
  async (disk, root) => {
    await disk.makeFolder(`${root}/folder`);
    for (const name of ['file', 'folder/file']) await disk.writeFile(`${root}/${name}`, '');
    return await work(disk, root);
  };

const onAny = (on: (t: Parameters<Provoke>[0], work: DiskWork) => Promise<unknown>) => {
  const provoke =
    (work: DiskWork): Provoke =>
    (t) =>
      on(t, prepared(work));
  return {
    'open ENOENT': provoke((disk, root) => disk.open(`${root}/missing`, 'existing')),
    'open EEXIST': provoke((disk, root) => disk.open(`${root}/file`, 'new')),
    'open EISDIR': provoke((disk, root) => disk.open(`${root}/folder`, 'any')),
    'stat ENOENT': provoke((disk, root) => disk.stat(`${root}/missing/file`)),
    'stat ENOTDIR': provoke((disk, root) => disk.stat(`${root}/file/file`)),
    'list ENOENT': provoke((disk, root) => disk.list(`${root}/missing`)),
    'list ENOTDIR': provoke((disk, root) => disk.list(`${root}/file`)),
    'readFile ENOENT': provoke((disk, root) => disk.readFile(`${root}/missing`)),
    'syncFolder ENOENT': provoke((disk, root) => disk.syncFolder(`${root}/missing`)),
    'rename ENOENT': provoke((disk, root) => disk.rename(`${root}/file`, `${root}/missing/file`)),
    'rename ENOTEMPTY': provoke(async (disk, root) => {
      await disk.makeFolder(`${root}/other`);
      await disk.rename(`${root}/other`, `${root}/folder`);
    }),
    'link EEXIST': provoke((disk, root) => disk.link(`${root}/file`, `${root}/folder/file`)),
    'removeEmptyFolder ENOTEMPTY': provoke((disk, root) => disk.removeEmptyFolder(`${root}/folder`)),
    'read EBADF': provoke((disk, root) => opened((file) => file.close().then(() => read(file)))(disk, `${root}/file`)),
  };
};

type OnPath = (disk: VolumeDisk, path: string) => Promise<unknown>;

/** Linux fails each write of /dev/full for lack of space, and each access to a process's unmapped first page with EIO. */
const special = (path: '/dev/full' | '/proc/self/mem', act: OnPath): Proof => ({
  needs: 'Linux',
  isPresent: process.platform === 'linux',
  provoke: (t) => onRealDisk(t, (disk) => act(disk, path)),
});

const simulated =
  (faults: Partial<Pick<SimVolumeDisk, 'isFull' | 'failing'>>, act: OnPath): Provoke =>
  (t) =>
    onSimulatedDisk(t, async (disk, root, simulation) => {
      await disk.writeFile(`${root}/file`, '');
      Object.assign(simulation, faults);
      return await act(disk, `${root}/file`);
    });

const readFile: OnPath = (disk, path) => disk.readFile(path);
const writeFile: OnPath = (disk, path) => disk.writeFile(path, 'text');

export const volumeDiskFailures: PortFailures<(typeof VOLUME_DISK_FAILURES)[number]> = {
  port: 'volume disk',
  failures: VOLUME_DISK_FAILURES,
  sources: 'the system',
  codes: /^E/,
  real: {
    ...onAny(onRealDisk),
    'readFile EIO': special('/proc/self/mem', readFile),
    'writeFile ENOSPC': special('/dev/full', writeFile),
    'read EIO': special('/proc/self/mem', opened(read)),
    'write EIO': special('/proc/self/mem', opened(write)),
    'write ENOSPC': special('/dev/full', opened(write)),
    'sync EIO': { gap: 'it takes a block device that fails' },
  },
  simulated: {
    ...onAny(onSimulatedDisk),
    'readFile EIO': simulated({ failing: { call: 'read', chance: 1 } }, readFile),
    'writeFile ENOSPC': simulated({ isFull: true }, writeFile),
    'read EIO': simulated({ failing: { call: 'read', chance: 1 } }, opened(read)),
    'write EIO': simulated({ failing: { call: 'write', chance: 1 } }, opened(write)),
    'write ENOSPC': simulated({ isFull: true }, opened(write)),
    'sync EIO': simulated({ failing: { call: 'sync', chance: 1 } }, opened(syncFile)),
  },
};
