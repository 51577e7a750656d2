/**
 * Presses on a container's processor or memory. Processes of the node join the container's control group, so they
 * share its limits and show in its metrics, and its image needs neither a shell nor a stress tool.
 * Read next: pressure-worker.ts.
 */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import { freemem } from 'node:os';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { fileURLToPath } from 'node:url';
import { errorMessageOf, KontikiError } from '#src/base/errors.ts';
import type { PodFaultTools } from '#src/base/ports/pod-fault-tools.ts';
import { LOW_MEMORY_V8_FLAGS } from '../companions.ts';
import { writableCgroupRoot } from '../engines/cgroup.ts';
import { isInCgroupOf, killContainerProcess } from '../engines/container-processes.ts';

const WORKER = fileURLToPath(new URL('./pressure-worker.ts', import.meta.url));
const START_MS = 30_000;

const refusal = (message: string): KontikiError => new KontikiError('POD_FAULT_REFUSED', message, 'never');

export const pressOnContainer: PodFaultTools['press'] = async ({ id, pid }, { resource, amount }) => {
  if (!isInCgroupOf(pid, id))
    throw refusal(
      'it has no control group of its own, so the pressure would hit the whole machine; this fault needs a container engine',
    );
  const groups = controlGroupsOf(pid, resource);
  if (resource === 'memory' && Math.min(amount, ...groups.map(memoryLimitOf)) > freemem() / 2)
    throw refusal(`'size' is over half of this machine's free memory; lower it, or give the container a memory limit`);
  const env = { ...process.env, NOTIFY_SOCKET: undefined, NODE_OPTIONS: undefined };
  const args = [...LOW_MEMORY_V8_FLAGS, WORKER, resource, String(amount), String(pid)];
  const child = spawn(process.execPath, args, { cwd: '/', env, stdio: ['pipe', 'pipe', 'ignore'] });
  await once(child, 'spawn');
  child.stdin.on('error', () => undefined); // The kernel may kill it for lack of memory.
  const closed = once(child, 'close');
  let used = 0;
  const lines = createInterface({ input: child.stdout }).on('line', (line) => (used = Number(line)));
  try {
    // It joins only when it has started, so that the container pays for nothing but the pressure.
    await Promise.race([once(lines, 'line', { signal: AbortSignal.timeout(START_MS) }), closed]);
    for (const group of groups) writeFileSync(join(group, 'cgroup.procs'), String(child.pid), { flag: 'r+' });
    // With the same adjustment, the kernel kills whichever process is larger, as among the container's own.
    const adjustment = Number(readFileSync(`/proc/${pid}/oom_score_adj`, 'utf8'));
    if (adjustment > 0) writeFileSync(`/proc/${child.pid}/oom_score_adj`, String(adjustment));
  } catch (error) {
    child.kill('SIGKILL');
    throw refusal(`no process can join its control group: ${errorMessageOf(error)}`);
  }
  const oomKillsBefore = countV1OomKills(groups);
  let isEnding = false;
  let isOomKilled = false;
  const settled = closed.then(() => {
    // With cgroups v2, Kubernetes has the kernel kill the whole container at its limit. With v1 it kills only the largest
    // process, which is this one, so the same experiment would pass there without having touched the application.
    if (!isEnding && countV1OomKills(groups) > oomKillsBefore) isOomKilled = killContainerProcess(pid, id);
    return !isEnding;
  });
  settled.catch(() => undefined); // `end` reports it.
  child.stdin.write('\n');
  return {
    async end() {
      isEnding = true;
      child.kill('SIGKILL');
      if (!(await settled)) return { count: used };
      const hasExited = isOomKilled || !isInCgroupOf(pid, id);
      if (!hasExited) return { count: used, remark: 'then the pressure was killed, and the container ran on' };
      const isAtLimit = resource === 'memory' && used < amount && child.signalCode === 'SIGKILL';
      return { count: used, remark: `then the container ${isOomKilled || isAtLimit ? 'was OOM-killed' : 'exited'}` };
    },
  };
};

function countV1OomKills([group = '']: readonly string[]): number {
  try {
    return Number(/^oom_kill (\d+)/m.exec(readFileSync(join(group, 'memory.oom_control'), 'utf8'))?.[1] ?? 0);
  } catch {
    return 0; // It is no memory group of v1, or has gone with its container.
  }
}

/** With cgroups v1 a resource has hierarchies of its own; v2 has one, which names no controller. */
function controlGroupsOf(pid: number, resource: 'cpu' | 'memory'): string[] {
  const all = [...readFileSync(`/proc/${pid}/cgroup`, 'utf8').matchAll(/^\d+:([^:]*):(.*)$/gm)];
  const own = all.filter(([, names]) =>
    names!.split(',').some((name) => name === resource || name === `${resource}acct`),
  );
  return (own.length > 0 ? own : all.filter(([, names]) => names === '')).map(([, names, path]) =>
    join(writableCgroupRoot(), names!, path!),
  );
}

function memoryLimitOf(group: string): number {
  const file = ['memory.max', 'memory.limit_in_bytes'].map((name) => join(group, name)).find(existsSync);
  return Number(file && readFileSync(file, 'utf8')) || Infinity;
}
