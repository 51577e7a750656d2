/**
 * Finds the commit that this program was built from, without running git. A package or an archive names it in a file;
 * in a checkout it is read from the repository's files.
 */
import { existsSync, readFileSync, statSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { fileURLToPath } from 'node:url';

/**
 * The file that names the commit. git fills it in when it creates an archive (.gitattributes), and .build/package.mjs
 * when it creates a package.
 */
const FILE = 'src/commit.txt';
const COMMIT = /^[0-9a-f]{40}([0-9a-f]{24})?$/;
const ROOT = fileURLToPath(new URL('../../', import.meta.url));

/**
 * The full commit hash; undefined if it cannot be found. The result reflects the files as they are now, so a process
 * should call this once, at startup.
 */
export function findProgramCommit(root = ROOT): string | undefined {
  return [textOf(join(root, FILE)), headOf(join(root, '.git'))].find((text) => text !== undefined && COMMIT.test(text));
}

/** An id that differs between releases, even if one replaces another in the same folder. */
export const programReleaseId = (): string => `${ROOT} ${findProgramCommit() ?? ''}`;

/** The commit that HEAD points to, read from the files described in gitrepository-layout(5). */
function headOf(dotGit: string): string | undefined {
  const git = directoryOf(dotGit);
  const head = git && textOf(join(git, 'HEAD'));
  if (head === undefined || !head.startsWith('ref: ')) return head;
  const name = head.slice('ref: '.length);
  // Each worktree has its own HEAD, but branches are shared.
  const shared = resolve(git ?? '', textOf(join(git ?? '', 'commondir')) ?? '');
  return textOf(join(shared, name)) ?? packed(textOf(join(shared, 'packed-refs')) ?? '', name);
}

/** The git directory. In a worktree, `.git` is a file that names it. */
function directoryOf(dotGit: string): string | undefined {
  if (!existsSync(dotGit)) return undefined;
  if (statSync(dotGit).isDirectory()) return dotGit;
  const link = /^gitdir: (.+)$/m.exec(textOf(dotGit) ?? '')?.[1];
  return link === undefined ? undefined : resolve(dotGit, '..', link);
}

const packed = (refs: string, name: string): string | undefined =>
  refs
    .split('\n')
    .find((line) => line.endsWith(` ${name}`))
    ?.split(' ')[0];

/** Reads a file; undefined if it is missing or this user may not read it. */
function textOf(path: string): string | undefined {
  try {
    return readFileSync(path, 'utf8').trim();
  } catch {
    return undefined;
  }
}
