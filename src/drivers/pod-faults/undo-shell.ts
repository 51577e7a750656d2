/**
 * Makes a change to the machine in a shell that undoes it when its standard input closes. The kernel closes that pipe
 * however the node exits, so no injected fault outlives its node.
 */
import { spawn, spawnSync } from 'node:child_process';
import { type ChildProcessExit, onChildProcessExit } from '#src/base/child-process.ts';
import { KontikiError } from '#src/base/errors.ts';
import { extractErrorCause } from '../system/commands.ts';

const APPLIED = 'applied\n';
const TIMEOUT_MS = 30_000;
const ERROR_CHARACTERS_MAX = 4000;

/**
 * Runs the script `apply`, and returns the function that runs `undo` and returns its output. Both get `args` as their
 * positional parameters. `undo` must exit with 0 only if the change is gone.
 * @throws POD_FAULT_REFUSED with the error output of `apply`; from the returned function, POD_FAULT_NOT_UNDONE.
 */
export async function applyUntilUndone(
  { apply, undo }: { apply: string; undo: string },
  args: readonly string[],
): Promise<() => Promise<string>> {
  // Without the trap, the shell would die before its undo if it printed to a node that is gone.
  const script = `trap '' PIPE; set -e\n${apply}\nset +e; printf '${APPLIED}'; read -r _\n${undo}`;
  const child = spawn('/bin/sh', ['-c', script, 'kontiki-fault', ...args], { detached: true, cwd: '/' });
  let output = '';
  child.stdin.on('error', () => undefined); // The shell has exited, which `closed` reports.
  const applied = Promise.withResolvers<undefined>();
  child.stdout.setEncoding('utf8').on('data', (text: string) => {
    output += text;
    if (output.includes(APPLIED)) applied.resolve(undefined);
  });
  const closed = new Promise<ChildProcessExit>((resolve) => onChildProcessExit(child, ERROR_CHARACTERS_MAX, resolve));
  const inTime = async <T>(work: Promise<T>, code: string): Promise<T> => {
    const late = Promise.withResolvers<never>();
    const timer = setTimeout(() => {
      child.stdin.end();
      late.reject(new KontikiError(code, `a system command did not finish in ${TIMEOUT_MS / 1000} s`, 'never'));
    }, TIMEOUT_MS);
    return await Promise.race([work, late.promise]).finally(() => clearTimeout(timer));
  };
  const early = await inTime(Promise.race([applied.promise, closed]), 'POD_FAULT_REFUSED');
  if (early !== undefined) throw new KontikiError('POD_FAULT_REFUSED', extractErrorCause(early.message), 'never');
  return async () => {
    child.stdin.end();
    const { status, message } = await inTime(closed, 'POD_FAULT_NOT_UNDONE');
    if (status === '0') return output.slice(output.indexOf(APPLIED) + APPLIED.length);
    if (child.signalCode === null)
      throw notUndone(
        `its undo exited with code ${status}, so it may still be in force: ${extractErrorCause(message)}`,
      );
    // A shell that was killed has undone nothing, so another one does. The fault still counts as failed, because some
    // changes end with their shell, at a time that nobody knows. This is rare enough to block the event loop.
    const again = spawnSync('/bin/sh', ['-c', undo, 'kontiki-fault', ...args], { cwd: '/', timeout: TIMEOUT_MS });
    throw notUndone(`its shell was ended by ${status}${again.status === 0 ? '' : ', and it may still be in force'}`);
  };
}

const notUndone = (why: string): KontikiError =>
  new KontikiError('POD_FAULT_NOT_UNDONE', `the fault did not end as planned: ${why}`, 'never');
