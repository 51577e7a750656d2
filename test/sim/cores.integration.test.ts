/**
 * Tests of user-written consensus protocols (cores): the examples stay correct under random faults, and a misbehaving
 * core gets an error in its own terms.
 */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import test from 'ava';
import paxos from '../../cluster-config/experiments/cores/paxos.ts';
import raft from '../../cluster-config/experiments/cores/raft.ts';
import { loadConsensusCore } from '#src/lab/real/simulation/cores.ts';
import { createSimHost } from '#src/lab/real/simulation/event-loop.ts';
import { readSavedSimulationCase } from '#src/lab/real/simulation/saved-case.ts';
import { usedCpuSeconds } from '#src/cli/sim/search.ts';
import { SIM_SEARCH_WORLDS } from '#src/lab/real/simulation/worlds.ts';
import {
  randomConsensusSimCase,
  simulateConsensusCase,
  type ConsensusSimCase,
  type ConsensusSimResult,
} from '#src/sim/consensus/run.ts';
import type { Core, CoreMaker, Start, ConsensusCoreChoice } from '#src/sim/cores/core.ts';
import type { FaultProfile } from '#src/sim/faults.ts';
import type { Prng } from '#src/sim/random.ts';
import { replaySimCase } from '#src/search/finding.ts';
import type { ReplicaSimSetup } from '#src/search/worlds/replica-setup.ts';
import { createReplicaSimWorld } from '#src/search/worlds/replicas.ts';
import { searchSimWorldsByCoverage } from '#src/search/search.ts';
import { needs } from '#test/support/needs.ts';
import { onPath } from '#test/support/on-path.ts';
import { isLong } from './seeds.ts';

const withPython = needs('python3', onPath('python3') !== undefined, { serial: true });

async function play(core: CoreMaker | undefined, played: ConsensusSimCase): Promise<ConsensusSimResult> {
  const host = createSimHost();
  try {
    return await simulateConsensusCase(played, host, { core });
  } finally {
    host.close();
  }
}

const drawn = (seed: number, profile: FaultProfile, safetyMs = 2000): ConsensusSimCase =>
  randomConsensusSimCase({ seed, profile, safetyMs });

const SEEDS: [number, FaultProfile][] = [
  [8, 'hostile'],
  [16, 'flaky'],
];
const EXAMPLES: [string, () => Promise<CoreMaker | undefined>][] = [
  ['Raft in TypeScript', () => Promise.resolve({ make: raft })],
  ['Multi-Paxos', () => Promise.resolve({ make: paxos })],
  ["Kontiki's Raft alone", () => loadConsensusCore('kontiki')],
];
for (const [name, load] of EXAMPLES)
  test.serial(
    `the example consensus protocol ${name} runs without a violation and gives the same trace for the same seed`,
    async (t) => {
      const maker = await load();
      const seeds = isLong
        ? Array.from({ length: 200 }, (_, i): [number, FaultProfile] => [i, i % 3 ? 'hostile' : 'flaky'])
        : SEEDS;
      for (const [seed, profile] of seeds) {
        const { violations, details, counts } = await play(maker, drawn(seed, profile));
        t.deepEqual(violations, [], `seed ${seed} ${profile}\n${details}`);
        t.true(counts.committed > 1, `seed ${seed}: nothing was decided`);
      }
      const one = await play(maker, drawn(8, 'hostile'));
      const two = await play(maker, drawn(8, 'hostile'));
      t.is(one.traceHash, two.traceHash);
    },
  );

withPython('the example Raft core in Python runs without a violation', async (t) => {
  const core = await loadConsensusCore({ run: ['python3', 'cluster-config/experiments/cores/raft.py'] });
  const { knobs, ...rest } = drawn(29, 'hostile', isLong ? 4000 : 300);
  const clients = { registers: 1, lists: 0, bank: 0, watchers: 0, locks: 0, thinkMs: 40, padBytes: 0 };
  const { violations, details, counts } = await play(core, { ...rest, knobs: { ...knobs, voters: 3, clients } });
  t.deepEqual(violations, [], details);
  t.true(counts.committed > 1);
});

// The folder of the example cores. The test below heals a quorum drawn from the seed, and some seeds must leave the
// leader out of it.
const FOLDER = 'cluster-config/experiments/cores';
for (const [name, core, seeds, declare] of [
  ['raft.ts', resolve(FOLDER, 'raft.ts'), 6, test.serial],
  ['paxos.ts', resolve(FOLDER, 'paxos.ts'), 6, test.serial],
  ['raft.py', { run: ['python3', `${FOLDER}/raft.py`] }, 1, withPython],
] as [string, ConsensusCoreChoice, number, typeof withPython][])
  declare(`in ${name}, the other members replace a leader that can send but not receive`, async (t) => {
    const saved = (await readSavedSimulationCase('test/search/paused-leader.json')).setup as ReplicaSimSetup;
    const world = await SIM_SEARCH_WORLDS['replicas']!.load({ core });
    for (let seed = saved.seed; seed < saved.seed + seeds; seed += 1) {
      const run = await world.begin({ ...saved, seed }, () => undefined);
      const [, leader] = /(n\d) leads/.exec(run.tell({ do: 'pass', ms: 0 }))!;
      await run.take({ do: 'fault', kind: 'one-way', nodes: [leader], lastsMs: 500, amount: 1 });
      await run.take({ do: 'heal' });
      run.close?.();
      t.is(run.broken, undefined, `seed ${seed}`);
    }
  });

test.serial('in Multi-Paxos a member that restarts under the same leader catches up', async (t) => {
  const { setup } = await readSavedSimulationCase('test/search/paused-leader.json');
  const world = await SIM_SEARCH_WORLDS['replicas']!.load({ core: resolve(FOLDER, 'paxos.ts') });
  for (const id of ['n1', 'n2']) {
    const kill = { do: 'fault', kind: 'kill', nodes: [id], lastsMs: 50, amount: 0 };
    const steps = [{ do: 'pass', ms: 300 }, kill, { do: 'pass', ms: 100 }, { do: 'heal' }];
    t.is((await replaySimCase(world, { setup, steps })).broken, undefined, id);
  }
});

test.serial(
  "the simulator's search finds the bug in a user-written consensus protocol that forgets its vote only on restart",
  async (t) => {
    const make = (start: Start): Core =>
      raft({ ...start, recovered: start.recovered.map((write) => ({ ...(write as object), votedFor: undefined })) });
    const world = createReplicaSimWorld({ createHost: createSimHost, core: { make } });
    const drawSetup = (prng: Prng): ReplicaSimSetup => {
      for (let tries = 0; tries < 100; tries += 1) {
        const setup = world.drawSetup(prng);
        if (setup.atElections === true && setup.knobs.voters === 3) return setup;
      }
      throw new Error('no setup has faults at elections');
    };
    const { finding } = await searchSimWorldsByCoverage([{ ...world, drawSetup }], {
      seed: 1,
      seconds: Infinity,
      usedSeconds: usedCpuSeconds,
      setups: 20,
    });
    t.regex(finding?.broken.message ?? '', /decided different commands in place/);
  },
);

/** Seeds known to expose the forgotten vote, quickest first. */
const FORGETFUL = [28, 31, 25];
test.serial(
  'random simulation runs find the bug in a user-written consensus protocol that never stores its vote',
  async (t) => {
    const make = (start: Start): Core =>
      Object.defineProperty(raft(start), 'votedFor', { get: () => undefined, set() {} });
    for (const seed of FORGETFUL) {
      const { violations } = await play({ make }, drawn(seed, 'hostile', 3000));
      if (violations[0] === undefined) continue;
      t.regex(violations[0].message, /decided different commands in place/);
      return;
    }
    t.fail('no seed has shown it');
  },
);

/** Returns a consensus protocol (core) that does nothing except what `wrong` overrides. */
const idle = (wrong: Partial<Core>): Core => ({
  tick: () => undefined,
  receive: () => undefined,
  propose: () => false,
  read: () => false,
  written: () => undefined,
  next: () => undefined,
  leader: undefined,
  wakeMs: Infinity,
  ...wrong,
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
  ['returns work without end', { next: () => ({}) }, /gave 10000 works in one turn: 'next' must end with undefined/],
  ['never advances its wake-up time', { wakeMs: 5 }, /has 5 as wakeMs after tick\(\S+\); it must be later/],
  [
    'sends to an unknown member',
    { next: () => ({ send: [{ to: 'n9', message: 1 }] }) },
    /'send' must be a list of \{ to, message \}/,
  ],
  ['decides an invalid command', { next: () => ({ decided: ['x' as never] }) }, /'decided' must be a list of commands/],
  ['names a non-member as leader', { leader: 'n9' }, /names "n9" as leader: no member/],
  [
    'returns no boolean from propose',
    { propose: (() => 1) as never, leader: 'n1' },
    /gave 1 for 'propose'; it must give true or false/,
  ],
];
for (const [name, wrong, message] of WRONG)
  test.serial(`a user-written consensus protocol that ${name} fails with an error that names the cause`, async (t) => {
    const { violations } = await play({ make: () => idle(wrong) }, drawn(3, 'calm'));
    t.is(violations[0]?.kind, 'rule');
    t.regex(violations[0]?.message ?? '', message);
  });

test.serial(
  'a user-written consensus protocol whose messages multiply without bound ends the run with an error',
  async (t) => {
    const make = ({ self, members }: Start): Core => {
      const greetings = members.filter((to) => to !== self).map((to) => ({ to, message: 0 }));
      const works = [{ sendNow: greetings }];
      let left = 200_000;
      const receive = (to: string): void => {
        if ((left -= 1) > 0) works.push({ sendNow: [{ to, message: 0 }, ...(left % 500 === 0 ? greetings : [])] });
      };
      return idle({ receive, next: () => works.shift() });
    };
    const { violations } = await play(
      { make, isTrusted: true },
      randomConsensusSimCase({ seed: 3, profile: 'calm', nodes: 3 }),
    );
    t.regex(violations[0]?.message ?? '', /do not come to rest: \d+ events in \d+ ms/);
  },
);

test.serial(
  'a consensus protocol in an external process that exits, writes invalid output or cannot start is reported with its output',
  async (t) => {
    const folder = mkdtempSync(join(tmpdir(), 'kt-cores-'));
    t.teardown(() => rmSync(folder, { recursive: true, force: true }));
    const programs: [string, RegExp][] = [
      ['echo ouch >&2; exit 3', /the program '.*' has ended; last output: ouch/],
      ['read line; echo hello; read line', /the program wrote "hello": not a JSON object/],
    ];
    for (const [script, message] of programs) {
      const path = join(folder, 'core.sh');
      writeFileSync(path, script);
      const { violations } = await play(await loadConsensusCore({ run: ['sh', path] }), drawn(3, 'calm'));
      t.regex(violations[0]?.message ?? '', message);
    }
    const { violations } = await play(await loadConsensusCore({ run: ['no-such-program'] }), drawn(3, 'calm'));
    t.regex(violations[0]?.message ?? '', /cannot be started: is it installed\?/);
  },
);
