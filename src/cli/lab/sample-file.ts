/** Moves the samples of a large measurement, such as the latency of each request, from memory to a temporary file. */
import { randomUUID } from 'node:crypto';
import { openSync, readSync, unlinkSync, writeSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { assert, errorMessageOf } from '#src/base/errors.ts';
import type { ExperimentRunOutcome } from '#src/lab/measurement/experiment.ts';

/** A measurement with fewer values needs no file. */
const HELD_VALUES_MAX = 1_000_000;
/** A shorter list takes less memory than the getter that would read it. */
const MOVED_LENGTH_MIN = 32;

export class SampleFile {
  #descriptor: number | undefined;
  #sizeBytes = 0;
  #roomValues = HELD_VALUES_MAX;

  /** Returns an equal outcome, whose long lists are read anew at each use. */
  readonly compact = (outcome: ExperimentRunOutcome): ExperimentRunOutcome => {
    const { samples, throughput, overTime } = outcome;
    try {
      return {
        ...outcome,
        samples: this.#move(samples),
        ...(throughput && { throughput: this.#move(throughput) }),
        ...(overTime && { overTime: this.#move(overTime) }),
      };
    } catch (error) {
      console.error(`! the samples stay in memory: ${errorMessageOf(error)}; set TMPDIR to a folder with room`);
      this.#roomValues = Infinity;
      return outcome;
    }
  };

  #move<Lists extends Record<string, number[]>>(lists: Lists): Lists {
    const moved = { ...lists };
    for (const [name, values] of Object.entries(lists)) {
      this.#roomValues -= values.length;
      if (this.#roomValues < 0 && values.length >= MOVED_LENGTH_MIN)
        Object.defineProperty(moved, name, { get: this.#append(values) });
    }
    return moved;
  }

  /** Returns the function that reads them. */
  #append(values: readonly number[]): () => number[] {
    const descriptor = (this.#descriptor ??= openUnlinkedFile());
    const position = this.#sizeBytes;
    const written = new Float64Array(values);
    const { length, byteLength } = written;
    if (writeSync(descriptor, written, 0, byteLength, position) < byteLength) throw new Error(`${tmpdir()} is full`);
    this.#sizeBytes += byteLength;
    return () => {
      const read = new Float64Array(length);
      assert(readSync(descriptor, read, { position }) === byteLength, 'the file of samples is cut short');
      const list: number[] = [];
      for (let at = 0; at < length; at += 1) list.push(read[at]!);
      return list;
    };
  }
}

/** The file goes with the process, however that ends. */
function openUnlinkedFile(): number {
  const path = join(tmpdir(), `kontiki-samples-${randomUUID()}`);
  const descriptor = openSync(path, 'wx+', 0o600);
  unlinkSync(path);
  return descriptor;
}
