/**
 * Checks that the developer documentation covers every source folder with correct paths and names, and that the sources
 * have no import cycles.
 */
import { existsSync, readdirSync, readFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import test from 'ava';
import { measureFolders } from '#test/support/folder-sizes.ts';
import { partOf } from '#test/support/page-part.ts';

const root = fileURLToPath(new URL('../../', import.meta.url));
const page = ['docs/ARCHITECTURE.md', 'docs/CONTRIBUTING.md', 'docs/developers/internals.md']
  .map((name) => readFileSync(join(root, name), 'utf8'))
  .join('\n');

const FOLDER_ROW = /^\| `([\w/-]+)` +\| [^|]+ \| (?:`([\w./-]+)`)?/gm;
/** A path in a code span: `src/consensus/raft/rules.ts`, `src/health/why/`, `.build/package.mjs`. */
const PATH = /`((?:src|actors|test|cluster-config|\.build|\.ci|\.oxlint)\/[\w./-]*)`/g;
/** Matches a file followed by a name in brackets that the file must contain. */
const NAMED = /`([\w./-]+\.\w+)` \(`(\w+)`\)/g;

test('the developer documentation has a table row with the entry file of every source folder', (t) => {
  const rows = [...page.matchAll(FOLDER_ROW)].map(([, folder = '', entry]) => ({ folder, entry }));
  const folders = readdirSync(join(root, 'src'), { withFileTypes: true }).filter((entry) => entry.isDirectory());
  const wanted = ['actors', ...folders.map(({ name }) => `src/${name}`)];
  t.deepEqual(rows.map(({ folder }) => folder).toSorted(), wanted.toSorted());
  for (const { folder, entry = '' } of rows) t.true(existsSync(join(root, folder, entry)), `${folder} has no ${entry}`);
});

/** Rounding takes up to 5 % of this. The rest spares most commits a new table. */
const SIZE_DRIFT_MAX = 0.15;

test('the sizes of the source folders and their groups are about right', (t) => {
  const sizes = measureFolders(partOf('folder-sizes.ts'));
  t.is(sizes.length, [...page.matchAll(FOLDER_ROW)].length + 4, 'every folder has a size, and so have the four groups');
  for (const { name, stated, counted } of sizes)
    t.true(
      Math.abs(stated - counted) <= counted * SIZE_DRIFT_MAX,
      `${name} has ${counted} lines, not ${stated}; run 'npm run generate -- folder-sizes'`,
    );
});

test('every path in the developer documentation exists, relative to the repository root', (t) => {
  const paths = [...page.matchAll(PATH)].map(([, path = '']) => path);
  t.true(paths.length > 60, 'the pattern finds the paths');
  for (const path of paths) t.true(existsSync(join(root, path)), `${path} is not there`);
});

test('every name that the developer documentation gives in brackets after a file occurs in that file', (t) => {
  const named = [...page.matchAll(NAMED)];
  t.true(named.length > 3, 'the pattern finds the names');
  for (const [, path = '', name = ''] of named)
    t.regex(readFileSync(join(root, path), 'utf8'), new RegExp(`\\b${name}\\b`), `${path} has no ${name}`);
});

const IMPORT = /^(?:import|export) [^;]*? from '([#.][^']+)';|\bimport\('([#.][^']+)'\)/gm;

/** Returns the import graph of the sources, including type imports. */
function importsOf(): Map<string, string[]> {
  const files = ['src', 'actors'].flatMap((folder) =>
    readdirSync(join(root, folder), { recursive: true, encoding: 'utf8' }).map((file) => join(folder, file)),
  );
  const sources = new Set(files.filter((file) => /(?<!\.d)\.tsx?$/.test(file)));
  const imports = new Map<string, string[]>();
  for (const file of sources) {
    const found = [...readFileSync(join(root, file), 'utf8').matchAll(IMPORT)].map(([, from, later]) => {
      const name = from ?? later ?? '';
      return name.startsWith('#') ? name.slice(1) : join(dirname(file), name);
    });
    imports.set(
      file,
      found.filter((name) => sources.has(name)),
    );
  }
  return imports;
}

/** Finds import cycles as strongly connected components (Tarjan 1972). */
function circlesIn(imports: ReadonlyMap<string, readonly string[]>): string[][] {
  const circles: string[][] = [];
  const numbers = new Map<string, number>();
  const open: string[] = [];
  /** Returns the lowest visit number reachable from the file, among files that are not yet in a component. */
  const visit = (file: string): number => {
    const own = numbers.size;
    numbers.set(file, own);
    const at = open.push(file) - 1;
    let lowest = own;
    for (const next of imports.get(file) ?? []) {
      if (!numbers.has(next)) lowest = Math.min(lowest, visit(next));
      else if (open.includes(next)) lowest = Math.min(lowest, numbers.get(next)!);
    }
    if (lowest === own) circles.push(open.splice(at));
    return lowest;
  };
  for (const file of imports.keys()) if (!numbers.has(file)) visit(file);
  return circles.filter(({ length }) => length > 1);
}

test('the sources have no import cycles, including type imports', (t) => {
  const imports = importsOf();
  t.true(imports.size > 1000 && imports.get('src/node/node.ts')!.length > 20, 'the pattern finds the imports');
  // To avoid a cycle, declare a type in the lower-level file that needs it, or below. A component declares its own
  // interface for what it uses of higher-level components.
  t.deepEqual(circlesIn(imports), []);
});

test('the core imports no other group of folders', (t) => {
  const core = partOf('folder-sizes.ts').split('| **Assembly')[0]!;
  const folders = [...core.matchAll(FOLDER_ROW)].map(([, folder]) => `${folder}/`);
  const isCore = (file: string): boolean => folders.some((folder) => file.startsWith(folder));
  const imported = [...importsOf()].flatMap(([file, imports]) => (isCore(file) ? imports : []));
  t.true(imported.length > 1000, 'the pattern finds the imports');
  t.deepEqual(
    imported.filter((file) => !isCore(file)),
    [],
  );
});

test('circlesIn detects an import cycle in a sample graph', (t) => {
  const imports = new Map([
    ['a', ['b', 'd']],
    ['b', ['c']],
    ['c', ['a']],
    ['d', ['e']],
    ['e', []],
  ]);
  t.deepEqual(
    circlesIn(imports).map((circle) => circle.toSorted()),
    [['a', 'b', 'c']],
  );
});
