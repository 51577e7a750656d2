/**
 * A stall is a period of an experiment in which Kontiki itself did not answer. A client's command travels through the
 * node and the container engine, and the node also serves DNS and updates Services. So nothing that is slow or fails in
 * such a time is held against the application. Pure.
 * Read next: src/lab/real/application/stall-meter.ts (measures them).
 */

export interface Stall {
  atMs: number;
  latencyMs: number;
}

/** Returns how much of a span lies in any of the stalls, which are ordered by their beginning and may overlap. */
export function stalledMsIn(stalls: readonly Stall[], span: Stall): number {
  const endMs = span.atMs + span.latencyMs;
  let countedToMs = span.atMs;
  let sumMs = 0;
  for (const { atMs, latencyMs } of stalls) {
    if (atMs >= endMs) break;
    const toMs = Math.min(endMs, atMs + latencyMs);
    sumMs += Math.max(0, toMs - Math.max(countedToMs, atMs));
    countedToMs = Math.max(countedToMs, toMs);
  }
  return sumMs;
}
