/**
 * Runs system programs such as ip, nft and nsenter, with absolute paths and limits on time and output. An error message
 * includes the input that failed.
 */
import { execFile } from 'node:child_process';
import { randomUUID } from 'node:crypto';
import { accessSync, constants } from 'node:fs';
import { type FileHandle, open, readlink, unlink } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { errorMessageOf, KontikiError } from '#src/base/errors.ts';
import { runInShell, type ShellCommandInput } from './shells.ts';

/**
 * The directories that are searched for programs. containerd's own archive unpacks to /usr/local, which comes last
 * because npm installs programs there too.
 */
const DIRECTORIES = ['/usr/sbin', '/sbin', '/usr/bin', '/bin', '/usr/local/sbin', '/usr/local/bin'];
const TIMEOUT_MS = 10_000;
const OUTPUT_BYTES_MAX = 8 * 1024 * 1024;
/** The maximum length of a program's error text in a message. */
const SAID_MAX = 1000;
/** The maximum number of characters shown of a rejected input line, which may list all Services. */
const INPUT_SHOWN = 120;
/** A shell reads its input one character at a time, so input longer than this is passed in a file. */
const SHELL_INPUT_MAX = 256 * 1024;

/** The path of a program. PATH is not used: node_modules/.bin may hold another program called nft. */
export function findProgram(name: string): string | undefined {
  return DIRECTORIES.map((directory) => `${directory}/${name}`).find((path) => {
    try {
      accessSync(path, constants.X_OK);
      return true;
    } catch {
      return false; // The program is missing here or not executable: try the next directory.
    }
  });
}

/**
 * Extracts the cause from a program's stderr as one line. nft may print warnings first, and prints each error as three
 * lines: the message, the input line, and `^^^` below the wrong part. Its later errors mostly follow from the first.
 */
export function extractErrorCause(said: string): string {
  // wireguard-go starts with a boxed notice, which is skipped.
  const lines = said
    .trimEnd()
    .split('\n')
    .filter((line) => !/^[┌│└]/.test(line));
  const at = lines.findIndex((line) => /^[ ~]*\^[ ~^]*$/.test(line));
  if (at < 2) return lines.slice(0, 3).join('; ').trim().slice(0, SAID_MAX);
  const [message = '', input = '', marks = ''] = lines.slice(at - 2);
  const from = Math.max(0, marks.indexOf('^') - INPUT_SHOWN / 4);
  const shown = input.slice(from, from + INPUT_SHOWN).trim();
  const excerpt = `${from > 0 ? '…' : ''}${shown}${input.length > from + INPUT_SHOWN ? '…' : ''}`;
  return `${message.replace(/^\S+:\d+:\d+-\d+: /, '').trim()} (in '${excerpt}')`.slice(0, SAID_MAX);
}

const faultOf = (program: string, args: readonly string[], said: string, error?: unknown): KontikiError =>
  new KontikiError(
    'DATAPLANE_COMMAND',
    `${program} ${args.join(' ')} failed: ${extractErrorCause(said)}`,
    'later',
    error,
  );

/** Runs a program to completion and returns its stdout. @throws DATAPLANE_COMMAND with the program's error output. */
export async function runSystemCommand(program: string, args: string[], input = ''): Promise<string> {
  if (input.length <= SHELL_INPUT_MAX) return await runWith(program, args, input);
  const file = await namelessFile(input);
  if (file === undefined) return await runHere(program, args, input);
  try {
    return await runWith(program, args, { file: `/proc/${file.owner}/fd/${file.handle.fd}` });
  } finally {
    await file.handle.close();
  }
}

/**
 * Writes text to an unlinked temporary file, which disappears however this process exits. Undefined if no file can be
 * written, as on a full disk.
 */
async function namelessFile(text: string): Promise<{ handle: FileHandle; owner: string } | undefined> {
  const name = join(tmpdir(), `kontiki-input-${randomUUID()}`);
  let handle: FileHandle | undefined;
  try {
    handle = await open(name, 'wx', 0o600);
    await unlink(name);
    await handle.writeFile(text);
    // The pid is read from /proc/self, because /proc may belong to a namespace in which this process has another pid.
    return { handle, owner: await readlink('/proc/self') };
  } catch {
    await handle?.close();
    return undefined;
  }
}

async function runWith(program: string, args: string[], input: ShellCommandInput): Promise<string> {
  const limits = { timeoutMs: TIMEOUT_MS, outputBytesMax: OUTPUT_BYTES_MAX };
  const { code, stdout, stderr } = await runInShell(program, args, input, limits).catch((error: unknown) => {
    throw faultOf(program, args, errorMessageOf(error), error);
  });
  if (code !== 0) throw faultOf(program, args, stderr.trim() || `exit code ${code}`);
  return stdout;
}

/**
 * Spawns a program directly from this process, which blocks the event loop during the fork (see shells.ts). Used when
 * no input file can be written.
 */
function runHere(program: string, args: string[], input: string): Promise<string> {
  return new Promise((resolve, reject) => {
    const limits = { timeout: TIMEOUT_MS, maxBuffer: OUTPUT_BYTES_MAX };
    const child = execFile(program, args, limits, (error, stdout, stderr) => {
      if (error) reject(faultOf(program, args, stderr.trim() || error.message, error));
      else resolve(stdout);
    });
    // A program that exits before reading all its input closes the pipe; its exit code reports any failure.
    child.stdin?.on('error', () => undefined);
    child.stdin?.end(input);
  });
}
