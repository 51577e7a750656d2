/** The queue alone: what a Pod that found no node waits for. */
import test from 'ava';
import type { Plugin } from '#actors/scheduler/framework.ts';
import { podInfo } from '#actors/scheduler/pod-info.ts';
import { BACKOFF_MIN_MS, SchedulingQueue } from '#actors/scheduler/queue.ts';
import { byHand } from '#test/support/hand-clock.ts';

test('what happens while a Pod is being decided about brings it back, if it may help', (t) => {
  const pod = podInfo({ metadata: { name: 'p', namespace: 'default' }, spec: { containers: [] } });
  const plugin: Plugin = { name: 'OfNamespaces', mayHelp: (_pod, { type }) => type === 'namespace' };
  for (const [type, isBack] of [
    ['namespace', true],
    ['devices', false],
  ] as const) {
    const { clock, move } = byHand();
    const queue = new SchedulingQueue(clock, () => undefined);
    queue.add(pod.key, pod.priority);
    queue.take(1);
    queue.changed({ type });
    queue.park(pod, 0, [plugin]);
    t.false(queue.hasReady, 'it backs off in any case');
    move(BACKOFF_MIN_MS);
    t.is(queue.hasReady, isBack);
  }
});

test('a more important Pod ends its back-off when a less important one does', (t) => {
  const podOf = (name: string, priority: number) =>
    podInfo({ metadata: { name, namespace: 'default' }, spec: { containers: [], priority } });
  const { clock, move } = byHand();
  const queue = new SchedulingQueue(clock, () => undefined);
  queue.changed({ type: 'anything' });
  queue.park(podOf('low', 1), 0, [{ name: 'Any' }]);
  queue.park(podOf('high', 2), 3, [{ name: 'Any' }]);
  queue.park(podOf('lowest', 0), 3, [{ name: 'Any' }]);
  move(BACKOFF_MIN_MS);
  t.deepEqual(
    queue.take(9).map(({ key }) => key),
    ['default/high', 'default/low'],
  );
});
