/**
 * Ends idle connections of clients. A connection without requests ends after a while; one with a quiet stream, like a watch or a
 * followed log, lives as long as its client, which is pinged periodically.
 */
import type { Http2SecureServer, Http2Session, ServerHttp2Session } from 'node:http2';
import type { Socket } from 'node:net';

/** The time limits of idle connections, as kube-apiserver has them, in milliseconds. */
export interface IdleTimes {
  /**
   * The time without a request; with HTTP/2 up to twice as long. Clients keep connections for later, and a new one costs them a
   * TLS handshake.
   */
  idleMs: number;
  /** The time limit for the answer to a ping; without one the client is gone. */
  pingMs: number;
}

export const IDLE_TIMES: IdleTimes = { idleMs: 90_000, pingMs: 15_000 };
/** The kernel asks a silent machine from then on, ten times within ten seconds. */
export const TCP_KEEPALIVE_MS = 30_000;

export function endIdleConnections(server: Http2SecureServer, times: IdleTimes): void {
  server.setTimeout(times.idleMs);
  // The limit between requests of HTTP/1.1; TypeScript knows the field of plain servers only.
  (server as unknown as { keepAliveTimeout: number }).keepAliveTimeout = times.idleMs;
  server.on('timeout', (connection?: Http2Session | Socket) => {
    if (connection !== undefined && !('ping' in connection)) connection.destroy();
  });
  server.on('session', (session) => lookAfter(session, times));
  server.on('secureConnection', (socket: Socket) => socket.once('end', () => cutUnlessClosed(socket, times.pingMs)));
}

/**
 * When a client resets its connection during the end of the TLS handshake, Node's next write to it never completes. The socket reads
 * its end, but waits for that write and never closes (Node 26.14). Everything that was opened for its request would stay, too.
 */
function cutUnlessClosed(socket: Socket, graceMs: number): void {
  const timer = setTimeout(() => socket.destroy(), graceMs);
  socket.once('close', () => clearTimeout(timer));
}

/** A timer of ours: a session's own does not start again once it has fired (Node 26.10). */
function lookAfter(session: ServerHttp2Session, { idleMs, pingMs }: IdleTimes): void {
  let open = 0;
  let wasUsed = false;
  session.on('stream', (stream) => {
    open += 1;
    wasUsed = true;
    stream.once('close', () => (open -= 1));
  });
  const timer = setInterval(() => {
    if (open > 0) askWhetherThere(session, pingMs);
    else if (!wasUsed) session.close();
    wasUsed = false;
  }, idleMs);
  session.once('close', () => clearInterval(timer));
}

function askWhetherThere(session: ServerHttp2Session, pingMs: number): void {
  const gone = (): void => session.destroy();
  const timer = setTimeout(gone, pingMs);
  const isSent = session.ping((error) => {
    clearTimeout(timer);
    if (error !== null) gone();
  });
  if (!isSent) gone();
}
