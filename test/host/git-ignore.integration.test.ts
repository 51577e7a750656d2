/** These tests use git itself to verify that no key file would be committed. */
import { execFileSync } from 'node:child_process';
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync, existsSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { ExecutionContext } from 'ava';
import { findProgram } from '#src/drivers/system/commands.ts';
import { createGitIgnoredDirectory } from '#src/host/cluster-files.ts';
import { writeOutputFile } from '#src/host/output-file.ts';
import { needs } from '#test/support/needs.ts';

const withGit = needs('git', findProgram('git') !== undefined);
const git = (cwd: string, ...args: string[]): string =>
  execFileSync('git', ['-c', 'user.name=t', '-c', 'user.email=t@example.com', ...args], { cwd, encoding: 'utf8' });
const untracked = (cwd: string): string[] =>
  git(cwd, 'ls-files', '-z', '--others', '--exclude-standard').split('\0').filter(Boolean);

function folder(t: ExecutionContext): string {
  const made = mkdtempSync(join(tmpdir(), 'kontiki-git-'));
  t.teardown(() => rmSync(made, { recursive: true, force: true }));
  return made;
}

withGit('git ignores the data directory, even in a repository that is initialized later', async (t) => {
  const project = folder(t);
  await createGitIgnoredDirectory(join(project, '.kontiki'));
  await writeOutputFile(join(project, '.kontiki/kubeconfig'), 'key', { isSecret: true });
  git(project, 'init', '-q');
  await writeOutputFile(join(project, '.kontiki/n1.yaml'), 'token', { isSecret: true });
  t.deepEqual(untracked(project), []);
  t.false(
    existsSync(join(project, '.git/info/exclude')) &&
      /Kontiki/.test(readFileSync(join(project, '.git/info/exclude'), 'utf8')),
  );
});

withGit('createGitIgnoredDirectory keeps a .gitignore that the user wrote', async (t) => {
  const data = folder(t);
  writeFileSync(join(data, '.gitignore'), 'mine\n');
  await createGitIgnoredDirectory(data);
  t.is(readFileSync(join(data, '.gitignore'), 'utf8'), 'mine\n');
});

withGit(
  "writeOutputFile adds a key file to git's exclude list once, whatever its name, and excludes no other file",
  async (t) => {
    const project = folder(t);
    git(project, 'init', '-q');
    mkdirSync(join(project, 'ops'));
    for (const name of ['cluster.key', 'cluster.key', 'ops/a [1] *.key ', '#!\\.key'])
      await writeOutputFile(join(project, name), 'key', { isSecret: true });
    for (const name of ['ops/cluster.key', 'results.json']) await writeOutputFile(join(project, name), 'no key');
    t.deepEqual(untracked(project), ['ops/cluster.key', 'results.json']);
    t.is(readFileSync(join(project, '.git/info/exclude'), 'utf8').split('\n/cluster.key\n').length, 2);
  },
);

withGit(
  'a key file is excluded from git in a linked worktree, and when it is written by shell redirection',
  async (t) => {
    const project = folder(t);
    const other = join(folder(t), 'other');
    git(project, 'init', '-q');
    git(project, 'commit', '-q', '--allow-empty', '-m', 'first');
    git(project, 'worktree', 'add', '-q', other);
    await writeOutputFile(join(other, 'cluster.key'), 'key', { isSecret: true });
    const module = JSON.stringify(import.meta.resolve('#src/host/git-ignore.ts'));
    const program = `(await import(${module})).gitExcludeStdoutFile()`;
    execFileSync('sh', ['-c', '"$0" -e "$1" > jane.kubeconfig', process.execPath, program], { cwd: other });
    t.deepEqual(untracked(other), process.platform === 'linux' ? [] : ['jane.kubeconfig']);
  },
);
