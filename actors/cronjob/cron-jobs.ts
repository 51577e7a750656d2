/** The CronJob controller, which creates a Job at each scheduled time. `planCronJob` decides which Jobs are due. */
import { buildScheduledJob, SCHEDULED_AT_ANNOTATION } from '#actors/cronjob/job.ts';
import { wakeOwnerOf } from '#actors/controllers/wakes.ts';
import { isTimeZone, newestCronTime, nextCronTime } from '#src/api/cron-times.ts';
import type { CronJob, Job, CronJobStatus } from '#src/api/objects/jobs.ts';
import { isApiError } from '#src/api/api-error.ts';
import { type Controller, defineController } from '#actors/controllers/define-controller.ts';
import { BY_CONTROLLER_INDEX } from '#actors/controllers/informers.ts';
import { CRON_JOBS, JOBS } from '#src/api/resources.ts';
import { deepEqual, formatTime } from '#src/api/object.ts';
import { type CronSchedule, parseCron } from '#src/api/cron.ts';
import { errorMessageOf } from '#src/base/errors.ts';
import { isInFuture } from '#src/base/stored-time.ts';
import type { PlannedEvent, ReconcilePlan, ReconcilePlanContext } from '../plan.ts';
import type { LifecycleStateTable } from '../life.ts';

/** The number of missed schedule times above which a warning Event is recorded. */
const MISSED_MAX = 100;
const SUCCESSFUL_KEPT = 3;
const FAILED_KEPT = 1;

interface CronJobFacts {
  readonly cronJob: CronJob;
  /** The Jobs that the CronJob controls. */
  readonly jobs: readonly Job[];
  /** Returns true if any Job in the namespace has this name, regardless of its owner. */
  readonly isTaken: (name: string) => boolean;
  /** The time at which this node saw the schedule change. Earlier times of the new schedule do not count as missed. */
  readonly rescheduledMs?: number | undefined;
}

type CronJobIntent =
  | { readonly kind: 'createJob'; readonly job: Job }
  | { readonly kind: 'deleteJobs'; readonly jobs: readonly Job[] };

interface Runs {
  readonly running: number;
  readonly nextMs: number | undefined;
}

const CRON_JOB_STATES = {
  acting: { waitsFor: 'its Jobs to be created or deleted' },
  running: { waitsFor: ({ running }) => `${running} Jobs to finish` },
  waiting: { waitsFor: ({ nextMs }) => `its next scheduled run, ${formatTime(nextMs ?? 0)}` },
  idle: { isSettled: true },
} as const satisfies LifecycleStateTable<Runs>;

type CronJobPlan = ReconcilePlan<CronJobIntent, keyof typeof CRON_JOB_STATES> & Runs;

/**
 * Plans a CronJob: creates the Job that is due, and deletes old ones. Pure. A Job is named after its scheduled time, so
 * that no time gets two Jobs. The times of past runs are read from the Jobs themselves. After
 * kubernetes/pkg/controller/cronjob, 1.36.
 */
export function planCronJob(
  { cronJob, jobs, isTaken, rescheduledMs = 0 }: CronJobFacts,
  { nowMs }: ReconcilePlanContext,
): CronJobPlan {
  const { spec } = cronJob;
  const running = jobs.filter((job) => endOf(job) === undefined && scheduledMsOf(job) !== undefined);
  const idle = {
    state: running.length > 0 ? 'running' : 'idle',
    running: running.length,
    nextMs: undefined,
    intents: [],
  } as const;
  if (spec === undefined) return idle;
  const { status, notes } = statusOf(cronJob, { jobs, running, nowMs });
  // Store the time of the last run in the status before taking any other step.
  if (!deepEqual(cronJob.status ?? {}, status)) return { ...idle, status, notes };
  const old = surplusOf(cronJob, jobs, nowMs);
  if (old.length > 0) return { ...idle, state: 'acting', intents: [{ kind: 'deleteJobs', jobs: old }] };
  if (cronJob.metadata.deletionTimestamp !== undefined || spec.suspend === true) return idle;
  const schedule = scheduleOf(cronJob);
  if ('refusal' in schedule) return { ...idle, notes: [schedule.refusal] };
  const nextMs = nextCronTime(schedule.cron, nowMs, schedule.zone);
  const state = running.length > 0 ? 'running' : nextMs === undefined ? 'idle' : 'waiting';
  const later = { ...idle, state, nextMs, ...(nextMs === undefined ? {} : { wakeAfterMs: nextMs - nowMs }) } as const;
  const due = dueOf(cronJob, schedule, nowMs);
  if (due === undefined || (due.atMs < rescheduledMs && !isInFuture(rescheduledMs, nowMs))) return later;
  const job = buildScheduledJob(cronJob, due.atMs, schedule.zone);
  // An existing Job of this name is treated as the scheduled run, even if another client created it.
  if (isTaken(job.metadata.name ?? '')) return later;
  const warnings = due.isManyMissed ? [MANY_MISSED] : [];
  if (running.length > 0 && spec.concurrencyPolicy === 'Forbid') return { ...later, notes: [...warnings, FORBIDDEN] };
  // The Jobs that are replaced are deleted first, so that the old and the new Job never run together.
  const intents: CronJobIntent[] =
    running.length > 0 && spec.concurrencyPolicy === 'Replace'
      ? [
          { kind: 'deleteJobs', jobs: running },
          { kind: 'createJob', job },
        ]
      : [{ kind: 'createJob', job }];
  return { ...later, state: 'acting', notes: warnings, intents };
}

const FORBIDDEN: PlannedEvent = {
  type: 'Normal',
  reason: 'JobAlreadyActive',
  message: 'Not starting job because prior execution is running and concurrency policy is Forbid',
};
const MANY_MISSED: PlannedEvent = {
  type: 'Warning',
  reason: 'TooManyMissedTimes',
  message: 'too many missed start times. Set or decrease .spec.startingDeadlineSeconds or check clock skew',
};

type Schedule = { cron: CronSchedule; zone: string };

function scheduleOf({ spec }: CronJob): Schedule | { refusal: PlannedEvent } {
  const zone = spec?.timeZone ?? 'UTC';
  const refuse = (reason: string, message: string) => ({ refusal: { type: 'Warning' as const, reason, message } });
  if (!isTimeZone(zone)) return refuse('UnknownTimeZone', `invalid timeZone: ${JSON.stringify(zone)}`);
  try {
    return { cron: parseCron(spec?.schedule ?? ''), zone };
  } catch (error) {
    return refuse(
      'UnparseableSchedule',
      `unparseable schedule: ${JSON.stringify(spec?.schedule)} : ${errorMessageOf(error)}`,
    );
  }
}

/** Returns the most recent past schedule time that has no Job yet. Earlier missed times are skipped. */
function dueOf(
  { spec, status, metadata }: CronJob,
  { cron, zone }: Schedule,
  nowMs: number,
): { atMs: number; isManyMissed: boolean } | undefined {
  const deadlineSeconds = spec?.startingDeadlineSeconds;
  const sinceMs = Math.max(
    Date.parse(status?.lastScheduleTime ?? metadata.creationTimestamp ?? '') || nowMs,
    deadlineSeconds === undefined ? 0 : nowMs - deadlineSeconds * 1000 - 1,
  );
  const firstMs = nextCronTime(cron, sinceMs, zone);
  if (firstMs === undefined || firstMs > nowMs) return undefined;
  const secondMs = nextCronTime(cron, firstMs, zone) ?? Number.POSITIVE_INFINITY;
  const missed = Math.floor((nowMs - firstMs) / (secondMs - firstMs)) + 1;
  return { atMs: newestCronTime(cron, firstMs, nowMs, zone), isManyMissed: missed > MISSED_MAX };
}

/** Returns the scheduled time of a Job; undefined for a Job that a user created manually from the CronJob. */
function scheduledMsOf({ metadata }: Job): number | undefined {
  return Date.parse(metadata.annotations?.[SCHEDULED_AT_ANNOTATION] ?? '') || undefined;
}

function endOf({ status }: Job): 'Complete' | 'Failed' | undefined {
  const end = status?.conditions?.find(
    ({ type, status: is }) => (type === 'Complete' || type === 'Failed') && is === 'True',
  );
  return end?.type as 'Complete' | 'Failed' | undefined;
}

function statusOf(
  { status: before = {}, metadata }: CronJob,
  { jobs, running, nowMs }: { jobs: readonly Job[]; running: readonly Job[]; nowMs: number },
): { status: CronJobStatus; notes: PlannedEvent[] } {
  const notes: PlannedEvent[] = [];
  for (const { name = '', uid } of before.active ?? []) {
    const job = jobs.find(({ metadata }) => metadata.uid === uid);
    const end = job === undefined ? undefined : endOf(job);
    if (job === undefined)
      notes.push({ type: 'Normal', reason: 'MissingJob', message: `Active job went missing: ${name}` });
    if (end !== undefined)
      notes.push({
        type: 'Normal',
        reason: 'SawCompletedJob',
        message: `Saw completed job: ${name}, condition: ${end}`,
      });
  }
  const isAhead = (time: string | undefined): boolean => isInFuture(Date.parse(time ?? ''), nowMs);
  const since = before.lastScheduleTime ?? metadata.creationTimestamp;
  // If the last run is dated in the future, a clock was wrong and the real history is unknown. The schedule then
  // continues from the current time, and no run is repeated.
  if (isAhead(since)) {
    const message = `The schedule was to continue after ${since}, which is in the future; a clock was wrong. It continues from now`;
    notes.push({ type: 'Warning', reason: 'TimeInFuture', message });
  }
  const latest = (times: (string | undefined)[]): string | undefined =>
    times
      .filter((time) => !isAhead(time))
      .reduce((a, b) => ((Date.parse(b ?? '') || 0) > (Date.parse(a ?? '') || 0) ? b : a), undefined);
  const lastScheduleTime = latest([
    isAhead(since) ? formatTime(nowMs) : before.lastScheduleTime,
    ...jobs.map(scheduledMsOf).map((atMs) => (atMs === undefined ? undefined : formatTime(atMs))),
  ]);
  const lastSuccessfulTime = latest([before.lastSuccessfulTime, ...jobs.map(({ status }) => status?.completionTime)]);
  const active = running.map(({ metadata: { name = '', namespace = '', uid = '' } }) => {
    const known = before.active?.find((one) => one.uid === uid);
    return known ?? { apiVersion: 'batch/v1', kind: 'Job', name, namespace, uid };
  });
  const status = {
    ...(active.length > 0 ? { active } : {}),
    ...(lastScheduleTime === undefined ? {} : { lastScheduleTime }),
    ...(lastSuccessfulTime === undefined ? {} : { lastSuccessfulTime }),
  };
  return { status, notes };
}

/**
 * Returns the finished Jobs beyond the history limits, oldest first. A Job dated in the future counts as the oldest, or
 * it would be retained for too long.
 */
function surplusOf({ spec }: CronJob, jobs: readonly Job[], nowMs: number): Job[] {
  const startMs = ({ status, metadata }: Job): number => {
    const atMs = Date.parse(status?.startTime ?? metadata.creationTimestamp ?? '') || 0;
    return isInFuture(atMs, nowMs) ? 0 : atMs;
  };
  const surplus = (end: 'Complete' | 'Failed', kept: number): Job[] => {
    const ended = jobs.filter((job) => endOf(job) === end && job.metadata.deletionTimestamp === undefined);
    return ended.toSorted((a, b) => startMs(b) - startMs(a)).slice(kept);
  };
  return [
    ...surplus('Complete', spec?.successfulJobsHistoryLimit ?? SUCCESSFUL_KEPT),
    ...surplus('Failed', spec?.failedJobsHistoryLimit ?? FAILED_KEPT),
  ];
}

/** The time of each CronJob's last schedule change, keyed by uid. */
interface ScheduleChanges {
  get(uid: string): number | undefined;
  set(uid: string, atMs: number): void;
  delete(uid: string): void;
}

/** Each host gets its own memory from `createMemory`. The search keeps that in its state. */
export const defineCronJobController = (createMemory: () => ScheduleChanges): Controller => ({
  reads: [CRON_JOBS, JOBS],
  host(context, createHost) {
    const rescheduled = createMemory();
    context.informers.whole<CronJob>(CRON_JOBS).onChange((type, { metadata, spec }, previous) => {
      const isSame = spec?.schedule === previous?.spec?.schedule && spec?.timeZone === previous?.spec?.timeZone;
      if (type === 'DELETED') rescheduled.delete(metadata.uid ?? '');
      else if (previous !== undefined && !isSame) rescheduled.set(metadata.uid ?? '', context.clock.wallMs());
    });
    return controllerOf(rescheduled).host(context, createHost);
  },
});

export const cronJobController = defineCronJobController(() => new Map());

const controllerOf = (rescheduled: ScheduleChanges) =>
  defineController<CronJob, CronJobFacts, CronJobPlan, CronJobIntent>({
    kind: 'CronJob',
    apiVersion: 'batch/v1',
    resource: CRON_JOBS,
    component: 'cronjob-controller',
    reads: [JOBS],
    wakes: [wakeOwnerOf(JOBS)],
    observe(cronJob, informers) {
      const jobs = informers.whole<Job>(JOBS);
      return {
        cronJob,
        jobs: jobs.byIndex(BY_CONTROLLER_INDEX, cronJob.metadata.uid ?? ''),
        isTaken: (name) => jobs.get(cronJob.metadata.namespace, name) !== undefined,
        rescheduledMs: rescheduled.get(cronJob.metadata.uid ?? ''),
      };
    },
    plan: planCronJob,
    life: CRON_JOB_STATES,
    perform: {
      async createJob({ job }, { note, write }) {
        const { name = '', namespace = '' } = job.metadata;
        try {
          await write([{ verb: 'create', resource: JOBS, namespace, object: job }]);
          note({ type: 'Normal', reason: 'SuccessfulCreate', message: `Created job ${name}` });
        } catch (error) {
          // The previous leader created this Job, and the informer has not seen it yet.
          if (isApiError(error, 'AlreadyExists')) return;
          const why = error instanceof Error ? error.message : '';
          note({ type: 'Warning', reason: 'FailedCreate', message: `Error creating job: ${why}` });
          throw error;
        }
      },
      async deleteJobs({ jobs }, { note, write }) {
        await write(
          jobs.map(({ metadata: { name = '', namespace = '', uid = '' } }) => {
            const options = { propagationPolicy: 'Background' as const, preconditions: { uid } };
            return { verb: 'delete', resource: JOBS, namespace, name, options };
          }),
        );
        for (const { metadata } of jobs)
          note({ type: 'Normal', reason: 'SuccessfulDelete', message: `Deleted job ${metadata.name ?? ''}` });
      },
    },
  });
