/** The methods of the Volumes port that are the same for every engine. */
import { open, stat } from 'node:fs/promises';
import { KontikiError } from '#src/base/errors.ts';
import type { Volumes } from '#src/base/ports/volumes.ts';
import { measureDiskSpace } from './disk-space.ts';
import { giveVolumeToGroup } from './fs-group.ts';
import { openHostPath } from './host-path.ts';
import { mountNfsVolume } from './nfs.ts';
import { callOnShare } from './share-calls.ts';
import { findShareOnPath } from './shares.ts';
import { openSubPath } from './sub-path.ts';
import type { VolumeFiles } from './volumes.ts';

/**
 * Builds the Volumes methods that all engines share. `locate` maps a path on the engine's machine to the path at which
 * this process finds it.
 */
export function commonVolumeMethods(
  files: VolumeFiles,
  locate = (path: string): string => path,
): Omit<Volumes, 'write' | 'makeEmptyDir' | 'mountImage' | 'remove'> {
  // The methods are async, so that file system errors reject the promise instead of being thrown.
  return {
    root: files.root,
    makePodFolder: async (pod) => files.podFolders.make(pod),
    saveNote: async (podUid, text) => files.podFolders.saveNote(podUid, text),
    readNotes: () => files.podFolders.readNotes(),
    left: async (volume) => files.left(volume),
    emptyDirBytes: (volume) => files.bytes(volume),
    owners: () => files.owners(),
    async openHostPath(volume) {
      const share = findShareOnPath(volume.path);
      if (share === undefined) openHostPath(volume, locate(volume.path));
      else await callOnShare(share, 'openHostPath', volume);
    },
    async giveToGroup(volume) {
      if (process.getuid?.() !== 0) return;
      const share = findShareOnPath(volume.path);
      if (share === undefined) await giveVolumeToGroup({ ...volume, path: locate(volume.path) });
      else await callOnShare(share, 'giveToGroup', volume);
    },
    readFile: (file) =>
      readBelow(file).catch((error: NodeJS.ErrnoException) => {
        if (((error.cause ?? error) as NodeJS.ErrnoException).code === 'ENOENT') return undefined;
        throw error;
      }),
    mountNfs: mountNfsVolume,
    diskSpace: measureDiskSpace,
  };
}

async function readBelow({ hostPath, path, bytesMax }: Parameters<Volumes['readFile']>[0]): Promise<Uint8Array> {
  const opened = openSubPath(hostPath, path, { mustExist: true });
  try {
    const at = opened.handle ?? opened.path;
    // The type is checked first, because opening a named pipe would block until it has a writer.
    const stats = await stat(at);
    if (!stats.isFile() || stats.size > bytesMax)
      throw new KontikiError('RUNTIME_VOLUME', `${path} must be a regular file of at most ${bytesMax} bytes`, 'later');
    await using file = await open(at);
    const { buffer, bytesRead } = await file.read(new Uint8Array(stats.size), 0, stats.size, 0);
    return buffer.subarray(0, bytesRead);
  } finally {
    opened.close();
  }
}
