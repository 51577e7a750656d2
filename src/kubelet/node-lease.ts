/**
 * The Lease of this node: its renewal is the heartbeat by which the leader knows that the node lives. It has a loop of its own, so
 * that it never waits for the node's status, the container engine or an earlier request.
 */
import { isApiError } from '#src/api/api-error.ts';
import { formatMicroTime } from '#src/api/object.ts';
import type { Lease } from '#src/api/objects/namespace.ts';
import { LEASES } from '#src/api/resources.ts';
import { Fault, messageOf } from '#src/base/fault.ts';
import { createLoop, type Loop } from '#src/base/loop.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { Log } from '#src/base/ports/log.ts';
import type { Client } from '#src/client/client.ts';
import type { KubeletConfig } from './config.ts';

const LEASE_NAMESPACE = 'kube-node-lease';
const RETRY_MS = 300;
/** The longest pause after failures, as a share of the interval. Hundreds of nodes that retry at once add to an overload. */
const RETRY_SHARE_MAX = 1 / 4;

/** Renews the Lease at its interval, and calls `renewed` after each success. */
export function createLeaseLoop(options: {
  client: Client;
  clock: Clock;
  log: Log;
  config: KubeletConfig;
  renewed: () => void;
}): Loop {
  const { client, clock, log, config } = options;
  const { leaseRenewMs } = config;
  const renew = createLeaseRenewal(client, clock, config);
  return createLoop({
    ...{ clock, pauseMs: leaseRenewMs, retryMs: RETRY_MS },
    log,
    retryMsMax: Math.max(RETRY_MS, leaseRenewMs * RETRY_SHARE_MAX),
    async look() {
      // A request may hang at a server for longer than the grace time. It keeps running, but the next one does not wait for it.
      const late = Promise.withResolvers<never>();
      const timer = clock.after(leaseRenewMs, () =>
        late.reject(new Fault('KUBELET_LEASE_LATE', `the Lease was not renewed within ${leaseRenewMs} ms`, 'later')),
      );
      try {
        await Promise.race([renew(), late.promise]);
      } finally {
        timer.cancel();
      }
      options.renewed();
      return pauseOf(config, clock.wallMs());
    },
    failed: (error: unknown) => log.debug('the Lease waits for the API', { error: messageOf(error) }),
    problem: {
      part: 'node-status',
      effect: 'The node will count as not ready, and its Pods will be replaced.',
      needsLeader: true,
    },
  });
}

/**
 * The pause until the next renewal. Nodes of one machine have the same clock: at common moments their writes share frames and syncs, and the
 * leader's heartbeats can be rare in between. Nodes of many machines at once would hold up other writes.
 */
export function pauseOf(
  { leaseRenewMs, isOneOfMany }: Pick<KubeletConfig, 'leaseRenewMs' | 'isOneOfMany'>,
  wallMs: number,
): number {
  if (isOneOfMany !== true) return leaseRenewMs;
  const leftMs = leaseRenewMs - (wallMs % leaseRenewMs);
  // The moment that has just passed, or comes right now, counts as this one.
  return leftMs < leaseRenewMs / 4 ? leftMs + leaseRenewMs : leftMs;
}

/** Returns the function that renews the Lease. It makes the Lease if there is none. */
export function createLeaseRenewal(
  client: Client,
  clock: Clock,
  { nodeName, leaseDurationSeconds }: Pick<KubeletConfig, 'nodeName' | 'leaseDurationSeconds'>,
): () => Promise<void> {
  const within = { namespace: LEASE_NAMESPACE };
  /** As it was written last. Undefined while a renewal is under way and after one has failed: it may have changed. */
  let written: Lease | undefined;
  return async () => {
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
