/** The Relay port over node:net. */
import { connect, createServer, type Socket } from 'node:net';
import type { Relay } from '#src/base/ports/relay.ts';
import { listenOn } from './http/listen.ts';

/** A server that is there answers within a round trip. */
const CONNECT_MS = 1000;
/** Connections at once, over all of one listener. */
const CONNECTIONS_MAX = 4096;
const CHECK_MS = 1000;
const KEEPALIVE_MS = 30_000;

export function createRelay(): Relay {
  return {
    async listen(place, targets) {
      /** The open connections of clients, with the target of each. */
      const open = new Map<Socket, string>();
      const server = createServer({ allowHalfOpen: true, noDelay: true }, (client) => {
        client.on('error', () => client.destroy());
        passOn(client, targets()).then(
          (target) => {
            open.set(client, target);
            client.once('close', () => open.delete(client));
          },
          () => client.destroy(),
        );
      });
      server.maxConnections = CONNECTIONS_MAX;
      await listenOn(server, place);
      const timer = setInterval(() => {
        const alive = targets();
        for (const [client, target] of open) if (!alive.includes(target)) client.destroy();
      }, CHECK_MS);
      timer.unref();
      return {
        close() {
          clearInterval(timer);
          server.close();
          for (const client of open.keys()) client.destroy();
        },
      };
    },
  };
}

/** Joins the client with the first target that takes the connection. Returns it; rejects when there is none. */
async function passOn(client: Socket, targets: readonly string[]): Promise<string> {
  for (const target of targets) {
    const server = await dial(target).catch(() => undefined);
    if (client.destroyed) {
      // It has gone while the server was dialed: its `close` event has passed.
      server?.destroy();
      break;
    }
    if (server === undefined) continue;
    server.on('error', () => client.destroy());
    server.once('close', () => client.destroy());
    client.once('close', () => server.destroy());
    client.pipe(server);
    server.pipe(client);
    return target;
  }
  throw new Error('no target answers');
}

function dial(target: string): Promise<Socket> {
  const at = target.lastIndexOf(':');
  const host = target.slice(0, at);
  const port = Number(target.slice(at + 1));
  return new Promise((resolve, reject) => {
    const socket = connect({
      host,
      port,
      allowHalfOpen: true,
      noDelay: true,
      keepAlive: true,
      keepAliveInitialDelay: KEEPALIVE_MS,
    });
    const late = setTimeout(() => socket.destroy(new Error('no answer')), CONNECT_MS);
    socket.once('error', reject);
    socket.once('connect', () => {
      clearTimeout(late);
      socket.off('error', reject);
      resolve(socket);
    });
  });
}
