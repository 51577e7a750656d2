/**
 * The times at which a CronJob is due in the model checker. A schedule has no end, so only the first few are explored.
 */
import { nextCronTime } from '#src/api/cron-times.ts';
import { parseCron } from '#src/api/cron.ts';
import type { CronJob, Job } from '#src/api/objects/jobs.ts';
import { type ActorStory, DEFAULT_SCHEDULES } from './story.ts';

/** Returns Infinity for a schedule such as 30 February. */
export const nextScheduledMs = ({ spec }: CronJob, afterMs: number): number =>
  nextCronTime(parseCron(spec?.schedule ?? ''), afterMs, spec?.timeZone) ?? Infinity;

export const scheduledMsOf = ({ metadata }: Job): number =>
  Date.parse(metadata.annotations?.['batch.kubernetes.io/cronjob-scheduled-timestamp'] ?? '');

/** Returns the last time at which the CronJob is due in the search. None is due before the setup has come to rest. */
export function lastScheduledMs(cronJob: CronJob, story: ActorStory, begunMs: number | undefined): number {
  if (begunMs === undefined) return -Infinity;
  let lastMs = Math.max(begunMs, Date.parse(cronJob.metadata.creationTimestamp ?? ''));
  for (let left = story.schedules ?? DEFAULT_SCHEDULES; left > 0; left -= 1) {
    const nextMs = nextScheduledMs(cronJob, lastMs);
    if (nextMs < Infinity) lastMs = nextMs;
  }
  return lastMs;
}
