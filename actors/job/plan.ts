/** Returns the decisions of a Job's machine as a plain value, for callers that have no controller. */
import { planFromMachine } from '../machine-step.ts';
import type { ClockedPlanContext, ReconcilePlan } from '../plan.ts';
import { type JobInput, observeJob } from './facts.ts';
import { type JobIntent, jobMachine } from './life.ts';

export function planJob(input: JobInput, now: ClockedPlanContext): ReconcilePlan<JobIntent> {
  return planFromMachine(jobMachine, observeJob(input, now));
}
