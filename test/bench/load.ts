/**
 * Benchmark helpers: a closed-loop load generator with its statistics, the CPU and memory use of processes, and table
 * output.
 */
import { readdirSync, readFileSync } from 'node:fs';

export interface LoadResult {
  done: number;
  perSecond: number;
  p50Ms: number;
  p99Ms: number;
  failed: number;
}

export const NOT_MEASURED = 'not measured';

/** A NaN is a trial that has failed. Sorting would leave it anywhere, and the other trials would hide it. */
const sortedIfAllMeasured = (values: number[]): number[] =>
  values.includes(NaN) ? [] : values.toSorted((a, b) => a - b);

/** Returns the value that this share of the values, from 0 to 1, lies below; NaN if there are none. */
export function percentile(values: number[], share: number): number {
  if (!(share >= 0 && share <= 1)) throw new RangeError(`the share is ${share}; give one from 0 to 1`);
  const sorted = sortedIfAllMeasured(values);
  return sorted[Math.min(sorted.length - 1, Math.floor(sorted.length * share))] ?? NaN;
}

/** Returns NaN if there are no values. */
export function median(values: number[]): number {
  const sorted = sortedIfAllMeasured(values);
  return ((sorted[(sorted.length - 1) >> 1] ?? NaN) + (sorted[sorted.length >> 1] ?? NaN)) / 2;
}

/** Runs `clients` concurrent clients for `durationMs`, each with one operation in flight. */
export async function closedLoop(
  clients: number,
  durationMs: number,
  operation: (client: number, n: number) => Promise<void>,
): Promise<LoadResult> {
  const times: number[] = [];
  let failed = 0;
  const start = performance.now();
  await Promise.all(
    Array.from({ length: clients }, async (_, client) => {
      let now = performance.now();
      for (let n = 0; now - start < durationMs; n += 1) {
        const began = now;
        try {
          await operation(client, n);
          now = performance.now();
          times.push(now - began);
        } catch {
          failed += 1; // Failures are counted and shown, because a benchmark of failing requests would be meaningless.
          now = performance.now();
        }
      }
    }),
  );
  const seconds = (performance.now() - start) / 1000;
  return {
    done: times.length,
    perSecond: times.length / seconds,
    p50Ms: percentile(times, 0.5),
    p99Ms: percentile(times, 0.99),
    failed,
  };
}

export function memoryMb(pid: number): number {
  return Number(/VmRSS:\s+(\d+)/.exec(readFileSync(`/proc/${pid}/status`, 'utf8'))?.[1] ?? 0) / 1024;
}

/** User and system time of a process so far. */
export const cpuSeconds = (pid: number): number => ticksOf(pid, 2) / 100;

/**
 * Returns a process's CPU seconds with nanosecond resolution, for measurements under a second. It counts only the
 * threads that exist now.
 */
export const exactCpuSeconds = (pid: number): number =>
  readdirSync(`/proc/${pid}/task`).reduce((sum, thread) => {
    const [runNs] = readFileSync(`/proc/${pid}/task/${thread}/schedstat`, 'utf8').split(' ', 1);
    return sum + Number(runNs) / 1e9;
  }, 0);

/** Returns the CPU seconds of a process, including its exited children. */
export const cpuSecondsWithChildren = (pid: number): number => ticksOf(pid, 4) / 100;

function ticksOf(pid: number, counters: number): number {
  const stat = readFileSync(`/proc/${pid}/stat`, 'utf8');
  const fields = stat.slice(stat.lastIndexOf(')') + 2).split(' ');
  return fields.slice(11, 11 + counters).reduce((sum, field) => sum + Number(field), 0);
}

export function formatFigure(figure: number | undefined): string {
  if (figure === undefined || Number.isNaN(figure)) return NOT_MEASURED;
  return figure.toFixed(Math.abs(figure) >= 100 || Number.isInteger(figure) ? 0 : 2);
}

/** Prints a line of a table. A figure that is undefined or NaN is printed as "not measured". */
export function row(cells: (string | number | undefined)[]): void {
  console.log(`| ${cells.map((cell) => (typeof cell === 'string' ? cell : formatFigure(cell))).join(' | ')} |`);
}

export function titles(names: string[]): void {
  row(names);
  row(names.map(() => '---'));
}
