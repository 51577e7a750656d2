/** Computes the routes to the Pods of other machines from the Node objects. Pure. */
import type { Node } from '#src/api/objects/node.ts';
import type { PodRoute } from '#src/base/ports/dataplane.ts';
import { hostAddressOfNode, wireguardPortOf, wireguardPublicKeyOf } from './node-facts.ts';
import { podNetworkPathsFrom } from './pod-paths.ts';

/** The ranges of a node's Pods, one for each family. */
function podRangesOf({ spec }: Node): string[] {
  return (spec?.podCIDRs ?? [spec?.podCIDR ?? '']).filter((range) => range !== '');
}

/**
 * Returns the routes to other machines; all nodes of one machine share a route. A node that has left the cluster has no
 * Node object, and so no route.
 */
export function podRoutes(nodes: readonly Node[], ownName: string): PodRoute[] {
  const own = hostAddressOfNode(nodes.find(({ metadata }) => metadata.name === ownName));
  if (own === undefined) return [];
  const wayTo = podNetworkPathsFrom(own, nodes);
  return nodes
    .flatMap((node) => {
      const via = hostAddressOfNode(node);
      if (via === undefined || via === own) return [];
      const publicKey = wireguardPublicKeyOf(node);
      const wireguardPort = wireguardPortOf(node);
      return podRangesOf(node).map((podCidr) => ({
        podCidr,
        via,
        ...wayTo(via),
        ...(publicKey === undefined ? {} : { publicKey }),
        ...(wireguardPort === undefined ? {} : { wireguardPort }),
      }));
    })
    .toSorted((a, b) => (a.podCidr < b.podCidr ? -1 : 1));
}
