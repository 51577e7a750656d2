/**
 * Which files can notice a change: those that load the changed file or name it, directly or through others. What is only a type is
 * left out, for `tsc` judges that.
 */
import { readdirSync, readFileSync } from 'node:fs';
import { dirname, join, normalize, relative } from 'node:path';

const FOLDERS = ['src', 'actors', 'test', 'cluster-config', 'docs', '.build', '.ci'];
const IS_SOURCE = /\.(?:ts|tsx|js|mjs)$/;
/** A part that starts the program as a process of its own does not load it. */
const PROGRAM = 'src/main.ts';

export interface Imports {
  tests: string[];
  /** Each file that can notice a change of one of `changed`, with the number of steps to the nearest of them. */
  noticing(changed: Iterable<string>): Map<string, number>;
}

/** Paths are relative to `root`, in and out. What lies in no folder of `folders` is not looked at. */
export function readImports(root: string, folders: readonly string[] = FOLDERS): Imports {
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
    const source = readFileSync(join(root, file), 'utf8');
    for (const used of namedBy(file, source, { files, filesIn })) append(usersOf, used, file);
  }
  return {
    tests: [...files].filter((file) => file.endsWith('.test.ts')),
    noticing(changed) {
      const steps = new Map([...changed].map((file) => [file, 0]));
      // The loop also comes to what is added meanwhile: all at one step, then all at two.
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

/** What stands in quotes: `'./NAME'`, `'#src/NAME'`, `'docs/PAGE'`, or a folder such as `'../fixtures/'`. */
function namedBy(file: string, source: string, { files, filesIn }: Tree): Set<string> {
  const named = new Set<string>();
  const code = source.replace(/^(?:import|export) type [^;]*;/gm, '').replace(/\/\*.*?\*\//gs, '');
  for (const [, quoted, template] of code.matchAll(/'([^'\n]+)'|`([^`$\n]+)`/g)) {
    const name = quoted ?? template ?? '';
    if (!/^[#.\w].*\/./.test(name) || /^[./]+$/.test(name)) continue;
    const places = name.startsWith('#') ? [name.slice(1)] : [join(dirname(file), name), normalize(name)];
    for (const place of places) {
      if (files.has(place)) named.add(place);
      // The program itself reads no sources that way.
      for (const within of filesIn.get(place.replace(/\/$/, '')) ?? [])
        if (!file.startsWith('src/') || !IS_SOURCE.test(within)) named.add(within);
    }
  }
  named.delete(file);
  if (file.startsWith('src/')) named.delete(PROGRAM);
  return named;
}
