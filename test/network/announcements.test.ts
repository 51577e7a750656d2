/** Tests of LoadBalancer addresses: which Service gets which address, and which machine announces it. */
import test from 'ava';
import { planLoadBalancerAddresses } from '#actors/service/load-balancers.ts';
import { findFreePoolAddress, isInAddressPool, parseAddressRange } from '#src/api/address-pool.ts';
import type { Node } from '#src/api/objects/node.ts';
import type { EndpointSlice, Service, ServiceSpec } from '#src/api/objects/service.ts';
import { buildGratuitousArp } from '#src/drivers/dataplane/arp.ts';
import { addressesAnnouncedBy, chooseHostToAnnounceIp } from '#src/network/announcements.ts';
import { serviceHealthChecks } from '#src/network/service-rules.ts';

const pool = [parseAddressRange('192.0.2.10-192.0.2.11')!];

for (const [text, first, last] of [
  ['192.0.2.10', '192.0.2.10', '192.0.2.10'],
  ['192.0.2.10 - 192.0.2.12', '192.0.2.10', '192.0.2.12'],
  // The first and last addresses of a subnet are never assigned.
  ['192.0.2.64/30', '192.0.2.65', '192.0.2.66'],
  ['192.0.2.64/32', '192.0.2.64', '192.0.2.64'],
] as const) {
  test(`the address range ${text} spans ${first} to ${last}`, (t) => {
    const range = parseAddressRange(text)!;
    t.is(findFreePoolAddress([range], new Set()), first);
    t.true(isInAddressPool([range], last));
    t.false(isInAddressPool([{ ...range, last: range.last - 1 }], last));
  });
}

for (const text of [
  '',
  '192.0.2',
  '192.0.2.9-192.0.2.1',
  '1.1.1.1-1.1.1.2-1.1.1.3',
  '127.0.0.1',
  'fd00::1',
  '192.0.2.0/33',
])
  test(`parseAddressRange rejects '${text}'`, (t) => t.is(parseAddressRange(text), undefined));

let age = 0;
function balanced(name: string, ip?: string, spec: ServiceSpec = {}): Service {
  age += 1;
  return {
    metadata: {
      name,
      namespace: 'default',
      uid: name,
      creationTimestamp: `2026-01-01T00:00:${String(age).padStart(2, '0')}Z`,
    },
    spec: { type: 'LoadBalancer', ...spec },
    status: ip === undefined ? {} : { loadBalancer: { ingress: [{ ip }] } },
  };
}

function given(...services: Service[]): Record<string, string | undefined> {
  const { writes, unserved } = planLoadBalancerAddresses(services, pool);
  return Object.fromEntries([
    ...unserved.map(({ service, why }) => [service.metadata.name, why]),
    ...writes
      .filter(({ address }) => address !== undefined)
      .map(({ service, address }) => [service.metadata.name, address]),
  ]) as Record<string, string | undefined>;
}

test('each LoadBalancer Service gets its own address and keeps it, and an exhausted pool is reported', (t) => {
  t.deepEqual(given(balanced('a'), balanced('b')), { a: '192.0.2.10', b: '192.0.2.11' });
  t.deepEqual(given(balanced('a', '192.0.2.11'), balanced('b')), { b: '192.0.2.10' });
  const full = given(balanced('a', '192.0.2.11'), balanced('b', '192.0.2.10'), balanced('c'));
  t.deepEqual(full, { c: 'all addresses of the pool are taken' });
});

test('when two LoadBalancer Services have the same address, the older one keeps it', (t) => {
  t.deepEqual(given(balanced('a', '192.0.2.10'), balanced('b', '192.0.2.10')), { b: '192.0.2.11' });
});

test('loadBalancerIP is honoured if it is in the pool, and Services of other load balancers are left alone', (t) => {
  t.deepEqual(given(balanced('a', undefined, { loadBalancerIP: '192.0.2.11' })), { a: '192.0.2.11' });
  t.regex(given(balanced('a', undefined, { loadBalancerIP: '192.0.2.99' }))['a'] ?? '', /not in the pool/);
  t.deepEqual(given(balanced('a', '203.0.113.1'), balanced('b', undefined, { loadBalancerClass: 'x.com/y' })), {});
});

test('a Service that is no longer of type LoadBalancer releases its address', (t) => {
  const { writes } = planLoadBalancerAddresses([balanced('a', '192.0.2.10', { type: 'ClusterIP' })], pool);
  t.deepEqual(
    writes.map(({ status }) => status),
    [{ loadBalancer: {} }],
  );
});

const node = (name: string, address: string, ready: string): Node => ({
  metadata: { name },
  status: { addresses: [{ type: 'InternalIP', address }], conditions: [{ type: 'Ready', status: ready }] },
});

test('exactly one healthy machine announces each address, and when a machine fails only its addresses move', (t) => {
  const ips = Array.from({ length: 40 }, (_, i) => `192.0.2.${i}`);
  const machines = ['10.0.0.1', '10.0.0.2', '10.0.0.3'];
  const before = ips.map((ip) => chooseHostToAnnounceIp(ip, machines));
  t.is(new Set(before).size, 3);
  const after = ips.map((ip) => chooseHostToAnnounceIp(ip, machines.slice(1)));
  t.true(before.every((machine, i) => machine === '10.0.0.1' || machine === after[i]));
  const services = [balanced('a', '192.0.2.10')];
  const nodes = [node('a', '10.0.0.1', 'True'), node('b', '10.0.0.2', 'Unknown')];
  const facts = { services, nodes, pool, slicesOf: () => [] };
  t.deepEqual(addressesAnnouncedBy('10.0.0.1', facts), ['192.0.2.10']);
  t.deepEqual(addressesAnnouncedBy('10.0.0.2', facts), []);
});

test('an address is announced by a machine in its subnet, or by any machine if the address is routed', (t) => {
  const at = (name: string, address: string, subnets: string): Node => {
    const made = node(name, address, 'True');
    return { ...made, metadata: { name, annotations: { 'kontiki/subnets': subnets } } };
  };
  const away = Array.from({ length: 8 }, (_, i) => at(`far-${i}`, `10.0.1.${i}`, '10.0.1.0/24'));
  const services = [balanced('a', '192.0.2.10')];
  const holders = (nodes: Node[]): string[] =>
    nodes
      .map((one) => one.status?.addresses?.[0]?.address ?? '')
      .filter((own) => addressesAnnouncedBy(own, { services, nodes, pool, slicesOf: () => [] }).length > 0);
  t.deepEqual(holders([...away, at('near', '192.0.2.3', '10.9.0.0/16,192.0.2.3/24')]), ['192.0.2.3']);
  const owner = at('owner', '10.0.4.1', '192.0.2.10/24');
  t.deepEqual(holders([at('near', '192.0.2.3', '192.0.2.3/24'), owner]), ['10.0.4.1'], 'a machine keeps its own');
  const able = at('able', '10.0.2.1', '10.0.2.0/24');
  const without = Array.from({ length: 8 }, (_, i) => at(`none-${i}`, `10.0.3.${i}`, ''));
  t.deepEqual(
    holders([...without, able]),
    ['10.0.2.1'],
    'without rights on its network a machine has no addresses to give',
  );
});

const slice: EndpointSlice = {
  metadata: { name: 'a' },
  addressType: 'IPv4',
  endpoints: [
    { addresses: ['10.1.0.2'], nodeName: 'b', conditions: { ready: true } },
    { addresses: ['10.1.0.3'], nodeName: 'a', conditions: { ready: false } },
  ],
};

test('with externalTrafficPolicy Local, only machines with endpoints announce the address and pass the health check', (t) => {
  const spec = { externalTrafficPolicy: 'Local', healthCheckNodePort: 31_000 };
  const services = [balanced('a', '192.0.2.10', spec)];
  const nodes = [node('a', '10.0.0.1', 'True'), node('b', '10.0.0.2', 'True')];
  const facts = { services, nodes, pool, slicesOf: () => [slice] };
  t.deepEqual(addressesAnnouncedBy('10.0.0.1', facts), []);
  t.deepEqual(addressesAnnouncedBy('10.0.0.2', facts), ['192.0.2.10']);
  const checks = (name: string): number[] =>
    serviceHealthChecks(services, () => [slice], new Set([name])).map((one) => one.endpoints);
  t.deepEqual([checks('a'), checks('b')], [[0], [1]]);
  const ending = { ready: false, serving: true, terminating: true };
  const last = { ...slice, endpoints: [{ addresses: ['10.1.0.2'], nodeName: 'b', conditions: ending }] };
  t.deepEqual(
    addressesAnnouncedBy('10.0.0.2', { ...facts, slicesOf: () => [last] }),
    ['192.0.2.10'],
    'the last one ends',
  );
});

test('buildGratuitousArp builds a broadcast ARP request with the address as both sender and target', (t) => {
  const frame = buildGratuitousArp('192.0.2.10', '0a:00:00:00:00:01').toString('hex');
  t.is(frame, `${'f'.repeat(12)}0a0000000001080600010800060400010a0000000001c000020a000000000000c000020a`);
});
