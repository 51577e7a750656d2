import { createHash } from 'node:crypto';
import test from 'ava';
import { md5 } from '#src/telemetry/md5.ts';
import { compileRelabelings } from '#src/telemetry/relabel.ts';

test("md5 matches Node's MD5 for texts of all lengths around the block size", (t) => {
  for (let length = 0; length < 200; length += 1) {
    const text = 'ä7'.repeat(length).slice(0, length);
    t.is(Buffer.from(md5(text)).toString('hex'), createHash('md5').update(text).digest('hex'), `${length} characters`);
  }
});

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
