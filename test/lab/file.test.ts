/** Tests of parsing an experiment file: what it means, and how its errors are reported. */
import test from 'ava';
import { requireLocalTargetSupport } from '#src/lab/real/nodes/local.ts';
import { createLinkConditions, generateTimedFaults } from '#src/lab/measurement/chance.ts';
import { readExperiment } from '#src/lab/measurement/read.ts';
import type { LabCapabilities } from '#src/lab/measurement/tiers.ts';
import { isKontikiError } from '#src/base/errors.ts';

const subject: LabCapabilities = {
  settings: {
    electionMs: { min: 2, max: 1000 },
    reads: ['index', 'lease'],
    nodeGraceMs: { min: 500, max: 10_000, tier: 'nodes' },
  },
  mutations: ['no-dedup'],
  nodeFaults: ['kill'],
  siteFaults: ['power'],
  locate: (path) => (path === './there.ts' ? '/x/there.ts' : undefined),
  read: () => 'ms\n2\n4\n',
};
const read = (text: string) => readExperiment('e.yaml', text, subject);

test('omitted experiment fields get defaults, and two `vary` axes produce every combination', (t) => {
  const { name, variants, seeds, world } = read('vary: { electionMs: [100, 200], rules: [today, ./there.ts] }');
  t.is(name, 'e');
  t.deepEqual(seeds, { first: 1, count: 20 });
  t.is(world.members, 3);
  t.deepEqual(
    variants.map((one) => [one.name, one.settings['electionMs'], one.rules]),
    [
      ['electionMs=100 today', 100, undefined],
      ['electionMs=200 today', 200, undefined],
      ['electionMs=100 there', 100, '/x/there.ts'],
      ['electionMs=200 there', 200, '/x/there.ts'],
    ],
  );
});

test('in a federation experiment, faults target sites', (t) => {
  const { world } = read('tier: federation\nsites: { a: 3, b: 1 }\nfaults: [{ at: 1s, power: b }]');
  t.deepEqual(world.sites, [
    { name: 'a', nodes: 3 },
    { name: 'b', nodes: 1 },
  ]);
  t.deepEqual(world.faults[0]?.victims, ['b']);
});

test('a repeating fault without a duration lasts half its period by default', (t) => {
  const { faults } = read('faults: [{ every: 1s, kill: leader }, { every: 2s, kill: leader }]').world;
  t.deepEqual(
    faults.map(({ lastsMs }) => lastsMs),
    [500, 1000],
  );
});

test("an experiment's `vary` accepts any field of its `world` or a dotted subfield, and a map gives names to the values", (t) => {
  const { variants, world } = read(`
vary:
  members: [3, 5]
  network.delay: [1ms, { normal: [5ms, 1ms] }]
  faults: { none: [], chain: [{ at: 1s, split: [n1 n2, n2 n3] }] }
network: { loss: 0.1 }
`);
  t.is(variants.length, 8);
  t.deepEqual(
    variants.slice(-1).map((one) => [one.name, one.world?.members, one.world?.network, one.world?.faults.length]),
    [
      [
        'members=5 network.delay=normal 5ms 1ms chain',
        5,
        { delayMs: 5, jitterMs: 0, loss: 0.1, delay: { normal: [5, 1] } },
        1,
      ],
    ],
  );
  t.deepEqual([world.members, world.faults], [3, []]);
  const listed = read('variants: [{ name: a }, { name: b, members: 5, leader: n5 }]').variants;
  t.deepEqual(
    listed.map((one) => one.world?.leader),
    [undefined, 'n5'],
  );
});

test('a `split` or `bridge` fault cuts every pair of members that share no group', (t) => {
  const cuts = (fault: string): string[] =>
    generateTimedFaults(read(`members: 4\nfaults: [{ at: 1s, ${fault} }]`).world, 1).map(
      ({ kind, victims }) => `${kind} ${victims.join(' ')}`,
    );
  t.deepEqual(cuts('split: [n1 n2, n3 n4]'), ['cut n1 n3', 'cut n1 n4', 'cut n2 n3', 'cut n2 n4']);
  t.deepEqual(cuts('split: [[n1, n2], [n2, n3]]'), ['cut n1 n3', 'cut n1 n4', 'cut n2 n4', 'cut n3 n4']);
  t.deepEqual(cuts('bridge: n2'), ['cut n1 n4', 'cut n3 n4']);
});

test('link delays follow the configured distribution, and individual links can override it', (t) => {
  const delays = (text: string, to = 1): number[] => {
    const conditions = createLinkConditions(read(`network: ${text}`).world, 7);
    return Array.from({ length: 4000 }, (_, i) => conditions.delayMs(0, to, i)).sort((a, b) => a - b);
  };
  const near = (found: number | undefined, wanted: number, off: number): boolean =>
    t.true(Math.abs((found ?? NaN) - wanted) < off, `${found} instead of ${wanted}`);
  const tail = delays('{ delay: { longTailed: [10ms, 100ms] } }');
  near(tail[2000], 10, 1);
  near(tail[3960], 100, 25);
  const normal = delays('{ delay: { normal: [50ms, 5ms] } }');
  near(normal[2000], 50, 0.5);
  near(normal[Math.round(4000 * 0.9772)], 60, 1);
  const measured = delays('{ delay: { file: ./there.ts } }');
  t.deepEqual([...new Set(measured)], [2, 4]);
  const links =
    '{ delay: 1ms, jitter: 0ms, links: [{ between: [n1, n2], delay: 30ms }, { from: n1, to: n3, delay: 9ms }] }';
  t.deepEqual([delays(links)[0], delays(links, 2)[0]], [30, 9]);
});

const MISTAKES: [string, string, RegExp][] = [
  ['an unknown field', 'members: 3\nfautls: []', /^e\.yaml:2:1: fautls: is not known here \(faults\?\)/],
  ['a number out of bounds', 'members: 90', /^e\.yaml:1:10: members: is 90; it must be a whole number from 1 to 9/],
  ['a time without a unit', 'duration: 30', /^e\.yaml:1:11: duration: is 30; it must be a time with its unit/],
  [
    'an unknown fault target',
    'faults:\n  - { at: 1s, kill: n7 }',
    /^e\.yaml:2:21: faults\[0\]\.kill: is 'n7' .*\bleader\b/,
  ],
  ['a fault entry without a fault', 'faults:\n  - { at: 1s }', /^e\.yaml:2:5: faults\[0\]: needs one fault/],
  ['a wrong setting', 'settings: { electionMs: soon }', /settings\.electionMs: is 'soon'; it must be a number from 2/],
  ['a missing module', 'rules: ./gone.ts', /rules: is '\.\/gone\.ts', and there is no such file/],
  [
    'a comparison without a variant',
    'expect: [{ measure: writeMs, lessThan: today }]',
    /'variant' must name the first/,
  ],
  ['a setting of the other tier', 'vary: { nodeGraceMs: [500, 900] }', /vary\.nodeGraceMs: belongs to 'tier: nodes'/],
  [
    'a rule of the other tier',
    'tier: federation\nvariants: [{ name: a, rules: ./there.ts, settings: { reads: lease } }]',
    /variants\[0\]\.rules: belongs to 'tier: consensus' or 'tier: nodes'\n.*settings\.reads: belongs to/,
  ],
  [
    'more requests than a run allows',
    'load: { writesPerSecond: 10000 }\nduration: 10m',
    /load: makes 6000000 requests in 600000 ms; a run has at most 1000000/,
  ],
  [
    'fields and faults that the federation tier lacks',
    'tier: federation\nmembers: 3\nsites: { any: 1, b: 9 }\nfaults: [{ at: 1s, pause: b }]',
    /members: belongs to 'tier: consensus' or 'tier: nodes'\n.*sites\.any: is no name of a site.*\n.*sites\.b: is 9.*\n.*pause: is no fault of 'tier: federation', which has power/,
  ],
  [
    'a field that cannot vary',
    'vary: { seeds: [1, 2] }',
    /vary\.seeds: cannot vary; what can is members, .*electionMs/,
  ],
  [
    'a varied value out of bounds',
    'vary: { members: [3, 70] }',
    /vary\.members\[1\]: is 70; it must be a whole number/,
  ],
  ['a fault target that one variant lacks', 'vary: { members: [5, 3] }\nfaults: [{ kill: n5 }]', /kill: is 'n5'/],
  [
    'a split group with an unknown member',
    'faults: [{ split: [n1 n9] }]',
    /split: is \["n1 n9"\]; it must list groups of n1, n2, n3/,
  ],
  [
    'a uniform delay with reversed bounds',
    'network: { delay: { uniform: [2ms, 1ms] } }',
    /uniform: is .*; it must be two times, the smaller one/,
  ],
  [
    'a link from a member to itself',
    'network: { links: [{ between: [n1, n1] }] }',
    /links\[0\]: needs two members, as/,
  ],
  [
    'a workload with only one of its two files',
    'tier: scheduler\nworkload: { pods: ./there.ts }',
    /workload: needs both files/,
  ],
  ['two drawn sizes', 'faults: [{ draw: [slow-link, lossy-link] }]', /cannot mix/],
  ['a module of invariants', 'invariants: a.mjs', /invariants: is for a story/],
  ['invalid YAML', 'members: [3', /^e\.yaml:1:\d+: /],
  ['a list for a map', 'load: [1]', /load: is \[1\]; it must hold fields/],
];
for (const [what, text, message] of MISTAKES)
  test(`in an experiment file, ${what} is reported with its line and field`, (t) => {
    const error = t.throws(() => read(text));
    t.true(isKontikiError(error, 'LAB_FILE'));
    t.regex(error?.message ?? '', message);
  });

for (const [what, text, message] of [
  ['a fault at the end', 'faults: [{ at: 10s, kill: n1 }]', /faults\[0\] never happens: a run is over after 10000 ms/],
  ['a period beyond the end', 'faults: [{ every: 11s, kill: n1 }]', /faults\[0\] never happens/],
  ['a victim that is ignored', 'faults: [{ transfer: n2 }]', /always hits the leader/],
  ['a drawn cut with one victim', 'faults: [{ draw: [cut, kill], whom: n1 }]', /draw has 'cut', which cuts nothing/],
  ['a size that no varied fault has', 'faults: [{ kill: n1 }]\nvary: { faults.by: [1ms] }', /is not for kill/],
  ['a kind of read without reads', 'load: { writesPerSecond: 1, reads: local }', /load.reads is for reads/],
  ['a profile without its runs', 'safety: { profile: calm }', /safety.profile is for runs under random faults/],
  ['a statistic in a comparison', 'expect: [{ of: p99, variant: today, lessThan: today }]', /of is for 'below'/],
  [
    'a size of values without writes',
    'load: { valueBytes: 9 }',
    /^! line 1 has no effect: load.valueBytes is for writes/,
  ],
  ['a time for the scheduler', 'tier: scheduler\nduration: 1s', /^! line 2 has no effect: duration belongs to/],
] as const)
  test(`in an experiment file, ${what} is accepted as in the releases, and named as having no effect`, (t) => {
    t.regex(read(text).idleNotes?.join() ?? '', message);
  });

test('all errors in an experiment file are reported at once', (t) => {
  const error = t.throws(() => read('members: 0\nduration: x\nseeds: -1'));
  t.deepEqual(
    error?.message.split('\n').map((line) => line.split(':')[1]),
    ['1', '2', '3'],
  );
});

test('experiments on real processes reject lease reads, because their clocks can stall', (t) => {
  t.throws(() => requireLocalTargetSupport(read('settings: { reads: lease }')), {
    message: /does not support 'reads: lease'/,
  });
  t.notThrows(() => requireLocalTargetSupport(read('settings: { reads: index }')));
});
