/**
 * The lease under which a Pod with a replicated volume runs, so that it never acts beside its successor.
 *
 * The Pod's machine cannot be told that it was replaced, and a program that reads from memory never notices that its disk
 * is gone. So the machine stops the Pod unless it has proof that no successor exists. A successor starts from an in-sync
 * copy, and the proof is that all of them have answered a recent heartbeat. The API has no part in it, so the loss of
 * the quorum stops nothing. With times from that heartbeat, which the Pod's machine counts from sending it, and a copy
 * from its later arrival:
 *
 *   POD_LEASE_MS            the Pod's machine freezes the Pod
 *   POD_STOPPED_MS          the copy lets the Pod leave the API, after which an operator may promote a standby
 *   VOLUME_WRITER_LEASE_MS  the copy lets another node mount the volume, which precedes the successor's first container
 *
 * Imports: base, and the times of ../replication. Never: processes, files.
 * Read next: pod-fence.ts (renews the leases), lease-enforcer.ts (acts on them), src/drivers/pod-fence (on Linux).
 */
import { assert } from '#src/base/errors.ts';
import { VOLUME_WRITER_LEASE_MARGIN_MS, VOLUME_WRITER_LEASE_MS } from '#src/volumes/replication/messages.ts';

/** It outlasts the 4.5 s after which a writer goes on without a dead copy, so that another machine's crash freezes nothing. */
export const POD_LEASE_MS = 7500;
/** The time that a busy machine gets to run a timer, and to find and signal the processes. */
const FREEZE_TAKES_MS_MAX = 1000;
export const POD_STOPPED_MS = 9000;

assert(
  POD_LEASE_MS + FREEZE_TAKES_MS_MAX + VOLUME_WRITER_LEASE_MARGIN_MS <= POD_STOPPED_MS,
  'invariant: a Pod is frozen before it leaves the API, also if the clocks run at different rates',
);
assert(POD_STOPPED_MS <= VOLUME_WRITER_LEASE_MS, 'invariant: a Pod is frozen before another node mounts its volume');

/** A node that still works needs less than this to have the record exclude its failed copy. */
const OWN_DISK_FAILED_MS = 250;

/**
 * A machine whose disk has died still reaches its clients, and the Pod would acknowledge files that stay in the page cache until
 * the volume moves. So the lease ends early, and returns if the writer can go on with the other copies.
 */
export function podLeaseEndMs(writer: { confirmedMs: number; ownDiskFailedMs?: number | undefined }): number {
  const { confirmedMs, ownDiskFailedMs = Infinity } = writer;
  return Math.max(0, Math.min(confirmedMs + POD_LEASE_MS, ownDiskFailedMs + OWN_DISK_FAILED_MS));
}

/** Returns the time by which a node has stopped a volume's Pods, from the end of the lease that a copy has granted it. */
export const podsStoppedByMs = (writerLeaseEndMs: number): number =>
  writerLeaseEndMs - VOLUME_WRITER_LEASE_MS + POD_STOPPED_MS;
