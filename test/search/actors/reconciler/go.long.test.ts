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
const SANDBOX = 'sigs.k8s.io/agent-sandbox@v0.1.0';
const run = promisify(execFile);

ava.after.always(removeFolder);

test('the correct operator in Go passes under all faults, and each of its six mistakes is found', async (t) => {
  t.timeout(3_600_000);
  const { code, text } = await lab('run', join(EXAMPLE, 'experiment.yaml'), '--seconds', '600');
  t.regex(text, /^✔ go, correct: no check is broken in all /m);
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

test('the files of lab init check a published reconciler', async (t) => {
  t.timeout(3_600_000);
  const cwd = join(folder, 'published');
  mkdirSync(cwd);
  for (const name of ['go.mod', 'go.sum']) cpSync(join(EXAMPLE, name), join(cwd, name));
  await run(process.execPath, [MAIN, 'lab', 'init', '--reconciler'], { cwd });
  t.regex(readFileSync(join(cwd, 'kontiki/main.go'), 'utf8'), /"example.com\/operator\/api\/v1"/);
  await run('go', ['get', SANDBOX], { cwd });
  const { Dir } = JSON.parse((await run('go', ['mod', 'download', '-json', SANDBOX], { cwd })).stdout) as {
    Dir: string;
  };
  writeFileSync(join(cwd, 'kontiki/crd.yaml'), readFileSync(join(Dir, 'k8s/crds/agents.x-k8s.io_sandboxes.yaml')));
  cpSync(join(import.meta.dirname, 'sandbox'), join(cwd, 'kontiki'), { recursive: true });
  await run('go', ['mod', 'tidy'], { cwd });
  // It reports its Service only in the reconcile that creates it.
  const { text } = await lab('run', join(cwd, 'kontiki/experiment.yaml'), '--seconds', '600');
  t.regex(text, /^✘ .*sameEnd: Sandbox\/box has status.service \(absent\)/);
});
