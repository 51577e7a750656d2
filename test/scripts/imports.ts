/**
 * Finds the files that a change can affect: those that import or name the changed file, directly or indirectly.
 * Type-only imports are ignored, because `tsc` checks those.
 */
import { readdirSync, readFileSync } from 'node:fs';
import { dirname, join, normalize, relative } from 'node:path';

const FOLDERS = ['src', 'actors', 'test', 'cluster-config', 'docs', '.build', '.ci'];
const IS_SOURCE = /\.(?:ts|tsx|js|mjs)$/;
const IMPORT = /^import [^;]*;|^export [^;=]* from '.*';|\bimport\('.*'\)/gm;
/**
 * The program's entry file. Code in src/ that names it only starts it as a separate process, so that does not count as
 * an import.
 */
const PROGRAM = 'src/main.ts';

export interface Imports {
  tests: string[];
  /**
   * Returns each file that a change to one of `changed` can affect, with its import distance to the nearest changed
   * file.
   */
  noticing(changed: Iterable<string>): Map<string, number>;
}

/**
 * Reads the import graph of the files in `folders`; other files are ignored. All paths, given and returned, are
 * relative to `root`. With `onlyImports`, naming a file or its folder in another way does not count.
 */
export function readImports(root: string, folders: readonly string[] = FOLDERS, { onlyImports = false } = {}): Imports {
  const files = new Set<string>();
  const filesIn = new Map<string, string[]>();
  for (const folder of folders)
    for (const entry of readdirSync(join(root, folder), { recursive: true, withFileTypes: true })) {
      if (!entry.isFile()) continue;
      const file = relative(root, join(entry.parentPath, entry.name));
      files.add(file);
      for (let above = dirname(file); above !== '.'; above = dirname(above)) append(filesIn, above, file);
    }
  const usersOf = new Map<string, string[]>();
  for (const file of files) {
    if (!IS_SOURCE.test(file)) continue;
    const text = readFileSync(join(root, file), 'utf8');
    const source = onlyImports ? (text.match(IMPORT) ?? []).join('\n') : text;
    for (const used of namedBy(file, source, { files, filesIn })) append(usersOf, used, file);
  }
  return {
    tests: [...files].filter((file) => file.endsWith('.test.ts')),
    noticing(changed) {
      const steps = new Map([...changed].map((file) => [file, 0]));
      // The loop also visits entries added during iteration, which makes this a breadth-first search.
      for (const [file, step] of steps)
        for (const user of usersOf.get(file) ?? []) if (!steps.has(user)) steps.set(user, step + 1);
      return steps;
    },
  };
}

function append(lists: Map<string, string[]>, key: string, value: string): void {
  const list = lists.get(key);
  if (list === undefined) lists.set(key, [value]);
  else list.push(value);
}

interface Tree {
  files: ReadonlySet<string>;
  filesIn: ReadonlyMap<string, readonly string[]>;
}

/**
 * Returns the files that a source names in quotes: `'./NAME'`, `'#src/NAME'`, `'docs/PAGE'`, or a folder such as
 * `'../fixtures/'`.
 */
function namedBy(file: string, source: string, { files, filesIn }: Tree): Set<string> {
  const named = new Set<string>();
  const code = source.replace(/^(?:import|export) type [^;]*;/gm, '').replace(/\/\*.*?\*\//gs, '');
  for (const [, quoted, template] of code.matchAll(/'([^'\n]+)'|`([^`$\n]+)`/g)) {
    const name = quoted ?? template ?? '';
    if (!/^[#.\w].*\/./.test(name) || /^[./]+$/.test(name)) continue;
    const places = name.startsWith('#') ? [name.slice(1)] : [join(dirname(file), name), normalize(name)];
    for (const place of places) {
      if (files.has(place)) named.add(place);
      // A named folder stands for its files, except that code in src/ never reads source files through a folder name.
      for (const within of filesIn.get(place.replace(/\/$/, '')) ?? [])
        if (!file.startsWith('src/') || !IS_SOURCE.test(within)) named.add(within);
    }
  }
  named.delete(file);
  if (file.startsWith('src/')) named.delete(PROGRAM);
  return named;
}
