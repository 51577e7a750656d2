/** The connection of one request to a Pod, for either protocol. */
import type { Field, HeadFields } from '#src/network/ingress/head.ts';
import type { Answer } from './downstream.ts';

/** A request in the form in which the Pod gets it. */
export interface PodRequest {
  method: string;
  /** The path and the query. */
  target: string;
  host: string;
  /** All fields except X-Request-ID, which differs from request to request. */
  fields: HeadFields;
  /** The value of X-Request-ID; undefined if it is among the fields. */
  id: string | undefined;
  length: number | 'chunked';
  upgrade: string | undefined;
  takesTrailers: boolean;
}

/** The user of a link, which receives the Pod's events. */
export interface Caller {
  readonly method: string;
  /** The Pod has accepted the connection. This is not called for a link that is connected from the start. */
  connected(): void;
  head(answer: Answer): void;
  /** An informational answer came, such as 103 with early hints; the answer itself follows. */
  informed(status: number, fields: HeadFields): void;
  /** The bytes are valid only during this call. */
  slice(slice: Buffer): void;
  /** All bytes received so far have been handed over. */
  pausing(): void;
  done(trailers?: readonly Field[]): void;
  /** The answer will not be finished. `why` is for logs. */
  failed(why: string): void;
  /** The Pod can take more bytes. */
  podDrained(): void;
}

export interface Link {
  caller: Caller | undefined;
  readonly isConnected: boolean;
  /** Whether the Pod cannot have acted on the request. */
  readonly isUnseen: boolean;
  /** Whether the connection has served a request before: then the Pod may close it at any moment. */
  readonly isUsed: boolean;
  ask(request: PodRequest): void;
  /** Returns false if the caller must wait for `podDrained`. */
  write(slice: Buffer): boolean;
  /** Ends the body of the request. */
  end(trailers?: readonly Field[]): void;
  pause(): void;
  resume(): void;
  /** From now on bytes pass unchanged in both directions. */
  openTunnel(): void;
  /** The caller no longer needs the link. `mayServe` is true if the request and the answer are complete, so that it may be reused. */
  release(mayServe: boolean): void;
  fail(why: string): void;
}

/** A clock for timeouts of whole seconds. To read the system's clock would cost more than forwarding a slice of a body. */
export const TICK_MS = 1000;

/** `nowMs` is up to one tick old, and older after the process was paused. */
export const pace = { nowMs: performance.now() };
