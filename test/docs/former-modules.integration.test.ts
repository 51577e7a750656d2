/** Tests that no path of the npm package stops resolving unnoticed. test/e2e/package.test.ts imports the former paths. */
import { execFileSync } from 'node:child_process';
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import test from 'ava';
import { PROGRAM_ROOT } from '#src/local/bundles.ts';
import { hasCommit, LAST_RELEASE } from '#test/support/earlier-release.ts';
import { needs } from '#test/support/needs.ts';
import { COPIED_FILES, DELETED_MODULES, MODULES_MOVED_TO_TESTS, RENAMED_MODULES } from '../../.build/former-modules.ts';

const MOVED = { ...RENAMED_MODULES, ...COPIED_FILES, ...MODULES_MOVED_TO_TESTS };
const FORMER = [...Object.keys(MOVED), ...DELETED_MODULES];

const exists = (path: string): boolean => existsSync(join(PROGRAM_ROOT, path));

needs(`the commit ${LAST_RELEASE}`, hasCommit(LAST_RELEASE))(
  'every module of the latest release is at its path or listed in .build/former-modules.ts',
  (t) => {
    const list = ['ls-tree', '-r', '--name-only', LAST_RELEASE, 'src', 'actors'];
    const files = execFileSync('git', list, { cwd: PROGRAM_ROOT, encoding: 'utf8' }).trim().split('\n');
    const packaged = files.filter((path) => !path.startsWith('src/page/') && !path.endsWith('.d.ts'));
    t.deepEqual(
      packaged.filter((path) => !exists(path) && !FORMER.includes(path)),
      [],
    );
  },
);

test('a former path hides no present module, and leads to modules that exist', (t) => {
  t.deepEqual(FORMER.filter(exists), []);
  t.deepEqual(
    Object.values(MOVED)
      .flat()
      .filter((path) => !exists(path)),
    [],
  );
});
