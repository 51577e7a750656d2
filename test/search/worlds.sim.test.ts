/** Tests that the simulator's search finds no violation in the real consensus code, and finds its planted bugs. */
import { readdirSync, readFileSync } from 'node:fs';
import test from 'ava';
import { usedCpuSeconds } from '#src/cli/sim/search.ts';
import { simCommand } from '#src/cli/sim/sim.ts';
import { SIM_SEARCH_WORLDS, type CodeUnderTest } from '#src/lab/real/simulation/worlds.ts';
import type { RaftRules } from '#src/consensus/raft/raft.ts';
import { randomConsensusSimParams } from '#src/sim/consensus/knobs.ts';
import { createPrng } from '#src/sim/random.ts';
import type { RaftCoreSimRun } from '#src/search/worlds/core/run.ts';
import type { RaftSimSetup, RaftSimStep } from '#src/search/worlds/core/setup.ts';
import { createRaftCoreSimWorld } from '#src/search/worlds/core/world.ts';
import { SimSearchCoverage } from '#src/search/coverage.ts';
import { exploreStatesExhaustively } from '#src/search/exhaustive.ts';
import { describeSimCase, replaySimCase } from '#src/search/finding.ts';
import { searchSimWorldsByCoverage } from '#src/search/search.ts';
import type { SimCounterexample } from '#src/search/world.ts';
import { SHIPPED_REPLICA_SETTINGS } from '#src/sim/shipped.ts';
import { isLong, suiteSeed } from '#test/sim/seeds.ts';

for (const [name, setups, stepsPerSetup] of [
  ['core', 16, 10_000],
  ['replicas', 4, 150],
] as const) {
  test.serial(`a short search of the simulated world ${name} finds no violated guarantee`, async (t) => {
    const world = { ...(await SIM_SEARCH_WORLDS[name]!.load({})), stepsPerSetup };
    const { finding, searched } = await searchSimWorldsByCoverage([world], {
      seed: 1,
      seconds: Infinity,
      usedSeconds: usedCpuSeconds,
      setups,
    });
    t.is(finding?.broken, undefined);
    t.true(searched[0]!.coverage.marksReached.length > 20, 'it gets somewhere');
  });
}

for (const name of ['store', 'log', 'wire'])
  test.serial(`a short search of the simulated world ${name} violates no guarantee`, async (t) => {
    const { finding, searched } = await searchSimWorldsByCoverage([await SIM_SEARCH_WORLDS[name]!.load({})], {
      seed: 1,
      seconds: Infinity,
      usedSeconds: usedCpuSeconds,
      setups: 4,
    });
    t.is(finding?.broken, undefined);
    t.true(searched[0]!.coverage.states > 200, 'it gets somewhere');
  });

for (const kind of ['places', 'restores'])
  test.serial(`a short search of the simulated world backups violates no guarantee of ${kind}`, async (t) => {
    t.timeout(600_000);
    const { finding } = await searchSimWorldsByCoverage(
      [(await SIM_SEARCH_WORLDS['backups']!.load({})).kinds![kind]!],
      {
        seed: isLong ? suiteSeed : 1,
        seconds: Infinity,
        usedSeconds: usedCpuSeconds,
        setups: isLong ? 60 : 2,
      },
    );
    t.is(finding?.broken, undefined);
  });

test.serial(
  'an exhaustive search of a small Raft group finds no violation, and finds a Durability violation with a planted bug',
  async (t) => {
    const setup = createRaftCoreSimWorld().small!.setups.find(({ features }) => features.includes('slow disks'))!;
    const visit = (
      world: ReturnType<typeof createRaftCoreSimWorld>,
    ): ReturnType<typeof exploreStatesExhaustively<never>> =>
      exploreStatesExhaustively(
        world.small!.begin(setup, () => undefined),
        { coverage: new SimSearchCoverage([]), isOver: () => false },
      ) as never;
    t.deepEqual(visit(createRaftCoreSimWorld()), { isComplete: true });
    const planted = createRaftCoreSimWorld({ mutations: ['leader-counts-unsynced'] });
    const { found } = visit(planted);
    t.is(found?.broken.rule, 'Durability');
    t.is(
      (await replaySimCase(planted, { setup, steps: found!.steps })).broken?.rule,
      'Durability',
      'it replays on plain cores',
    );
  },
);

const STALE_READS: Record<string, RaftRules['reads']> = {
  'in later terms': ({ currentTerm }) => (currentTerm >= 3 ? 'trust' : 'confirm'),
  'when many wait': (_, { count }) => (count >= 5 ? 'trust' : 'confirm'),
  'after a wait': (_, { ticks }) => (ticks >= 2 ? 'trust' : 'wait'),
};
for (const [when, reads] of Object.entries(STALE_READS)) {
  test.serial(
    `the simulator's search finds stale reads from a leader that trusts its leadership ${when}, even in a setup without reads`,
    async (t) => {
      const setup = { ...createRaftCoreSimWorld().small!.setups.at(-1)!, voters: 5, entriesMax: 4 };
      const world = { ...createRaftCoreSimWorld({ rules: { reads } }), drawSetup: () => setup };
      const { finding } = await searchSimWorldsByCoverage([world], {
        seed: 1,
        seconds: Infinity,
        usedSeconds: usedCpuSeconds,
        setups: 1,
      });
      t.is(finding?.broken.rule, 'Linearizable reads');
      t.regex(
        (await describeSimCase(world, finding as never)).lines.join('\n'),
        /gets reads → answers a read at entry \d/,
      );
    },
  );
}

test.serial(
  "the simulator's search finds the liveness bug when only a learner has the newest log, with 3 voters and a learner",
  async (t) => {
    const setup = { ...createRaftCoreSimWorld().small!.setups.at(-1)!, learners: 1, termMax: 4, entriesMax: 4 };
    setup.features = [...setup.features, 'changes'];
    const world = { ...createRaftCoreSimWorld({ mutations: ['learner-ahead-of-voters'] }), drawSetup: () => setup };
    const { finding } = await searchSimWorldsByCoverage([world], {
      seed: 3,
      seconds: Infinity,
      usedSeconds: usedCpuSeconds,
      // Every change to the core's messages changes the walks. The search ends at its finding, so the bound can be wide.
      setups: 20,
    });
    t.is(finding?.broken.rule, 'Liveness');
    t.is((await replaySimCase(createRaftCoreSimWorld(), finding as never)).broken, undefined);
  },
);

test("the simulator's search checks liveness with the leader down, and with the leader up while a follower is down", async (t) => {
  const setup = createRaftCoreSimWorld().small!.setups.at(-1)!;
  const prng = createPrng(1, 'walks');
  const seen = new Set<string>();
  for (let walks = 0; walks < 3000; walks += 1) {
    const run = (await createRaftCoreSimWorld().begin(setup, () => undefined)) as RaftCoreSimRun;
    for (const step of run.walk(prng)) {
      const leader = run.views.find(({ role }) => role === 'leader');
      if (step.do === 'heal' && step.down !== undefined && leader !== undefined)
        seen.add(step.down.includes(leader.id) ? 'down' : 'up');
      run.take(step);
    }
  }
  t.deepEqual([...seen].toSorted(), ['down', 'up']);
});

const caseOf = (name: string): SimCounterexample<RaftSimSetup, RaftSimStep> =>
  JSON.parse(readFileSync(new URL(`cases/${name}.json`, import.meta.url), 'utf8')) as never;

test('a replay skips adding a member that the setup lacks, and describes members as staying down only if the rest form a quorum', async (t) => {
  const { setup, steps } = caseOf('learner-ahead-of-voters');
  const at = steps.findIndex((step) => step.do === 'change');
  const adding = (id: string): RaftSimStep[] => [
    ...steps.slice(0, at),
    { do: 'change', on: 'n3', change: { type: 'addLearner', id, address: id } },
  ];
  const world = createRaftCoreSimWorld({ mutations: ['learner-ahead-of-voters'] });
  t.is((await replaySimCase(world, { setup: { ...setup, joiners: 1 }, steps: adding('n6') })).skipped, 0);
  t.is((await replaySimCase(world, { setup, steps: adding('n6') })).skipped, 1);
  const told = async (down: string[]): Promise<string> =>
    (await describeSimCase(world, { world: 'core', setup, steps: [{ do: 'heal', down }] })).lines.join('\n');
  t.regex(await told(['n1']), /n1 stays down\n +n1 .* \(down\)/);
  t.notRegex(await told(['n1', 'n2']), /down/, 'the others are no quorum');
});

test.serial("the simulator's search finds a leader that never resends a lost message", async (t) => {
  const setup = { ...createRaftCoreSimWorld().small!.setups.at(-1)!, entriesMax: 4 };
  setup.features = [...setup.features, 'proposals'];
  const world = { ...createRaftCoreSimWorld({ mutations: ['no-probe-after-loss'] }), drawSetup: () => setup };
  const { finding } = await searchSimWorldsByCoverage([world], {
    seed: 1,
    seconds: Infinity,
    usedSeconds: usedCpuSeconds,
    setups: 1,
  });
  t.like(finding?.steps.at(-1), { do: 'heal', dropsMail: true });
  t.is((await replaySimCase(createRaftCoreSimWorld(), finding as never)).broken, undefined);
});

test.serial(
  'whole replicas with the shipped wait give up a lost write too early only with the planted bug',
  async (t) => {
    const calm = randomConsensusSimParams({ seed: 1, profile: 'calm' });
    const clients = {
      ...calm.clients,
      registers: 1,
      lists: 0,
      bank: 0,
      watchers: 0,
      locks: 0,
      thinkMs: 40,
      padBytes: 600,
    };
    const knobs = { ...calm, clients, replica: SHIPPED_REPLICA_SETTINGS, losesWrites: true };
    const steps = [
      { do: 'pass', ms: 500 },
      { do: 'fault', kind: 'lost-write', nodes: ['n1', 'n2', 'n3'], lastsMs: 10, amount: 40_000 },
      { do: 'pass', ms: 20 },
      { do: 'heal' },
    ];
    const play = async (code: CodeUnderTest): Promise<string | undefined> =>
      (
        await replaySimCase(await SIM_SEARCH_WORLDS['replicas']!.load(code), {
          setup: { seed: 1, knobs, completes: false },
          steps,
        })
      ).broken?.message;
    t.regex((await play({ mutation: 'doubt-expires-while-alone' })) ?? '', /^n1 gave up its torn write/);
    t.is(await play({}), undefined);
  },
);

for (const [mutation, violation, features] of [
  // The wait ends too early either during the walk, or in the liveness check after it.
  [
    'doubt-expires-while-alone',
    /^(?:Doubt: n\d stops waiting for the holder of|Liveness: n\d gives up) its torn write/,
    ['a lost write', 'one clock'],
  ],
  ['lost-entry-never-resent', /^Liveness: /, ['a lost write', 'small messages', 'no pre-vote']],
] as const)
  test.serial(`the simulator's search finds the planted bug ${mutation} after a lost write`, async (t) => {
    const setup: RaftSimSetup = {
      ...createRaftCoreSimWorld().small!.setups.at(-1)!,
      entriesMax: 4,
      features: [...features],
      shipped: mutation === 'doubt-expires-while-alone',
    };
    const world = { ...createRaftCoreSimWorld({ mutations: [mutation] }), drawSetup: () => setup };
    const { finding, searched } = await searchSimWorldsByCoverage([world], {
      seed: 1,
      seconds: Infinity,
      usedSeconds: usedCpuSeconds,
      setups: 3,
    });
    t.log(`after ${searched[0]?.coverage.states} states`);
    t.regex(`${finding?.broken.rule}: ${finding?.broken.message}`, violation);
    t.is((await replaySimCase(createRaftCoreSimWorld(), finding as never)).broken, undefined);
  });

// Each file was written by `kontiki sim --search --mutation NAME --json FILE`.
const cases = new URL('cases/', import.meta.url);
for (const file of readdirSync(cases)) {
  test.serial(`the saved simulation ${file} fails with its planted bug and passes without it`, async (t) => {
    const saved = JSON.parse(readFileSync(new URL(file, cases), 'utf8')) as SimCounterexample & { code: CodeUnderTest };
    const play = async (code: CodeUnderTest): Promise<string | undefined> =>
      (await replaySimCase(await SIM_SEARCH_WORLDS[saved.world]!.load(code), saved)).broken?.rule;
    t.is(await play(saved.code), saved.broken.rule);
    t.is(await play({}), undefined);
  });
}

// Saved simulations in which the simulator's search found real bugs, which have since been fixed.
const fixed = new URL('fixed/', import.meta.url);
for (const file of readdirSync(fixed)) {
  test.serial(`the saved simulation ${file} of a fixed bug replays completely and violates no guarantee`, async (t) => {
    const saved = JSON.parse(readFileSync(new URL(file, fixed), 'utf8')) as SimCounterexample;
    // A saved simulation whose steps are no longer possible would pass without testing anything.
    t.like(await replaySimCase(await SIM_SEARCH_WORLDS[saved.world]!.load({}), saved), {
      broken: undefined,
      skipped: 0,
    });
  });
}

test.serial(
  'a holder that never campaigns is found, also if the wait for it is half over when the faults end',
  async (t) => {
    const saved = JSON.parse(
      readFileSync(new URL('wait-used-up-before-faults-end.json', fixed), 'utf8'),
    ) as SimCounterexample;
    const steps = saved.steps as RaftSimStep[];
    const timeOuts = steps.flatMap((step, at) => (step.do === 'time-out' && step.on === 'n1' ? at : []));
    const halfOver = { ...saved, steps: [...steps.slice(0, timeOuts[14]), { do: 'heal', dropsMail: true }] };
    t.is(
      (await replaySimCase(createRaftCoreSimWorld(), halfOver as SimCounterexample<RaftSimSetup, RaftSimStep>)).broken,
      undefined,
    );
    const planted = createRaftCoreSimWorld({
      rules: { stands: ({ id, currentTerm }) => id !== 'n3' || currentTerm < 2 },
    });
    const { broken } = await replaySimCase(planted, halfOver as SimCounterexample<RaftSimSetup, RaftSimStep>);
    t.is(broken?.message, 'n1 gives up its torn write although all voters answer');
  },
);

if (isLong) {
  const seed = String(suiteSeed);
  for (const flags of [
    ['--seed', seed, '--minutes', '5'],
    ['--exhaustive', '--minutes', '10'],
  ])
    test.serial(`kontiki sim --search ${flags.join(' ')} exits with 0`, async (t) =>
      t.is(await simCommand(['--search', ...flags]), 0),
    );
}
