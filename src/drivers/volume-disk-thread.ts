/**
 * A thread that writes and syncs the files of volumes. A commit takes five system calls in a fixed order, and each would
 * cost a round trip through Node's thread pool. This thread takes all waiting calls at once.
 *
 * Both threads share one batch: a table of calls, and their data. Large data is passed by its address instead.
 */
import { getSystemErrorName } from 'node:util';
import { Worker } from 'node:worker_threads';
import { assert } from '#src/base/errors.ts';
import type { SystemError } from '#src/base/ports/volume-disk.ts';
import { type ForeignFunction, loadFfi } from './system/ffi.ts';

export interface DiskThreadCall {
  descriptor: number;
  call: { at: number; data: Uint8Array } | { at: number; zeros: number } | { isSync: true };
}

const CALLS_MAX = 512;
const DATA_BYTES = 1024 * 1024;
/** Smaller data is copied faster than its address is passed. */
const ADDRESSED_BYTES_MIN = 32 * 1024;
/** The numbers in a row of the table. `from` is the offset or the address of the data. */
const ROW = { request: 0, kind: 1, descriptor: 2, at: 3, length: 4, from: 5, errno: 6, size: 7 } as const;
const KIND = { copied: 0, addressed: 1, zeros: 2, sync: 3 } as const;
/** The value of `count` that ends the thread. */
const EXIT = -1;

interface SharedBatch {
  /** The number of calls that wait for the thread. It sets this to 0 when it has finished them. */
  count: Int32Array;
  table: Float64Array;
  data: Uint8Array;
  row: typeof ROW;
  kinds: typeof KIND;
}

interface Request {
  calls: readonly DiskThreadCall[];
  /** The next call, and the bytes of its data that earlier batches have taken. */
  next: number;
  takenBytes: number;
  failure: { errno: number; finished: number } | undefined;
  done: (error: SystemError | null, finished: number) => void;
}

interface Thread {
  worker: Worker;
  batch: SharedBatch;
  /** False until the thread has reported that it runs. */
  isStarted: boolean;
}

export class DiskThread {
  #thread: Thread | undefined;
  readonly #waiting: Request[] = [];
  /** For each row of the running batch, its request and the index of its call there. */
  #running: { request: Request; index: number }[] = [];

  /** Whether a call would begin at once. */
  get isFree(): boolean {
    return this.#thread?.isStarted === true && this.#running.length === 0;
  }

  /** Starts the thread unless it runs, which takes some tens of milliseconds. */
  start(): void {
    this.#thread ??= this.#spawn();
  }

  /** Ends the thread if it is free, to release its memory. The next call starts it again. */
  stopIfFree(): boolean {
    if (!this.isFree) return false;
    signal(this.#thread!.batch, EXIT);
    this.#thread = undefined;
    return true;
  }

  /** Carries out the calls in order, and stops at the first that fails. The data must not change until `done`. */
  submit(calls: readonly DiskThreadCall[], done: Request['done']): void {
    if (calls.length === 0) return queueMicrotask(() => done(null, 0));
    for (const { call } of calls) if (!('isSync' in call)) assertWrite(call);
    this.#waiting.push({ calls, next: 0, takenBytes: 0, failure: undefined, done });
    this.start();
    this.#thread!.worker.ref();
    if (this.isFree) this.#startBatch(this.#thread!);
  }

  #startBatch({ worker, batch }: Thread): void {
    if (this.#waiting.length === 0) return worker.unref();
    const { table } = batch;
    let bytes = 0;
    let taken = 0;
    while (taken < this.#waiting.length && this.#running.length < CALLS_MAX && bytes < DATA_BYTES) {
      const request = this.#waiting[taken]!;
      const { descriptor, call } = request.calls[request.next]!;
      const row = this.#running.length * ROW.size;
      this.#running.push({ request, index: request.next });
      table[row + ROW.request] = taken;
      table[row + ROW.descriptor] = descriptor;
      table[row + ROW.errno] = 0;
      if ('isSync' in call) table[row + ROW.kind] = KIND.sync;
      else if ('zeros' in call) {
        table[row + ROW.kind] = KIND.zeros;
        table[row + ROW.at] = call.at;
        table[row + ROW.length] = call.zeros;
      } else {
        const { data } = call;
        const { takenBytes } = request;
        assertAttached(data);
        const address = addressOf(data);
        assert(
          address === undefined || takenBytes === 0,
          'invariant: data that is passed by its address is written whole',
        );
        const length = Math.min(data.length - takenBytes, address === undefined ? DATA_BYTES - bytes : Infinity);
        table[row + ROW.kind] = address === undefined ? KIND.copied : KIND.addressed;
        table[row + ROW.at] = call.at + takenBytes;
        table[row + ROW.length] = length;
        table[row + ROW.from] = address ?? bytes;
        // `set` would copy unaligned data to shared memory byte by byte.
        if (address === undefined) bytes += Buffer.prototype.copy.call(data, batch.data, bytes, takenBytes) as number;
        request.takenBytes += length;
        if (request.takenBytes < data.length) break;
        request.takenBytes = 0;
      }
      request.next += 1;
      if (request.next === request.calls.length) taken += 1;
    }
    this.#waiting.splice(0, taken);
    signal(batch, this.#running.length);
  }

  /** Handles the thread's message, which it sends when it has started and after each batch. */
  #endBatch(thread: Thread): void {
    const rows = this.#running;
    const ended: Request[] = [];
    this.#running = [];
    thread.isStarted = true;
    for (let row = 0; row < rows.length; row += 1) {
      const { request, index } = rows[row]!;
      const errno = thread.batch.table[row * ROW.size + ROW.errno]!;
      const { call } = request.calls[index]!;
      if ('data' in call && thread.batch.table[row * ROW.size + ROW.kind] === KIND.addressed) assertAttached(call.data);
      if (errno !== 0) request.failure = { errno, finished: index };
      if (ended.at(-1) !== request) ended.push(request);
    }
    // Only the batch's last request can have calls left.
    const last = ended.at(-1);
    if (last !== undefined && last === this.#waiting[0]) {
      if (last.failure === undefined) ended.pop();
      else this.#waiting.shift();
    }
    this.#startBatch(thread);
    for (const { calls, failure, done } of ended)
      if (failure === undefined) done(null, calls.length);
      else done(errorOf(failure.errno, calls[failure.finished]!), failure.finished);
  }

  #spawn(): Thread {
    const batch: SharedBatch = {
      count: new Int32Array(new SharedArrayBuffer(Int32Array.BYTES_PER_ELEMENT)),
      table: new Float64Array(new SharedArrayBuffer(CALLS_MAX * ROW.size * Float64Array.BYTES_PER_ELEMENT)),
      data: new Uint8Array(new SharedArrayBuffer(DATA_BYTES)),
      row: ROW,
      kinds: KIND,
    };
    // The thread needs no file of its own, so it also runs from a bundle. It has no error handler: without it, this
    // process cannot write, and must exit.
    const worker = new Worker(`(${runDiskThread.toString()})()`, {
      eval: true,
      execArgv: [],
      env: { NODE_NO_WARNINGS: '1' },
      workerData: batch,
      resourceLimits: { maxYoungGenerationSizeMb: 1 },
    });
    const thread = { worker, batch, isStarted: false };
    worker.on('message', () => this.#endBatch(thread));
    return thread;
  }
}

function signal({ count }: SharedBatch, value: number): void {
  Atomics.store(count, 0, value);
  Atomics.notify(count, 0);
}

/** The thread passes these numbers to the C library, which checks nothing. */
function assertWrite(call: Exclude<DiskThreadCall['call'], { isSync: true }>): void {
  const length = 'zeros' in call ? call.zeros : call.data.length;
  const isValid = call.at >= 0 && length >= 0 && Number.isInteger(length) && Number.isSafeInteger(call.at + length);
  assert(isValid, 'invariant: a write of % bytes at % is within a file', length, call.at);
  if ('data' in call) assertAttached(call.data);
}

/** A buffer that is freed would be written as empty, or with whatever then lies at its address. */
function assertAttached({ buffer }: Uint8Array): void {
  const isSafe = !(buffer instanceof ArrayBuffer) || !buffer.detached;
  assert(isSafe, 'invariant: the data of a write stays where it is until the write has ended');
}

let pointerOf: ((memory: ArrayBuffer) => bigint) | false | undefined;

/**
 * Returns the address of large data, or undefined if it is to be copied. The memory of an ArrayBuffer never moves, and
 * the request refers to it until the thread has finished.
 */
function addressOf({ buffer, byteOffset, length }: Uint8Array): number | undefined {
  if (length < ADDRESSED_BYTES_MIN || !(buffer instanceof ArrayBuffer)) return undefined;
  try {
    pointerOf ??= loadFfi().getRawPointer;
  } catch {
    pointerOf = false;
  }
  assert(
    byteOffset + length <= buffer.byteLength,
    'invariant: % bytes at % are within their buffer',
    length,
    byteOffset,
  );
  const address = pointerOf === false ? undefined : Number(pointerOf(buffer)) + byteOffset;
  return Number.isSafeInteger(address) ? address : undefined;
}

function errorOf(errno: number, { call }: DiskThreadCall): SystemError {
  const code = getSystemErrorName(errno);
  return Object.assign(new Error(`${code}: ${'isSync' in call ? 'fdatasync' : 'write'}`), { code });
}

/** The thread's program. It runs from its source text, and so can use nothing else in this file. */
function runDiskThread(): void {
  const { fdatasyncSync, writeSync } = process.getBuiltinModule('node:fs');
  const { parentPort, workerData } = process.getBuiltinModule('node:worker_threads');
  const { count, table, data, row, kinds } = workerData as SharedBatch;
  const zeros = new Uint8Array(64 * 1024);
  /** The fallocate(2) flags KEEP_SIZE and PUNCH_HOLE. */
  const keepAndPunch = 3;
  const EIO = -5;
  let libc: Record<string, ForeignFunction> | false | undefined;

  /** Calls a function of the C library. Returns -1 if it fails, or if Node's FFI module, which is experimental, does. */
  function callLibc(name: 'fallocate' | 'pwrite', ...args: (number | bigint)[]): number {
    try {
      const about = {
        fallocate: { arguments: ['int32', 'int32', 'int64', 'int64'], return: 'int32' },
        pwrite: { arguments: ['int32', 'uint64', 'uint64', 'int64'], return: 'int64' },
      } as const;
      libc ??= process.getBuiltinModule('node:ffi').dlopen(null, about).functions as Record<string, ForeignFunction>;
    } catch {
      libc = false;
    }
    return libc === false ? -1 : Number(libc[name]!(...args));
  }

  function writeAll(descriptor: number, bytes: Uint8Array, at: number): void {
    for (let done = 0; done < bytes.length;) done += writeSync(descriptor, bytes, done, bytes.length - done, at + done);
  }

  function carryOut(call: number): void {
    const kind = table[call + row.kind]!;
    const descriptor = table[call + row.descriptor]!;
    const at = table[call + row.at]!;
    const length = table[call + row.length]!;
    const from = table[call + row.from]!;
    if (kind === kinds.sync) fdatasyncSync(descriptor);
    else if (kind === kinds.copied) writeAll(descriptor, data.subarray(from, from + length), at);
    else if (kind === kinds.addressed) {
      // A buffer for each address would cause garbage collections, but only Node's own call reports the error.
      if (callLibc('pwrite', descriptor, BigInt(from), BigInt(length), BigInt(at)) !== length)
        writeAll(descriptor, process.getBuiltinModule('node:ffi').toBuffer(BigInt(from), length, false), at);
    } else if (callLibc('fallocate', descriptor, keepAndPunch, BigInt(at), BigInt(length)) !== 0)
      for (let done = 0; done < length; done += zeros.length)
        writeAll(descriptor, zeros.subarray(0, length - done), at + done);
  }

  for (;;) {
    parentPort!.postMessage(0);
    while (Atomics.load(count, 0) === 0) Atomics.wait(count, 0, 0);
    if (count[0]! < 0) return;
    let failedRequest = -1;
    for (let call = 0; call < count[0]! * row.size; call += row.size)
      try {
        if (table[call + row.request] !== failedRequest) carryOut(call);
      } catch (error) {
        table[call + row.errno] = (error as { errno?: number }).errno ?? EIO;
        failedRequest = table[call + row.request]!;
      }
    Atomics.store(count, 0, 0);
  }
}
