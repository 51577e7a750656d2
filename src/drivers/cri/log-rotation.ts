/** Rotates the logs of containerd's containers: containerd writes them, but does not limit their size. */
import { renameSync, statSync } from 'node:fs';
import { rotateLog } from '#src/base/rotate-log.js';
import type { CriEngine } from './client.ts';

/** The size at which a log is rotated, as with Docker. One earlier file of the same size is kept. */
export const CRI_LOG_BYTES_MAX = 10 * 1024 * 1024;
const POLL_MS = 10_000;

/** Checks a running container's log periodically. */
export function createCriLogRotation(
  engine: CriEngine,
  bytesMax = CRI_LOG_BYTES_MAX,
  lookMs = POLL_MS,
): (id: string, path: string) => Promise<void> {
  const lookedAtMs = new Map<string, number>();
  return async (id, path) => {
    const now = performance.now();
    if (now - (lookedAtMs.get(id) ?? -Infinity) < lookMs) return;
    // Drops the entries of containers that have exited in the meantime.
    for (const [one, atMs] of lookedAtMs) if (now - atMs > 10 * lookMs) lookedAtMs.delete(one);
    lookedAtMs.set(id, now);
    if ((statSync(path, { throwIfNoEntry: false })?.size ?? 0) <= bytesMax) return;
    await rotateLog(path, { move: renameSync, reopen: () => engine.call('ReopenContainerLog', { containerId: id }) });
  };
}
