/**
 * Runs a comparison of Kontiki with a peer, and with an earlier commit if one is named: it prepares the programs, lets
 * the benchmark measure its rounds, prints the table, and judges the run by the kept one. A ratio is the median of the
 * rounds' ratios, so it can differ from the quotient of the columns.
 */
import { bundleCheckout, OWN_CHECKOUT, prepareEarlierCheckout } from './checkouts.ts';
import { comparisonTable } from './comparison-table.ts';
import { describeRun, judgeAndKeep, keptRunFile, requireCommittedSource, type Run } from './kept-runs.ts';
import { row, titles } from './load.ts';
import { Rounds, type Row } from './rounds.ts';

const KEPT_ROUNDS_MIN = 3;

export type Contender =
  | { role: 'peer'; name: string }
  | { role: 'kontiki' | 'earlier'; name: string; checkout: string };

export interface ComparisonOptions {
  quick: boolean;
  only: string[];
  rounds: number | undefined;
  keep: boolean;
  /** An earlier commit, which is measured as a further side. */
  beside: string | undefined;
}

interface Comparison {
  /** The benchmark's name. Its kept run is kept/NAME.json. */
  name: string;
  peerName: string;
  load: object;
  /** False if `load` is not that of the published figures. */
  isFullLoad: boolean;
  rows: readonly Row[];
  measure(rounds: Rounds, sides: Contender[]): Promise<void>;
}

/** Sets the exit code to 1 if a round failed, or if the peer was far slower than in the kept run. */
export async function runComparison(comparison: Comparison, options: ComparisonOptions): Promise<void> {
  const { name, load, rows } = comparison;
  const { quick, only, keep, beside, rounds: count = quick ? 1 : KEPT_ROUNDS_MIN } = options;
  const beganMs = performance.now();
  const elapsed = (): string => new Date(performance.now() - beganMs).toISOString().slice(11, 19);
  const rounds = new Rounds(count, (line) => console.error(`${elapsed()} ${line}`));
  if (keep && (!comparison.isFullLoad || only.length > 0 || count < KEPT_ROUNDS_MIN))
    throw new Error(
      `--keep needs a whole run of ${KEPT_ROUNDS_MIN} rounds or more; leave out --quick, --only and sizes`,
    );
  if (keep) requireCommittedSource();

  const earlier = beside === undefined ? undefined : prepareEarlierCheckout(beside);
  bundleCheckout(OWN_CHECKOUT);
  const sides: Contender[] = [
    { role: 'kontiki', name: 'Kontiki', checkout: OWN_CHECKOUT },
    { role: 'peer', name: comparison.peerName },
  ];
  if (earlier) sides.push({ role: 'earlier', name: earlier.commit.slice(0, 8), checkout: earlier.checkout });
  const source = describeRun([name, ...(beside === undefined ? [] : ['--beside', beside])]);
  const { version, commit, machine } = source;
  console.log(`Hardware: ${machine}\nKontiki: ${version}, ${commit.slice(0, 8)}, on Node ${process.versions.node}`);
  for (const peer of new Set(rows.map((one) => one.peer))) console.log(`Peer: ${peer}`);
  console.log(`Load: ${JSON.stringify(load)}\nRounds: ${count}\n`);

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
  const file = keptRunFile(name);
  const { lines, isValid } = judgeAndKeep(run, { file, rows, failures: rounds.failures, keep });
  console.log(`\nThe run took ${elapsed()}.\n${lines.join('\n')}`);
  if (!isValid) process.exitCode = 1;
}
