/**
 * The rows ("lanes") of an application run's timeline chart: one for each Pod, one for each client's writes and reads,
 * and one for Kontiki's own delays. Pure.
 */
import type { TimelineLane } from '../timeline.ts';
import { findLostWrites, missingInRead } from './anomalies.ts';
import { type ClientAttempt, endOfAttempt } from './history.ts';
import type { ApplicationRun } from './testbed.ts';
import { injectedFaultsOf } from './verdict.ts';
import { VISIT_LATE_MS_MAX } from './service/costs.ts';

type Span = TimelineLane['spans'][number];

export const applicationLanesOf = (run: ApplicationRun): TimelineLane[] => [
  ...podLanes(run),
  ...clientLanes(run),
  ...stallLanes(run),
];

function stallLanes({ stalls = [] }: ApplicationRun): TimelineLane[] {
  const spans = stalls.map(({ atMs, latencyMs }): Span => ({ fromMs: atMs, toMs: atMs + latencyMs, state: 'mark' }));
  return spans.some(({ toMs }) => toMs > 0) ? [{ name: "Kontiki's own delays", spans }] : [];
}

function podLanes(run: ApplicationRun): TimelineLane[] {
  const faults = injectedFaultsOf(run);
  const pods = new Set([...run.notes.flatMap(({ pod }) => pod ?? []), ...faults.flatMap((fault) => fault.pods)]);
  return [...pods].sort().map((pod) => {
    const notes = run.notes.filter((note) => note.pod === pod);
    const changes = notes.filter(({ lane }) => lane === 'readiness');
    const spans = [
      ...changes.flatMap(({ atMs, label }, at): Span | [] => {
        const toMs = changes[at + 1]?.atMs ?? run.durationMs;
        return label === 'gone' ? [] : { fromMs: atMs, toMs, state: label === 'ready' ? 'ok' : 'failed' };
      }),
      ...faults.flatMap(({ pods: hit, fromMs, toMs }): Span | [] =>
        hit.includes(pod) ? { fromMs, toMs, state: 'fault' } : [],
      ),
      ...notes.flatMap(({ lane, atMs }): Span | [] =>
        lane === 'restarts' ? { fromMs: atMs, toMs: atMs, state: 'mark' } : [],
      ),
    ];
    return { name: pod.replace(/^default\//, ''), spans };
  });
}

function clientLanes(run: ApplicationRun): TimelineLane[] {
  const lost = new Set([...findLostWrites(run).values()].flat());
  const spanOf = (attempt: ClientAttempt, name: string, isWrong: boolean): Span & { name: string } => ({
    name,
    fromMs: attempt.atMs,
    toMs: endOfAttempt(attempt),
    state: isWrong ? 'lost' : attempt.isOk ? 'ok' : 'failed',
  });
  const spans = [
    ...run.writes.map((write, at) => spanOf(write, `client ${write.client} writes`, lost.has(at + 1))),
    ...(run.visits ?? []).flatMap((visit) =>
      visit.lateMs > VISIT_LATE_MS_MAX ? [] : spanOf(visit, `${visit.connection} connections`, false),
    ),
    ...run.reads.map((read) => {
      const name = read.client === 0 ? 'audit reads' : `client ${read.client} reads`;
      return spanOf(read, name, missingInRead(run, read, read.atMs).length > 0);
    }),
    // A write that the end of the run has cut off did not fail.
  ].filter(({ state, toMs }) => state !== 'failed' || toMs < run.durationMs - 1);
  return [...Map.groupBy(spans, ({ name }) => name)]
    .map(([name, own]) => ({ name, spans: own }))
    .sort((a, b) => a.name.localeCompare(b.name, 'en', { numeric: true }));
}
