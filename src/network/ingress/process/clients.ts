/** The clients that are connected to a proxy, over HTTP/1 and HTTP/2. */
import type { Socket } from 'node:net';
import type { TLSSocket } from 'node:tls';
import type { ConnectionOrigin, HandleProxyRequest } from './downstream.ts';
import { Http1ClientConnection } from './client.ts';
import type { TrustedForwarders } from './forwarded.ts';
import type { Http2Connections } from './http2.ts';
import { ArraySet } from './array-set.ts';

export interface ProxyClientConnections {
  /** Starts serving a new connection. `bytes` have already been read from it. */
  welcome(socket: Socket, origin: ConnectionOrigin, bytes?: Buffer): void;
  /** Enforces the timeouts of all connections. Called every second. */
  check(nowMs: number): void;
  /** Closes the connections of one port, or of all ports, once their current requests have finished. */
  finish(door?: number): void;
  /** Tells each HTTP/1 client, in its next response, to reconnect. */
  drain(): void;
  readonly isBusy: boolean;
  readonly size: number;
}

export function createClientConnections(
  handle: HandleProxyRequest,
  forwarders: TrustedForwarders,
): ProxyClientConnections {
  const clients = new ArraySet<Http1ClientConnection>();
  let http2: Http2Connections | undefined;

  function welcome(socket: Socket, origin: ConnectionOrigin, bytes?: Buffer): void {
    if ((socket as TLSSocket).alpnProtocol === 'h2') {
      void welcomeHttp2(socket, origin);
      return;
    }
    const client = new Http1ClientConnection(socket, {
      handle,
      origin,
      isNew: bytes === undefined,
      readOrigin: forwarders.readerFor(origin),
      onHttp2(same, read) {
        clients.delete(client);
        void welcomeHttp2(same, origin, read);
      },
    });
    clients.add(client);
    socket.once('close', () => clients.delete(client));
    if (bytes === undefined) return;
    client.take(bytes);
    socket.resume();
  }

  /** Starts serving an HTTP/2 connection. Node's HTTP/2 module is loaded for the first client that needs it. */
  async function welcomeHttp2(socket: Socket, origin: ConnectionOrigin, bytes?: Buffer): Promise<void> {
    socket.on('error', () => socket.destroy());
    http2 ??= (await import('./http2.ts')).createHttp2Connections(handle, forwarders);
    http2.welcome(socket, origin, bytes);
  }

  return {
    welcome,
    check(nowMs) {
      clients.each((client) => client.check(nowMs));
    },
    finish(door) {
      clients.each((client) => {
        if (door === undefined || client.origin.door === door) client.finish();
      });
      http2?.finish(door);
    },
    drain() {
      clients.each((client) => client.drain());
    },
    get isBusy() {
      let isBusy = http2?.isBusy === true;
      clients.each((client) => (isBusy ||= client.isBusy));
      return isBusy;
    },
    get size() {
      return clients.size + (http2?.size ?? 0);
    },
  };
}
