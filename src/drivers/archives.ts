/**
 * Packs a directory into a tar archive and unpacks it, using the machine's `tar` (GNU, BSD or BusyBox). Owners, modes,
 * times and links are preserved.
 */
import { spawn, type ChildProcessWithoutNullStreams } from 'node:child_process';
import { KontikiError } from '#src/base/errors.ts';
import type { Archives } from '#src/base/ports/volumes.ts';

const ERROR_LENGTH_MAX = 64 * 1024;
/** GNU tar exits with 1 and these messages when files change while it reads them. The archive is still complete. */
const CHANGED = /changed as we read it|removed before we read it|File shrank by|socket ignored/;

export const TAR_ARCHIVES: Archives = {
  async *pack(path) {
    const { child, failure } = start('tar', ['-c', '-f', '-', '--numeric-owner', '-C', path, '.']);
    try {
      yield* child.stdout as AsyncIterable<Uint8Array>;
      const fault = await failure;
      if (fault !== undefined) throw fault;
    } finally {
      child.kill('SIGKILL');
    }
  },
  async unpack(path, archive) {
    const { child, failure } = start('tar', ['-x', '-p', '-f', '-', '--numeric-owner', '-C', path]);
    child.stdin.on('error', () => undefined); // tar may exit before it has read the archive's zero padding, so write errors are ignored and its exit code decides.
    try {
      for await (const chunk of archive) await new Promise((resolve) => child.stdin.write(chunk, resolve));
    } catch (error) {
      child.kill('SIGKILL');
      throw error;
    }
    child.stdin.end();
    const fault = (await failure) ?? (await start('sync', ['-f', path]).failure);
    if (fault !== undefined) throw fault;
  },
};

function start(
  program: string,
  args: string[],
): { child: ChildProcessWithoutNullStreams; failure: Promise<KontikiError | undefined> } {
  const child = spawn(program, args, { env: { PATH: process.env['PATH'], LC_ALL: 'C' } });
  let lines: string[] = [];
  let rest = '';
  let hasChanged = false;
  child.stderr.setEncoding('utf8').on('data', (text: string) => {
    const all = (rest + text).split('\n');
    rest = all.pop()!.slice(-ERROR_LENGTH_MAX);
    hasChanged ||= all.some((line) => CHANGED.test(line));
    lines = [...lines, ...all.filter((line) => !CHANGED.test(line))].slice(0, 3);
  });
  const faultOf = (why: string): KontikiError =>
    new KontikiError('RUNTIME_VOLUME', `${program} failed: ${why}`, 'later');
  const failure = new Promise<KontikiError | undefined>((resolve) => {
    child.on('error', (error) => resolve(faultOf(error.message)));
    child.on('close', (code, signal) => {
      const isGood = code === 0 || (code === 1 && hasChanged && lines.length === 0);
      resolve(isGood ? undefined : faultOf(lines.join('; ') || `it ended with ${code ?? signal}`));
    });
  });
  return { child, failure };
}
