/** A fault gives the same figures on all simulated tiers that have it. Real nodes are in calibration.long.test.ts. */
import test from 'ava';
import type { ExperimentRunOutcome } from '#src/lab/measurement/experiment.ts';
import { faultKindsMeasuredOn } from '#src/base/fault-table.ts';
import { playTrial } from './play.ts';

const NODES = 'tier: nodes\npods: { replicas: 1 }\n';
const SLOT_MS = 4000;
const playOne = async (text: string): Promise<ExperimentRunOutcome> => (await playTrial(text))[0]!;

/** Each lasts for a second. The clients are at n2, n1 leads, and the range is that of the slowest write in ms. */
const CASES: [fault: string, least: number, most: number][] = [
  ['clock-jump: n3, by: 1s', 0, 30],
  ['slow-link: n2, by: 50ms', 100, 115],
  ['slow-disk: all, by: 100ms', 100, 310],
  ['pause: n2', 800, 1100],
  ['hung-disk: [n2, n3], restart: false', 800, 1100],
  ['full-disk: n3', 0, 30],
  ['isolate: n2', 800, 1600],
  ['deaf: n2', 800, 1600],
  ['mute: n2', 800, 1600],
  ['cut: [n1, n2]', 800, 1600],
  ['split: [n1 n3, n2]', 800, 1600],
  ['bridge: n3', 800, 1600],
  ['lossy-link: n3, loss: 0.2', 0, 30],
  ['kill: [n3]', 0, 30],
  ['power: [n3]', 0, 30],
  ['transfer: leader', 0, 100],
];

test('each fault that both tiers have is compared', (t) => {
  t.deepEqual(
    faultKindsMeasuredOn('nodes').filter((kind) => !CASES.some(([fault]) => fault.startsWith(`${kind}:`))),
    [],
  );
});

for (const tier of ['', NODES]) {
  const name = tier === '' ? 'consensus' : 'nodes';

  test.serial(`${name}: each fault delays the writes as on the other tier`, async (t) => {
    const { ending, why, timeline, actedFaults } = await playOne(`${tier}leader: n1
settings: { electionMs: 1500, heartbeatMs: 100 }
load: { writers: 1, think: 100ms, via: n2 }
duration: ${CASES.length * SLOT_MS}ms
faults: [${CASES.map(([fault], at) => `{ at: ${at * SLOT_MS}ms, ${fault} }`).join()}]`);
    t.is(ending, 'measured', why.join());
    t.is(actedFaults?.length, CASES.length);
    const outside = CASES.flatMap(([fault, least, most], at) => {
      const own = timeline!.requests.filter(({ atMs }) => Math.floor((atMs + 50) / SLOT_MS) === at);
      const slowestMs = Math.max(...own.map(({ latencyMs }) => latencyMs));
      return slowestMs >= least && slowestMs <= most ? [] : `${fault}: ${slowestMs}`;
    });
    t.deepEqual(outside, []);
  });

  test.serial(`${name}: a crashed leader without 'for' gives the failover of one that stays away`, async (t) => {
    const [plain, away] = await playTrial(`${tier}settings: { electionMs: 2000 }
duration: 8s
vary: { faults: { plain: [{ power: leader }], away: [{ power: leader, for: 30s }] } }`);
    t.true(away!.samples['failoverMs']![0]! > 1500);
    t.deepEqual(plain!.samples['failoverMs'], away!.samples['failoverMs']);
  });

  test.serial(`${name}: the end of a short fault does not end a long one around it`, async (t) => {
    const pairs = [
      'kill power',
      'power kill',
      'pause pause',
      'pause slow-disk',
      'pause kill',
      'isolate deaf',
      'hung-disk kill',
      'hung-disk hung-disk',
      'full-disk full-disk',
      'full-disk kill',
    ];
    const slotMs = 6000;
    const faults = pairs.map((pair, at) => {
      const [long, short] = pair.split(' ');
      return `{ at: ${at * slotMs}ms, ${long}: all, for: 2500ms }, { at: ${at * slotMs + 100}ms, ${short}: all, for: 100ms }`;
    });
    const { ending, why, timeline } = await playOne(
      `${tier}load: { writesPerSecond: 4 }\nduration: ${pairs.length * slotMs}ms\nfaults: [${faults.join()}]`,
    );
    t.is(ending, 'measured', why.join());
    const answersMs = timeline!.requests.flatMap(({ atMs, latencyMs, outcome }) =>
      outcome === 'ok' ? atMs + latencyMs : [],
    );
    const answered = (fromMs: number, toMs: number): string[] =>
      pairs.filter((_, at) => answersMs.some((ms) => ms > at * slotMs + fromMs && ms < at * slotMs + toMs));
    t.deepEqual(answered(50, 2500), []);
    t.deepEqual(answered(2500, slotMs), pairs);
  });
}

test.serial('a site and a node lose their Pod for as long, also if faults overlap', async (t) => {
  const faults = `pods: { replicas: 3 }
duration: 12s
faults:
  - { isolate: n3, for: 2s }
  - { at: 100ms, cut: [n1, n3], for: 100ms }
  - { at: 300ms, slow-link: n3, for: 100ms }
  - { at: 5s, power: n3, for: 2s }
  - { at: 5100ms, kill: n3, for: 100ms }`;
  for (const tier of ['tier: nodes', 'tier: federation\nsites: { n1: 1, n2: 1, n3: 1 }']) {
    const { samples, values } = await playOne(`${tier}\n${faults}`);
    const [isolatedMs = 0, offMs = 0] = samples['replacedMs']!;
    t.like(values, { lostPods: 2, idleFaults: 1 }, tier);
    t.is(Math.round(isolatedMs), 2000, tier);
    t.true(offMs > 2000 && offMs < 4000, `${tier}: ${offMs}`);
  }
});

test.serial('a fault hits a minority, a majority or a share of the members', async (t) => {
  const countVictims = async (victims: string): Promise<number> => {
    const { timeline } = await playOne(`members: 5
load: { writers: 1, think: 100ms }
duration: 6s
faults: [{ at: 1s, slow-disk: ${victims}, by: 200ms, for: 3s }]`);
    return timeline!.faults[0]!.label.match(/n\d/g)!.length;
  };
  t.deepEqual([await countVictims('minority'), await countVictims('majority'), await countVictims('80%')], [2, 3, 4]);
});
