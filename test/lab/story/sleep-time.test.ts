import test from 'ava';
import { sleepTimeMsOf } from '#src/lab/story/sleep-time.ts';

const CASES: [string[], number | undefined][] = [
  [['sleep', '30'], 30_000],
  [['/bin/sleep', '0.5'], 500],
  [['sh', '-c', 'echo a && sleep 2m; sleep 1 2>&1'], 121_000],
  [['sh', '-c', 'until nslookup db; do sleep 2; done'], undefined],
  [['sh', '-c', 'sleep 5 & exit'], undefined],
  [['sleep', 'infinity'], undefined],
  [['perl', '-e', 'print 1'], undefined],
];
for (const [command, ms] of CASES)
  test(`'${command.join(' ')}' sleeps for ${ms ?? 'an unknown number of'} ms`, (t) => {
    t.is(sleepTimeMsOf({ command }), ms);
  });
