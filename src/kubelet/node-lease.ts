/**
 * Renews this node's Lease, the heartbeat by which the leader knows that the node is alive. It has its own loop, so
 * that it never waits for the node's status, the container engine or an earlier request.
 */
import { isApiError } from '#src/api/api-error.ts';
import { shortNodeGraceMs } from '#src/api/node-grace.ts';
import { formatMicroTime } from '#src/api/object.ts';
import type { Lease } from '#src/api/objects/namespace.ts';
import { LEASES } from '#src/api/resources.ts';
import { errorMessageOf, KontikiError } from '#src/base/errors.ts';
import { createLoop, type PeriodicLoop } from '#src/base/loop.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { Log } from '#src/base/ports/log.ts';
import type { Client } from '#src/client/client.ts';
import { retryOnConflict } from '#src/client/conflicts.ts';
import type { KubeletConfig } from './config.ts';

const LEASE_NAMESPACE = 'kube-node-lease';
const RETRY_MS = 300;
/**
 * The longest delay after failures, as a fraction of the interval. Retries back off because hundreds of nodes that
 * retry at once add to an overload.
 */
const RETRY_SHARE_MAX = 1 / 4;
/** The number of attempts for the last renewal before a stop, which may conflict with one in progress. */
const LAST_ATTEMPTS_MAX = 3;

export interface NodeLeaseRenewalLoop extends PeriodicLoop {
  /**
   * Renews the Lease with the full grace period, because this process is about to stop and the next one needs time to
   * start.
   */
  extend(): Promise<void>;
}

/** Renews the Lease at its interval, and calls `renewed` after each success. */
export function createNodeLeaseRenewalLoop(options: {
  client: Client;
  clock: Clock;
  log: Log;
  config: KubeletConfig;
  /**
   * While this returns true, the Lease is written with the short duration (the short node grace period) and is renewed
   * more often.
   */
  hasReplicatedVolumes: () => boolean;
  renewed: () => void;
}): NodeLeaseRenewalLoop {
  const { client, clock, log, config } = options;
  const { leaseRenewMs, leaseDurationSeconds: wholeSeconds } = config;
  const shortSeconds = Math.ceil(shortNodeGraceMs(wholeSeconds * 1000) / 1000);
  const renew = createLeaseRenewal(client, clock, config.nodeName);
  let isExtended = false;
  /** True if the stored Lease may have the short duration. */
  let mayBeShort = false;
  const loop = createLoop({
    clock,
    pauseMs: leaseRenewMs,
    retryMs: RETRY_MS,
    log,
    retryMsMax: Math.max(RETRY_MS, leaseRenewMs * RETRY_SHARE_MAX),
    async run() {
      const seconds = !isExtended && options.hasReplicatedVolumes() ? shortSeconds : wholeSeconds;
      const intervalMs = Math.round((leaseRenewMs * seconds) / wholeSeconds);
      mayBeShort ||= seconds < wholeSeconds;
      // A renewal request may hang at a server for longer than the grace period. Such a request is not cancelled, but
      // the next renewal does not wait for it.
      const late = Promise.withResolvers<never>();
      const timer = clock.after(intervalMs, () =>
        late.reject(
          new KontikiError('KUBELET_LEASE_LATE', `the Lease was not renewed within ${intervalMs} ms`, 'later'),
        ),
      );
      try {
        await Promise.race([renew(seconds), late.promise]);
      } finally {
        timer.cancel();
      }
      mayBeShort = seconds < wholeSeconds;
      options.renewed();
      return nextLeaseRenewalDelayMs({ ...config, leaseRenewMs: intervalMs }, clock.wallMs());
    },
    failed: (error: unknown) => log.debug('failed to renew the node Lease; retrying', { error: errorMessageOf(error) }),
    problem: {
      part: 'node-status',
      effect: 'The node will count as not ready, and its Pods will be replaced.',
      needsLeader: true,
    },
  });
  return {
    ...loop,
    async extend() {
      isExtended = true;
      await retryOnConflict(async () => {
        if (mayBeShort) await renew(wholeSeconds);
        mayBeShort = false;
      }, LAST_ATTEMPTS_MAX);
    },
  };
}

/**
 * The delay until the next renewal. Nodes of one machine share a clock and renew at the same moments, so that their
 * writes are batched into the same Raft messages and fsyncs, and the leader can send fewer heartbeats in between. Nodes
 * on different machines are not aligned, because a burst of renewals would delay other writes.
 */
export function nextLeaseRenewalDelayMs(
  { leaseRenewMs, isOneOfMany }: Pick<KubeletConfig, 'leaseRenewMs' | 'isOneOfMany'>,
  wallMs: number,
): number {
  if (isOneOfMany !== true) return leaseRenewMs;
  const leftMs = leaseRenewMs - (wallMs % leaseRenewMs);
  // A shared renewal time that is less than a quarter of the interval away is skipped.
  return leftMs < leaseRenewMs / 4 ? leftMs + leaseRenewMs : leftMs;
}

/** Returns the function that renews the Lease, and creates it if there is none. */
function createLeaseRenewal(client: Client, clock: Clock, nodeName: string): (seconds: number) => Promise<void> {
  const within = { namespace: LEASE_NAMESPACE };
  /** The Lease as it was last written. Undefined during a renewal and after a failed one, since it may have changed. */
  let written: Lease | undefined;
  return async (leaseDurationSeconds) => {
    let lease = written;
    written = undefined;
    lease ??= await client.get<Lease>(LEASES, nodeName, within).catch((error: unknown) => {
      if (isApiError(error, 'NotFound')) return undefined;
      throw error;
    });
    const spec = { holderIdentity: nodeName, leaseDurationSeconds, renewTime: formatMicroTime(clock.wallMs()) };
    if (lease) written = await client.update<Lease>(LEASES, { ...lease, spec: { ...lease.spec, ...spec } });
    else {
      const metadata = { name: nodeName, ...within };
      const made = { apiVersion: 'coordination.k8s.io/v1', kind: 'Lease', metadata, spec };
      written = await client.create<Lease>(LEASES, made, within);
    }
  };
}
