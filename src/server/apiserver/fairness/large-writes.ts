/**
 * Limits large writes by their size. Seats only count requests, and several hundred one-megabyte writes, each copied
 * several times while it is processed, would exhaust a small server's memory. A large write waits here before its body
 * is read and before it asks for a seat, so small writes never wait behind it. Administrators are not exempt.
 */
import { ApiError } from '#src/api/api-error.ts';
import type { Clock, Timer } from '#src/base/ports/clock.ts';
import type { HttpRequest } from '#src/base/ports/http.ts';
import type { ExternalWaitTimer } from '#src/server/registry/waits.ts';
import { FAIRNESS_QUEUE_WAIT_MS_MAX, tooManyRequestsError } from './fairness.ts';

const MIB = 1024 * 1024;
/** A write is large when its body, or the object that it changes, has this many bytes. */
export const LARGE_WRITE_BYTES = 32 * 1024;
/** The maximum total size of one user's large writes in progress. One write is always allowed. */
export const LARGE_WRITE_USER_BYTES_MAX = MIB;
/**
 * The same limit, including the writes that wait for a slow webhook. Those hold memory but cost no time, and would
 * otherwise block the user's writes that no webhook concerns.
 */
export const STALLED_WRITE_USER_BYTES_MAX = 4 * MIB;
export const STALLED_WRITE_CHECK_MS = 250;
/**
 * The maximum total size of all users' large writes in progress. It is large enough that a few users whose clients or
 * webhooks hang cannot use all of it.
 */
export const LARGE_WRITE_TOTAL_BYTES_MAX = 32 * MIB;
/**
 * The maximum total size of queued writes, per user and overall. It is limited because HTTP/2 receives the start of a
 * body before anybody reads it.
 */
export const QUEUED_WRITE_USER_BYTES_MAX = 64 * MIB;
const WAITING_BYTES_MAX = 128 * MIB;
/** A small write that takes longer than this, without its webhooks, slows down bursts of large writes. */
export const SMALL_WRITE_TARGET_MS = 50;
/** How long one slow small write has that effect. */
export const LARGE_WRITE_THROTTLE_MS = 2000;
const PAUSE_MS_MAX = 250;

type Waits = Pick<ExternalWaitTimer, 'isWaiting'>;

interface User {
  servedBytes: number;
  /** The part of `servedBytes` whose writes were found waiting for a webhook. */
  stalledBytes: number;
  waitingBytes: number;
  waiting: { bytes: number; timer: Timer; start: () => void }[];
}

export class LargeWriteLimiter {
  readonly #clock: Clock;
  /** The users with queued or running large writes. The user who most recently started a write comes last. */
  readonly #users = new Map<string, User>();
  #servedBytes = 0;
  #waitingBytes = 0;
  #throttledUntilMs = -Infinity;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /**
   * Waits until a write may start, and resolves with the function to call once when it has finished. @throws ApiError
   * 429.
   */
  admit(name: string, bytes: number, waits?: Waits): Promise<() => void> {
    const user = this.#users.get(name) ?? { servedBytes: 0, stalledBytes: 0, waitingBytes: 0, waiting: [] };
    if (user.waitingBytes + bytes > QUEUED_WRITE_USER_BYTES_MAX || this.#waitingBytes + bytes > WAITING_BYTES_MAX)
      return Promise.reject(tooManyLargeWrites(user));
    this.#users.set(name, user);
    return new Promise((resolve, reject) => {
      const giveUp = (): void => {
        user.waiting.splice(user.waiting.indexOf(write), 1);
        this.#count(user, { served: 0, waiting: -bytes });
        reject(tooManyLargeWrites(user));
        this.#serve();
      };
      const write = {
        bytes,
        timer: this.#clock.after(FAIRNESS_QUEUE_WAIT_MS_MAX, giveUp),
        start: () => resolve(this.#releaseOf(user, bytes, waits)),
      };
      user.waiting.push(write);
      this.#count(user, { served: 0, waiting: bytes });
      this.#serve();
    });
  }

  noteSmallWrite(tookMs: number): void {
    if (tookMs > SMALL_WRITE_TARGET_MS) this.#throttledUntilMs = this.#clock.monotonicMs() + LARGE_WRITE_THROTTLE_MS;
  }

  /**
   * Returns the function that ends a write which starts now. Even one large write at a time keeps the servers' threads
   * busy, and a small write then waits at each of its steps. So while small writes are slow, the next write of a burst
   * waits as long as this thread has worked during the previous one. The burst keeps at least half of its rate.
   */
  #releaseOf(user: User, bytes: number, waits: Waits | undefined): () => void {
    const busyMs = (): number => this.#clock.busyMs?.() ?? 0;
    const busyBeforeMs = busyMs();
    const endStall = waits && this.#watchForStall(user, bytes, waits);
    const release = (): void => {
      endStall?.();
      this.#count(user, { served: -bytes, waiting: 0 });
      this.#serve();
    };
    return () => {
      const isThrottled = user.waiting.length > 0 && this.#clock.monotonicMs() < this.#throttledUntilMs;
      const pauseMs = isThrottled ? Math.min(busyMs() - busyBeforeMs, PAUSE_MS_MAX) : 0;
      if (pauseMs > 0) this.#clock.after(pauseMs, release);
      else release();
    };
  }

  /** Counts a write as stalled once it is found waiting, until the returned function is called. */
  #watchForStall(user: User, bytes: number, waits: Waits): () => void {
    let timer: Timer | undefined;
    const check = (): void => {
      timer = waits.isWaiting ? undefined : this.#clock.after(STALLED_WRITE_CHECK_MS, check);
      if (timer !== undefined) return;
      user.stalledBytes += bytes;
      this.#serve();
    };
    timer = this.#clock.after(STALLED_WRITE_CHECK_MS, check);
    return () => {
      if (timer === undefined) user.stalledBytes -= bytes;
      else timer.cancel();
    };
  }

  #count(user: User, { served, waiting }: { served: number; waiting: number }): void {
    user.servedBytes += served;
    user.waitingBytes += waiting;
    this.#servedBytes += served;
    this.#waitingBytes += waiting;
  }

  /**
   * Starts writes while there is capacity. Users take turns: a user who is served moves to the end of the map, where
   * this loop reaches them again.
   */
  #serve(): void {
    for (const [name, user] of this.#users) {
      const [write] = user.waiting;
      if (write === undefined) {
        if (user.servedBytes === 0) this.#users.delete(name);
        continue;
      }
      if (!hasShare(user, write.bytes) || this.#servedBytes >= LARGE_WRITE_TOTAL_BYTES_MAX) continue;
      user.waiting.shift();
      write.timer.cancel();
      this.#count(user, { served: write.bytes, waiting: -write.bytes });
      this.#users.delete(name);
      this.#users.set(name, user);
      write.start();
    }
  }
}

function hasShare({ servedBytes, stalledBytes }: User, bytes: number): boolean {
  if (servedBytes > 0 && servedBytes + bytes > STALLED_WRITE_USER_BYTES_MAX) return false;
  const workingBytes = servedBytes - stalledBytes;
  return workingBytes === 0 || workingBytes + bytes <= LARGE_WRITE_USER_BYTES_MAX;
}

function tooManyLargeWrites({ stalledBytes }: User): ApiError {
  const { status, reason, message, details = {} } = tooManyRequestsError();
  const why =
    stalledBytes > 0 ? 'are waiting; check for a slow admission webhook' : 'have not finished; send fewer at once';
  return new ApiError(status, reason, `${message}: earlier writes of ${LARGE_WRITE_BYTES / 1024} KiB or more ${why}`, {
    details,
  });
}

/**
 * Wraps a request with a body of unknown length, so that reading waits for `admit` as soon as the body turns out to be
 * large. `admit` may be called twice.
 */
export function withLargeBodyAdmission(request: HttpRequest, admit: () => Promise<unknown>): HttpRequest {
  return {
    ...request,
    async body(limits) {
      const bytes = await request.body({ ...limits, pause: { atBytes: LARGE_WRITE_BYTES, wait: admit } });
      if (bytes.length >= LARGE_WRITE_BYTES) await admit();
      return bytes;
    },
  };
}
