/** Operations that the CRI lacks, done with containerd's own client `ctr`: images as archives. */
import { spawn } from 'node:child_process';
import { Readable } from 'node:stream';
import { pipeline } from 'node:stream/promises';
import { keepOutputTail } from '#src/base/child-process.ts';
import { Fault } from '#src/base/fault.ts';
import { findProgram } from '../system/commands.ts';

const SAID_CHARACTERS_MAX = 4000;
/** A line for each container and layer of the machine. */
const OUTPUT_CHARACTERS_MAX = 32 * 1024 * 1024;

function start(socketPath: string, args: string[]): { child: ReturnType<typeof spawn>; ended: Promise<string> } {
  const ctr = findProgram('ctr');
  if (ctr === undefined)
    throw new Fault(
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
      else reject(new Fault('RUNTIME_IMAGE_LOAD', why.replace(/^ctr: /, ''), 'never'));
    });
  });
  ended.catch(() => undefined); // The caller gets the error where it awaits the end.
  return { child, ended };
}

/** Returns the output of `ctr`. Faults: RUNTIME_IMAGE_LOAD, with the last line of its errors. */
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

/** By default version 2 leaves an import to the server, and then prints only the first letters of a name. */
let second: Promise<boolean> | undefined;
function isSecond(socketPath: string): Promise<boolean> {
  second ??= runCtr(socketPath, ['--version']).then((version) => version.includes('/v2 '));
  second.catch(() => (second = undefined));
  return second;
}

/** The names of what was in the archive. */
export async function importImages(socketPath: string, archive: AsyncIterable<Uint8Array>): Promise<string[]> {
  const { child, ended } = start(socketPath, [
    'images',
    'import',
    ...((await isSecond(socketPath)) ? ['--local'] : []),
    '-',
  ]);
  let output = '';
  child.stdout?.on('data', (chunk: Buffer) => (output += chunk.toString()));
  // When `ctr` refuses the archive it stops reading; its exit says why.
  if (child.stdin) await pipeline(Readable.from(archive, { objectMode: false }), child.stdin).catch(() => undefined);
  await ended;
  const names = [...output.matchAll(/^unpacking (\S+)/gm)].flatMap(([, name]) => name ?? []);
  if (names.length === 0)
    throw new Fault('RUNTIME_IMAGE_LOAD', 'no image was in it; `docker save` writes what is needed', 'never');
  return names;
}

export function exportImage(
  socketPath: string,
  name: string,
): { output: Readable; ended: Promise<string>; stop(): void } {
  const { child, ended } = start(socketPath, ['images', 'export', '-', name]);
  return { output: child.stdout as Readable, ended, stop: () => void child.kill() };
}
