/**
 * Provokes the failures that only an unprivileged process can hit (confined-process.ts). One process runs all of the
 * attempts.
 */
import { execFile } from 'node:child_process';
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { KontikiError } from '#src/base/errors.ts';
import { isPrivilegedRoot } from '#test/support/privileges.ts';
import type { Proof } from '../contracts/failures.ts';
import type { Attempt } from './confined-process.ts';

let codes: Promise<Record<Attempt, string>> | undefined;

export const confined = (attempt: Attempt): Proof => ({
  needs: 'root on Linux',
  isPresent: isPrivilegedRoot,
  async provoke() {
    codes ??= tryAll();
    throw new KontikiError((await codes)[attempt], `the confined process tried to ${attempt}`, 'never');
  },
});

async function tryAll(): Promise<Record<Attempt, string>> {
  const folder = await mkdtemp(join(tmpdir(), 'kontiki-confined-'));
  try {
    const program = join(import.meta.dirname, 'confined-process.ts');
    const { stdout } = await promisify(execFile)('unshare', ['--net', process.execPath, program, folder]);
    return JSON.parse(stdout) as Record<Attempt, string>;
  } finally {
    await rm(folder, { recursive: true });
  }
}
