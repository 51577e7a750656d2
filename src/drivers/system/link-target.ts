/** Reads a symbolic link that another process may remove at any moment. */
import { readlinkSync } from 'node:fs';

/** The errors of readlink(2) for a path that is missing, or is no link. */
const NO_LINK = new Set<unknown>(['ENOENT', 'ENOTDIR', 'EINVAL']);

/**
 * Returns the target of a link, or undefined if the path is no link. It makes one system call: the nodes of all clusters
 * on a machine share folders such as /var/lib/kubelet, so a link that `lstat` has just seen may be gone.
 */
export function readLinkTarget(path: string): string | undefined {
  try {
    return readlinkSync(path);
  } catch (error) {
    if (NO_LINK.has((error as NodeJS.ErrnoException).code)) return undefined;
    throw error;
  }
}
