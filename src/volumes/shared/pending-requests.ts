/**
 * The requests of a shared volume's mount that the file server has not answered yet, with the counters that the mount
 * uses to limit them.
 */
import { assert } from '#src/base/errors.ts';
import { fuseOpMayDeleteFile } from './operations.ts';
import { FUSE_OP, REQUEST_SLOT_OFFSET } from './protocol.ts';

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
  /** For a write that was acknowledged locally, the sync that was sent after it. */
  coveredBy?: bigint;
}

export class PendingFuseRequests {
  readonly #requests = new Map<bigint, PendingFuseRequest>();
  #bytes = 0;
  #lockWaits = 0;
  #removals = 0;
  readonly #slots = new Set<number>();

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

  /** The number of requests that have a slot (request-log.ts). */
  get usedSlots(): number {
    return this.#slots.size;
  }

  /** The lowest unused slot. Low slots keep the file server's log small. */
  get freeSlot(): number {
    let slot = 1;
    while (this.#slots.has(slot)) slot += 1;
    return slot;
  }

  /** Returns the writes to a file that were acknowledged locally, and that the file server may not have. */
  earlyWritesTo(node: bigint): PendingFuseRequest[] {
    const isEarly = (one: PendingFuseRequest): boolean =>
      one.operation === FUSE_OP.WRITE && one.isAnswered && one.node === node;
    return this.#requests.values().filter(isEarly).toArray();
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
    const slot = bytes.readUInt16LE(REQUEST_SLOT_OFFSET);
    if (slot !== 0 && sign === 1) this.#slots.add(slot);
    else this.#slots.delete(slot);
  }
}
