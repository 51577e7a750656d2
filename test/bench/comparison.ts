/**
 * Runs a comparison of Kontiki with a peer, and with an earlier commit if one is named: it prepares the programs, lets
 * the benchmark measure its rounds, prints the table, and judges the run by the kept one.
 */
import { bundleCheckout, OWN_CHECKOUT, prepareEarlierCheckout } from './checkouts.ts';
import { comparisonTable } from './comparison-table.ts';
import { describeRun, judgeAndKeep, keptRunFile, requireCommittedSource, type Run } from './kept-runs.ts';
import { row, titles } from './load.ts';
import { publishFigures } from './published-figures.ts';
import { Rounds, type Row } from './rounds.ts';

const KEPT_ROUNDS_MIN = 3;
/** An even number, so that each side goes first equally often. */
const ROUNDS = 4;

export interface KontikiContender {
  role: 'kontiki' | 'control' | 'earlier';
  name: string;
  checkout: string;
  /** Further variables for its servers. */
  environment?: Record<string, string>;
}

export type Contender = KontikiContender | { role: 'peer' | 'floor'; name: string };

export const KONTIKI: KontikiContender = { role: 'kontiki', name: 'Kontiki', checkout: OWN_CHECKOUT };
export const CONTROL: KontikiContender = { role: 'control', name: 'a second Kontiki', checkout: OWN_CHECKOUT };

const formatElapsed = (ms: number): string => new Date(ms).toISOString().slice(11, 19);
export const printProgress = (line: string): void => console.error(`${formatElapsed(performance.now())} ${line}`);

export interface ComparisonOptions {
  quick: boolean;
  only: string[];
  rounds: number | undefined;
  keep: boolean;
  /** An earlier commit, which is measured as a further side. */
  beside: string | undefined;
  /** Whether this checkout is measured a second time, as a further side. */
  control: boolean;
}

interface Comparison {
  /** The benchmark's name. Its kept run is kept/NAME.json. */
  name: string;
  /** The sides that Kontiki is always compared with. */
  others: Contender[];
  load: object;
  /** False if `load` is not that of the published figures. */
  isFullLoad: boolean;
  rows: readonly Row[];
  measure(rounds: Rounds, sides: Contender[]): Promise<void>;
}

/** Sets the exit code to 1 if a round failed, or if the peer was far slower than in the kept run. */
export async function runComparison(comparison: Comparison, options: ComparisonOptions): Promise<void> {
  const { name, load, rows } = comparison;
  const { quick, only, keep, beside, rounds: count = quick ? 1 : ROUNDS } = options;
  const beganMs = performance.now();
  const rounds = new Rounds(count, printProgress);
  if (keep && (!comparison.isFullLoad || only.length > 0 || count < KEPT_ROUNDS_MIN))
    throw new Error(
      `--keep needs a whole run of ${KEPT_ROUNDS_MIN} rounds or more; leave out --quick, --only and sizes`,
    );
  const source = describeRun([
    name,
    ...(count === ROUNDS ? [] : ['--rounds', String(count)]),
    ...(options.control ? ['--control'] : []),
    ...(beside === undefined ? [] : ['--beside', beside]),
  ]);
  const { version, commit, machine } = source;
  if (keep) requireCommittedSource(commit);

  const earlier = beside === undefined ? undefined : prepareEarlierCheckout(beside);
  bundleCheckout(OWN_CHECKOUT);
  const sides = [KONTIKI, ...comparison.others];
  if (options.control && !sides.includes(CONTROL)) sides.push(CONTROL);
  if (earlier) sides.push({ role: 'earlier', name: earlier.commit.slice(0, 8), checkout: earlier.checkout });
  console.log(`Hardware: ${machine}\nKontiki: ${version}, ${commit.slice(0, 8)}, on Node ${process.versions.node}`);
  for (const peer of new Set(rows.map((one) => one.peer))) console.log(`Peer: ${peer}`);
  console.log(`Rounds: ${count}\n`);

  try {
    await comparison.measure(rounds, sides);
  } finally {
    // An interrupted run also shows what it has measured.
    const [head = [], ...lines] = comparisonTable(rows, sides, rounds.samples);
    console.log();
    titles(head);
    for (const line of lines) row(line);
  }
  const run: Run = {
    ...source,
    ...(earlier && { earlierCommit: earlier.commit }),
    load,
    tables: [comparisonTable(rows, sides, rounds.samples)],
    rows: Object.fromEntries(rows.map(({ title, peer }) => [title, { beside: peer, ...rounds.samples.get(title) }])),
  };
  if (keep) requireCommittedSource(commit);
  const file = keptRunFile(name);
  const { lines, isValid } = judgeAndKeep(run, { file, rows, failures: rounds.failures, keep });
  console.log(`\nThe run took ${formatElapsed(performance.now() - beganMs)}.\n${lines.join('\n')}`);
  if (!isValid) process.exitCode = 1;
  else if (keep) publishFigures();
}
