/**
 * The unprivileged UDP proxy: one socket on the address of a Service, and one socket to an endpoint for each client,
 * until that client has been idle for a while.
 */
import { createSocket, type Socket } from 'node:dgram';
import type { ServiceEndpoint } from '#src/base/ports/dataplane.ts';
import type { ServiceAddress } from './service-address.ts';

/** Listens for a Service's UDP packets. They are not forwarded to other machines. */
export function listenServiceUdp(address: ServiceAddress, port: number): Promise<UdpListener> {
  const near = (all: readonly ServiceEndpoint[]): ServiceEndpoint[] => all.filter(({ away }) => !away);
  const endpoints = (): ServiceEndpoint[] => near(address.endpoints());
  return listenUdp(address.host, port, endpoints, {
    kept: () => near(address.service.kept ?? []),
    placeOf: (client) => address.placeOf(endpoints(), client),
    onBegin: (client, endpoint) => address.remember(client, endpoint),
  });
}

/** The idle timeout of a flow, equal to the time for which the kernel remembers a UDP flow that got a reply. */
const FLOW_IDLE_MS = 120_000;
const FLOWS_MAX = 1024;

interface Flow {
  socket: Socket;
  endpoint: ServiceEndpoint;
  idle: NodeJS.Timeout;
}

export interface UdpListener {
  close: () => void;
}

interface UdpChoice {
  /** Returns the endpoints that get no new clients but keep serving their existing clients. */
  kept?: () => readonly ServiceEndpoint[];
  /** The index of the endpoint to which a client must return, by its address. */
  placeOf?: (address: string) => number | undefined;
  onBegin?: (address: string, endpoint: ServiceEndpoint) => void;
}

/**
 * Starts a UDP proxy. `endpoints` is called for each new client, and to check that an existing client's endpoint still
 * exists. Rejects with the errors of listen(2).
 */
export function listenUdp(
  host: string,
  port: number,
  endpoints: () => readonly ServiceEndpoint[],
  { kept = () => [], placeOf, onBegin }: UdpChoice = {},
): Promise<UdpListener> {
  const server = createSocket('udp4');
  const flows = new Map<string, Flow>();
  let turn = 0;

  function end(client: string): void {
    const flow = flows.get(client);
    flows.delete(client);
    clearTimeout(flow?.idle);
    flow?.socket.close();
  }

  function begin(client: string, to: { address: string; port: number }): Flow | undefined {
    const choices = endpoints();
    turn += 1;
    const endpoint = choices[placeOf?.(to.address) ?? turn % Math.max(1, choices.length)];
    if (endpoint === undefined) return undefined;
    onBegin?.(to.address, endpoint);
    const [oldest] = flows.keys();
    if (flows.size >= FLOWS_MAX && oldest !== undefined) end(oldest);
    const socket = createSocket('udp4');
    socket.on('error', () => end(client));
    socket.on('message', (answer) => {
      // A packet may come from port 0. Sending to that port would throw and crash the node.
      if (to.port !== 0) server.send(answer, to.port, to.address);
    });
    const flow = { socket, endpoint, idle: setTimeout(() => end(client), FLOW_IDLE_MS).unref() };
    flows.set(client, flow);
    return flow;
  }

  server.on('message', (message, from) => {
    const client = `${from.address}:${from.port}`;
    const known = flows.get(client);
    const isKnown = ({ ip, port: at }: ServiceEndpoint): boolean =>
      ip === known?.endpoint.ip && at === known.endpoint.port;
    // The Pod of this flow was replaced: the next packet chooses again.
    if (known && !endpoints().some(isKnown) && !kept().some(isKnown)) end(client);
    const flow = flows.get(client) ?? begin(client, from);
    flow?.idle.refresh();
    flow?.socket.send(message, flow.endpoint.port, flow.endpoint.ip);
  });
  return new Promise((resolve, reject) => {
    const failed = (error: Error): void => {
      // Unlike a TCP server, a UDP socket stays open after a failed bind, and binding is retried repeatedly.
      server.close();
      reject(error);
    };
    server.once('error', failed);
    server.bind({ address: host, port, exclusive: true }, () => {
      server.off('error', failed);
      server.on('error', () => undefined); // The error affects only one packet; the next may succeed.
      resolve({
        close() {
          for (const client of flows.keys()) end(client);
          server.close();
        },
      });
    });
  });
}
