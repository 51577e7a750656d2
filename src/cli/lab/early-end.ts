/** Ends an experiment early on Ctrl-C and other signals. */

/** The exit code after a signal is 128 plus its number, as in a shell. */
export const SIGNALLED = 128;

/**
 * Two signals within this time are treated as a single signal, because npm forwards a signal that the terminal has
 * already sent.
 */
const SAME_SIGNAL_MS = 1000;
const SIGNALS = ['SIGINT', 'SIGTERM', 'SIGHUP'] as const;

/**
 * Handles interruption. The first Ctrl-C stops the experiment and keeps the results so far; a second Ctrl-C exits
 * immediately.
 */
export class EarlyEnd {
  signal: number | undefined;
  onEnd: (() => void) | undefined;
  /** If true, further Ctrl-C presses are ignored, so that real nodes are stopped before the process exits. */
  isPatient = false;
  #atMs = 0;
  readonly #end = (_name: NodeJS.Signals, number: number): void => {
    if (this.signal !== undefined) {
      if (!this.isPatient && performance.now() - this.#atMs > SAME_SIGNAL_MS) process.exit(SIGNALLED + number);
      return;
    }
    this.signal = number;
    this.#atMs = performance.now();
    // After SIGHUP there is no terminal to write to.
    for (const stream of [process.stdout, process.stderr]) stream.on('error', () => undefined);
    if (this.onEnd === undefined) process.exit(SIGNALLED + number);
    this.onEnd();
  };

  constructor() {
    for (const name of SIGNALS) process.on(name, this.#end);
  }

  forget(): void {
    for (const name of SIGNALS) process.off(name, this.#end);
  }
}
