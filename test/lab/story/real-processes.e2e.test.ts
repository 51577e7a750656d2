import { existsSync } from 'node:fs';
import { join } from 'node:path';
import test from 'ava';
import { createLab } from '#test/support/lab.ts';
import { fileWith, folder, invariantsWith, lab, removeFolder, storyOfAllSteps } from './play.ts';

const ports = await createLab({ runtime: 'process', nodes: 3 });
const data = join(folder, 'cluster');
const LOCAL = ['--target', 'local', '--seeds', '1', '--data', data, '--port', `${ports.port}`];
test.after.always(removeFolder);
test.after.always(() => ports.close());

test.serial('a counterexample of the search shows on real processes', async (t) => {
  t.timeout(600_000);
  const invariants = invariantsWith('few: ({ pods }) => pods.length < 2');
  const found = await lab(
    'run',
    fileWith({
      setup: 'one-pod.yaml',
      story: [{ image: 'deploy/web', to: 'app:2' }],
      faults: ['lost-answer'],
      invariants,
    }),
  );
  const { code, text } = await lab('replay', found.finding, ...LOCAL);
  t.regex(text, /^✘ .*few: [^]*is created \[2 Pods, 1 ready\][^]*models, not the production code: kubelets/);
  t.is(code, 1);
  t.false(existsSync(data));
});

test.serial('real processes take every step while their leader is killed', async (t) => {
  t.timeout(600_000);
  const { code, text } = await lab(
    'run',
    fileWith({ ...storyOfAllSteps('local'), faults: ['leader-change'] }),
    ...LOCAL,
    '--seed',
    '2',
  );
  t.is(code, 0, text);
});
