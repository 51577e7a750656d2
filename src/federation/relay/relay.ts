/**
 * The relay, which carries connections and datagrams between Pods and the Services of other clusters. It is a helper
 * process, so that user traffic never shares an event loop with consensus. Between clusters it speaks TLS 1.3 with
 * mutual authentication. An outlet is a port of this node that leads to an imported Service.
 *
 *   Pod ─▶ outlet on its node ─TLS─▶ relay of the other cluster ─▶ Service there
 *
 * Owns: sockets.
 * Read next: dialer.ts (outgoing connections), datagrams.ts (UDP), services/exports.ts.
 */
import { randomBytes } from 'node:crypto';
import { connect as connectTcp, createServer as createTcpServer, type Server, type Socket } from 'node:net';
import { pipeline } from 'node:stream';
import { setTimeout as sleep } from 'node:timers/promises';
import { createServer as createTlsServer, type TLSSocket } from 'node:tls';
import { errorMessageOf } from '#src/base/errors.ts';
import type {
  ImportedServiceRelayPort,
  MessageFromRelay,
  MessageToRelay,
  RelayRoutingTable,
} from '#src/federation/services/relay-table.ts';
import { RelayUdpListener, serveRelayedDatagrams } from './datagrams.ts';
import { RelayDialer } from './dialer.ts';
import { readRelayHeader, RELAY_REPLY_ACCEPTED, RELAY_REPLY_REFUSED } from './head.ts';

/** The maximum total number of connections, from local Pods and from other clusters. */
const CONNECTIONS_MAX = 10_000;
const CONNECT_MS = 5_000;
/** The TCP keep-alive delay: a machine that lost power does not close its connections. */
const KEEP_ALIVE_MS = 60_000;
const TICKET_KEY_BYTES = 48;
const LISTENERS_MAX = 20;
/** The retry interval for a port that another node on this machine holds. */
const LISTEN_AGAIN_MS = 1_000;
const LISTEN_ATTEMPTS = 3;
const ANY_PORT = 0;

type Listen = Extract<MessageToRelay, { type: 'listen' }>;

export class FederationRelay {
  readonly #sendToNode: (message: MessageFromRelay) => void;
  readonly #outlets = new Map<number, Server>();
  readonly #datagrams = new Map<number, RelayUdpListener>();
  #table: RelayRoutingTable = { peers: {}, outlets: [], exported: {} };
  #listen: Listen | undefined;
  #dialer: RelayDialer | undefined;
  #server: ReturnType<typeof createTlsServer> | undefined;
  #connections = 0;
  #isClosed = false;

  constructor(send: (message: MessageFromRelay) => void) {
    this.#sendToNode = send;
  }

  async take(message: Exclude<MessageToRelay, { type: 'end' }>): Promise<void> {
    if (message.type === 'listen') {
      this.#listen = message;
      this.#dialer = new RelayDialer(message);
      return;
    }
    const isFirst = this.#server === undefined;
    const known = JSON.stringify(Object.values(this.#table.peers).map(({ authorityPem }) => authorityPem));
    this.#table = message.table;
    const now = JSON.stringify(Object.values(this.#table.peers).map(({ authorityPem }) => authorityPem));
    if (isFirst) await this.#open();
    else if (now !== known) {
      this.#server?.setSecureContext(this.#context());
      // The ticket keys are replaced, so that a removed cluster cannot resume an earlier TLS session.
      this.#server?.setTicketKeys(randomBytes(TICKET_KEY_BYTES));
    }
    this.#openOutlets();
    this.#openDatagrams();
  }

  /** Stops accepting connections. Open TCP connections continue. */
  close(): void {
    this.#isClosed = true;
    this.#server?.close();
    for (const outlet of [...this.#outlets.values(), ...this.#datagrams.values()]) outlet.close();
  }

  get connections(): number {
    return this.#connections;
  }

  /**
   * The TLS options of the server. A cluster that neither imports nor exports anything has no CA here, so its
   * connections are rejected.
   */
  #context(): object {
    const { certificatePem, privateKeyPem } = this.#listen!;
    const ca = Object.values(this.#table.peers).map(({ authorityPem }) => authorityPem);
    return {
      cert: certificatePem,
      key: privateKeyPem,
      ca: ca.length === 0 ? [certificatePem] : ca,
      minVersion: 'TLSv1.3',
    };
  }

  async #open(): Promise<void> {
    const { host, port } = this.#listen!;
    const options = { ...this.#context(), requestCert: true, rejectUnauthorized: true, allowHalfOpen: true };
    const server = createTlsServer(options, (socket) => void this.#serve(socket));
    server.on('tlsClientError', (_error, socket) => socket.destroy());
    this.#server = server;
    const bound = (await this.#listenAt(server, port, host)) || (await listening(server, ANY_PORT, host));
    const address = server.address();
    if (bound && typeof address === 'object' && address !== null)
      this.#sendToNode({ type: 'listening', port: address.port });
    else this.#sendToNode({ type: 'log', message: `the cross-cluster Service relay found no free port on ${host}` });
  }

  /**
   * Listens on a port, with retries. No other port is tried, because an earlier relay of this node may still be
   * releasing this port, and firewall rules allow this port.
   */
  async #listenAt(server: Server, port: number, host: string): Promise<boolean> {
    for (let attempt = 1; attempt < LISTEN_ATTEMPTS; attempt += 1) {
      if (await listening(server, port, host)) return true;
      await sleep(LISTEN_AGAIN_MS);
    }
    return await listening(server, port, host);
  }

  /** Serves a connection from another cluster to a Service that this cluster exports. */
  async #serve(socket: TLSSocket): Promise<void> {
    const isTaken = this.#take(socket);
    const head = await readRelayHeader(socket);
    const exported = head && this.#table.exported[head.service];
    const ports = head?.protocol === 'UDP' ? exported?.udpPorts : exported?.ports;
    if (!isTaken || head === undefined || exported === undefined || ports?.includes(head.port) !== true) {
      socket.end(RELAY_REPLY_REFUSED);
      return;
    }
    // The other side may have disconnected in the meantime.
    if (socket.destroyed) return;
    if (head.protocol === 'UDP') {
      socket.write(RELAY_REPLY_ACCEPTED);
      serveRelayedDatagrams(socket, { host: exported.ip, port: head.port });
      return;
    }
    const service = connectTcp({ host: exported.ip, port: head.port, allowHalfOpen: true, timeout: CONNECT_MS });
    const refuse = (): void => {
      if (!socket.writableEnded) socket.end(RELAY_REPLY_REFUSED);
    };
    service.once('connect', () => {
      service.setTimeout(0);
      service.off('error', refuse);
      socket.write(RELAY_REPLY_ACCEPTED);
      join(socket, service);
    });
    service.once('timeout', () => service.destroy(new Error('timeout')));
    service.once('error', refuse);
  }

  #outlet(port: number, protocol: ImportedServiceRelayPort['protocol']): ImportedServiceRelayPort | undefined {
    return this.#table.outlets.find((one) => one.port === port && one.protocol === protocol);
  }

  #wanted(protocol: ImportedServiceRelayPort['protocol']): Set<number> {
    return new Set(this.#table.outlets.filter((one) => one.protocol === protocol).map(({ port }) => port));
  }

  #openDatagrams(): void {
    const wanted = this.#wanted('UDP');
    for (const [port, outlet] of this.#datagrams) {
      if (wanted.has(port)) outlet.changed();
      else {
        outlet.close();
        this.#datagrams.delete(port);
      }
    }
    for (const port of wanted) {
      if (this.#datagrams.has(port)) continue;
      const find = (): ImportedServiceRelayPort | undefined => this.#outlet(port, 'UDP');
      const outlet = new RelayUdpListener({
        clusters: () => find()?.clusters ?? [],
        reach: async () => {
          const found = find();
          return found && (await this.#dialer?.reach(found, this.#table.peers));
        },
      });
      this.#datagrams.set(port, outlet);
      void outlet.bind(port, this.#listen!.datagramSide).then((isBound) => {
        if (!isBound) setTimeout(() => this.#bindAgain(port, outlet), LISTEN_AGAIN_MS).unref();
      });
    }
  }

  #bindAgain(port: number, outlet: RelayUdpListener): void {
    if (this.#isClosed || this.#datagrams.get(port) !== outlet) return;
    outlet.close();
    this.#datagrams.delete(port);
    this.#openDatagrams();
  }

  #openOutlets(): void {
    const wanted = this.#wanted(undefined);
    for (const [port, server] of this.#outlets) {
      if (wanted.has(port)) continue;
      server.close();
      this.#outlets.delete(port);
    }
    for (const port of wanted) {
      if (this.#outlets.has(port)) continue;
      const server = createTcpServer({ allowHalfOpen: true }, (socket) => void this.#send(socket, port));
      this.#outlets.set(port, server);
      // Another node on this machine may hold the port, and its relay has the same routing table. This relay takes over
      // the port when that node stops.
      void listening(server, port, this.#listen!.podSide).then((isBound) => {
        if (!isBound) setTimeout(() => this.#openAgain(port, server), LISTEN_AGAIN_MS).unref();
      });
    }
  }

  #openAgain(port: number, server: Server): void {
    if (this.#isClosed || this.#outlets.get(port) !== server) return;
    this.#outlets.delete(port);
    this.#openOutlets();
  }

  /** Forwards a local Pod's connection, trying the clusters in turn until one accepts it. */
  async #send(socket: Socket, port: number): Promise<void> {
    const isTaken = this.#take(socket);
    const outlet = this.#outlet(port, undefined);
    if (outlet === undefined || !isTaken) {
      socket.destroy();
      return;
    }
    const way = await this.#dialer?.reach(outlet, this.#table.peers);
    if (way === undefined || socket.destroyed) {
      socket.destroy();
      way?.socket.destroy();
    } else join(socket, way.socket);
  }

  /** Counts a connection until it closes. Returns false if there are too many. */
  #take(socket: Socket): boolean {
    socket.on('error', () => socket.destroy());
    socket.setKeepAlive(true, KEEP_ALIVE_MS);
    if (this.#connections >= CONNECTIONS_MAX) return false;
    this.#connections += 1;
    // The listener limit is raised, because the two pipelines alone come close to the default.
    socket.setMaxListeners(LISTENERS_MAX).once('close', () => (this.#connections -= 1));
    return true;
  }
}

/** Pipes two sockets into each other. Each direction closes independently; an error closes both. */
function join(one: Socket, other: Socket): void {
  const ended = (error: unknown): void => {
    if (error !== undefined && error !== null) for (const socket of [one, other]) socket.destroy();
  };
  pipeline(one, other, ended);
  pipeline(other, one, ended);
}

async function listening(server: Server, port: number, host: string): Promise<boolean> {
  try {
    await new Promise<void>((resolve, reject) => {
      server.once('error', reject);
      server.listen(port, host, () => {
        server.off('error', reject);
        server.on('error', (error) => console.error(errorMessageOf(error)));
        resolve();
      });
    });
    return true;
  } catch {
    return false;
  }
}
