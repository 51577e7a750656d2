import test from 'ava';
import { MACHINE_DEGRADATIONS } from '#src/api/machine-conditions.ts';
import { isBeyondClusterLines, withoutJudgedMachines } from '#src/cli/commands/diagnosis/status-diagnoses.ts';
import type { ObjectIssue } from '#src/health/answers/answers.ts';

for (const [state, reason] of Object.entries(MACHINE_DEGRADATIONS))
  test(`status shows the verdict ${state} in place of that machine's measurements`, (t) => {
    const verdict: ObjectIssue = { severity: 'bad', kind: 'Node', name: 'a', state, reason, sinceMs: 0, affects: [] };
    t.true(isBeyondClusterLines(verdict));
    t.deepEqual(withoutJudgedMachines(['a has a poor link to b', 'ab has a slow disk'], [verdict]), [
      'ab has a slow disk',
    ]);
  });

test('status leaves out the alerts that repeat its own lines, and outlast them', (t) => {
  const alert = { severity: 'bad', kind: 'Alert', name: '', reason: '', sinceMs: 0, isAlert: true } as const;
  const shown = ['NoFurtherLossSurvived', 'NodeHasProblem', 'ReceiverFails'].filter((state) =>
    isBeyondClusterLines({ ...alert, state, affects: [] }),
  );
  t.deepEqual(shown, ['ReceiverFails']);
});
