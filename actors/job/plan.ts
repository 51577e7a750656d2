/** Returns the decisions of a Job's machine as a plain value, for callers that have no controller. */
import { planOf } from '../machine-step.ts';
import type { Plan, WatchedNow } from '../plan.ts';
import { jobFacts, type JobInput } from './facts.ts';
import { type JobIntent, jobMachine } from './life.ts';

export function planJob(input: JobInput, now: WatchedNow): Plan<JobIntent> {
  return planOf(jobMachine, jobFacts(input, now));
}
