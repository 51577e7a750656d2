/**
 * Tunnels TCP connections into the nodes' container over the stdin and stdout of one program that the engine runs
 * there. Unlike published ports, this works wherever the engine's API does, and lets the nodes listen on 127.0.0.1
 * only. The protocol is HTTP/2, which gives each connection its own flow control. CONNECT opens a connection to a port,
 * and a GET streams updates of the kubeconfig, which the nodes renew.
 */
import { readFileSync, unwatchFile, watchFile } from 'node:fs';
import {
  type ClientHttp2Session,
  connect as connectHttp2,
  constants,
  type Http2Session,
  type Http2Stream,
  performServerHandshake,
} from 'node:http2';
import { connect, type Socket } from 'node:net';
import { createInterface } from 'node:readline';
import { Duplex, type Readable, type Writable } from 'node:stream';

const HOST = '127.0.0.1';
const STREAM_WINDOW_BYTES = 1024 * 1024;
const SESSION_WINDOW_BYTES = 16 * STREAM_WINDOW_BYTES;
const OPTIONS = { settings: { initialWindowSize: STREAM_WINDOW_BYTES }, maxSessionMemory: 512 };
/**
 * Raises HTTP/2's limits on stream resets. Each aborted connection resets a stream, and hitting the limit would close
 * all other connections.
 */
const RESETS = { streamResetBurst: 1_000_000, streamResetRate: 1_000_000 };
const KUBECONFIG_POLL_MS = 250;

/** The two byte streams that connect one end of the tunnel to the other. */
export interface TunnelStreams {
  readable: Readable;
  writable: Writable;
}

export interface NodeContainerTunnel {
  /** Connects the client to the given port on 127.0.0.1 inside the container. */
  forward(client: Socket, port: number): void;
  closed: Promise<void>;
}

/** Opens the host's end of the tunnel. Resolves when the container's end has responded. */
export async function openNodeContainerTunnel(
  ends: TunnelStreams,
  onKubeconfig: (text: string) => void,
): Promise<NodeContainerTunnel> {
  const link = duplexOf(ends);
  const session: ClientHttp2Session = connectHttp2(`http://${HOST}`, { ...OPTIONS, createConnection: () => link });
  session.once('connect', () => session.setLocalWindowSize(SESSION_WINDOW_BYTES));
  const closed = closeOf(session, link);
  const changes = session.request({ ':path': '/kubeconfig' });
  const lines = createInterface({ input: changes }).on('error', () => session.destroy());
  lines.on('line', (line) => onKubeconfig(JSON.parse(line) as string));
  await new Promise<void>((resolve, reject) => {
    changes.once('response', () => resolve());
    void closed.then(() => reject(new Error('the other end of the tunnel did not answer')));
  });
  return {
    closed,
    forward(client, port) {
      if (session.closed || session.destroyed) client.destroy();
      else splice(client, session.request({ ':method': 'CONNECT', ':authority': `${HOST}:${port}` }));
    },
  };
}

/** Serves the container's end of the tunnel. Resolves when the link has closed. */
export async function serveNodeContainerTunnel(ends: TunnelStreams, kubeconfig: string): Promise<void> {
  const link = duplexOf(ends);
  const session = performServerHandshake(link, { ...OPTIONS, ...RESETS });
  session.setLocalWindowSize(SESSION_WINDOW_BYTES);
  session.on('stream', (stream, headers) => {
    stream.respond({ ':status': 200 });
    if (headers[':method'] !== 'CONNECT') return followFile(kubeconfig, stream);
    const port = Number(headers[':authority']?.split(':')[1]);
    splice(connect({ host: HOST, port, allowHalfOpen: true, noDelay: true }), stream);
  });
  await closeOf(session, link);
}

/**
 * The cast is needed because `Duplex.from` accepts a pair of Node.js streams, but its types allow only a pair of web
 * streams.
 */
const duplexOf = (ends: TunnelStreams): Duplex => Duplex.from(ends as unknown as Duplex);

function closeOf(session: Http2Session, link: Duplex): Promise<void> {
  // Ignore session errors: each error closes the HTTP/2 session, and the caller reacts to the close.
  session.on('error', () => undefined);
  link.on('error', () => session.destroy()).on('end', () => session.destroy());
  return new Promise((resolve) => session.once('close', resolve));
}

/**
 * Pipes a socket and an HTTP/2 stream into each other. Either side may half-close; an error on one side aborts the
 * other.
 */
function splice(socket: Socket, stream: Http2Stream): void {
  socket.on('error', () => stream.close(constants.NGHTTP2_CONNECT_ERROR));
  stream.on('error', () => socket.destroy());
  stream.on('close', () => {
    if (stream.rstCode !== constants.NGHTTP2_NO_ERROR || !stream.readableEnded) socket.destroy();
  });
  socket.pipe(stream).pipe(socket);
}

/** Sends the file's text as a line of JSON, now and after each change. */
function followFile(path: string, stream: Http2Stream): void {
  const send = (): void => {
    try {
      stream.write(`${JSON.stringify(readFileSync(path, 'utf8'))}\n`);
    } catch {
      // The cluster's first start has not written the file yet.
    }
  };
  stream.on('error', () => undefined).on('close', () => unwatchFile(path, send));
  watchFile(path, { interval: KUBECONFIG_POLL_MS }, send);
  send();
}
