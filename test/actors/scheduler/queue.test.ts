/** Unit tests of the scheduling queue: which events and backoffs an unschedulable Pod waits for. */
import test from 'ava';
import type { SchedulerPlugin } from '#actors/scheduler/framework.ts';
import { buildPodInfo } from '#actors/scheduler/pod-info.ts';
import { SCHEDULING_BACKOFF_MIN_MS, SchedulingQueue } from '#actors/scheduler/queue.ts';
import { byHand } from '#test/support/hand-clock.ts';

test('an event that arrives while a Pod is being scheduled requeues the Pod only if it could help', (t) => {
  const pod = buildPodInfo({ metadata: { name: 'p', namespace: 'default' }, spec: { containers: [] } });
  const plugin: SchedulerPlugin = { name: 'OfNamespaces', mayHelp: (_pod, { type }) => type === 'namespace' };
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
    move(SCHEDULING_BACKOFF_MIN_MS);
    t.is(queue.hasReady, isBack);
  }
});

test("the scheduling queue ends a higher-priority Pod's backoff early when a lower-priority Pod's backoff ends", (t) => {
  const podOf = (name: string, priority: number) =>
    buildPodInfo({ metadata: { name, namespace: 'default' }, spec: { containers: [], priority } });
  const { clock, move } = byHand();
  const queue = new SchedulingQueue(clock, () => undefined);
  queue.changed({ type: 'anything' });
  queue.park(podOf('low', 1), 0, [{ name: 'Any' }]);
  queue.park(podOf('high', 2), 3, [{ name: 'Any' }]);
  queue.park(podOf('lowest', 0), 3, [{ name: 'Any' }]);
  move(SCHEDULING_BACKOFF_MIN_MS);
  t.deepEqual(
    queue.take(9).map(({ key }) => key),
    ['default/high', 'default/low'],
  );
});
