/**
 * The commands of probes and hooks. containerd leaves the command of a cut stream running, but with ExecSync it kills the command
 * itself when the time is up.
 */
import { Fault, isFault } from '#src/base/fault.ts';
import type { ExecSession } from '#src/base/ports/runtime.ts';
import type { CriEngine } from './client.ts';

const KILLED = 137;
/** The time for the engine to start and to kill the command. */
const MARGIN_MS = 30_000;

interface Result {
  stdout: Uint8Array | null;
  stderr: Uint8Array | null;
  exitCode: number;
}

export function execWithin(
  engine: CriEngine,
  { containerId, command, timeoutMs }: { containerId: string; command: string[]; timeoutMs: number },
): ExecSession {
  const { promise: result, resolve, reject } = Promise.withResolvers<Result>();
  // The engine counts whole seconds, and takes 0 for no limit.
  const timeout = Math.max(1, Math.ceil(timeoutMs / 1000));
  engine
    .call<Result>('ExecSync', { containerId, cmd: command, timeout }, timeout * 1000 + MARGIN_MS)
    .then(resolve, (error: unknown) =>
      reject(
        isFault(error, 'RUNTIME_REFUSED') ? new Fault('RUNTIME_START_FAILED', error.message, 'never', error) : error,
      ),
    );
  const exited = result.then(({ exitCode }) => ({ exitCode }));
  exited.catch(() => undefined); // The caller gets the error where it awaits the end.
  const cancel = (): void => resolve({ stdout: null, stderr: null, exitCode: KILLED });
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
