/**
 * A workload for the scheduler alone: Pods with arrival and end times, and the nodes for them, read from two files. The
 * columns are those of Alibaba's public traces of GPU clusters (cluster-trace-gpu-v2023).
 * Owns: the file format, the order of arrivals, the accounting of shared GPUs.
 * Imports: the scheduler, which decides. Never: files, clocks, nodes.
 * Read next: play.ts.
 */
import { BoundedCache, MIB } from '#src/base/bounded-cache.ts';
import { KontikiError } from '#src/base/errors.ts';
import { createPrng } from '#src/sim/random.ts';

export interface SchedulerWorkloadPod {
  name: string;
  /** The CPU request, in millicores. */
  cpu: number;
  memoryMib: number;
  gpus: GpuRequest;
  /** The GPU models that the Pod accepts; empty means all. */
  models: readonly string[];
  /** The arrival time, in seconds. */
  arrivesS: number;
  endsS: number;
}

/** A request for whole GPUs, or for a share of one. */
export interface GpuRequest {
  count: number;
  /** The requested share of each GPU, in thousandths. */
  share: number;
}

export interface SchedulerWorkloadNode {
  name: string;
  cpu: number;
  memoryMib: number;
  gpus: number;
  model: string;
}

export interface SchedulerWorkload {
  pods: readonly SchedulerWorkloadPod[];
  nodes: readonly SchedulerWorkloadNode[];
}

export const GPU_SHARE_UNITS = 1000;
const ROWS_MAX = 1_000_000;
const GPUS_MAX = 64;

/** The number of nodes in a generated workload. `DRAWN_PODS_A_NODE` is the number of Pods per node. */
const DRAWN_NODES = 60;
const DRAWN_PODS_A_NODE = 8;

/**
 * Generates a synthetic workload for experimenting: nodes with 2 or 8 GPUs, and Pods that mostly request a share of a
 * GPU or a whole one.
 */
export function generateSchedulerWorkload(seed: number): SchedulerWorkload {
  const prng = createPrng(seed, 'lab/workload/drawn');
  const nodes = Array.from({ length: DRAWN_NODES }, (_, i): SchedulerWorkloadNode => {
    const isLarge = i % 2 === 0;
    return { name: `node-${i}`, cpu: isLarge ? 96_000 : 48_000, memoryMib: 393_216, gpus: isLarge ? 8 : 2, model: '' };
  });
  let atS = 0;
  const pods = Array.from({ length: DRAWN_NODES * DRAWN_PODS_A_NODE }, (_, i): SchedulerWorkloadPod => {
    const kind = prng.below(100);
    const count = kind < 10 ? 0 : kind < 92 ? 1 : kind < 97 ? 2 : 8;
    const share = count === 0 ? 0 : count === 1 && kind < 55 ? 100 * (2 + prng.below(7)) : GPU_SHARE_UNITS;
    const cpu = 1000 * (2 + prng.below(10)) * Math.max(1, count);
    atS += prng.below(60);
    const endsS = atS + 600 + prng.below(7200);
    return { name: `pod-${i}`, cpu, memoryMib: 4 * cpu, gpus: { count, share }, models: [], arrivesS: atS, endsS };
  });
  return { nodes, pods };
}

/**
 * Parses a workload from its Pod and node files.
 * @throws LAB_WORKLOAD, naming the file, the line, the column and its value.
 */
export function readSchedulerWorkload(
  pods: { path: string; text: string },
  nodes: { path: string; text: string },
): SchedulerWorkload {
  return {
    nodes: rowsOf(nodes, ['cpu_milli', 'memory_mib']).map((row, i) => ({
      name: row.text('sn') || row.text('name') || `node-${i}`,
      cpu: row.number('cpu_milli'),
      memoryMib: row.number('memory_mib'),
      gpus: row.number('gpu', 0, GPUS_MAX),
      model: row.text('model'),
    })),
    pods: rowsOf(pods, ['cpu_milli', 'memory_mib']).map((row, i) => {
      const count = row.number('num_gpu', 0, GPUS_MAX);
      const share = count === 0 ? 0 : row.number('gpu_milli', GPU_SHARE_UNITS, GPU_SHARE_UNITS);
      if (count > 1 && share < GPU_SHARE_UNITS)
        row.fail('gpu_milli', `is ${share} of each of ${count} GPUs; a Pod asks for a share of one, or for whole ones`);
      const arrivesS = row.number('creation_time', 0);
      const endsS = row.number('deletion_time', Infinity);
      if (endsS < arrivesS) row.fail('deletion_time', `is ${endsS}, before creation_time, which is ${arrivesS}`);
      return {
        name: row.text('name') || `pod-${i}`,
        cpu: row.number('cpu_milli'),
        memoryMib: row.number('memory_mib'),
        gpus: { count, share },
        models: row.text('gpu_spec').split('|').filter(Boolean),
        arrivesS,
        endsS,
      };
    }),
  };
}

class Row {
  readonly #cells: ReadonlyMap<string, string>;
  readonly #place: string;

  constructor(cells: ReadonlyMap<string, string>, place: string) {
    this.#cells = cells;
    this.#place = place;
  }

  text(column: string): string {
    return this.#cells.get(column) ?? '';
  }

  number(column: string, fallback?: number, max = Infinity): number {
    const told = this.text(column);
    if (told === '' && fallback !== undefined) return fallback;
    const value = Number(told);
    if (told === '' || !(value >= 0 && value <= max))
      this.fail(column, `is '${told}'; it must be a number from 0${max === Infinity ? ' on' : ` to ${max}`}`);
    return value;
  }

  fail(column: string, message: string): never {
    throw new KontikiError('LAB_WORKLOAD', `${this.#place}: ${column} ${message}`, 'never');
  }
}

function rowsOf({ path, text }: { path: string; text: string }, needed: readonly string[]): Row[] {
  const [head = '', ...lines] = text.split(/\r?\n/);
  const columns = head.split(',').map((name) => name.trim());
  const missing = needed.filter((name) => !columns.includes(name));
  if (missing.length > 0)
    throw new KontikiError(
      'LAB_WORKLOAD',
      `${path}:1: has no column ${missing.join(', ')}; the first line names the columns, separated by commas`,
      'never',
    );
  const rows = lines.flatMap((line, i) => {
    if (line.trim() === '') return [];
    const cells = line.split(',');
    return [new Row(new Map(columns.map((name, at) => [name, cells[at]?.trim() ?? ''])), `${path}:${i + 2}`)];
  });
  if (rows.length === 0 || rows.length > ROWS_MAX)
    throw new KontikiError('LAB_WORKLOAD', `${path} has ${rows.length} rows; it must have 1 to ${ROWS_MAX}`, 'never');
  return rows;
}

/**
 * Measures GPU fragmentation as Weng et al. do (USENIX ATC 2023, section 3): the part of a node's free GPU capacity
 * that a Pod of this workload could not use, averaged over the workload's Pods.
 */
export class GpuFragmentationMeter {
  readonly #kinds: readonly { cpu: number; count: number; share: number; part: number }[];
  readonly #known = new BoundedCache<string, number>({ bytesMax: 96 * MIB });

  constructor(pods: readonly SchedulerWorkloadPod[]) {
    const asking = pods.filter(({ gpus }) => gpus.count > 0);
    const kinds = Map.groupBy(asking, ({ cpu, gpus }) => `${cpu} ${gpus.count} ${gpus.share}`);
    this.#kinds = [...kinds.values()].flatMap((alike) => {
      const [one] = alike;
      return one === undefined ? [] : [{ cpu: one.cpu, ...one.gpus, part: alike.length / asking.length }];
    });
  }

  /**
   * Returns a node's fragmentation in thousandths of a GPU. `free` is the free capacity of each of its GPUs, and `cpu`
   * its free CPU.
   */
  of(cpu: number, free: readonly number[]): number {
    const key = `${cpu} ${free.join()}`;
    const known = this.#known.get(key);
    if (known !== undefined) return known;
    const all = free.reduce((sum, one) => sum + one, 0);
    let fragments = 0;
    for (const kind of this.#kinds) {
      let usable = 0;
      let count = 0;
      for (const one of free)
        if (one >= kind.share) {
          usable += one;
          count += 1;
        }
      fragments += kind.part * (kind.cpu > cpu || count < kind.count ? all : all - usable);
    }
    this.#known.set(key, fragments, 8);
    return fragments;
  }
}
