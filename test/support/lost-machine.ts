/** Simulates a power loss on one machine of a lab. */
import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import type { Lab } from './lab.ts';

/** Kills at once everything that runs on the machine: the node, its containers and its volume process. */
export function loseMachine({ data }: Lab, node: string): void {
  const folder = join(data, node);
  const pids = readdirSync('/proc').filter((name) => /^\d+$/.test(name) && Number(name) !== process.pid);
  const isOfNode = (pid: string): boolean => {
    try {
      const [words, environment] = ['cmdline', 'environ'].map((file) => readFileSync(`/proc/${pid}/${file}`, 'latin1'));
      return `${words}\0`.includes(`${folder}\0`) || `${words}${environment}`.includes(`${folder}/`);
    } catch {
      return false; // The process has exited in the meantime.
    }
  };
  const parents = new Map(pids.map((pid) => [pid, parentOf(pid)]));
  // Match descendants by parent, because PostgreSQL overwrites the command lines of its processes.
  const isBelow = (pid: string | undefined): boolean =>
    pid !== undefined && (lost.has(pid) || isBelow(parents.get(pid)));
  const lost = new Set(pids.filter(isOfNode));
  const own = Number(/\d+/.exec(readFileSync(join(data, `${node}.pid`), 'utf8'))![0]);
  for (const pid of [own, ...pids.filter(isBelow).map(Number)])
    try {
      process.kill(pid, 'SIGKILL');
    } catch {
      // The process has already exited together with another one.
    }
}

function parentOf(pid: string): string | undefined {
  try {
    return /^PPid:\s+(\d+)$/m.exec(readFileSync(`/proc/${pid}/status`, 'utf8'))?.[1];
  } catch {
    return undefined;
  }
}
