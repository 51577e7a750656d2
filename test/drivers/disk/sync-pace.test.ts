/** Tests of `DiskSyncPacer`, which decides whether an fsync may block the event loop. */
import test from 'ava';
import { DiskSyncPacer } from '#src/drivers/disk/sync-pace.ts';

/** Returns the share of fsyncs that ran synchronously, and the time for which the slow ones blocked the event loop. */
function ran(times: readonly number[]): { share: number; heldMs: number } {
  const pace = new DiskSyncPacer();
  let count = 0;
  let heldMs = 0;
  for (const ms of times) {
    if (pace.inPlace) {
      count += 1;
      if (ms >= 1) heldMs += ms;
      pace.held(ms);
    } else pace.pooled(ms);
  }
  return { share: count / times.length, heldMs };
}

const every = (nth: number, slowMs: number): number[] =>
  Array.from({ length: 10_000 }, (_, i) => (i % nth === nth - 1 ? slowMs : 0.3));

test('on a fast disk with occasional slow fsyncs, nearly all fsyncs run synchronously', (t) => {
  t.true(ran(every(100, 5)).share > 0.95);
  t.true(ran(every(50, 2)).share > 0.95);
});

test('on a slow disk, fsyncs block the event loop for only a small share of the time', (t) => {
  for (const [nth, slowMs] of [
    [1, 3],
    [20, 5],
    [5, 2],
    [200, 100],
  ] as const) {
    const { heldMs } = ran(every(nth, slowMs));
    t.true(heldMs < 10_000 / 10, `every ${nth}th takes ${slowMs} ms: ${heldMs} ms`);
  }
});

test('on a disk that is always slow, no fsync blocks the event loop', (t) => {
  t.is(ran(every(1, 5)).share, 0);
  t.is(ran(every(1, 2000)).share, 0);
});

test('thread pool delays on a busy machine do not make DiskSyncPacer treat a fast disk as slow', (t) => {
  const pace = new DiskSyncPacer();
  for (let i = 0; i < 40; i += 1) pace.pooled(i % 2 === 0 ? 2 : 9);
  t.true(pace.inPlace);
});

test('the fsync after a large write runs in the thread pool', (t) => {
  const pace = new DiskSyncPacer();
  for (let i = 0; i < 100; i += 1) pace.pooled(0.3);
  t.true(pace.inPlace);
  pace.wrote([new Uint8Array(60_000), new Uint8Array(10_000)]);
  t.false(pace.inPlace);
  pace.held(0.9);
  t.true(pace.inPlace);
});
