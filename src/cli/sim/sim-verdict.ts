/** Ends each form of `kontiki sim` with the verdict, reports and exit code that experiments have. */
import type { SimEvidence } from '#src/lab/simulated/seed-evidence.ts';
import { decideVerdict, OUTCOME_EXIT_CODES } from '#src/lab/verdict/verdict.ts';
import { type ExperimentReport, VerdictWriter, wordsOfRun } from '../lab/verdict-writer.ts';
import { KONTIKI_INVOCATION } from '#src/local/self.ts';
import { type ParsedFlags, quoteShellWord } from '../usage.ts';

export interface SimResult extends Pick<ExperimentReport, 'json' | 'saved'> {
  evidence: SimEvidence;
  /** By default, the time of this command. */
  tookMs?: number;
  /**
   * True if the time ran out in `--exhaustive`, or in `--mutants` of random runs. That is not judged, but releases have
   * documented the exit code 1 for these two.
   */
  exitsAsFailed?: boolean;
}

export type PrintLine = (line: string) => void;

/** Returns the exit code. @throws UsageError for a report that cannot be written, before `play` is called. */
export async function playToSimVerdict(
  flags: ParsedFlags,
  play: (print: PrintLine) => Promise<SimResult>,
): Promise<number> {
  const writer = await VerdictWriter.open(flags);
  const startedMs = performance.now();
  const { evidence, exitsAsFailed, tookMs, ...report } = await play(writer.print);
  const modes = ['search', 'exhaustive', 'safeguards', 'mutants', 'shrink'].filter((mode) => mode in flags.values);
  const name = ['sim', ...modes].join(' --');
  writer.add(decideVerdict({ ...evidence, title: name, tookMs: tookMs ?? performance.now() - startedMs }));
  const again = `${KONTIKI_INVOCATION} sim ${wordsOfRun(flags).map(quoteShellWord).join(' ')}`;
  const code = await writer.finish({ name, question: '', again, source: '', ...report });
  return exitsAsFailed === true ? OUTCOME_EXIT_CODES.failed : code;
}
