/** A node that is the main process of its container: when it ends, the container ends, and with it every command in it. */
import { readFileSync } from 'node:fs';
import { basename } from 'node:path';

/** Programs that container engines start as the first process, to end processes without a parent: `docker run --init`. */
const INITS = new Set(['docker-init', 'tini', 'catatonit', 'dumb-init']);
/** The parent of a container's first process, seen with `docker run --pid host`. */
const SHIM = 'containerd-shim';

/** A file of a process; empty when it has ended. */
function fileOf(pid: number, name: string): string {
  try {
    return readFileSync(`/proc/${pid}/${name}`, 'utf8');
  } catch {
    return '';
  }
}

/** The words with which a process was started. */
const wordsOf = (pid: number): string[] => fileOf(pid, 'cmdline').split('\0').slice(0, -1);

/** Whether the end of this process, which is a node, ends the container in which this command runs. */
export function endsContainer(pid: number): boolean {
  const parent = Number(/^PPid:\s+(\d+)$/m.exec(fileOf(pid, 'status'))?.[1]);
  return pid === 1 || isMainOf(wordsOf(parent), wordsOf(pid));
}

/** `first` are the words of the node's parent. A node that a shell in the container has started is not the main process. */
export function isMainOf([program = '', ...first]: readonly string[], node: readonly string[]): boolean {
  if (basename(program).startsWith(SHIM)) return true;
  if (!INITS.has(basename(program))) return false;
  // It runs the script `kontiki`, which becomes the node with the same words behind it.
  const given = first.slice(first.indexOf('--') + 2);
  return (
    given.length > 0 && node.length > given.length && given.every((word, at) => word === node.at(at - given.length))
  );
}
