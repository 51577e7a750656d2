/** Nodes with a proxy, and with a claim on the sites' address as it is stored. */
import type { Node } from '#src/api/objects/node.ts';
import claims from './stored-claims.json' with { type: 'json' };

export function proxyNode(
  at: number,
  { claim, ready = 'True', isAgent = false }: { claim?: keyof typeof claims; ready?: string; isAgent?: boolean } = {},
): Node {
  return {
    metadata: {
      name: `n${at}`,
      labels: isAgent ? {} : { 'node-role.kubernetes.io/control-plane': '' },
      annotations: {
        'kontiki/ingress-ports': '80,443',
        ...(claim && { 'kontiki/site-address': JSON.stringify(claims[claim]) }),
      },
    },
    status: {
      addresses: [{ type: 'InternalIP', address: `192.0.2.${at}` }],
      conditions: [{ type: 'Ready', status: ready }],
    },
  };
}
