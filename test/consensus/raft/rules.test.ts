/**
 * Tests user-written Raft rules for experiments: which values each rule may return, and the error for any other value.
 */
import test from 'ava';
import { checkedRules } from '#src/consensus/raft/rule-answers.ts';
import { TODAYS_RULES, type Member, type RaftRules } from '#src/consensus/raft/rules.ts';
import { isKontikiError } from '#src/base/errors.ts';
import { core, leader } from './core.ts';

const member = { id: 'n3' } as Member;
const waiting = { count: 1, ticks: 0 };
const candidate = { id: 'n2', term: 2, lastLogIndex: 0, lastLogTerm: 0, preVote: false };

/** Calls a checked rule that returns `given`, and returns the result. */
function ask(name: keyof RaftRules, given: unknown): unknown {
  const rules = checkedRules({ [name]: () => given });
  return (rules[name] as (...all: unknown[]) => unknown)(member, name === 'favours' ? candidate : waiting);
}

const circle: Record<string, unknown> = {};
circle['itself'] = circle;
const WRONG: [unknown, string][] = [
  [Number.NaN, 'NaN'],
  [-1, '-1'],
  [Infinity, 'Infinity'],
  ['12', '"12"'],
  [12n, '12'],
  [null, 'null'],
  [Promise.reject(new Error('later')), 'a promise'],
  [circle, 'an object'],
  [() => 1, 'a function'],
];
for (const name of Object.keys(TODAYS_RULES) as (keyof RaftRules)[])
  test(`an invalid result of the Raft rule ${name} fails with RAFT_RULE, naming the member and the value`, (t) => {
    const values = name === 'lostLinkWait' ? WRONG : [...WRONG, [undefined, 'undefined'] as const];
    for (const [value, words] of values) {
      const error = t.throws(() => ask(name, value));
      t.true(isKontikiError(error, 'RAFT_RULE'));
      t.true(error?.message.startsWith(`n3: the rule ${name} gave ${words}; it must give `), error?.message);
    }
  });

test('checkedRules passes valid rule results through unchanged', (t) => {
  t.is(ask('electionWait', 0), 0);
  t.is(ask('electionWait', 2.5), 2.5);
  t.is(ask('lostLinkWait', undefined), undefined);
  t.is(ask('stands', false), false);
  t.is(ask('reads', 'wait'), 'wait');
});

test("a Raft core checks its rules' results, and rules can call each other through `this`", (t) => {
  const rules = {
    lostLinkWait: () => 7,
    electionWait(): number {
      return this.lostLinkWait();
    },
  };
  t.is(core({ config: { rules } }).raft.ticksUntilDue(), 7);
  const error = t.throws(() => leader({ config: { rules: { sends: () => 1 as unknown as boolean } } }));
  t.is(error?.message, 'n1: the rule sends gave 1; it must give true or false');
});
