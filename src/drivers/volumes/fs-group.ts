/** Applies a Pod's fsGroup to a volume that may hold many files, without blocking the node. */
import { chmod, lchown, readdir, stat } from 'node:fs/promises';
import { join } from 'node:path';
import { errorMessageOf, KontikiError } from '#src/base/errors.ts';
import type { Volumes } from '#src/base/ports/volumes.ts';

const DIRECTORY_BITS = 0o2770;
const FILE_BITS = 0o660;

/** Applies fsGroup where the file system allows it. `onEntry` is called for each file and folder. @throws RUNTIME_VOLUME. */
export async function giveVolumeToGroup(
  { path, fsGroup, unlessRootHas }: Parameters<Volumes['giveToGroup']>[0],
  onEntry?: () => void,
): Promise<void> {
  await applyFsGroupToTree(path, fsGroup, { unlessRootHas, onEntry }).catch((error: NodeJS.ErrnoException) => {
    // The file system is read-only or does not support groups. Kubernetes starts the Pod anyway.
    if (['EROFS', 'EPERM', 'ENOTSUP'].includes(error.code ?? '')) return;
    throw new KontikiError(
      'RUNTIME_VOLUME',
      `fsGroup ${fsGroup} cannot be applied: ${errorMessageOf(error)}`,
      'later',
      error,
    );
  });
}

/**
 * Applies fsGroup as Kubernetes does: the group may read and write all existing files, and owns files created later.
 * With `unlessRootHas`, nothing is done if the top directory shows that it was applied before.
 */
export async function applyFsGroupToTree(
  path: string,
  gid: number,
  { unlessRootHas = false, onEntry }: { unlessRootHas?: boolean; onEntry?: (() => void) | undefined } = {},
): Promise<void> {
  const root = await stat(path);
  if (unlessRootHas && root.gid === gid && (root.mode & DIRECTORY_BITS) === DIRECTORY_BITS) return;
  for (const entry of await readdir(path, { withFileTypes: true })) {
    const inner = join(path, entry.name);
    onEntry?.();
    if (entry.isDirectory()) await applyFsGroupToTree(inner, gid, { onEntry });
    else {
      await lchown(inner, -1, gid);
      if (entry.isFile()) await chmod(inner, ((await stat(inner)).mode & 0o7777) | FILE_BITS);
    }
  }
  // The top directory is changed last, because its group marks the work as complete. The trailing `/.` makes `lchown`
  // follow the path if it is a symbolic link.
  await lchown(`${path}/.`, -1, gid);
  await chmod(path, (root.mode & 0o7777) | DIRECTORY_BITS);
}
