/** Joins what the nodes' visits to one rule of a site have found into one judgement. Pure. */
import type { SiteVisit } from '#src/dashboard/answers.ts';
import type { RouteAnswers } from '#src/network/ingress/recent-answers.ts';
import { VISIT_DEADLINE_MS, type VisitReport } from '#src/network/ingress/visits/visits.ts';

export type LastVisit = NonNullable<VisitReport['last']> & { place: string; node: string };

export type VisitJudgement =
  /** The rule is not one that is visited, or no visit has ended yet. */
  | { is: 'unvisited' | 'pending' }
  /** `doubtful`: a visit has failed, but that is not confirmed, or its Pod has changed since. */
  | { is: 'skipped' | 'guarded' | 'works' | 'doubtful'; last: LastVisit }
  /** `nodes` are those whose visits fail. With `isPartial`, those of another node do not. */
  | { is: 'down'; last: LastVisit; nodes: string[]; isPartial: boolean };

/** A node that is the only witness confirms its failure with a second visit. */
const FAILURES_ALONE = 2;
/** One node's failures outweigh the good visits of the others once they have lasted for about a minute. */
const FAILURES_AGAINST_OTHERS = 4;

/**
 * A single failed visit proves little: the visiting node may be overloaded, or its table a moment behind. So it takes a
 * second node to confirm an outage. The other direction is stricter, because a false all-clear is worse than a late one:
 * a site works only if no node's last visit has failed. A failure that `isOutdated`, as by a restart of its Pod, no longer
 * shows an outage, but it shows no health either.
 */
export function judgeVisits(
  records: readonly RouteAnswers[],
  isOutdated: (last: LastVisit) => boolean,
): VisitJudgement {
  const reports = records.flatMap(({ visit, node = '' }) => (visit ? { ...visit, node } : []));
  const ended = reports
    .flatMap(({ last, place, node, failures }) => (last ? { last: { ...last, place, node }, failures } : []))
    .toSorted((a, b) => a.last.agoMs - b.last.agoMs);
  const [newest] = ended;
  if (newest === undefined) return { is: reports.length === 0 ? 'unvisited' : 'pending' };
  const failed = ended.filter(({ last }) => last.verdict === 'failed');
  if (failed[0] === undefined) {
    const { verdict } = newest.last;
    return { is: verdict === 'skipped' || verdict === 'guarded' ? verdict : 'works', last: newest.last };
  }
  const current = failed.filter(({ last }) => !isOutdated(last));
  const [first] = current;
  const needed = reports.length === 1 ? FAILURES_ALONE : FAILURES_AGAINST_OTHERS;
  if (first === undefined || (current.length === 1 && first.failures < needed))
    return { is: 'doubtful', last: failed[0].last };
  const nodes = current.map(({ last }) => last.node).toSorted();
  return { is: 'down', last: first.last, nodes, isPartial: current.length === 1 && ended.length > failed.length };
}

/** Returns how long a site that has worked before has been failing its visits, or has had no Pod; otherwise 0. */
export function downtimeMsOf(records: readonly RouteAnswers[]): number {
  const visits = records.flatMap(({ visit }) => visit ?? []);
  const hasWorked = visits.some((visit) => visit.hasWorked);
  return Math.max(
    0,
    ...visits.flatMap(({ failingForMs, emptyForMs = 0 }) => [hasWorked ? failingForMs : 0, emptyForMs]),
  );
}

/** Completes "the visit …". */
export function describeVisitResult({ verdict, status, flaw, why, durationMs }: LastVisit): string {
  if (verdict === 'skipped') return `is not made: ${why}`;
  if (flaw === 'timeout') return `got no answer within ${VISIT_DEADLINE_MS / 1000} s`;
  if (flaw === 'loop') return 'was redirected in a loop';
  if (flaw === 'text') return `got ${status} without the expected text`;
  if (flaw === 'cut') return `got ${status}, but only a part of the page`;
  if (verdict === 'guarded') return `got ${status} from the proxy's protection, and cannot see the Pods behind it`;
  return `got ${status}${verdict === 'failed' ? '' : ` in ${durationMs} ms`}`;
}

/** The form in which every view shows a visit. */
export const siteVisitOf = (last: LastVisit, nowMs: number): SiteVisit => ({
  atMs: nowMs - last.agoMs,
  verdict: last.verdict,
  durationMs: last.durationMs,
  text: `the visit to ${last.place}${last.node && last.verdict !== 'skipped' ? ` from ${last.node}` : ''} ${describeVisitResult(last)}`,
});

/**
 * Returns the sites that a node should visit again, because a visit of another node or a visitor has failed since its
 * own visit found nothing wrong. `all` has the records of one namespace.
 */
export function sitesInDoubt(all: readonly RouteAnswers[], node: string): string[] {
  return [...Map.groupBy(all, ({ kind, name }) => `${kind}/${name}`).values()].flatMap((same) => {
    const failedAgoMs = Math.min(
      ...same.flatMap(({ visit, recent }) => [
        visit?.last?.verdict === 'failed' ? visit.last.agoMs : Infinity,
        recent.find(({ status }) => status >= 499)?.agoMs ?? Infinity,
      ]),
    );
    const isStale = ({ node: from, visit }: RouteAnswers): boolean =>
      from === node && visit?.last !== undefined && visit.failures === 0 && visit.last.agoMs > failedAgoMs;
    return same.find(isStale)?.name ?? [];
  });
}
