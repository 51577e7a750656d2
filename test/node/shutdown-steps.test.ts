/** Tests that a node shutdown step that fails or hangs uses up only its own time limit. */
import test from 'ava';
import { createShutdownStepRunner } from '#src/node/shutdown-steps.ts';
import { byHand } from '#test/support/hand-clock.ts';
import { memoryLog } from '#test/support/memory-log.ts';

test('each node shutdown step has a time limit, and its duration is logged', async (t) => {
  const { clock, move } = byHand();
  const log = memoryLog();
  const step = createShutdownStepRunner({ clock, log });

  const quick = Promise.withResolvers<void>();
  const closing = step('close the DNS', () => quick.promise);
  move(40);
  quick.resolve();
  await closing;

  const hanging = step('close the log', () => new Promise(() => undefined), 5000);
  move(5000);
  await hanging;

  await step('close the links', () => Promise.reject(new Error('no such link')));

  t.deepEqual(
    log.lines.map(({ level, message, fields }) => [level, message, fields]),
    [
      ['debug', 'shutting down: close the DNS', { tookMs: 40 }],
      ['warn', 'could not close the log in time; this node stops anyway', { tookMs: 5000 }],
      ['warn', 'could not close the links', { error: 'no such link' }],
      ['debug', 'shutting down: close the links', { tookMs: 0 }],
    ],
  );
});
