/**
 * The connections to one server that is called for many API requests, such as a webhook. A TLS handshake costs the
 * thread more than the write that needs it, so connections are reused, and only a few are opened at a time.
 */
import type { Agent, ClientRequest } from 'node:http';
import type { TLSSocket } from 'node:tls';
import { createEgressAgents } from '../egress/egress.ts';

/** The maximum number of connections that are being opened. Established connections do not count. */
export const POOL_HANDSHAKES_MAX = 8;
const IDLE_CONNECTIONS_MAX = 32;
/** Shorter than the time after which routers forget a connection. */
const IDLE_MS = 10_000;

export class ConnectionPool {
  /** TLS sessions are not resumed, so that each new connection verifies the certificate. */
  readonly agent: Agent = createEgressAgents({
    keepAlive: true,
    maxFreeSockets: IDLE_CONNECTIONS_MAX,
    timeout: IDLE_MS,
    maxCachedSessions: 0,
  }).secure;
  /** Requests that have not been started, oldest first. Their callers bound their number and cancel them at a deadline. */
  readonly #waiting = new Set<() => ClientRequest | undefined>();
  #handshakes = 0;

  constructor() {
    this.agent.on('free', () => this.#startWaiting());
  }

  /**
   * Calls `start` as soon as a connection is idle or may be opened; `start` returns undefined if it has failed. Returns
   * a function that cancels the wait.
   */
  enqueue(start: () => ClientRequest | undefined): () => void {
    this.#waiting.add(start);
    this.#startWaiting();
    return () => void this.#waiting.delete(start);
  }

  #startWaiting(): void {
    for (const start of this.#waiting) {
      if (this.#handshakes >= POOL_HANDSHAKES_MAX && Object.keys(this.agent.freeSockets).length === 0) return;
      this.#waiting.delete(start);
      const request = start();
      if (request?.reusedSocket === false) this.#countHandshake(request);
    }
  }

  #countHandshake(request: ClientRequest): void {
    this.#handshakes += 1;
    const { promise, resolve } = Promise.withResolvers<void>();
    request.once('close', resolve).once('error', () => resolve());
    // A connection through a proxy is handed to the request after its handshake.
    request.once('socket', (socket) =>
      (socket as TLSSocket).authorized ? resolve() : socket.once('secureConnect', resolve),
    );
    void promise.then(() => {
      this.#handshakes -= 1;
      this.#startWaiting();
    });
  }
}
