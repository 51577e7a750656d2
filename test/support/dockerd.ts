/**
 * Starts a private Docker engine on a private containerd, for tests that must not use the machine's own engine. Needs
 * root.
 */
import { spawn } from 'node:child_process';
import { mkdtempSync, openSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { connectDockerEngine, pingDockerEngine } from '#src/drivers/docker/docker.ts';
import type { DockerEngine } from '#src/drivers/docker/engine.ts';
import { findProgram, runSystemCommand } from '#src/drivers/system/commands.ts';
import { listMountsBelow } from '#src/drivers/volumes/tmpfs.ts';
import { hasContainerd } from './containerd.ts';

const START_MS = 60_000;

export const hasDockerd = (): boolean => hasContainerd() && findProgram('dockerd') !== undefined;

/** Starts dockerd without networks. `settings` is its daemon.json; the default suits an engine that only pulls images. */
export async function startDockerd(
  beside: (program: string, args: string[]) => [string, string[]],
  containerdSocket: string,
  settings: object = { 'storage-driver': 'vfs' },
): Promise<{ engine: DockerEngine; stop(): Promise<void> }> {
  const directory = mkdtempSync(join(tmpdir(), 'kt-dd-'));
  const at = (name: string): string => join(directory, name);
  const options = {
    host: `unix://${at('s')}`,
    containerd: containerdSocket,
    'config-file': at('config.json'),
    'data-root': at('data'),
    'exec-root': at('exec'),
    pidfile: at('pid'),
    bridge: 'none',
    iptables: 'false',
    ip6tables: 'false',
  };
  writeFileSync(at('config.json'), JSON.stringify(settings));
  const args = Object.entries(options).map(([name, value]) => `--${name}=${value}`);
  const log = openSync(at('log'), 'w');
  const child = spawn(...beside(findProgram('dockerd') ?? '', args), { stdio: ['ignore', log, log] });
  const ended = new Promise<void>((resolve) => void child.once('close', () => resolve()));
  // Kill the child on exit, because AVA runs no hooks for a test file in which no test was selected.
  process.once('exit', () => child.kill());
  const engine = connectDockerEngine({ where: options.host, socketPath: at('s') });
  for (const end = Date.now() + START_MS; ;) {
    const isThere = await pingDockerEngine(engine, 1000).then(
      () => true,
      () => false,
    );
    if (isThere) break;
    if (Date.now() > end || child.exitCode !== null)
      throw new Error(`dockerd does not start: ${readFileSync(at('log'), 'utf8').slice(-2000)}`);
    await new Promise((resolve) => setTimeout(resolve, 50));
  }
  return {
    engine,
    async stop() {
      child.kill();
      await ended;
      for (const path of listMountsBelow(directory).toReversed())
        await runSystemCommand(findProgram('umount') ?? '', ['-l', path]);
      rmSync(directory, { recursive: true, force: true });
    },
  };
}
