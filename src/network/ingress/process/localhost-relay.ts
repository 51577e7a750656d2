/**
 * Relays connections from 127.0.0.1 to the proxy's own ports. All nodes of a local cluster open the same two localhost
 * ports with SO_REUSEPORT, so the ports respond as long as any node is running.
 */
import { once } from 'node:events';
import { connect, createServer, type Server, type Socket } from 'node:net';
import type { IngressPorts } from './listen.ts';

const CONNECTIONS_MAX = 10_000;

export interface LocalhostRelay {
  /** Retries opening a port that another program was using. `kontiki up` warns about such a port. */
  check(): void;
  /** Stops accepting clients. */
  close(): void;
}

export async function relayFromLocalhost(
  from: IngressPorts,
  to: { host: string; ports: IngressPorts },
): Promise<LocalhostRelay> {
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
      await once(server, 'listening').catch(() => undefined); // If listening fails, `check` retries.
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
  // A failed accept, for example when file descriptors run out, loses one client and must not crash the proxy.
  return server.on('error', () => undefined);
}

function pipe(from: Socket, to: Socket): void {
  from.on('error', () => to.destroy()).pipe(to);
}
