/** Tests how `test:long` and `test:kubernetes` run in parts, with tiny programs in a repository of their own. */
import { execFileSync } from 'node:child_process';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { ExecutionContext } from 'ava';
import { type PartRequest, runInParts } from '#test/scripts/parts.ts';
import { needs } from '#test/support/needs.ts';
import { onPath } from '#test/support/on-path.ts';

const withGit = needs('git', onPath('git') !== undefined, { serial: true });
const SKIPS = `require(${JSON.stringify(join(import.meta.dirname, '../support/skipped.ts'))}).noteSkipped('qemu')`;

function suiteOf(t: ExecutionContext, programs: Record<string, string>) {
  const root = mkdtempSync(join(tmpdir(), 'kontiki-parts-'));
  t.teardown(() => rmSync(root, { recursive: true }));
  const git = (...args: string[]) =>
    execFileSync('git', ['-c', 'user.name=a', '-c', 'user.email=a@b', ...args], { cwd: root });
  const edit = (text: string): void => writeFileSync(join(root, 'source'), text);
  git('init', '-q');
  edit('first');
  git('add', 'source');
  git('commit', '-qm', 'first');
  const parts = Object.entries(programs).map(([name, program]) => ({
    name,
    args: (seed: number) => ['-e', `fs.appendFileSync('ran', '${name}:${seed} '); ${program}`],
  }));
  const run = async (request: Partial<PartRequest> = {}) => {
    const lines: string[] = [];
    writeFileSync(join(root, 'ran'), '');
    const code = await runInParts(
      { name: 'tiny', root, parts },
      { names: [], ...request },
      (line: string) => void lines.push(line),
    );
    return { code, ran: readFileSync(join(root, 'ran'), 'utf8').trim(), last: lines.at(-1) };
  };
  return { run, git, edit };
}

withGit('a run in parts resumes with the same seed, and repeats only the parts that have not passed', async (t) => {
  const { run } = suiteOf(t, { 'a/good': '', 'a/skips': SKIPS, also: 'process.exit(3)' });
  t.like(await run({ names: ['a'], seed: '7' }), { code: 2, ran: 'a/good:7 a/skips:7' });
  t.like(await run({ list: true }), { ran: '', last: '1 passed, 0 failed, 1 skipped, 1 not run' });
  t.deepEqual(await run(), { code: 1, ran: 'a/skips:7 also:7', last: '1 passed, 1 failed, 1 skipped, 0 not run' });
  t.like(await run({ names: ['a/good'], again: true }), { code: 0, ran: 'a/good:7' });
});

withGit('a part that has passed runs again after an edit, on another commit, and with another seed', async (t) => {
  const { run, git, edit } = suiteOf(t, { good: '' });
  await run({ seed: '1' });
  edit('second');
  t.like(await run({ seed: '1' }), { ran: 'good:1' });
  git('commit', '-qam', 'second');
  t.like(await run({ seed: '1' }), { ran: 'good:1' });
  t.like(await run({ seed: '2' }), { ran: 'good:2' });
});

for (const [when, program] of [
  ['it is interrupted', 'process.kill(process.ppid); setTimeout(() => {}, 60_000)'],
  ['the sources change', "fs.writeFileSync('source', 'second')"],
] as const)
  withGit(`a run in parts stops when ${when}, and the running part counts as not run`, async (t) => {
    const { run } = suiteOf(t, { a: '', b: program, c: '' });
    t.deepEqual(await run({ seed: '1' }), {
      code: 2,
      ran: 'a:1 b:1',
      last: '1 passed, 0 failed, 0 skipped, 2 not run',
    });
  });

withGit('a run in parts refuses an unknown part, and a number of jobs or a seed that is none', async (t) => {
  const { run } = suiteOf(t, { good: '' });
  for (const request of [{ names: ['good', 'goo'] }, { jobs: '0' }, { seed: 'x' }])
    t.like(await run(request), { code: 2, ran: '' });
});
