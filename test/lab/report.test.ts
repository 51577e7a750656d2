/** Tests of what a report compares and draws, from outcomes that are written down here. */
import { readFileSync } from 'node:fs';
import test from 'ava';
import type { ExperimentRunOutcome } from '#src/lab/measurement/experiment.ts';
import { buildReportFigures } from '#src/lab/measurement/report.ts';
import type { ExperimentResults } from '#src/lab/measurement/results.ts';
import { experimentWarnings, pairedDifferenceRows } from '#src/lab/measurement/text.ts';
import { judgeMeasurement } from '#src/lab/measurement/verdict.ts';
import { waterfallTables } from '#src/lab/waterfall/figure.ts';
import { readTrial } from './play.ts';
import { reportPageOf } from './reports.ts';

/** Gives each variant two seeds with the samples that `samplesOf` returns for its position. */
function resultsOf(text: string, samplesOf: (at: number) => ExperimentRunOutcome['samples']): ExperimentResults {
  const experiment = readTrial(text);
  const outcomes = experiment.variants.flatMap(({ name: variant }, at) =>
    [1, 2].map((seed): ExperimentRunOutcome => {
      const hashes = { worldHash: '', traceHash: '' };
      return {
        variant,
        seed,
        ending: 'measured',
        why: [],
        values: {},
        samples: samplesOf(at),
        virtualMs: 0,
        ...hashes,
      };
    }),
  );
  return { experiment, outcomes, version: '', tookMs: 0, cases: {} };
}

test('in a grid, each variant is compared with those that differ from it in one field', (t) => {
  const text = 'vary: { core: [kontiki, ./cores/paxos.ts], network.delay: [1ms, 10ms] }\nmeasures: [writeMs]';
  const [, ...rows] = pairedDifferenceRows(resultsOf(text, (at) => ({ writeMs: [[2, 3, 20, 25][at]!] })));
  t.deepEqual(
    rows.map(([pair, , by]) => `${pair}: ${by}`),
    [
      'paxos network.delay=1ms against kontiki network.delay=1ms: +1 ms',
      'kontiki network.delay=10ms against kontiki network.delay=1ms: +18 ms',
      'paxos network.delay=10ms against kontiki network.delay=10ms: +5 ms',
      'paxos network.delay=10ms against paxos network.delay=1ms: +22 ms',
    ],
  );
});

test('the difference of two percentages is given in points', (t) => {
  const text = 'tier: nodes\nvary: { members: [3, 5] }\nmeasures: [storedShare]';
  t.is(pairedDifferenceRows(resultsOf(text, (at) => ({ storedShare: [[40, 60][at]!] })))[1]?.[2], '+20 points');
});

for (const [values, isLog] of [
  ['1ms, 10ms, 20ms', false],
  ['1ms, 10ms, 100ms', true],
] as const)
  test(`a curve over ${values} has a ${isLog ? 'logarithmic' : 'linear'} axis`, (t) => {
    const [curve] = buildReportFigures(
      resultsOf(`vary: { network.delay: [${values}] }`, (at) => ({ writeMs: [at + 1] })),
    );
    t.is(curve?.name, 'writeMs-curve');
    t.is(JSON.stringify(curve?.drawing).includes('log scale'), isLog);
  });

test('a mean that more short outages have lowered is marked, and the total is named', (t) => {
  const notes = (second: number[]): string[] =>
    experimentWarnings(
      resultsOf('vary: { members: [3, 5] }\nmeasures: [unansweredMs]', (at) => ({
        unansweredMs: at === 0 ? [900] : second,
      })),
    );
  t.regex(notes([900, 100]).join(), /different numbers of unansweredMs.*compare unavailableMs/);
  t.deepEqual(notes([800]), []);
});

test('a report without notes, origin and source has no empty box', (t) => {
  const html = reportPageOf(resultsOf('members: 3', () => ({ writeMs: [1] })));
  t.false(html.includes('<pre></pre>'));
});

const savedResultsWith = (name: string): ExperimentResults =>
  JSON.parse(
    readFileSync(new URL(`../fixtures/results-with-${name}.json`, import.meta.url), 'utf8'),
  ) as ExperimentResults;

test('saved results with places, work and throughput are drawn over time', (t) => {
  const results = savedResultsWith('throughput');
  const names = buildReportFigures(results).map(({ name }) => name);
  t.true(names.includes('reads-over-time') && names.includes('writes-over-time'), names.join());
});

test('saved results keep their scarce resources, and goodput and queues are drawn over time', (t) => {
  const results = savedResultsWith('scarce-resources');
  t.like(results.experiment.world, { disk: { bytesPerSecond: 1e6 }, load: { patience: { retries: 1 } } });
  const names = buildReportFigures(results).map(({ name }) => name);
  t.true(names.includes('goodput-over-time') && names.includes('queuedRequests-over-time'), names.join());
});

test('saved results keep the zones, and what a run without safeguards has broken', (t) => {
  const results = savedResultsWith('zones');
  t.like(results.experiment.world, { zones: { n3: 'rome' } });
  t.regex(experimentWarnings(results).join(), /without its safeguards it breaks/);
});

test('saved results keep what distorts their figures', (t) => {
  const results = savedResultsWith('distortions');
  t.regex(experimentWarnings(results).join(), /ended without a leader.*ended while requests waited/);
});

test('saved results keep why a measure is absent', (t) => {
  const results = savedResultsWith('absent-measures');
  t.regex(experimentWarnings(results).join(), /apart: failoverMs is absent: in 1 of 1 runs nobody led/);
});

test('saved results keep the cost of a turn, and what the search for a stale read covered', (t) => {
  const results = savedResultsWith('turns-and-read-search');
  t.like(results.experiment.world, { work: { turnMs: 0.65 } });
  t.is(judgeMeasurement(results).checks.find(({ name }) => name === 'no stale read in a search')?.applied, 7849);
});

test("saved results keep the cause of a story's finding", (t) => {
  t.like(judgeMeasurement(savedResultsWith('story-finding')).findings, [{ cause: 'readyPods of Service/web' }]);
});

test('the waterfalls of saved results are drawn and listed', (t) => {
  const results = savedResultsWith('waterfalls');
  const html = reportPageOf(results);
  t.regex(html, /aria-label="Waterfall of 306 ms from the user's write to a Pod's first traffic".*>bind Pod</);
  const [, rollout] = waterfallTables(results);
  t.deepEqual(rollout!.rows[4], ['62.4', '20.5', 'scheduler', 'n1', 'commit', 'bind Pod']);
  t.regex(rollout!.note, /^453 ms: commit 48 %, link 3 %, queue 8 %, runtime 19 %, timer 22 %/);
});

for (const [text, message] of [
  ['places: { a: n1 n2 }', /places: must hold every node; add n3/],
  ['places: { a: n1 n2 n3, b: n3 }\nnetwork: { betweenPlaces: 1ms }', /places\.b: has n3, which is in a place already/],
  ['places: { a: n1 n2 n3 client }', /has 'client'; a place holds members/],
  ['network: { betweenPlaces: 5ms }', /is the delay between two 'places', and there are none/],
  ['work: much', /work: is 'much'; it must be one of none, fitted/],
  ['tier: nodes\nwithout: [fences]', /is 'fences' \(fence\?\)/],
  ['tier: nodes\nmembers: 1\nsettings: { actorsOn: follower }', /'actorsOn: follower', which needs 2 members/],
  ['tier: federation\nfaults: [{ draw: [kill, pause] }]', /has 'pause', which is no fault of 'tier: federation'/],
  ['core: ./cores/paxos.ts\nvary: { electionMs: [100, 200] }', /has a core, which does not read 'electionMs'/],
] as const)
  test(`the file ${JSON.stringify(text)} is refused with the reason`, (t) => {
    t.throws(() => readTrial(text), { message });
  });

test('a setting that only some variants read is named for the others', (t) => {
  const text = 'settings: { electionMs: 100 }\nvary: { core: [today, ./cores/paxos.ts] }';
  t.deepEqual(experimentWarnings(resultsOf(text, () => ({}))), ['! paxos: its core does not read electionMs']);
});
