/** Measures the file system that holds a path: volumes of Pods may be file systems of their own. */
import { statfs } from 'node:fs/promises';
import { Fault } from '#src/base/fault.ts';
import type { DiskSpace } from '#src/base/ports/volumes.ts';

/** A volume whose server is gone answers never, and holds one of the few threads for files until then. */
const PENDING_MAX = 2;
const ANSWER_MS = 1000;
const pending = new Set<string>();

/** Faults: RUNTIME_VOLUME when it does not answer. */
export async function diskSpace(hostPath: string): Promise<DiskSpace> {
  const late = (): Fault => new Fault('RUNTIME_VOLUME', `the file system of ${hostPath} does not answer`, 'later');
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
    asked.catch(() => undefined); // The race reports the error, or it comes too late.
  }
}
