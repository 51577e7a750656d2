/** The interface of the connection that carries one request to a Pod, over HTTP/1 or HTTP/2. */
import type { HttpHeaderField, OutgoingHeaderFields } from '#src/network/ingress/head.ts';
import type { ProxyResponseHead } from './downstream.ts';

/** A request in the form in which the Pod gets it. */
export interface UpstreamPodRequest {
  method: string;
  /** The path and the query. */
  target: string;
  host: string;
  /** All header fields except X-Request-ID, which differs from request to request. */
  fields: OutgoingHeaderFields;
  /** The value of X-Request-ID; undefined if it is among the fields. */
  id: string | undefined;
  length: number | 'chunked';
  upgrade: string | undefined;
  takesTrailers: boolean;
}

/** The receiver of the events on a connection to a Pod, such as the response head and body. */
export interface UpstreamEvents {
  readonly method: string;
  /** The Pod has accepted the connection. This is not called for a link that is connected from the start. */
  connected(): void;
  head(answer: ProxyResponseHead): void;
  /** Called for an informational (1xx) response, such as 103 Early Hints; the final response follows. */
  informed(status: number, fields: OutgoingHeaderFields): void;
  /** Called with a slice of the response body. The bytes are valid only during this call. */
  slice(slice: Buffer): void;
  /** Called when all bytes received so far have been delivered. */
  pausing(): void;
  done(trailers?: readonly HttpHeaderField[]): void;
  /** Called when the response cannot be completed. `why` is the reason, for logs. */
  failed(why: string): void;
  /** Called when the Pod's connection can accept more bytes. */
  podDrained(): void;
}

export interface UpstreamLink {
  caller: UpstreamEvents | undefined;
  readonly isConnected: boolean;
  /** True if it is certain that the Pod has not acted on the request. */
  readonly isUnseen: boolean;
  /** Whether the connection has served a request before, in which case the Pod may close it at any moment. */
  readonly isUsed: boolean;
  ask(request: UpstreamPodRequest): void;
  /** Writes a slice of the request body. Returns false if the caller must wait for `podDrained`. */
  write(slice: Buffer): boolean;
  /** Ends the body of the request. */
  end(trailers?: readonly HttpHeaderField[]): void;
  pause(): void;
  resume(): void;
  /** Turns the connection into a tunnel, in which bytes pass unchanged in both directions. */
  openTunnel(): void;
  /**
   * Releases the connection. `mayServe` is true if the request and the response are complete, so that the connection
   * may be reused.
   */
  release(mayServe: boolean): void;
  fail(why: string): void;
}

/**
 * The tick interval of the coarse clock used for timeouts of whole seconds. Reading the system clock would cost more
 * than forwarding a slice of a body.
 */
export const PROXY_TICK_MS = 1000;

/** The coarse clock. `nowMs` is up to one tick old, or older after the process was paused. */
export const coarseClock = { nowMs: performance.now() };
