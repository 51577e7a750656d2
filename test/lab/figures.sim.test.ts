/** Tests that simulated experiments give the figures that follow from their files. */
import test from 'ava';
import { ExperimentRunner } from '#src/lab/real/simulation/player.ts';
import { ExperimentCampaign, worldAndVariantOf } from '#src/lab/measurement/campaign.ts';
import type { Experiment, ExperimentRunOutcome } from '#src/lab/measurement/experiment.ts';
import { readExperiment } from '#src/lab/measurement/read.ts';
import { buildReportFigures } from '#src/lab/measurement/report.ts';
import { type ExperimentResults, summarizeMeasure } from '#src/lab/measurement/results.ts';
import { LAB_SETTINGS } from '#src/lab/simulated/load.ts';
import { faultKindsMeasuredOn } from '#src/base/fault-table.ts';
import { consensusCoreTimingOf } from '#src/lab/simulated/run.ts';
import { describeTargetLimits } from '#src/lab/measurement/target-limits.ts';
import { KUBERNETES_DEFAULT_TIMINGS } from '#src/node/settings/times.ts';

const capabilities = {
  nodeFaults: faultKindsMeasuredOn('nodes'),
  settings: LAB_SETTINGS,
  mutations: [],
  locate: () => undefined,
};
const read = (text: string): Experiment => readExperiment('test.yaml', text, capabilities);

async function play(text: string): Promise<ExperimentResults> {
  const experiment = read(text);
  const campaign = new ExperimentCampaign(experiment);
  const runner = new ExperimentRunner();
  for (let run = campaign.next(); run !== undefined; run = campaign.next()) campaign.done(await runner.play(run));
  return { experiment, outcomes: campaign.sorted(), version: '', tookMs: 0, cases: {} };
}

const medianWriteMs = (outcome: ExperimentRunOutcome): number => summarizeMeasure([outcome], 'writeMs').median;

for (const slow of [
  'faults: [{ slow-link: n1, by: 20ms, for: 5s }]',
  'network: { links: [{ between: [n1, n2], delay: 20ms }, { between: [n1, n3], delay: 20ms }] }',
])
  test.serial(`with ${slow}, the links of n1 are slow in every seed`, async (t) => {
    const { outcomes } = await play(
      `leader: n1\nload: { writesPerSecond: 20, via: n1 }\nduration: 1s\nseeds: 6\n${slow}`,
    );
    t.deepEqual(
      outcomes.map((one) => Math.floor(medianWriteMs(one) / 10)),
      [4, 4, 4, 4, 4, 4],
    );
  });

test.serial('the size of a value does not change the time of a write, since a sync takes the same time', async (t) => {
  const { outcomes } = await play(
    'disk: { sync: 10ms }\nload: { writesPerSecond: 100 }\nduration: 1s\nseeds: 1\nvary: { load.valueBytes: [100, 10000] }',
  );
  const [small, large] = outcomes.map(medianWriteMs) as [number, number];
  t.true(large < 1.1 * small, `${small} and ${large} ms`);
});

test('an experiment that sets no timers has those of a release', (t) => {
  const { electionMinMs, heartbeatMs } = KUBERNETES_DEFAULT_TIMINGS;
  t.like(consensusCoreTimingOf({}), { electionMs: electionMinMs, heartbeatMs });
});

for (const fault of ['slow-disk: n1, by: 200ms', 'slow-link: n1, by: 100ms'])
  test.serial(`a leader with ${fault} hands over, as a node does`, async (t) => {
    const faults = `faults: [{ ${fault}, for: 20s }]`;
    const [outcome] = (await play(`leader: n1\nload: { writesPerSecond: 10 }\nduration: 20s\nseeds: 1\n${faults}`))
      .outcomes;
    t.not(outcome!.leaders!.at(-1)![0], 'n1');
    t.is(outcome!.leaders!.filter(([, fromMs]) => fromMs > 0).length, 1);
  });

test.serial(
  "waiting clients get fewer writes as a fault grows, and the report draws that curve and each variant's timeline",
  async (t) => {
    const results = await play(`
leader: n1
load: { writers: 2, think: 10ms, via: n1 }
duration: 1s
faults: [{ slow-link: n1, for: 1s }]
vary: { faults.by: [5ms, 20ms, 45ms] }
measures: [writes]
seeds: 2`);
    // Each write takes a round trip, about 1.5 ms of ordinary delays, and the pause.
    for (const [at, byMs] of [5, 20, 45].entries()) {
      const { mean } = summarizeMeasure(
        results.outcomes.filter(({ variant }) => variant === results.experiment.variants[at]!.name),
        'writes',
      );
      t.true(Math.abs(mean / (2000 / (2 * byMs + 11.5)) - 1) < 0.1, `${mean} writes with ${byMs} ms`);
    }
    const names = buildReportFigures(results).map(({ name }) => name);
    t.deepEqual(
      names.filter((name) => /curve|timeline/.test(name)),
      ['writes-curve', 'timeline-1', 'timeline-2', 'timeline-3'],
    );
    t.deepEqual(results.outcomes[0]!.timeline!.faults, [{ fromMs: 0, toMs: 1000, label: 'slow-link n1' }]);
    t.deepEqual(results.outcomes.filter(({ timeline }) => timeline !== undefined).length, 3);
  },
);

test.serial('whole nodes have slow-link and waiting clients too', async (t) => {
  const experiment = read(`
tier: nodes
pods: { replicas: 1 }
load: { writers: 1, think: 50ms }
duration: 2s
faults: [{ at: 1s, slow-link: all, by: 10ms, for: 1s }]`);
  const run = { ...worldAndVariantOf(experiment, experiment.variants[0]!), seed: 1 };
  const { ending, why, timeline } = await new ExperimentRunner().play(run);
  t.is(ending, 'measured', why.join());
  const latencies = (fromMs: number, toMs: number): number[] =>
    timeline!.requests.flatMap(({ atMs, latencyMs }) => (atMs > fromMs && atMs < toMs ? latencyMs : []));
  t.true(Math.max(...latencies(0, 900)) < 20);
  t.true(Math.min(...latencies(1000, 1800)) >= 20 && latencies(1000, 1800).length > 3);
});

test('mistakes in waiting clients and in a varied fault are named', (t) => {
  for (const [text, message] of [
    ['load: { think: 5ms }', /load.think: .*there are none/],
    ['load: { writers: 1000 }', /up to 10000000 requests.*raise 'think'/],
    ['load: { via: n4 }', /load.via: is 'n4'/],
    ['vary: { faults.by: [1ms, 2ms] }', /varies every entry of 'faults', and there is none/],
    ['faults: [{ kill: n1 }]\nvary: { faults.size: [1, 2] }', /is not known here/],
  ] as const)
    t.throws(() => read(text), { message });
});

test('a report of real nodes names a busy machine and what differs from the simulator, whatever its measures', (t) => {
  const experiment = read('measures: [writeMs]\ndisk: { sync: 0.1ms }\nfaults: [{ power: n1 }]');
  const outcome = {
    variant: 'today',
    seed: 1,
    ending: 'measured',
    why: [],
    samples: {},
    virtualMs: 0,
    worldHash: '',
    traceHash: '',
  } as const;
  const notes = (target: string, busy: number): string[] =>
    describeTargetLimits({
      experiment,
      outcomes: [{ ...outcome, why: [], values: { busy } }],
      origin: { target } as NonNullable<ExperimentResults['origin']>,
      version: '',
      tookMs: 0,
      cases: {},
    });
  t.regex(notes('local', 85).join('\n'), /85 % busy.*\npower acts as kill.*\nreal nodes add no delay below 1 ms/);
  t.deepEqual(notes('simulator', 0), []);
});
