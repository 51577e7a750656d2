/**
 * Tests of which commit the program reports in its version: in a checkout, a worktree, an archive, and a copy without
 * commit information.
 */
import { execFileSync } from 'node:child_process';
import { cpSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test from 'ava';
import { findProgramCommit } from '#src/host/commit.ts';
import { formatKontikiVersion, KONTIKI_VERSION, versionInfo } from '#src/node/version.ts';

const COMMIT = 'abc1234def'.repeat(4);
/** The regular expression from semver.org. Clients such as Helm reject a version that does not match it. */
const SEMVER =
  /^(0|[1-9]\d*)\.(0|[1-9]\d*)\.(0|[1-9]\d*)(?:-((?:0|[1-9]\d*|\d*[a-zA-Z-][0-9a-zA-Z-]*)(?:\.(?:0|[1-9]\d*|\d*[a-zA-Z-][0-9a-zA-Z-]*))*))?(?:\+([0-9a-zA-Z-]+(?:\.[0-9a-zA-Z-]+)*))?$/;

test('the version contains the release and the commit, and the Kubernetes gitVersion remains valid semver', (t) => {
  t.is((JSON.parse(readFileSync('package.json', 'utf8')) as { version: string }).version, KONTIKI_VERSION);
  t.is(formatKontikiVersion(COMMIT), `${KONTIKI_VERSION}+abc1234`);
  t.is(formatKontikiVersion(), KONTIKI_VERSION);
  const { gitVersion, gitCommit } = versionInfo(COMMIT);
  t.is(gitVersion, `v1.38.0+kontiki.${KONTIKI_VERSION}.abc1234`);
  t.is(gitCommit, COMMIT);
  t.is(versionInfo(COMMIT, 'arm64').platform, 'linux/arm64');
  for (const text of [gitVersion.slice(1), versionInfo().gitVersion.slice(1), formatKontikiVersion(COMMIT)])
    t.regex(text, SEMVER);
});

test('findProgramCommit finds the commit of a checkout, a worktree and an archive, and none for a plain copy', (t) => {
  const folder = mkdtempSync(join(tmpdir(), 'kontiki-commit-'));
  t.teardown(() => rmSync(folder, { recursive: true }));
  const main = join(folder, 'main');
  const git = (...args: string[]): string =>
    execFileSync('git', ['-C', main, '-c', 'user.name=a', '-c', 'user.email=a@b', ...args], {
      encoding: 'utf8',
    }).trim();
  mkdirSync(join(main, 'src'), { recursive: true });
  for (const file of ['.gitattributes', 'src/commit.txt']) cpSync(file, join(main, file));
  git('init', '-q', '-b', 'main');
  t.is(findProgramCommit(main), undefined, 'before the first commit');
  git('add', '.');
  git('commit', '-q', '-m', 'first');
  const head = git('rev-parse', 'HEAD');
  t.is(findProgramCommit(main), head);
  git('pack-refs', '--all');
  t.is(findProgramCommit(main), head, 'in packed-refs');
  git('checkout', '-q', '--detach');
  t.is(findProgramCommit(main), head, 'of no branch');

  const worktree = join(folder, 'worktree');
  git('worktree', 'add', '-q', '-b', 'other', worktree);
  writeFileSync(join(worktree, 'more'), '');
  execFileSync('git', ['-C', worktree, 'add', '.']);
  execFileSync('git', ['-C', worktree, '-c', 'user.name=a', '-c', 'user.email=a@b', 'commit', '-q', '-m', 'second']);
  t.is(findProgramCommit(worktree), git('rev-parse', 'other'));
  t.not(findProgramCommit(worktree), head);

  const archive = join(folder, 'archive');
  mkdirSync(archive);
  git('archive', '-o', join(folder, 'archive.tar'), 'HEAD');
  execFileSync('tar', ['-xf', join(folder, 'archive.tar'), '-C', archive]);
  t.is(findProgramCommit(archive), head);

  const copy = join(folder, 'copy');
  mkdirSync(join(copy, 'src'), { recursive: true });
  cpSync(join(main, 'src/commit.txt'), join(copy, 'src/commit.txt'));
  t.is(findProgramCommit(copy), undefined);
});
