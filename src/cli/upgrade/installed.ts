/**
 * Replaces the program installed on this machine with another release, and restores the old release if the new release
 * fails.
 */
import { execFile } from 'node:child_process';
import {
  closeSync,
  copyFileSync,
  cpSync,
  existsSync,
  fsyncSync,
  linkSync,
  openSync,
  renameSync,
  rmSync,
} from 'node:fs';
import { dirname, join, resolve } from 'node:path';
import { KontikiError } from '#src/base/errors.ts';
import { DEBIAN_COMMAND_PATH, DEBIAN_PROGRAM_DIRECTORY } from '#src/local/unit.ts';
import type { ReleaseFile } from './release-file.ts';

const INSTALL_MS = 300_000;

interface Installed {
  /** The path of the command that users invoke. */
  file: string;
  form: ReleaseFile['form'];
}

/**
 * Identifies the installed program.
 * @throws CLI_NOT_INSTALLED for a checkout or an npm package, which are upgraded differently.
 */
export function installedProgram(file = process.env['KONTIKI_FILE']): Installed {
  if (file === undefined)
    throw new KontikiError(
      'CLI_NOT_INSTALLED',
      "this program was not installed as a single file or a Debian package; see 'From a checkout' in docs/upgrade.md",
      'never',
    );
  const whole = resolve(file);
  return {
    file: whole,
    form: whole === DEBIAN_COMMAND_PATH && existsSync(DEBIAN_PROGRAM_DIRECTORY) ? 'package' : 'executable',
  };
}

/** Installs the release and returns a function that rolls back to the previous release. @throws CLI_CANNOT_INSTALL. */
export async function installRelease({ file, form }: Installed, release: ReleaseFile): Promise<() => void> {
  if (form !== release.form)
    throw new KontikiError(
      'CLI_CANNOT_INSTALL',
      `${file} is ${form === 'package' ? 'of the Debian package' : 'one file'}, and ${release.path} is ${form === 'package' ? 'one file' : 'a package'}; use the same form as the installed program`,
      'never',
    );
  return form === 'package' ? await installPackage(release.path) : replaceFile(file, release.path);
}

/** Replaces the executable atomically, so that the path always refers to a complete old or new file. */
function replaceFile(file: string, source: string): () => void {
  const [next, before] = ['.kontiki-next', '.kontiki-before'].map((name) => join(dirname(file), name)) as [
    string,
    string,
  ];
  try {
    copyFileSync(source, next);
    const handle = openSync(next, 'r+');
    fsyncSync(handle);
    closeSync(handle);
    rmSync(before, { force: true });
    linkSync(file, before);
    renameSync(next, file);
  } catch (error) {
    rmSync(next, { force: true });
    const message = `${file} cannot be replaced: ${(error as Error).message}; nothing was changed`;
    throw new KontikiError('CLI_CANNOT_INSTALL', message, 'never', error);
  }
  return () => renameSync(before, file);
}

/**
 * Installs a Debian package. dpkg cannot roll back, so a copy of the old files is kept next to the new ones until the
 * next upgrade.
 */
async function installPackage(path: string): Promise<() => void> {
  const before = `${DEBIAN_PROGRAM_DIRECTORY}.before`;
  rmSync(before, { recursive: true, force: true });
  cpSync(DEBIAN_PROGRAM_DIRECTORY, before, { recursive: true, verbatimSymlinks: true, preserveTimestamps: true });
  await new Promise<void>((done, fail) => {
    execFile('dpkg', ['--install', '--force-confold', path], { timeout: INSTALL_MS }, (error, _stdout, stderr) => {
      if (error === null) done();
      else
        fail(
          new KontikiError(
            'CLI_CANNOT_INSTALL',
            `dpkg refuses ${path}: ${stderr.trim() || error.message}`,
            'never',
            error,
          ),
        );
    });
  });
  return () => {
    rmSync(DEBIAN_PROGRAM_DIRECTORY, { recursive: true, force: true });
    renameSync(before, DEBIAN_PROGRAM_DIRECTORY);
    console.error('  ! dpkg still names the new version: install the earlier package again when you have it');
  };
}
