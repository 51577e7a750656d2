/** Writes the verdicts of any experiment: to the terminal, to the files that flags name, and as the exit code. */
import { readTextFile } from '#src/host/user-files.ts';
import { renderVerdictPage, type VerdictPage } from '#src/lab/verdict/html.ts';
import { formatVerdictsAsJunit } from '#src/lab/verdict/junit.ts';
import { verdictOfError } from '#src/lab/verdict/mistakes.ts';
import { formatVerdict } from '#src/lab/verdict/text.ts';
import { type LabVerdict, OUTCOME_EXIT_CODES, type VerdictOutcome, worstOutcome } from '#src/lab/verdict/verdict.ts';
import { type CommandOutput, resolveOutputFlags, writeCommandOutputs } from '../output-flags.ts';
import { KONTIKI_INVOCATION } from '#src/local/self.ts';
import { type ParsedFlags, quoteShellWord, UsageError } from '../usage.ts';
import { SPREAD_FLAGS } from './spread/flags.ts';

export const VERDICT_FLAGS = {
  json: { type: 'string', value: 'FILE', meaning: 'write the verdicts and all results (- for stdout)' },
  junit: { type: 'string', value: 'FILE', meaning: 'write a JUnit report (- for stdout)' },
  html: { type: 'string', value: 'FILE', meaning: 'write a self-contained report' },
  findings: { type: 'string', value: 'DIR', default: 'findings', meaning: 'the folder for findings' },
  quiet: { type: 'boolean', meaning: 'do not show progress' },
} as const;

export interface ExperimentReport extends VerdictPage {
  /** Returns the engine's own fields of the JSON. */
  json?: () => object;
  /** What `--json` gets in place of the verdicts: a case or a table, whose form programs rely on. With null it gets no file. */
  saved?: object | null;
  /** The texts of the engine's own output flags. */
  texts?: Readonly<Record<string, () => string>>;
}

/** The writer of this process's command, until it has written its files. */
let unwritten: { writer: VerdictWriter; ownFlags: readonly string[]; name: string } | undefined;

export class VerdictWriter {
  readonly #outputs: readonly CommandOutput[];
  readonly #verdicts: LabVerdict[] = [];

  /** Checks that the files can be written, before any run. `ownFlags` are the engine's own output flags. @throws UsageError. */
  static async open(flags: ParsedFlags, ownFlags: readonly string[] = []): Promise<VerdictWriter> {
    const writer = new VerdictWriter(await resolveOutputFlags(flags, [...ownFlags, 'html', 'json', 'junit']));
    unwritten = { writer, ownFlags, name: flags.positionals[0] ?? 'experiment' };
    return writer;
  }

  /** If `command` throws after it has opened a writer, the reports get the error, so that CI does not read older ones. */
  static async reportingErrors(command: () => Promise<number>): Promise<number> {
    try {
      return await command();
    } catch (error) {
      if (unwritten !== undefined) {
        const { writer, ownFlags, name } = unwritten;
        const reporter = new VerdictWriter(writer.#outputs.filter(({ flag }) => !ownFlags.includes(flag)));
        const verdict = verdictOfError(name, error);
        reporter.#verdicts.push(
          ...writer.#verdicts,
          error instanceof UsageError ? { ...verdict, outcome: 'mistake' } : verdict,
        );
        await reporter.writeFiles({ name, question: '', again: '', source: '' });
      }
      throw error;
    } finally {
      unwritten = undefined;
    }
  }

  private constructor(outputs: readonly CommandOutput[]) {
    this.#outputs = outputs;
  }

  /** Prints over the line of progress, unless a flag has taken the standard output. */
  readonly print = (text: string): void => {
    if (process.stderr.isTTY) process.stderr.write('\r\x1b[K');
    if (!this.#outputs.some(({ isStdout }) => isStdout)) console.log(text);
  };

  /** Prints the verdict at once, so that a full disk or a second Ctrl-C loses only the files. */
  add(judged: LabVerdict, notes: readonly string[] = [], { isBrief = false } = {}): void {
    const verdict = {
      ...judged,
      notes: [...notes, ...judged.notes],
      ...(judged.brief && { brief: [...notes, ...judged.brief] }),
    };
    this.#verdicts.push(verdict);
    this.print(`${formatVerdict(verdict, { isBrief }).join('\n')}\n`);
  }

  /** Writes the files, and returns the exit code. A file that cannot be written is no finding, and no pass either. */
  async finish(report: ExperimentReport): Promise<number> {
    const isWritten = await this.writeFiles(report);
    return OUTCOME_EXIT_CODES[worstOutcome([this.#outcome(), isWritten ? 'passed' : 'not-judged'])];
  }

  /** Returns false if a file could not be written. */
  writeFiles(report: ExperimentReport): Promise<boolean> {
    unwritten = undefined;
    const verdicts = this.#verdicts;
    const { name, saved } = report;
    const outputs = this.#outputs.filter(({ flag }) => flag !== 'json' || saved !== null);
    return writeCommandOutputs(outputs, {
      ...report.texts,
      json: () => `${JSON.stringify(saved ?? { name, outcome: this.#outcome(), verdicts, ...report.json?.() })}\n`,
      junit: () => formatVerdictsAsJunit(verdicts),
      html: () => renderVerdictPage(verdicts, report),
    });
  }

  #outcome(): VerdictOutcome {
    return worstOutcome(this.#verdicts.map(({ outcome }) => outcome));
  }
}

/** Returns the flags that repeat a run without writing its reports. */
export const wordsOfRun = ({ given = [] }: ParsedFlags): string[] =>
  given.flatMap(({ name, value }) =>
    name in VERDICT_FLAGS || name in SPREAD_FLAGS ? [] : [`--${name}`, ...(value === undefined ? [] : [value])],
  );

/** Returns the command that repeats this run, and the text of its file. */
export function reportOfRun(path: string, flags: ParsedFlags): Pick<VerdictPage, 'again' | 'source'> {
  return {
    again: `${KONTIKI_INVOCATION} lab run ${[path, ...wordsOfRun(flags)].map(quoteShellWord).join(' ')}`,
    source: readTextFile(path),
  };
}
