/** The calls of the port Volumes that are the same for every engine. */
import { open, stat } from 'node:fs/promises';
import { Fault, messageOf } from '#src/base/fault.ts';
import type { Volumes } from '#src/base/ports/volumes.ts';
import { diskSpace } from './disk-space.ts';
import { giveTreeToGroup } from './fs-group.ts';
import { openHostPath } from './host-path.ts';
import { openSubPath } from './sub-path.ts';
import type { VolumeFiles } from './volumes.ts';

/** `locate`: where this process finds a path of the engine's machine. */
export function commonVolumeCalls(
  files: VolumeFiles,
  locate = (path: string): string => path,
): Omit<Volumes, 'write' | 'makeEmptyDir' | 'mountImage' | 'remove'> {
  // Async functions, so that what the file system refuses rejects the promise.
  return {
    makePodFolder: async (pod) => files.podFolders.make(pod),
    saveNote: async (podUid, text) => files.podFolders.saveNote(podUid, text),
    readNotes: () => files.podFolders.readNotes(),
    left: async (volume) => files.left(volume),
    emptyDirBytes: (volume) => files.bytes(volume),
    owners: () => files.owners(),
    openHostPath: async (volume) => openHostPath(volume, locate(volume.path)),
    async giveToGroup({ path, fsGroup, unlessRootHas }) {
      if (process.getuid?.() !== 0) return;
      await giveTreeToGroup(locate(path), fsGroup, { unlessRootHas }).catch((error: NodeJS.ErrnoException) => {
        // The file system is read-only or has no groups to give. Kubernetes starts the Pod all the same.
        if (['EROFS', 'EPERM', 'ENOTSUP'].includes(error.code ?? '')) return;
        throw new Fault('RUNTIME_VOLUME', `fsGroup ${fsGroup} cannot be applied: ${messageOf(error)}`, 'later', error);
      });
    },
    readFile: (file) =>
      readBelow(file).catch((error: NodeJS.ErrnoException) => {
        if (((error.cause ?? error) as NodeJS.ErrnoException).code === 'ENOENT') return undefined;
        throw error;
      }),
    diskSpace,
  };
}

async function readBelow({ hostPath, path, bytesMax }: Parameters<Volumes['readFile']>[0]): Promise<Uint8Array> {
  const opened = openSubPath(hostPath, path, { mustExist: true });
  try {
    const at = opened.handle ?? opened.path;
    // Opening a pipe would wait for its writer.
    const stats = await stat(at);
    if (!stats.isFile() || stats.size > bytesMax)
      throw new Fault('RUNTIME_VOLUME', `${path} must be a regular file of at most ${bytesMax} bytes`, 'later');
    await using file = await open(at);
    const { buffer, bytesRead } = await file.read(new Uint8Array(stats.size), 0, stats.size, 0);
    return buffer.subarray(0, bytesRead);
  } finally {
    opened.close();
  }
}
