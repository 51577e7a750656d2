/**
 * Feeds a parser changed samples, from a seed. An input with an outcome that is new joins the samples, so later inputs get
 * further. A parser fails if it throws what it does not document, hangs, or needs more memory than its input explains.
 */
import { getHeapStatistics } from 'node:v8';
import { runInNewContext } from 'node:vm';
import { errorMessageOf } from '#src/base/errors.ts';
import { createPrng, type Prng } from '#src/sim/random.ts';
import { type Mutation, mutateBytes, pick } from './mutations.ts';

export interface FuzzTarget {
  name: string;
  /** Valid inputs. */
  samples: readonly (string | Uint8Array)[];
  /** The longest input that is tried: the parser's own limit, if that is small. */
  bytesMax: number;
  /** Changes that keep the format intact. */
  mutate?: Mutation;
  /** Parses the input, and asserts what must hold of the result. */
  parse(input: Buffer, prng: Prng): unknown;
  /** Whether the parser documents this error for bad input. Without it, the parser must not throw. */
  isRefusal?(error: unknown): boolean;
  /** How large a result may be whatever the input, if the parser documents such a limit. */
  resultBytesMax?: number;
}

export interface FuzzReport {
  /** The kinds of results and refusals that were seen. */
  outcomes: number;
  failure?: string;
}

const SAMPLES_MAX = 300;
/** No parser comes near this on any machine, so it ends only a run that hangs. */
const HANG_MS = 60_000;
const BATCH = 50;
/** Allocations include garbage: an object for each field of two bytes is about 400 bytes for each byte. */
const ALLOCATED = { fixed: 32 * 1024 * 1024, perByte: 2000, perResultByte: 20 };
/** The size of a result once it is stored, when its shared parts are copies. */
const RESULT = { fixed: 64 * 1024, perByte: 100 };

/** `cpuMsMax` limits the processor time of one input, which finds slow regular expressions. */
export function fuzz(target: FuzzTarget, options: { seed: number; runs: number; cpuMsMax?: number }): FuzzReport {
  const prng = createPrng(options.seed, target.name);
  const samples = target.samples.map((sample): Buffer => Buffer.from(sample));
  const given = [...samples];
  const outcomes = new Set<string>();
  let input: Buffer = Buffer.alloc(0);

  function tryBatch(): void {
    for (let run = 0; run < BATCH; run += 1) {
      input = pick(prng, prng.chance(0.5) ? given : samples);
      // Large inputs take most of the time, so few may grow.
      const room = prng.chance(0.1) ? target.bytesMax / 2 : 200;
      for (let changes = 1 + prng.below(4); changes > 0; changes -= 1)
        input = (target.mutate && prng.chance(0.85) ? target.mutate : mutateBytes)(input, prng, room);
      input = input.subarray(0, target.bytesMax);
      const outcome = judge(target, input, { prng, cpuMsMax: options.cpuMsMax ?? Infinity });
      if (!outcomes.has(outcome) && samples.length < SAMPLES_MAX) samples.push(input);
      outcomes.add(outcome);
    }
  }

  try {
    for (input of given) target.parse(input, prng);
    // Only `vm` can interrupt a loop or a regular expression.
    for (let run = 0; run < options.runs; run += BATCH)
      runInNewContext('tryBatch()', { tryBatch }, { timeout: HANG_MS, displayErrors: false });
    return { outcomes: outcomes.size };
  } catch (error) {
    const start = JSON.stringify(input.toString('latin1', 0, 600));
    const cause = error instanceof Error ? error.stack : errorMessageOf(error);
    return { outcomes: outcomes.size, failure: `seed ${options.seed}, ${input.length} bytes from ${start}: ${cause}` };
  }
}

/** Parses one input, and returns the kind of its outcome. @throws Error if the parser has failed. */
function judge(target: FuzzTarget, input: Buffer, { prng, cpuMsMax }: { prng: Prng; cpuMsMax: number }): string {
  const before = { bytes: allocatedBytes(), cpu: process.threadCpuUsage() };
  let result: unknown;
  try {
    result = target.parse(input, prng);
  } catch (error) {
    if (target.isRefusal?.(error) !== true) throw error;
    result = errorMessageOf(error).slice(0, 2000);
  }
  const cpuMs = process.threadCpuUsage(before.cpu).user / 1000;
  const allocated = allocatedBytes() - before.bytes;
  const resultMax = target.resultBytesMax ?? RESULT.fixed + RESULT.perByte * input.length;
  if (
    allocated >
    ALLOCATED.fixed + ALLOCATED.perByte * input.length + ALLOCATED.perResultByte * (target.resultBytesMax ?? 0)
  )
    throw new Error(`it allocated ${allocated} bytes`);
  if (cpuMs > cpuMsMax) throw new Error(`it took ${Math.round(cpuMs)} ms of processor time`);
  const size = sizeOf(result);
  if (size > resultMax) throw new Error(`its result has ${size} bytes`);
  return `${shapeOf(result, 3)} ${Math.round(Math.log2(size + 1))}`;
}

const allocatedBytes = (): number => getHeapStatistics().total_allocated_bytes;

function sizeOf(value: unknown): number {
  if (typeof value === 'string' || value instanceof Uint8Array) return value.length;
  if (typeof value !== 'object' || value === null) return 1;
  const parts = value instanceof Map ? [...value].flat() : Array.isArray(value) ? value : Object.entries(value).flat();
  return parts.reduce<number>((sum, part) => sum + sizeOf(part), 1);
}

/** The types and keys of a result without its data. Of a message, these are the words outside of quotes. */
function shapeOf(value: unknown, depth: number): string {
  if (typeof value === 'string') return depth < 2 ? 'text' : value.replaceAll(/["'].*|[^a-z ]/gs, '').slice(0, 40);
  if (typeof value !== 'object' || value === null || depth === 0 || value instanceof Uint8Array) return typeof value;
  if (Array.isArray(value)) return `[${shapeOf(value.at(-1), depth - 1)}]`;
  return Object.values(value)
    .slice(0, 12)
    .map((one) => shapeOf(one, depth - 1))
    .join();
}

/** Cuts an input into pieces, as a network may. */
export function piecesOf(input: Buffer, prng: Prng): Buffer[] {
  const cuts = Array.from({ length: prng.below(6) }, () => prng.below(input.length + 1)).toSorted((a, b) => a - b);
  return [...cuts, input.length].map((end, at) => input.subarray(cuts[at - 1] ?? 0, end));
}
