/**
 * Consistency checkers for Jepsen-style set tests, in which clients add unique numbers to an application and read them
 * all back. Each checker finds one kind of anomaly in the recorded history:
 *
 *   lost        acknowledged, and missing for good
 *   stale       acknowledged, missing in a later read, but still stored
 *   duplicated  written once, and listed twice
 *   reordered   listed before a number that was acknowledged before its write began, or in another order than before
 *
 * A write that failed may have taken effect or not, so it is never lost or stale. Pure.
 */
import { assert } from '#src/base/errors.ts';
import { type ClientHistory, type ClientRead, endOfAttempt, wasAcknowledgedBefore } from './history.ts';
import { expandNumberRanges } from './number-ranges.ts';

/** A read that shows an anomaly, with the numbers concerned. */
export interface ReadAnomaly {
  read: ClientRead;
  numbers: number[];
}

/** The numbers that a read lacks although they were acknowledged before `ms`. */
export const missingInRead = ({ writes }: Pick<ClientHistory, 'writes'>, read: ClientRead, ms: number): number[] =>
  expandNumberRanges(read.lacks).filter((n) => wasAcknowledgedBefore(writes[n - 1], ms));

/**
 * Returns the lost numbers by the count of faults that came before their loss.
 *
 * One single read has to show all numbers. Several reads that have them all between them prove nothing: that is just
 * what two replicas answer that have split and each took half of the writes. So what the best read of the last audit
 * lacks is lost. It is charged to the first audit since which it has always been missing, and a number that came back
 * in between was not lost then.
 */
export function findLostWrites(history: ClientHistory): Map<number, number[]> {
  const since = new Map<number, number>();
  let candidates: Set<number> | undefined;
  for (const { faults, sinceMs, read } of history.audits.toReversed()) {
    const best = history.reads[read];
    assert(best?.isOk === true, `the audit at ${sinceMs} ms names the read ${read}, which did not succeed`);
    candidates = new Set(missingInRead(history, best, sinceMs).filter((n) => candidates?.has(n) ?? true));
    if (candidates.size === 0) break;
    for (const n of candidates) since.set(n, faults);
  }
  return Map.groupBy(since.keys(), (n) => since.get(n)!);
}

/**
 * A read is stale only if the last audit proves that what it lacked was still stored. Without that proof the number may
 * as well be lost, which is another promise. So reads after that audit's own are not judged yet.
 */
export function findStaleReads(history: ClientHistory): ReadAnomaly[] {
  const audit = history.audits.at(-1);
  if (audit === undefined) return [];
  const proof = history.reads[audit.read]!;
  const unproven = new Set(expandNumberRanges(proof.lacks));
  return history.reads.slice(0, audit.read).flatMap((read) => {
    const numbers = missingInRead(history, read, read.atMs).filter((n) => !unproven.has(n));
    return numbers.length > 0 ? { read, numbers } : [];
  });
}

/** Names each number once, with the first read that lists it twice. */
export function findDuplicates({ reads }: ClientHistory): ReadAnomaly[] {
  return firstSightings(reads.map((read) => ({ read, numbers: expandNumberRanges(read.repeats) })));
}

/** Names each number once, with the first read that lists it too late. Writes that overlap in time may have any order. */
export function findReordered({ writes, reads }: ClientHistory): ReadAnomaly[] {
  let placesBefore = new Map<number, number>();
  const found: ReadAnomaly[] = [];
  for (const read of reads.filter(({ order }) => order !== undefined)) {
    const order = expandNumberRanges(read.order);
    const numbers: number[] = [];
    // The latest beginning of a write, and the last place in the previous read, among the numbers listed so far.
    let latestBeganMs = -Infinity;
    let lastPlace = -1;
    for (const n of order) {
      const write = writes[n - 1]!;
      const place = placesBefore.get(n);
      if (wasAcknowledgedBefore(write, latestBeganMs) || (place ?? Infinity) < lastPlace) numbers.push(n);
      latestBeganMs = Math.max(latestBeganMs, write.atMs);
      lastPlace = Math.max(lastPlace, place ?? -1);
    }
    found.push({ read, numbers: numbers.toSorted((a, b) => a - b) });
    placesBefore = new Map(order.map((n, place) => [n, place]));
  }
  return firstSightings(found);
}

function firstSightings(all: readonly ReadAnomaly[]): ReadAnomaly[] {
  const seen = new Set<number>();
  return all.flatMap(({ read, numbers }) => {
    const fresh = numbers.filter((n) => !seen.has(n));
    for (const n of fresh) seen.add(n);
    return fresh.length > 0 ? { read, numbers: fresh } : [];
  });
}

/** How long before a stale read began the oldest number that it lacks was acknowledged. */
export const stalenessMsOf = ({ writes }: ClientHistory, { read, numbers }: ReadAnomaly): number =>
  read.atMs - numbers.reduce((oldest, n) => Math.min(oldest, endOfAttempt(writes[n - 1]!)), Infinity);
