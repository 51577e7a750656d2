import test from 'ava';
import { startTimeInStat } from '#src/base/process-stat.ts';

for (const [what, state, threads, startTime] of [
  ['a sleeping process is running', 'S', 1, '894512'],
  ['a process whose main thread has exited before the others is still running', 'Z', 2, '894512'],
  ['a zombie without other threads has exited', 'Z', 1, undefined],
] as const)
  test(what, (t) => {
    const stat = `812 (a) b) ${state} 1 812 812 0 -1 4227084 1100 0 0 0 2 1 0 0 20 0 ${threads} 0 894512 0 0`;
    t.is(startTimeInStat(stat), startTime);
  });
