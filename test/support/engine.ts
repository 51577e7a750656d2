/** Returns whether a Docker engine responds at DOCKER_HOST or the default socket. */
import { execFileSync } from 'node:child_process';

export function hasEngine(): boolean {
  try {
    execFileSync('docker', ['version'], { stdio: 'ignore', timeout: 60_000 });
    return true;
  } catch {
    return false; // There is no Docker client, or it reaches no engine.
  }
}
