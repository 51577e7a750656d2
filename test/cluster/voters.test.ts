/**
 * Table-driven tests of the pure function that chooses the voters. Each row has a situation and the expected decision.
 */
import test from 'ava';
import {
  decideVoters,
  describeAbsentMembers,
  describeFaultTolerance,
  desiredVoterCount,
  type VoterDecisionInput,
} from '#src/cluster/voters.ts';

interface Situation {
  voters: string;
  standbys?: string;
  /** The unresponsive members, and for how many seconds each has been so. */
  silent?: Record<string, number>;
  /** The members that have not caught up. */
  behind?: string[];
  zones?: Record<string, string>;
  held?: string[];
}

function viewOf({
  voters,
  standbys = '',
  silent = {},
  behind = [],
  zones = {},
  held = [],
}: Situation): VoterDecisionInput {
  const list = (text: string): string[] => text.split(' ').filter((id) => id !== '');
  const members = [...list(voters), ...list(standbys)];
  const leader = members[0] ?? '';
  return {
    leader,
    voters: list(voters),
    standbys: list(standbys),
    progress: Object.fromEntries(
      members
        .filter((id) => id !== leader)
        .map((id) => [
          id,
          { matchIndex: 1000, caughtUp: !behind.includes(id), lastContactMs: (silent[id] ?? 0) * 1000 },
        ]),
    ),
    zones,
    held: new Set(held),
    replaceAfterMs: 30_000,
  };
}

const situations: [name: string, situation: Situation, decision: string][] = [
  ['a single node stays the only voter', { voters: 'a' }, 'none'],
  ['the second of two nodes is promoted to voter', { voters: 'a', standbys: 'b' }, 'a b: b caught up; 2 voters'],
  [
    'of three nodes, both standbys are promoted in one change',
    { voters: 'a', standbys: 'b c' },
    'a b c: b and c caught up; 3 voters',
  ],
  [
    'of three nodes, no standby is promoted while one is still catching up',
    { voters: 'a', standbys: 'b c', behind: ['c'] },
    'none',
  ],
  [
    'of three nodes, one standby is promoted alone when the other standby is lost',
    { voters: 'a', standbys: 'b c', silent: { c: 60 } },
    'a b: b caught up; 2 voters',
  ],
  ['four nodes keep three voters', { voters: 'a b c', standbys: 'd' }, 'none'],
  ['five nodes get five voters', { voters: 'a b c', standbys: 'd e' }, 'a b c d e: d and e caught up; 5 voters'],
  ['seven nodes keep five voters', { voters: 'a b c d e', standbys: 'f g' }, 'none'],
  ['an unresponsive standby is not promoted', { voters: 'a', standbys: 'b', silent: { b: 5 } }, 'none'],
  ['a briefly unresponsive voter is not replaced', { voters: 'a b c', standbys: 'd', silent: { c: 29 } }, 'none'],
  [
    'a lost voter is replaced by a standby, in one change',
    { voters: 'a b c', standbys: 'd', silent: { c: 31 } },
    'a b d: c has been unreachable for 31s; promoting d',
  ],
  [
    'two lost voters are replaced by two standbys in one change',
    { voters: 'a b c d e', standbys: 'f g', silent: { d: 40, e: 50 } },
    'a b c f g: d and e have been unreachable for 40s; promoting f and g',
  ],
  [
    'a lost voter is replaced by the standby in its zone',
    { voters: 'a b c', standbys: 'd e', silent: { c: 31 }, zones: { a: 'x', b: 'y', c: 'z', d: 'x', e: 'z' } },
    'a b e: c has been unreachable for 31s; promoting e',
  ],
  [
    'without a standby, a lost voter is only reported',
    { voters: 'a b c', silent: { c: 31 } },
    'wait: c has been unreachable for 31s; no non-voting member is ready to replace it',
  ],
  [
    'a standby that is behind does not replace a lost voter',
    { voters: 'a b c', standbys: 'd', silent: { c: 31 }, behind: ['d'] },
    'wait: c has been unreachable for 31s; no non-voting member is ready to replace it',
  ],
  [
    'a lost voter is not replaced while the current voters have no majority',
    { voters: 'a b c', standbys: 'd', silent: { b: 10, c: 31 } },
    'wait: c has been unreachable for 31s; promoting d, but only 1 of the 3 current voters can be reached',
  ],
  [
    'five voters shrink to three when two are lost',
    { voters: 'a b c d e', silent: { d: 31, e: 31 } },
    'a b c: d and e have been unreachable for 31s; a, b and c remain voters',
  ],
  ['a returning member stays a standby when there are enough voters', { voters: 'a b d', standbys: 'c' }, 'none'],
  ['a member that the operator demoted stays a standby', { voters: 'a b', standbys: 'c', held: ['c'] }, 'none'],
  ['four voters are reduced to three', { voters: 'a b c d' }, 'a c d: 3 voters are enough for 4 members; b stands by'],
  [
    'when four voters are reduced to three, the unresponsive voter is demoted',
    { voters: 'a b c d', silent: { d: 10 } },
    'a b c: 3 voters are enough for 4 members; d stands by',
  ],
  [
    'a standby in a zone without a voter replaces a voter of a zone that has two',
    { voters: 'a b c', standbys: 'd', zones: { a: 'x', b: 'x', c: 'y', d: 'z' } },
    "a c d: d votes instead of b: its zone 'z' had no voter",
  ],
  [
    'the voters stay unchanged when every zone has one',
    { voters: 'a b c', standbys: 'd', zones: { a: 'x', b: 'y', c: 'z', d: 'z' } },
    'none',
  ],
];

for (const [name, situation, wanted] of situations) {
  test(name, (t) => {
    const decision = decideVoters(viewOf(situation));
    const told =
      decision.type === 'none'
        ? 'none'
        : decision.type === 'wait'
          ? `wait: ${decision.reason}`
          : `${decision.voters.join(' ')}: ${decision.reason}`;
    t.is(told, wanted);
  });
}

test('decideVoters proposes no further change once its decision is applied', (t) => {
  for (const [name, situation] of situations) {
    const before = viewOf(situation);
    const decision = decideVoters(before);
    if (decision.type !== 'change') continue;
    const standbys = [...before.voters, ...before.standbys].filter((id) => !decision.voters.includes(id));
    const after = decideVoters({ ...before, voters: decision.voters, standbys });
    t.not(after.type, 'change', name);
  }
});

test('desiredVoterCount gives the number of voters for each cluster size, and survivalOf describes their fault tolerance', (t) => {
  t.deepEqual([1, 2, 3, 4, 5, 6, 7, 9].map(desiredVoterCount), [1, 2, 3, 3, 5, 5, 5, 5]);
  t.regex(
    describeFaultTolerance(2),
    /the loss of either stops writes until it is back, and loses nothing; add a third node/,
  );
  t.is(describeFaultTolerance(5), '5 voters: survives the loss of 2');
});

test('describeAbsentMembers reports a member that has been unresponsive for hours, and suggests the command to remove it', (t) => {
  const gone = (hours: number): string[] =>
    describeAbsentMembers({ progress: { n3: { matchIndex: 1, caughtUp: false, lastContactMs: hours * 3_600_000 } } });
  t.deepEqual(gone(0.9), []);
  t.regex(gone(5)[0] ?? '', /^n3 has been silent for 5 h; .* kontiki member remove n3$/);
  t.regex(gone(64)[0] ?? '', /silent for 2 days/);
});
