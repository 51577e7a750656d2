/** The Lease of this node: its renewal is the heartbeat by which the leader knows that the node lives. */
import { isApiError } from '#src/api/api-error.ts';
import { formatMicroTime } from '#src/api/object.ts';
import type { Lease } from '#src/api/objects/namespace.ts';
import { LEASES } from '#src/api/resources.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { Client } from '#src/client/client.ts';
import type { KubeletConfig } from './config.ts';

const LEASE_NAMESPACE = 'kube-node-lease';

/** Returns the function that renews the Lease. It makes the Lease if there is none. */
export function createLeaseRenewal(
  client: Client,
  clock: Clock,
  { nodeName, leaseDurationSeconds }: Pick<KubeletConfig, 'nodeName' | 'leaseDurationSeconds'>,
): () => Promise<void> {
  const within = { namespace: LEASE_NAMESPACE };
  let lease: Lease | undefined;
  return async () => {
    const spec = { holderIdentity: nodeName, leaseDurationSeconds, renewTime: formatMicroTime(clock.wallMs()) };
    lease ??= await client.get<Lease>(LEASES, nodeName, within).catch((error: unknown) => {
      if (isApiError(error, 'NotFound')) return undefined;
      throw error;
    });
    if (!lease) {
      const metadata = { name: nodeName, ...within };
      const made = { apiVersion: 'coordination.k8s.io/v1', kind: 'Lease', metadata, spec };
      lease = await client.create<Lease>(LEASES, made, within);
      return;
    }
    try {
      lease = await client.update<Lease>(LEASES, { ...lease, spec: { ...lease.spec, ...spec } });
    } catch (error) {
      // Another program may have changed it: it is read again.
      lease = undefined;
      throw error;
    }
  };
}
