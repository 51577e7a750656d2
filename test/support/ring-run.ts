/**
 * Runs the real-process fault tests of test/ring in their own network namespace, with mounts that disappear when the
 * run ends.
 */
import { execFile } from 'node:child_process';
import { join } from 'node:path';
import { canMakeNetns, PROJECT } from './lab.ts';
import { takeTurn } from './turn.ts';

/**
 * Runs a program of test/ring once a cluster slot is free. Returns its last output line, parsed, and its progress
 * output.
 */
export async function runRing<T>(program: string, args: string[] = []): Promise<{ result: T; told: string }> {
  const turn = await takeTurn();
  try {
    return await run<T>([process.execPath, join(PROJECT, 'test/ring', program), ...args]);
  } finally {
    await turn.release();
  }
}

function run<T>(ring: string[]): Promise<{ result: T; told: string }> {
  const inside = canMakeNetns()
    ? [
        'unshare',
        '--net',
        '--mount',
        '--pid',
        '--fork',
        '--kill-child',
        '--propagation',
        'private',
        '--mount-proc',
        'sh',
        '-c',
        'ip link set lo up; KONTIKI_RING_MOUNTS=1 exec "$@"',
        'sh',
      ]
    : [];
  const [program = '', ...args] = [...inside, ...ring];
  return new Promise((resolve, reject) => {
    execFile(program, args, { maxBuffer: 64 * 1024 * 1024 }, (error, stdout, stderr) => {
      const line = stdout.trim().split('\n').at(-1) ?? '';
      if (line.startsWith('{')) resolve({ result: JSON.parse(line) as T, told: stderr });
      else reject(new Error(`the ring ended without a result: ${stderr || error?.message || ''}`));
    });
  });
}
