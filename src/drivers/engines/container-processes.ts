/**
 * Checks that a PID reported by the engine refers to a process on this machine. It does not when the engine runs
 * elsewhere (Docker Desktop), or when Kontiki itself runs in a container. The PID then belongs to another process,
 * which would receive our signals or whose network we would enter.
 */
import { readFileSync } from 'node:fs';
import { KontikiError } from '#src/base/errors.ts';
import { processStartTime, signalUnlessGone } from '../system/process-identity.ts';

function read(path: string): string {
  try {
    return readFileSync(path, 'utf8');
  } catch {
    return ''; // The process does not exist or may not be inspected, so nothing can be verified.
  }
}

/**
 * Whether a process is in the container's cgroup, whose path contains the full container id with every cgroup driver
 * and version.
 */
export function isInCgroupOf(pid: number, containerId: string): boolean {
  return pid > 1 && containerId.length === 64 && read(`/proc/${pid}/cgroup`).includes(containerId);
}

/**
 * Returns true if the process belongs to the container. A rootless engine without delegated cgroups gives containers no
 * cgroup; there the check is that the parent process is the engine's monitor for this container.
 */
export function isContainerProcess(pid: number, containerId: string): boolean {
  if (isInCgroupOf(pid, containerId)) return true;
  if (pid <= 1 || containerId.length !== 64) return false;
  const parent = /^PPid:\s+(\d+)$/m.exec(read(`/proc/${pid}/status`))?.[1];
  const [program = '', ...args] = parent === undefined ? [] : read(`/proc/${parent}/cmdline`).split('\0');
  return /(^|\/)(containerd-shim[^/]*|conmon)$/.test(program) && args.includes(containerId);
}

/**
 * The KontikiError for an engine whose processes run on another machine or in another PID namespace. `proof` describes how
 * that was detected.
 */
export const remoteContainerEngineError = ({ where }: { where: string }, proof: string): KontikiError =>
  new KontikiError(
    'RUNTIME_UNSUPPORTED',
    `the engine at ${where} runs its processes elsewhere (${proof}); run Kontiki where the engine runs, or without root`,
    'never',
  );

/**
 * Kills a process after verifying that it belongs to this container; otherwise does nothing and returns false. The
 * start time is read before and after the check, so that a reused PID never gets another process killed.
 */
export function killContainerProcess(pid: number, containerId: string): boolean {
  const started = pid > 1 ? processStartTime(pid) : undefined;
  if (started === undefined || !isContainerProcess(pid, containerId) || processStartTime(pid) !== started) return false;
  signalUnlessGone(pid, 'SIGKILL');
  return true;
}
