/** Presents the result of an application experiment as a timeline, as text and as JUnit. Pure. */
import { formatPodFaultEffect } from '#src/base/pod-faults.ts';
import { formatJunitSuites, type JunitCase } from '#src/lab/controllers/junit.ts';
import { formatTimelineSeconds, listTimeline, type RunTimeline } from '../timeline.ts';
import type { ApplicationExperiment } from './experiment.ts';
import type { ApplicationRun } from './testbed.ts';
import { type ApplicationVerdict, hasActed, labelOfPlayedFault, missedExpectations, outagesOf } from './verdict.ts';

/** The text of a failure begins this long before its fault, unless a lost write is older. */
const BEFORE_MS = 2000;
const LINES_MAX = 60;

export interface ApplicationResult {
  title: string;
  variant: string;
  seed: number;
  run: ApplicationRun;
  verdict: ApplicationVerdict;
  tookMs: number;
}

export const SEED_NOTE = 'A seed repeats the schedule of faults; real programs do not replay exactly.';

export function applicationTimelineOf(run: ApplicationRun): RunTimeline {
  const lost = new Set(run.faults.flatMap((fault) => fault.lost));
  const hasStarted = run.writes.some(({ isOk }) => isOk);
  const probeChanges = run.probes.flatMap(({ atMs, isOk, summary }, at) =>
    isOk === (run.probes[at - 1]?.isOk ?? true)
      ? []
      : { atMs, lane: 'probe', label: isOk ? 'the probe succeeds again' : `the probe fails: ${summary}` },
  );
  return {
    durationMs: run.durationMs,
    requests: run.writes.flatMap(({ atMs, latencyMs, isOk }, at) =>
      atMs < 0 ? [] : { atMs, latencyMs, outcome: lost.has(at + 1) ? 'lost' : isOk ? 'ok' : 'failed' },
    ),
    faults: run.faults.map((fault) => ({
      fromMs: fault.fromMs,
      toMs: fault.entry.request.forMs === 0 ? fault.fromMs : fault.toMs,
      label: labelOfPlayedFault(fault),
    })),
    marks: [...run.notes, ...probeChanges].filter(({ atMs }) => atMs >= 0 || !hasStarted || run.faults.length === 0),
  };
}

export const formatTimelineLines = (entries: readonly { atMs: number; text: string }[]): string[] =>
  entries.map(({ atMs, text }) => `${formatTimelineSeconds(atMs).padStart(9)}  ${text}`);

/** One line about the latest fault of a run. */
export function formatFaultProgress(run: ApplicationRun): string {
  const fault = run.faults.at(-1)!;
  const outcome = `outage ${formatTimelineSeconds(outagesOf(run).at(-1)!)}, ${fault.lost.length} lost`;
  return `fault ${run.faults.length}: ${labelOfPlayedFault(fault)}: ${hasActed(fault) ? outcome : 'it met nothing'}`;
}

/** The part of the timeline around the run's last fault, for a run that did not pass. */
export function formatFailureTimeline(run: ApplicationRun, { withLogs }: { withLogs: boolean }): string[] {
  const timeline = applicationTimelineOf(run);
  const firstLostMs = timeline.requests.find(({ outcome }) => outcome === 'lost')?.atMs ?? Infinity;
  const fromMs = Math.min(firstLostMs, (run.faults.at(-1)?.fromMs ?? -Infinity) - BEFORE_MS);
  const marks = timeline.marks.filter(({ lane }) => withLogs || lane !== 'logs');
  const lines = formatTimelineLines(listTimeline({ ...timeline, marks }).filter(({ atMs }) => atMs >= fromMs));
  return lines.length > LINES_MAX
    ? [...lines.slice(0, LINES_MAX), `… and ${lines.length - LINES_MAX} more lines in --html`]
    : lines;
}

/** What a reader must know to trust the verdict. */
export function formatCaveats({ faults, writes }: ApplicationRun): string[] {
  const notReached = faults.flatMap(({ effects }) =>
    effects.flatMap((effect) => formatPodFaultEffect(effect).slice(1)),
  );
  const [lost] = faults.flatMap((fault) => fault.lost);
  // A client that exits with 0 after an error would give a false finding, which its output reveals.
  return [
    ...new Set(notReached),
    ...(lost === undefined ? [] : [`write ${lost} ended with ${writes[lost - 1]?.summary}`]),
  ];
}

/** A suite for each variant and seed, with a test case for each fault and one for the verdict. */
export function formatApplicationJunit(
  experiment: ApplicationExperiment,
  results: readonly ApplicationResult[],
): string {
  return formatJunitSuites(
    results.map(({ title, run, verdict, tookMs }) => {
      const missed = missedExpectations(experiment, run);
      const cases = run.faults.map((fault, at): JunitCase => {
        const name = `fault ${at + 1}: ${labelOfPlayedFault(fault)}`;
        const lines = missed.flatMap((one) => (one.fault === at ? one.reason : []));
        if (run.end?.outcome === 'failed' && at === run.faults.length - 1) lines.unshift(run.end.reason);
        if (lines.length > 0) return { name, result: { tag: 'failure', message: lines[0]!, lines } };
        if (run.end !== undefined && at === run.faults.length - 1)
          return { name, result: { tag: 'skipped', message: run.end.reason } };
        return hasActed(fault) ? { name } : { name, result: { tag: 'skipped', message: 'the fault met nothing' } };
      });
      const result = {
        tag: verdict.outcome === 'failed' ? 'failure' : 'error',
        message: verdict.reasons[0]!,
        lines: [...verdict.reasons, ...formatFailureTimeline(run, { withLogs: true })],
      } as const;
      return { title, tookMs, cases: [...cases, { name: 'verdict', ...(verdict.outcome !== 'passed' && { result }) }] };
    }),
  );
}
