/**
 * The resources that the processes of containers use, from /proc. The processes of one container are found by their ancestry and
 * session.
 */
import { readdirSync, readFileSync } from 'node:fs';
import type { ContainerUsage } from '#src/base/ports/runtime.ts';

/** How many processes are examined before yielding: about 5 ms. */
const LOOK_PROCESSES = 256;
/** USER_HZ, the same on every Linux that Node runs on. */
const TICK_MICROS = 10_000;

interface ProcessStat {
  pid: number;
  parent: number;
  session: number;
  /** The processor time of the process and of its children that have ended and were waited for. */
  ticks: number;
}

export async function usageOf(containers: { containerId: string; pid: number }[]): Promise<ContainerUsage[]> {
  if (containers.length === 0) return [];
  const all = await readProcesses();
  const owners = new Map(containers.map(({ containerId, pid }) => [pid, containerId]));
  const used = new Map<string, ContainerUsage>();
  for (const one of all.values()) {
    const containerId = ownerOf(one, all, owners);
    if (containerId === undefined) continue;
    const sum = used.get(containerId) ?? { containerId, cpuMicros: 0, memoryBytes: 0, processes: 0 };
    sum.processes = (sum.processes ?? 0) + 1;
    sum.cpuMicros += Math.max(one.ticks * TICK_MICROS, threadMicros(one.pid));
    sum.memoryBytes += residentBytes(one.pid);
    used.set(containerId, sum);
  }
  return [...used.values()];
}

async function readProcesses(): Promise<Map<number, ProcessStat>> {
  const all = new Map<number, ProcessStat>();
  let looked = 0;
  for (const name of readdirSync('/proc')) {
    const pid = Number(name);
    if (!Number.isInteger(pid)) continue;
    const stat = readStat(pid);
    if (stat !== undefined) all.set(pid, stat);
    looked += 1;
    if (looked % LOOK_PROCESSES === 0) await new Promise((resolve) => setImmediate(resolve));
  }
  return all;
}

/** proc_pid_stat(5), from field 3 on. */
function readStat(pid: number): ProcessStat | undefined {
  const stat = read(`/proc/${pid}/stat`);
  if (stat === undefined) return undefined;
  const fields = stat.slice(stat.lastIndexOf(')') + 2).split(' ');
  const field = (number: number): number => Number(fields[number - 3]);
  return {
    pid,
    parent: field(4),
    session: field(6),
    ticks: field(14) + field(15) + field(16) + field(17),
  };
}

/** A process whose parent has ended belongs to process 1; its session tells where it comes from. */
function ownerOf(
  process: ProcessStat,
  all: ReadonlyMap<number, ProcessStat>,
  owners: ReadonlyMap<number, string>,
): string | undefined {
  const seen = new Set<number>();
  for (let at: ProcessStat | undefined = process; at !== undefined && !seen.has(at.pid); at = all.get(at.parent)) {
    const owner = owners.get(at.pid) ?? owners.get(at.session);
    if (owner !== undefined) return owner;
    seen.add(at.pid);
  }
  return undefined;
}

function residentBytes(pid: number): number {
  const kilobytes = /^VmRSS:\s+(\d+) kB$/m.exec(read(`/proc/${pid}/status`) ?? '')?.[1];
  return Number(kilobytes ?? 0) * 1024;
}

/**
 * Ticks are coarse: a hundredth of a second is all that many a container uses in a minute. The scheduler knows the
 * nanoseconds of each thread, but not those of threads that have ended, so the larger of the two is right.
 */
function threadMicros(pid: number): number {
  let micros = 0;
  try {
    for (const thread of readdirSync(`/proc/${pid}/task`)) {
      const nanos = Number(read(`/proc/${pid}/task/${thread}/schedstat`)?.split(' ')[0] ?? 0);
      micros += Math.round(nanos / 1000);
    }
  } catch {
    return 0; // It has ended.
  }
  return micros;
}

function read(path: string): string | undefined {
  try {
    return readFileSync(path, 'utf8');
  } catch {
    return undefined; // It has ended, or this kernel keeps no such account.
  }
}
