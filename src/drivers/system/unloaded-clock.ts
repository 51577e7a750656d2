/**
 * A clock that estimates how long some processes would have taken on an idle machine. While one of them waits for a CPU
 * or a disk, it advances only by the CPU time that they get. Without /proc it follows real time.
 */
import { closeSync, openSync, readdirSync, readSync } from 'node:fs';

/** The length of a tick in /proc (USER_HZ). */
const CPU_TICK_MS = 10;
/**
 * Child processes of non-main threads are looked for only once in this many samples, because few programs start
 * children from those threads.
 */
const SAMPLES_PER_SEARCH = 10;

export class CpuWaitExcludingClock {
  readonly #pids: () => Iterable<number>;
  readonly #stepMs: number;
  /** The CPU time of each process at the last sample, keyed by pid. */
  #cpuMs = new Map<number, number>();
  /** The child processes of each process's non-main threads as last found, keyed by pid. */
  #children = new Map<number, number[]>();
  #samples = 0;
  #readAtMs = performance.now();
  #nowMs = 0;

  /**
   * `pids` names the processes; their descendants count too. Call `read` every `stepMs`: a longer gap means that the caller itself
   * did not run, and counts as one step.
   */
  constructor(pids: () => Iterable<number>, stepMs: number) {
    this.#pids = pids;
    this.#stepMs = stepMs;
  }

  /** Milliseconds since the clock was created. Each call takes a sample of the processes. */
  read(): number {
    const processes = this.#processes();
    const isBusy =
      processes.some((one) => one.isBusy) ||
      processes.some(({ pid, threads }) => threads > 1 && otherThreadsOf(pid).some((path) => statOf(path)?.isBusy));
    const atMs = performance.now();
    const elapsedMs = Math.min(this.#stepMs, atMs - this.#readAtMs);
    const usedMs = processes.reduce((sum, { pid, cpuMs }) => sum + cpuMs - (this.#cpuMs.get(pid) ?? cpuMs), 0);
    this.#nowMs += isBusy ? Math.min(elapsedMs, usedMs) : elapsedMs;
    this.#cpuMs = new Map(processes.map(({ pid, cpuMs }) => [pid, cpuMs]));
    this.#readAtMs = atMs;
    return this.#nowMs;
  }

  #processes(): (Stat & { pid: number })[] {
    const searches = this.#samples++ % SAMPLES_PER_SEARCH === 0;
    if (searches) this.#children = new Map();
    const pids = new Set(this.#pids());
    const found = [];
    for (const pid of pids) {
      const stat = statOf(`/proc/${pid}`);
      if (stat === undefined) continue;
      found.push({ ...stat, pid });
      if (searches && stat.threads > 1) this.#children.set(pid, otherThreadsOf(pid).flatMap(childrenOf));
      for (const child of [...childrenOf(`/proc/${pid}/task/${pid}`), ...(this.#children.get(pid) ?? [])])
        pids.add(child);
    }
    return found;
  }
}

interface Stat {
  /** True if the thread is running, or waiting for a CPU or a disk. For a process this refers to its main thread. */
  isBusy: boolean;
  cpuMs: number;
  threads: number;
}

function statOf(folder: string): Stat | undefined {
  const stat = textOf(`${folder}/stat`);
  if (stat === '') return undefined;
  // The command name in parentheses may contain any character.
  const fields = stat.slice(stat.lastIndexOf(')') + 2).split(' ', 18);
  const cpuMs = (Number(fields[11]) + Number(fields[12])) * CPU_TICK_MS;
  return { isBusy: fields[0] === 'R' || fields[0] === 'D', cpuMs, threads: Number(fields[17]) };
}

const childrenOf = (thread: string): number[] => textOf(`${thread}/children`).split(' ').filter(Boolean).map(Number);

function otherThreadsOf(pid: number): string[] {
  try {
    return readdirSync(`/proc/${pid}/task`).flatMap((id) => (Number(id) === pid ? [] : [`/proc/${pid}/task/${id}`]));
  } catch {
    return []; // The process has just exited.
  }
}

const page = Buffer.alloc(4096);

/** Reads a small file with a single read call, since a sample reads dozens of files. */
function textOf(path: string): string {
  let file: number | undefined;
  try {
    file = openSync(path, 'r');
    return page.toString('latin1', 0, readSync(file, page));
  } catch {
    return ''; // The thread has just exited, or the system has no such file.
  } finally {
    if (file !== undefined) closeSync(file);
  }
}
