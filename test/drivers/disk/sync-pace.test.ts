/** Which syncs may hold the event loop. */
import test from 'ava';
import { SyncPace } from '#src/drivers/disk/sync-pace.ts';

/** The share of syncs that are waited for in place, and the time that slow ones of them took. */
function ran(times: readonly number[]): { share: number; heldMs: number } {
  const pace = new SyncPace();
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

test('a quick disk that is slow now and then is waited for in place', (t) => {
  t.true(ran(every(100, 5)).share > 0.95);
  t.true(ran(every(50, 2)).share > 0.95);
});

test('a slow disk holds the event loop for a small part of the time', (t) => {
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

test('a disk that is never quick never holds the event loop', (t) => {
  t.is(ran(every(1, 5)).share, 0);
  t.is(ran(every(1, 2000)).share, 0);
});

test('a busy machine, where the thread pool answers late, does not make a quick disk slow', (t) => {
  const pace = new SyncPace();
  for (let i = 0; i < 40; i += 1) pace.pooled(i % 2 === 0 ? 2 : 9);
  t.true(pace.inPlace);
});

test('much to write is left to the thread pool', (t) => {
  const pace = new SyncPace();
  for (let i = 0; i < 100; i += 1) pace.pooled(0.3);
  t.true(pace.inPlace);
  pace.wrote([new Uint8Array(60_000), new Uint8Array(10_000)]);
  t.false(pace.inPlace);
  pace.held(0.9);
  t.true(pace.inPlace);
});
