/** Completes the entries of an image's layer with the folders above them. */
import { dirname } from 'node:path';
import type { TarEntry } from './tar.ts';

/**
 * An engine creates a folder that the layer does not list with a mode of its own choice. Rootless Docker 20.10 chooses 0600,
 * so only root could start a program or load a library below it. Paths are relative, and folders come first in the result.
 */
export function withParentFolders(entries: readonly TarEntry[]): TarEntry[] {
  const missing = new Set<string>();
  for (const { path } of entries)
    for (let above = dirname(path); above !== dirname(above); above = dirname(above)) missing.add(above);
  for (const { path } of entries) missing.delete(path);
  const folders = [
    ...entries.filter(({ type }) => type === 'directory'),
    ...[...missing].map((path): TarEntry => ({ path, type: 'directory' })),
  ];
  return [
    ...folders.toSorted((a, b) => (a.path < b.path ? -1 : 1)),
    ...entries.filter(({ type }) => type !== 'directory'),
  ];
}
