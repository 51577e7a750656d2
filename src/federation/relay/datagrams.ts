/**
 * Relays UDP to Services of other clusters. An outlet is a port of this node that leads to an imported Service. The
 * datagrams of all its clients share one connection to each exporting cluster. There each client gets its own socket,
 * which routes the replies back. As always with UDP, a datagram that cannot be sent now is dropped.
 *
 *   clients ─UDP─▶ outlet ─frames over TLS─▶ relay of the other cluster ─a socket for each client─▶ Service there
 */
import { createSocket, type RemoteInfo, type Socket as Datagrams } from 'node:dgram';
import type { Socket } from 'node:net';

/**
 * The maximum number of UDP clients per relay port, or per connection from another cluster. A new client replaces the
 * client that has been idle longest.
 */
const FLOWS_MAX = 4096;
/** The idle timeout of a flow, equal to the kernel's conntrack timeout for UDP flows that got a reply. */
const FLOW_IDLE_MS = 120_000;
const SWEEP_MS = 10_000;
/** The limit on the send buffer of a slow connection; further datagrams are dropped. */
const WAITING_BYTES_MAX = 1024 * 1024;
/** How many datagrams are buffered while their connection is being opened. */
const BUFFERED_MAX = 64;
/**
 * A connection that is in use but receives nothing for this long is closed, since the other machine may have lost
 * power.
 */
const SILENT_MS = 5_000;
const PING_MS = 2_000;
const NO_BYTES = Buffer.alloc(0);

/** A connection to another cluster's relay, which has accepted the requested Service. */
export interface RelayConnection {
  socket: Socket;
  cluster: string;
}

interface Tunnel {
  way: RelayConnection | undefined;
  /** The datagrams that are buffered until the connection is open. */
  waiting: Buffer[];
  flows: Set<number>;
  heardMs: number;
}

interface Client {
  flow: number;
  address: string;
  port: number;
  tunnel: Tunnel;
  usedMs: number;
}

export interface RelayUdpListenerOptions {
  /** Connects to one of the exporting clusters, in round-robin order. */
  reach: () => Promise<RelayConnection | undefined>;
  /** The clusters that currently export the Service. */
  clusters: () => readonly string[];
}

/** The client side of the UDP relay: a port of this node that leads to an imported Service. */
export class RelayUdpListener {
  readonly #options: RelayUdpListenerOptions;
  readonly #socket: Datagrams = createSocket('udp4');
  readonly #clients = new Map<string, Client>();
  readonly #byFlow = new Map<number, Client>();
  /** The tunnels, one for each exporting cluster. */
  readonly #tunnels: Tunnel[] = [];
  readonly #timers: NodeJS.Timeout[];
  #lastFlow = PING_FLOW;
  #isClosed = false;

  constructor(options: RelayUdpListenerOptions) {
    this.#options = options;
    this.#socket.on('message', (datagram, from) => this.#send(datagram, from));
    this.#timers = [
      setInterval(() => this.#sweep(), SWEEP_MS).unref(),
      setInterval(() => this.#ping(), PING_MS).unref(),
    ];
  }

  /** Binds the UDP port. Returns false if the address or port is unavailable. */
  async bind(port: number, host: string): Promise<boolean> {
    return await new Promise((resolve) => {
      this.#socket.once('error', () => resolve(false));
      this.#socket.bind({ port, address: host, exclusive: true }, () => {
        this.#socket.removeAllListeners('error').on('error', () => undefined); // Errors caused by a client that has gone away are ignored.
        resolve(true);
      });
    });
  }

  /** Closes the tunnels to clusters that no longer export the Service. */
  changed(): void {
    const clusters = this.#options.clusters();
    for (const { way } of this.#tunnels) if (way !== undefined && !clusters.includes(way.cluster)) way.socket.destroy();
  }

  close(): void {
    this.#isClosed = true;
    for (const timer of this.#timers) clearInterval(timer);
    for (const { way } of this.#tunnels) way?.socket.destroy();
    this.#socket.close();
  }

  #send(datagram: Buffer, { address, port }: RemoteInfo): void {
    const key = `${address}:${port}`;
    const client = this.#clients.get(key) ?? this.#newClient({ address, port });
    client.usedMs = performance.now();
    moveToEnd(this.#clients, key, client);
    const frame = encodeFrame({ flow: client.flow, datagram });
    const { way, waiting } = client.tunnel;
    if (way !== undefined) write(way.socket, frame);
    else if (waiting.length < BUFFERED_MAX) waiting.push(frame);
  }

  #newClient(from: { address: string; port: number }): Client {
    const [quietest] = this.#clients;
    if (quietest !== undefined && this.#clients.size >= FLOWS_MAX) this.#drop(...quietest);
    this.#lastFlow = (this.#lastFlow % 0xff_ff_ff_ff) + 1;
    const client = { ...from, flow: this.#lastFlow, tunnel: this.#tunnel(), usedMs: 0 };
    client.tunnel.flows.add(client.flow);
    this.#byFlow.set(client.flow, client);
    return client;
  }

  /** Picks the tunnel with the fewest clients, or opens a new tunnel if an exporting cluster has none. */
  #tunnel(): Tunnel {
    if (this.#tunnels.length < Math.max(1, this.#options.clusters().length)) {
      const tunnel: Tunnel = { way: undefined, waiting: [], flows: new Set(), heardMs: performance.now() };
      this.#tunnels.push(tunnel);
      void this.#open(tunnel);
      return tunnel;
    }
    return this.#tunnels.reduce((least, one) => (one.flows.size < least.flows.size ? one : least));
  }

  async #open(tunnel: Tunnel): Promise<void> {
    const way = await this.#options.reach();
    if (way === undefined) {
      this.#forget(tunnel);
      return;
    }
    const { socket } = way;
    // The port was closed while the other cluster was dialled, so there is no socket for replies.
    if (this.#isClosed) {
      socket.destroy();
      return;
    }
    tunnel.heardMs = performance.now();
    socket.on('close', () => this.#forget(tunnel));
    if (socket.destroyed) {
      this.#forget(tunnel);
      return;
    }
    const read = frameReader(({ flow, datagram }) => {
      const client = this.#byFlow.get(flow);
      if (client !== undefined) this.#socket.send(datagram, client.port, client.address);
    });
    socket.on('data', (bytes: Buffer) => {
      tunnel.heardMs = performance.now();
      read(bytes);
    });
    tunnel.way = way;
    for (const frame of tunnel.waiting.splice(0)) write(socket, frame);
  }

  /** Drops a tunnel. Each of its clients is assigned another tunnel with its next datagram. */
  #forget(tunnel: Tunnel): void {
    const at = this.#tunnels.indexOf(tunnel);
    if (at !== -1) this.#tunnels.splice(at, 1);
    for (const [key, client] of this.#clients) if (client.tunnel === tunnel) this.#drop(key, client);
  }

  #drop(key: string, client: Client): void {
    this.#clients.delete(key);
    this.#byFlow.delete(client.flow);
    client.tunnel.flows.delete(client.flow);
  }

  #sweep(): void {
    const oldestMs = performance.now() - FLOW_IDLE_MS;
    for (const [key, client] of this.#clients) if (client.usedMs < oldestMs) this.#drop(key, client);
    for (const { way, flows } of this.#tunnels) if (flows.size === 0) way?.socket.destroy();
  }

  #ping(): void {
    for (const { way, heardMs } of this.#tunnels) {
      if (way === undefined) continue;
      if (performance.now() - heardMs > SILENT_MS) way.socket.destroy();
      else write(way.socket, encodeFrame({ flow: PING_FLOW, datagram: NO_BYTES }));
    }
  }
}

/**
 * Serves the Service side of the UDP relay. Each client on the connection gets its own socket, which is kept until the
 * client is idle or the connection closes.
 */
export function serveRelayedDatagrams(socket: Socket, service: { host: string; port: number }): void {
  const flows = new Map<number, { own: Datagrams; usedMs: number }>();
  const end = (flow: number): void => {
    flows.get(flow)?.own.close();
    flows.delete(flow);
  };
  const open = (flow: number): { own: Datagrams; usedMs: number } => {
    const own = createSocket('udp4');
    own.on('message', (datagram) => write(socket, encodeFrame({ flow, datagram })));
    own.on('error', () => undefined); // Nothing is listening on the Service's port; the client will time out.
    return { own, usedMs: 0 };
  };
  const read = frameReader(({ flow, datagram }) => {
    if (flow === PING_FLOW) {
      write(socket, encodeFrame({ flow, datagram: NO_BYTES }));
      return;
    }
    const [quietest] = flows.keys();
    if (!flows.has(flow) && quietest !== undefined && flows.size >= FLOWS_MAX) end(quietest);
    const known = flows.get(flow) ?? open(flow);
    known.usedMs = performance.now();
    moveToEnd(flows, flow, known);
    known.own.send(datagram, service.port, service.host, () => undefined);
  });
  const sweep = setInterval(() => {
    const oldestMs = performance.now() - FLOW_IDLE_MS;
    for (const [flow, { usedMs }] of flows) if (usedMs < oldestMs) end(flow);
  }, SWEEP_MS).unref();
  socket.on('data', read).on('end', () => socket.destroy());
  socket.on('close', () => {
    clearInterval(sweep);
    for (const flow of flows.keys()) end(flow);
  });
}

/** Moves an entry to the end of a Map, so that the Map's first entry is always the least recently used. */
function moveToEnd<K, V>(map: Map<K, V>, key: K, value: V): void {
  map.delete(key);
  map.set(key, value);
}

function write(socket: Socket, frame: Buffer): void {
  if (!socket.destroyed && socket.writableLength < WAITING_BYTES_MAX) socket.write(frame);
}

/**
 * The size of a datagram frame's header between two relays. A frame is FLOW (4 bytes), LENGTH (2 bytes), and the
 * datagram.
 */
const HEADER_BYTES = 6;

/** The flow number of a ping frame and its reply. Clients are numbered from 1. */
const PING_FLOW = 0;

interface Frame {
  /** The number that distinguishes the clients of one connection. */
  flow: number;
  datagram: Buffer;
}

function encodeFrame({ flow, datagram }: Frame): Buffer {
  const header = Buffer.alloc(HEADER_BYTES);
  header.writeUInt32BE(flow);
  header.writeUInt16BE(datagram.length, 4);
  return Buffer.concat([header, datagram]);
}

/** Returns a parser for incoming bytes that calls `take` for each complete frame. */
function frameReader(take: (frame: Frame) => void): (bytes: Buffer) => void {
  let rest: Buffer = Buffer.alloc(0);
  return (bytes) => {
    rest = rest.length === 0 ? bytes : Buffer.concat([rest, bytes]);
    while (rest.length >= HEADER_BYTES) {
      const end = HEADER_BYTES + rest.readUInt16BE(4);
      if (rest.length < end) return;
      const frame = { flow: rest.readUInt32BE(), datagram: rest.subarray(HEADER_BYTES, end) };
      rest = rest.subarray(end);
      take(frame);
    }
  };
}
