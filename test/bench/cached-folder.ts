/** Keeps what benchmarks download or unpack in ~/.cache/kontiki-bench. Remove that folder to fetch everything anew. */
import { existsSync, mkdirSync, renameSync, rmSync } from 'node:fs';
import { homedir } from 'node:os';
import { join } from 'node:path';

/** Returns the folder of this name. If it is missing, `fill` fills it first; a partly filled one is never returned. */
export function cachedFolder(name: string, fill: (folder: string) => void): string {
  const folder = join(homedir(), '.cache/kontiki-bench', name);
  if (existsSync(folder)) return folder;
  console.error(`preparing ${folder}`);
  const partial = `${folder}.${process.pid}`;
  mkdirSync(partial, { recursive: true });
  try {
    fill(partial);
    renameSync(partial, folder);
  } finally {
    rmSync(partial, { recursive: true, force: true });
  }
  return folder;
}
