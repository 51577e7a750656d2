/**
 * Detects whether a node is the main process of its container. When such a node exits, the container stops, and so does
 * every command running in it.
 */
import { readFileSync } from 'node:fs';
import { basename } from 'node:path';

/** Init programs that container engines start as PID 1 to reap orphaned processes (`docker run --init`). */
const INITS = new Set(['docker-init', 'tini', 'catatonit', 'dumb-init']);
/** The parent of a container's first process, seen with `docker run --pid host`. */
const SHIM = 'containerd-shim';

/** Reads a file from a process's /proc directory; returns '' if the process has exited. */
function fileOf(pid: number, name: string): string {
  try {
    return readFileSync(`/proc/${pid}/${name}`, 'utf8');
  } catch {
    return '';
  }
}

/** Returns the command-line arguments of a process. */
const commandLineOf = (pid: number): string[] => fileOf(pid, 'cmdline').split('\0').slice(0, -1);

/** Whether the exit of this node process would stop the container in which this command runs. */
export function exitStopsContainer(pid: number): boolean {
  const parent = Number(/^PPid:\s+(\d+)$/m.exec(fileOf(pid, 'status'))?.[1]);
  return pid === 1 || isContainerMainProcess(commandLineOf(parent), commandLineOf(pid));
}

/**
 * Whether a node is its container's main process, judged from the command lines of its parent and of the node. A node
 * started by a shell in the container is not.
 */
export function isContainerMainProcess([program = '', ...first]: readonly string[], node: readonly string[]): boolean {
  if (basename(program).startsWith(SHIM)) return true;
  if (!INITS.has(basename(program))) return false;
  // The init program runs the `kontiki` script, which execs the node process, so both command lines end with the same
  // arguments.
  const given = first.slice(first.indexOf('--') + 2);
  return (
    given.length > 0 && node.length > given.length && given.every((word, at) => word === node.at(at - given.length))
  );
}
