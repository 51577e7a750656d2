/** Unpacks an earlier release from the repository's history, for tests of upgrades. */
import { execFileSync, spawnSync } from 'node:child_process';
import { mkdirSync, symlinkSync } from 'node:fs';
import { join } from 'node:path';
import { PROJECT } from './lab.ts';

/** The commit of the newest published release. Raise it with the first change after a release. */
export const LAST_RELEASE = '8eae35f5';

/** False in a shallow clone. */
export const hasCommit = (commit: string): boolean =>
  spawnSync('git', ['cat-file', '-e', `${commit}^{commit}`], { cwd: PROJECT }).status === 0;

/** Unpacks a commit into a new folder, with today's packages. Returns the path of its main module. */
export function unpackRelease(commit: string, folder: string): string {
  mkdirSync(folder);
  execFileSync('sh', ['-c', `git archive ${commit} | tar -x -C "$0"`, folder], { cwd: PROJECT });
  symlinkSync(join(PROJECT, 'node_modules'), join(folder, 'node_modules'));
  return join(folder, 'src/main.ts');
}
