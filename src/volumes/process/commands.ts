/** Runs the system's programs for the volume process. Each has a timeout, because it may wait for a volume that hangs. */
import { execFile } from 'node:child_process';
import { KontikiError } from '#src/base/errors.ts';

/** The timeout of a command, enough to create, check or grow a file system. */
export const VOLUME_COMMAND_MS = 60_000;
/**
 * The timeout for checking and resizing. Scanning a large file system is slow, and killing resize2fs halfway leaves it
 * damaged.
 */
export const FILE_SYSTEM_COMMAND_MS = 6 * 3_600_000;
export const VOLUME_COMMAND_ENV = { PATH: '/usr/sbin:/sbin:/usr/bin:/bin', LC_ALL: 'C' };
const OUTPUT_BYTES_MAX = 1024 * 1024;

/**
 * Runs a program and returns its output.
 * @throws VOLUME_COMMAND with the program's error output.
 */
export async function runVolumeCommand(program: string, args: string[], withinMs = VOLUME_COMMAND_MS): Promise<string> {
  return await new Promise((resolve, reject) => {
    const options = {
      timeout: withinMs,
      killSignal: 'SIGKILL',
      maxBuffer: OUTPUT_BYTES_MAX,
      env: VOLUME_COMMAND_ENV,
    } as const;
    let isOver = false;
    const fail = (said: string): void =>
      reject(new KontikiError('VOLUME_COMMAND', `${program} ${args.join(' ')} failed: ${said}`, 'later'));
    // A process in uninterruptible sleep does not exit when it is killed.
    const late = setTimeout(() => {
      isOver = true;
      fail(`it did not end within ${withinMs / 1000} s`);
    }, withinMs + 1000);
    execFile(program, args, options, (error, stdout, stderr) => {
      clearTimeout(late);
      if (isOver) return;
      if (error === null) resolve(stdout);
      else fail(errorIn(stderr.trim() || stdout.trim() || error.message));
    });
  });
}

/** A program's error message, without any usage text. A long one is cut to its start and end. */
function errorIn(said: string): string {
  const all = said
    .split('\n')
    .map((line) => line.trim())
    .filter((line) => line !== '');
  const usage = all.findIndex((line) => /^(usage:|Extended options are)/i.test(line));
  const lines = usage > 0 ? all.slice(0, usage) : all;
  return (lines.length > 4 ? [...lines.slice(0, 2), '…', ...lines.slice(-2)] : lines).join('; ');
}
