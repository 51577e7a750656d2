/** Tests that an agent's messages wait for the cluster's permission, and that this wait is bounded. */
import test from 'ava';
import { AgentVolumeAccess } from '#src/volumes/process/links/agent-access.ts';
import { VolumeProcessProblems } from '#src/volumes/records/process-problems.ts';
import { byHand } from '#test/support/hand-clock.ts';

test('while the cluster does not answer, AgentVolumeAccess reports a problem and eventually rejects every waiting message', async (t) => {
  const { clock, move } = byHand();
  const problems = new VolumeProcessProblems();
  let asked = 0;
  const access = new AgentVolumeAccess({
    clock,
    problems,
    recordOf: () => undefined,
    ask: () => Promise.reject(new Error(`no leader ${(asked += 1)}`)),
  });
  const refused: number[] = [];
  const pass = async (seconds: number): Promise<void> => {
    for (let left = seconds; left > 0; left -= 1) {
      await new Promise((resolve) => setImmediate(resolve));
      move(1000);
    }
  };
  for (let number = 0; number < 18; number += 1)
    access.take('agent1', 'pvc-1', { deliver: () => t.fail(), refuse: () => void refused.push(number) });
  await pass(30);
  t.deepEqual(refused, [0, 1], 'the oldest give way');
  t.regex(problems.report.agents?.['pvc-1 for agent1'] ?? '', /no leader/);
  await pass(100);
  t.deepEqual([refused.length, asked, problems.report], [18, 61, { agents: {} }]);
});
