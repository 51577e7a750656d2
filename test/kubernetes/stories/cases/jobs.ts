/** Scenarios for Jobs and CronJobs. */
import {
  atIndex,
  cronJob,
  exists,
  HOLD,
  HOST,
  indexOf,
  job,
  onePod,
  owner,
  pods,
  quota,
  withMeta,
  type WorkloadFields,
} from '../make.ts';
import { hasTrueCondition } from '../nodes.ts';
import type { Steps, Stories } from '../steps.ts';

const WORK = 'Job/work';
const TICK = 'CronJob/tick';
const indexed = (completions: number, spec?: WorkloadFields) =>
  job('work', { completionMode: 'Indexed', completions, parallelism: completions, ...spec });
const ends = (s: Steps, seconds?: number) =>
  s.until(WORK, (one) => hasTrueCondition(one, 'Complete') || hasTrueCondition(one, 'Failed'), seconds);
const onExit = (action: string, ...values: number[]) => ({ action, onExitCodes: { operator: 'In', values } });
const ON_DISRUPTION = { action: 'Ignore', onPodConditions: [{ type: 'DisruptionTarget' }] };
const lastRanAgo = (s: Steps, days: number) =>
  s.patch(
    TICK,
    { status: { lastScheduleTime: new Date(s.now().getTime() - days * 86_400_000).toISOString() } },
    'status',
  );
/** Waits until just after the next full minute, which leaves time for a comparison before the following minute. */
const earlyInNextMinute = (s: Steps) => s.wait(63 - s.now().getSeconds());
/** A daily cron schedule whose time is far from now. */
const daily = (s: Steps) => `0 ${(s.now().getUTCHours() + 12) % 24} * * *`;

export const jobs: Stories = {
  'cronjob-forbid': {
    async play(s) {
      await earlyInNextMinute(s);
      await s.create(cronJob('tick', { concurrencyPolicy: 'Forbid' }));
      await earlyInNextMinute(s);
      await s.look('first run');
      await earlyInNextMinute(s);
      await s.look('the second is held back');
      s.setPods(pods(), 'exit:0');
      await s.look('and made up for');
    },
  },
  'cronjob-history': {
    async play(s) {
      await earlyInNextMinute(s);
      await s.create(
        cronJob('tick', {
          successfulJobsHistoryLimit: 1,
          timeZone: 'Asia/Kolkata',
          job: { pod: { image: 'exit:0' } },
        }),
      );
      await earlyInNextMinute(s);
      await s.look('first run');
      await earlyInNextMinute(s);
      await s.look('second run');
    },
  },
  'cronjob-resumed-after-long': {
    async play(s) {
      await s.create(cronJob('tick', { schedule: daily(s), suspend: true }));
      await lastRanAgo(s, 200);
      await s.look('suspended');
      await s.patch(TICK, { spec: { suspend: false } });
      await s.look('the last one is made up for');
      await s.delete('Job');
      await s.look('its Job is deleted');
    },
  },
  'cronjob-run-by-hand': {
    async play(s) {
      await s.create(cronJob('tick', { schedule: daily(s), concurrencyPolicy: 'Forbid', failedJobsHistoryLimit: 0 }));
      const metadata = {
        annotations: { 'cronjob.kubernetes.io/instantiate': 'manual' },
        ownerReferences: [owner(TICK, { controller: true })],
      };
      await s.create(withMeta(job('manual'), metadata));
      await s.look('running');
      s.setPods(pods(), 'exit:0');
      await s.look('succeeded');
      await s.create(withMeta(job('failing', { backoffLimit: 0, pod: { image: 'exit:1' } }), metadata));
      await s.look('failed');
    },
  },
  'cronjob-job-with-ttl-zero': {
    async play(s) {
      await s.create(cronJob('tick', { schedule: daily(s), job: { ttlSecondsAfterFinished: 0 } }));
      await lastRanAgo(s, 2);
      await s.look('running');
      s.setPods(pods(), 'exit:0');
      await s.look('done and gone');
    },
  },
  'job-completions': {
    async play(s) {
      await s.create(job('work', { completions: 5, parallelism: 2, pod: { image: 'exit:0' } }));
      await ends(s);
      await s.look('complete', 'mostPods');
      await s.delete(WORK, {});
      await s.look('deleted without a policy');
    },
  },
  'job-backoff-limit': {
    async play(s) {
      await s.create(job('work', { backoffLimit: 1, pod: { image: 'exit:1' } }));
      await s.look('backing off');
      await ends(s);
      await s.look('failed');
    },
  },
  'job-restarts-on-failure': {
    async play(s) {
      await s.create(job('work', { backoffLimit: 3, pod: { restartPolicy: 'OnFailure', image: 'restarts:2' } }));
      await s.look('two restarts');
      s.setPods(pods(), 'restarts:3');
      await s.look('three');
    },
  },
  'job-indexed': {
    async play(s) {
      await s.create(indexed(6, { parallelism: 3, pod: { subdomain: 'peers' } }));
      await s.look('the first three');
      s.setPods(atIndex(0, 2), 'exit:0');
      await s.look('two done');
      s.tellNodes({ rule: () => 'exit:0' });
      await ends(s);
      await s.look('complete');
    },
  },
  'job-backoff-per-index': {
    async play(s) {
      s.tellNodes({ rule: (one) => `exit:${indexOf(one) % 2}` });
      await s.create(indexed(4, { backoffLimitPerIndex: 1 }));
      await s.look('backing off');
      await ends(s);
      await s.look('failed');
    },
  },
  'job-failure-policy-exit-codes': {
    async play(s) {
      await s.create(
        job('work', { backoffLimit: 0, podFailurePolicy: { rules: [onExit('Ignore', 3), onExit('FailJob', 42)] } }),
      );
      await s.settle();
      s.setPods(pods(), 'exit:3');
      await s.wait(12);
      await s.look('ignored');
      s.setPods(pods(), 'exit:42');
      await s.look('failed');
    },
  },
  'job-eviction-is-ignored': {
    async play(s) {
      await s.create(job('work', { backoffLimit: 0, podFailurePolicy: { rules: [ON_DISRUPTION] } }));
      await s.settle();
      s.tellNodes({ holdsDeletions: true });
      await s.evict(pods());
      await s.look('ending');
      s.tellNodes({ holdsDeletions: false });
      await s.wait(13);
      await s.look('replaced');
    },
  },
  'job-success-policy': {
    async play(s) {
      await s.create(indexed(4, { successPolicy: { rules: [{ succeededIndexes: '0,2-3', succeededCount: 2 }] } }));
      await s.settle();
      s.tellNodes({ holdsDeletions: true });
      s.setPods(atIndex(0, 1), 'exit:0');
      await s.look('not yet');
      s.setPods(atIndex(3), 'exit:0');
      await s.look('met, one Pod is ending');
      s.tellNodes({ holdsDeletions: false });
      await s.look('complete');
    },
  },
  'job-suspend-and-resume': {
    from: 'kubernetes/kubernetes#97170',
    async play(s) {
      await s.create(job('work', { suspend: true, parallelism: 2, completions: 2, backoffLimit: 0 }));
      await s.look('created suspended');
      for (const suspend of [false, true, false]) {
        await s.patch(WORK, { spec: { suspend } });
        await s.look(`suspend: ${suspend}`);
      }
    },
  },
  'job-replaces-terminating-pod': {
    from: 'kubernetes/kubernetes#115844',
    async play(s) {
      await s.create(job('work'));
      await s.look('running');
      s.tellNodes({ holdsDeletions: true });
      await s.delete(pods());
      await s.wait(12);
      await s.look('two at once', 'mostWithTerminating');
    },
  },
  'job-replacement-policy-failed': {
    from: 'kubernetes/kubernetes#117015',
    async play(s) {
      await s.create(job('work', { podReplacementPolicy: 'Failed' }));
      await s.look('running');
      s.tellNodes({ holdsDeletions: true });
      await s.delete(pods());
      await s.wait(12);
      await s.look('waits');
      s.tellNodes({ holdsDeletions: false });
      await s.wait(12);
      await s.look('replaced', 'mostWithTerminating');
    },
  },
  'job-active-deadline': {
    async play(s) {
      s.tellNodes({ holdsDeletions: true });
      await s.create(job('work', { activeDeadlineSeconds: 4, parallelism: 2, completions: 2 }));
      await s.wait(5);
      await s.look('its Pods are ending');
      s.tellNodes({ holdsDeletions: false });
      await s.look('failed');
    },
  },
  'job-time-to-live': {
    async play(s) {
      await s.create(
        withMeta(job('work', { ttlSecondsAfterFinished: 600, pod: { image: 'exit:0' } }), { finalizers: [HOLD] }),
      );
      await s.look('complete');
      await s.patch(WORK, { spec: { ttlSecondsAfterFinished: 1 } });
      await s.look('expired, held by a finalizer');
    },
  },
  'job-managed-by-another': {
    async play(s) {
      await s.create(job('work', { managedBy: 'stories.example/queue' }));
      await s.look('left alone');
    },
  },
  'job-elastic': {
    async play(s) {
      await s.create(indexed(4));
      await s.settle();
      s.setPods(atIndex(3), 'exit:0');
      await s.look('the last is done');
      await s.patch(WORK, { spec: { completions: 2, parallelism: 2 } });
      await s.look('smaller');
      await s.patch(WORK, { spec: { completions: 5, parallelism: 5 } });
      await s.look('larger');
    },
  },
  'job-deleted-and-made-again': {
    from: 'kubernetes/kubernetes#142142',
    async play(s) {
      await s.create(job('work'));
      await s.until(pods(), exists);
      await s.delete(WORK);
      await s.create(job('work', { suspend: true }));
      await s.look('the second');
    },
  },
  'job-orphans-its-pods': {
    async play(s) {
      await s.create(job('work', { parallelism: 2 }));
      await s.settle();
      await s.patch(onePod(), { metadata: { labels: { 'batch.kubernetes.io/controller-uid': null } } });
      await s.look('one is taken out');
      await s.delete(WORK, { propagationPolicy: 'Orphan' });
      await s.look('all are orphans');
    },
  },
  'job-refused-by-quota': {
    async play(s) {
      await s.create(quota('none', { pods: '0' }));
      await s.settle();
      await s.create(job('work', { activeDeadlineSeconds: 15 }));
      await s.look('refused');
      await ends(s, 45);
      await s.look('too late');
    },
  },
  'job-longest-name': {
    hides: ['Pod'],
    async play(s) {
      await s.create(withMeta(indexed(2, { pod: { image: 'exit:0' } }), { name: 'w'.repeat(61) }));
      await s.look('complete');
    },
  },
  'cronjob-schedule-changed': {
    from: 'kubernetes/kubernetes#63371, #123220',
    async play(s) {
      await s.create(
        cronJob('tick', {
          schedule: '0 0 29 2 *',
          jobTemplate: { metadata: { labels: { team: 'red' } }, spec: job('tick').spec },
        }),
      );
      await lastRanAgo(s, 2);
      await s.look('not due');
      await s.patch(TICK, { spec: { schedule: daily(s) } });
      await s.look('due at once');
      await s.delete(TICK, { propagationPolicy: 'Orphan' });
      await s.settle();
      await s.create(cronJob('tick', { schedule: daily(s) }));
      await s.look('made again beside its old Job');
    },
  },
  'job-changed-while-suspended': {
    nodes: { a: {}, b: {} },
    async play(s) {
      await s.create(job('work', { suspend: true, activeDeadlineSeconds: 20 }));
      await s.wait(21);
      const template = {
        metadata: { labels: { queue: 'x' } },
        spec: { nodeSelector: { [HOST]: '~b' }, tolerations: [{ key: 'spot', operator: 'Exists' }] },
      };
      await s.patch(WORK, { spec: { suspend: false, template } });
      await s.look('admitted by a queue');
    },
  },
  'job-nothing-to-do': {
    async play(s) {
      await s.create(
        job('work', { completions: 0 }),
        job('asleep', { completions: 0, suspend: true }),
        job('idle', { parallelism: 0 }),
      );
      await s.look('three Jobs without Pods');
    },
  },
  'job-pod-removed-by-force': {
    async play(s) {
      await s.create(job('work', { backoffLimit: 0, podFailurePolicy: { rules: [ON_DISRUPTION] } }));
      await s.settle();
      s.tellNodes({ holdsDeletions: true });
      await s.delete(pods(), { gracePeriodSeconds: 0 });
      await s.look('held by its finalizer');
      s.tellNodes({ holdsDeletions: false });
      await s.look('failed');
    },
  },
  'job-fails-by-condition': {
    async play(s) {
      const rules = [{ action: 'FailJob', onPodConditions: [{ type: 'ConfigIssue' }] }];
      await s.create(
        job('work', { podFailurePolicy: { rules }, ttlSecondsAfterFinished: 900, pod: { image: 'nopull' } }),
      );
      await s.settle();
      await s.patch(pods(), { status: { conditions: [{ type: 'ConfigIssue', status: 'True' }] } }, 'status');
      await s.delete(pods());
      await s.look('failed');
    },
  },
  'job-index-evicted': {
    async play(s) {
      await s.create(indexed(2, { backoffLimitPerIndex: 0, podFailurePolicy: { rules: [ON_DISRUPTION] } }));
      await s.settle();
      await s.evict(atIndex(1));
      await s.wait(14);
      await s.look('the eviction does not count');
      s.setPods(atIndex(1), 'exit:1');
      await s.look('a failure does');
    },
  },
  'job-pending-pod-deleted': {
    async play(s) {
      await s.create(job('work', { podReplacementPolicy: 'Failed', pod: { cpu: '99' } }));
      await s.settle();
      await s.delete(pods());
      await s.until(WORK, (one) => one.status?.failed === 1 && one.status?.active === 1, 70);
      await s.look('replaced');
    },
  },
};
