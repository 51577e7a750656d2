/**
 * Which connections into its Pods a node accepts from agents. Agents without routes carry connections to Services over the links, and
 * need no others: these connections begin inside the Pod, behind its packet rules, as those of `kubectl port-forward` do.
 */
import type { NetworkPolicy } from '#src/api/objects/networking.ts';
import type { EndpointSlice } from '#src/api/objects/service.ts';
import type { NodeCache } from '#src/client/cache.ts';
import { directionsOf, selects } from './policy-rules.ts';

/** Returns why the connection is refused; undefined if it is not. */
export type RefusalOfDial = (place: { namespace: string; pod: string; port: number }) => string | undefined;

/** It reads the copies that the proxy and the Pod network keep current. `hasPolicies`: this node enforces NetworkPolicies. */
export function createAgentDials(cache: NodeCache, { hasPolicies }: { hasPolicies: boolean }): RefusalOfDial {
  const slices = cache.shared<EndpointSlice>('endpointSlices');
  const policies = cache.shared<NetworkPolicy>('networkPolicies');
  const pods = cache.networkPods();
  return ({ namespace, pod: name, port }) => {
    const leadsThere = ({ metadata, ports, endpoints }: EndpointSlice): boolean =>
      metadata.namespace === namespace &&
      ports?.some((one) => one.port === port && (one.protocol ?? 'TCP') === 'TCP') === true &&
      endpoints?.some(({ targetRef }) => targetRef?.kind === 'Pod' && targetRef.name === name) === true;
    const pod = pods.get(namespace, name);
    if (pod === undefined || !slices.list().some(leadsThere)) return 'no Service leads to this port';
    const isIsolated =
      hasPolicies && policies.list().some((one) => selects(one, pod) && directionsOf(one).has('ingress'));
    return isIsolated
      ? 'a NetworkPolicy selects the Pod, and only routed connections can be checked against it'
      : undefined;
  };
}
