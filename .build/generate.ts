/**
 * `npm run generate`: rewrites every file that follows from a table in the sources, and formats it. With a name, as in
 * `npm run generate -- screenshots`, it runs only that file of generators/, with the remaining arguments.
 */
import { execFileSync, spawnSync } from 'node:child_process';
import { existsSync } from 'node:fs';
import { join } from 'node:path';

/** The other generators need a browser, a compiler, Go or a recording, and run only by name. */
const FROM_SOURCES = [
  'objects',
  'settings-kind',
  'federation/definitions',
  'gateway-api/definitions',
  'snapshots/definitions',
  'faults',
  'experiment-schema',
  'annotations',
  'commands',
  'conformance',
  'differences',
  'fields',
  'folder-sizes',
  'node-settings',
];
const ROOT = join(import.meta.dirname, '..');

const [name, ...args] = process.argv.slice(2);
for (const generator of name === undefined ? FROM_SOURCES : [name]) {
  const file = join(import.meta.dirname, 'generators', `${generator}.ts`);
  if (!existsSync(file)) {
    console.error(`there is no generator '${generator}': name a file of .build/generators, without .ts`);
    process.exit(2);
  }
  const { status } = spawnSync(process.execPath, [file, ...args], { cwd: ROOT, stdio: 'inherit' });
  if (status !== 0) process.exit(status ?? 1);
}
const changed = execFileSync('git', ['diff', '--name-only', '--diff-filter=d'], { cwd: ROOT, encoding: 'utf8' });
const files = changed.split('\n').filter((file) => /\.(md|c?ts)$/.test(file));
if (files.length > 0) execFileSync(join(ROOT, 'node_modules/.bin/oxfmt'), files, { cwd: ROOT, stdio: 'inherit' });
