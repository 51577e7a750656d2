/** Tests how a new cluster's address ranges avoid the machine's routes, and the flags that override them. */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test from 'ava';
import { addressRangeSettings, requireUsableAddressRanges } from '#src/cli/local/range-flags.ts';
import { choosePodAndServiceRanges, hostRoutesShadowedBy } from '#src/cluster/address-ranges.ts';

const HALVES = ['0.0.0.0/1', '128.0.0.0/1'];

for (const [title, routes, pods, hidden] of [
  ['no routes', [], '10.64.0.0/16', []],
  ['another cluster', ['10.65.0.0/16'], '10.66.0.0/16', []],
  ["OpenVPN's two halves", HALVES, '10.64.0.0/16', []],
  ['a route to 10.0.0.0/8', ['10.0.0.0/8', '172.24.7.0/24'], '172.26.0.0/16', []],
  ['routes to all private addresses', ['10.0.0.0/8', '172.16.0.0/12', '10.64.0.0/12'], '10.80.0.0/16', ['10.0.0.0/8']],
] as const)
  test(`with ${title}, choosePodAndServiceRanges gives Pods the range ${pods}`, (t) => {
    const ranges = choosePodAndServiceRanges('routed', [...routes], 0);
    t.deepEqual([ranges.pods, hostRoutesShadowedBy(ranges, routes)], [pods, [...hidden]]);
  });

test("choosePodAndServiceRanges finds loopback ranges despite OpenVPN's two /1 routes", (t) => {
  t.is(choosePodAndServiceRanges('loopback', HALVES, 0).services, '127.65.0.0/16');
});

test("choosePodAndServiceRanges never overlaps the machine's own subnets, and its error names the range flags", (t) => {
  const subnets = ['10.1.2.3/8', '172.16.0.5/12'];
  t.throws(() => choosePodAndServiceRanges('routed', ['10.0.0.0/8', '172.16.0.0/12'], 0, subnets), {
    message: /--pod-range/,
  });
});

const settingsOf = (values: Record<string, string>, data?: string): object =>
  addressRangeSettings({ values, positionals: [] }, { nodes: 3, ...(data !== undefined && { data }) });

for (const [values, message] of [
  [{ 'pod-range': '10.64.0.0' }, /--pod-range is '10.64.0.0'; it must be an IPv4 range/],
  [{ 'pod-range': '10.64.0./16' }, /must be an IPv4 range/],
  [{ 'pod-range': '10.256.0.0/16' }, /must be an IPv4 range/],
  [{ 'service-range': '10.64.0.0/25' }, /--service-range .* from \/8 to \/24/],
  [{ 'pod-range': '10.64.1.0/16' }, /use 10.64.0.0\/16/],
  [{ 'pod-range': '225.0.0.0/16' }, /reserved 224.0.0.0\/3/],
  [{ 'pod-range': '10.64.0.0/23' }, /each of the 3 nodes needs a \/24/],
  [{ 'pod-range': '10.64.0.0/16', 'service-range': '10.64.8.0/24' }, /overlap/],
] as const)
  test(`\`kontiki up\` rejects the range flags ${JSON.stringify(values)}`, (t) => {
    t.throws(() => settingsOf(values), { message });
  });

test('`kontiki up` accepts range flags that match an existing cluster, and rejects different ones', (t) => {
  const data = mkdtempSync(join(tmpdir(), 'kt-ranges-'));
  t.teardown(() => rmSync(data, { recursive: true }));
  writeFileSync(
    join(data, 'identity.json'),
    JSON.stringify({ ranges: { pods: '10.8.0.0/16', services: '10.9.0.0/16' } }),
  );
  t.deepEqual(settingsOf({ 'pod-range': '10.8.0.0/16' }, data), { ranges: { pods: '10.8.0.0/16' } });
  t.throws(() => settingsOf({ 'service-range': '10.7.0.0/16' }, data), { message: /this cluster has 10.9.0.0\/16/ });
});

test('`kontiki up` requires loopback ranges when Pods have no network of their own, and rejects them otherwise', (t) => {
  requireUsableAddressRanges({ pods: '10.8.0.0/16' }, { isRouted: true });
  requireUsableAddressRanges({ pods: '127.8.0.0/16' }, { isRouted: false });
  t.throws(() => requireUsableAddressRanges({ pods: '127.8.0.0/16' }, { isRouted: true }), {
    message: /--pod-range .* outside/,
  });
  t.throws(() => requireUsableAddressRanges({ services: '10.8.0.0/16' }, { isRouted: false }), {
    message: /--service-range .* within/,
  });
});
