/**
 * Implements the PodFence port on Linux, and keeps the watchdog running.
 * Read next: lease-files.ts (what the processes of a machine share), pod-processes.ts (the signals), fenced-runtime.ts
 * (the node's side).
 */
import { type ChildProcess, spawn } from 'node:child_process';
import { KontikiError } from '#src/base/errors.ts';
import type { PodFencePort } from '#src/base/ports/pod-fence.ts';
import { PodLeaseFiles } from './lease-files.ts';
import { LinuxPodProcesses } from './pod-processes.ts';

/** A watchdog is started at most this often, and counts as working once it has run for so long. */
const RESTART_MS = 3000;

/** `directory` is the node's data directory. */
export function createPodFencePort(directory: string): PodFencePort {
  const files = new PodLeaseFiles(directory);
  const processes = new LinuxPodProcesses(directory, files);
  let watchdog: { child: ChildProcess; startedMs: number; isRestart: boolean } | undefined;
  return {
    freeze: (pods) => processes.freeze(pods),
    thaw: (pods) => processes.thaw(pods),
    kill: (pods) => processes.kill(pods),
    readLeases: () => files.read().leases,
    announceHandover() {
      const { leases, owners } = files.read();
      if (owners !== undefined) files.write(leases, { ...owners, isHandingOver: true });
    },
    publishLeases(leases) {
      if (leases.size === 0) {
        watchdog?.child.kill('SIGKILL');
        watchdog = undefined;
        return files.remove();
      }
      const nowMs = performance.now();
      if (watchdog === undefined || (hasExited(watchdog.child) && nowMs - watchdog.startedMs >= RESTART_MS))
        watchdog = { child: startWatchdog(directory), startedMs: nowMs, isRestart: watchdog !== undefined };
      files.write(leases, { volumeProcess: process.pid, watchdog: watchdog.child.pid ?? 0 });
      if (watchdog.isRestart && nowMs - watchdog.startedMs < RESTART_MS)
        throw new KontikiError('VOLUME_WATCHDOG', "the process 'kontiki volumes --watchdog' keeps exiting", 'later');
    },
  };
}

/** Kills the Pods that a dead volume process has left, and removes their leases, which ends the watchdog. */
export function endPodLeases(directory: string): void {
  const files = new PodLeaseFiles(directory);
  const { leases } = files.read();
  if (leases.size === 0) return;
  new LinuxPodProcesses(directory, files).kill([...leases.keys()]);
  files.remove();
}

function startWatchdog(directory: string): ChildProcess {
  const args = ['--max-semi-space-size=1', process.argv[1]!, 'volumes', '--watchdog', directory];
  const child = spawn(process.execPath, args, { detached: true, stdio: 'ignore', cwd: '/' });
  child.on('error', () => undefined); // It then has an exit code.
  child.unref();
  return child;
}

const hasExited = ({ exitCode, signalCode }: ChildProcess): boolean => (exitCode ?? signalCode) !== null;
