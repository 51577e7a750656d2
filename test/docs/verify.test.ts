/** Tests how `npm run verify` judges the answers of its commands. A stand-in gives them, and one at a time is wrong. */
import test from 'ava';
import { REPLICA_PLANTED_BUGS } from '#src/consensus/replica/replica.ts';
import { type CommandResult, PLANTED_BUGS, type Verification, verify } from '#test/scripts/verify-steps.ts';

const SEED = 100;
const EXPOSING_SEED = 104;
const verdicts = [{ reasons: ['a reason'], checks: [] }];
const PASSED: CommandResult = { code: 0, output: '', report: { outcome: 'passed', verdicts, failedSeeds: [] } };
const FAILED: CommandResult = {
  code: 1,
  output: '5 events, trace 1234abcd',
  report: { outcome: 'failed', verdicts, failedSeeds: [EXPOSING_SEED] },
};
const CRASHED: CommandResult = { code: 1, output: 'TypeError' };

function answerRightly(command: string): CommandResult {
  const first = Number(/--seed (\d+)/.exec(command)?.[1]);
  const count = Number(/--seeds (\d+)/.exec(command)?.[1] ?? 1);
  return command.includes('--mutation') && first <= EXPOSING_SEED && EXPOSING_SEED < first + count ? FAILED : PASSED;
}

const answering = (answer: (command: string) => CommandResult | false): Pick<Verification, 'kontiki'> => ({
  kontiki: (args) => Promise.resolve(answer(args.join(' ')) || answerRightly(args.join(' '))),
});

const judging = (codes: { real: number; planted: number }): Pick<Verification, 'findJudge'> => ({
  findJudge: () =>
    Promise.resolve((first) => {
      const code = first === '-plant' ? codes.planted : codes.real;
      return Promise.resolve({ code, output: code === 1 ? 'group a is not linearizable' : '' });
    }),
});

async function run(changes: Partial<Verification>): Promise<{ code: number; output: string }> {
  const lines: string[] = [];
  const code = await verify({
    seed: SEED,
    ...answering(() => false),
    ...judging({ real: 0, planted: 1 }),
    runCluster: () => Promise.resolve({ ...PASSED, output: 'today  failovers  3', history: 'history.jsonl' }),
    print: (line) => lines.push(line),
    ...changes,
  });
  return { code, output: lines.join('\n') };
}

test('verify passes if every command answers as it should', async (t) => {
  const { code, output } = await run({});
  t.is(code, 0);
  t.regex(output, /✔ verify: 5 passed$/);
});

test('without Go, verify says that Porcupine has examined nothing', async (t) => {
  const { code, output } = await run({ findJudge: () => Promise.resolve('no Go') });
  t.is(code, 0);
  t.regex(output, /not examined: no Go[^]*4 passed, 1 not examined$/);
});

test('the bugs that verify plants exist', (t) => {
  for (const bug of Object.keys(PLANTED_BUGS)) t.true((REPLICA_PLANTED_BUGS as readonly string[]).includes(bug), bug);
});

let traces = 0;
const withNewTrace = (): CommandResult => ({ ...FAILED, output: `5 events, trace ${(traces += 1)}` });

for (const [what, changes, message] of [
  ['a fresh seed fails', answering((command) => command.includes('--tier nodes') && FAILED), /did not pass/],
  ['a planted bug is not caught', answering((command) => command.includes('noop') && PASSED), /noop was not caught/],
  ['a planted bug only crashes', answering((command) => command.includes('noop') && CRASHED), /without a verdict/],
  ['the control fails', answering((command) => command.endsWith(`${EXPOSING_SEED}`) && FAILED), /also fails without/],
  ['the replay differs', answering((command) => command.includes('104 --mutation') && withNewTrace()), /runs differ/],
  ['the cluster fails', { runCluster: () => Promise.resolve({ ...FAILED, history: '' }) }, /experiment did not pass/],
  ['no fault has an effect', { runCluster: () => Promise.resolve({ ...PASSED, history: '' }) }, /shows nothing/],
  ['Porcupine rejects the history', judging({ real: 1, planted: 1 }), /was not accepted/],
  ['Porcupine cannot decide', judging({ real: 2, planted: 1 }), /was not accepted/],
  ['Porcupine accepts a stale read', judging({ real: 0, planted: 0 }), /was not rejected/],
] as const)
  test(`verify exits with 1 if ${what}`, async (t) => {
    const { code, output } = await run(changes);
    t.is(code, 1);
    t.regex(output, message);
    t.regex(output, /✘ verify: \d passed, 1 failed/);
  });
