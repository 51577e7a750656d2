import test from 'ava';
import { coalesceCalls } from '#src/kubelet/shared-call.ts';

test('coalesceCalls makes callers that arrive during a call share the next call, and keeps working after a failure', async (t) => {
  let begun = 0;
  const ends: (() => void)[] = [];
  const ask = coalesceCalls(async () => {
    const number = (begun += 1);
    await new Promise<void>((resolve) => ends.push(resolve));
    if (number === 2) throw new Error('away');
    return number;
  });
  const first = ask();
  const second = ask();
  const third = ask();
  t.is(begun, 1);
  ends.shift()?.();
  t.is(await first, 1);
  await new Promise((resolve) => setImmediate(resolve));
  t.is(begun, 2, 'two share one');
  ends.shift()?.();
  await t.throwsAsync(second, { message: 'away' });
  await t.throwsAsync(third, { message: 'away' });
  const last = ask();
  ends.shift()?.();
  t.is(await last, 3);
});
