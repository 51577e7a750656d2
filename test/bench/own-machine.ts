/**
 * Gives a benchmark its own network, PID and mount namespaces. However the benchmark ends, the kernel kills everything
 * that runs in them. Files on disk are named so that the next run removes them (reap.ts).
 */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { SERVER_V8_FLAGS } from '#src/local/processes.ts';
import { findProgram } from '#src/drivers/system/commands.ts';
import { canMakeNetns } from '#test/support/lab.ts';
import { PREFIX, reap, removeCgroups, removeTree } from '#test/support/reap.ts';

/** The setup script. `"$@"` is not its last command, so that the shell keeps running and reaps orphaned processes. */
const SCRIPT = 'mount -t tmpfs tmpfs /run && mkdir /run/netns && ip link set lo up && "$@"; exit $?';

/** Returns what is missing for creating the namespaces, or undefined if nothing is. */
export function whyNoMachine(programs = ['dockerd', 'unshare']): string | undefined {
  if (!canMakeNetns()) return 'root, and the right to make namespaces';
  const missing = programs.filter((name) => findProgram(name) === undefined);
  return missing.length > 0 ? `the programs ${missing.join(', ')}` : undefined;
}

/**
 * Runs a script in new namespaces, passing it `argument`, a directory and the name of its cgroups. The script must exit
 * when its standard input closes.
 */
export async function runOnOwnMachine(script: string, argument: string): Promise<void> {
  reap();
  const id = `${PREFIX}${process.pid}-bench`;
  const directory = mkdtempSync(join(tmpdir(), `${id}-`));
  const child = spawn(
    'unshare',
    [
      ...'--net --mount --pid --fork --mount-proc --kill-child sh -c'.split(' '),
      ...[SCRIPT, 'sh', process.execPath, ...SERVER_V8_FLAGS, script, argument, directory, id],
    ],
    { stdio: ['pipe', 'inherit', 'inherit'], env: { ...process.env, KONTIKI_LAB: id, HOME: directory } },
  );
  let isInterrupted = false;
  const end = (): void => {
    isInterrupted = true;
    child.kill('SIGKILL');
  };
  const signals = ['SIGINT', 'SIGTERM', 'SIGHUP'] as const;
  for (const signal of signals) process.on(signal, end);
  try {
    const [code, signal] = (await once(child, 'exit')) as [number | null, string | null];
    if (code !== 0 && !isInterrupted) throw new Error(`the benchmark ended with ${code ?? signal}`);
  } finally {
    for (const one of signals) process.off(one, end);
    removeCgroups(id);
    removeTree(directory);
  }
  if (isInterrupted) process.exit(1);
}
