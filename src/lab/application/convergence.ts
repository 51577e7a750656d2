/**
 * Decides whether every responding replica of the application under test has caught up with the acknowledged writes.
 * Pure.
 *
 * Nothing tells which replica has answered a read. So it takes a streak of complete reads, long enough to have met each
 * Pod behind a balancer, and a read of each client, since a client may have a server of its own. The numbers asked for
 * are those acknowledged before one fixed moment: a replica that always lags a little gets them, and one that is stuck
 * does not.
 */
import { findLostWrites, missingInRead, type ReadAnomaly } from './anomalies.ts';
import { type ClientHistory, type ClientRead, wasAcknowledgedBefore } from './history.ts';

/** A balancer that chooses at random leaves out one given Pod in under e^-7 of such streaks, or 0.1 %. */
const STREAK_READS_PER_POD = 7;
/** A long wait for a stuck replica has hundreds of streaks, and none of them may succeed by luck. */
const AFTER_LAG_FACTOR = 3;
const COUNTED_PODS_MAX = 16;

export interface Convergence {
  hasConverged: boolean;
  /** The latest read that lacked numbers which are not lost. */
  behind: ReadAnomaly | undefined;
  /** When the latest complete read began. */
  completeMs: number;
}

/** Whether a read has none of the writes that were acknowledged between `sinceMs` and its beginning. */
export function lacksNewestWrites(history: ClientHistory, read: ClientRead, sinceMs: number): boolean {
  const missing = new Set(missingInRead(history, read, read.atMs));
  return history.writes.every(
    (write, at) =>
      missing.has(at + 1) || wasAcknowledgedBefore(write, sinceMs) || !wasAcknowledgedBefore(write, read.atMs),
  );
}

/** Returns the last read of a client that has had answers, and gets none since then. Its server may be one that has not recovered. */
export function findUnansweredReader({ reads }: ClientHistory, sinceMs: number): ClientRead | undefined {
  return Map.groupBy(reads, ({ client }) => client)
    .values()
    .find((own) => (own.findLast(({ isOk }) => isOk)?.atMs ?? Infinity) < sinceMs)
    ?.at(-1);
}

/** `readers` is the number of clients that read beside the client 0. */
export function judgeConvergence(
  history: ClientHistory,
  { sinceMs, pods, readers }: Record<'sinceMs' | 'pods' | 'readers', number>,
): Convergence {
  const lost = new Set([...findLostWrites(history).values()].flat());
  const wanted = pods <= 1 ? 1 : STREAK_READS_PER_POD * Math.min(pods, COUNTED_PODS_MAX);
  const clients = new Set([0]);
  let streak = 0;
  let behind: ReadAnomaly | undefined;
  let completeMs: number | undefined;
  for (const read of history.reads.filter(({ atMs }) => atMs >= sinceMs).reverse()) {
    const numbers = missingInRead(history, read, sinceMs).filter((n) => !lost.has(n));
    if (numbers.length > 0) behind ??= { read, numbers };
    else if (read.isOk) completeMs ??= read.atMs;
    if (behind === undefined) {
      clients.add(read.client);
      if (read.isOk) streak += 1;
    } else if (completeMs !== undefined) break;
  }
  const isLongEnough = streak >= (behind ? AFTER_LAG_FACTOR * Math.max(wanted, STREAK_READS_PER_POD) : wanted);
  return { hasConverged: isLongEnough && clients.size > readers, behind, completeMs: completeMs ?? -Infinity };
}
