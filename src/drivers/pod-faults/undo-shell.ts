/**
 * Makes a change to the machine in a shell that undoes it when its standard input closes. The kernel closes that pipe
 * however the node exits, so no injected fault outlives its node.
 */
import { spawn } from 'node:child_process';
import { Fault } from '#src/base/fault.ts';
import { extractErrorCause } from '../system/commands.ts';

const APPLIED = 'applied\n';
const TIMEOUT_MS = 30_000;

/**
 * Runs the script `apply`, and returns the function that runs `undo` and returns its output. Both get `args` as their
 * positional parameters. Faults: POD_FAULT_REFUSED with the error output of `apply`.
 */
export async function applyUntilUndone(
  { apply, undo }: { apply: string; undo: string },
  args: readonly string[],
): Promise<() => Promise<string>> {
  // Without the trap, the shell would die before its undo if it printed to a node that is gone.
  const script = `trap '' PIPE; set -e\n${apply}\nset +e; printf '${APPLIED}'; read -r _\n${undo}`;
  const child = spawn('/bin/sh', ['-c', script, 'kontiki-fault', ...args], { detached: true, cwd: '/' });
  let output = '';
  let errors = '';
  child.stdin.on('error', () => undefined); // The shell has exited, which `closed` reports.
  child.stderr.setEncoding('utf8').on('data', (text: string) => (errors += text));
  const applied = Promise.withResolvers<true>();
  child.stdout.setEncoding('utf8').on('data', (text: string) => {
    output += text;
    if (output.includes(APPLIED)) applied.resolve(true);
  });
  const closed = new Promise<false>((resolve) => {
    child.on('error', ({ message }) => (errors += message)).on('close', () => resolve(false));
  });
  const inTime = async <T>(work: Promise<T>): Promise<T> => {
    const late = Promise.withResolvers<never>();
    const timer = setTimeout(() => {
      child.stdin.end();
      late.reject(new Fault('POD_FAULT_REFUSED', `a system command did not finish in ${TIMEOUT_MS / 1000} s`, 'never'));
    }, TIMEOUT_MS);
    return await Promise.race([work, late.promise]).finally(() => clearTimeout(timer));
  };
  if (!(await inTime(Promise.race([applied.promise, closed]))))
    throw new Fault('POD_FAULT_REFUSED', extractErrorCause(errors), 'never');
  return async () => {
    child.stdin.end();
    await inTime(closed);
    return output.slice(output.indexOf(APPLIED) + APPLIED.length);
  };
}
