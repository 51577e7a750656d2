/** Keeps docs/reference/modules.md true. The compiler checks the examples, and so that the names which they import exist. */
import { globSync, readFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import test from 'ava';

const root = fileURLToPath(new URL('../../', import.meta.url));
const read = (path: string): string => readFileSync(join(root, path), 'utf8');

const ROW = /^\| `(\S+)` +\|([^|]+)/gm;
const OWN_IMPORT = /^import (type )?([^;]+?) from '((?:#|kontiki\b|(?:\.\.\/)+(?:src|actors)\/)[^']*)'/gm;

const qualified = (module: string, names: string): string[] =>
  (names.match(/\w+/g) ?? []).map((name) => `${module}: ${name}`);

const imports = globSync(['cluster-config/**/*.{ts,js,mjs}', 'docs/**/*.md', 'README.md'], { cwd: root }).flatMap(
  (file) =>
    [...read(file).matchAll(OWN_IMPORT)].map(([, type, names = '', module = '']) => ({
      file,
      module,
      names,
      isType: type !== undefined,
    })),
);

test('modules.md lists what the package exports and the examples import, and nothing else', (t) => {
  const listed = [...read('docs/reference/modules.md').matchAll(ROW)].flatMap(([, module = '', names = '']) =>
    qualified(module, names),
  );
  const exported = [
    ...Object.keys(createRequire(import.meta.url)('kontiki') as object),
    ...(read('src/index.d.cts').match(/(?<=^export \w+ )\w+/gm) ?? []),
  ];
  const used = [
    ...qualified('kontiki', exported.join(' ')),
    ...imports.flatMap(({ module, names }) => qualified(module, names)),
  ];
  t.deepEqual(listed.toSorted(), [...new Set(used)].toSorted());
});

test('the examples import only types from the sources, so that their copies run outside a checkout', (t) => {
  t.deepEqual(
    imports.filter(({ module, isType }) => module !== 'kontiki' && !isType),
    [],
  );
});
