/** Builds the timeline of a run with timed faults, small enough to be kept in its outcome. Pure. */
import type { Experiment, ExperimentRunOutcome, ExperimentWorld } from './experiment.ts';
import type { RunTimeline, TimelineRequest } from './timeline-data.ts';

export type TimelineFault = RunTimeline['faults'][number];

/** The number of time slots, each of which keeps its fastest and slowest request and one that failed. */
const SLOTS = 330;

/** Drops the timeline and the waterfalls of every seed but the first, since an experiment may have a million runs. */
export function withTimelineOfFirstSeed(
  outcome: ExperimentRunOutcome,
  { seeds }: Pick<Experiment, 'seeds'>,
): ExperimentRunOutcome {
  const { timeline: _dropped, waterfalls: _ways, ...rest } = outcome;
  return outcome.seed === seeds.first ? outcome : rest;
}

export function buildRunTimeline(run: {
  world: Pick<ExperimentWorld, 'durationMs'>;
  requests: readonly TimelineRequest[];
  faults: readonly TimelineFault[];
  leaders?: readonly [member: string, fromMs: number][];
}): RunTimeline {
  const { durationMs } = run.world;
  const slots = Map.groupBy(run.requests, ({ atMs }) => Math.floor((atMs / durationMs) * SLOTS));
  const requests = [...slots.values()].flatMap((all) => {
    const answered = all.filter(({ outcome }) => outcome === 'ok').toSorted((a, b) => a.latencyMs - b.latencyMs);
    const kept = new Set([answered[0], answered.at(-1), all.find(({ outcome }) => outcome !== 'ok')]);
    return [...kept].filter((one) => one !== undefined);
  });
  const marks = (run.leaders ?? []).flatMap(([label, atMs]) => (atMs > 0 ? { atMs, lane: 'new leader', label } : []));
  return { durationMs, requests, faults: run.faults, marks };
}
