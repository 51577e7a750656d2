/** The scheduler's Prometheus metrics: those of kube-scheduler, under the same names, and those of policies. */
import type { Metrics } from '#src/base/metrics.ts';
import type { SchedulerPolicyReport } from './placer.ts';
import type { SchedulingQueue } from './queue.ts';

export type SchedulingAttemptResult = 'scheduled' | 'unschedulable' | 'error';
/**
 * Records a scheduling attempt. `seconds` is the duration of the decision; `sinceCreated` is the age of a Pod that was
 * scheduled.
 */
export type SchedulingAttemptRecorder = (
  profile: string,
  result: SchedulingAttemptResult,
  times?: { seconds: number; sinceCreated?: number },
) => void;

/** Returns 16 histogram buckets that double from `first`, as in kube-scheduler. */
const doubled = (first: number): number[] =>
  Array.from({ length: 16 }, (_, at) => Number((first * 2 ** at).toPrecision(6)));

export function exportSchedulerMetrics(
  metrics: Metrics | undefined,
  { queue, policies }: { queue: SchedulingQueue; policies: () => readonly SchedulerPolicyReport[] },
): SchedulingAttemptRecorder {
  if (metrics === undefined) return () => undefined;
  const pending = metrics.gauge('scheduler_pending_pods', 'Pods that wait for a node, by queue.', ['queue']);
  const errors = metrics.gauge('kontiki_scheduler_policy_errors', 'What a policy did wrong since this node started.', [
    'mode',
  ]);
  const compared = metrics.gauge(
    'kontiki_scheduler_shadow_decisions',
    'Decisions of the shadow policy beside those that were carried out.',
    ['result'],
  );
  metrics.onCollect(() => {
    for (const [name, count] of Object.entries(queue.counts)) pending.set({ queue: name }, count);
    for (const { mode, errors: count, comparison } of policies()) {
      errors.set({ mode }, count);
      if (comparison === undefined) continue;
      const { same, different, skipped } = comparison;
      for (const [result, decisions] of Object.entries({ same, different, skipped }))
        compared.set({ result }, decisions);
    }
  });
  const attempts = metrics.counter('scheduler_schedule_attempts_total', 'Attempts to place a Pod, by their result.', [
    'profile',
    'result',
  ]);
  const took = metrics.histogram(
    'scheduler_scheduling_attempt_duration_seconds',
    'How long an attempt to place a Pod took',
    ['profile', 'result'],
    doubled(0.001),
  );
  const algorithm = metrics.histogram(
    'scheduler_scheduling_algorithm_duration_seconds',
    'How long the choice of a node took',
    [],
    doubled(0.001),
  );
  const waited = metrics.histogram(
    'scheduler_pod_scheduling_sli_duration_seconds',
    'From the creation of a Pod until it had a node',
    [],
    doubled(0.01),
  );
  return (profile, result, times) => {
    attempts.add({ profile, result });
    if (times === undefined) return;
    const { seconds, sinceCreated } = times;
    took.observe({ profile, result }, seconds);
    algorithm.observe({}, seconds);
    if (sinceCreated !== undefined) waited.observe({}, sinceCreated);
  };
}
