/** Ctrl-C for commands that must clean up before they end. */
import { Fault } from '#src/base/fault.ts';

/**
 * Aborted by the first Ctrl-C or SIGTERM. Later signals do nothing: users press Ctrl-C again, and npm may pass on a signal that
 * the terminal has sent already. The nodes do not belong to the terminal, so they would continue if this process ended before them.
 */
export function untilSignal(): AbortSignal {
  const controller = new AbortController();
  for (const signal of ['SIGINT', 'SIGTERM'] as const) process.on(signal, () => controller.abort());
  return controller.signal;
}

export async function unlessInterrupted<T>(signal: AbortSignal, work: () => Promise<T>): Promise<T> {
  const interrupted = new Promise<never>((_resolve, reject) => {
    const message = 'interrupted while the nodes were starting; they were stopped';
    signal.addEventListener('abort', () => reject(new Fault('CLI_INTERRUPTED', message, 'later')));
  });
  interrupted.catch(() => undefined); // An interruption after the start is no failure.
  const working = work();
  working.catch(() => undefined); // After an interruption nothing awaits the start.
  return await Promise.race([working, interrupted]);
}
