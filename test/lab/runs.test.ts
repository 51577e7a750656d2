/** Runs of experiments in the consensus simulator: pairs meet one world, and a variant that fails has a verdict. */
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import test from 'ava';
import { Player } from '#src/cli/lab/player.ts';
import { traceCommand } from '#src/cli/lab/trace.ts';
import { playAll } from '#src/cli/lab/workers.ts';
import { Campaign } from '#src/lab/campaign.ts';
import type { Outcome, Run, Variant } from '#src/lab/experiment.ts';
import { readExperiment } from '#src/lab/read.ts';
import type { RunTrace } from '#src/lab/trace.ts';
import { REPLICA_MUTATIONS } from '#src/consensus/replica/replica.ts';
import type { Passage } from '#src/lab/sim/consensus/network.ts';
import { LAB_SETTINGS } from '#src/lab/sim/lab/load.ts';
import { isLong } from './sim/seeds.ts';

const rules = (name: string): string => fileURLToPath(new URL(`./rules/${name}.ts`, import.meta.url));
const subject = {
  nodeFaults: [],
  settings: LAB_SETTINGS,
  mutations: REPLICA_MUTATIONS,
  locate: (path: string) => path,
};
const experimentOf = (text: string) => readExperiment('test.yaml', text, subject);

const { world } = experimentOf(`
members: 3
load: { writesPerSecond: 40, readsPerSecond: 40 }
duration: 2s
faults:
  - { every: 1s, power: any, for: 300ms }
  - { at: 1500ms, slow-link: n2, by: 5ms, for: 200ms }
`);
const variant = (more: Partial<Variant> = {}): Variant => ({
  name: 'v',
  settings: {},
  rules: undefined,
  mutations: [],
  factors: {},
  ...more,
});
const runOf = (more: Partial<Variant>, seed = 7): Run => ({ world, variant: variant(more), seed });

/** What befell a run, as it happened: faults, and how long each way took at each moment. */
async function seen(run: Run): Promise<{ outcome: Outcome; faults: string[]; delays: Map<string, number> }> {
  const delays = new Map<string, number>();
  const latest = new Map<string, number>();
  let faults: { atMs: number; text: string }[] = [];
  const outcome = await new Player().play(run, (group, labFaults) => {
    faults = labFaults.told;
    const witness = group.network.witness;
    group.network.witness = (passage: Passage) => {
      witness?.(passage);
      const nowMs = group.world.nowMs();
      if (passage.arrivesMs === undefined) return;
      const way = `${passage.from} ${passage.to}`;
      // Messages keep their order: one that waits for an earlier, slower one says nothing about its own moment.
      const waits = passage.arrivesMs < (latest.get(way) ?? 0) + 0.01;
      latest.set(way, passage.arrivesMs);
      if (!waits) delays.set(`${way} ${Math.floor(nowMs * 100)}`, passage.arrivesMs - nowMs);
    };
    return undefined;
  });
  return { outcome, faults: faults.map(({ atMs, text }) => `${atMs} ${text}`), delays };
}

test('pairs are pairs: other rules and settings meet the same faults, requests and weather', async (t) => {
  const first = await seen(runOf({}));
  const second = await seen(runOf({ settings: { electionMs: 120, heartbeatMs: 20 } }));
  t.is(first.outcome.ending, 'measured', first.outcome.why.join());
  t.not(first.outcome.traceHash, second.outcome.traceHash);
  t.is(first.outcome.worldHash, second.outcome.worldHash);
  t.is(first.faults.length, 3);
  t.deepEqual(first.faults, second.faults);
  // Where both sent something on one way at one moment, it took equally long.
  const both = [...first.delays].filter(([moment]) => second.delays.has(moment));
  t.true(both.length > 5, `${both.length} moments in both`);
  for (const [moment, delay] of both) t.true(Math.abs(delay - (second.delays.get(moment) ?? 0)) < 0.2, moment);
  const again = await seen(runOf({}));
  t.deepEqual(again.outcome, first.outcome);
});

const ENDINGS: [string, string, Outcome['ending'], RegExp][] = [
  ['throws', 'throws', 'broken-rule', /the rule stands threw: a mistake in the module/],
  ['gives no number', 'nan', 'broken-rule', /^n\d: the rule electionWait gave NaN; it must give a number of ticks/],
  ['never stands for election', 'never-stands', 'leaderless', /nobody led/],
  ['is not there', 'gone', 'broken-rule', /cannot be imported/],
];
for (const [what, module, ending, why] of ENDINGS)
  test(`a module that ${what} ends with a verdict`, async (t) => {
    const outcome = await new Player().play(runOf({ rules: rules(module) }));
    t.is(outcome.ending, ending);
    t.regex(outcome.why.join('\n'), why);
  });

test.serial('a rule that fails only in members that join is a broken rule, not a fault of the group', async (t) => {
  const run: Run = { ...runOf({ rules: rules('joiners') }, 3), hunt: { tier: 'consensus', profile: 'flaky' } };
  const { ending, why } = await new Player().play(run);
  t.is(ending, 'broken-rule');
  t.regex(why.join(), /^n\d: the rule electionWait threw: it knows voters only$/);
});

test.serial('a fault whose victim is down already is told apart from those that change something', async (t) => {
  const { world: twice } = experimentOf(`
duration: 2s
faults: [{ at: 500ms, kill: n1, for: 1s }, { at: 700ms, kill: n1, for: 100ms }]
`);
  const { ending, values } = await new Player().play({ ...runOf({}), world: twice });
  t.is(ending, 'measured');
  t.like(values, { missedFaults: 0, idleFaults: 1 });
});

const PLAYED: [string, Partial<Run>][] = [
  ['measured', {}],
  ['under random faults', { hunt: { tier: 'consensus', profile: 'flaky' } }],
];
for (const [where, more] of isLong ? PLAYED : PLAYED.slice(0, 1))
  test(`a rule that throws dice and counts is the same twice, ${where}`, async (t) => {
    const run: Run = { ...runOf({ rules: rules('dice') }), ...more };
    const player = new Player();
    const first = await player.play(run);
    t.is(first.ending, 'measured', first.why.join());
    t.deepEqual(await player.play(run), first);
  });

for (const [what, module, wanted] of [
  ['is none', 'throws', /the built-in rules placed Pods instead: the policy's 'stands' is/],
  [
    'goes wrong, for Pods that name it',
    'own-pods',
    /the policy's 'filters\[0\]\.refuse' \(Mine\) threw at own-pods\.ts:.*it was asked/,
  ],
] as const)
  test(`a policy that ${what} is not measured`, async (t) => {
    const { world: nodes } = experimentOf('tier: nodes\nmembers: 1\npods: { replicas: 1 }\nduration: 1s');
    const { ending, why } = await new Player().play({ ...runOf({ policy: rules(module) }), world: nodes });
    t.is(ending, 'broken-rule');
    t.regex(why.join(), wanted);
  });

test('a module that never returns ends with a verdict, too, and the others are measured', async (t) => {
  const experiment = experimentOf(`
members: 1
duration: 1s
vary: { rules: [today, ${rules('hangs')}] }
safety: { seeds: 0 }
seeds: 2
`);
  const campaign = new Campaign(experiment);
  await playAll(campaign, { count: 1, silenceMs: 800 });
  t.deepEqual(
    campaign.sorted().map((one) => [one.variant, one.seed, one.ending]),
    [
      ['today', 1, 'measured'],
      ['hangs', 1, 'hung'],
      ['today', 2, 'measured'],
    ],
  );
});

test('a rule that is wrong on purpose is found, and its case made small', async (t) => {
  const trusting = fileURLToPath(new URL('../../cluster-config/experiments/rules/trusting-leader.ts', import.meta.url));
  const player = new Player();
  const run: Run = {
    variant: variant({ rules: trusting }),
    seed: 1,
    world: experimentOf(`
members: 3
load: { writesPerSecond: 50, readsPerSecond: 100, keys: 2 }
duration: 2s
faults: [{ every: 1s, isolate: leader, for: 600ms }]
`).world,
  };
  t.is((await player.play(run)).ending, 'unsafe');
  const shrunk = await player.shrink(run);
  t.regex(shrunk?.message ?? '', /may answer a read at entry/);
  t.is(shrunk?.story.filter((line) => line.includes('isolate')).length, 1);

  // As lab run --json writes it.
  const directory = mkdtempSync(join(tmpdir(), 'kt-lab-'));
  t.teardown(() => rmSync(directory, { recursive: true }));
  const results = join(directory, 'results.json');
  const steps = join(directory, 'steps.json');
  const experiment = { ...experimentOf(''), variants: [run.variant], world: run.world };
  writeFileSync(results, JSON.stringify({ experiment, outcomes: [], cases: { v: shrunk } }));
  await traceCommand([results, '--json', steps]);
  const { title, steps: shown } = JSON.parse(readFileSync(steps, 'utf8')) as RunTrace;
  t.is(title, `${results}, v, seed 1`);
  t.regex(JSON.stringify(shown), /may answer a read at entry/);
  await traceCommand([results, '--seed', '2', '--json', steps]);
  t.is((JSON.parse(readFileSync(steps, 'utf8')) as RunTrace).title, 'test, v, seed 2');
  writeFileSync(results, '{}');
  await t.throwsAsync(traceCommand([results]), {
    message: /^\S+results\.json is not a recorded case: it needs 'seed'/,
  });
});
