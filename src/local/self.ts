/**
 * How the user must invoke this program, and the paths of its files relative to the user's working directory, for use
 * in messages.
 */
import { existsSync, realpathSync } from 'node:fs';
import { fileURLToPath } from 'node:url';
import { basename, delimiter, dirname, join, relative, resolve } from 'node:path';
import { quoteShellWord } from './shell-word.ts';

const ROOT = fileURLToPath(new URL('../../', import.meta.url));

/** True when npm installed the program as a package; false in a checkout. */
const isInstalled = /[\\/]node_modules[\\/]/.test(ROOT);

/**
 * The path of the single-file executable, if the program runs as one. Its first lines set this variable
 * (.build/one-file.sh).
 */
const file = process.env['KONTIKI_FILE'];

/**
 * The environment variables that pass `KONTIKI_INVOCATION` and `CLUSTER_START_INVOCATION` to a command in the nodes' container, whose messages are
 * read by a user outside it.
 */
export const INVOCATION_VARIABLES = { kontiki: 'KONTIKI_TYPED_AS', start: 'KONTIKI_START_TYPED_AS' } as const;

const own =
  file === undefined
    ? isInstalled
      ? installedInvocation(ROOT, process.env['PATH'])
      : 'npm run -s kontiki --'
    : asCalled(file);

/** The command line with which the user invokes `kontiki` from the current directory. */
export const KONTIKI_INVOCATION = process.env[INVOCATION_VARIABLES.kontiki] ?? own;

/** The command that starts a local cluster. */
export const CLUSTER_START_INVOCATION =
  process.env[INVOCATION_VARIABLES.start] ??
  (file === undefined && !isInstalled ? 'npm start' : `${KONTIKI_INVOCATION} up`);

/** In a checkout, the folder with the command `kontiki`. A package and the executable bring that command themselves. */
export const CHECKOUT_COMMAND_FOLDER = file === undefined && !isInstalled ? `${ROOT}.build/bin` : undefined;

/** A global installation has its command on the PATH. The folders that npx adds do not count: the user's shell lacks them. */
export function installedInvocation(root: string, path = ''): string {
  const command = path
    .split(delimiter)
    .flatMap((folder) => (basename(folder) === '.bin' ? [] : join(folder, 'kontiki')))
    .find((one) => existsSync(one));
  const home = root.replace(/dist[\\/]$/, '');
  return command !== undefined && realpathSync(command).startsWith(home) ? 'kontiki' : 'npx kontiki';
}

/** Returns how to invoke an executable: its bare name if it is on the PATH, otherwise a path. */
function asCalled(path: string): string {
  const whole = resolve(path);
  if ((process.env['PATH'] ?? '').split(delimiter).includes(dirname(whole))) return quoteShellWord(basename(whole));
  const near = relative(process.cwd(), whole);
  return quoteShellWord(near.startsWith('..') ? whole : `./${near}`);
}

/** Matches `kontiki` in a message where it starts a command for the user to run. */
const TOLD = /(?<=['(]|: )kontiki (?=\w)/g;

/**
 * Rewrites the `kontiki` commands in a message to the way the user invokes the program, so that they can be pasted into
 * a shell.
 */
export const withUserInvocation = (text: string): string => text.replaceAll(TOLD, `${KONTIKI_INVOCATION} `);

/** Returns the path of one of the program's files, relative to the working directory where possible. */
export function programFilePath(path: string): string {
  const whole = `${ROOT}${path}`;
  const near = relative(process.cwd(), `${ROOT}${path}`);
  return quoteShellWord(near.startsWith('..') ? whole : near);
}
