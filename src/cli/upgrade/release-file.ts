/**
 * Inspects a release file, which is the single-file executable or the Debian package: its version, and whether it runs
 * on this machine.
 */
import { execFile } from 'node:child_process';
import { createHash } from 'node:crypto';
import { chmodSync, closeSync, createReadStream, mkdtempSync, openSync, readSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { pipeline } from 'node:stream/promises';
import { errorMessageOf, KontikiError } from '#src/base/errors.ts';

const HEAD_BYTES = 8192;
const MARK = '#### the program ####\n';
const MACHINES: Readonly<Record<string, string>> = { x64: 'x86_64', arm64: 'aarch64' };
const DEBIAN: Readonly<Record<string, string>> = { x64: 'amd64', arm64: 'arm64' };
/** The timeout for running a release file, which unpacks itself on its first start. */
const RUN_MS = 180_000;
const OUTPUT_BYTES_MAX = 64 * 1024 ** 2;

export interface ReleaseFile {
  path: string;
  form: 'executable' | 'package';
  /** The version, as `kontiki version` prints it. */
  version: string;
  /** The highest Raft log command version that the release can read. */
  commandVersionMax: number;
}

/** Reads and verifies a release file. @throws CLI_NO_RELEASE, which says what is wrong with the file. */
export async function readRelease(path: string): Promise<ReleaseFile> {
  const head = headOf(path);
  const form = head.startsWith('!<arch>\n') ? 'package' : 'executable';
  const said = form === 'package' ? await ofPackage(path) : await ofExecutable(path, head);
  const [, version = '', max = ''] = /^kontiki (\S+), .*command versions \d+ to (\d+)/.exec(said) ?? [];
  if (version === '') throw refused(path, `it does not print its version, but '${said.slice(0, 200).trim()}'`);
  return { path, form, version, commandVersionMax: Number(max) };
}

const refused = (path: string, why: string, cause?: unknown): KontikiError =>
  new KontikiError('CLI_NO_RELEASE', `${path}: ${why}; nothing was changed`, 'never', cause);

function headOf(path: string): string {
  let file: number | undefined;
  try {
    file = openSync(path, 'r');
    const bytes = Buffer.alloc(HEAD_BYTES);
    return bytes.toString('latin1', 0, readSync(file, bytes, 0, HEAD_BYTES, 0));
  } catch (error) {
    throw refused(path, errorMessageOf(error), error);
  } finally {
    if (file !== undefined) closeSync(file);
  }
}

/**
 * Verifies a single-file executable. Its header (.build/one-file.sh) contains the CPU architecture and a prefix of the
 * hash of the rest of the file.
 */
async function ofExecutable(path: string, head: string): Promise<string> {
  const [, machine] = /^# Kontiki \S+ for Linux on (\w+):/m.exec(head) ?? [];
  const [, hash = ''] = /^home="\$programs\/([0-9a-f]+)"$/m.exec(head) ?? [];
  const begin = head.indexOf(MARK);
  if (machine === undefined || begin < 0)
    throw refused(path, "this is neither the one file that 'npm run build' makes, nor its Debian package");
  if (machine !== MACHINES[process.arch])
    throw refused(path, `it is for ${machine}, and this machine is ${MACHINES[process.arch] ?? process.arch}`);
  const found = createHash('sha256');
  await pipeline(createReadStream(path, { start: begin + MARK.length }), found);
  if (!found.digest('hex').startsWith(hash)) throw refused(path, 'the file is incomplete: copy it again');
  chmodSync(path, 0o755);
  return await output(path, path, ['version']);
}

async function ofPackage(path: string): Promise<string> {
  const fields = await output(path, 'dpkg-deb', ['--field', path, 'Package', 'Architecture']);
  const field = (name: string): string => new RegExp(`^${name}: (.*)$`, 'm').exec(fields)?.[1] ?? '';
  if (field('Package') !== 'kontiki') throw refused(path, `it is the package '${field('Package')}'`);
  if (field('Architecture') !== DEBIAN[process.arch])
    throw refused(
      path,
      `it is for ${field('Architecture')}, and this machine is ${DEBIAN[process.arch] ?? process.arch}`,
    );
  return await withUnpackedPackage(path, (program, args) => output(path, program, [...args, 'version']));
}

/** Calls `use` with the program of a Debian package, and the arguments that come before a command. */
async function withUnpackedPackage<T>(path: string, use: (program: string, args: string[]) => Promise<T>): Promise<T> {
  const folder = mkdtempSync(join(tmpdir(), 'kontiki-release-'));
  try {
    await output(path, 'dpkg-deb', ['--extract', path, folder]);
    const home = join(folder, 'usr/lib/kontiki');
    return await use(join(home, 'bin/node'), [join(home, 'app/src/main.js')]);
  } finally {
    rmSync(folder, { recursive: true, force: true });
  }
}

/** Runs a command of the release with `input`, and returns what it prints, whatever its exit code. */
export async function runReleaseCommand(
  { path, form }: Pick<ReleaseFile, 'path' | 'form'>,
  command: string[],
  input: string,
): Promise<{ stdout: string; stderr: string }> {
  const run = (program: string, args: string[]): Promise<{ stdout: string; stderr: string }> =>
    new Promise((resolve) => {
      const child = execFile(
        program,
        [...args, ...command],
        { timeout: RUN_MS, maxBuffer: OUTPUT_BYTES_MAX },
        (error, stdout, stderr) => resolve({ stdout, stderr: stderr || (error?.message ?? '') }),
      );
      // A release that lacks the command exits without reading, and says so in its output.
      child.stdin?.on('error', () => undefined).end(input);
    });
  return await (form === 'package' ? withUnpackedPackage(path, run) : run(path, []));
}

async function output(path: string, program: string, args: string[]): Promise<string> {
  return await new Promise((resolve, reject) => {
    execFile(program, args, { timeout: RUN_MS }, (error, stdout, stderr) => {
      if (error === null) resolve(stdout);
      else reject(refused(path, `it does not run here: ${stderr.trim() || error.message}`, error));
    });
  });
}
