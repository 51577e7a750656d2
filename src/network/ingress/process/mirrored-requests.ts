/** Sends copies of requests to other Services. Their answers are dropped, and a copy never delays the request itself. */
import type { Balancer } from './balance.ts';
import type { Caller, Link, PodRequest } from './pod-link.ts';
import type { Pods } from './pods.ts';

export interface Copy {
  write(slice: Buffer): void;
  end(): void;
  /** Aborts the copy, since the request itself was not sent completely. */
  drop(): void;
}

export interface Copies {
  /** Returns undefined if the pool has no Pod, or if too many copies are under way. */
  send(balancer: Balancer, pool: string, request: PodRequest): Copy | undefined;
  /** Called every second. */
  check(nowMs: number): void;
}

export function createCopies(pods: Pods): Copies {
  const under = new Map<Copy, number>();

  return {
    send(balancer, pool, request) {
      const target = under.size < COPIES_MAX ? balancer.any(pool) : undefined;
      if (target === undefined) return undefined;
      let link: Link | undefined;
      try {
        link = pods.take(target.endpoint, target.pool, request.host, true);
      } catch {
        return undefined; // The pool cannot be reached. Requests to the pool itself report that.
      }
      const copy = follow(link, request, () => under.delete(copy));
      under.set(copy, performance.now());
      return copy;
    },
    check(nowMs) {
      for (const [copy, beganMs] of under) if (nowMs - beganMs > COPY_MS_MAX) copy.drop();
    },
  };
}

const COPIES_MAX = 1000;

const COPY_MS_MAX = 60_000;

/** The most bytes of a body that wait for a slow Pod; beyond that the copy is aborted. */
const WAITING_BYTES_MAX = 1024 ** 2;

function follow(link: Link, request: PodRequest, over: () => void): Copy {
  let waitingBytes = 0;
  let isSent = request.length === 0;
  let isOpen = true;
  const close = (mayServe: boolean): void => {
    if (!isOpen) return;
    isOpen = false;
    link.release(mayServe);
    over();
  };
  const caller: Caller = {
    method: request.method,
    connected: () => undefined,
    head: () => undefined,
    informed: () => undefined,
    slice: () => undefined,
    pausing: () => undefined,
    done: () => close(isSent),
    failed: () => close(false),
    podDrained: () => void (waitingBytes = 0),
  };
  link.caller = caller;
  link.ask(request);
  return {
    write(slice) {
      if (!isOpen) return;
      waitingBytes = link.write(slice) ? 0 : waitingBytes + slice.length;
      if (waitingBytes > WAITING_BYTES_MAX) close(false);
    },
    end() {
      isSent = true;
      if (isOpen) link.end();
    },
    drop: () => close(false),
  };
}
