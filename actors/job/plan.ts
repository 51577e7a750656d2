/** What a Job's machine decides, as a value, for callers without a controller. */
import { planOf } from '../machine-step.ts';
import type { Plan, WatchedNow } from '../plan.ts';
import { jobFacts, type JobInput } from './facts.ts';
import { type JobIntent, jobMachine } from './life.ts';

export function planJob(input: JobInput, now: WatchedNow): Plan<JobIntent> {
  return planOf(jobMachine, jobFacts(input, now));
}
