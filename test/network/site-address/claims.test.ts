import test from 'ava';
import { NODE_PROBLEMS_ANNOTATION } from '#src/api/node-problems.ts';
import { chooseSiteAddressServer, serversBySiteAddress } from '#src/network/site-address/claims.ts';
import { proxyNode } from './nodes.ts';

const PROBLEMS = JSON.stringify([{ part: 'pod-routes', sinceMs: 0, cause: 'packets are lost', effect: 'none' }]);

function choiceWithBrokenRoutesAt(...broken: number[]): string | undefined {
  const nodes = [1, 2, 3].map((number) => {
    const node = proxyNode(number, { claim: number === 1 ? 'holding' : 'standby' });
    const annotations = { ...node.metadata.annotations, [NODE_PROBLEMS_ANNOTATION]: PROBLEMS };
    return broken.includes(number) ? { ...node, metadata: { ...node.metadata, annotations } } : node;
  });
  return chooseSiteAddressServer([...serversBySiteAddress(nodes).values()].flat());
}

test('the address leaves a holder that misses some Pods, but only for a server that reaches all', (t) => {
  t.is(choiceWithBrokenRoutesAt(1, 2), 'n3');
  t.is(choiceWithBrokenRoutesAt(1, 2, 3), 'n1');
});
