/** Tests which test files `npm run test:near` runs after a change, and the reasons it gives for skipping the others. */
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import test, { type ExecutionContext } from 'ava';
import { readImports, type Imports } from '#test/scripts/imports.ts';
import { choose } from '#test/scripts/near.ts';

const FILES = {
  'src/leaf.ts': `export const leaf = 1;`,
  'src/part.ts': `import { leaf } from './leaf.ts';\n// It's on its own.\nexport { leaf };`,
  'src/starter.ts': `export const main = new URL('./main.ts', import.meta.url);`,
  'src/main.ts': `import './part.ts';`,
  'src/typed.ts': `import type {\n  leaf,\n} from './leaf.ts';`,
  'test/leaf.test.ts': `import { leaf } from '#src/leaf.ts';`,
  'test/part.test.ts': `const { leaf } = await import('#src/part.ts');`,
  'test/program.e2e.test.ts': `run('src/main.ts');`,
  'test/starter.test.ts': `import '#src/starter.ts';`,
  'test/typed.test.ts': `import '#src/typed.ts';`,
  'test/folder.test.ts': `read(new URL('../docs/old/', import.meta.url));`,
  'docs/old/page.md': '',
  'actors/life.ts': '',
  'cluster-config/a.yaml': '',
  '.build/build.ts': '',
  '.ci/run.ts': '',
};

function tree(t: ExecutionContext): Imports {
  const root = mkdtempSync(join(tmpdir(), 'kontiki-near-'));
  t.teardown(() => rmSync(root, { recursive: true }));
  for (const [path, text] of Object.entries(FILES)) {
    mkdirSync(dirname(join(root, path)), { recursive: true });
    writeFileSync(join(root, path), text);
  }
  return readImports(root);
}

const noticing = (imports: Imports, changed: string): unknown =>
  Object.fromEntries([...imports.noticing([changed])].filter(([file]) => file.endsWith('.test.ts')));

test('a test file depends on what it imports or names, at any depth, but not on type-only imports', (t) => {
  const imports = tree(t);
  t.deepEqual(noticing(imports, 'src/leaf.ts'), {
    'test/leaf.test.ts': 1,
    'test/part.test.ts': 2,
    'test/program.e2e.test.ts': 3,
  });
  t.deepEqual(noticing(imports, 'docs/old/page.md'), { 'test/folder.test.ts': 1 });
  t.deepEqual(noticing(imports, 'src/main.ts'), { 'test/program.e2e.test.ts': 1 });
});

test('test:near runs the tests most closely related to a change that fit the time budget, longest first, and explains each skipped test', (t) => {
  const imports = tree(t);
  const chosen = (changed: string, seconds: Record<string, number> = {}): unknown => {
    const { run, left } = choose({
      changed: [changed],
      imports,
      tests: imports.tests.toSorted(),
      secondsOf: (file) => seconds[file] ?? 1,
    });
    return [run, Object.fromEntries(left)];
  };
  const clusters = { "they are too slow; 'npm run test:e2e' runs them": ['test/program.e2e.test.ts'] };
  t.deepEqual(chosen('src/leaf.ts', { 'test/part.test.ts': 5 }), [
    ['test/part.test.ts', 'test/leaf.test.ts'],
    clusters,
  ]);
  t.deepEqual(chosen('src/leaf.ts', { 'test/part.test.ts': 1e6 }), [
    ['test/leaf.test.ts'],
    { ...clusters, 'there is no time for them, and others are nearer to the change': ['test/part.test.ts'] },
  ]);
  t.deepEqual(chosen('package.json'), [
    imports.tests.filter((file) => file !== 'test/program.e2e.test.ts').toSorted(),
    clusters,
  ]);
  t.deepEqual(chosen('LICENSE'), [[], {}]);
});
