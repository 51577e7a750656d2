/** Explains the runs that a CronJob skips because an earlier one has not ended. Pure. */
import { parseCron } from '#src/api/cron.ts';
import { isTimeZone, nextCronTime } from '#src/api/cron-times.ts';
import { formatTime } from '#src/api/object.ts';
import type { CronJob, Job } from '#src/api/objects/jobs.ts';
import type { ObjectDiagnosis } from './finding.ts';
import { failure, SETTLE_MS, timeOrCreationMs, warning } from './problem.ts';
import { ownText, words } from './wording.ts';

const COUNTED_MAX = 100;
/** A Job hangs if it has kept this many runs from starting, and has taken twice as long as any that is remembered. */
const HUNG_RUNS = 3;

/** Returns undefined if no run was due while `running` ran. The API has validated the schedule. */
export function explainSkippedRuns(
  { spec }: CronJob,
  { running, jobs }: { running: Job; jobs: readonly Job[] },
  nowMs: number,
): Pick<ObjectDiagnosis, 'remedy' | 'problem'> | undefined {
  if (spec?.concurrencyPolicy !== 'Forbid' || !isTimeZone(spec.timeZone ?? 'UTC')) return undefined;
  const schedule = parseCron(spec.schedule);
  const startedMs = timeOrCreationMs(undefined, running);
  const skipped: number[] = [];
  while (skipped.length < COUNTED_MAX) {
    const dueMs = nextCronTime(schedule, skipped.at(-1) ?? startedMs, spec.timeZone);
    if (dueMs === undefined || dueMs > nowMs - SETTLE_MS) break;
    skipped.push(dueMs);
  }
  const [sinceMs] = skipped;
  if (sinceMs === undefined) return undefined;
  const { name, namespace } = running.metadata;
  const count = `${skipped.length === COUNTED_MAX ? 'at least ' : ''}${skipped.length}`;
  const runs = skipped.length === 1 ? 'one run has' : `${count} runs have`;
  const cause = words`Job ${name} has been running since ${formatTime(startedMs)}, so with \`concurrencyPolicy: Forbid\` ${ownText(runs)} not started`;
  const tookMs = jobs.map(
    ({ status }) => Date.parse(status?.completionTime ?? '') - Date.parse(status?.startTime ?? '') || 0,
  );
  const isHung = skipped.length >= HUNG_RUNS && nowMs - startedMs > 2 * Math.max(...tookMs);
  return {
    remedy: `if it hangs, \`kubectl delete job ${name} -n ${namespace}\`; check that its \`command\` and \`args\` end, and set \`activeDeadlineSeconds\``,
    problem: (isHung ? failure : warning)('SkipsRuns', cause, { sinceMs }),
  };
}
