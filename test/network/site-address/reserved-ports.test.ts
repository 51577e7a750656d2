import test from 'ava';
import type { Node } from '#src/api/objects/node.ts';
import type { DataplaneServicePort } from '#src/base/ports/dataplane.ts';
import { withoutPortsOfSites } from '#src/network/site-address/reserved-ports.ts';
import { proxyNode } from './nodes.ts';

const holder: Node = proxyNode(1, { claim: 'holding' });
holder.metadata.annotations!['kontiki/gateway-ports'] = '8080';

for (const [port, protocol, isKept] of [
  [80, 'TCP', false],
  [8080, 'TCP', false],
  [25, 'TCP', true],
  [80, 'UDP', true],
] as const)
  test(`a Service ${isKept ? 'gets' : 'does not get'} ${port}/${protocol} of the sites' address`, (t) => {
    const wanted = { id: 'old/web', port, protocol, externalIps: ['192.0.2.100', '192.0.2.7'] };
    const { allowed, refused } = withoutPortsOfSites([wanted as DataplaneServicePort], [holder]);
    t.deepEqual(allowed[0]?.externalIps, wanted.externalIps.slice(isKept ? 0 : 1));
    t.is(refused, isKept ? undefined : `old/web asks for 192.0.2.100:${port}`);
  });
