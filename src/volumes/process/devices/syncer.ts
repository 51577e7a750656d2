/**
 * Syncs one file system or block device again and again, from a small shell that waits for its turn.
 *
 * A thread of the volume process must not do that: it would wait for FUSE requests that its own process serves, so
 * a killed process could never exit. And each child that Node starts holds up those requests for milliseconds, while a
 * shell forks cheaply. The shell ends with its input, and so with the volume process.
 */
import { type ChildProcessByStdio, spawn } from 'node:child_process';
import { createInterface } from 'node:readline';
import type { Readable, Writable } from 'node:stream';
import { errorMessageOf, KontikiError } from '#src/base/errors.ts';
import { VOLUME_COMMAND_ENV } from '../commands.ts';
import { syncArgumentsOf, type SyncTarget } from './device.ts';

export interface VolumeSyncer {
  /** Takes one call at a time. It has no timeout, since the volume fails a request that waits too long. @throws VOLUME_COMMAND. */
  sync(): Promise<void>;
  /** Resolves when the call in progress has ended. */
  close(): Promise<void>;
}

/** Answers each line with one: the exit code of `sync`, and the first line that it has printed. */
const SCRIPT = `while read -r _; do said=$(sync "$@" 2>&1 </dev/null); printf '%s %s\\n' $? "\${said%%\n*}"; done`;

export function openSyncer(target: SyncTarget): VolumeSyncer {
  const args = syncArgumentsOf(target);
  let shell: ChildProcessByStdio<Writable, Readable, null> | undefined;
  let answer: PromiseWithResolvers<string> | undefined;

  function startShell(): NonNullable<typeof shell> {
    const child = spawn('sh', ['-c', SCRIPT, 'kontiki-write-back', ...args], {
      stdio: ['pipe', 'pipe', 'ignore'],
      env: VOLUME_COMMAND_ENV,
    });
    const ended = (why: string): void => {
      if (shell !== child) return;
      shell = undefined;
      answer?.resolve(`- ${why}`);
    };
    child.on('error', (error) => ended(errorMessageOf(error))).on('close', () => ended('its shell was killed'));
    // A shell that could not start has no pipes. A broken pipe is reported as the shell's end.
    child.stdin?.on('error', () => undefined);
    if (child.stdout) createInterface(child.stdout).on('line', (line) => answer?.resolve(line));
    return child;
  }

  return {
    async sync() {
      shell ??= startShell();
      answer = Promise.withResolvers();
      shell.stdin?.write('\n');
      const [code, ...words] = (await answer.promise).split(' ');
      if (code !== '0')
        throw new KontikiError('VOLUME_COMMAND', `sync ${args.join(' ')} failed: ${words.join(' ')}`, 'later');
    },
    async close() {
      shell?.stdin?.end();
      await answer?.promise;
    },
  };
}
