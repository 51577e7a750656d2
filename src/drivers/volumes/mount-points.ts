/**
 * Creates the mount points for mounts that are nested in other mounts. The engine creates them itself where it can
 * write, but not in a read-only volume, and the container would then never start.
 */
import { closeSync, constants, openSync, statSync } from 'node:fs';
import { join } from 'node:path';
import type { ContainerMount } from '#src/base/ports/runtime.ts';
import { callOnShare } from './share-calls.ts';
import { findShareOnPath } from './shares.ts';
import { openSubPath } from './sub-path.ts';
import { makeMountPoint } from './visible-files.ts';

type Inner = Pick<ContainerMount, 'hostPath' | 'containerPath'>;

/** Splits a container path into its components, treating `/var/run` as `/run`, to which images link it. */
function namesOf(path: string): string[] {
  const parts = path.split('/').filter((part) => part !== '' && part !== '.');
  return parts[0] === 'var' && parts[1] === 'run' ? parts.slice(1) : parts;
}

/**
 * `mounts` are the container's mounts, `opened` the same mounts with their subPaths resolved, and `files` the mounts
 * that the node adds. Only volumes in `folders`, which belong to the Pod itself, are written to; claims and host paths
 * hold other people's data.
 */
export async function makeMountPoints({
  mounts,
  opened,
  files,
  folders,
}: {
  mounts: readonly ContainerMount[];
  opened: readonly ContainerMount[];
  files: readonly Inner[];
  folders: readonly string[];
}): Promise<void> {
  const outers = mounts
    .map((mount, index) => ({ mount, hostPath: opened[index]?.hostPath ?? '', parts: namesOf(mount.containerPath) }))
    .toSorted((a, b) => b.parts.length - a.parts.length);
  for (const inner of [...files, ...opened]) {
    const parts = namesOf(inner.containerPath);
    const outer = outers.find(
      (one) => one.parts.length < parts.length && one.parts.every((part, i) => part === parts[i]),
    );
    if (!outer?.mount.readOnly || !folders.some((folder) => outer.mount.hostPath.startsWith(join(folder, '/'))))
      continue;
    const path = parts.slice(outer.parts.length).join('/');
    // A missing source is left for the engine to report.
    const kind = ((await isDirectory(inner.hostPath)) ?? true) ? 'directory' : 'file';
    if (outer.mount.isWritten && !outer.mount.subPath) makeMountPoint(outer.hostPath, path, kind);
    else makeInside(outer.hostPath, path, kind);
  }
}

async function isDirectory(path: string): Promise<boolean | undefined> {
  const share = findShareOnPath(path);
  if (share !== undefined) return await callOnShare(share, 'isDirectory', path);
  return statSync(path, { throwIfNoEntry: false })?.isDirectory();
}

/**
 * Creates a mount point safely inside a volume in which containers may have created symbolic links.
 * @throws RUNTIME_VOLUME.
 */
function makeInside(root: string, path: string, kind: 'directory' | 'file'): void {
  const cut = kind === 'directory' ? path.length : path.lastIndexOf('/') + 1;
  const opened = openSubPath(root, path.slice(0, cut));
  try {
    if (kind === 'directory') return;
    const { O_CREAT, O_NOFOLLOW, O_RDONLY } = constants;
    closeSync(openSync(join(opened.handle ?? opened.path, path.slice(cut)), O_CREAT | O_NOFOLLOW | O_RDONLY, 0o644));
  } finally {
    opened.close();
  }
}
