/** Ctrl-C handling for commands that must clean up before they exit. */
import { KontikiError } from '#src/base/errors.ts';

/**
 * Returns a signal that is aborted by the first Ctrl-C or SIGTERM. Later signals are ignored: users press Ctrl-C again,
 * and npm may forward a signal that the terminal has already sent. The nodes are detached from the terminal, so they
 * would keep running if this process exited before stopping them.
 */
export function abortOnInterrupt(): AbortSignal {
  const controller = new AbortController();
  for (const signal of ['SIGINT', 'SIGTERM'] as const) process.on(signal, () => controller.abort());
  return controller.signal;
}

export async function runUnlessInterrupted<T>(signal: AbortSignal, work: () => Promise<T>): Promise<T> {
  const interrupted = new Promise<never>((_resolve, reject) => {
    const message = 'interrupted while the nodes were starting; they were stopped';
    signal.addEventListener('abort', () => reject(new KontikiError('CLI_INTERRUPTED', message, 'later')));
  });
  interrupted.catch(() => undefined); // An interruption after the start has finished is not an error.
  const working = work();
  working.catch(() => undefined); // Avoid an unhandled rejection: after an interruption, nothing awaits the start.
  return await Promise.race([working, interrupted]);
}
