/** Notifies a foreground `kontiki up` that `kontiki down` in another terminal has stopped its cluster. */
import { statSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { writePrivateFileAtomically } from '#src/host/cluster-files.ts';
import type { ClusterFileLayout } from './layout.ts';

/** The file that every `kontiki down` writes. It is hidden because it is not part of the cluster's data. */
const NOTE = '.down';
const POLL_MS = 500;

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
 * Resolves with true when another command has stopped the current cluster, or with false if `signal` is aborted first.
 */
export async function waitForClusterDown(layout: ClusterFileLayout, signal: AbortSignal): Promise<boolean> {
  const life = lifeOf(layout);
  while (!signal.aborted) {
    if (lifeOf(layout) !== life) return true;
    // An aborted sleep is not an error.
    await sleep(POLL_MS, undefined, { signal }).catch(() => undefined);
  }
  return false;
}
