/**
 * Decides whether an application has recovered: whether a client's requests succeed as often and as fast as before the
 * first fault. Pure.
 *
 * One success shows little behind a Service, where each attempt may meet another Pod. So it takes a stretch of attempts
 * that is long enough to have met every Pod. If a failure has followed a success, only a part of the application works.
 * The stretch is then longer, because a long wait has hundreds of stretches, and none of them may be good by luck.
 */
import { quantileOfSorted } from '../measurement/statistics.ts';
import type { ClientAttempt } from './history.ts';

/** A balancer that chooses at random leaves out one given Pod in under e^-7 of such stretches, or 0.1 %. */
const ATTEMPTS_PER_POD = 7;
/** Even one Pod may have a pool of connections, of which only some are broken. */
const COUNTED_PODS = { min: 2, max: 8 };
const AFTER_RELAPSE_FACTOR = 3;
/** An attempt is slow if it takes this many times the earlier 90th percentile. A busy machine makes a few slow. */
const SLOW = { times: 3, shareMax: 0.1 };

/** The attempts of one client with one command. */
export interface AttemptSeries {
  /** For messages, such as "writes of client 2". */
  noun: string;
  /** Those that have ended, in order. */
  attempts: readonly ClientAttempt[];
  /** An attempt that takes less is never slow. */
  slowMsMin: number;
  /** The least length of a good stretch, for a client that is quick. */
  stretchMin?: number;
  /** Among how many Pods an attempt chooses, if that is known to be fewer than all. */
  pods?: number;
}

export type ClientLevel =
  | { state: 'back' }
  | { state: 'unknown'; why: string }
  /** `atMs` is the beginning of the latest bad attempt. */
  | { state: 'below'; why: string; atMs: number };

interface LevelTimes {
  baseline: { fromMs: number; toMs: number };
  /** Only later attempts show a recovery. */
  sinceMs: number;
  pods: number;
}

/**
 * Judges clients that run the same command. As many must be served as before, but not the same ones: if each has a server
 * of its own, a failover changes whose writes are taken.
 */
export function judgeClientLevel(peers: readonly AttemptSeries[], times: LevelTimes): ClientLevel {
  const { fromMs, toMs } = times.baseline;
  const baselines = peers.map(({ attempts }) =>
    attempts.filter(({ atMs, latencyMs }) => atMs >= fromMs && atMs + latencyMs < toMs),
  );
  const served = baselines.filter((own) => own.some(({ isOk }) => isOk));
  if (served.length === 0) return { state: 'back' };
  const levels = peers.map((series) => judgeSeries(series, served.flat(), times));
  const { back = [], unknown = [], below = [] } = Object.groupBy(levels, ({ state }) => state);
  if (back.length >= served.length) return { state: 'back' };
  if (back.length + unknown.length >= served.length) return unknown[0]!;
  return below.find((level) => served.includes(baselines[levels.indexOf(level)]!))!;
}

function judgeSeries(
  { noun, attempts, slowMsMin, stretchMin = 0, pods: ownPods }: AttemptSeries,
  baseline: readonly ClientAttempt[],
  { sinceMs, pods }: LevelTimes,
): ClientLevel {
  const latencies = baseline.flatMap(({ isOk, latencyMs }) => (isOk ? latencyMs : [])).sort((a, b) => a - b);
  const failedBefore = baseline.length - latencies.length;
  const usualMs = quantileOfSorted(latencies, 0.9);
  const slowMs = Math.max(slowMsMin, SLOW.times * usualMs);
  const isSlow = ({ latencyMs, lateMs = 0, wasStarved }: ClientAttempt): boolean =>
    latencyMs - lateMs > slowMs && !wasStarved;
  const isGood = (one: ClientAttempt): boolean => one.isOk && !isSlow(one);
  const since = attempts.filter(({ atMs }) => atMs > sinceMs);
  const hasRelapsed = since.some((one, at) => at > 0 && !isGood(one) && isGood(since[at - 1]!));
  const podCount = Math.min(COUNTED_PODS.max, Math.max(COUNTED_PODS.min, ownPods ?? pods));
  const length = Math.max(stretchMin, ATTEMPTS_PER_POD * podCount * (hasRelapsed ? AFTER_RELAPSE_FACTOR : 1));
  const stretch = since.slice(-length);
  const below = (bad: readonly ClientAttempt[], what: string): ClientLevel => ({
    state: 'below',
    why: `${bad.length} of the last ${stretch.length} ${noun} ${what}`,
    atMs: bad.at(-1)!.atMs,
  });
  const failed = stretch.filter(({ isOk }) => !isOk);
  const expected = (length * failedBefore) / baseline.length;
  // An application may have failed now and then before. The baseline is a sample too, and adds to the variance.
  const variance = expected * (1 - expected / length) * (1 + length / baseline.length);
  if (failed.length > Math.min(length - 1, expected + 2 * Math.sqrt(variance)))
    return below(
      failed,
      `failed, and ${failedBefore} of ${baseline.length} before the faults: ${failed.at(-1)!.summary}`,
    );
  const slow = stretch.filter((one) => one.isOk && isSlow(one));
  if (slow.length > SLOW.shareMax * length)
    return below(slow, `took over ${Math.round(slowMs)} ms, and most under ${Math.ceil(usualMs)} ms before the faults`);
  return stretch.length < length
    ? { state: 'unknown', why: `it takes ${length} good ${noun} to be sure` }
    : { state: 'back' };
}
