/** Tests which npm packages are copied into the nodes' image. */
import { mkdirSync, mkdtempSync, realpathSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, relative } from 'node:path';
import test from 'ava';
import { dependencyTarEntries } from '#src/cli/container/program-files.ts';

test("the nodes' image includes an installed package's hoisted, nested and linked dependencies, and nothing else of its project", (t) => {
  const project = realpathSync(mkdtempSync(join(tmpdir(), 'kt-packages-')));
  t.teardown(() => rmSync(project, { recursive: true }));
  const packages = {
    'node_modules/kontiki': { dependencies: { hoisted: '1', linked: '1' }, optionalDependencies: { native: '1' } },
    'node_modules/hoisted': { dependencies: { nested: '2' } },
    'node_modules/hoisted/node_modules/nested': { peerDependencies: { hoisted: '1' } },
    'node_modules/hoisted/node_modules/unused': {},
    'node_modules/nested': {},
    'node_modules/native': {},
    'store/linked': {},
  };
  for (const [folder, manifest] of Object.entries(packages)) {
    mkdirSync(join(project, folder), { recursive: true });
    writeFileSync(join(project, folder, 'package.json'), JSON.stringify(manifest));
  }
  symlinkSync(join(project, 'store/linked'), join(project, 'node_modules/linked'));
  const entries = dependencyTarEntries(join(project, 'node_modules/kontiki'));
  t.deepEqual(
    entries.map((entry) => relative(project, `/${entry.path}`) + (entry.type === 'link' ? ` -> ${entry.target}` : '')),
    [
      'node_modules/hoisted/package.json',
      'store/linked/package.json',
      'node_modules/hoisted/node_modules/nested/package.json',
      'node_modules/linked -> ../store/linked',
    ],
  );
});
