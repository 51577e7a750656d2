/**
 * The steps of `npm run verify`. A step runs `kontiki` commands, and decides from their exit codes and verdicts whether
 * a claim holds. The commands are passed in, so a test can supply their answers.
 * Read next: verify.ts.
 */
import type { Judge } from '#test/support/judge.ts';

/** The part of a command's `--json` report that the steps read. */
export interface CommandReport {
  outcome: string;
  verdicts: { reasons: string[]; checks: { name: string; unit: string; applied: number }[] }[];
  failedSeeds?: number[];
  faults?: Record<string, number>;
}

export interface CommandResult {
  code: number;
  output: string;
  /** Missing if the command ended before it had a verdict. */
  report?: CommandReport;
}

export interface Verification {
  seed: number;
  kontiki: (args: string[]) => Promise<CommandResult>;
  /** Runs the experiment on real processes, and returns the file of the clients' history too. */
  runCluster: () => Promise<CommandResult & { history: string }>;
  /** Returns Porcupine's program, or the reason why it is not available. */
  findJudge: () => Promise<Judge | string>;
  print: (line: string) => void;
}

/** Three classic mistakes, each of which about a third of the hostile seeds expose. */
export const PLANTED_BUGS = {
  'commit-old-term-by-counting': 'a leader commits an entry of an older term by counting its copies',
  'vote-for-shorter-log': 'a member votes for a candidate that lacks entries',
  'read-before-noop': 'a new leader answers reads before it has committed an entry',
};
const CONSENSUS_SEEDS = 8;
const NODE_SEEDS = 2;
const BATCH_SEEDS = 2;
const PLANTED_SEEDS_MAX = 50;
const LAST_LINES = 8;

const NOT_SHOWN = `This does not show:
  - that there are no bugs: a few seeds are a sample, and all checkers but Porcupine share their authors with the code
  - real power cuts, containers, volumes or several machines: 'npm run test:long', as root
  - that Kontiki behaves as Kubernetes does: 'npm run test:kubernetes'
There has been no independent audit, no known use in production, and no run of Kubernetes' conformance tests.`;

/** A simulated run in which a planted bug broke a check. */
interface CaughtBug {
  args: string[];
  result: CommandResult;
}

const simArgs = (tier: string, profile: string, seed: number): string[] =>
  `sim --tier ${tier} --profile ${profile} --seed ${seed}`.split(' ');
const reasonOf = ({ report }: CommandResult): string => report?.verdicts.flatMap((one) => one.reasons).join('; ') ?? '';
/** The simulator's hash of all events of a run. */
const traceOf = ({ output }: CommandResult): string | undefined => /, trace (\w+)/.exec(output)?.[1];
const lastLinesOf = (output: string): string => output.trimEnd().split('\n').slice(-LAST_LINES).join('\n');
const checksOf = ({ report }: CommandResult) => report?.verdicts.flatMap((one) => one.checks) ?? [];

const formatChecks = (result: CommandResult): string =>
  `checked: ${checksOf(result)
    .map(({ name, applied }) => `${name} (${applied.toLocaleString('en-US')})`)
    .join(', ')}`;

/** @throws Error unless the exit code and the verdict agree on the outcome. A crash also exits with 1, but has no verdict. */
function expectOutcome(result: CommandResult, outcome: 'passed' | 'failed', otherwise: string): void {
  if (result.code !== (outcome === 'passed' ? 0 : 1) || result.report?.outcome !== outcome)
    throw new Error(`${otherwise} (exit code ${result.code})\n${lastLinesOf(result.output)}`);
}

async function playFreshSeeds({ seed, kontiki, print }: Verification): Promise<void> {
  for (const [what, tier, profile, count] of [
    ['Raft, log and store', 'consensus', 'hostile', CONSENSUS_SEEDS],
    ['whole nodes', 'nodes', 'flaky', NODE_SEEDS],
  ] as const) {
    const seeds = `seeds ${seed} to ${seed + count - 1}`;
    const result = await kontiki([...simArgs(tier, profile, seed), '--seeds', `${count}`]);
    expectOutcome(result, 'passed', `${what}: ${seeds} did not pass`);
    const faults = Object.values(result.report?.faults ?? {}).reduce((sum, one) => sum + one, 0);
    print(`${what}: ${seeds} pass, with ${faults.toLocaleString('en-US')} faults`);
    print(`  ${formatChecks(result)}`);
  }
}

async function findExposingSeed({ seed, kontiki }: Verification, bug: string): Promise<number> {
  for (let first = seed; first < seed + PLANTED_SEEDS_MAX; first += BATCH_SEEDS) {
    const args = [...simArgs('consensus', 'hostile', first), '--seeds', `${BATCH_SEEDS}`, '--mutation', bug];
    const result = await kontiki(args);
    const [failed] = result.report?.failedSeeds ?? [];
    if (failed !== undefined) return failed;
    expectOutcome(result, 'passed', `the search for ${bug} ended without a verdict`);
  }
  throw new Error(`${bug} was not caught in ${PLANTED_SEEDS_MAX} seeds from ${seed}`);
}

async function catchPlantedBug(verification: Verification, bug: string, meaning: string): Promise<CaughtBug> {
  const { kontiki, print } = verification;
  print(`${bug}: ${meaning}`);
  const control = simArgs('consensus', 'hostile', await findExposingSeed(verification, bug));
  const args = [...control, '--mutation', bug];
  const result = await kontiki(args);
  expectOutcome(result, 'failed', `${bug} was not caught when its seed ran alone`);
  print(`  caught in ${reasonOf(result)}`);
  expectOutcome(await kontiki(control), 'passed', 'the seed also fails without the planted bug');
  print('  control: the same seed passes without the bug');
  return { args, result };
}

async function replayFailure({ kontiki, print }: Verification, { args, result }: CaughtBug): Promise<void> {
  print(`npm run -s kontiki -- ${args.join(' ')}`);
  const again = await kontiki(args);
  expectOutcome(again, 'failed', 'the failure did not recur');
  const [first, second] = [result, again].map((one) => `trace ${traceOf(one)}, ${reasonOf(one)}`);
  if (traceOf(result) === undefined || first !== second) throw new Error(`the runs differ:\n${first}\n${second}`);
  print(`a new process finds the same violation, with the same hash of all events: ${traceOf(again)}`);
}

async function judgeRealCluster({ runCluster, print }: Verification): Promise<string> {
  const result = await runCluster();
  expectOutcome(result, 'passed', 'the experiment did not pass');
  const failovers = Number(/ failovers +(\d+)/.exec(result.output)?.[1] ?? 0);
  if (failovers === 0) throw new Error('no fault has replaced the leader, so the run shows nothing');
  print(`the leader was replaced ${failovers} times, and Kontiki's own checkers accept the answers`);
  print(`  ${formatChecks(result)}`);
  return result.history;
}

async function askPorcupine({ print }: Verification, judge: Judge, history: string): Promise<void> {
  const { code, output } = await judge(history);
  if (code !== 0) throw new Error(`the history was not accepted (exit code ${code})\n${lastLinesOf(output)}`);
  print(`accepted: ${output.match(/\d+ (?:operations judged|watch events)/g)?.join(', ')}`);
  const control = await judge('-plant', 'stale', history);
  if (control.code !== 1 || !control.output.includes('is not linearizable'))
    throw new Error(`a planted stale read was not rejected\n${lastLinesOf(control.output)}`);
  print('control: the same history with one stale read planted is rejected');
}

/** Runs all steps, and returns the exit code: 1 if one has failed. A step that cannot run is reported as not examined. */
export async function verify(given: Verification): Promise<number> {
  const print = (text: string): void => given.print(text.replaceAll(/^/gm, '   '));
  const verification = { ...given, print };
  const counts = { passed: 0, failed: 0, 'not examined': 0 };
  /** `run` returns a reason if it could examine nothing. */
  const step = async (title: string, run: () => Promise<string | void>): Promise<void> => {
    given.print(`\n${title}`);
    try {
      const reason = await run();
      counts[typeof reason === 'string' ? 'not examined' : 'passed'] += 1;
      print(typeof reason === 'string' ? `? not examined: ${reason}` : '✔ passed');
    } catch (error) {
      counts.failed += 1;
      print(`✘ failed: ${(error as Error).message}`);
    }
  };
  const caught: CaughtBug[] = [];
  let history: string | undefined;

  await step('1. The production code in the simulator, under faults', () => playFreshSeeds(verification));
  await step('2. The same checks catch bugs that are planted in Raft', async () => {
    for (const [bug, meaning] of Object.entries(PLANTED_BUGS))
      caught.push(await catchPlantedBug(verification, bug, meaning));
  });
  await step('3. A seed replays a failure', async () =>
    caught[0] === undefined ? 'no bug was caught' : await replayFailure(verification, caught[0]),
  );
  await step('4. Three real processes, whose leader is cut off, paused and killed', async () => {
    history = await judgeRealCluster(verification);
  });
  await step(
    "5. Porcupine, an outside checker, judges the clients' history with Kontiki's model of the API",
    async () => {
      if (history === undefined) return 'step 4 has failed';
      const judge = await given.findJudge();
      return typeof judge === 'string' ? judge : await askPorcupine(verification, judge, history);
    },
  );

  const totals = Object.entries(counts).flatMap(([outcome, count]) => (count > 0 ? `${count} ${outcome}` : []));
  given.print(`\n${NOT_SHOWN}\n\n${counts.failed > 0 ? '✘' : '✔'} verify: ${totals.join(', ')}`);
  return counts.failed > 0 ? 1 : 0;
}
