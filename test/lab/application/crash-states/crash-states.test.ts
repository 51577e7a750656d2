/** The judge of crash states, against stores whose defects are known. */
import test, { type ExecutionContext } from 'ava';
import { playCrashStates } from '#src/lab/application/crash-states/crash-states.ts';
import { judgeCrashStates } from '#src/lab/application/crash-states/verdict.ts';
import { readApplicationExperiment } from '#src/lab/application/experiment.ts';
import { type ModelStore, modelTestbed } from './model.ts';

const read = (fields: string, more = '') =>
  readApplicationExperiment(
    'db.yaml',
    `application: { install: x }\nclient: { write: x $N, read: x }\ncrashStates: { ${fields} }\n${more}`,
    () => [],
  );

async function play(t: ExecutionContext, model: ModelStore, fields = '', more = '') {
  const experiment = read(
    `${fields.includes('target') ? '' : 'target: app=db,'} writes: 3, commits: late, ${fields}`,
    more,
  );
  const testbed = modelTestbed(t, model);
  const options = { seed: 1, signal: { aborted: false } };
  const run = await playCrashStates({ ...experiment, crashStates: experiment.crashStates! }, testbed, options);
  return { run, starts: testbed.starts(), verdict: judgeCrashStates(experiment, run) };
}

const ALL_DAMAGE = 'damage: [torn-sector, flipped-bit, failed-sync]';
/** The recording is the first start, the empty claims the second, and the last of the six states the eighth. */
const LAST_STATE = 8;
const lacksOne =
  (when: (at: { start: number; sinceStartMs: number }) => boolean): NonNullable<ModelStore['print']> =>
  (numbers, at) =>
    numbers.filter((n) => n !== 1 || !when(at)).join('\n');

const CASES: [title: string, model: ModelStore, fields: string, verdict: RegExp][] = [
  ['syncs before it acknowledges', {}, '', /^passed: no bad state in all 6 crash states$/],
  ['has more states than the limit', {}, 'states: 4', /^passed: no bad state in 4 of 6 crash states$/],
  [
    'refuses all damage',
    {},
    ALL_DAMAGE,
    /^passed: .*, all 10 torn sectors \(6 refused\), \d+ of 48 flipped bits \(\d+ refused\), all 4 failed requests \(0 refused\)$/,
  ],
  [
    'acknowledges before its sync',
    { syncsLate: true },
    '',
    /^failed: after the cut at flush 4 of 5, during the write of 2, the application has lost 1 of 1 acknowledged writes \(1\)$/,
  ],
  [
    'cannot finish an interrupted first start',
    { installsInPlace: true },
    '',
    /^failed: after the cut at flush 2 of 5, during the first start, the application does not start: it has exited 3 times$/,
  ],
  [
    'trusts a torn record',
    { hasNoChecksum: true },
    'damage: torn-sector',
    /^failed: after the cut at flush 3 of 5, during the write of 1 with a torn sector, the application answers with 0, which nobody/,
  ],
  [
    'trusts a flipped bit',
    { hasNoChecksum: true },
    'damage: flipped-bit',
    /^failed: .* a flipped bit, .* has lost 1 of 3/,
  ],
  ['ignores a failed sync', { ignoresErrors: true }, 'damage: failed-sync', /^failed: .*the failure of request 1/],
  [
    'is still loading at its first answers',
    { print: lacksOne(({ start, sinceStartMs }) => start > 1 && sinceStartMs < 2000) },
    '',
    /^passed/,
  ],
  [
    'answers wrongly in one play of three',
    { print: lacksOne(({ start }) => start === LAST_STATE) },
    '',
    /^not-judged: in one of three plays after the cut at the end of the record, .* has lost 1 of 3/,
  ],
  [
    'is late in one play of three',
    { print: (all, { start }) => (start === LAST_STATE ? 'LOADING' : all.join(' ')) },
    '',
    /^passed/,
  ],
  [
    'prints an error instead of numbers',
    { print: (all, { start }) => (start >= LAST_STATE ? 'ERR 1 2 3' : all.join(' ')) },
    '',
    /^failed: .* does not work within 120 s: 'read' fails: it printed 'ERR', which is no number/,
  ],
  [
    'keeps its numbers outside the claim',
    { keepsNumbersElsewhere: true },
    '',
    /^not-judged: on empty claims, .* outside the claims data$/,
  ],
  [
    'loses a number without any crash',
    { print: lacksOne(() => true) },
    '',
    /^mistake: without any crash, the application has lost 1 of 3/,
  ],
  ['has a typo in its write', { writeFails: 127 }, '', /^mistake: the shell cannot run 'write': exit code 127/],
  [
    'has a typo within $(…)',
    { writeFails: 1, writeResult: { stderr: 'sh: 1: rediscli: not found' } },
    '',
    /^mistake: the shell cannot run 'write'/,
  ],
  ['answers reads, and refuses every write', { writeFails: 1 }, '', /^mistake: 'write' has never succeeded/],
  [
    "the client's shell cannot reach",
    { writeFails: 1, writeResult: { isShellBroken: true } },
    '',
    /^not-judged: Kontiki itself has failed: the client's shell/,
  ],
  [
    'keeps exiting in one play of three',
    { exitsAt: LAST_STATE },
    '',
    /^not-judged: in one of three plays .* it has exited 3 times$/,
  ],
  [
    'never takes a write',
    { writeFails: 1, print: () => 'LOADING' },
    '',
    /^not-judged: on new claims, the application took no write for 120 s/,
  ],
  ['is not what the target names', {}, 'target: app=bd', /^mistake: crashStates.target: app=bd matches no Pod/],
  [
    'loses writes while a part of Kontiki has failed',
    { syncsLate: true, instrumentFailure: 'X' },
    '',
    /^not-judged: Kontiki itself has failed: X$/,
  ],
  ['runs in a cluster that ends', { clusterEndsAt: 5 }, '', /^not-judged: the cluster does not answer$/],
];

for (const [title, model, fields, expected] of CASES)
  test(`the verdict on a store that ${title}`, async (t) => {
    const { outcome, reasons } = (await play(t, model, fields)).verdict;
    t.regex(`${outcome}: ${reasons.join('; ')}`, expected);
  });

test('a finding is played twice, ends the run, and names the blocks in flight, the files and the logs', async (t) => {
  const { run, starts, verdict } = await play(t, { syncsLate: true }, ALL_DAMAGE);
  t.is(starts, 2 + run.rounds[0]!.tried + 1);
  t.deepEqual(
    [...verdict.findings[0]!.lines!, ...verdict.notes],
    [
      'in flight: 1 block of (the device), of which 0 reached the disk',
      'since the last good state:',
      '  (the device) has other content',
      'if all blocks in flight had reached the disk:',
      '  (the device) has other content',
      'logs:',
      '  db | its last words',
      'recorded with late commits: the first start and 3 writes, 5 flushes of data, 6 different states',
      'tried: 3 of 6 crash states',
    ],
  );
  t.like(verdict.cases, [{ name: 'crash states with late commits', finding: { cause: 'lost writes after a cut' } }]);
});

test('expect.lostWrites is what each state may lose', async (t) => {
  t.is((await play(t, { syncsLate: true }, '', 'expect: { lostWrites: 1 }')).verdict.outcome, 'passed');
});

test('after an accepted finding the other states are tried, and show the next', async (t) => {
  const accept = 'accept: no recovery after a cut before the first acknowledged write';
  t.like((await play(t, { installsInPlace: true }, '', accept)).verdict, {
    outcome: 'passed',
    reasons: ['no bad state but 1 accepted in all 6 crash states'],
  });
  t.like((await play(t, { installsInPlace: true, syncsLate: true }, '', accept)).verdict, {
    outcome: 'failed',
    findings: [{ isAccepted: true }, { cause: 'lost writes after a cut' }],
  });
});

for (const [name, cause, change] of [
  ['duplicates', 'duplicates', (all: number[]) => [...all, 1]],
  ['reordered', 'reordered writes', (all: number[]) => all.toReversed()],
] as const)
  test(`expect.${name} holds for each state`, async (t) => {
    const model: ModelStore = { print: (all, { start }) => (start >= LAST_STATE ? change(all) : all).join(' ') };
    t.is((await play(t, model)).verdict.outcome, 'passed');
    t.like((await play(t, model, '', `expect: { ${name}: 0 }`)).verdict.findings, [{ cause: `${cause} after a cut` }]);
  });

test('each mistake in crashStates is named with its field', (t) => {
  const { message } = t.throws(() => read('target: db, writes: 0, damage: [torn], comits: late'));
  for (const part of [
    /crashStates.target: /,
    /crashStates.writes: is 0/,
    /damage\[0\]: is 'torn'/,
    /comits: .*commits/,
  ])
    t.regex(message, part);
});
