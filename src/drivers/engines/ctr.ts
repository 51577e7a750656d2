/**
 * Operations that the CRI lacks, such as importing and exporting image archives, done with containerd's own client
 * `ctr`.
 */
import { spawn } from 'node:child_process';
import { Readable } from 'node:stream';
import { pipeline } from 'node:stream/promises';
import { keepOutputTail } from '#src/base/child-process.ts';
import { KontikiError } from '#src/base/errors.ts';
import { findProgram } from '../system/commands.ts';

const SAID_CHARACTERS_MAX = 4000;
/** The limit on `ctr` output, which can have a line for each container and layer on the machine. */
const OUTPUT_CHARACTERS_MAX = 32 * 1024 * 1024;

function start(socketPath: string, args: string[]): { child: ReturnType<typeof spawn>; ended: Promise<string> } {
  const ctr = findProgram('ctr');
  if (ctr === undefined)
    throw new KontikiError(
      'RUNTIME_UNSUPPORTED',
      "containerd's program ctr is in neither /usr/bin nor /usr/local/bin: images cannot be loaded or copied; install it there",
      'never',
    );
  const child = spawn(ctr, ['-a', socketPath, '-n', 'k8s.io', ...args], { stdio: 'pipe' });
  const errorOutput = keepOutputTail(child.stderr, SAID_CHARACTERS_MAX);
  const ended = new Promise<string>((resolve, reject) => {
    child.once('error', reject);
    child.once('close', (code) => {
      const why = errorOutput().split('\n').at(-1) ?? '';
      if (code === 0) resolve(why);
      else reject(new KontikiError('RUNTIME_IMAGE_LOAD', why.replace(/^ctr: /, ''), 'never'));
    });
  });
  ended.catch(() => undefined); // The caller receives the error when it awaits `ended`.
  return { child, ended };
}

/** Runs `ctr` and returns its output. @throws RUNTIME_IMAGE_LOAD, with the last line of its stderr. */
export async function runCtr(socketPath: string, args: string[]): Promise<string> {
  const { child, ended } = start(socketPath, args);
  child.stdin?.end();
  let output = '';
  child.stdout?.on('data', (chunk: Buffer) => {
    output += chunk.toString();
    if (output.length > OUTPUT_CHARACTERS_MAX) child.kill();
  });
  await ended;
  return output;
}

/**
 * Whether `ctr` is version 2. By default that version lets the containerd server do an import, and then prints
 * truncated image names.
 */
let second: Promise<boolean> | undefined;
function isSecond(socketPath: string): Promise<boolean> {
  second ??= runCtr(socketPath, ['--version']).then((version) => version.includes('/v2 '));
  second.catch(() => (second = undefined));
  return second;
}

/** Imports an image archive, and returns the names of its images. */
export async function importImages(socketPath: string, archive: AsyncIterable<Uint8Array>): Promise<string[]> {
  const { child, ended } = start(socketPath, [
    'images',
    'import',
    ...((await isSecond(socketPath)) ? ['--local'] : []),
    '-',
  ]);
  let output = '';
  child.stdout?.on('data', (chunk: Buffer) => (output += chunk.toString()));
  // When `ctr` rejects the archive it stops reading, and reports the reason when it exits.
  if (child.stdin) await pipeline(Readable.from(archive, { objectMode: false }), child.stdin).catch(() => undefined);
  await ended;
  const names = [...output.matchAll(/^unpacking (\S+)/gm)].flatMap(([, name]) => name ?? []);
  if (names.length === 0)
    throw new KontikiError('RUNTIME_IMAGE_LOAD', 'no image was in it; `docker save` writes what is needed', 'never');
  return names;
}

export function exportImage(
  socketPath: string,
  name: string,
): { output: Readable; ended: Promise<string>; stop(): void } {
  const { child, ended } = start(socketPath, ['images', 'export', '-', name]);
  return { output: child.stdout as Readable, ended, stop: () => void child.kill() };
}
