/** Checks that a user's module is loaded as ESM or CommonJS according to its syntax, whatever its project declares. */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test, { type ExecutionContext } from 'ava';
import { loadFreshModuleExport } from '#src/host/rules-module.ts';

function projectWith(t: ExecutionContext, files: Record<string, string>): string {
  const folder = mkdtempSync(join(tmpdir(), 'kt-user-modules-'));
  t.teardown(() => rmSync(folder, { recursive: true }));
  for (const [name, text] of Object.entries({ 'package.json': '{ "type": "commonjs" }', ...files }))
    writeFileSync(join(folder, name), text);
  return folder;
}

test.serial(
  'in a CommonJS project, a module and its imports may use export, and are reloaded for each run',
  async (t) => {
    const folder = projectWith(t, {
      'rules.ts': "import { next } from './counter.js';\nexport default next() as number;",
      'counter.js': 'let count = 0;\nexport const next = () => (count += 1);',
    });
    t.deepEqual(
      [await loadFreshModuleExport(join(folder, 'rules.ts')), await loadFreshModuleExport(join(folder, 'rules.ts'))],
      [1, 1],
    );
  },
);

test.serial('a user module with CommonJS syntax is loaded as CommonJS', async (t) => {
  const folder = projectWith(t, {
    'rules.ts': "import type { A } from './a.ts';\nmodule.exports = { name: require('node:path').sep };",
  });
  t.deepEqual(await loadFreshModuleExport(join(folder, 'rules.ts')), { name: '/' });
});
