import test from 'ava';
import { describeNodeProblems } from '#src/cli/commands/diagnosis/status-problems.ts';

test('the failing parts of a node share one line only while its own disk is full', (t) => {
  const problems = ['telemetry', 'eviction'].map((part) => ({
    part,
    sinceMs: 0,
    cause: 'ENOSPC',
    effect: 'It stops.',
  }));
  const alarms = ['ab: DISK_FULL: free some space', 'a: CLOCK_APART'];
  t.deepEqual(describeNodeProblems('ab', problems, alarms), [
    "these parts of ab fail while its disk is full: telemetry, eviction; 'kontiki status --json' has the details",
  ]);
  t.is(describeNodeProblems('a', problems, alarms).filter((line) => line.startsWith('PROBLEM a: ')).length, 2);
  const blocking = { ...problems[0]!, part: 'pod-routes', blocks: 'traffic' } as const;
  t.regex(describeNodeProblems('ab', [...problems, blocking], alarms)[0]!, /^PROBLEM ab: /);
});

test('a node without its engine has one problem, and the others stand under it', (t) => {
  const problems = [
    { part: 'telemetry', sinceMs: 0, cause: 'no list', effect: 'Gaps.' },
    { part: 'container-runtime', sinceMs: 0, cause: 'container runtime is down', effect: 'No Pod starts.' },
  ];
  t.deepEqual(describeNodeProblems('a', problems, []), [
    'PROBLEM a: container-runtime: container runtime is down. No Pod starts.',
    '  also on a: telemetry: no list. Gaps.',
  ]);
});
