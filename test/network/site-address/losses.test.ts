import test from 'ava';
import { ingressStatusAddresses } from '#src/network/ingress/announce.ts';
import type { IngressEntrance } from '#src/network/ingress/route.ts';
import { addressEffectsOfLoss, describeSiteAddresses } from '#src/network/site-address/losses.ts';
import { proxyNode } from './nodes.ts';

const SEEN = { hasLeader: true, voters: ['n1', 'n2', 'n3'], unreachable: [] };
const NODES = [proxyNode(1, { claim: 'holding' }), proxyNode(2, { claim: 'standby' }), proxyNode(3)];

for (const [entrance, isShown] of [
  [{}, true],
  [{ addresses: ['192.0.2.0/24'] }, false],
  [{ addresses: ['192.0.2.100/32'] }, true],
  [{ ports: { http: 8080, https: 8443 } }, false],
] satisfies [IngressEntrance, boolean][])
  test(`a class with the limits ${JSON.stringify(entrance)} ${isShown ? 'has' : 'lacks'} the sites' address`, (t) => {
    t.deepEqual(
      ingressStatusAddresses(NODES, entrance).map(({ ip }) => ip),
      isShown ? ['192.0.2.100'] : ['192.0.2.1', '192.0.2.2', '192.0.2.3'],
    );
  });

test("status names the holder, servers without the address, and an agent's address, but ignores an agent's claim", (t) => {
  t.deepEqual(describeSiteAddresses([proxyNode(4, { claim: 'standby', isAgent: true }), ...NODES], SEEN), [
    '192.0.2.100 is on n1, and moves to n2 if n1 is lost',
    "192.0.2.100 is not set on n3: run 'kontiki up --address-for-sites 192.0.2.100' there",
    'addresses that die with their machine: 192.0.2.4 (n4), 192.0.2.1 (n1), 192.0.2.2 (n2), 192.0.2.3 (n3)',
  ]);
});

test('without a leader, status does not believe the claim of a holder that does not answer', (t) => {
  const [line] = describeSiteAddresses(NODES, { ...SEEN, hasLeader: false, unreachable: ['n1', 'n3'] });
  t.is(line, '192.0.2.100 was last on n1, which does not answer; it cannot move without a leader');
});

test("the sites' address dies with its holder unless a majority and a successor remain", (t) => {
  const dies = { dying: ['192.0.2.1', '192.0.2.100'], moving: [] };
  t.deepEqual(addressEffectsOfLoss(NODES, 'n1', true), { dying: ['192.0.2.1'], moving: ['192.0.2.100'] });
  t.deepEqual(addressEffectsOfLoss(NODES, 'n1', false), dies);
  t.deepEqual(addressEffectsOfLoss(NODES.with(1, proxyNode(2)), 'n1', true), dies);
});
