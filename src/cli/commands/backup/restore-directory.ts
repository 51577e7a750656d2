/** What is in the way of a restore into a data directory. */
import { type Dirent, readdirSync } from 'node:fs';
import { join } from 'node:path';
import { GIT_IGNORE } from '#src/host/git-ignore.ts';

/** Leaves out folders without files: on a new machine, they are the disks that were mounted for the node. */
export const listOccupiedEntries = (directory: string): string[] =>
  readdirSync(directory, { withFileTypes: true })
    .filter((entry) => entry.name !== GIT_IGNORE && isOccupied(entry))
    .map(({ name }) => name);

function isOccupied(entry: Dirent): boolean {
  if (!entry.isDirectory()) return true;
  if (entry.name === 'lost+found') return false;
  try {
    return readdirSync(join(entry.parentPath, entry.name), { withFileTypes: true }).some(isOccupied);
  } catch {
    return true; // A folder that cannot be read may have anything.
  }
}
