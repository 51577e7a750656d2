/** Tests how .ci/run summarizes test files that are flaky, always fail, crash or hang. */
import { execFile } from 'node:child_process';
import { cpSync, mkdirSync, mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test from 'ava';
import { PROJECT } from '#test/support/lab.ts';
import { collectTestResults, type AvaEvent, type TestFileResult } from '../../.ci/results.ts';
import { summarizeTestRun } from '../../.ci/summary.ts';

const good = (file: string): TestFileResult => ({ file, passed: 2, failed: 0, skipped: 0, seconds: 1 });
const bad = (file: string): TestFileResult => ({ ...good(file), passed: 1, failed: 1, failure: `${file} says why` });
const last = (...args: Parameters<typeof summarizeTestRun>): [string | undefined, boolean] => {
  const { lines, ok } = summarizeTestRun(...args);
  return [lines.at(-1), ok];
};

test('the CI summary reports success when all files pass', (t) => {
  t.deepEqual(summarizeTestRun([good('a'), { ...good('b'), skipped: 1 }], [], 0), {
    lines: ['4 passed, 0 failed, 1 skipped'],
    ok: true,
  });
});

test('a file that passes when rerun alone fails the CI run, and is listed as flaky with its first failure', (t) => {
  const { lines, ok } = summarizeTestRun([good('a'), bad('b')], ['b'], 1);
  t.deepEqual(lines, ['flaky:', '  b: b says why', '3 passed, 1 failed']);
  t.false(ok);
});

test('a file that also fails when rerun fails the CI run', (t) => {
  t.deepEqual(last([good('a'), bad('b')], [], 1), ['3 passed, 1 failed', false]);
});

test('the CI run fails if there are no results or no tests, or if AVA fails without a failed file', (t) => {
  t.deepEqual(last([], [], 137), ['0 passed, 1 failed', false]);
  t.deepEqual(last([], [], 0), ['0 passed, 0 failed', false]);
  t.deepEqual(last([good('a')], [], 1), ['2 passed, 1 failed', false]);
});

test('when a shared test process exits early, each file with unfinished tests is rerun', async (t) => {
  const of = (type: string, title?: string): AvaEvent => ({ type, title, testFile: '/p/.cache/together/x.test.ts' });
  async function* events(): AsyncGenerator<AvaEvent> {
    for (const title of ['a › one', 'b/c › one', 'b/c › two', 'd › one']) yield of('selected-test', title);
    for (const title of ['a › one', 'b/c › one']) yield of('test-passed', title);
    yield { ...of('worker-failed'), signal: 'SIGKILL' };
  }
  const [result] = await collectTestResults(events(), '/p');
  t.like(result, { file: 'x', passed: 2, failure: 'its process ended: SIGKILL' });
  t.deepEqual(result?.filesToRerun, ['test/b/c.test.ts', 'test/d.test.ts']);
});

/** AVA's idle timeout for this test. It is long because a process starts slowly on a busy machine. */
const TIMEOUT = "'25s'";

/** The fixture test files. The failing ones fail only on the first run, except `always`. */
const FILES = {
  good: `test('one', (t) => t.pass()); needs('qemu', false)('two', (t) => t.pass());`,
  crash: `test('crashes', (t) => { if (!again) process.kill(process.pid, 'SIGKILL'); t.pass(); });`,
  // The files in this folder share a process.
  'consensus/store/chance': `test('by chance', (t) => t.true(again, 'not this time')); test('one', (t) => t.pass());`,
  'consensus/store/good': `test('another one', (t) => t.pass()); needs('qemu', false)('three', (t) => t.pass());`,
  hang: `test('hangs', async (t) => { if (!again) await new Promise((resolve) => setTimeout(resolve, 1e6)); t.pass(); });`,
  always: `test('always', (t) => t.is(1 + 1, 3));`,
};

test('with the real AVA, skipped tests are reported with a remedy, and each failed file is rerun once, alone', async (t) => {
  const project = mkdtempSync(join(tmpdir(), 'kontiki-summary-'));
  t.teardown(() => rmSync(project, { recursive: true, force: true }));
  for (const name of [
    'finish',
    'together',
    'serial',
    'real-programs',
    'needs',
    'skipped',
    'remedies',
    'privileges',
    'engine',
    'kubectls',
    'on-path',
  ])
    cpSync(join(PROJECT, `test/support/${name}.ts`), join(project, `test/support/${name}.ts`));
  const config = readFileSync(join(PROJECT, 'ava.config.js'), 'utf8').replace(/(?<=timeout: )'\w+'/, TIMEOUT);
  writeFileSync(join(project, 'ava.config.js'), config);
  for (const name of ['.ci', 'node_modules']) symlinkSync(join(PROJECT, name), join(project, name));
  for (const name of ['seen/consensus/store', 'test/consensus/store'])
    mkdirSync(join(project, name), { recursive: true });
  writeFileSync(
    join(project, 'package.json'),
    JSON.stringify({ type: 'module', imports: { '#test/*': './test/*' }, scripts: { test: 'ava' } }),
  );
  for (const [name, body] of Object.entries(FILES)) {
    const seen = JSON.stringify(join(project, 'seen', name));
    writeFileSync(
      join(project, 'test', `${name}.test.ts`),
      `import { existsSync, writeFileSync } from 'node:fs'; import test from 'ava';
       import { needs } from '#test/support/needs.ts';
       const again = existsSync(${seen}); writeFileSync(${seen}, ''); ${body}`,
    );
  }
  const script = 'npm test; "$0" .ci/summary.ts "$TEST_RESULTS" $?';
  const { code, stdout } = await new Promise<{ code: unknown; stdout: string }>((resolve) => {
    const env = {
      ...process.env,
      TEST_RESULTS: join(project, 'results.json'),
      NO_COLOR: '1',
      KONTIKI_NO_SKIPS: undefined,
      KONTIKI_SKIPPED_FILE: undefined,
    };
    execFile('sh', ['-c', script, process.execPath], { cwd: project, env }, (error, out) =>
      resolve({ code: error?.code ?? 0, stdout: out }),
    );
  });
  t.is(code, 1, stdout);
  t.regex(stdout, /by what they need:\n +2 +qemu\nTo run them:\n.*apt-get install qemu-user\n/);
  const [, flaky = '', failed = ''] = /\nflaky:\n([^]*)\nfailed:\n([^]*)$/.exec(stdout) ?? [];
  t.deepEqual(flaky.split('\n').toSorted(), [
    '  consensus: consensus/store/chance › by chance: not this time',
    '  test/crash.test.ts: its process ended: SIGKILL',
    '  test/hang.test.ts: did not end: hangs',
  ]);
  t.regex(failed, /^ {2}test\/always\.test\.ts: always: Difference .*- 2 \+ 3\n3 passed, 4 failed, 2 skipped\n$/);
});
