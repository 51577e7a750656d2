/**
 * The limit of open files for containers. A Pod cannot ask for one, and the engine's default differs: 1,048,576 up to
 * Docker 28, and 1,024 from Docker 29 on (moby#51485).
 */
import { readFileSync } from 'node:fs';
import { hasCapSysResource } from '../engines/security.ts';

const WANTED = 1_048_576;

/** Returns the usual limit, or as much of it as the engine can grant: a container that asks for more does not start. */
export function containerOpenFilesMax({ isRootless }: { isRootless: boolean }): number {
  if (process.platform !== 'linux') return WANTED;
  // An engine that cannot raise its hard limit has the same one as the processes beside it, such as this one.
  const most =
    hasCapSysResource() && !isRootless
      ? readFileSync('/proc/sys/fs/nr_open', 'utf8')
      : /^Max open files\s+\S+\s+(\d+)/m.exec(readFileSync('/proc/self/limits', 'utf8'))?.[1];
  return Math.min(WANTED, Number(most) || WANTED);
}
