import { existsSync } from 'node:fs';
import test from 'ava';
import { clusterFileLayoutOf } from '#src/local/layout.ts';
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

test.serial('a server that dies without a fault is named, and the story is not judged', async (t) => {
  t.timeout(600_000);
  const pidFile = JSON.stringify(clusterFileLayoutOf(clusterFolder).pid('n2'));
  // Invariants are asked in this process while the servers still run.
  const invariants = fileWith(
    `import { readFileSync } from 'node:fs';
    let isKilled = false;
    export default { kills: () => (isKilled ||= process.kill(JSON.parse(readFileSync(${pidFile}, 'utf8')).pid, 'SIGKILL')) };`,
    'mjs',
  );
  const story = [{ sleep: '1s' }, { sleep: '1s' }];
  const { code, text } = await labOnProcesses('run', fileWith({ setup: 'one-pod.yaml', story, invariants }));
  t.regex(text, /^\? .*not judged: seed 1: the server n2 has ended, and no fault has killed it/);
  t.is(code, 3);
});
