import test from 'ava';
import { compileRelabelings } from '#src/telemetry/relabel.ts';

test('hashmod assigns targets to the same shards as Prometheus', (t) => {
  const common = { separator: ';', regex: '(.*)', replacement: '$1' };
  const relabel = compileRelabelings([
    { ...common, action: 'HashMod', sourceLabels: ['__address__', 'b'], targetLabel: 'shard', modulus: 1000 },
  ]);
  // The numbers are those of `promtool check service-discovery`, Prometheus 2.42.
  for (const [address, shard] of [
    ['10.0.0.1:80', '102'],
    ['10.0.0.2:80', '794'],
    ['web.example:9100', '568'],
  ] as const)
    t.is(relabel({ __address__: address, b: 'bar' })?.['shard'], shard, address);
});
