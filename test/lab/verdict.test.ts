import test from 'ava';
import { renderVerdictPage } from '#src/lab/verdict/html.ts';
import { formatVerdictsAsJunit } from '#src/lab/verdict/junit.ts';
import { formatVerdict } from '#src/lab/verdict/text.ts';
import { decideVerdict, type LabEvidence, type VerdictOutcome, worstOutcome } from '#src/lab/verdict/verdict.ts';

const APPLIED = { name: 'reads', unit: 'read', applied: 1200 };
const IDLE = { name: 'order', unit: 'state', applied: 0, whyNot: 'one client' };
const KNOWN = { cause: 'lost after power', message: '3 writes are lost' };
const NEW = { cause: 'stale after kill', message: 'a read is <stale>' };

const verdictOf = (evidence: Partial<LabEvidence>) =>
  decideVerdict({ title: 'shop', tookMs: 1, summary: 'fine', checks: [APPLIED], models: ['disks'], ...evidence }, [
    'lost after *',
  ]);

const OUTCOMES: [string, Partial<LabEvidence>, VerdictOutcome][] = [
  ['a check that never applied beside one that did', { checks: [APPLIED, IDLE] }, 'passed'],
  ['a required check that never applied', { checks: [APPLIED, { ...IDLE, isRequired: true }] }, 'not-judged'],
  [
    'a required check that applied in one of two runs',
    {
      checks: [
        { ...IDLE, isRequired: true },
        { ...IDLE, applied: 1 },
      ],
    },
    'passed',
  ],
  ['no check that applied', { checks: [IDLE] }, 'not-judged'],
  ['an accepted finding', { findings: [KNOWN], cases: [{ name: 'first', finding: KNOWN }] }, 'passed'],
  ['an accepted finding and a doubt', { findings: [KNOWN], doubts: ['out of time'] }, 'not-judged'],
  [
    'a new finding after an accepted one',
    { findings: [KNOWN, NEW], cases: [{ name: 'first', finding: KNOWN }] },
    'failed',
  ],
  [
    'a finding and a doubt',
    { findings: [NEW], doubts: ['out of time'], cases: [{ name: 'first', finding: NEW }] },
    'failed',
  ],
  ['a finding and a mistake', { findings: [NEW], mistakes: ['no such command'] }, 'mistake'],
];

for (const [what, evidence, outcome] of OUTCOMES)
  test(`a run with ${what} is '${outcome}' in every form of its verdict`, (t) => {
    const verdict = verdictOf(evidence);
    t.is(verdict.outcome, outcome);
    t.is(formatVerdict(verdict)[0]!.startsWith('✔'), outcome === 'passed');
    const [failures, errors] = { passed: [0, 0], failed: [1, 0], mistake: [0, 1], 'not-judged': [0, 1] }[outcome];
    t.regex(formatVerdictsAsJunit([verdict]), new RegExp(`failures="${failures}" errors="${errors}"`));
    const page = renderVerdictPage([verdict], { name: 'shop', question: '', again: '', source: '' });
    t.is(page.includes('class="good"'), outcome === 'passed');
    t.false(page.includes('<stale>'));
  });

test('a verdict groups its findings by cause, and claims only the checks that applied', (t) => {
  t.deepEqual(formatVerdict(verdictOf({ checks: [APPLIED, IDLE], findings: [KNOWN, NEW, NEW] })), [
    '✘ shop: a read is <stale>',
    '  cause: "stale after kill", 2 times',
    '  accepted: "lost after power"',
    '  checked: reads (1,200 reads)',
    '  never applied: order (one client)',
    '  models, not the production code: disks',
  ]);
});

test('a pass names an accepted cause that did not occur', (t) => {
  t.deepEqual(verdictOf({}).notes, ["! 'accept' has 'lost after *', and no finding here has that cause"]);
});

test('an experiment without any verdict is not judged', (t) => {
  t.is(worstOutcome([]), 'not-judged');
});
