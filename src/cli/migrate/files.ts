/** Reads the objects of an old cluster from files, folders and standard input. */
import { readdir, readFile, stat } from 'node:fs/promises';
import { join } from 'node:path';
import { buffer } from 'node:stream/consumers';
import { errorMessageOf, KontikiError } from '#src/base/errors.ts';
import { decodeText } from '#src/base/text.ts';
import { splitExportDocuments } from './documents.ts';
import type { ExportedObjects } from './objects.ts';

export const badExport = (why: string, cause?: unknown): KontikiError =>
  new KontikiError('CLI_BAD_EXPORT', why, 'never', cause);

/** @throws CLI_BAD_EXPORT. A file that is only found in a folder, and cannot be read, is noted instead. */
export async function readExportPath(path: string, into: ExportedObjects): Promise<void> {
  try {
    if (path === '-' || !(await stat(path)).isDirectory()) return await readExportFile(path, into);
    const names = (await readdir(path, { recursive: true })).filter(
      (name) => /\.(?:ya?ml|json)$/.test(name) && !/(?:^|\/)\./.test(name),
    );
    for (const name of names.toSorted())
      await readExportFile(join(path, name), into).catch((error: unknown) =>
        into.unread.push(`${join(path, name)}: ${errorMessageOf(error)}`),
      );
  } catch (error) {
    throw badExport(`${path}: ${errorMessageOf(error)}`, error);
  }
}

async function readExportFile(file: string, into: ExportedObjects): Promise<void> {
  const text = decodeText(file === '-' ? await buffer(process.stdin) : await readFile(file));
  const before = into.unread.length;
  for (const [i, document] of splitExportDocuments(text).entries()) await into.add(document, `document ${i + 1}`);
  into.unread.push(...into.unread.splice(before).map((note) => `${file}: ${note}`));
}
