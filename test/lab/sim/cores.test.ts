/** Protocols of one's own: the examples keep their promises under random faults, and what a core does wrong is told in its own words. */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test from 'ava';
import paxos from '../../../cluster-config/experiments/cores/paxos.ts';
import raft from '../../../cluster-config/experiments/cores/raft.ts';
import { coreFrom } from '#src/cli/sim/cores.ts';
import { createSimHost } from '#src/cli/sim/event-loop.ts';
import { drawCase, runConsensus, type ConsensusCase, type ConsensusResult } from '#src/lab/sim/consensus/run.ts';
import type { Core, CoreMaker, Start } from '#src/lab/sim/cores/core.ts';
import type { Profile } from '#src/lab/sim/faults.ts';
import { isLong } from './seeds.ts';

async function play(core: CoreMaker | undefined, played: ConsensusCase): Promise<ConsensusResult> {
  const host = createSimHost();
  try {
    return await runConsensus(played, host, { core });
  } finally {
    host.close();
  }
}

const drawn = (seed: number, profile: Profile, safetyMs = 2000): ConsensusCase => drawCase({ seed, profile, safetyMs });

const SEEDS: [number, Profile][] = [
  [8, 'hostile'],
  [16, 'flaky'],
];
const EXAMPLES: [string, () => Promise<CoreMaker | undefined>][] = [
  ['Raft in TypeScript', () => Promise.resolve({ make: raft })],
  ['Multi-Paxos', () => Promise.resolve({ make: paxos })],
  ["Kontiki's Raft alone", () => coreFrom('kontiki')],
];
for (const [name, load] of EXAMPLES)
  test.serial(`${name} shows one correct store, and the same run from the same seed`, async (t) => {
    const maker = await load();
    const seeds = isLong
      ? Array.from({ length: 200 }, (_, i): [number, Profile] => [i, i % 3 ? 'hostile' : 'flaky'])
      : SEEDS;
    for (const [seed, profile] of seeds) {
      const { violations, details, counts } = await play(maker, drawn(seed, profile));
      t.deepEqual(violations, [], `seed ${seed} ${profile}\n${details}`);
      t.true(counts.committed > 1, `seed ${seed}: nothing was decided`);
    }
    const [one, two] = [await play(maker, drawn(8, 'hostile')), await play(maker, drawn(8, 'hostile'))];
    t.is(one.traceHash, two.traceHash);
  });

test.serial('Raft in Python does, too', async (t) => {
  const core = await coreFrom({ run: ['python3', 'cluster-config/experiments/cores/raft.py'] });
  const { knobs, ...rest } = drawn(29, 'hostile', isLong ? 4000 : 300);
  const clients = { registers: 1, lists: 0, bank: 0, watchers: 0, locks: 0, thinkMs: 40, padBytes: 0 };
  const { violations, details, counts } = await play(core, { ...rest, knobs: { ...knobs, voters: 3, clients } });
  t.deepEqual(violations, [], details);
  t.true(counts.committed > 1);
});

/** Seeds that have shown it, the quickest first. */
const FORGETFUL = [28, 31, 25];
test.serial('a member that forgets its vote is found', async (t) => {
  const make = (start: Start): Core =>
    Object.defineProperty(raft(start), 'votedFor', { get: () => undefined, set() {} });
  for (const seed of FORGETFUL) {
    const { violations } = await play({ make }, drawn(seed, 'hostile', 3000));
    if (violations[0] === undefined) continue;
    t.regex(violations[0].message, /decided different commands in place/);
    return;
  }
  t.fail('no seed has shown it');
});

/** A core that does nothing but this. */
const idle = (wrong: Partial<Core>): Core => ({
  ...{
    tick: () => undefined,
    receive: () => undefined,
    propose: () => false,
    read: () => false,
    written: () => undefined,
  },
  ...{ next: () => undefined, leader: undefined, wakeMs: Infinity, ...wrong },
});
const WRONG: [string, Partial<Core>, RegExp][] = [
  [
    'throws',
    {
      wakeMs: 5,
      tick: () => {
        throw new Error('oh');
      },
    },
    /n1: the core failed in 'tick': oh/,
  ],
  ['has no end', { next: () => ({}) }, /gave 10000 works in one turn: 'next' must end with undefined/],
  ['stands still', { wakeMs: 5 }, /has 5 as wakeMs after tick\(\S+\); it must be later/],
  [
    'gives nonsense',
    { next: () => ({ send: [{ to: 'n9', message: 1 }] }) },
    /'send' must be a list of \{ to, message \}/,
  ],
  ['decides nonsense', { next: () => ({ decided: ['x' as never] }) }, /'decided' must be a list of commands/],
  ['names a stranger', { leader: 'n9' }, /names "n9" as leader: no member/],
  [
    'gives no answer',
    { propose: (() => 1) as never, leader: 'n1' },
    /gave 1 for 'propose'; it must give true or false/,
  ],
];
for (const [name, wrong, message] of WRONG)
  test.serial(`a core that ${name} is told so`, async (t) => {
    const { violations } = await play({ make: () => idle(wrong) }, drawn(3, 'calm'));
    t.is(violations[0]?.kind, 'rule');
    t.regex(violations[0]?.message ?? '', message);
  });

test.serial('what a program does wrong is told with its last words', async (t) => {
  const folder = mkdtempSync(join(tmpdir(), 'kt-cores-'));
  t.teardown(() => rmSync(folder, { recursive: true, force: true }));
  const programs: [string, RegExp][] = [
    ['echo ouch >&2; exit 3', /the program '.*' has ended; last output: ouch/],
    ['read line; echo hello; read line', /the program wrote "hello": not a JSON object/],
  ];
  for (const [script, message] of programs) {
    const path = join(folder, 'core.sh');
    writeFileSync(path, script);
    const { violations } = await play(await coreFrom({ run: ['sh', path] }), drawn(3, 'calm'));
    t.regex(violations[0]?.message ?? '', message);
  }
  const { violations } = await play(await coreFrom({ run: ['no-such-program'] }), drawn(3, 'calm'));
  t.regex(violations[0]?.message ?? '', /cannot be started: is it installed\?/);
});
