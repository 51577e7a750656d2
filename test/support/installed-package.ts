/** A user's npm project in a lab, with Kontiki installed from the archive of `npm pack`. */
import { execFile } from 'node:child_process';
import { existsSync, mkdirSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { VERSION } from '#src/node/version.ts';
import { bringPackages } from '../../.build/packages.ts';
import { type Lab, type Output, PROJECT } from './lab.ts';

/** As in a shell of the user: without the programs of this checkout. */
const PATH = (process.env['PATH'] ?? '')
  .split(':')
  .filter((directory) => !directory.includes('node_modules'))
  .join(':');

export const npmPath = PATH.split(':')
  .map((directory) => join(directory, 'npm'))
  .find((path) => existsSync(path));

export interface Project {
  app: string;
  /** Runs a line of the shell in the project. */
  typed: (line: string) => Promise<Output>;
}

export async function installPackage(lab: Lab): Promise<Project> {
  const app = join(lab.data, 'app');
  const npm = (directory: string, ...args: string[]): Promise<unknown> =>
    promisify(execFile)(npmPath ?? '', [...args, '--no-audit', '--no-fund', '--loglevel=error'], {
      cwd: directory,
      // As where no compiler is: what npm would build is optional.
      env: { ...process.env, PATH, MAKE: 'false' },
    });
  mkdirSync(app, { recursive: true });
  await npm(PROJECT, 'pack', '--pack-destination', lab.data);
  await npm(app, 'init', '-y');
  // What Kontiki does not name as its own npm removes from there, as it installs nothing else.
  bringPackages(app);
  await npm(app, 'install', '--prefer-offline', `../kontiki-${VERSION}.tgz`);
  return { app, typed: (line) => lab.exec('bash', '-c', `cd ${app} && PATH=${PATH} && ${line}`) };
}
