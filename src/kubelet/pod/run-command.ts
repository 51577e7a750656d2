/** Runs the command of an exec probe or hook in a container. */
import { KontikiError } from '#src/base/errors.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { Runtime } from '#src/base/ports/runtime.ts';

const OUTPUT_CHARACTERS_MAX = 10 * 1024;

export interface ContainerCommandResult {
  exitCode: number;
  /** The beginning of the command's stdout and stderr. */
  output: string;
  /** True if the command timed out and was killed. */
  isLate: boolean;
}

/** Runs a command in a container. Rejects if the command cannot start or the engine aborts the session. */
export async function runContainerCommand(
  { runtime, clock }: { runtime: Pick<Runtime, 'exec'>; clock: Clock },
  { containerId, command, timeoutMs }: { containerId: string; command: string[]; timeoutMs: number },
): Promise<ContainerCommandResult> {
  const session = await runtime.exec(containerId, { command, tty: false, stdin: false, timeoutMs });
  let output = '';
  let isLate = false;
  const timer = clock.after(timeoutMs, () => {
    isLate = true;
    session.cancel();
  });
  // Both promises are awaited, because they can fail in either order, and an unhandled rejection would crash the node.
  const [exit, pumped] = await Promise.allSettled([
    session.exited,
    session.output.pump((chunk) => {
      if (output.length < OUTPUT_CHARACTERS_MAX) output += new TextDecoder().decode(chunk);
    }),
  ]);
  timer.cancel();
  if (exit.status === 'rejected') throw exit.reason;
  if (pumped.status === 'rejected') throw pumped.reason;
  if (exit.value.isStartFailure) throw new KontikiError('RUNTIME_START_FAILED', output.trim(), 'never');
  return { exitCode: exit.value.exitCode, output, isLate: exit.value.isLate ?? isLate };
}
