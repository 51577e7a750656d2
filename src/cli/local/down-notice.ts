/** Notifies a foreground `kontiki up` that its cluster has stopped: by `kontiki down` in another terminal, or otherwise. */
import { statSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { writePrivateFileAtomically } from '#src/host/cluster-files.ts';
import type { ClusterFileLayout } from '#src/local/layout.ts';

/** The file that every `kontiki down` writes. It is hidden because it is not part of the cluster's data. */
const NOTE = '.down';
const POLL_MS = 1000;
/** How many checks in a row must find no node. A cluster's only node is away for a moment when it is restarted. */
const GONE_CHECKS = 10;

export async function writeClusterStoppedMarker({ directory }: ClusterFileLayout): Promise<void> {
  try {
    await writePrivateFileAtomically(join(directory, NOTE), `${new Date().toISOString()}\n`);
  } catch {
    // The disk is full or belongs to another user. The nodes are stopped anyway.
  }
}

/** Returns a fingerprint that changes with every `down`, with `up --fresh`, and when the directory is removed. */
function lifeOf({ directory, shapeFile, containerFile }: ClusterFileLayout): string {
  return [join(directory, NOTE), shapeFile, containerFile]
    .map((path) => statSync(path, { throwIfNoEntry: false }))
    .map((found) => (found === undefined ? '-' : `${found.ino} ${found.mtimeMs}`))
    .join(' ');
}

/**
 * Resolves when another command has stopped the current cluster (`down`), when `isRunning` has found no node for a while
 * (`gone`), or when `signal` is aborted.
 */
export async function waitForClusterDown(
  layout: ClusterFileLayout,
  { signal, isRunning, pollMs = POLL_MS }: { signal: AbortSignal; isRunning: () => Promise<boolean>; pollMs?: number },
): Promise<'down' | 'gone' | 'interrupted'> {
  const life = lifeOf(layout);
  let misses = 0;
  while (!signal.aborted) {
    if (lifeOf(layout) !== life) return 'down';
    // An engine that does not answer may still run the nodes.
    misses = (await isRunning().catch(() => true)) ? 0 : misses + 1;
    if (misses >= GONE_CHECKS) return 'gone';
    // An aborted sleep is not an error.
    await sleep(pollMs, undefined, { signal }).catch(() => undefined);
  }
  return 'interrupted';
}
