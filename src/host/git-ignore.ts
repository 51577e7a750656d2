/** Keeps keys out of git: a data directory ignores itself, and a key file in a work tree is excluded in that clone. */
import { appendFileSync, fstatSync, mkdirSync, readFileSync, readlinkSync, statSync } from 'node:fs';
import { dirname, join, relative, resolve } from 'node:path';

export const GIT_IGNORE = '.gitignore';
const EVERYTHING = "# Kontiki's data directory holds the keys of a cluster.\n*\n";

/** Writes a `.gitignore` for everything in the directory. An existing one is kept, unless a power cut left it empty. */
export function gitIgnoreDirectory(directory: string): void {
  const file = join(directory, GIT_IGNORE);
  try {
    if (!textOf(file)) appendFileSync(file, EVERYTHING, { flush: true });
  } catch {
    // A write error is ignored here, because the node's essential writes will report a full or read-only disk.
  }
}

/**
 * Adds a file to `info/exclude` of the enclosing git repository, if there is one. Unlike a `.gitignore`, that changes
 * nothing that the user would commit. `path` is absolute, with links resolved.
 */
export function gitExcludeFile(path: string): void {
  try {
    for (let folder = dirname(path); ; folder = dirname(folder)) {
      if (textOf(join(folder, GIT_IGNORE)) === EVERYTHING) return;
      const repository = repositoryAt(folder);
      if (repository !== undefined) return exclude(repository, relative(folder, path));
      if (folder === dirname(folder)) return;
    }
  } catch {
    // The exclusion fails if the repository belongs to another user. The key file is still written, and only its owner
    // can read it.
  }
}

/** For commands that print a key: excludes the file to which the shell has redirected the output. Linux only. */
export function gitExcludeStdoutFile(): void {
  try {
    if (fstatSync(1).isFile()) gitExcludeFile(readlinkSync('/proc/self/fd/1'));
  } catch {
    // Systems other than Linux do not report which file stdout is redirected to.
  }
}

/**
 * The git directory with `info/exclude`, if `folder` is the top of a work tree. In worktrees and submodules, `.git` is
 * a file that names it.
 */
function repositoryAt(folder: string): string | undefined {
  const mark = join(folder, '.git');
  const facts = statSync(mark, { throwIfNoEntry: false });
  if (facts === undefined) return undefined;
  if (facts.isDirectory()) return mark;
  const named = /^gitdir: (.+)$/m.exec(textOf(mark) ?? '')?.[1];
  if (named === undefined) return undefined;
  const own = resolve(folder, named);
  return resolve(own, textOf(join(own, 'commondir'))?.trim() ?? '.');
}

function exclude(repository: string, path: string): void {
  const file = join(repository, 'info/exclude');
  // gitignore(5) has no escape for a line break; `?` matches it.
  const pattern = `/${path.replaceAll(/[\\*?[ ]/g, String.raw`\$&`).replaceAll(/[\r\n]/g, '?')}`;
  if (textOf(file)?.split('\n').includes(pattern)) return;
  mkdirSync(dirname(file), { recursive: true });
  appendFileSync(file, `\n# Written by Kontiki: this file holds a key.\n${pattern}\n`);
}

function textOf(file: string): string | undefined {
  return statSync(file, { throwIfNoEntry: false })?.isFile() ? readFileSync(file, 'utf8') : undefined;
}
