/**
 * The default availability goal for an "accident", an unplanned fault: a crash, a freeze or a power cut. Nothing
 * announces one, so no service can save the requests that are on their way to the affected Pod. A well-made one keeps
 * serving the others, and soon stops using that Pod. Pure.
 */
import { formatTimelineSeconds } from '../../timeline.ts';
import { type ApplicationFaultEntry, withOverlappingFaults } from '../fault-entries.ts';
import { endOfAttempt, type Visit } from '../history.ts';
import { type Stall, stalledMsIn } from '../stalls.ts';
import type { InjectedFault } from '../testbed.ts';

/** The default period of a readiness probe, after the victim is back. */
export const ACCIDENT_RECOVERY_MS = 10_000;
/** A victim that stays down must be out of use by then. Default probes take up to 40 s, and a lost node 50 s. */
const DETECTION_MS = 60_000;
/** A result this close to a limit may be on its other side in the next run. */
const EDGE_SHARE = 0.25;

export const isAccident = (entry: ApplicationFaultEntry): boolean =>
  withOverlappingFaults([entry]).some(
    ({ request: { kind, graceMs } }) => ['kill', 'pause', 'power', 'lose'].includes(kind) || graceMs === 0,
  );

export interface AccidentJudgement {
  miss: string | undefined;
  /** False if the goal was missed only in times in which Kontiki was late. */
  isJudged: boolean;
  isAtEdge: boolean;
}

interface AccidentEvidence {
  visits: readonly Visit[];
  isDisturbed: (visit: Visit) => boolean;
  blindSpans: readonly Stall[];
}

export function judgeAccident(
  { outageMs }: { outageMs: number },
  fault: InjectedFault,
  { visits, isDisturbed, blindSpans }: AccidentEvidence,
): AccidentJudgement {
  const fromMs = fault.inForceMs ?? fault.fromMs;
  // Kontiki's time to restart a container is not the service's.
  const limitMs = Math.min(DETECTION_MS, (fault.restartedMs ?? fault.toMs) - fromMs + ACCIDENT_RECOVERY_MS);
  const measure = (failed: readonly Visit[], blind: readonly Stall[]) => ({
    // Slow answers are no outage.
    downMs: failed.length === 0 ? 0 : longestGapMs(visits, fromMs, blind),
    failingMs: (failed.at(-1)?.atMs ?? fromMs) - fromMs,
  });
  const failed = visits.filter(({ isOk }) => !isOk);
  const least = measure(
    failed.filter((one) => !isDisturbed(one)),
    blindSpans.toSorted((a, b) => a.atMs - b.atMs),
  );
  const worstShareOf = ({ downMs, failingMs }: typeof least): number =>
    Math.max(downMs / outageMs, failingMs / limitMs);
  const isAtEdge = Math.abs(worstShareOf(least) - 1) < EDGE_SHARE;
  if (worstShareOf(least) <= 1)
    return { miss: undefined, isJudged: visits.length > 0 && worstShareOf(measure(failed, [])) <= 1, isAtEdge };
  const miss =
    least.downMs > outageMs
      ? `no request succeeded for ${formatTimelineSeconds(least.downMs)}; expected an outage of at most ${formatTimelineSeconds(outageMs)}`
      : `requests still failed after ${formatTimelineSeconds(least.failingMs)}; expected none after ${formatTimelineSeconds(limitMs)}`;
  return { miss, isJudged: true, isAtEdge };
}

function longestGapMs(visits: readonly Visit[], fromMs: number, blind: readonly Stall[]): number {
  const successes = visits.flatMap((one) => (one.isOk ? Math.max(fromMs, endOfAttempt(one)) : []));
  const moments = [fromMs, ...successes, Math.max(fromMs, visits.at(-1)!.atMs)].sort((a, b) => a - b);
  return moments.slice(1).reduce((longestMs, atMs, at) => {
    const gap = { atMs: moments[at]!, latencyMs: atMs - moments[at]! };
    return gap.latencyMs > longestMs ? Math.max(longestMs, gap.latencyMs - stalledMsIn(blind, gap)) : longestMs;
  }, 0);
}
