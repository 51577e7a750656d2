/** Runs the real AVA on small projects whose tests pass, fail, crash or hang, and checks what the runner prints. */
import { mkdirSync, mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import test, { type ExecutionContext } from 'ava';
import { runTiers } from './runner.ts';
import type { Tier } from './tiers.ts';

const PROJECT = join(import.meta.dirname, '../..');
const IMPORTS = `import test from 'ava'; import { needs } from '${PROJECT}/test/support/needs.ts';`;
const PASSES = `test('passes', (t) => { console.log('noise'); t.log('noise'); t.is(1, 1); });`;

async function runProject(t: ExecutionContext, files: Record<string, string>, tiers: Tier[], options: string[] = []) {
  const root = mkdtempSync(join(tmpdir(), 'kontiki-runner-'));
  t.teardown(() => rmSync(root, { recursive: true, force: true }));
  writeFileSync(join(root, 'package.json'), '{"type": "module"}');
  for (const name of ['ava.config.js', 'node_modules']) symlinkSync(join(PROJECT, name), join(root, name));
  for (const [name, source] of Object.entries(files)) {
    mkdirSync(dirname(join(root, name)), { recursive: true });
    writeFileSync(join(root, name), `${IMPORTS}\n${source}`);
  }
  const lines: string[] = [];
  const env = { KONTIKI_NO_SKIPS: undefined, NO_COLOR: '1' };
  const code = await runTiers({ root, tiers, env, options, print: (line) => void lines.push(line) });
  return { root, code, output: lines.join('\n') };
}

test.serial('a run that passes prints a line for each folder or file, no logs, and what it has not run', async (t) => {
  const files = {
    'test/api/one.test.ts': PASSES,
    'test/api/deep/awaits.test.ts': `await new Promise(setImmediate); ${PASSES} needs('qemu', false)('skipped', () => {});`,
    'test/api/heavy.sim.test.ts': PASSES,
    'test/e2e/cluster.test.ts': `throw new Error('not this tier');`,
  };
  const { code, output } = await runProject(t, files, ['quick', 'sim']);
  t.is(code, 0, output);
  t.regex(output, /✔\S* test\/api +\d+ s {2}2 passed, 1 skipped\n/);
  t.regex(output, /✔\S* test\/api\/heavy\.sim\.test\.ts +\d+ s {2}1 passed\n/);
  t.notRegex(output, /noise/);
  t.regex(output, /by what they need:\n +1 +qemu\nTo run them:\n.*apt-get install qemu-user\n/);
  t.regex(output, /Not run:\n[^]*npm run test:e2e +1 file:/);
  t.regex(output, /\n3 passed, 0 failed, 1 skipped$/);
});

test.serial('a failed test runs once, and is reported with its file, its difference and its logs', async (t) => {
  const files = {
    'test/api/good.test.ts': PASSES,
    'test/api/wrong.test.ts': `import { appendFileSync } from 'node:fs';
      test('adds', (t) => { appendFileSync('runs', 'x'); t.log('a hint'); t.is(1 + 1, 3); });`,
    'test/api/broken.test.ts': `throw new Error('no such fixture');`,
  };
  const { root, code, output } = await runProject(t, files, ['quick']);
  t.is(code, 1);
  t.regex(output, /test\/api\/wrong\.test\.ts: adds\n +Difference[^]*- 2\n +\+ 3\n.*wrong\.test\.ts:3:[^]*log: a hint/);
  t.regex(output, /test\/api\/broken\.test\.ts: the test file loads without an error\n[^]*no such fixture/);
  t.regex(output, /To run them again: npx ava test\/api\/broken\.test\.ts test\/api\/wrong\.test\.ts\n/);
  t.regex(output, /\n1 passed, 2 failed$/);
  t.is(readFileSync(join(root, 'runs'), 'utf8'), 'x');
});

test.serial('a process that is killed, throws outside a test or declares no test fails the run', async (t) => {
  const files = {
    'test/api/a.test.ts': PASSES,
    'test/api/b.test.ts': `test('crashes', () => new Promise(() => process.kill(process.pid, 'SIGKILL')));`,
    'test/api/empty.sim.test.ts': '',
    'test/api/throws.sim.test.ts': `test('throws', () => new Promise(() => setImmediate(() => { throw new Error('late'); })));`,
  };
  const { code, output } = await runProject(t, files, ['quick', 'sim']);
  t.is(code, 1);
  t.regex(output, /\n {2}test\/api\S*: the process ended: SIGKILL\n/);
  t.regex(output, /\n {2}test\/api\/empty\.sim\.test\.ts: the file has no tests\n/);
  t.regex(output, /test\/api\/throws\.sim\.test\.ts: an exception was not caught\n +late\n/);
});

test.serial('a test that hangs fails the run', async (t) => {
  const files = { 'test/hangs.sim.test.ts': `test('hangs', () => new Promise((end) => setTimeout(end, 1e6)));` };
  const { code, output } = await runProject(t, files, ['sim'], ['--timeout=3s']);
  t.is(code, 1);
  t.regex(output, /test\/hangs\.sim\.test\.ts: the tests did not end\n[^]*\n0 passed, 1 failed$/);
});

test.serial('when AVA itself fails, each job counts as failed', async (t) => {
  const { code, output } = await runProject(t, { 'test/api/a.test.ts': PASSES }, ['quick'], ['--concurrency=-1']);
  t.is(code, 1);
  t.regex(output, /test\/api: AVA ended with exit code 1; see \.cache\/test-logs\/quick\.log\n[^]*0 passed, 1 failed$/);
});

test.serial('a test file in no tier fails the run before any test starts', async (t) => {
  const { code, output } = await runProject(t, { 'test/a.test.ts': PASSES, 'test/b.slow.test.ts': PASSES }, ['quick']);
  t.is(code, 1);
  t.regex(output, /^test\/b\.slow\.test\.ts is in no tier, .*\n0 passed, 1 failed$/);
});

test.serial('a quick test that starts a real cluster fails, and is told its tier', async (t) => {
  const source = `import { takeTurn } from '${PROJECT}/test/support/turn.ts'; test('starts', async (t) => t.truthy(await takeTurn()));`;
  const { code, output } = await runProject(t, { 'test/api/a.test.ts': source }, ['quick']);
  t.is(code, 1);
  t.regex(output, /name its file NAME\.e2e\.test\.ts/);
});
