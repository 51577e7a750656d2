/** The guarantees of a CronJob, written from Kubernetes' documentation. */
import { deepEqual, formatTime, isConditionTrue } from '#src/api/object.ts';
import type { CronJob, Job } from '#src/api/objects/jobs.ts';
import { broken, type CheckAnswer, HOLDS, notApplicable } from '#src/sim/check.ts';
import { hasUserWritten } from './excuses.ts';
import { guarantee, type Guarantee, ownedBy, type StoryView, WAITS_FOR_POD, whenQuiet } from './guarantees.ts';
import { lastScheduledMs, nextScheduledMs, scheduledMsOf } from './schedules.ts';
import { neverBecomesReady } from './story.ts';

export const CRON_JOB_GUARANTEES: readonly Guarantee[] = [
  guarantee('schedule', 'CronJob', checkSchedule),
  guarantee('concurrencyPolicy', 'CronJob', checkConcurrency),
  guarantee('historyLimit', 'CronJob', whenQuiet(checkHistory)),
  guarantee('converges', 'CronJob', whenQuiet(checkAtRest)),
];

const NEVER_DUE = notApplicable('it never had a Job');
/** On whole nodes a create takes a moment, and its date comes from another clock. */
const CLOCK_SLACK_MS = 2000;

const jobsOf = (cronJob: CronJob, view: StoryView): Job[] =>
  ownedBy(cronJob, view.all<Job>('Job')).filter(({ metadata }) => metadata.deletionTimestamp === undefined);
const isRunning = ({ status }: Job): boolean =>
  !['Complete', 'Failed'].some((type) => isConditionTrue(status?.conditions, type));
const versionsOf = (cronJob: CronJob, view: StoryView): CronJob[] =>
  view.asked(cronJob).filter((one) => one !== undefined);

function checkSchedule(cronJob: CronJob, view: StoryView): CheckAnswer {
  const jobs = jobsOf(cronJob, view);
  const active = versionsOf(cronJob, view).filter(({ spec }) => spec?.suspend !== true);
  if (active.length === 0) return jobs.length === 0 ? HOLDS : broken('has a Job, although it is suspended');
  const deadlineSeconds = Math.max(...active.map(({ spec }) => spec?.startingDeadlineSeconds ?? Infinity));
  for (const job of jobs) {
    const { name, creationTimestamp = '' } = job.metadata;
    const dueMs = scheduledMsOf(job);
    const lateMs = Date.parse(creationTimestamp) - dueMs;
    // An interval has no fixed times.
    const hasTime = (one: CronJob): boolean =>
      one.spec?.schedule.startsWith('@every') === true || nextScheduledMs(one, dueMs - 1) === dueMs;
    if (!active.some(hasTime) || lateMs < -CLOCK_SLACK_MS) return broken(`has created ${name} when it was not due`);
    // With an early timer, time can pass while the create is on its way.
    if (lateMs > 1000 * deadlineSeconds + CLOCK_SLACK_MS && view.facts.faults.earlyTimers === 0)
      return broken(`has created ${name} ${lateMs / 1000} s late, and startingDeadlineSeconds is ${deadlineSeconds}`);
  }
  if (new Set(jobs.map(scheduledMsOf)).size < jobs.length) return broken('has two Jobs for one time');
  return jobs.length > 0 ? HOLDS : NEVER_DUE;
}

function checkConcurrency(cronJob: CronJob, view: StoryView): CheckAnswer | undefined {
  const policy = cronJob.spec?.concurrencyPolicy;
  if (versionsOf(cronJob, view).some(({ spec }) => spec?.concurrencyPolicy === 'Allow')) return undefined;
  const { lostAnswers, earlyTimers } = view.facts.faults;
  // The next time can then come before the controller has learned of its last Job.
  if (lostAnswers > 0 && earlyTimers > 0) return notApplicable('an answer was lost, and a timer was early');
  const { length } = jobsOf(cronJob, view).filter(isRunning);
  if (length > 1) return broken(`runs ${length} Jobs at once, although its concurrencyPolicy is ${policy}`);
  return length > 0 ? HOLDS : NEVER_DUE;
}

function checkHistory(cronJob: CronJob, view: StoryView): CheckAnswer {
  const { spec, status } = cronJob;
  const ended = (type: string): Job[] =>
    jobsOf(cronJob, view).filter((job) => isConditionTrue(job.status?.conditions, type));
  const limits = { Complete: spec?.successfulJobsHistoryLimit ?? 3, Failed: spec?.failedJobsHistoryLimit ?? 1 };
  for (const [type, limit] of Object.entries(limits))
    if (ended(type).length > limit)
      return broken(`keeps ${ended(type).length} Jobs that are ${type}, and its limit is ${limit}`);
  if (status?.lastScheduleTime === undefined) return NEVER_DUE;
  const mayLoseJobs =
    hasUserWritten(cronJob, 'Job', view) ||
    versionsOf(cronJob, view).some(
      (one) =>
        one.spec?.successfulJobsHistoryLimit === 0 || one.spec?.jobTemplate.spec?.ttlSecondsAfterFinished !== undefined,
    );
  return status.lastSuccessfulTime !== undefined && ended('Complete').length === 0 && !mayLoseJobs
    ? broken('has deleted its last successful Job')
    : HOLDS;
}

function checkAtRest(cronJob: CronJob, view: StoryView): CheckAnswer {
  const { metadata, spec, status } = cronJob;
  const running = jobsOf(cronJob, view).filter(isRunning);
  const names = running.map((job) => job.metadata.name ?? '').sort();
  const listed = (status?.active ?? []).map(({ name = '' }) => name).sort();
  if (!deepEqual(listed, names))
    return broken(`lists [${listed.join(', ')}] as active, and runs [${names.join(', ')}]`);
  if (
    running.some((job) => neverBecomesReady(view.story, job.spec?.template.spec)) &&
    spec?.concurrencyPolicy === 'Forbid'
  )
    return WAITS_FOR_POD;
  if (spec?.suspend === true) return notApplicable('it is suspended');
  if (spec?.concurrencyPolicy === 'Forbid' && running.length > 0) return notApplicable('it waits for its Job');
  const versions = versionsOf(cronJob, view);
  if (versions.some((one) => one.spec?.schedule !== spec?.schedule || one.spec?.timeZone !== spec?.timeZone))
    return notApplicable('its schedule was changed');
  const { restedMs, begunMs, nowMs, faults } = view.facts;
  const untilMs = restedMs ?? lastScheduledMs(cronJob, view.story, begunMs);
  const dueMs = nextScheduledMs(cronJob, Date.parse(status?.lastScheduleTime ?? metadata.creationTimestamp ?? ''));
  if (dueMs > untilMs) return status?.lastScheduleTime === undefined ? NEVER_DUE : HOLDS;
  // Only the newest of several missed times gets its Job, and the search does not go that far.
  if (begunMs !== undefined && nowMs >= nextScheduledMs(cronJob, untilMs))
    return notApplicable('its schedule has gone on beyond the search');
  const mayBeLate =
    versions.length > 1 || spec?.concurrencyPolicy === 'Forbid' || faults.earlyTimers > 0 || restedMs !== undefined;
  if (spec?.startingDeadlineSeconds !== undefined && mayBeLate) return notApplicable('it has missed a deadline');
  return broken(`has not run for ${formatTime(dueMs)}`);
}
