/**
 * The cost of a fault is its impact on the HTTP requests to a service under test: failures and latency. This file
 * computes it, and decides whether it is within the experiment's goal. Pure.
 *
 * No delay of Kontiki's own may count against the service, and none may hide its failure. So each goal is tested twice.
 * It is missed if it fails with every disturbed request taken as good, and met if it holds with all of them taken as
 * bad. In between, the fault is not judged.
 */
import { endOfAttempt, type Visit } from '../history.ts';
import { type Stall, stalledMsIn } from '../stalls.ts';
import type { ApplicationRun, InjectedFault } from '../testbed.ts';
import { isAccident, judgeAccident } from './accidents.ts';
import { type ServiceGoal, shortestOutageMsAt } from './service.ts';

/** The generator does not send a request that it is later for than this. */
export const VISIT_LATE_MS_MAX = 250;
/** A node that is silent for this long leaves a Service with endpoints that are gone. Shorter delays are usual in any cluster. */
const DISTURBING_STALL_MS = 1000;
const NOT_SENT = 'not sent';
const QUICK_MS = 20;
const ERRORS_SHOWN = 3;

export interface VisitorCost {
  requests: number;
  failed: number;
  /** The requests that the verdict takes both ways, since Kontiki was late. The other figures have those that were sent. */
  disturbed: number;
  /** Of all requests, also those that failed: the median, the 99th percentile, and those of the goal. */
  latencyMs: Record<string, number>;
  /** For example `12 × status 500`, the most frequent first. */
  errors: string[];
  misses: { kind: 'errors' | 'latency'; text: string }[];
  isJudged: boolean;
  /** Chance alone could put the next run on the other side of the goal. */
  isAtEdge: boolean;
  /** If several plays of the fault were judged together: their sums, which `misses` is about. */
  together?: { plays: number; requests: number; failed: number };
}

export function costOfFault(goal: ServiceGoal, run: ApplicationRun, at: number): VisitorCost {
  const own = costOfPlays(goal, run, [at]);
  const plays = judgedPlaysOf(goal, run, at);
  if (plays.length < 2 || !plays.includes(at)) return own;
  const { misses, isJudged, isAtEdge, requests, failed } = costOfPlays(goal, run, plays);
  return {
    ...own,
    isJudged,
    isAtEdge,
    misses: misses.map(({ kind, text }) => ({ kind, text: `over ${plays.length} plays, ${text}` })),
    together: { plays: plays.length, requests, failed },
  };
}

/** Returns the indexes of those plays of a fault that say something. */
export function judgedPlaysOf(goal: ServiceGoal, run: ApplicationRun, at: number): number[] {
  const first = run.faults[at]!.firstPlay ?? at;
  return run.faults
    .flatMap(({ firstPlay, recoveredMs }, play) =>
      (firstPlay ?? play) === first && recoveredMs !== undefined ? play : [],
    )
    .filter((play) => costOfPlays(goal, run, [play]).isJudged);
}

export const hasAccidentGoal = (goal: ServiceGoal, { entry }: InjectedFault): boolean =>
  goal.accidents !== undefined && isAccident(entry);

/** For a goal with `accidents`. A lowered rate takes longer to show an outage. */
export const allowedOutageMsOf = (goal: ServiceGoal, { loweredRate = Infinity }: ApplicationRun): number =>
  Math.max(goal.accidents!.outageMs, shortestOutageMsAt(loweredRate));

/** Judges plays of one fault together. */
export function costOfPlays(goal: ServiceGoal, run: ApplicationRun, plays: readonly number[]): VisitorCost {
  const { stalls = [] } = run;
  const visitsOfPlays = plays.map((play) => visitsOfFault(goal, run, play));
  if (!hasAccidentGoal(goal, run.faults[plays[0]!]!)) return costOfVisits(goal, visitsOfPlays.flat(), stalls);
  const cost = costOfVisits({ ...goal, successPercent: 0 }, visitsOfPlays.flat(), stalls);
  const isDisturbed = disturbanceTestOf(goal, stalls);
  const judgements = visitsOfPlays.map((visits, at) =>
    judgeAccident({ outageMs: allowedOutageMsOf(goal, run) }, run.faults[plays[at]!]!, {
      visits,
      isDisturbed,
      blindSpans: blindSpansOf(visits, stalls),
    }),
  );
  const miss = judgements.find((one) => one.miss !== undefined)?.miss;
  return {
    ...cost,
    misses: [...(miss === undefined ? [] : [{ kind: 'errors' as const, text: miss }]), ...cost.misses],
    isJudged: miss !== undefined || cost.misses.length > 0 || [cost, ...judgements].every(({ isJudged }) => isJudged),
    isAtEdge: judgements.some(({ isAtEdge }) => isAtEdge),
  };
}

/** Whether one failure more or fewer would change the verdict, and that many plays could still end either way. */
export function isCloseCall(
  { successPercent }: ServiceGoal,
  { failed, requests, misses }: VisitorCost,
  plays: number,
): boolean {
  const allowedOf = (count: number): number => count - rankOf(successPercent, count);
  if (failed === 0 || successPercent === 0 || misses.some(({ kind }) => kind === 'latency')) return false;
  return [0, 1].includes(failed - allowedOf(requests)) && failed <= allowedOf(plays * requests);
}

/** Of a request that was given up, it is known only that its answer would have taken longer. */
export const formatVisitLatency = ({ timeoutMs }: ServiceGoal, ms: number): string =>
  ms > timeoutMs ? `>${timeoutMs} ms` : `${Math.ceil(ms)} ms`;

/**
 * A fault's requests are those from its beginning until the service had recovered, or until a later bad one. The calm time
 * before the next fault is left out, since it would thin out the failures. So are the good ones while the fault was only
 * asked for. A bad one shows that it has acted already.
 */
function visitsOfFault(goal: ServiceGoal, run: ApplicationRun, at: number): Visit[] {
  const { fromMs, inForceMs = fromMs, recoveredMs = Infinity } = run.faults[at]!;
  const nextMs = run.faults[at + 1]?.fromMs ?? Infinity;
  const own = (run.visits ?? []).filter((one) => endOfAttempt(one) >= fromMs && endOfAttempt(one) < nextMs);
  const isDisturbed = disturbanceTestOf(goal, run.stalls);
  const last = own.findLastIndex((one) => one.atMs <= recoveredMs || (isBad(goal, one) && !isDisturbed(one)));
  const first = own.findIndex((one) => endOfAttempt(one) >= inForceMs || isBad(goal, one));
  return first === -1 ? [] : own.slice(first, last + 1);
}

export function costOfBaseline(goal: ServiceGoal, { visits = [], faults, stalls }: ApplicationRun): VisitorCost {
  const calm = visits.filter((one) => endOfAttempt(one) < (faults[0]?.fromMs ?? Infinity));
  return costOfVisits(goal, calm, stalls);
}

export function costOfVisits(goal: ServiceGoal, visits: readonly Visit[], stalls?: readonly Stall[]): VisitorCost {
  const isDisturbed = disturbanceTestOf(goal, stalls);
  const sound = visits.filter((one) => !isDisturbed(one));
  const disturbed = visits.length - sound.length;
  // Delays hit the slow requests, so a figure without the disturbed ones would flatter the service.
  const sent = visits.filter(({ summary }) => summary !== NOT_SENT);
  const failed = sent.filter(({ isOk }) => !isOk);
  const surelyFailed = sound.filter(({ isOk }) => !isOk).length;
  const sorted = sound.map((one) => ownLatencyMsOf(one, stalls)).sort((a, b) => a - b);
  // What is shown is what was measured. A delay of Kontiki's only may have added to it, which matters for the verdict.
  const measured = sent.map(({ latencyMs }) => latencyMs).sort((a, b) => a - b);
  const percentileMs = (percentile: number): number => measured[rankOf(percentile, sent.length) - 1] ?? 0;
  const errors = [...Map.groupBy(failed, ({ summary }) => summary)]
    .sort(([, a], [, b]) => b.length - a.length)
    .slice(0, ERRORS_SHOWN)
    .map(([summary, same]) => `${same.length} × ${summary}`);
  const tests = [
    {
      kind: 'errors' as const,
      percent: goal.successPercent,
      bad: { least: surelyFailed, most: visits.filter(({ isOk }) => !isOk).length },
      text: `${failed.length} of ${sent.length} requests failed (${errors.join(', ')}); expected ${goal.successPercent}% to succeed`,
    },
    ...goal.latencies.map(({ percentile, ms }) => ({
      kind: 'latency' as const,
      percent: percentile,
      bad: {
        least: sorted.filter((one) => one > ms).length,
        most: sound.filter(({ latencyMs }) => latencyMs > ms).length + disturbed,
      },
      text: `p${percentile} was ${formatVisitLatency(goal, percentileMs(percentile))}; expected at most ${ms} ms`,
    })),
  ];
  const allowed = (percent: number): number => visits.length - rankOf(percent, visits.length);
  const misses = tests.flatMap(({ kind, percent, bad, text }) => (bad.least > allowed(percent) ? { kind, text } : []));
  const isMet = sound.length > 0 && tests.every(({ percent, bad }) => bad.most <= allowed(percent));
  const percentiles = [50, 99, ...goal.latencies.map(({ percentile }) => percentile)].sort((a, b) => a - b);
  return {
    requests: sent.length,
    failed: failed.length,
    disturbed,
    latencyMs: Object.fromEntries(percentiles.map((one) => [`p${one}`, percentileMs(one)])),
    errors,
    misses,
    isJudged: isMet || misses.length > 0,
    isAtEdge: goal.successPercent > 0 && isWithinChance(failed.length, allowed(goal.successPercent) + 0.5),
  };
}

/** A count of rare events varies by about its square root. */
const isWithinChance = (count: number, limit: number): boolean =>
  count > 0 && Math.abs(count - limit) <= 2 * Math.sqrt(Math.max(count, limit));

/** The nearest rank. 99.9 has no exact binary form, and 99.9 % of 1,000 must not become 1,000. */
const rankOf = (percent: number, count: number): number => Math.ceil((percent * count) / 100 - 1e-9);

/** The least that the service itself has taken. It may have waited for the node's DNS, unless it was quick anyway. */
const ownLatencyMsOf = (visit: Visit, stalls: readonly Stall[] = []): number =>
  Math.min(visit.latencyMs - visit.lateMs, Math.max(QUICK_MS, visit.latencyMs - stalledMsIn(stalls, visit)));

const isBad = ({ latencies }: ServiceGoal, visit: Visit): boolean =>
  !visit.isOk || latencies.some(({ ms }) => ownLatencyMsOf(visit) > ms);

/** A good answer counts during a stall of the node too, since the request does not pass through that. */
export function disturbanceTestOf(goal: ServiceGoal, stalls: readonly Stall[] = []): (visit: Visit) => boolean {
  const long = stalls.filter(isDisturbing);
  const wasSlowed = ({ wasStarved, latencyMs }: Visit): boolean => wasStarved === true && latencyMs > VISIT_LATE_MS_MAX;
  return (visit) => isLate(visit) || (isBad(goal, visit) && (wasSlowed(visit) || stalledMsIn(long, visit) > 0));
}

/** The times in which the visitors' requests say nothing about an outage. */
export const blindSpansOf = (visits: readonly Visit[], stalls: readonly Stall[]): Stall[] => [
  ...stalls.filter(isDisturbing),
  ...visits.filter(isLate),
];

const isDisturbing = ({ latencyMs }: Stall): boolean => latencyMs >= DISTURBING_STALL_MS;

/**
 * On a busy machine, a request that waits long gathers many small delays. They do not explain its wait. But they can explain an
 * error that the service has sent, since its own timeouts run on while the machine stands still.
 */
const isLate = ({ lateMs, latencyMs, isOk, status }: Visit): boolean =>
  lateMs > VISIT_LATE_MS_MAX && (lateMs > latencyMs / 2 || (!isOk && status !== undefined));
