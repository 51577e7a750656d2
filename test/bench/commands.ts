/**
 * `bench -- commands` measures the CPU time of short CLI commands, started as users start them, compared with kubectl
 * and an empty Node program.
 */
import { spawnSync } from 'node:child_process';
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { kubectls } from '#test/support/kubectls.ts';
import { startKontiki } from './kontiki.ts';
import { row, titles } from './load.ts';

const PORT = 26_643;
const RUNS = 20;
const TICKS_A_SECOND = 100;
const KONTIKI = fileURLToPath(new URL('../../src/kontiki.js', import.meta.url));

/** Returns the CPU time in ms of all child processes that have exited. */
function childrenMs(): number {
  const [, fields = ''] = readFileSync('/proc/self/stat', 'utf8').split(') ');
  const [user = '0', system = '0'] = fields.split(' ').slice(13, 15);
  return ((Number(user) + Number(system)) * 1000) / TICKS_A_SECOND;
}

function msOf(command: string, args: readonly string[]): number {
  const run = (): void => {
    const { status, stderr } = spawnSync(command, args, { encoding: 'utf8' });
    if (status !== 0) throw new Error(`${command} ${args.join(' ')}: ${stderr}`);
  };
  // The first run fills the compile cache for the others.
  run();
  const before = childrenMs();
  for (let at = 0; at < RUNS; at += 1) run();
  return (childrenMs() - before) / RUNS;
}

export async function commandsBench(): Promise<void> {
  const directory = mkdtempSync(join(tmpdir(), 'kt-commands-'));
  const cluster = await startKontiki(directory, PORT);
  try {
    await cluster.untilReady();
    const kontiki = (...args: string[]): [string, string[]] => [
      process.execPath,
      [KONTIKI, ...args, '--data', directory],
    ];
    const kubectl = kubectls(27).at(-1)?.path;
    const commands: Record<string, [string, readonly string[]]> = {
      'kontiki status': kontiki('status'),
      'kontiki why node/n1': kontiki('why', 'node/n1'),
      'kontiki logs': kontiki('logs'),
      'an empty program of Node': [process.execPath, ['-e', '0']],
      ...(kubectl && { 'kubectl get nodes': [kubectl, ['get', 'nodes', '--kubeconfig', cluster.layout.kubeconfig]] }),
    };
    titles(['command', 'processor time, ms']);
    for (const [name, [command, args]] of Object.entries(commands)) row([name, msOf(command, args).toFixed(0)]);
  } finally {
    await cluster.close();
    rmSync(directory, { recursive: true, force: true });
  }
}
