/**
 * Whether a process id from the engine is one of this machine. It is not when the engine runs elsewhere (Docker Desktop), or
 * when Kontiki itself is in a container: there the number belongs to another process, which would get our signals or lend us its
 * network.
 */
import { readFileSync } from 'node:fs';
import { Fault } from '#src/base/fault.ts';
import { signalUnlessGone, startTimeOf } from '../system/process-identity.ts';

function read(path: string): string {
  try {
    return readFileSync(path, 'utf8');
  } catch {
    return ''; // No such process, or no permission to inspect it: nothing is proven.
  }
}

/** The control group of a container has its whole id, under every driver and version of cgroups. */
export function isInCgroupOf(pid: number, containerId: string): boolean {
  return pid > 1 && containerId.length === 64 && read(`/proc/${pid}/cgroup`).includes(containerId);
}

/**
 * Returns true if the process belongs to the container. A rootless engine without delegated cgroups gives containers no group;
 * there the proof is that the engine's monitor for this container is the parent.
 */
export function isOfContainer(pid: number, containerId: string): boolean {
  if (isInCgroupOf(pid, containerId)) return true;
  if (pid <= 1 || containerId.length !== 64) return false;
  const parent = /^PPid:\s+(\d+)$/m.exec(read(`/proc/${pid}/status`))?.[1];
  const [program = '', ...args] = parent === undefined ? [] : read(`/proc/${parent}/cmdline`).split('\0');
  return /(^|\/)(containerd-shim[^/]*|conmon)$/.test(program) && args.includes(containerId);
}

/** The fault for an engine whose processes are elsewhere. `proof`: how that was seen. */
export const elsewhere = ({ where }: { where: string }, proof: string): Fault =>
  new Fault(
    'RUNTIME_UNSUPPORTED',
    `the engine at ${where} runs its processes elsewhere (${proof}); run Kontiki where the engine runs, or without root`,
    'never',
  );

/**
 * Kill a process that is proven to be of this container; false: it is not, and nothing was done. The start time is read before and
 * after the proof, so that a reused process id never ends another process.
 */
export function killOfContainer(pid: number, containerId: string): boolean {
  const started = pid > 1 ? startTimeOf(pid) : undefined;
  if (started === undefined || !isOfContainer(pid, containerId) || startTimeOf(pid) !== started) return false;
  signalUnlessGone(pid, 'SIGKILL');
  return true;
}
