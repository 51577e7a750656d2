/**
 * The requests of a shared volume's mount that the file server has not answered yet, with the counters that the mount
 * uses to limit them.
 */
import { assert } from '#src/base/fault.ts';
import { fuseOpMayDeleteFile } from './operations.ts';
import { FUSE_OP } from './protocol.ts';

export interface PendingFuseRequest {
  bytes: Buffer;
  operation: number;
  node: bigint;
  sinceMs: number;
  /** True if the kernel has already received a response. */
  isAnswered: boolean;
  /** True if a signal has interrupted the program that waits for this lock. */
  isInterrupted: boolean;
  /** The files that this request changes. */
  changes: readonly bigint[];
}

export class PendingFuseRequests {
  readonly #requests = new Map<bigint, PendingFuseRequest>();
  #bytes = 0;
  #lockWaits = 0;
  #removals = 0;

  /** All pending requests, keyed by request number, oldest first. */
  get all(): ReadonlyMap<bigint, PendingFuseRequest> {
    return this.#requests;
  }

  get bytes(): number {
    return this.#bytes;
  }

  /** The number of requests that wait for a lock. */
  get lockWaits(): number {
    return this.#lockWaits;
  }

  /** The number of requests that may delete a file. */
  get removals(): number {
    return this.#removals;
  }

  add(unique: bigint, request: PendingFuseRequest): void {
    const count = this.#requests.size;
    this.#requests.set(unique, request);
    assert(this.#requests.size > count, 'two pending requests have one number');
    this.#count(request, 1);
  }

  remove(unique: bigint): PendingFuseRequest | undefined {
    const request = this.#requests.get(unique);
    if (request === undefined) return undefined;
    this.#requests.delete(unique);
    this.#count(request, -1);
    const isEmpty = this.#bytes === 0 && this.#lockWaits === 0 && this.#removals === 0;
    assert(
      isEmpty === (this.#requests.size === 0),
      '% requests are pending, with % bytes',
      this.#requests.size,
      this.#bytes,
    );
    return request;
  }

  #count({ bytes, operation }: PendingFuseRequest, sign: 1 | -1): void {
    this.#bytes += sign * bytes.length;
    if (operation === FUSE_OP.SETLKW) this.#lockWaits += sign;
    if (fuseOpMayDeleteFile(operation)) this.#removals += sign;
  }
}
