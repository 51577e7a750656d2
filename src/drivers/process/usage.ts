/**
 * Reads the resource usage of containers' processes from /proc. The processes of one container are found by their
 * ancestry and session.
 */
import { readdirSync, readFileSync } from 'node:fs';
import type { ContainerUsage } from '#src/base/ports/runtime.ts';

/** How many processes are examined before yielding to the event loop; this takes about 5 ms. */
const POLL_PROCESSES = 256;
/** The length of a clock tick (USER_HZ), which is the same on every Linux that Node runs on. */
const TICK_MICROS = 10_000;

interface ProcessStat {
  pid: number;
  parent: number;
  session: number;
  /** The CPU time of the process and of its reaped children. */
  ticks: number;
}

export async function readProcessContainerUsage(
  containers: { containerId: string; pid: number }[],
): Promise<ContainerUsage[]> {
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
    if (looked % POLL_PROCESSES === 0) await new Promise((resolve) => setImmediate(resolve));
  }
  return all;
}

/** Parses proc_pid_stat(5), from field 3 on. */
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

/**
 * Finds the container that a process belongs to. An orphaned process is reparented to process 1, so its session
 * identifies its origin.
 */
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
 * The CPU time of a process's live threads. Ticks are coarse: many containers use only a hundredth of a second per
 * minute. The scheduler counts nanoseconds for each thread, but not for threads that have exited, so the larger of the
 * two values is used.
 */
function threadMicros(pid: number): number {
  let micros = 0;
  try {
    for (const thread of readdirSync(`/proc/${pid}/task`)) {
      const nanos = Number(read(`/proc/${pid}/task/${thread}/schedstat`)?.split(' ')[0] ?? 0);
      micros += Math.round(nanos / 1000);
    }
  } catch {
    return 0; // The process has exited.
  }
  return micros;
}

function read(path: string): string | undefined {
  try {
    return readFileSync(path, 'utf8');
  } catch {
    return undefined; // The process has exited, or this kernel does not provide the file.
  }
}
