/** Measures the file system that holds a path, since a Pod's volume may be a file system of its own. */
import { statfs } from 'node:fs/promises';
import { KontikiError } from '#src/base/errors.ts';
import type { DiskSpace } from '#src/base/ports/volumes.ts';
import { isNfsMountPath } from './nfs.ts';

/**
 * The limit on pending calls. A call for a volume whose server is down never returns, and blocks one of the few file
 * I/O threads.
 */
const PENDING_MAX = 2;
const ANSWER_MS = 1000;
const pending = new Set<string>();

/** Measures the space of a file system. @throws RUNTIME_VOLUME if it does not respond. */
export async function measureDiskSpace(hostPath: string): Promise<DiskSpace> {
  const late = (): KontikiError =>
    new KontikiError('RUNTIME_VOLUME', `the file system of ${hostPath} does not answer`, 'later');
  if (isNfsMountPath(hostPath))
    throw new KontikiError('RUNTIME_VOLUME', `${hostPath} is on an NFS server, which may hang`, 'never');
  if (pending.has(hostPath) || pending.size >= PENDING_MAX) throw late();
  pending.add(hostPath);
  const asked = statfs(hostPath).finally(() => pending.delete(hostPath));
  const waited = Promise.withResolvers<never>();
  const timer = setTimeout(() => waited.reject(late()), ANSWER_MS);
  try {
    const { bsize, blocks, bavail, files, ffree } = await Promise.race([asked, waited.promise]);
    return {
      bytes: blocks * bsize,
      availableBytes: bavail * bsize,
      inodes: files,
      inodesFree: files === 0 ? 0 : ffree,
    };
  } finally {
    clearTimeout(timer);
    asked.catch(() => undefined); // The rejection is ignored here: either the race against the timeout reports it, or it arrives too late to matter.
  }
}
