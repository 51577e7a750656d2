/** Writes SHA256SUMS, in the format of `sha256sum --check`. */
import { hash } from 'node:crypto';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';

const FILE = 'SHA256SUMS';

/** Lists the files of `folder` with these names, and returns the text. */
export function writeChecksums(folder: string, names: readonly string[]): string {
  const listed = names.filter((name) => name !== FILE).toSorted();
  const text = listed.map((name) => `${hash('sha256', readFileSync(join(folder, name)))}  ${name}\n`).join('');
  writeFileSync(join(folder, FILE), text);
  return text;
}
