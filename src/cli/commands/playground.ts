/** `kontiki playground`: writes the HTML file with a simulated cluster, and opens it. A package has the file; a checkout builds it. */
import { spawnSync } from 'node:child_process';
import { appendFileSync, copyFileSync, existsSync, mkdirSync } from 'node:fs';
import { dirname, join, resolve } from 'node:path';
import { errorMessageOf, KontikiError } from '#src/base/errors.ts';
import { INSTALL_ROOT_DIRECTORY } from '#src/host/dashboard-files.ts';
import { findBrowserOpener } from '../open-in-browser.ts';
import { type FlagTable, readFlags, readTextFlag, UsageError } from '../usage.ts';

const PACKED = join(INSTALL_ROOT_DIRECTORY, 'playground.html');
const BUILDER = join(INSTALL_ROOT_DIRECTORY, '.build/playground.ts');

export const PLAYGROUND_FLAGS = {
  out: { type: 'string', value: 'FILE', default: 'kontiki-playground.html', meaning: 'the file to write' },
  print: { type: 'boolean', meaning: 'print the path instead of opening a browser' },
} as const satisfies FlagTable;

export function playgroundCommand(args: string[]): number {
  const flags = readFlags(args, PLAYGROUND_FLAGS);
  const file = resolve(readTextFlag(flags, 'out', PLAYGROUND_FLAGS.out.default));
  requireWritable(file);
  if (existsSync(PACKED)) copyFileSync(PACKED, file);
  else {
    const { status, stderr } = spawnSync(process.execPath, [BUILDER, file], { encoding: 'utf8' });
    if (status !== 0)
      throw new KontikiError('DASHBOARD_UNBUILT', `the playground could not be built: ${stderr}`, 'never');
  }
  const open = flags.values['print'] === true ? undefined : findBrowserOpener();
  console.log(
    `${file}\n${open ? 'opening it in your browser' : 'open it in a browser'}; it needs no server or network`,
  );
  open?.(file);
  return 0;
}

function requireWritable(file: string): void {
  try {
    mkdirSync(dirname(file), { recursive: true });
    appendFileSync(file, '');
  } catch (error) {
    throw new UsageError(`cannot write ${file}: ${errorMessageOf(error)}; name another file with --out`);
  }
}
