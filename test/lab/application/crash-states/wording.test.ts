/** How a verdict names the moment of a power cut. */
import test from 'ava';
import { CrashRecord } from '#src/lab/application/crash-states/record.ts';
import { describeCut } from '#src/lab/application/crash-states/wording.ts';

test('a cut while the client still polls for the application is named as one during the first start', (t) => {
  const record = new CrashRecord({ diskCount: 1 });
  record.add({ type: 'formatted', disk: 0, bytes: 1 << 20 });
  const sync = (): void => {
    record.add({ type: 'write', disk: 0, block: 1, id: 1 });
    record.add({ type: 'flush', disk: 0 });
  };
  for (const [n, type] of [
    [1, 'failed'],
    [2, 'acknowledged'],
  ] as const) {
    sync();
    record.add({ type: 'attempt', n });
    sync();
    record.add({ type, n });
  }
  t.deepEqual(
    [...record.cuts()].map(({ cut }) => describeCut(cut, record).split(', ')[1]),
    [
      'during the first start',
      'during the first start',
      'during the first start',
      'during write 1 ($N=2)',
      'after write 1 ($N=2)',
    ],
  );
});
