/**
 * Runs the commands of probes and hooks. containerd leaves the command of an aborted stream running, but with ExecSync
 * it kills the command itself on timeout. The timeout counts from the command's start, so a busy engine does not make a
 * healthy container fail its probe.
 */
import { errorMessageOf, KontikiError, isKontikiError } from '#src/base/errors.ts';
import type { ExecSession } from '#src/base/ports/runtime.ts';
import type { CriEngine } from './client.ts';

const KILLED = 137;
const TIMED_OUT = /timeout \S+ exceeded/;
/** The extra time allowed for the engine to start and kill the command. */
const MARGIN_MS = 30_000;

interface Result {
  stdout: Uint8Array | null;
  stderr: Uint8Array | null;
  exitCode: number;
  isLate?: boolean;
}

export function execSyncWithTimeout(
  engine: CriEngine,
  { containerId, command, timeoutMs }: { containerId: string; command: string[]; timeoutMs: number },
): ExecSession {
  // The engine's timeout is in whole seconds, and 0 means no limit.
  const timeout = Math.max(1, Math.ceil(timeoutMs / 1000));
  const result = engine
    .call<Result>('ExecSync', { containerId, cmd: command, timeout }, timeout * 1000 + MARGIN_MS)
    .catch((error: unknown): Result => {
      if (TIMED_OUT.test(errorMessageOf(error))) return { stdout: null, stderr: null, exitCode: KILLED, isLate: true };
      throw isKontikiError(error, 'RUNTIME_REFUSED')
        ? new KontikiError('RUNTIME_START_FAILED', error.message, 'never', error)
        : error;
    });
  const exited = result.then(({ exitCode, isLate = false }) => ({ exitCode, isLate }));
  exited.catch(() => undefined); // The caller receives the error when it awaits `exited`.
  // Cancelling does nothing: the session lasts until the engine responds. Otherwise the next probe would overlap with
  // this probe and slow the engine further.
  const cancel = (): void => undefined;
  return {
    output: {
      async pump(handle) {
        const { stdout, stderr } = await result;
        if (stdout?.length) await handle(stdout, 'stdout');
        if (stderr?.length) await handle(stderr, 'stderr');
      },
      cancel,
    },
    write: () => Promise.resolve(),
    closeStdin: () => undefined,
    resize: () => undefined,
    cancel,
    exited,
  };
}
