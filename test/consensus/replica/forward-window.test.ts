import test from 'ava';
import { BATCH_BYTES_TARGET as BATCH } from '#src/consensus/replica/settings.ts';
import { ForwardWindow } from '#src/consensus/replica/writes/forward-window.ts';

/** Fills the window with full batches, ends them all after this time, and returns their number. */
function playRound(window: ForwardWindow, tookMs: number): number {
  let count = 0;
  for (; window.hasRoomFor(BATCH); count += 1) window.sent(BATCH);
  for (let at = 0; at < count; at += 1) window.ended(BATCH, tookMs);
  return count;
}

test('the window of forwarded writes doubles with each timely round, and is one batch again after a late one', (t) => {
  const window = new ForwardWindow();
  t.deepEqual(
    [1, 1, 1, 900, 1, Infinity, 1].map((tookMs) => playRound(window, tookMs)),
    [1, 2, 4, 8, 1, 2, 1],
  );
});

test('a write that is larger than the window goes alone', (t) => {
  const window = new ForwardWindow();
  t.true(window.hasRoomFor(20 * BATCH));
  window.sent(20 * BATCH);
  t.false(window.hasRoomFor(1));
});
