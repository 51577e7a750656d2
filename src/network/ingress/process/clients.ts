/** The clients that are connected to a proxy, over HTTP/1 and HTTP/2. */
import type { Socket } from 'node:net';
import type { TLSSocket } from 'node:tls';
import type { ClientConnection, ClientConnectionContext } from './client-connection.ts';
import type { ConnectionOrigin } from './downstream.ts';
import { Http1ClientConnection } from './client.ts';
import { ArraySet } from './array-set.ts';

export interface ProxyClientConnections {
  /** Starts serving a new connection. `bytes` have already been read from it. */
  welcome(socket: Socket, origin: ConnectionOrigin, bytes?: Buffer): void;
  /** Enforces the timeouts of all connections. Called every second. */
  check(nowMs: number): void;
  /** Closes the connections of one port, or of all ports, once their current requests have finished. */
  finish(listenPort?: number): void;
  /** Closes, in the same way, the connections whose clients were verified against one of these MutualTlsSettings. */
  finishVerifiedBy(trusts: ReadonlySet<string>): void;
  /** Tells each HTTP/1 client, in its next response, to reconnect. */
  drain(): void;
  readonly isBusy: boolean;
  readonly size: number;
}

export function createClientConnections(context: ClientConnectionContext): ProxyClientConnections {
  const clients = new ArraySet<ClientConnection>();

  function keep(client: ClientConnection, socket: Socket): void {
    clients.add(client);
    socket.once('close', () => clients.delete(client));
  }

  function welcome(socket: Socket, origin: ConnectionOrigin, bytes?: Buffer): void {
    if ((socket as TLSSocket).alpnProtocol === 'h2') {
      void welcomeHttp2(socket, origin);
      return;
    }
    const client = new Http1ClientConnection(socket, {
      context,
      origin,
      isNew: bytes === undefined,
      onHttp2(read) {
        clients.delete(client);
        socket.unshift(read);
        void welcomeHttp2(socket, origin);
      },
    });
    keep(client, socket);
    if (bytes === undefined) return;
    client.take(bytes);
    socket.resume();
  }

  /** Starts serving an HTTP/2 connection. Node's HTTP/2 module is loaded for the first client that needs it. */
  async function welcomeHttp2(socket: Socket, origin: ConnectionOrigin): Promise<void> {
    socket.on('error', () => socket.destroy());
    const { Http2ClientConnection } = await import('./http2.ts');
    if (socket.readableEnded) socket.destroy();
    if (!socket.destroyed) keep(new Http2ClientConnection(socket, origin, context), socket);
  }

  return {
    welcome,
    check(nowMs) {
      clients.each((client) => client.check(nowMs));
    },
    finish(listenPort) {
      clients.each((client) => {
        if (listenPort === undefined || client.origin.listenPort === listenPort) client.finish();
      });
    },
    finishVerifiedBy(trusts) {
      clients.each((client) => {
        if (trusts.has(client.origin.client?.trust ?? '')) client.finish();
      });
    },
    drain() {
      clients.each((client) => client.drain());
    },
    get isBusy() {
      let isBusy = false;
      clients.each((client) => (isBusy ||= client.isBusy));
      return isBusy;
    },
    get size() {
      return clients.size;
    },
  };
}
