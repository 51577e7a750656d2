/** How long a node may be silent before it counts as lost. Its kubelet promises this time in its Lease, and the leader reads it there. Pure. */

/** Three renewals and a restart of the node's process fit into this time. */
const SHORT_GRACE_MS_MIN = 20_000;
/** A Lease counts in whole seconds. */
const LEASE_UNIT_MS = 1000;

/**
 * The grace time of a node that has a replicated volume mounted. Such a volume has one writer, so its application is down until the
 * node is given up. Giving it up too early costs a restart and no data, since the copies refuse a writer that was replaced.
 */
export const shortGraceMs = (graceMs: number): number => Math.min(graceMs, Math.max(SHORT_GRACE_MS_MIN, graceMs / 2));

/** The grace time of a node whose Lease has this duration. `graceMs` is the leader's own setting. */
export function promisedGraceMs(leaseDurationSeconds: number | undefined, graceMs: number): number {
  const promisedMs = (leaseDurationSeconds ?? 0) * LEASE_UNIT_MS;
  if (promisedMs <= 0 || Math.abs(promisedMs - graceMs) < LEASE_UNIT_MS) return graceMs;
  return Math.max(promisedMs, shortGraceMs(graceMs));
}
