/**
 * Decides which connections into its Pods a node accepts from agents. Agents without routes tunnel Service connections
 * over the links, and need no other connections. The check matters because these connections originate inside the Pod,
 * behind its packet rules, like those of `kubectl port-forward`.
 */
import type { NetworkPolicy } from '#src/api/objects/networking.ts';
import type { EndpointSlice } from '#src/api/objects/service.ts';
import type { NodeCache } from '#src/client/cache.ts';
import { networkPolicyDirectionsOf, networkPolicySelectsPod } from './policy-rules.ts';

/** Returns the reason for rejecting a connection; undefined if it is allowed. */
export type AgentDialCheck = (place: { namespace: string; pod: string; port: number }) => string | undefined;

/**
 * Creates the check, which reads the caches that the proxy and the Pod network keep current. `hasPolicies` is true if
 * this node enforces NetworkPolicies.
 */
export function createAgentDialCheck(cache: NodeCache, { hasPolicies }: { hasPolicies: boolean }): AgentDialCheck {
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
      hasPolicies &&
      policies.list().some((one) => networkPolicySelectsPod(one, pod) && networkPolicyDirectionsOf(one).has('ingress'));
    return isIsolated
      ? 'a NetworkPolicy selects the Pod, and only routed connections can be checked against it'
      : undefined;
  };
}
