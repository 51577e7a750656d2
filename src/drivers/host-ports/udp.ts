/**
 * UDP hostPorts. A reply must come from the address that the client used, and a wildcard socket does not show which that was,
 * so each address of this machine has its own socket.
 */
import { createSocket, type Socket } from 'node:dgram';
import { networkInterfaces } from 'node:os';
import type { HostPort } from '#src/base/ports/runtime.ts';
import { WILDCARD_HOST_IPS } from './listen-addresses.ts';
import type { HostPortClientFilter, HostPortListener } from './listen-addresses.ts';

const CLIENTS_MAX = 1024;
const IDLE_MS = 60_000;
/** The maximum number of machine addresses that are served. */
const ADDRESSES_MAX = 1024;

interface Client {
  socket: Socket;
  timer: NodeJS.Timeout;
  /** The local address that the client sent to. */
  at: string;
}

/** The IPv4 addresses of this machine. */
export function machineIpv4Addresses(): string[] {
  const all = Object.values(networkInterfaces()).flatMap((addresses) => addresses ?? []);
  const found = all.flatMap(({ family, address }) => (family === 'IPv4' ? [address] : []));
  return [...new Set(found)].slice(0, ADDRESSES_MAX);
}

function bind(address: string, port: number): Promise<Socket> {
  const socket = createSocket('udp4');
  return new Promise((resolve, reject) => {
    socket.once('error', (error) => {
      socket.close();
      reject(error);
    });
    socket.bind({ address, port, exclusive: true }, () => {
      socket.removeAllListeners('error');
      socket.on('error', () => undefined); // Errors caused by a client that has gone away are ignored.
      socket.unref();
      resolve(socket);
    });
  });
}

const hasCode = (error: unknown, code: string): boolean => (error as NodeJS.ErrnoException).code === code;

/**
 * Proxies a UDP host port. `addresses` returns this machine's current addresses. Rejects with the errors of bind(2).
 */
export async function forwardUdp(
  { hostIp, hostPort, containerPort }: HostPort,
  ip: string,
  mayEnter: HostPortClientFilter,
  addresses: () => readonly string[] = machineIpv4Addresses,
): Promise<HostPortListener> {
  const outside = new Map<string, Socket>();
  /** The clients. Each has its own socket to the Pod, so that replies can be matched to it. */
  const clients = new Map<string, Client>();
  let isClosed = false;

  function end(key: string, { socket, timer }: Client): void {
    clients.delete(key);
    clearTimeout(timer);
    socket.close();
  }

  function begin(key: string, at: string, from: { address: string; port: number }): Client {
    const socket = createSocket('udp4');
    const client = { socket, at, timer: setTimeout(() => end(key, client), IDLE_MS).unref() };
    socket.unref();
    socket.on('error', () => undefined); // Errors are ignored, since datagrams may be lost on any path.
    // A packet may come from port 0. Sending to that port would throw and crash the node.
    socket.on('message', (answer) => {
      if (from.port !== 0) outside.get(at)?.send(answer, from.port, from.address);
    });
    clients.set(key, client);
    return client;
  }

  async function listen(at: string): Promise<void> {
    const socket = await bind(at, hostPort);
    if (isClosed || outside.has(at)) {
      socket.close();
      return;
    }
    outside.set(at, socket);
    socket.on('message', (message, from) => {
      const key = `${at} ${from.address}:${from.port}`;
      const known = clients.get(key);
      if (!known && (clients.size >= CLIENTS_MAX || !mayEnter(from.address, at))) return;
      const client = known ?? begin(key, at, from);
      client.timer.refresh();
      client.socket.send(message, containerPort, ip);
    });
  }

  function leave(at: string): void {
    outside.get(at)?.close();
    outside.delete(at);
    for (const [key, client] of clients) if (client.at === at) end(key, client);
  }

  const close = (): void => {
    isClosed = true;
    for (const at of outside.keys()) leave(at);
  };

  if (!WILDCARD_HOST_IPS.includes(hostIp)) {
    await listen(hostIp);
    return { close };
  }
  try {
    for (const at of addresses())
      await listen(at).catch((error: unknown) => {
        if (!hasCode(error, 'EADDRNOTAVAIL')) throw error; // The address has just been removed.
      });
  } catch (error) {
    close();
    throw error;
  }
  return {
    close,
    async refresh() {
      const now = new Set(addresses());
      for (const at of outside.keys()) if (!now.has(at)) leave(at);
      // An address on which another program listens is retried at the next refresh.
      for (const at of now) if (!outside.has(at)) await listen(at).catch(() => undefined);
    },
  };
}
