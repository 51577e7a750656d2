import test from 'ava';
import { SERVER_V8_FLAGS } from '#src/local/processes.ts';
import { chooseIdleGcKind } from '#src/host/idle-gc.ts';

const MB = 1024 * 1024;
const INITIAL_OLD_SPACE_MB = Number(/--initial-old-space-size=(\d+)/.exec(SERVER_V8_FLAGS.join(' '))?.[1]);
const IDLE = { sinceAllMs: Infinity, use: 0.01, heapBytes: 40 * MB, mayStandStill: true, hasWorked: false };

for (const [what, now, wanted] of [
  ['a node that has just settled gives back all that its start needed', IDLE, 'all'],
  [
    'so does one whose start has filled the initial old space',
    { ...IDLE, heapBytes: INITIAL_OLD_SPACE_MB * MB },
    'all',
  ],
  ['soon after that, young objects are enough', { ...IDLE, sinceAllMs: 60_000 }, 'young'],
  ['all again after ten minutes', { ...IDLE, sinceAllMs: 600_000 }, 'all'],
  [
    'a small process gives back soon what much work needed',
    { ...IDLE, sinceAllMs: 60_000, heapBytes: 15 * MB, hasWorked: true },
    'all',
  ],
  ['a node does not stand still after each work', { ...IDLE, sinceAllMs: 60_000, hasWorked: true }, 'young'],
  ['a busy node is left alone', { ...IDLE, use: 0.3 }, 'none'],
  ['a large heap would take too long', { ...IDLE, heapBytes: 300 * MB }, 'young'],
  ['a leader that others would replace does not stand still', { ...IDLE, mayStandStill: false }, 'young'],
] as const)
  test(what, (t) => t.is(chooseIdleGcKind(now), wanted));
