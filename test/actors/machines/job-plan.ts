/** Returns the decisions of a Job's machine as a plain value, for callers that have no controller. */
import { planFromStateMachine } from '#actors/machine-step.ts';
import type { ClockedReconcileContext, ReconcilePlan } from '#actors/plan.ts';
import { type JobInput, observeJob } from '#actors/job/facts.ts';
import { type JobIntent, jobMachine } from '#actors/job/life.ts';

export function planJob(input: JobInput, now: ClockedReconcileContext): ReconcilePlan<JobIntent> {
  return planFromStateMachine(jobMachine, observeJob(input, now));
}
