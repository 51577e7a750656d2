/**
 * Explains a command that fails without any output. In `test "$(client …)" = OK` the server's error goes into the
 * comparison, and nobody sees it. So such a command is now and then run with the shell's trace, until it first succeeds.
 *
 * Only some attempts are traced, since the trace can change what a command captures with `2>&1`. Only the last comparison
 * is shown, since the arguments of other commands may be passwords.
 */
import type { ClientCommandResult } from './testbed.ts';

/** One of this many silent failures is traced. */
const TRACE_PERIOD_RUNS = 4;
const COMPARISON_CHARACTERS_MAX = 200;
const TRACE_MARK = '+kontiki-trace:';

export class SilentFailureTracer {
  readonly #command: string;
  #hasSucceeded = false;
  #silentRuns = 0;
  #comparison: string | undefined;

  constructor(command: string) {
    this.#command = command;
  }

  async run(runScript: (script: string) => Promise<ClientCommandResult>): Promise<ClientCommandResult> {
    const result = await (this.#silentRuns < TRACE_PERIOD_RUNS ? runScript(this.#command) : this.#trace(runScript));
    this.#hasSucceeded ||= result.isOk;
    if (this.#hasSucceeded || result.stdout !== '' || result.stderr !== '') return result;
    this.#silentRuns += 1;
    if (this.#comparison === undefined) return result;
    return { ...result, summary: `${result.summary}; a traced attempt ended with: ${this.#comparison}` };
  }

  async #trace(runScript: (script: string) => Promise<ClientCommandResult>): Promise<ClientCommandResult> {
    this.#silentRuns = 0;
    const result = await runScript(`PS4=${TRACE_MARK}; set -x; ${this.#command}`);
    // The summary is replaced in any case, because it has the end of the trace.
    if (result.stderr === undefined) return { ...result, summary: 'it did not end' };
    const last = result.stderr.split(TRACE_MARK).at(-1)!.replaceAll(/\s+/g, ' ').trim();
    this.#comparison = /^(test|'?\[\[?'?) /.test(last) ? last.slice(0, COMPARISON_CHARACTERS_MAX) : undefined;
    return { ...result, stderr: '', summary: `exit code ${result.exitCode}` };
  }
}
