/**
 * Keeps the node's problems in a file in its data directory, where they can be read even when the node or the cluster
 * does not respond.
 */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { parseNodeProblems } from '#src/api/node-problems.ts';
import { createLoop } from '#src/base/loop.ts';
import type { Log } from '#src/base/ports/log.ts';
import type { Problem } from '#src/base/ports/problems.ts';
import { unrefClock } from '#src/drivers/clock.ts';
import { writePrivateFileAtomically } from './cluster-files.ts';
import { open } from 'node:fs/promises';

export const PROBLEMS_FILE = 'problems.json';
const CHECK_MS = 2000;
/** The file is padded to this size, so that a full disk can still record that it is full. */
const RESERVED_BYTES = 8192;

/** Keeps the file updated until the process exits. Call this once the node holds the lock of the directory. */
export function keepProblemsFileUpdated(data: string, log: Log): void {
  const path = join(data, PROBLEMS_FILE);
  let written = '';
  createLoop({
    clock: unrefClock,
    log,
    pauseMs: CHECK_MS,
    problem: {
      part: 'data-directory',
      effect: 'The list of problems cannot be read while this node is down, and other writes may fail, too.',
      remedy: 'Check the free space and the permissions of the data directory.',
    },
    async run() {
      const text = `${JSON.stringify({ problems: log.problems.list() }, null, 2).padEnd(RESERVED_BYTES - 1)}\n`;
      if (text === written) return;
      await writePrivateFileAtomically(path, text).catch(async (error: unknown) => {
        await overwrite(path, text).catch(() => undefined); // The first error is the more informative one.
        throw error;
      });
      written = text;
    },
  }).start(0);
}

/** Overwrites the file in place, which needs no new disk blocks. */
async function overwrite(path: string, text: string): Promise<void> {
  const file = await open(path, 'r+');
  try {
    await file.writeFile(text);
    await file.truncate(Buffer.byteLength(text));
  } finally {
    await file.close();
  }
}

/** Reads the problems that the node of this directory last wrote. */
export function readProblemsFile(data: string): Problem[] {
  try {
    return parseNodeProblems(
      (JSON.parse(readFileSync(join(data, PROBLEMS_FILE), 'utf8')) as { problems?: unknown }).problems,
    );
  } catch {
    return []; // No node of this release has run there, or this user may not read the file.
  }
}
