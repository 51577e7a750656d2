/**
 * Relays connections from 127.0.0.1 to the proxy's own ports. The nodes of a local cluster open the same two ports with
 * SO_REUSEPORT, so these answer while any node runs.
 */
import { once } from 'node:events';
import { connect, createServer, type Server, type Socket } from 'node:net';
import type { Ports } from './listen.ts';

const CONNECTIONS_MAX = 10_000;

export interface LocalhostRelay {
  /** Tries again to open a port that another program had; `kontiki up` warns of that. */
  check(): void;
  /** Stops accepting clients. */
  close(): void;
}

export async function relayFromLocalhost(from: Ports, to: { host: string; ports: Ports }): Promise<LocalhostRelay> {
  const relays = (['http', 'https'] as const).map((name) => ({
    port: from[name],
    server: relayServer(to.host, to.ports[name]),
  }));
  let isClosed = false;
  let isOpening = false;

  async function open(): Promise<void> {
    if (isOpening || isClosed) return;
    isOpening = true;
    for (const { port, server } of relays.filter((relay) => !relay.server.listening)) {
      server.listen({ host: '127.0.0.1', port, reusePort: true, exclusive: true });
      await once(server, 'listening').catch(() => undefined); // `check` tries again.
      if (isClosed) server.close();
    }
    isOpening = false;
  }

  await open();
  return {
    check: () => void open(),
    close() {
      isClosed = true;
      for (const { server } of relays) server.close();
    },
  };
}

function relayServer(host: string, port: number): Server {
  const options = { allowHalfOpen: true, noDelay: true };
  const server = createServer(options, (client) => {
    const proxy = connect({ ...options, host, port });
    pipe(client, proxy);
    pipe(proxy, client);
  });
  server.maxConnections = CONNECTIONS_MAX;
  // A failed accept, as without file descriptors, loses one client and must not end the proxy.
  return server.on('error', () => undefined);
}

function pipe(from: Socket, to: Socket): void {
  from.on('error', () => to.destroy()).pipe(to);
}
