/**
 * Places for mounts inside other mounts. The engine makes them itself where it may write; in a volume that a container has
 * read-only it cannot, and the container would never start.
 */
import { closeSync, constants, openSync, statSync } from 'node:fs';
import { join } from 'node:path';
import type { ContainerMount } from '#src/base/ports/runtime.ts';
import { openSubPath } from './sub-path.ts';
import { makeMountPoint } from './visible-files.ts';

type Inner = Pick<ContainerMount, 'hostPath' | 'containerPath'>;

/** Images have `/var/run` as a link to `/run`. */
function namesOf(path: string): string[] {
  const parts = path.split('/').filter((part) => part !== '' && part !== '.');
  return parts[0] === 'var' && parts[1] === 'run' ? parts.slice(1) : parts;
}

/**
 * `mounts` are those of the Pod, `opened` the same without subPath, and `files` those that the node adds. Only volumes in
 * `folders`, which hold the Pod's own, are written to: claims and paths of the host are data of others.
 */
export function makeMountPoints({
  mounts,
  opened,
  files,
  folders,
}: {
  mounts: readonly ContainerMount[];
  opened: readonly ContainerMount[];
  files: readonly Inner[];
  folders: readonly string[];
}): void {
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
    // The engine reports a source that is missing.
    const kind = (statSync(inner.hostPath, { throwIfNoEntry: false })?.isDirectory() ?? true) ? 'directory' : 'file';
    if (outer.mount.isWritten && !outer.mount.subPath) makeMountPoint(outer.hostPath, path, kind);
    else makeInside(outer.hostPath, path, kind);
  }
}

/** Containers may have written links into it. Faults: RUNTIME_VOLUME. */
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
