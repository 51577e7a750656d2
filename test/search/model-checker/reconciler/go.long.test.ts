/** controller-runtime in the exhaustive search. Compiling its packages takes minutes. */
import { execFile } from 'node:child_process';
import { cpSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { folder, lab, removeFolder } from '#test/lab/story/play.ts';
import { MAIN, PROJECT } from '#test/support/lab.ts';
import { needs } from '#test/support/needs.ts';
import { onPath } from '#test/support/on-path.ts';
import ava from 'ava';

const test = needs('Go', onPath('go') !== undefined, { serial: true });
const EXAMPLE = join(PROJECT, 'cluster-config/experiments/reconcilers/go');
const OLDEST = 'v0.12.3';
const run = promisify(execFile);

ava.after.always(removeFolder);

test('the correct operator in Go passes under all faults, and each of its six mistakes is found', async (t) => {
  t.timeout(3_600_000);
  const { code, text } = await lab(
    'run',
    join(EXAMPLE, 'experiment.yaml'),
    '--seconds',
    '600',
    '--target',
    'exhaustive',
  );
  t.regex(text, /^✔ go, correct: no check is broken in all [\d,]+ states/m);
  t.is(text.match(/^✔ .*: a finding as expected/gm)?.length, 6, text);
  t.is(code, 0);
});

test('the same file plays the real operator on a real cluster', async (t) => {
  t.timeout(3_600_000);
  const { text } = await lab(
    'run',
    join(EXAMPLE, 'experiment.yaml'),
    '--target',
    'local',
    '--variant',
    'checks-only-secret',
  );
  t.regex(text, /^✔ .*findings as expected, with kill/m);
});

test('a main.go of 0.8.0, which describes its watches, gets the same findings', async (t) => {
  t.timeout(3_600_000);
  const copy = join(folder, 'reconcilers/go');
  cpSync(EXAMPLE, copy, { recursive: true });
  cpSync(join(EXAMPLE, '../../operators'), join(folder, 'operators'), { recursive: true });
  cpSync(join(PROJECT, 'test/fixtures/reconciler-main-0.8.0.go'), join(copy, 'check/main.go'));
  const play = async (variant: string) =>
    (await lab('run', join(copy, 'experiment.yaml'), '--variant', variant, '--deviations', '1')).text;
  t.regex(await play('correct'), /^✔ go, correct/m);
  t.regex(await play('checks-only-secret'), /^✔ .*a finding as expected/m);
});

for (const [age, goMod] of Object.entries({
  newest: readFileSync(join(EXAMPLE, 'go.mod'), 'utf8'),
  oldest: `module example.com/operator\ngo 1.23\nrequire sigs.k8s.io/controller-runtime ${OLDEST}\n`,
}))
  test(`with the ${age} controller-runtime, the files of lab init check an operator, and confirm its finding on a cluster`, async (t) => {
    t.timeout(3_600_000);
    const cwd = join(folder, age);
    mkdirSync(cwd);
    writeFileSync(join(cwd, 'go.mod'), goMod);
    await run(process.execPath, [MAIN, 'lab', 'init', '--reconciler'], { cwd });
    t.regex(readFileSync(join(cwd, 'kontiki/main.go'), 'utf8'), /"example.com\/operator\/api\/v1"/);
    cpSync(join(import.meta.dirname, 'shapes'), join(cwd, 'kontiki'), { recursive: true });
    await run('go', ['build', '-mod=mod', '-o', 'check', './kontiki'], { cwd });
    const play = async (variant: string, deviations = '1') =>
      (await lab('run', join(cwd, 'kontiki/experiment.yaml'), '--variant', variant, '--deviations', deviations)).text;
    t.regex(await play('plain'), /^✔ (?![^]*no proof)[^]*it wrote: (?=.*Secret)(?=.*ServiceAccount)/);
    t.regex(await play('deaf'), /^✘ .*a reconcile of ConfigMap\/a by accounts would change ServiceAccount\/a/);
    t.regex(await play('unstructured', '2'), /^✔ /);
    t.regex(await play('cached', '2'), /^✘ .*there are 2 of Secret[^]*in an old cache/);
    t.regex(await play('chance'), /^✔ [^]*! no proof/);
    const { finding } = await lab('run', join(cwd, 'kontiki/experiment.yaml'), '--variant', 'forgetful');
    const confirmed = await lab('replay', finding, '--target', 'local', '--data', join(cwd, 'cluster'));
    t.regex(confirmed.text, /^✘ shapes, forgetful: Secret\/right: 0 existing/m);
  });
