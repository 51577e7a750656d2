/** Lists a tree that a running node changes. A recursive `readdir` fails if any folder is removed while it runs. */
import { type Dirent, readdirSync } from 'node:fs';
import { join, relative } from 'node:path';

/** Yields all entries below a folder, which must exist. Symbolic links are not followed. */
export function* liveEntriesBelow(folder: string): Generator<Dirent> {
  for (const entry of readdirSync(folder, { withFileTypes: true })) {
    yield entry;
    try {
      if (entry.isDirectory()) yield* liveEntriesBelow(join(folder, entry.name));
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code !== 'ENOENT') throw error;
    }
  }
}

/** Returns the paths of those entries, relative to the folder. */
export const livePathsBelow = (folder: string): string[] =>
  Array.from(liveEntriesBelow(folder), ({ parentPath, name }) => relative(folder, join(parentPath, name)));
