/**
 * Tells a mistake in a client's command from an application that is still starting. Both make the command fail, but only
 * the application is worth a wait of minutes.
 */
import { runEndError } from './run-control.ts';
import type { ApplicationTestbed, ClientCommandResult } from './testbed.ts';

/** How often a command that has never succeeded must fail like a typo. Once may be a file that is not there yet. */
const MISTYPED_RUNS = 5;
/** What sh, dash, bash and BusyBox print about a missing program or wrong syntax, also from within `$(…)`. */
const SHELL_COMPLAINT = /^(\S*\/)?(ba|da|a)?sh: .*(not found$|syntax error)/im;
/** The same of Python and Node.js, in which the clients of libraries are written. */
const SCRIPT_COMPLAINT = /^(ModuleNotFoundError|NameError|ReferenceError):|^Error.*: Cannot find (module|package)/m;
/** How often `read` is tried while another command has never succeeded. */
const READ_PERIOD_MS = 3000;
/** How long an application that answers reads may refuse the rest, as while it elects a leader or fills a replica. */
const READ_ONLY_MS = 30_000;

type Command = Parameters<ApplicationTestbed['run']>[0];
type Testbed = Pick<ApplicationTestbed, 'nowMs' | 'run' | 'podsOf' | 'explainMissingProgram'>;

export class CommandMistakes {
  readonly #testbed: Testbed;
  readonly #succeeded = new Set<Command>();
  /** The commands that have only failed so far. */
  readonly #failing = new Map<Command, { typos: number; last: ClientCommandResult }>();
  #lastReadMs: number | undefined;
  #answersSinceMs: number | undefined;

  constructor(testbed: Testbed) {
    this.#testbed = testbed;
  }

  /** Takes each result of a command, and throws if no wait can help. @throws those of RUN_END_CODES. */
  judgeResult(command: Command, result: ClientCommandResult): void {
    const { isOk, exitCode, stderr = '', summary } = result;
    if (result.isShellBroken) throw runEndError('instrument', `the client's shell for '${command}': ${summary}`);
    if (isOk) this.#succeeded.add(command);
    if (this.#succeeded.has(command)) return void this.#failing.delete(command);
    const isLikeTypo =
      exitCode === 126 || exitCode === 127 || SHELL_COMPLAINT.test(stderr) || SCRIPT_COMPLAINT.test(stderr);
    const typos = (this.#failing.get(command)?.typos ?? 0) + (isLikeTypo ? 1 : 0);
    this.#failing.set(command, { typos, last: result });
    if (typos < MISTYPED_RUNS) return;
    const lack =
      exitCode === 127 || stderr.includes('not found') ? this.#testbed.explainMissingProgram?.(stderr) : undefined;
    if (lack !== undefined) throw runEndError('nobody', `'${command}' cannot run here: ${summary}. ${lack}`);
    throw runEndError('experiment', `the shell cannot run '${command}': ${summary}`);
  }

  /**
   * Throws if a command keeps failing although the application has started. It is called during the wait for that start.
   *
   * Ready Pods alone do not show a start, because a database without a readiness probe is ready while it still installs
   * itself. So `read` must work too. A command that hangs may be waiting for a replica, and does not count.
   */
  async judgeStart(namespaces: readonly string[]): Promise<void> {
    const nowMs = this.#testbed.nowMs();
    if (nowMs - (this.#lastReadMs ??= nowMs) < READ_PERIOD_MS) return;
    this.#lastReadMs = nowMs;
    const hasStarted = this.#failing.size > 0 && (await this.#hasStarted(namespaces));
    const refused = [...this.#failing].find(([, { last }]) => last.exitCode !== undefined);
    if (!hasStarted || refused === undefined) return (this.#answersSinceMs = undefined);
    if (nowMs - (this.#answersSinceMs ??= nowMs) < READ_ONLY_MS) return;
    const [command, { last }] = refused;
    throw runEndError(
      'experiment',
      `'${command}' has never succeeded, although for ${READ_ONLY_MS / 1000} s all Pods have been ready and 'read' has worked: ${last.summary}; correct it, or give an application that needs longer a readiness probe`,
    );
  }

  async #hasStarted(namespaces: readonly string[]): Promise<boolean> {
    for (const namespace of new Set(namespaces))
      if ((await this.#testbed.podsOf('', namespace)).some(({ isReady }) => !isReady)) return false;
    const { isOk, stdout, stderr = '' } = await this.#testbed.run('read', { timeoutMs: READ_PERIOD_MS });
    // A pipeline, and some clients, exit with 0 after an error.
    return isOk && stderr === '' && /^[\d\s]*$/.test(stdout);
  }
}
