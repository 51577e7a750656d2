/** Starts a private containerd for tests, with its own root and socket. Needs root. */
import { spawn } from 'node:child_process';
import { existsSync, mkdirSync, mkdtempSync, openSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { listMountsBelow } from '#src/drivers/volumes/tmpfs.ts';
import { findProgram, runSystemCommand } from '#src/drivers/system/commands.ts';
import { hasStaticBusybox } from './engine.ts';
import { isPrivilegedRoot } from './privileges.ts';

export const hasContainerd = (): boolean =>
  isPrivilegedRoot && hasStaticBusybox() && findProgram('containerd') !== undefined && findProgram('ctr') !== undefined;

export interface Containerd {
  socketPath: string;
  stop(): Promise<void>;
}

/**
 * Starts containerd. `beside` wraps a command so that it runs in the engine's network namespace; by default the engine
 * uses the host's network.
 */
export async function startContainerd(
  beside: (program: string, args: string[]) => [string, string[]] = (program, args) => [program, args],
): Promise<Containerd> {
  const directory = mkdtempSync(join(tmpdir(), 'kt-cd-'));
  const at = (name: string): string => join(directory, name);
  mkdirSync(at('cni'));
  writeFileSync(
    at('config.toml'),
    `version = 2
root = "${at('root')}"
state = "${at('state')}"
[grpc]
  address = "${at('s')}"
[plugins."io.containerd.grpc.v1.cri"]
  sandbox_image = "localhost/kontiki/pause:1"
  restrict_oom_score_adj = true
  [plugins."io.containerd.grpc.v1.cri".cni]
    bin_dir = "${at('cni')}/bin"
    conf_dir = "${at('cni')}/net.d"
`,
  );
  const log = openSync(at('log'), 'w');
  const child = spawn(...beside(findProgram('containerd') ?? '', ['--config', at('config.toml')]), {
    stdio: ['ignore', log, log],
  });
  const ended = new Promise<void>((resolve) => void child.once('close', () => resolve()));
  // Kill the child on exit, because AVA runs no hooks for a test file in which no test was selected.
  process.once('exit', () => child.kill());
  for (const end = Date.now() + 60_000; !existsSync(at('s')) && Date.now() < end;)
    await new Promise((resolve) => setTimeout(resolve, 20));
  return {
    socketPath: at('s'),
    async stop() {
      child.kill();
      await ended;
      for (const path of listMountsBelow(directory).toReversed())
        await runSystemCommand(findProgram('umount') ?? '', ['-l', path]);
      rmSync(directory, { recursive: true, force: true });
    },
  };
}
