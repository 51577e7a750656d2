/** Running ip, nft and nsenter: absolute paths, bounded time and output, the input in the message of a failure. */
import { execFile } from 'node:child_process';
import { randomUUID } from 'node:crypto';
import { accessSync, constants } from 'node:fs';
import { type FileHandle, open, readlink, unlink } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Fault, messageOf } from '#src/base/fault.ts';
import { type Input, runInShell } from './shells.ts';

/** containerd's own archive unpacks to /usr/local. That comes last, since npm installs programs there too. */
const DIRECTORIES = ['/usr/sbin', '/sbin', '/usr/bin', '/bin', '/usr/local/sbin', '/usr/local/bin'];
const TIMEOUT_MS = 10_000;
const OUTPUT_BYTES_MAX = 8 * 1024 * 1024;
/** The length of a program's error text. */
const SAID_MAX = 1000;
/** The characters of a refused input line that are shown: the line may name all Services. */
const INPUT_SHOWN = 120;
/** A shell reads its input letter by letter, so a longer input is passed in a file. */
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
 * The cause in a program's error output, on one line. nft may warn first, and prints each error as three lines: the message, the
 * input line, and `^^^` below the wrong part. Its later errors mostly follow from the first.
 */
export function causeIn(said: string): string {
  // wireguard-go begins with a framed notice.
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

const faultOf = (program: string, args: readonly string[], said: string, error?: unknown): Fault =>
  new Fault('DATAPLANE_COMMAND', `${program} ${args.join(' ')} failed: ${causeIn(said)}`, 'later', error);

/** Runs it to completion, and returns its standard output. Faults: DATAPLANE_COMMAND with the program's error output. */
export async function run(program: string, args: string[], input = ''): Promise<string> {
  if (input.length <= SHELL_INPUT_MAX) return await runWith(program, args, input);
  const file = await namelessFile(input);
  if (file === undefined) return await runHere(program, args, input);
  try {
    return await runWith(program, args, { file: `/proc/${file.owner}/fd/${file.handle.fd}` });
  } finally {
    await file.handle.close();
  }
}

/** It goes with this process, however that ends. Undefined where none can be written, as on a full disk. */
async function namelessFile(text: string): Promise<{ handle: FileHandle; owner: string } | undefined> {
  const name = join(tmpdir(), `kontiki-input-${randomUUID()}`);
  let handle: FileHandle | undefined;
  try {
    handle = await open(name, 'wx', 0o600);
    await unlink(name);
    await handle.writeFile(text);
    // /proc may be that of a namespace where this process has another number.
    return { handle, owner: await readlink('/proc/self') };
  } catch {
    await handle?.close();
    return undefined;
  }
}

async function runWith(program: string, args: string[], input: Input): Promise<string> {
  const limits = { timeoutMs: TIMEOUT_MS, outputBytesMax: OUTPUT_BYTES_MAX };
  const { code, stdout, stderr } = await runInShell(program, args, input, limits).catch((error: unknown) => {
    throw faultOf(program, args, messageOf(error), error);
  });
  if (code !== 0) throw faultOf(program, args, stderr.trim() || `exit code ${code}`);
  return stdout;
}

/** Spawns a program from this process itself, which blocks meanwhile (shells.ts). Used when no file can be written. */
function runHere(program: string, args: string[], input: string): Promise<string> {
  return new Promise((resolve, reject) => {
    const limits = { timeout: TIMEOUT_MS, maxBuffer: OUTPUT_BYTES_MAX };
    const child = execFile(program, args, limits, (error, stdout, stderr) => {
      if (error) reject(faultOf(program, args, stderr.trim() || error.message, error));
      else resolve(stdout);
    });
    // A program that ends before it has read everything closes the pipe; its exit code tells.
    child.stdin?.on('error', () => undefined);
    child.stdin?.end(input);
  });
}
