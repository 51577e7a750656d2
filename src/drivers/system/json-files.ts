/** Small files of JSON that appear whole: readers never see half of one. */
import { readFileSync, renameSync, writeFileSync } from 'node:fs';

export function readJson<T>(path: string): T | undefined {
  try {
    return JSON.parse(readFileSync(path, 'utf8')) as T;
  } catch (error) {
    throwUnlessGone(error);
    return undefined; // The file is not written yet; files appear whole by rename.
  }
}

export function writeJson(path: string, value: unknown): void {
  // The environment of a container may have Secrets in it.
  writeFileSync(`${path}.new`, JSON.stringify(value), { mode: 0o600 });
  renameSync(`${path}.new`, path);
}

/** Without a free file descriptor a node knows nothing of a container, least of all that it has ended. */
export function throwUnlessGone(error: unknown): void {
  const { code } = error as NodeJS.ErrnoException;
  if (code === 'EMFILE' || code === 'ENFILE') throw error;
}
