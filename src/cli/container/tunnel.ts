/**
 * Tunnels TCP connections into the nodes' container over the stdin and stdout of one program that the engine runs
 * there. Unlike published ports, this works wherever the engine's API does, and lets the nodes listen on 127.0.0.1
 * only. The protocol is HTTP/2, which gives each connection its own flow control. CONNECT opens a connection or a flow
 * of datagrams. GET /kubeconfig streams updates of the kubeconfig, which the nodes renew, and GET /listen keeps a
 * privileged port of the computer open (privileged-port.ts).
 */
import { readFileSync, unwatchFile, watchFile } from 'node:fs';
import {
  type ClientHttp2Session,
  connect as connectHttp2,
  constants,
  type Http2Session,
  type Http2Stream,
  performServerHandshake,
  type ServerHttp2Stream,
} from 'node:http2';
import { connect, type Socket } from 'node:net';
import { createInterface } from 'node:readline';
import { Duplex, type Readable, type Writable } from 'node:stream';
import { errorMessageOf } from '#src/base/errors.ts';
import { type DatagramFlow, type DatagramFlowEvents, openSocketFlow, openStreamFlow } from './datagram-flows.ts';
import { forwardPrivilegedPort, type NetworkNamespaceOwner } from './privileged-port.ts';
import type { PortForward, SocketAddress } from './port-forward.ts';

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
const PROTOCOL_HEADER = 'kontiki-protocol';
const LISTEN_HEADER = 'kontiki-listen';
const ERROR_HEADER = 'kontiki-error';

/** The two byte streams that connect one end of the tunnel to the other. */
export interface TunnelStreams {
  readable: Readable;
  writable: Writable;
}

export interface NodeContainerTunnel {
  /** Connects the client to a port inside the container, by default on 127.0.0.1. */
  forward(client: Socket, port: number, host?: string): void;
  openFlow(to: SocketAddress, events: DatagramFlowEvents): DatagramFlow;
  /**
   * Lets the container's end open and forward a port of the computer. It stays open until `close` is called or the tunnel
   * closes. Rejects with the reason if the port cannot be opened.
   */
  listen(forward: PortForward, owner: NetworkNamespaceOwner): Promise<{ close(): void; isOpen(): boolean }>;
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
  const isClosed = (): boolean => session.closed || session.destroyed;
  return {
    closed,
    forward(client, port, host = HOST) {
      if (isClosed()) client.destroy();
      else splice(client, session.request({ ':method': 'CONNECT', ':authority': `${host}:${port}` }));
    },
    openFlow({ host, port }, events) {
      const headers = { ':method': 'CONNECT', ':authority': `${host}:${port}`, [PROTOCOL_HEADER]: 'UDP' };
      return openStreamFlow(isClosed() ? new Duplex().destroy() : session.request(headers), events);
    },
    listen: (forward, owner) =>
      new Promise((resolve, reject) => {
        const stream = session.request({ ':path': '/listen', [LISTEN_HEADER]: JSON.stringify({ forward, owner }) });
        stream.on('error', reject).on('close', () => reject(new Error('the tunnel has closed')));
        stream.resume().once('response', (headers) => {
          if (headers[':status'] !== 200) reject(new Error(String(headers[ERROR_HEADER])));
          else resolve({ close: () => stream.close(constants.NGHTTP2_CANCEL), isOpen: () => !stream.destroyed });
        });
      }),
  };
}

/** Serves the container's end of the tunnel. Resolves when the link has closed. */
export async function serveNodeContainerTunnel(ends: TunnelStreams, kubeconfig: string): Promise<void> {
  const link = duplexOf(ends);
  const session = performServerHandshake(link, { ...OPTIONS, ...RESETS });
  session.setLocalWindowSize(SESSION_WINDOW_BYTES);
  session.on('stream', (stream, headers) => {
    if (headers[':path'] === '/listen') return void serveListen(stream, String(headers[LISTEN_HEADER]));
    stream.respond({ ':status': 200 });
    if (headers[':method'] !== 'CONNECT') return followFile(kubeconfig, stream);
    const [host = HOST, port] = headers[':authority']?.split(':') ?? [];
    const to = { host, port: Number(port) };
    if (headers[PROTOCOL_HEADER] === 'UDP') spliceFlow(to, stream);
    else splice(connect({ ...to, allowHalfOpen: true, noDelay: true }), stream);
  });
  await closeOf(session, link);
}

async function serveListen(stream: ServerHttp2Stream, request: string): Promise<void> {
  const closed = new Promise((resolve) => stream.on('error', () => undefined).once('close', resolve));
  try {
    const { forward, owner } = JSON.parse(request) as { forward: PortForward; owner: NetworkNamespaceOwner };
    void closed.then(await forwardPrivilegedPort(forward, owner));
    if (!stream.destroyed) stream.respond({ ':status': 200 });
  } catch (error) {
    if (!stream.destroyed)
      stream.respond({ ':status': 500, [ERROR_HEADER]: errorMessageOf(error) }, { endStream: true });
  }
}

function spliceFlow(to: SocketAddress, stream: Http2Stream): void {
  const server = openSocketFlow(to, { received: (reply) => client.send(reply), closed: () => client.close() });
  const client = openStreamFlow(stream, {
    received: (datagram) => server.send(datagram),
    closed: () => server.close(),
  });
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
