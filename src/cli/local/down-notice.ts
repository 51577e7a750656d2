/** Tells an `up` in the foreground that `kontiki down` in another terminal has ended its cluster. */
import { statSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { writeClusterFile } from '#src/host/cluster-files.ts';
import type { Layout } from './layout.ts';

/** Each `down` writes this file. It is hidden, because it is no part of the cluster. */
const NOTE = '.down';
const LOOK_MS = 500;

export async function noteDown({ directory }: Layout): Promise<void> {
  try {
    await writeClusterFile(join(directory, NOTE), `${new Date().toISOString()}\n`);
  } catch {
    // The disk is full or belongs to another user: the nodes end nevertheless.
  }
}

/** A text that changes with each `down`, with `up --fresh`, and when the directory is removed. */
function lifeOf({ directory, shapeFile, containerFile }: Layout): string {
  return [join(directory, NOTE), shapeFile, containerFile]
    .map((path) => statSync(path, { throwIfNoEntry: false }))
    .map((found) => (found === undefined ? '-' : `${found.ino} ${found.mtimeMs}`))
    .join(' ');
}

/** Resolves with true when the present cluster has ended, with false when `signal` comes first. */
export async function untilEnded(layout: Layout, signal: AbortSignal): Promise<boolean> {
  const life = lifeOf(layout);
  while (!signal.aborted) {
    if (lifeOf(layout) !== life) return true;
    // An abort of the wait is no failure.
    await sleep(LOOK_MS, undefined, { signal }).catch(() => undefined);
  }
  return false;
}
