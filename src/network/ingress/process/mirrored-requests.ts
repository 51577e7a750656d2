/**
 * Request mirroring: sends copies of requests to other Services. Their responses are discarded, and a copy never delays
 * the original request.
 */
import type { PodBalancer } from './balance.ts';
import type { UpstreamEvents, UpstreamLink, UpstreamPodRequest } from './pod-link.ts';
import type { PodConnectionPool } from './pods.ts';

export interface MirroredRequest {
  write(slice: Buffer): void;
  end(): void;
  /** Aborts the mirrored request, because the original request was not sent completely. */
  drop(): void;
}

export interface RequestMirror {
  /**
   * Starts a mirrored request. Returns undefined if the pool has no Pod, or if too many mirrored requests are in
   * progress.
   */
  send(balancer: PodBalancer, pool: string, request: UpstreamPodRequest): MirroredRequest | undefined;
  /** Aborts mirrored requests that have taken too long. Called every second. */
  check(nowMs: number): void;
}

export function createRequestMirror(pods: PodConnectionPool): RequestMirror {
  const under = new Map<MirroredRequest, number>();

  return {
    send(balancer, pool, request) {
      const target = under.size < COPIES_MAX ? balancer.any(pool) : undefined;
      if (target === undefined) return undefined;
      let link: UpstreamLink | undefined;
      try {
        link = pods.take(target.endpoint, target.pool, request.host, true);
      } catch {
        return undefined; // The pool is unreachable. Regular requests to that pool report the error, so it is ignored here.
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

/** The maximum number of body bytes buffered for a slow Pod; beyond that the mirrored request is aborted. */
const WAITING_BYTES_MAX = 1024 ** 2;

function follow(link: UpstreamLink, request: UpstreamPodRequest, over: () => void): MirroredRequest {
  let waitingBytes = 0;
  let isSent = request.length === 0;
  let isOpen = true;
  const close = (mayServe: boolean): void => {
    if (!isOpen) return;
    isOpen = false;
    link.release(mayServe);
    over();
  };
  const caller: UpstreamEvents = {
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
