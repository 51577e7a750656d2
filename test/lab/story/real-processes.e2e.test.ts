import { existsSync } from 'node:fs';
import test from 'ava';
import { fileWith, invariantsWith, lab, storyOfAllSteps } from './play.ts';
import { clusterFolder, labOnProcesses } from './real-processes.ts';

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
  const { code, text } = await labOnProcesses('replay', found.finding);
  t.regex(text, /^✘ .*few: [^]*is created \[2 Pods, 1 ready\][^]*models, not the production code: kubelets/);
  t.is(code, 1);
  t.false(existsSync(clusterFolder));
});

test.serial('real processes take every step while their leader is killed', async (t) => {
  t.timeout(600_000);
  const { code, text } = await labOnProcesses(
    'run',
    fileWith({ ...storyOfAllSteps('local'), faults: ['leader-change'] }),
    '--seed',
    '2',
  );
  t.is(code, 0, text);
});
