/** Judges a run of an application experiment: passed, failed or not judged. Pure. */
import type { ControllerOutcome } from '#src/lab/controllers/verdict.ts';
import { formatTimelineSeconds } from '../timeline.ts';
import type { ApplicationExperiment } from './experiment.ts';
import type { ApplicationRun, PlayedApplicationFault } from './testbed.ts';

const RANGES_SHOWN = 8;

export interface ApplicationVerdict {
  outcome: ControllerOutcome;
  /** The first is the headline. */
  reasons: string[];
}

/** A finding is decisive once any fault has acted. A run without one passes only if every entry of its faults has. */
export function judgeApplicationRun(experiment: ApplicationExperiment, run: ApplicationRun): ApplicationVerdict {
  const missed = missedExpectations(experiment, run).map(({ reason }) => reason);
  const acted = run.faults.filter(hasActed);
  const findings = [...(run.end?.outcome === 'failed' ? [run.end.reason] : []), ...missed];
  if (acted.length === 0 && findings.length > 0)
    return { outcome: 'not-judged', reasons: ['no fault acted, so none explains what went wrong', ...findings] };
  if (run.end?.outcome === 'failed') {
    const reason = `after ${describePlayedFault(run, run.faults.length - 1)}, ${run.end.reason}`;
    return { outcome: 'failed', reasons: [reason, ...missed] };
  }
  if (missed.length > 0) return { outcome: 'failed', reasons: missed };
  if (run.end !== undefined) return { outcome: 'not-judged', reasons: [run.end.reason] };
  const idle = experiment.faults.filter((entry) => !acted.some((fault) => fault.entry === entry));
  if (idle.length > 0) {
    const reasons = idle.map(
      ({ request }) => `${request.kind} of ${request.target} never met a packet or a request to a disk`,
    );
    return { outcome: 'not-judged', reasons };
  }
  const lost = run.faults.flatMap((fault) => fault.lost).length;
  const faults = `${acted.length} ${acted.length === 1 ? 'fault' : 'faults'}`;
  const outage = formatTimelineSeconds(Math.max(...outagesOf(run)));
  return {
    outcome: 'passed',
    reasons: [`${lost} of ${countAcknowledged(run)} acknowledged writes lost in ${faults}; longest outage ${outage}`],
  };
}

export const hasActed = ({ effects }: PlayedApplicationFault): boolean => effects.some(({ acted }) => acted);

const countAcknowledged = ({ writes }: ApplicationRun): number => writes.filter(({ isOk }) => isOk).length;

/** Lists what the run did against its expectations, each with the index of the fault before it. */
export function missedExpectations(
  { expect }: Pick<ApplicationExperiment, 'expect'>,
  run: ApplicationRun,
): { fault: number; reason: string }[] {
  const hasLostTooMany = run.faults.flatMap(({ lost }) => lost).length > expect.lostWrites;
  const outages = outagesOf(run);
  return run.faults.flatMap(({ lost }, fault) => {
    const after = `after ${describePlayedFault(run, fault)}`;
    const reasons = [];
    if (hasLostTooMany && lost.length > 0)
      reasons.push(
        `${lost.length} of ${countAcknowledged(run)} acknowledged writes lost ${after}: ${formatNumberRanges(lost)}`,
      );
    if (expect.outageMs !== undefined && outages[fault]! > expect.outageMs)
      reasons.push(
        `an outage of ${formatTimelineSeconds(outages[fault]!)} ${after}; expected at most ${formatTimelineSeconds(expect.outageMs)}`,
      );
    return reasons.map((reason) => ({ fault, reason }));
  });
}

/**
 * Returns for each fault the longest time without a success of the probe, or else of a write.
 * An outage belongs to the last fault that began before it ended.
 */
export function outagesOf({ writes, probes, faults, durationMs }: ApplicationRun): number[] {
  const successes = (probes.length > 0 ? probes : writes).flatMap(({ atMs, latencyMs, isOk }) =>
    isOk ? atMs + latencyMs : [],
  );
  const outages = faults.map(() => 0);
  let lastMs = faults[0]?.fromMs ?? Infinity;
  let fault = 0;
  for (const atMs of [...successes, durationMs]) {
    if (atMs <= lastMs) continue;
    while ((faults[fault + 1]?.fromMs ?? Infinity) < atMs) fault += 1;
    outages[fault] = Math.max(outages[fault]!, atMs - lastMs);
    lastMs = atMs;
  }
  return outages;
}

/** For example `power redis-0`. */
export const labelOfPlayedFault = ({ entry, pods }: PlayedApplicationFault): string =>
  `${entry.request.kind} ${pods.length === 1 ? pods[0]!.replace(/^default\//, '') : entry.request.target}`;

const describePlayedFault = ({ faults }: ApplicationRun, at: number): string =>
  `fault ${at + 1} (${labelOfPlayedFault(faults[at]!)})`;

/** Writes ascending numbers as `3, 7–12`. */
function formatNumberRanges(numbers: readonly number[]): string {
  const ranges: [number, number][] = [];
  for (const n of numbers) {
    const last = ranges.at(-1);
    if (last?.[1] === n - 1) last[1] = n;
    else ranges.push([n, n]);
  }
  const shown = ranges.slice(0, RANGES_SHOWN).map(([from, to]) => (from === to ? String(from) : `${from}–${to}`));
  return [...shown, ...(ranges.length > RANGES_SHOWN ? ['… (--json lists all)'] : [])].join(', ');
}
