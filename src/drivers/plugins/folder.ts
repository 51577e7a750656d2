/** The folder that a node shares with its plug-ins. It holds the mounts for Pods and the records of those mounts. */
import { mkdir, readdir, readFile, rename, rm, rmdir, writeFile } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import type { PluginFolder, PluginInfo } from '#src/base/ports/plugins.ts';
import { findProgram, runSystemCommand } from '../system/commands.ts';
import { applyFsGroupToTree } from '../volumes/fs-group.ts';
import { listMountsBelow } from '../volumes/tmpfs.ts';
import { createMountIdentityLookup } from './file-systems.ts';

/**
 * The kubelet directory that driver manifests refer to. A Pod that mounts this host path gets the node's own folder
 * instead.
 */
export const KUBELET_FOLDER = '/var/lib/kubelet';
/** The seccomp profile directory is not redirected, because the machine's engine reads the profiles there. */
const PROFILES = `${KUBELET_FOLDER}/seccomp`;
const NOTES = 'notes';

export function createPluginFolder(directory: string): PluginFolder {
  const at = (path: string): string => join(directory, path);
  const noteAt = (name: string): string => at(join(NOTES, `${encodeURIComponent(name)}.json`));
  const removeEmpty = async (path: string): Promise<void> => {
    await rmdir(at(path)).catch((error: NodeJS.ErrnoException) => {
      // A folder that has content or is a mount point is not removed.
      if (!['ENOENT', 'ENOTEMPTY', 'EBUSY', 'ENOTDIR'].includes(error.code ?? '')) throw error;
    });
  };
  return {
    hostPath: at,
    ownPath(path) {
      const isIn = (folder: string): boolean => path === folder || path.startsWith(`${folder}/`);
      return isIn(KUBELET_FOLDER) && !isIn(PROFILES) ? at(path.slice(KUBELET_FOLDER.length)) : path;
    },
    pathFor: ({ endpoint }: PluginInfo, path) =>
      endpoint.startsWith(`${KUBELET_FOLDER}/`) ? join(KUBELET_FOLDER, path) : at(path),
    async make(path) {
      await mkdir(at(path), { recursive: true, mode: 0o750 });
    },
    removeEmpty,
    async mount(hostPath, path) {
      await mkdir(at(path), { recursive: true, mode: 0o750 });
      await runSystemCommand(findProgram('mount') ?? 'mount', ['--bind', hostPath, at(path)]);
    },
    async unmount(path) {
      if (listMountsBelow(at(path)).length > 0)
        await runSystemCommand(findProgram('umount') ?? 'umount', ['-l', at(path)]);
      // Only empty folders are removed: a volume that is still mounted keeps its data.
      for (let folder = path; folder.startsWith('pods/'); folder = dirname(folder)) await removeEmpty(folder);
    },
    ...(process.platform === 'linux' && { fileSystemAt: createMountIdentityLookup(directory) }),
    giveToGroup: (path, gid) => applyFsGroupToTree(at(path), gid, { unlessRootHas: true }),
    async save(name, note) {
      await mkdir(at(NOTES), { recursive: true, mode: 0o700 });
      const file = noteAt(name);
      await writeFile(`${file}.new`, JSON.stringify(note), { mode: 0o600 });
      await rename(`${file}.new`, file);
    },
    async forget(name) {
      await rm(noteAt(name), { force: true });
    },
    async notes() {
      const names = await readdir(at(NOTES)).catch((error: NodeJS.ErrnoException) => {
        if (error.code === 'ENOENT') return [];
        throw error;
      });
      const files = names.filter((name) => name.endsWith('.json'));
      const notes = await Promise.all(files.map((name) => noteIn(at(join(NOTES, name)))));
      return notes.filter((note) => typeof note === 'object' && note !== null);
    },
  };
}

/**
 * Reads a mount record. Returns undefined if it was just deleted, or if a power loss left it empty, in which case
 * nothing is mounted either.
 */
async function noteIn(file: string): Promise<unknown> {
  try {
    return JSON.parse(await readFile(file, 'utf8')) as unknown;
  } catch (error) {
    if (error instanceof SyntaxError || (error as NodeJS.ErrnoException).code === 'ENOENT') return undefined;
    throw error;
  }
}
