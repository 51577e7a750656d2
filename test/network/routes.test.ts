/** Tests of the routes to the Pods of other machines. */
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test from 'ava';
import type { Node } from '#src/api/objects/node.ts';
import { normalizeIpv6Range } from '#src/base/cidr.ts';
import { tunnelDeviceName } from '#src/drivers/dataplane/devices.ts';
import { probePathMtu } from '#src/drivers/dataplane/paths.ts';
import {
  createPodRouteReconciler,
  parseIpv4RouteTable,
  parseIpv6RouteTable,
  planPodRoutes,
  tunnelMac,
} from '#src/drivers/dataplane/routes.ts';
import type { NodeNetwork, PodRoute } from '#src/base/ports/dataplane.ts';
import { podRoutes } from '#src/network/routes.ts';

const node = (name: string, address: string | undefined, podCIDR: string): Node => ({
  metadata: { name },
  spec: { podCIDR },
  status: address === undefined ? {} : { addresses: [{ type: 'InternalIP', address }] },
});

test('podRoutes has one route per node on another machine, and none for nodes on the same machine or without an address', (t) => {
  const nodes = [
    node('a', '192.0.2.1', '10.1.0.0/24'),
    node('b', '192.0.2.1', '10.1.1.0/24'),
    node('c', '192.0.2.2', '10.1.2.0/24'),
    node('d', undefined, '10.1.3.0/24'),
    node('e', '192.0.2.3', ''),
  ];
  t.deepEqual(podRoutes(nodes, 'a'), [{ podCidr: '10.1.2.0/24', via: '192.0.2.2' }]);
  t.deepEqual(podRoutes(nodes, 'unknown'), []);
});

test('podRoutes ignores an invalid WireGuard public key or port annotation', (t) => {
  const keyed = (key: string): Node => {
    const made = node('c', '192.0.2.2', '10.1.2.0/24');
    return { ...made, metadata: { name: 'c', annotations: { 'kontiki/wireguard-public-key': key } } };
  };
  const keyOf = (key: string): unknown => podRoutes([node('a', '192.0.2.1', ''), keyed(key)], 'a')[0]?.publicKey;
  const key = `${'k'.repeat(43)}=`;
  t.deepEqual([keyOf(key), keyOf('garbage')], [key, undefined]);
  for (const [port, want] of [
    ['51999', 51_999],
    ['0', undefined],
    ['x', undefined],
  ] as const) {
    const made = node('c', '192.0.2.2', '10.1.2.0/24');
    const annotations = { 'kontiki/wireguard-port': port };
    const nodes = [node('a', '192.0.2.1', ''), { ...made, metadata: { name: 'c', annotations } }];
    t.is(podRoutes(nodes, 'a')[0]?.wireguardPort, want);
  }
});

const network: NodeNetwork = {
  clusterId: 'abcdef01-2345',
  podCidr: '10.1.0.0/24',
  nodeIp: '10.1.0.1',
  hostIp: '192.0.2.1',
  clusterPodCidr: '10.1.0.0/16',
  serviceCidr: '10.2.0.0/16',
};
const tunnel = tunnelDeviceName(network.clusterId);
const routes = [
  { podCidr: '10.1.2.0/24', via: '192.0.2.2' },
  { podCidr: '10.1.3.0/24', via: '198.51.100.3' },
  { podCidr: '10.1.4.0/24', via: '203.0.113.4' },
];
const paths = new Map([
  ['192.0.2.2', { device: 'eth0', isDirect: true, mtu: 9000 }],
  ['198.51.100.3', { device: 'eth0', isDirect: false, mtu: 1450 }],
]);

test('planPodRoutes routes directly to a machine in the subnet, tunnels to other machines, and skips unreachable ones', (t) => {
  const plan = planPodRoutes(network, routes, paths);
  t.deepEqual(
    [...plan.routes],
    [
      ['10.1.2.0/24', 'via 192.0.2.2 dev eth0 src 10.1.0.1 mtu 9000'],
      ['10.1.3.0/24', `via 10.1.3.1 dev ${tunnel} onlink src 10.1.0.1`],
    ],
  );
  t.deepEqual(plan.forwarding, [`${tunnelMac('198.51.100.3')} dev ${tunnel} dst 198.51.100.3 self permanent`]);
  t.is(plan.tunnelMtu, 1400);
});

test('with the tunnel setting `always`, machines in the same subnet are also reached through the tunnel', (t) => {
  const plan = planPodRoutes({ ...network, tunnel: 'always' }, routes.slice(0, 1), paths);
  t.is(plan.routes.get('10.1.2.0/24'), `via 10.1.2.1 dev ${tunnel} onlink src 10.1.0.1`);
  t.is(plan.tunnelMtu, 8950);
});

test("when the network self-test tries the alternative route (direct or tunnel), only the self-test's own address is rerouted", (t) => {
  const direct = 'via 192.0.2.2 dev eth0 src 10.1.0.1 mtu 9000';
  const tunnelled = `via 10.1.2.1 dev ${tunnel} onlink src 10.1.0.1`;
  const routesOf = (way: Partial<PodRoute>, settings: Partial<NodeNetwork> = {}): object =>
    Object.fromEntries(planPodRoutes({ ...network, ...settings }, [{ ...routes[0]!, ...way }], paths).routes);
  t.deepEqual(routesOf({ triesOtherWay: true }), { '10.1.2.0/24': direct, '10.1.2.255/32': tunnelled });
  t.deepEqual(routesOf({ triesOtherWay: true, isTunnelled: true }), {
    '10.1.2.0/24': tunnelled,
    '10.1.2.255/32': direct,
  });
  t.deepEqual(routesOf({ triesOtherWay: true }, { tunnel: 'always' }), { '10.1.2.0/24': tunnelled });
});

test('IPv6 Pod traffic uses the tunnel to every machine, through a link-local next hop', (t) => {
  const ipv6 = { podCidr: 'fd00::/120', nodeIp: 'fd00::1', clusterPodCidr: 'fd00::/112', serviceCidr: 'fd01::/112' };
  const both = [...routes.slice(0, 1), { podCidr: 'fd00::200/120', via: '192.0.2.2' }];
  const plan = planPodRoutes({ ...network, ipv6 }, both, paths);
  t.is(plan.routes.get('10.1.2.0/24'), 'via 192.0.2.2 dev eth0 src 10.1.0.1 mtu 9000');
  t.is(plan.routes.get('fd00::200/120'), `via fe80::c000:202 dev ${tunnel} onlink src fd00::1`);
  t.deepEqual(plan.neighbours, [`fe80::c000:202 lladdr ${tunnelMac('192.0.2.2')} dev ${tunnel} nud permanent`]);
  const table = `fd000000000000000000000000000200 78 ${'0'.repeat(32)} 00 fe8000000000000000000000c0000202 00000400 1 0 3 ${tunnel}\n`;
  t.true(plan.routes.get('fd00::200/120')?.startsWith(parseIpv6RouteTable(table).get('fd00::200/120') ?? 'none'));
  // A range in the settings may be written in non-canonical form.
  t.true(parseIpv6RouteTable(table).has(normalizeIpv6Range('FD00:0::2ff/120')));
});

test('a machine in the subnet gets its route even when the tunnel for other machines cannot be created', async (t) => {
  const directory = mkdtempSync(join(tmpdir(), 'routes-'));
  t.teardown(() => rmSync(directory, { recursive: true }));
  const ip = join(directory, 'ip');
  const script = `case "$*" in *"link add"*) exit 1;; -force*) cat > ${ip}.said;; *) echo "[]";; esac`;
  writeFileSync(ip, `#!/bin/sh\n${script}\n`, { mode: 0o755 });
  const keeper = createPodRouteReconciler(
    { ip, bridge: ip },
    { toAll: () => Promise.resolve(paths), forget: () => undefined },
  );
  await t.throwsAsync(keeper.apply(network, routes), { message: /link add/ });
  t.true(readFileSync(`${ip}.said`, 'utf8').includes('route replace 10.1.2.0/24 via 192.0.2.2 dev eth0'));
});

test('when WireGuard is missing, the earlier unencrypted routes are removed so that no traffic is sent in the clear', async (t) => {
  const directory = mkdtempSync(join(tmpdir(), 'routes-'));
  t.teardown(() => rmSync(directory, { recursive: true }));
  const ip = join(directory, 'ip');
  const script = `case "$*" in -force*) cat > ${ip}.said; exit 1;; *) echo '[{"dst":"10.1.2.0/24"}]';; esac`;
  writeFileSync(ip, `#!/bin/sh\n${script}\n`, { mode: 0o755 });
  const keeper = createPodRouteReconciler(
    { ip, bridge: ip },
    { toAll: () => Promise.resolve(paths), forget: () => undefined },
    {
      prepare: () => Promise.resolve(),
      apply: () => Promise.reject(new Error('wg is missing')),
      publicKey: () => Promise.resolve(undefined),
      trouble: () => 'wg is missing',
    },
  );
  const keyed = routes.slice(0, 1).map((route) => ({ ...route, publicKey: 'key' }));
  await t.throwsAsync(keeper.apply({ ...network, tunnel: 'wireguard' }, keyed), { message: 'wg is missing' });
  const [first, second] = readFileSync(`${ip}.said`, 'utf8').split('\n');
  t.is(first, 'route del 10.1.2.0/24 proto 75');
  t.regex(second ?? '', /^route replace 10\.1\.2\.0\/24 dev kw/);
});

test("the kernel's routes are parsed from its routing table", (t) => {
  const table = [
    'Iface\tDestination\tGateway \tFlags\tRefCnt\tUse\tMetric\tMask\t\tMTU\tWindow\tIRTT',
    'v0\t00000000\tFE00090A\t0003\t0\t0\t0\t00000000\t0\t0\t0',
    'v0\t0000090A\t00000000\t0001\t0\t0\t0\t00FFFFFF\t0\t0\t0',
    'v0\t0001320A\t0700090A\t0003\t0\t0\t0\t00FFFFFF\t0\t0\t0',
    '',
  ].join('\n');
  t.deepEqual(
    [...parseIpv4RouteTable(table)],
    [
      ['0.0.0.0/0', 'via 10.9.0.254 dev v0 '],
      ['10.9.0.0/24', 'dev v0 '],
      ['10.50.1.0/24', 'via 10.9.0.7 dev v0 '],
    ],
  );
});

for (const [told, carried, want] of [
  [1500, 1500, 1500],
  [9000, 1450, 1450],
  [1500, 1281, 1281],
  // In this case no ping gets a reply at all.
  [9000, 0, 9000],
] as const) {
  test(`MTU probing of a path that claims ${told} bytes and carries ${carried} gives ${want}`, async (t) => {
    t.is(await probePathMtu(told, (size) => Promise.resolve(size <= carried)), want);
  });
}
