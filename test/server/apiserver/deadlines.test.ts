import test from 'ava';
import { RequestDeadlines } from '#src/server/apiserver/deadlines.ts';
import { byHand } from '#test/support/hand-clock.ts';

test('Deadlines gives each request its full timeout while sharing one timer', (t) => {
  const { clock, move, wakes } = byHand();
  const deadlines = new RequestDeadlines(clock, 60);
  const over: string[] = [];
  const first = deadlines.after(() => over.push('first'));
  move(20);
  deadlines.after(() => over.push('second'));
  move(10);
  deadlines.after(() => over.push('third')).cancel();
  first.cancel();
  move(49);
  t.deepEqual([over, wakes()], [[], 1]);
  move(1);
  t.deepEqual([over, wakes()], [['second'], 2]);
  deadlines.after(() => over.push('fourth')).cancel();
  move(1000);
  t.deepEqual([over, wakes()], [['second'], 2], 'no timer is left');
});
