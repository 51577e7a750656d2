/** The cluster's history over a time span: the number of running Pods, of other Pods, and of alerts. */
import { useEffect, useState } from 'preact/hooks';
import { metricsApiBasePaths } from '../cluster/metric-roots.ts';
import { fetchFromFirstAllowedBasePath, isForbiddenOrNotFound } from '../cluster/metrics.ts';
import type { HistoryTimeSpan } from './moment.ts';

const EVERY_MS = 30_000;
export const TIMELINE_POINT_COUNT = 120;
/** The smallest query step. Metrics are sampled at this interval, so a smaller step would repeat values. */
const STEP_MS_MIN = 15_000;
const QUERIES = {
  running: 'sum(kube_pod_status_phase{phase="Running"})',
  others: 'sum(kube_pod_status_phase{phase=~"Pending|Failed|Unknown"})',
  alerts: 'count(ALERTS{alertstate="firing"})',
} as const;

export interface TimelinePoint {
  atMs: number;
  running: number;
  others: number;
  alerts: number;
}

export interface ClusterTimeline {
  points: readonly TimelinePoint[];
  oldestMs: number | undefined;
  state: 'asking' | 'known' | 'refused';
}

const NONE: ClusterTimeline = { points: [], oldestMs: undefined, state: 'asking' };

/** A hook that loads the history of one namespace, or of all. */
export function useClusterTimeline({ ms }: HistoryTimeSpan, namespace: string): ClusterTimeline {
  const [course, setCourse] = useState<ClusterTimeline>(NONE);
  useEffect(() => {
    const work = new AbortController();
    let timer: ReturnType<typeof setTimeout> | undefined;
    setCourse(NONE);
    const pollTimeline = async (): Promise<void> => {
      try {
        const points = await pointsOf({ ms, namespace }, work.signal);
        if (!work.signal.aborted) setCourse({ points, oldestMs: points[0]?.atMs, state: 'known' });
      } catch (error) {
        if (!work.signal.aborted && isForbiddenOrNotFound(error)) {
          setCourse({ ...NONE, state: 'refused' });
          return;
        }
      }
      if (!work.signal.aborted) timer = setTimeout(() => void pollTimeline(), EVERY_MS);
    };
    void pollTimeline();
    return () => {
      work.abort();
      clearTimeout(timer);
    };
  }, [ms, namespace]);
  return course;
}

interface Answer {
  data?: { result?: { values?: [number, string][] }[] };
}

async function pointsOf(
  { ms, namespace }: { ms: number; namespace: string },
  signal: AbortSignal,
): Promise<TimelinePoint[]> {
  const stepMs = Math.max(STEP_MS_MIN, ms / TIMELINE_POINT_COUNT);
  const end = Math.floor(Date.now() / stepMs) * stepMs;
  const range = { start: String((end - ms) / 1000), end: String(end / 1000), step: String(stepMs / 1000) };
  const points = new Map<number, TimelinePoint>();
  await Promise.all(
    Object.entries(QUERIES).map(async ([name, query]) => {
      const asked = new URLSearchParams({ query, ...range }).toString();
      const { data } = await fetchFromFirstAllowedBasePath<Answer>(
        metricsApiBasePaths(namespace),
        `/query_range?${asked}`,
        signal,
      );
      for (const [seconds, value] of data?.result?.[0]?.values ?? []) {
        const atMs = seconds * 1000;
        const before = points.get(atMs) ?? { atMs, running: 0, others: 0, alerts: 0 };
        points.set(atMs, { ...before, [name]: Number(value) });
      }
    }),
  );
  return [...points.values()].toSorted((a, b) => a.atMs - b.atMs);
}
