/** Tests Topology Aware Routing: how endpoints are distributed among zones. */
import test from 'ava';
import { computeZoneHints } from '#actors/service/zone-hints.ts';
import type { Node } from '#src/api/objects/node.ts';

const node = (zone: string, cpu: number): Node => ({
  metadata: { labels: { 'topology.kubernetes.io/zone': zone } },
  status: { allocatable: { cpu: String(cpu) }, conditions: [{ type: 'Ready', status: 'True' }] },
});

// Each row has the CPUs per zone, the zone of each endpoint, and the expected hint of each endpoint or the reason for
// no hints.
const CASES: [Record<string, number>, string, string | RegExp][] = [
  [{ a: 4, b: 4 }, 'aabb', 'aabb'],
  [{ a: 4, b: 4 }, 'aaaa', 'aabb'],
  [{ a: 12, b: 4 }, 'aabb', 'aaba'],
  [{ a: 4, b: 4 }, 'ac', 'ab'],
  [{ a: 4, b: 4 }, 'aab', /Too few/],
  [{ a: 4 }, 'aaaa', /fewer than two zones/],
  [{ a: 4, '': 4 }, 'aaaa', /no label/],
];

for (const [cpus, zones, want] of CASES) {
  test(`computeZoneHints for endpoints in the zones ${zones} with CPUs ${JSON.stringify(cpus)} returns ${want}`, (t) => {
    const endpoints = [...zones].map((zone) => ({ addresses: [], zone, conditions: { ready: true } }));
    const hints = computeZoneHints(
      endpoints,
      Object.entries(cpus).map(([zone, cpu]) => node(zone, cpu)),
    );
    const got = typeof hints === 'string' ? hints : endpoints.map((one) => hints.get(one)).join('');
    t.regex(got, typeof want === 'string' ? new RegExp(`^${want}$`) : want);
  });
}
