/**
 * Closes idle client connections. A connection without requests is closed after a timeout. A connection with a quiet
 * stream, such as a watch or a followed log, stays open as long as its client answers periodic pings.
 */
import type { Http2SecureServer, Http2Session, ServerHttp2Session } from 'node:http2';
import type { Socket } from 'node:net';

/** The timeouts for idle connections in milliseconds, the same as in kube-apiserver. */
export interface HttpIdleTimeouts {
  /**
   * How long a connection may go without a request; with HTTP/2 up to twice as long. Clients keep connections for
   * reuse, and a new one costs them a TLS handshake.
   */
  idleMs: number;
  /** The timeout for a ping. A client that does not answer within it is considered gone. */
  pingMs: number;
}

export const HTTP_IDLE_TIMEOUTS: HttpIdleTimeouts = { idleMs: 90_000, pingMs: 15_000 };
/** The idle time after which the kernel sends TCP keep-alive probes, ten within ten seconds. */
export const TCP_KEEPALIVE_MS = 30_000;

export function endIdleConnections(server: Http2SecureServer, times: HttpIdleTimeouts): void {
  server.setTimeout(times.idleMs);
  // The timeout between HTTP/1.1 requests. The cast is needed because TypeScript declares this field only for plain
  // servers.
  (server as unknown as { keepAliveTimeout: number }).keepAliveTimeout = times.idleMs;
  server.on('timeout', (connection?: Http2Session | Socket) => {
    if (connection !== undefined && !('ping' in connection)) connection.destroy();
  });
  server.on('session', (session) => watchSessionIdle(session, times));
  server.on('secureConnection', (socket: Socket) => socket.once('end', () => cutUnlessClosed(socket, times.pingMs)));
}

/**
 * Destroys a socket that has ended but does not close. When a client resets its connection at the end of the TLS
 * handshake, Node's next write to it never completes. The socket reads its end, but waits for that write and never
 * closes (Node 26.14). Everything opened for its request would leak too.
 */
function cutUnlessClosed(socket: Socket, graceMs: number): void {
  const timer = setTimeout(() => socket.destroy(), graceMs);
  socket.once('close', () => clearTimeout(timer));
}

/**
 * Watches an HTTP/2 session for idleness with a separate timer, because the session's own timer does not restart once
 * it has fired (Node 26.10).
 */
function watchSessionIdle(session: ServerHttp2Session, { idleMs, pingMs }: HttpIdleTimeouts): void {
  let open = 0;
  let wasUsed = false;
  session.on('stream', (stream) => {
    open += 1;
    wasUsed = true;
    stream.once('close', () => (open -= 1));
  });
  const timer = setInterval(() => {
    if (open > 0) pingClient(session, pingMs);
    else if (!wasUsed) session.close();
    wasUsed = false;
  }, idleMs);
  session.once('close', () => clearInterval(timer));
}

function pingClient(session: ServerHttp2Session, pingMs: number): void {
  const gone = (): void => session.destroy();
  const timer = setTimeout(gone, pingMs);
  const isSent = session.ping((error) => {
    clearTimeout(timer);
    if (error !== null) gone();
  });
  if (!isSent) gone();
}
