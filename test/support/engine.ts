/** Checks whether this machine can run the tests' containers. */
import { execFileSync, spawnSync } from 'node:child_process';
import { onPath } from './on-path.ts';

/** The tests' containers run its tools, which the image kontiki/demo takes from the host. */
export function hasStaticBusybox(): boolean {
  const busybox = onPath('busybox');
  // ldd fails for a static program.
  return busybox !== undefined && spawnSync('ldd', [busybox]).status !== 0;
}

/** Returns whether a Docker engine responds at DOCKER_HOST or the default socket. */
export function engineResponds(): boolean {
  try {
    execFileSync('docker', ['version'], { stdio: 'ignore', timeout: 60_000 });
    return true;
  } catch {
    return false; // There is no Docker client, or it reaches no engine.
  }
}

/** What `hasEngine` checks, for the message of a skipped test. */
export const ENGINE = 'a Docker engine and a static busybox';
export const hasEngine = (): boolean => hasStaticBusybox() && engineResponds();
