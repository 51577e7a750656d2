/**
 * A clock that shows how long some processes would have taken on an idle machine. While one of them waits for a processor or a
 * disk, it advances only by the processor time that they get. Without /proc it follows the real time.
 */
import { closeSync, openSync, readdirSync, readSync } from 'node:fs';

/** The length of a tick in /proc (USER_HZ). */
const CPU_TICK_MS = 10;
/** Few programs start children from other threads than their first, so not every sample looks there. */
const SAMPLES_PER_SEARCH = 10;

export class UnloadedClock {
  readonly #pids: () => Iterable<number>;
  readonly #stepMs: number;
  /** By process, at the last reading. */
  #cpuMs = new Map<number, number>();
  /** By process: the children of its other threads, at the last search. */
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

  /** Milliseconds since the clock was made. Each call takes a sample of the processes. */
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
  /** It runs, or waits for a processor or a disk. Of a process: its first thread does. */
  isBusy: boolean;
  cpuMs: number;
  threads: number;
}

function statOf(folder: string): Stat | undefined {
  const stat = textOf(`${folder}/stat`);
  if (stat === '') return undefined;
  // The name in brackets may contain any character.
  const fields = stat.slice(stat.lastIndexOf(')') + 2).split(' ', 18);
  const cpuMs = (Number(fields[11]) + Number(fields[12])) * CPU_TICK_MS;
  return { isBusy: fields[0] === 'R' || fields[0] === 'D', cpuMs, threads: Number(fields[17]) };
}

const childrenOf = (thread: string): number[] => textOf(`${thread}/children`).split(' ').filter(Boolean).map(Number);

function otherThreadsOf(pid: number): string[] {
  try {
    return readdirSync(`/proc/${pid}/task`).flatMap((id) => (Number(id) === pid ? [] : [`/proc/${pid}/task/${id}`]));
  } catch {
    return []; // The process has just ended.
  }
}

const page = Buffer.alloc(4096);

/** One read, since a sample has dozens of files. */
function textOf(path: string): string {
  let file: number | undefined;
  try {
    file = openSync(path, 'r');
    return page.toString('latin1', 0, readSync(file, page));
  } catch {
    return ''; // The thread has just ended, or the system has no such file.
  } finally {
    if (file !== undefined) closeSync(file);
  }
}
