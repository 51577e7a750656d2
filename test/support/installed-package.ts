/** A user's npm project in a lab, with Kontiki installed from the archive of `npm pack`. */
import { execFile } from 'node:child_process';
import { existsSync, mkdirSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { KONTIKI_VERSION } from '#src/node/version.ts';
import { copyProductionPackages } from '../../.build/packages.ts';
import { type Lab, type Output, PROJECT } from './lab.ts';

/** PATH as in a user's shell, without the programs of this checkout. */
const PATH = (process.env['PATH'] ?? '')
  .split(':')
  .filter((directory) => !directory.includes('node_modules'))
  .join(':');

export const npmPath = PATH.split(':')
  .map((directory) => join(directory, 'npm'))
  .find((path) => existsSync(path));

export interface Project {
  app: string;
  /** Runs a shell command line in the project. */
  typed: (line: string) => Promise<Output>;
}

export async function installPackage(lab: Lab): Promise<Project> {
  const app = join(lab.data, 'app');
  const npm = (directory: string, ...args: string[]): Promise<unknown> =>
    promisify(execFile)(npmPath ?? '', [...args, '--no-audit', '--no-fund', '--loglevel=error'], {
      cwd: directory,
      // Simulate a machine without a compiler: everything that npm would build must be optional.
      env: { ...process.env, PATH, MAKE: 'false' },
    });
  mkdirSync(app, { recursive: true });
  await npm(PROJECT, 'pack', '--pack-destination', lab.data);
  await npm(app, 'init', '-y');
  // Copy the packages in first. npm installs nothing else, and removes those that Kontiki does not list as
  // dependencies.
  copyProductionPackages(app);
  await npm(app, 'install', '--prefer-offline', `../kontiki-${KONTIKI_VERSION}.tgz`);
  return { app, typed: (line) => lab.exec('bash', '-c', `cd ${app} && PATH=${PATH} && ${line}`) };
}
