/**
 * The thread that writes the files of volumes. A block and its checksum take three writes in a fixed order, and each
 * would cost a round trip through Node's thread pool. This thread takes all waiting writes at once.
 *
 * Both threads share one buffer, which holds a batch: a table of steps, and their data.
 */
import { getSystemErrorName } from 'node:util';
import { Worker } from 'node:worker_threads';
import type { SystemError } from '#src/base/ports/volume-disk.ts';

export type WriteStep = { descriptor: number; at: number } & ({ data: Uint8Array } | { zeros: number });

const STEPS_MAX = 512;
const DATA_BYTES = 1024 * 1024;
/** The numbers in a row of the table. `from` is the offset of the data, or -1 for zeros. */
const ROW = { request: 0, descriptor: 1, at: 2, length: 3, from: 4, errno: 5, size: 6 } as const;

interface SharedBatch {
  /** The number of steps that wait for the thread. It sets this to 0 when it has finished them. */
  count: Int32Array;
  table: Float64Array;
  data: Uint8Array;
  row: typeof ROW;
}

interface Request {
  steps: readonly WriteStep[];
  /** The next step, and the bytes of its data that earlier batches have taken. */
  next: number;
  takenBytes: number;
  errno: number;
  done: (error: SystemError | null) => void;
}

export class WriteThread {
  #thread: { worker: Worker; batch: SharedBatch } | undefined;
  #waiting: Request[] = [];
  /** The request of each step in the running batch. */
  #running: Request[] = [];

  /** Carries out the steps in order, and stops at the first that fails. The data must not change until `done`. */
  submit(steps: readonly WriteStep[], done: (error: SystemError | null) => void): void {
    if (steps.length === 0) queueMicrotask(() => done(null));
    else this.#waiting.push({ steps, next: 0, takenBytes: 0, errno: 0, done });
    if (this.#running.length === 0) this.#startBatch();
  }

  #startBatch(): void {
    if (this.#waiting.length === 0) {
      this.#thread?.worker.unref();
      return;
    }
    const { worker, batch } = (this.#thread ??= this.#spawn());
    let bytes = 0;
    let taken = 0;
    while (taken < this.#waiting.length && this.#running.length < STEPS_MAX && bytes < DATA_BYTES) {
      const request = this.#waiting[taken]!;
      const step = request.steps[request.next]!;
      const at = step.at + request.takenBytes;
      const part = 'data' in step ? step.data.subarray(request.takenBytes).subarray(0, DATA_BYTES - bytes) : undefined;
      const length = 'data' in step ? part!.length : step.zeros;
      batch.table.set([taken, step.descriptor, at, length, part ? bytes : -1, 0], this.#running.length * ROW.size);
      this.#running.push(request);
      // `set` would copy unaligned data to shared memory byte by byte.
      if (part !== undefined) Buffer.prototype.copy.call(part, batch.data, bytes);
      bytes += part?.length ?? 0;
      request.takenBytes += length;
      if ('data' in step && request.takenBytes < step.data.length) break;
      request.takenBytes = 0;
      request.next += 1;
      if (request.next === request.steps.length) taken += 1;
    }
    this.#waiting.splice(0, taken);
    worker.ref();
    Atomics.store(batch.count, 0, this.#running.length);
    Atomics.notify(batch.count, 0);
  }

  #endBatch({ table }: SharedBatch): void {
    const requests = this.#running;
    this.#running = [];
    for (const [index, request] of requests.entries()) request.errno ||= table[index * ROW.size + ROW.errno]!;
    // Only the batch's last request can have steps left.
    const last = requests.at(-1)!;
    const continues = last === this.#waiting[0] && last.errno === 0;
    if (last === this.#waiting[0] && !continues) this.#waiting.shift();
    this.#startBatch();
    for (const request of new Set(requests))
      if (!continues || request !== last) request.done(request.errno === 0 ? null : errorOf(request.errno));
  }

  #spawn(): { worker: Worker; batch: SharedBatch } {
    const batch: SharedBatch = {
      count: new Int32Array(new SharedArrayBuffer(Int32Array.BYTES_PER_ELEMENT)),
      table: new Float64Array(new SharedArrayBuffer(STEPS_MAX * ROW.size * Float64Array.BYTES_PER_ELEMENT)),
      data: new Uint8Array(new SharedArrayBuffer(DATA_BYTES)),
      row: ROW,
    };
    // The thread needs no file of its own, so it also runs from a bundle. It has no error handler: without it, this
    // process cannot write, and must exit.
    const worker = new Worker(`(${runWriteThread.toString()})()`, {
      eval: true,
      execArgv: [],
      env: { NODE_NO_WARNINGS: '1' },
      workerData: batch,
      resourceLimits: { maxYoungGenerationSizeMb: 1 },
    });
    worker.on('message', () => this.#endBatch(batch));
    return { worker, batch };
  }
}

function errorOf(errno: number): SystemError {
  const code = getSystemErrorName(errno);
  return Object.assign(new Error(`${code}: write`), { code });
}

/** The thread's program. It runs from its source text, and so can use nothing else in this file. */
function runWriteThread(): void {
  const { writeSync } = process.getBuiltinModule('node:fs');
  const { parentPort, workerData } = process.getBuiltinModule('node:worker_threads');
  const { count, table, data, row } = workerData as SharedBatch;
  const zeros = new Uint8Array(64 * 1024);
  /** The fallocate(2) flags KEEP_SIZE and PUNCH_HOLE. */
  const keepAndPunch = 3;
  const EIO = -5;
  type Fallocate = (descriptor: number, mode: number, at: bigint, length: bigint) => number | bigint;
  let fallocate: Fallocate | false | undefined;

  function punchHole(descriptor: number, at: number, length: number): boolean {
    try {
      const about = { fallocate: { arguments: ['int32', 'int32', 'int64', 'int64'], return: 'int32' } } as const;
      fallocate ??= process.getBuiltinModule('node:ffi').dlopen(null, about).functions.fallocate;
    } catch {
      // Node's FFI module is experimental. Without it, zeros are written.
      fallocate = false;
    }
    return fallocate !== false && Number(fallocate(descriptor, keepAndPunch, BigInt(at), BigInt(length))) === 0;
  }

  function write(step: number): void {
    const descriptor = table[step + row.descriptor]!;
    const at = table[step + row.at]!;
    const length = table[step + row.length]!;
    const from = table[step + row.from]!;
    if (from === -1 && punchHole(descriptor, at, length)) return;
    for (let done = 0; done < length;)
      done +=
        from === -1
          ? writeSync(descriptor, zeros, 0, Math.min(zeros.length, length - done), at + done)
          : writeSync(descriptor, data, from + done, length - done, at + done);
  }

  for (;;) {
    while (Atomics.load(count, 0) === 0) Atomics.wait(count, 0, 0);
    let failedRequest = -1;
    for (let step = 0; step < count[0]! * row.size; step += row.size)
      try {
        if (table[step + row.request] !== failedRequest) write(step);
      } catch (error) {
        table[step + row.errno] = (error as { errno?: number }).errno ?? EIO;
        failedRequest = table[step + row.request]!;
      }
    Atomics.store(count, 0, 0);
    parentPort!.postMessage(0);
  }
}
