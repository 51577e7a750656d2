/**
 * UDP listeners. All datagrams of one client go to the same Pod, from a dedicated socket that routes the Pod's replies back.
 * Only a proxy's first worker has these ports.
 */
import { createSocket, type Socket } from 'node:dgram';
import { isIPv6 } from 'node:net';
import type { RoutingListener } from '#src/network/ingress/route.ts';
import type { BalancedEndpoint } from './balance.ts';
import { errorMessageOf } from '#src/base/errors.ts';
import { bindToAbsentAddress } from '#src/drivers/system/free-bind.ts';

/** The maximum number of concurrent clients on one port. Each needs a socket. */
const CLIENTS_MAX = 10_000;
/** The idle time after which a client is forgotten. */
const IDLE_MS_MAX = 60_000;

interface Client {
  pod: Socket;
  heardMs: number;
}

interface Port {
  socket: Socket;
  clients: Map<string, Client>;
}

interface Datagrams {
  /** Opens and closes ports until they match the listeners. Returns the reason for each port that is not open. */
  follow(listeners: readonly RoutingListener[], host: string): Promise<Record<string, string>>;
  openPorts(): number[];
  /** Forgets idle clients. Called every second. */
  check(): void;
  close(): void;
}

const typeFor = (host: string): 'udp4' | 'udp6' => (isIPv6(host) ? 'udp6' : 'udp4');

/**
 * Creates the UDP listeners. `podFor` chooses a Pod for a new client on a port, or returns undefined if there is none.
 * With `mayBeAbsent`, this machine need not have their address.
 */
export function createUdpListeners(
  podFor: (portNumber: number) => BalancedEndpoint | undefined,
  mayBeAbsent = false,
): Datagrams {
  const ports = new Map<number, Port>();

  function enter(port: Port, portNumber: number, { address, port: from }: { address: string; port: number }) {
    const pod = port.clients.size < CLIENTS_MAX ? podFor(portNumber) : undefined;
    if (pod === undefined) return undefined;
    const key = `${address} ${from}`;
    const socket = createSocket(typeFor(pod.host));
    const client: Client = { pod: socket, heardMs: performance.now() };
    port.clients.set(key, client);
    socket.on('message', (message) => {
      client.heardMs = performance.now();
      port.socket.send(message, from, address, () => undefined);
    });
    socket.on('error', () => leave(port, key));
    socket.connect(pod.port, pod.host);
    return client;
  }

  function leave({ clients }: Port, key: string): void {
    clients.get(key)?.pod.close();
    clients.delete(key);
  }

  async function open(portNumber: number, host: string): Promise<string | undefined> {
    const place = mayBeAbsent
      ? { fd: bindToAbsentAddress('udp', host, portNumber) }
      : { port: portNumber, address: host };
    const socket = createSocket(typeFor(host));
    const port: Port = { socket, clients: new Map() };
    socket.on('message', (message, from) => {
      const client = port.clients.get(`${from.address} ${from.port}`) ?? enter(port, portNumber, from);
      if (client === undefined) return;
      client.heardMs = performance.now();
      sendTo(client.pod, message);
    });
    return await new Promise((resolve) => {
      socket.once('error', (error) => resolve(error.message));
      socket.bind(place, () => {
        socket.removeAllListeners('error');
        // An error about one datagram, such as an unreachable client, does not affect the others.
        socket.on('error', () => undefined);
        ports.set(portNumber, port);
        resolve(undefined);
      });
    });
  }

  function shut(portNumber: number): void {
    const port = ports.get(portNumber);
    ports.delete(portNumber);
    if (port === undefined) return;
    port.socket.close();
    for (const key of port.clients.keys()) leave(port, key);
  }

  return {
    async follow(listeners, host) {
      const wanted = new Set(listeners.flatMap(({ port, protocol }) => (protocol === 'udp' ? [port] : [])));
      for (const portNumber of ports.keys()) if (!wanted.has(portNumber)) shut(portNumber);
      const problems: Record<string, string> = {};
      for (const portNumber of wanted) {
        const problem = ports.has(portNumber) ? undefined : await open(portNumber, host).catch(errorMessageOf);
        if (problem !== undefined) problems[portNumber] = problem;
      }
      return problems;
    },
    openPorts: () => [...ports.keys()],
    check() {
      const nowMs = performance.now();
      for (const port of ports.values())
        for (const [key, { heardMs }] of port.clients) if (nowMs - heardMs > IDLE_MS_MAX) leave(port, key);
    },
    close() {
      for (const portNumber of ports.keys()) shut(portNumber);
    },
  };
}

/** Sends a datagram to a Pod. A socket that is not connected yet throws on send. */
function sendTo(pod: Socket, message: Buffer): void {
  const send = (): void => pod.send(message, () => undefined);
  try {
    send();
  } catch {
    pod.once('connect', send);
  }
}
