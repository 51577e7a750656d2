/** Tests how `test:long` and `test:kubernetes` run in parts, with tiny programs in a repository of their own. */
import { execFileSync } from 'node:child_process';
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { ExecutionContext } from 'ava';
import { type PartRequest, runInParts } from '#test/scripts/parts.ts';
import { LEDGER_FOLDER, PassLedger } from '#test/scripts/pass-ledger.ts';
import { needs } from '#test/support/needs.ts';
import { onPath } from '#test/support/on-path.ts';
import { whyLastReleaseIsOutdated, whyTestsAreStale } from '../../.build/release-guard.ts';

const withGit = needs('git', onPath('git') !== undefined, { serial: true });
const SKIPS = `require(${JSON.stringify(join(import.meta.dirname, '../support/skipped.ts'))}).noteSkipped('qemu')`;

function suiteOf(t: ExecutionContext, programs: Record<string, string>) {
  const root = mkdtempSync(join(tmpdir(), 'kontiki-parts-'));
  t.teardown(() => rmSync(root, { recursive: true }));
  const git = (...args: string[]) =>
    execFileSync('git', ['-c', 'user.name=a', '-c', 'user.email=a@b', ...args], { cwd: root, encoding: 'utf8' }).trim();
  const edit = (text: string): void => writeFileSync(join(root, 'source'), text);
  git('init', '-q');
  edit('first');
  mkdirSync(join(root, LEDGER_FOLDER), { recursive: true });
  writeFileSync(join(root, LEDGER_FOLDER, 'tiny.txt'), '');
  writeFileSync(join(root, '.gitignore'), '.cache\n');
  git('add', '.');
  git('commit', '-qm', 'first');
  const parts = Object.entries(programs).map(([name, program]) => ({
    name,
    args: (seed: number) => ['-e', `fs.appendFileSync('ran', '${name}:${seed} '); ${program}`],
  }));
  const suite = { name: 'tiny', root, parts };
  const run = async (request: Partial<PartRequest> = {}) => {
    const lines: string[] = [];
    writeFileSync(join(root, 'ran'), '');
    const code = await runInParts(suite, { names: [], ...request }, (line: string) => void lines.push(line));
    return { code, ran: readFileSync(join(root, 'ran'), 'utf8').trim(), last: lines.at(-1) };
  };
  return { run, git, edit, suite };
}

withGit('a run in parts resumes with the same seed, and repeats only the parts that have not passed', async (t) => {
  const { run } = suiteOf(t, { 'a/good': '', 'a/skips': SKIPS, also: 'process.exit(3)' });
  t.like(await run({ names: ['a'], seed: '7' }), { code: 2, ran: 'a/good:7 a/skips:7' });
  t.like(await run({ list: true }), { ran: '', last: '1 passed, 0 failed, 1 skipped, 1 not run' });
  t.deepEqual(await run(), { code: 1, ran: 'also:7 a/skips:7', last: '1 passed, 1 failed, 1 skipped, 0 not run' });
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

withGit('the part that has never passed runs first, and then the one whose pass is the oldest', async (t) => {
  const { run, git } = suiteOf(t, { a: '', b: '', c: '' });
  for (const name of ['b', 'a']) {
    await run({ names: [name] });
    git('commit', '-qam', name);
  }
  t.like(await run({ seed: '1' }), { code: 0, ran: 'c:1 b:1 a:1' });
});

withGit(
  'with --minutes, a part that is known not to fit is left out, and one that outlasts them is stopped',
  async (t) => {
    const { run, git, suite } = suiteOf(t, { endless: 'setInterval(() => {}, 1000)', hour: '', short: '' });
    new PassLedger(suite).record('hour', { commit: git('rev-parse', '--short=12', 'HEAD'), seconds: 3600 });
    t.like(await run({ names: ['hour', 'short'], seed: '1', minutes: '59' }), { code: 2, ran: 'short:1' });
    t.like(await run({ minutes: '0.01' }), { code: 2, last: '1 passed, 0 failed, 0 skipped, 2 not run' });
  },
);

withGit(
  'a release takes only passes on its own commits since the last release that no failure has followed',
  async (t) => {
    const breaks = "process.exit(Number(fs.readFileSync('source', 'utf8') === 'third'))";
    const { run, git, edit, suite } = suiteOf(t, { breaks, dirty: '', good: '', old: '', rewritten: '', skips: SKIPS });
    const released = git('rev-parse', 'HEAD');
    await run({ names: ['old'] });
    git('commit', '-qam', 'second');
    await run({ names: ['rewritten'] });
    git('commit', '--amend', '-qam', 'second, amended');
    await run({ names: ['breaks', 'good', 'skips'] });
    edit('third');
    await run({ names: ['dirty'] });
    git('commit', '-qam', 'third');
    await run({ names: ['breaks'] });
    t.regex(whyTestsAreStale(suite, released) ?? '', /^5 of 6 .*test:tiny breaks dirty old rewritten skips$/s);
    edit('fourth');
    git('commit', '-qam', 'fourth');
    await run({ names: ['breaks'] });
    t.is(whyTestsAreStale({ ...suite, parts: suite.parts.slice(2, 3) }, released), undefined);
  },
);

withGit('a part that has failed gets those seeds again, until it passes on a commit', async (t) => {
  const { run, git, edit, suite } = suiteOf(t, {
    a: "process.exit(Number((fs.readFileSync('ran') + fs.readFileSync('source') ).match(/a:2 first|a:5 second/) !== null))",
  });
  await run({ seed: '1' });
  await run({ seed: '2' });
  t.like(await run({ seed: '1', list: true }), { last: '0 passed, 1 failed, 0 skipped, 0 not run' });
  for (const seed of ['3', '1']) t.like(await run({ seed }), { code: 1, ran: 'a:2' });
  edit('second');
  for (const seed of ['5', '4']) await run({ seed });
  t.is(new PassLedger(suite).ages().size, 0);
  t.regex(whyTestsAreStale({ ...suite, parts: [] }, 'HEAD') ?? '', /^a has failed, and is no part any more/);
  edit('third');
  git('commit', '-qam', 'third');
  t.like(await run({ seed: '4' }), { code: 0, ran: 'a:2 a:5 a:4' });
  t.is(new PassLedger(suite).ages().size, 1);
});

withGit('two lines for one part, as a merge leaves them, and two parts of one name are refused', async (t) => {
  const { run, git, suite } = suiteOf(t, { a: '' });
  git('commit', '--allow-empty', '-qm', 'second');
  await run();
  suite.parts.push(suite.parts[0]!);
  t.regex(whyTestsAreStale(suite, 'HEAD^') ?? '', /^1 of 2 /);
  t.like(await run(), { code: 2, ran: '' });
  const line = `${'0'.repeat(12)} 1 s  a`;
  writeFileSync(join(suite.root, LEDGER_FOLDER, 'tiny.txt'), `${line} FAILED with seed 7\n${line}\n`);
  t.throws(() => whyTestsAreStale(suite, 'HEAD'), { message: /two lines for a;/ });
});

withGit('a release is refused if one has been tagged since LAST_RELEASE', (t) => {
  const { git, suite } = suiteOf(t, {});
  for (const tag of ['v1.0.0', 'v1.1.0', 'v1.2.0']) {
    git('commit', '--allow-empty', '-qm', tag);
    git('tag', tag);
  }
  t.regex(whyLastReleaseIsOutdated(suite.root, 'v1.0.0') ?? '', /but v1\.1\.0 came later/);
  t.is(whyLastReleaseIsOutdated(suite.root, 'v1.1.0'), undefined);
});

withGit('a variable that would replace its seed does not reach a part', async (t) => {
  process.env['KONTIKI_RING_SEED'] = '1';
  t.teardown(() => void delete process.env['KONTIKI_RING_SEED']);
  t.like(await suiteOf(t, { a: 'process.exit(process.env.KONTIKI_RING_SEED)' }).run(), { code: 0 });
});

withGit('a pass beside a file that git lacks does not count for the commit', async (t) => {
  const { run, suite } = suiteOf(t, { a: '' });
  writeFileSync(join(suite.root, 'test/forgotten'), '');
  t.like(await run(), { code: 0 });
  t.is(new PassLedger(suite).ages().size, 0);
});

for (const [when, program] of [
  ['the sources differ from the commit', "fs.writeFileSync('source', 'second'); process.exit(1)"],
  [
    'the part is then interrupted',
    "console.log('× [fail]:\\x1b[39m a'); process.kill(process.ppid); setTimeout(() => {}, 60_000)",
  ],
  [
    'the terminal is then closed',
    "console.log('[fail]:'); process.kill(process.ppid, 'SIGHUP'); setTimeout(() => {}, 60_000)",
  ],
] as const)
  withGit(`a failure ends an earlier pass, even if ${when}`, async (t) => {
    const { run, git, suite } = suiteOf(t, { a: program });
    const ledger = new PassLedger(suite);
    ledger.record('a', { commit: git('rev-parse', '--short=12', 'HEAD'), seconds: 1 });
    await run();
    t.is(ledger.ages().size, 0);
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

withGit('a run in parts refuses an unknown part, and a number of jobs, a seed or a time that is none', async (t) => {
  const { run } = suiteOf(t, { good: '' });
  for (const request of [{ names: ['good', 'goo'] }, { jobs: '0' }, { seed: 'x' }, { minutes: '1h' }])
    t.like(await run(request), { code: 2, ran: '' });
});
