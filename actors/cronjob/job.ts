/** Builds the Job that a CronJob starts at a scheduled time. */
import type { CronJob, Job } from '#src/api/objects/jobs.ts';
import { controllerReference } from '#src/api/object.ts';
import { formatZonedTime } from '#src/api/cron-times.ts';

export const SCHEDULED_AT_ANNOTATION = 'batch.kubernetes.io/cronjob-scheduled-timestamp';

export function buildScheduledJob(cronJob: CronJob, atMs: number, zone: string): Job {
  const { name = '', namespace = '' } = cronJob.metadata;
  const { metadata, spec } = cronJob.spec?.jobTemplate ?? {};
  return {
    apiVersion: 'batch/v1',
    kind: 'Job',
    metadata: {
      name: `${name}-${Math.floor(atMs / 60_000)}`,
      namespace,
      ...(metadata?.labels === undefined ? {} : { labels: { ...metadata.labels } }),
      annotations: { ...metadata?.annotations, [SCHEDULED_AT_ANNOTATION]: formatZonedTime(atMs, zone) },
      ownerReferences: [controllerReference({ ...cronJob, apiVersion: 'batch/v1', kind: 'CronJob' })],
    },
    ...(spec === undefined ? {} : { spec }),
  };
}
