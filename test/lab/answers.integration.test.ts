/** Tests of how experiment results are presented: confidence intervals, verdicts, tables and the HTML report. */
import { readFileSync } from 'node:fs';
import test from 'ava';
import { findSystemFont } from '#src/cli/lab/figures.ts';
import { judgeMeasurement } from '#src/lab/measurement/verdict.ts';
import { TrueTypeFont } from '#src/lab/measurement/truetype.ts';
import { needs } from '#test/support/needs.ts';
import { renderPdf, renderSvg } from '#src/lab/drawing.ts';
import type { Experiment, ExperimentRun, ExperimentRunOutcome, LabVariant } from '#src/lab/measurement/experiment.ts';
import { ExperimentCampaign } from '#src/lab/measurement/campaign.ts';
import { mergeExperimentResults } from '#src/lab/measurement/merge.ts';
import { readExperiment } from '#src/lab/measurement/read.ts';
import {
  deriveLeadershipHistory,
  type LeadershipEvidence,
  type LeadershipHistory,
  type RoleLogRecord,
} from '#src/lab/measurement/leadership-history.ts';
import { buildFigureFiles, buildReportFigures } from '#src/lab/measurement/report.ts';
import {
  checkExpectations,
  pairedDifference,
  formatMeasurement,
  significantDirection,
  type ExperimentResults,
} from '#src/lab/measurement/results.ts';
import {
  confidenceInterval95,
  groupedConfidenceInterval95,
  quantileOfSorted,
  studentTQuantile975,
} from '#src/lab/measurement/statistics.ts';
import { starterExperimentText } from '#src/lab/measurement/starter.ts';
import {
  experimentResultRows,
  formatRunsCsv,
  formatSamplesCsv,
  hasNoCommonSeeds,
  initialLeaderTableRows,
} from '#src/lab/measurement/text.ts';
import { renderTracePage } from '#src/lab/trace-page.ts';
import { TraceViewer } from '#src/lab/trace-walk.ts';
import { formatRunTrace, type RunTrace } from '#src/lab/trace.ts';
import { LAB_SETTINGS } from '#src/lab/simulated/load.ts';
import { reportPageOf, verdictLinesOf } from './reports.ts';

const subject = { settings: LAB_SETTINGS, mutations: [], nodeFaults: [], locate: (path: string) => path };
const experimentOf = (text: string): Experiment => readExperiment('test.yaml', text, subject);

/**
 * Builds results in which `quick` is 10 ms better than `today` for each seed, while the seeds differ by hundreds of ms.
 */
function resultsOf(
  experiment: Experiment,
  ending: (variant: LabVariant) => ExperimentRunOutcome['ending'] = () => 'measured',
): ExperimentResults {
  const outcomes = experiment.variants.flatMap((variant, at) =>
    Array.from({ length: 12 }, (_, i): ExperimentRunOutcome => {
      const failoverMs = [100 * (i % 5) + 200 - 10 * at + (i % 2)];
      return {
        variant: variant.name,
        seed: i + 1,
        ending: ending(variant),
        why: ending(variant) === 'measured' ? [] : ['consensus: <b>two</b> leaders'],
        values: { elections: i },
        samples: { failoverMs },
        gaps: [[1000, 1000 + (failoverMs[0] ?? 0)]],
        virtualMs: 1000,
        worldHash: 'w',
        traceHash: `${at}`,
      };
    }),
  );
  return { experiment, outcomes, version: '1', tookMs: 5, cases: {} };
}

test('student975, quantile and interval95 match published values', (t) => {
  for (const [degrees, want] of [
    [1, 12.706],
    [2, 4.303],
    [3, 3.182],
    [5, 2.571],
    [10, 2.228],
    [30, 2.042],
    [1000, 1.962],
  ] as const)
    t.true(Math.abs(studentTQuantile975(degrees) - want) < 0.012, `${degrees}: ${studentTQuantile975(degrees)}`);
  t.is(quantileOfSorted([1, 2, 3, 4], 0.5), 2.5);
  t.is(quantileOfSorted([], 0.5), NaN);
  // Student's (Gosset's) classic sleep data set: the mean is 1.58, with an interval from 0.70 to 2.46.
  const { low, high } = confidenceInterval95([1.2, 2.4, 1.3, 1.3, 0, 1, 1.8, 0.8, 4.6, 1.4]);
  t.deepEqual([low.toFixed(2), high.toFixed(2)], ['0.70', '2.46']);
});

test('a paired comparison detects a difference between variants that the spread between seeds would hide', (t) => {
  const experiment = experimentOf(`
variants: [{ name: today }, { name: quick, settings: { electionMs: 100 } }]
expect:
  - { variant: quick, measure: failoverMs, lessThan: today }
  - { variant: today, measure: failoverMs, of: max, below: 300 }
`);
  const results = resultsOf(experiment);
  const { mean, low, high } = pairedDifference(results, { first: 'today', second: 'quick', measure: 'failoverMs' });
  t.is(mean, -10);
  t.true(low <= -10 && high >= -10 && high < -9);
  t.deepEqual(
    checkExpectations(results).map(({ holds }) => holds),
    [true, false],
  );
  t.is(judgeMeasurement(results).outcome, 'failed');
});

test('many samples from one run count as one run, and too few runs give no verdict', (t) => {
  // Two runs that differ by 10, with any number of values in each.
  const { mean, low, high, count } = groupedConfidenceInterval95(() => [
    Array<number>(100).fill(10),
    Array<number>(100).fill(20),
  ]);
  const runs = confidenceInterval95([10, 20]);
  t.deepEqual([mean, count], [15, 2]);
  t.true(Math.abs(low - runs.low) < 1e-9 && Math.abs(high - runs.high) < 1e-9);
  t.is(significantDirection({ mean: -1, low: -1, high: -1, count: 2 }), undefined);
  t.is(significantDirection({ mean: -1, low: -1, high: -1, count: 6 }), 'less');
  t.deepEqual([0.0012, 0.25, 3, 12.34].map(formatMeasurement), ['0.0012', '0.25', '3', '12.3']);
});

test('the results table shows units and intervals, and the CSV has the number of samples', (t) => {
  const results = resultsOf(experimentOf('measures: [failoverMs]'));
  const [head, row] = experimentResultRows(results);
  t.deepEqual(head?.slice(2, 5), ['UNIT', 'MEAN', '95 % INTERVAL']);
  t.deepEqual([row?.[2], row?.at(-1)], ['ms', '12']);
  t.regex(row?.[4] ?? '', /^\d+ to \d+$/);
  const [names, first] = formatRunsCsv(results).split('\r\n');
  t.regex(names ?? '', /,failoverMs\.count$/);
  t.regex(first ?? '', /,1$/);
});

test('an unsafe variant is reported with a verdict and its cause instead of measurements', (t) => {
  const experiment = experimentOf('variants: [{ name: today }, { name: wrong }]');
  const results = resultsOf(experiment, ({ name }) => (name === 'wrong' ? 'unsafe' : 'measured'));
  t.false(experimentResultRows(results).some(([name]) => name === 'wrong'));
  const lines = verdictLinesOf(results).join('\n');
  t.regex(
    lines,
    /✘ test: wrong is not measured: unsafe, seed 1\n.*\n {2}cause: "wrong: unsafe: consensus: .*", 12 times/,
  );
  const rows = formatRunsCsv(results).split('\r\n');
  t.is(rows.length, 1 + 24 + 1);
  t.regex(rows.find((row) => row.startsWith('wrong')) ?? '', /,unsafe,w,1,+$/);
});

test("an experiment's verdict reports missed faults and unanswered writes, which the measurements leave out", (t) => {
  const results = resultsOf(experimentOf('measures: [writeMs]'));
  for (const { values } of results.outcomes) Object.assign(values, { writes: 10, unknownWrites: 1, missedFaults: 2 });
  const lines = verdictLinesOf(results).join('\n');
  t.regex(lines, /faults that found no victim, since nobody led: 24/);
  t.regex(lines, /writes that were refused or had no answer, which are not in writeMs: 12/);
});

test('the lab reports faults without effect, measures without values, unpaired seeds and an experiment without runs', (t) => {
  const nothing = `
measures: [writeMs, replacedMs]
load: { writesPerSecond: 10 }
duration: 2s
faults: [{ at: 1s, kill: n1 }]
`;
  const results = resultsOf(experimentOf(nothing));
  for (const { values } of results.outcomes) Object.assign(values, { writes: 0, idleFaults: 1 });
  const lines = verdictLinesOf(results).join('\n');
  t.regex(lines, /faults that changed nothing, .*: \d+/);
  t.regex(lines, /no run has a value of replacedMs/);
  t.regex(lines, /no write was acknowledged in any run/);

  const pair = resultsOf(experimentOf('variants: [{ name: before }, { name: after }]'));
  t.false(hasNoCommonSeeds(pair));
  for (const one of pair.outcomes) if (one.variant === 'after') one.seed += 1000;
  t.true(hasNoCommonSeeds(pair));
  t.throws(() => new ExperimentCampaign(experimentOf('seeds: 0')).requireRuns(), {
    message: /has no runs: 'seeds' is 0/,
  });
  t.notThrows(() => new ExperimentCampaign(experimentOf('seeds: 0\nsafety: { seeds: 1 }')).requireRuns());
});

test('the HTML report loads nothing from the network and escapes text from the experiment', (t) => {
  const experiment = experimentOf(`
name: <script>alert(1)</script>
vary: { electionMs: [100, 200], electionSpread: [0.5, 1] }
`);
  const page = reportPageOf(resultsOf(experiment));
  t.notRegex(page, /<script|<link|src=|https?:|url\(/);
  t.regex(page, /Elections per run over Election timeout \(ms\) and Random part/);
  t.regex(page, /seeds 1 to 20/);
  t.true((page.match(/<svg/g) ?? []).length >= 3);
  t.regex(page, /in which nobody led/);
  const nodes = reportPageOf(resultsOf(experimentOf('tier: nodes')));
  t.regex(nodes, /in which Pods were missing/);
  t.notRegex(nodes, /nobody led/);
});

test("the lab report lists each variant's leaders and the machine that ran it", (t) => {
  const results = resultsOf(experimentOf('measures: [failoverMs]'));
  for (const one of results.outcomes)
    one.leaders = [
      ['n1', -500],
      ['n3', -20],
      ['n1', 900],
    ];
  const machine = { system: 'Linux', processor: 'Zx', cores: 2, memoryGib: 4, node: 'v26' };
  results.origin = {
    commit: 'abc',
    target: 'simulator',
    file: 'e.yaml',
    source: '',
    hashes: { 'e.yaml': 'ff' },
    machine,
  };
  t.deepEqual(initialLeaderTableRows(results), [
    ['VARIANT', '', 'n1', 'n3'],
    ['today', 'led at first', '0', '12'],
    ['today', 'took over', '12', '0'],
  ]);
  const calm = results.outcomes.map((one) => ({ ...one, leaders: one.leaders!.slice(0, -1) }));
  t.is(initialLeaderTableRows({ ...results, outcomes: calm }).length, 1);
  t.regex(reportPageOf(results), /commit abc; Node v26\nLinux, 2 × Zx, 4 GiB\nsha256 ff {2}e\.yaml/);
  const [head, ...rows] = formatSamplesCsv(results).trimEnd().split('\r\n');
  t.is(head, 'variant,seed,measure,unit,value');
  t.is(rows.filter((row) => row.includes(',failoverMs,ms,')).length, 12);
});

test('a varied numeric setting is drawn as a curve with intervals, as SVG and as PDF', (t) => {
  const results = resultsOf(
    experimentOf('vary: { electionMs: [100, 200, 400], disk.sync: [1ms, 9ms] }\nmeasures: [failoverMs]'),
  );
  const figures = buildReportFigures(results);
  const curve = figures.find(({ name }) => name === 'failoverMs-curve')?.drawing;
  const svg = renderSvg(curve!, { isAlone: true });
  t.is((svg.match(/<polyline/g) ?? []).length, 2);
  t.is((svg.match(/<circle/g) ?? []).length, 6);
  t.regex(svg, /Election timeout \(ms\).*Time to a new leader \(ms\).*disk sync 1 ms/);
  const pdf = Buffer.from(renderPdf(curve!)).toString('latin1');
  // The PDF's xref table at the end gives the offset of each object.
  const table = [...pdf.matchAll(/^(\d{10}) 00000 n $/gm)].map(([, offset]) => Number(offset));
  t.deepEqual(
    table.map((offset) => pdf.slice(offset).slice(0, 7)),
    table.map((_, i) => `${i + 1} 0 obj`),
  );
  t.is(pdf.indexOf('xref\n'), Number(/startxref\n(\d+)/.exec(pdf)?.[1]));
  t.is(Number(/\/Length (\d+)/.exec(pdf)?.[1]), /stream\n([^]*?)\nendstream/.exec(pdf)?.[1]?.length ?? 0);
});

test('each figure has its caption apart from the picture, and its lines can be told apart without colour', (t) => {
  const results = resultsOf(experimentOf('vary: { electionMs: [2, 3, 4, 5, 6, 7, 8, 9] }\nmeasures: [failoverMs]'));
  const files = buildFigureFiles(results);
  t.deepEqual(
    files.map(({ name }) => name),
    ['failoverMs-curve', 'failoverMs-distribution', 'over-time'],
  );
  for (const { drawing, caption } of files.slice(0, 2)) {
    const texts = drawing.shapes.flatMap((shape) => (shape.type === 'text' ? [shape.text] : [])).join(' ');
    t.notRegex(texts, /failoverMs|Measured|Experiment/);
    t.regex(
      caption,
      /failoverMs\. Measured: from the moment a leader is lost.* Lower is better\..* Experiment test, \d+ seeds\./,
    );
  }
  const dashes = files[1]?.drawing.shapes.flatMap((shape) => (shape.type === 'path' ? [shape.dash.join()] : []));
  t.is(new Set(dashes).size, 8);
});

const FONT = findSystemFont();

needs('a TrueType font', FONT !== undefined)('a PDF figure embeds the glyphs that it uses, and no others', (t) => {
  const font = new TrueTypeFont(readFileSync(FONT!), FONT!);
  const shapes = [{ type: 'text', at: [0, 12], text: 'Aé', anchor: 'start' }] as const;
  const pdf = Buffer.from(renderPdf({ width: 50, height: 20, label: '', shapes }, font));
  const [head = '', length] = /\/Length1 (\d+) >>\nstream\n/.exec(pdf.toString('latin1')) ?? [];
  const file = pdf.subarray(pdf.indexOf(head) + head.length).subarray(0, Number(length));
  const loca = file.subarray(file.readUInt32BE(file.indexOf('loca') + 8));
  const hasOutline = (glyph: number): boolean => loca.readUInt32BE(4 * glyph + 4) > loca.readUInt32BE(4 * glyph);
  t.deepEqual(
    ['A', 'é', 'B'].map((one) => hasOutline(font.glyphOf(one))),
    [true, true, false],
  );
  t.false(pdf.includes('Helvetica'));
  t.throws(() => new TrueTypeFont(pdf, 'a.pdf'), { code: 'LAB_FONT', message: /^a\.pdf is no TrueType font.*--font/ });
});

const note = (atMs: number, member: string, role: string, term: number): RoleLogRecord => ({
  atMs,
  member,
  role,
  term,
});
const writesEvery = (everyMs: number, fromMs: number, toMs: number, isAcked = true): LeadershipEvidence['writes'] =>
  Array.from({ length: Math.ceil((toMs - fromMs) / everyMs) }, (_, i) => {
    const askedMs = fromMs + i * everyMs;
    return isAcked ? { askedMs, ackedMs: askedMs + 5 } : { askedMs };
  });
const BEGAN = [note(-900, 'n1', 'leader', 1)];
const ACCOUNTS: [string, Omit<LeadershipEvidence, 'fromMs' | 'toMs'>, Partial<LeadershipHistory>][] = [
  [
    'nothing happens',
    { notes: BEGAN, writes: writesEvery(50, 0, 5000), faults: [] },
    { gaps: [], failovers: [], elections: 0 },
  ],
  [
    'a leader that receives nothing is replaced',
    {
      notes: [...BEGAN, note(1600, 'n2', 'candidate', 2), note(1700, 'n2', 'leader', 2)],
      writes: [...writesEvery(50, 0, 1000), ...writesEvery(50, 1700, 5000)],
      faults: [{ atMs: 1000, members: ['n1'] }],
    },
    {
      failovers: [[1000, 1700]],
      gaps: [[1000, 1700]],
      elections: 1,
      leaders: [
        ['n1', -900],
        ['n2', 1700],
      ],
    },
  ],
  [
    'a hung disk stops a leader long after the fault',
    {
      notes: [...BEGAN, note(3400, 'n2', 'leader', 2)],
      writes: [...writesEvery(50, 0, 3000), ...writesEvery(50, 3400, 5000)],
      faults: [{ atMs: 1000, members: ['n1'] }],
    },
    { failovers: [[2955, 3400]] },
  ],
  [
    'a leader that no fault has hit is unseated',
    { notes: [...BEGAN, note(900, 'n1', 'follower', 2), note(920, 'n2', 'leader', 2)], writes: [], faults: [] },
    { failovers: [], unseatings: [[900, 920]], gaps: [[900, 920]] },
  ],
  [
    'a leader stays leader while no write is acknowledged',
    {
      notes: BEGAN,
      writes: [...writesEvery(50, 0, 1000), ...writesEvery(50, 1000, 3000, false), ...writesEvery(50, 3000, 5000)],
      faults: [],
    },
    { failovers: [], gaps: [[1000, 3005]] },
  ],
  [
    'without writes, the failover is measured from the fault',
    { notes: [...BEGAN, note(900, 'n3', 'leader', 4)], writes: [], faults: [{ atMs: 400, members: ['n1', 'n2'] }] },
    { failovers: [[400, 900]], elections: 3 },
  ],
];
for (const [what, account, wanted] of ACCOUNTS)
  test(`deriveLeadershipHistory computes leadership gaps from the reports of real processes: ${what}`, (t) => {
    t.like(deriveLeadershipHistory({ ...account, fromMs: 0, toMs: 5000 }), wanted);
  });

test("the results of a lab experiment's runs do not depend on the number of workers or on the order in which the runs finish", (t) => {
  /** Keeps `workers` runs in progress at all times; the run that started last finishes first. */
  const played = (workers: number): ExperimentCampaign => {
    const experiment = experimentOf(`
variants: [{ name: today }, { name: quick }, { name: wrong }]
safety: { seeds: 4 }
seeds: 500
measures: [failoverMs]
`);
    const campaign = new ExperimentCampaign(experiment, { precision: 0.05 });
    const open: ExperimentRun[] = [];
    for (let isOver = false; !isOver || open.length > 0;) {
      const run = isOver || open.length >= workers ? undefined : campaign.next();
      if (run === undefined) isOver = open.length < workers;
      else open.push(run);
      const next = run === undefined ? open.pop() : undefined;
      if (next === undefined) continue;
      const { variant, seed, hunt } = next;
      campaign.done({
        variant: variant.name,
        seed,
        why: [],
        virtualMs: 1,
        worldHash: '',
        traceHash: '',
        ...(hunt === undefined ? {} : { isHunt: true }),
        ending: variant.name === 'wrong' && seed >= (hunt === undefined ? 1 : 4) ? 'unsafe' : 'measured',
        values: { failoverMs: 100 + (seed % 7) * (variant.name === 'quick' ? 5 : 1) },
        samples: {},
      });
    }
    return campaign;
  };
  const alone = played(1);
  t.true(alone.experiment.seeds.count >= 20 && alone.experiment.seeds.count < 500);
  for (const workers of [2, 3, 7]) {
    const many = played(workers);
    t.deepEqual(many.sorted(), alone.sorted(), `${workers} workers`);
    t.deepEqual(many.experiment.seeds, alone.experiment.seeds);
  }
});

test('merging lab results pairs those from before and after a change, and rejects results from different simulated environments', (t) => {
  const results = resultsOf(experimentOf('variants: [{ name: today }]'));
  const both = mergeExperimentResults([
    { name: 'before', results },
    { name: 'after', results },
  ]);
  t.is(pairedDifference(both, { first: 'before', second: 'after', measure: 'failoverMs' }).count, 12);
  const alike = mergeExperimentResults([
    { name: 'out', results },
    { name: 'out', results },
  ]);
  t.is(pairedDifference(alike, { first: 'out (1)', second: 'out (2)', measure: 'failoverMs' }).count, 12);
  const other = resultsOf(experimentOf('members: 5'));
  t.throws(
    () =>
      mergeExperimentResults([
        { name: 'before', results },
        { name: 'after', results: other },
      ]),
    { message: /different worlds/ },
  );
});

test('a lab trace shows each message both where it is sent and where it arrives', (t) => {
  const trace: RunTrace = {
    format: 'kontiki-trace-1',
    title: 'a </script> title',
    members: ['n1', 'n2'],
    isCut: false,
    steps: [
      { type: 'message', atMs: 1, from: 'n1', to: 'n2', text: 'vote? t2', arrivesMs: 3 },
      { type: 'state', atMs: 2, member: 'n2', state: undefined },
      { type: 'message', atMs: 4, from: 'n2', to: 'n1', text: 'no', arrivesMs: undefined },
    ],
  };
  const [, ...lines] = formatRunTrace(trace).split('\n');
  t.deepEqual(
    lines.map((line) => line.slice(12 + 44)),
    ['n1 → n2  vote? t2', 'n2 is down', 'n2 ← n1  vote? t2', 'n2 → n1  no  ✗ lost'],
  );
  t.is((renderTracePage(trace).match(/<\/script>/g) ?? []).length, 1);
});

test('the trace viewer starts at the verdict and steps forwards, backwards and from fault to fault', (t) => {
  const trace: RunTrace = {
    format: 'kontiki-trace-1',
    title: 'a run',
    members: ['n1', 'n2'],
    isCut: false,
    steps: [
      { type: 'state', atMs: 0, member: 'n1', state: undefined },
      { type: 'fault', atMs: 1, text: 'kill n1' },
      { type: 'message', atMs: 2, from: 'n2', to: 'n1', text: 'vote? t2', arrivesMs: undefined },
      { type: 'fault', atMs: 3, text: 'unsafe: two leaders', isVerdict: true },
    ],
  };
  const walk = new TraceViewer(trace);
  const here = (): string | undefined => walk.screen({ width: 60, height: 12 }).find((line) => line.startsWith('▶'));
  t.regex(here() ?? '', /✘ unsafe: two leaders/);
  for (const [key, shows] of [
    ['N', /⚡ kill n1/],
    ['left', /n1 is down/],
    ['left', /n1 is down/],
    ['pagedown', /✘ unsafe/],
    ['up', /✗ lost/],
    ['n', /✘ unsafe/],
    ['g', /n1 is down/],
    ['v', /✘ unsafe/],
  ] as const) {
    t.true(walk.press(key));
    t.regex(here() ?? '', shows, key);
  }
  const small = walk.screen({ width: 30, height: 8 });
  t.true(small.length <= 8 && small.every((line) => line.length <= 30), small.join('\n'));
  t.false(walk.press('q'));
});

test('the starter file that `lab init` writes is a valid experiment', (t) => {
  const { variants, world } = experimentOf(starterExperimentText('my-rules.ts'));
  t.deepEqual(
    variants.map(({ rules }) => rules),
    [undefined, './my-rules.ts'],
  );
  t.is(world.members, 5);
});
