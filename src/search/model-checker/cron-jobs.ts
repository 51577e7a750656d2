/**
 * The production CronJob controller in the model checker. Its memory is part of the explored state, and each schedule
 * is due only a few times (schedules.ts).
 */
import type { ActorKind } from '#actors/controllers/actor-host.ts';
import type { Controller } from '#actors/controllers/define-controller.ts';
import { defineCronJobController } from '#actors/cronjob/cron-jobs.ts';
import type { ActorIntent, ReconcilePlan } from '#actors/plan.ts';
import type { CronJob, Job } from '#src/api/objects/jobs.ts';
import type { Questioning } from './answers.ts';
import { lastScheduledMs, nextScheduledMs, scheduledMsOf } from './schedules.ts';
import type { ActorStory } from './story.ts';

export function createStoryCronJobController(ask: Questioning['ask']): Controller {
  const set = (uid: string, atMs?: number): void =>
    ask((draft) => {
      const { [uid]: _former, ...others } = draft.history.facts.rescheduledMs ?? {};
      draft.note({ rescheduledMs: atMs === undefined ? others : { ...others, [uid]: atMs } });
    });
  const get = (uid: string) => ask(({ history }) => history.facts.rescheduledMs?.[uid]);
  return defineCronJobController(() => ({ get, set, delete: set }));
}

/** Takes from each plan the Job and the timer that lie beyond the story's last scheduled time. */
export function withBoundedSchedules(
  kind: ActorKind<ActorIntent>,
  story: ActorStory,
  ask: Questioning['ask'],
): ActorKind<ActorIntent> {
  return {
    ...kind,
    observe(key, failure) {
      const plan = kind.observe(key, failure) as ReconcilePlan<ActorIntent & { job?: Job }> | undefined;
      if (plan === undefined) return undefined;
      const cronJob = kind.object(key) as CronJob;
      const nowMs = ask(({ history }) => history.facts.nowMs);
      const lastMs = lastScheduledMs(
        cronJob,
        story,
        ask(({ history }) => history.facts.begunMs),
      );
      // Time passes only by timers. A suspended CronJob has none, and could otherwise never miss a run.
      const { wakeAfterMs = cronJob.spec?.suspend === true ? nextScheduledMs(cronJob, nowMs) - nowMs : Infinity } =
        plan;
      return {
        ...plan,
        intents: plan.intents.some(({ job }) => job !== undefined && scheduledMsOf(job) > lastMs) ? [] : plan.intents,
        wakeAfterMs: nowMs + wakeAfterMs > lastMs ? undefined : wakeAfterMs,
      };
    },
  };
}
