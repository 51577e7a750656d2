/**
 * Counts the lines of the source folders for the table in docs/ARCHITECTURE.md. In that table, a bold row begins a group,
 * the folders below it belong to the group, and the last cell of each row is its size.
 */
import { globSync, readFileSync } from 'node:fs';
import { join } from 'node:path';

const ROOT = join(import.meta.dirname, '../..');
const ROW = /^(\| (?:`([\w/-]+)`|\*\*([^*]+)\*\*) .*\|) *([\d,]*) *\|$/gm;

export interface FolderSize {
  /** A folder or a group. */
  name: string;
  stated: number;
  counted: number;
}

const countLines = (folder: string): number =>
  globSync('**/*.{ts,tsx,js,cjs,cts}', { cwd: join(ROOT, folder) })
    .map((file) => readFileSync(join(ROOT, folder, file), 'utf8').split('\n').length - 1)
    .reduce((sum, lines) => sum + lines, 0);

export function measureFolders(table: string): FolderSize[] {
  let group: FolderSize | undefined;
  return [...table.matchAll(ROW)].map(([, , folder, title = '', stated = '']) => {
    const counted = folder === undefined ? 0 : countLines(folder);
    const size = { name: folder ?? title, stated: Number(stated.replaceAll(',', '')), counted };
    if (folder === undefined) group = size;
    else if (group !== undefined) group.counted += counted;
    return size;
  });
}

/** Returns the table with the present sizes, rounded to two digits. */
export function withFolderSizes(table: string): string {
  const counted = new Map(measureFolders(table).map((size) => [size.name, size.counted]));
  return table.replaceAll(ROW, (_row, start: string, folder?: string, title?: string) => {
    const rounded = Number(counted.get(folder ?? title ?? '')!.toPrecision(2));
    return `${start} ${rounded.toLocaleString('en-US')} |`;
  });
}
