/** Plays one file with a simulated bandwidth, and on real nodes whose links tc limits. It needs a quiet machine. */
import { execFile } from 'node:child_process';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import type { ExecutionContext } from 'ava';
import { PEER_PORT_OFFSET } from '#src/cli/usage.ts';
import type { ExperimentResults } from '#src/lab/measurement/results.ts';
import { canMakeNetns, MAIN } from '#test/support/lab.ts';
import { needs } from '#test/support/needs.ts';
import { onPath } from '#test/support/on-path.ts';
import { assertNear, playTrial } from './play.ts';

const PORT = 20_000;
const withTc = needs('network namespaces and tc', canMakeNetns() && onPath('tc') !== undefined, { serial: true });

/** All links between the nodes share the rate, in a namespace of their own. The clients' connections have no limit. */
async function playUnderTc(t: ExecutionContext, text: string, rate: string): Promise<Record<string, number>> {
  const folder = mkdtempSync(join(tmpdir(), 'kt-tc-'));
  t.teardown(() => rmSync(folder, { recursive: true, force: true }));
  writeFileSync(join(folder, 'e.yaml'), text);
  const filters = [1, 2, 3].flatMap((node) =>
    ['sport', 'dport'].map(
      (end) => `tc filter add dev lo parent 1: u32 match ip ${end} ${PORT + PEER_PORT_OFFSET + node} 0xffff flowid 1:1`,
    ),
  );
  const script = [
    'ip link set lo up mtu 1500 gso_max_size 1500',
    'tc qdisc add dev lo root handle 1: htb',
    `tc class add dev lo parent 1: classid 1:1 htb rate ${rate} quantum 1514`,
    'tc qdisc add dev lo parent 1:1 pfifo limit 100',
    ...filters,
    `exec "$0" "$1" lab run e.yaml --target local --port ${PORT} --quiet --json out.json`,
  ];
  await promisify(execFile)('unshare', ['-n', 'sh', '-ec', script.join('\n'), process.execPath, MAIN], { cwd: folder });
  return (JSON.parse(readFileSync(join(folder, 'out.json'), 'utf8')) as ExperimentResults).outcomes[0]!.values;
}

const onOneLine = (rate: string): string =>
  `places: { home: n1, far: n2 n3 }\nnetwork: { links: [{ between: [home, far], delay: 0.3ms, bandwidth: ${rate} }] }`;

withTc('large values get the same throughput under tc as in the simulator', async (t) => {
  const file = 'tier: nodes\nleader: n1\nload: { writers: 4, via: n1, valueBytes: 50000 }\nduration: 10s\nseeds: 1\n';
  const real = await playUnderTc(t, file, '20Mbit');
  const [simulated] = await playTrial(file + onOneLine('20Mbit'));
  t.log(real['writesPerSecond'], simulated!.values['writesPerSecond']);
  // The headers of TCP and its acknowledgements take a part of the real line.
  assertNear(t, [real['writesPerSecond']!], [simulated!.values['writesPerSecond']!], 0.15);
});

withTc('real nodes recover from a surge on a thin link', async (t) => {
  const load =
    '{ writesPerSecond: 5, valueBytes: 20000, timeout: 2s, changes: [{ at: 2s, for: 4s, writesPerSecond: 100 }] }';
  const real = await playUnderTc(t, `leader: n1\nload: ${load}\nduration: 60s\nseeds: 1\n`, '10Mbit');
  t.log(real);
  assertNear(t, [real['finalGoodput']!], [5], 0.3);
});
