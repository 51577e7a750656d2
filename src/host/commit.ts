/**
 * Finds the commit that this program was made of, without git: a package and an archive name it in a file, a checkout in the
 * files of its repository.
 */
import { existsSync, readFileSync, statSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { fileURLToPath } from 'node:url';

/** git writes the commit there when it makes an archive (.gitattributes), .build/package.mjs when it makes a package. */
const FILE = 'src/commit.txt';
const COMMIT = /^[0-9a-f]{40}([0-9a-f]{24})?$/;
const ROOT = fileURLToPath(new URL('../../', import.meta.url));

/**
 * The full hash; undefined when it cannot be found. The answer fits the files as they are now, so a process asks once, when it
 * starts.
 */
export function commitOf(root = ROOT): string | undefined {
  return [textOf(join(root, FILE)), headOf(join(root, '.git'))].find((text) => text !== undefined && COMMIT.test(text));
}

/** Differs between releases, also where one takes the place of another in the same folder. */
export const programId = (): string => `${ROOT} ${commitOf() ?? ''}`;

/** The files of a repository are those of gitrepository-layout(5). */
function headOf(dotGit: string): string | undefined {
  const git = directoryOf(dotGit);
  const head = git && textOf(join(git, 'HEAD'));
  if (head === undefined || !head.startsWith('ref: ')) return head;
  const name = head.slice('ref: '.length);
  // Each worktree has a HEAD of its own; branches are shared.
  const shared = resolve(git ?? '', textOf(join(git ?? '', 'commondir')) ?? '');
  return textOf(join(shared, name)) ?? packed(textOf(join(shared, 'packed-refs')) ?? '', name);
}

/** In a worktree `.git` is a file that names the directory. */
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

/** Undefined when the file is missing or this user may not read it. */
function textOf(path: string): string | undefined {
  try {
    return readFileSync(path, 'utf8').trim();
  } catch {
    return undefined;
  }
}
