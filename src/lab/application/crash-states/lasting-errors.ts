/**
 * Decides whether a client's repeated error after a simulated crash is permanent. An embedded database (a library)
 * reopens its files in each command, so if it keeps giving one error, waiting will not help. But a server's client also
 * repeats its error while the server recovers. So the commands must run in the application's own container, none may
 * ever have needed a retry, and the error must not mention a transient condition.
 */
import type { ClientCommandResult } from '../testbed.ts';

const LASTING = { times: 3, ms: 1000 };
const PASSING_TROUBLE =
  /connect|socket|refused|\block|ELOCK|busy|loading|starting|recover|ready|running|availab|again|time.?d?.?out|leader|\b50[234]\b/i;

export class LastingErrors {
  #isLibrary: boolean;
  #streak: { text: string; times: number; sinceMs: number } | undefined;

  constructor({ runsInContainer }: { runsInContainer: boolean }) {
    this.#isLibrary = runsInContainer;
  }

  noteStart(): void {
    this.#streak = undefined;
  }

  noteFailure({ exitCode, stderr, summary }: Partial<ClientCommandResult>, nowMs: number): void {
    const isFinal = exitCode !== undefined && Boolean(stderr) && !PASSING_TROUBLE.test(summary!);
    const text = isFinal ? summary!.replaceAll(/\d+/g, '') : '';
    if (this.#streak?.text === text) this.#streak.times += 1;
    else this.#streak = { text, times: 1, sinceMs: nowMs };
  }

  noteRecovery(): void {
    if (this.#streak !== undefined) this.#isLibrary = false;
  }

  isLasting(nowMs: number): boolean {
    const { text = '', times = 0, sinceMs = nowMs } = this.#streak ?? {};
    return this.#isLibrary && text !== '' && times >= LASTING.times && nowMs - sinceMs >= LASTING.ms;
  }
}
