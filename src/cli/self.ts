/** How the reader of a message has to call this program, and the paths of its files as seen from the reader's folder. */
import { fileURLToPath } from 'node:url';
import { basename, delimiter, dirname, relative, resolve } from 'node:path';
import { shellWord } from './usage.ts';

const ROOT = fileURLToPath(new URL('../../', import.meta.url));

/** True when npm installed the program as a package; false in a checkout. */
const isInstalled = /[\\/]node_modules[\\/]/.test(ROOT);

/** The executable file, where the program is one: its first lines set this variable (.build/one-file.sh). */
const file = process.env['KONTIKI_FILE'];

/** The variables that give KONTIKI and START to a command in the nodes' container, whose reader is outside. */
export const TYPED_AS = { kontiki: 'KONTIKI_TYPED_AS', start: 'KONTIKI_START_TYPED_AS' } as const;

const own = file === undefined ? (isInstalled ? 'npx kontiki' : 'npm run -s kontiki --') : asCalled(file);

/** The command that starts `kontiki` from the folder in which it was started. */
export const KONTIKI = process.env[TYPED_AS.kontiki] ?? own;

/** The command that starts a local cluster. */
export const START =
  process.env[TYPED_AS.start] ?? (file === undefined && !isInstalled ? 'npm start' : `${KONTIKI} up`);

/** The name alone where the shell finds it, else a path. */
function asCalled(path: string): string {
  const whole = resolve(path);
  if ((process.env['PATH'] ?? '').split(delimiter).includes(dirname(whole))) return shellWord(basename(whole));
  const near = relative(process.cwd(), whole);
  return shellWord(near.startsWith('..') ? whole : `./${near}`);
}

/** Finds `kontiki` in a message where it is part of a command for the reader. */
const TOLD = /(?<=['(]|: )kontiki (?=\w)/g;

/** Readers copy the commands of a message into a shell, so the commands must work there. */
export const asTyped = (text: string): string => text.replaceAll(TOLD, `${KONTIKI} `);

/** The path of a file of the program, relative to the shell's folder. */
export function ownFile(path: string): string {
  const whole = `${ROOT}${path}`;
  const near = relative(process.cwd(), `${ROOT}${path}`);
  return shellWord(near.startsWith('..') ? whole : near);
}
