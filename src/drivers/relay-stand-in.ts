/** The process that relays an agent's Ingress ports while the agent restarts. lasting-relay.ts starts it. */
import { once } from 'node:events';
import { existsSync } from 'node:fs';
import { Socket } from 'node:net';
import { dirname } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { createRelayServer, type RelayedSide } from './relay.ts';
import { socketHandover } from './socket-handover.ts';

/** The stand-in learns of no change among the targets, so it closes the ports after this time. `kontiki upgrade` waits as long. */
const ALONE_MS_MAX = 120_000;
/** The relay cannot see where a request ends, so it waits for client or server to close each connection. */
const CONNECTIONS_MS_MAX = 3_600_000;
const POLL_MS = 250;

export interface InheritedSide {
  fd: number;
  /** Base64. */
  unsent: string;
}

/** What the node sends to the standard input, as JSON. After an upgrade of the Debian package, the next release reads it. */
export interface StandInOrder {
  handoverPath: string;
  nodePid: number;
  ports: {
    name: string;
    fd: number;
    targets: readonly string[];
    connections: { client: InheritedSide; server?: InheritedSide & { target: string } }[];
  }[];
}

/**
 * Resolves when the ports are handed over or closed, and the connections have ended. `onReady` is called when a successor can take the
 * ports. `unwanted` resolves when none will.
 */
export async function runRelayStandIn(
  { handoverPath, ports }: StandInOrder,
  { onReady, unwanted }: { onReady: () => void; unwanted: Promise<void> },
): Promise<void> {
  const open = ports.map(({ name, fd, targets, connections }) => {
    const relay = createRelayServer(() => targets);
    for (const { client, server } of connections)
      relay.adopt({ client: sideOf(client), ...(server && { server: { ...sideOf(server), target: server.target } }) });
    relay.listener.listen({ fd });
    return { name, relay };
  });
  await Promise.all(open.map(({ relay }) => once(relay.listener, 'listening')));
  const closePorts = (): void => {
    for (const { relay } of open) relay.listener.close();
  };
  const offer = await socketHandover.offer(handoverPath, {
    sockets: () => new Map(open.map(({ name, relay }) => [name, relay.listener])),
    taken: closePorts,
  });
  onReady();

  await Promise.race([unwanted, waitWhile(() => offer.isOpen(), ALONE_MS_MAX)]);
  offer.close();
  closePorts();
  // `kontiki uninstall` removes the folder.
  const isNeeded = (): boolean =>
    existsSync(dirname(handoverPath)) && open.some(({ relay }) => relay.connectionCount > 0);
  await waitWhile(isNeeded, CONNECTIONS_MS_MAX);
}

const sideOf = ({ fd, unsent }: InheritedSide): RelayedSide => ({
  socket: new Socket({ fd, readable: true, writable: true, allowHalfOpen: true }),
  unsent: Buffer.from(unsent, 'base64'),
});

async function waitWhile(holds: () => boolean, msMax: number): Promise<void> {
  for (const endMs = performance.now() + msMax; holds() && performance.now() < endMs;) await sleep(POLL_MS);
}
