/**
 * The proxy's listening ports: two for Ingresses, plus those of the Gateway listeners in the routing table, which are
 * opened and closed without interrupting connections.
 */
import { closeSync } from 'node:fs';
import type { RoutingListener } from '#src/network/ingress/route.ts';
import { createUdpListeners } from './datagrams.ts';
import { ProxyPort, type ProxyPortOptions } from './listener.ts';
import {
  type IngressPorts,
  type InheritedSockets,
  listenOnIngressPorts,
  listenOnPort,
  type OpenProxyPort,
} from './listen.ts';

export interface ProxyPortSet {
  /** Opens the ports for Ingresses; the result is undefined if none is free. `wanted` is for tests; port 0 there means any free port. */
  open(host: string, wanted?: IngressPorts): Promise<IngressPorts | undefined>;
  /** Opens and closes ports until they match the listeners. */
  follow(listeners: readonly RoutingListener[]): Promise<void>;
  isForIngresses(port: number): boolean;
  /** The open ports, except those that another process has opened. */
  all(): OpenProxyPort[];
  readonly ports: IngressPorts;
  /** Tries again to open the ports that failed, and lets each port do its periodic work. Called every second. */
  check(nowMs: number): void;
  /** Stops accepting clients. */
  close(): void;
}

export function createProxyPortSet(
  options: Omit<ProxyPortOptions, 'isSecure'> & {
    /** Called with the reason why each failed port is not open, keyed by port number. */
    onProblems: (problems: Record<string, string>) => void;
    /** Called when a port of a listener has been opened. */
    onOpened: (door: OpenProxyPort) => void;
    /** Called when a port accepts no more clients; the requests of connected clients may finish. */
    onClosed: (port: number) => void;
    /**
     * Sockets inherited from the previous proxy. The map is filled before `open`, which closes the sockets that the
     * routing table does not need.
     */
    inherited: InheritedSockets;
  },
): ProxyPortSet {
  const own = {
    http: new ProxyPort({ ...options, isSecure: false }),
    https: new ProxyPort({ ...options, isSecure: true }),
  };
  const { inherited } = options;
  const others = new Map<number, ProxyPort>();
  const datagrams = createUdpListeners(options.podFor);
  let ports: IngressPorts = { http: 0, https: 0 };
  let host: string | undefined;
  let wanted: readonly RoutingListener[] = [];
  /** The port problems that were last reported; undefined until the first report. */
  let problems: Record<string, string> | undefined;
  /** The last pending change of the ports. Changes are chained so that they run one at a time. */
  let last: Promise<void> = Promise.resolve();
  let isClosed = false;

  async function settle(): Promise<void> {
    if (host === undefined || isClosed) return;
    const found: Record<string, string> = {};
    Object.assign(found, await datagrams.follow(wanted, host));
    const byPort = new Map<number, boolean>();
    const spoken = new Map([
      [ports.http, 'HTTP'],
      [ports.https, 'TLS'],
    ]);
    for (const { port, protocol } of wanted) {
      if (protocol === 'udp') continue;
      const speaks = protocol === 'http' ? 'HTTP' : protocol === 'tcp' ? 'TCP' : 'TLS';
      const others = spoken.get(port) ?? speaks;
      spoken.set(port, others);
      if (others !== speaks) found[port] = `it speaks ${others} for others already`;
      else if (port !== ports.http && port !== ports.https) byPort.set(port, speaks === 'TLS');
    }
    for (const [port, door] of others)
      if (byPort.get(port) !== door.isSecure) {
        others.delete(port);
        door.server.close();
        options.onClosed(port);
      }
    for (const [port, isSecure] of byPort) {
      if (others.has(port)) continue;
      const door = new ProxyPort({ ...options, isSecure });
      const problem = await listenOnPort(door.server, host, port, inherited);
      if (problem !== undefined) found[port] = problem;
      else {
        others.set(port, door);
        options.onOpened(door);
      }
    }
    for (const door of [own.https, ...others.values()]) door.refresh();
    const isNews = JSON.stringify(found) !== JSON.stringify(problems ?? (wanted.length === 0 ? {} : undefined));
    if (isNews) options.onProblems((problems = found));
  }

  function change(step: () => Promise<void>): Promise<void> {
    last = last.then(step, step);
    return last;
  }

  return {
    get ports() {
      return ports;
    },
    async open(at, exact) {
      if (exact === undefined) {
        const found = await listenOnIngressPorts({ http: own.http.server, https: own.https.server }, at, inherited);
        if (found === undefined) return undefined;
      } else for (const name of ['http', 'https'] as const) await listenOnPort(own[name].server, at, exact[name]);
      ports = { http: own.http.port, https: own.https.port };
      host = at;
      await change(settle);
      for (const descriptor of inherited.values()) closeSync(descriptor);
      inherited.clear();
      return ports;
    },
    async follow(listeners) {
      wanted = listeners;
      await change(settle);
    },
    all: () => [own.http, own.https, ...others.values()],
    isForIngresses: (port) => port === ports.http || port === ports.https,
    check(nowMs) {
      for (const door of [own.https, ...others.values()]) door.check(nowMs);
      datagrams.check();
      if (Object.keys(problems ?? {}).length > 0) void change(settle);
    },
    close() {
      isClosed = true;
      datagrams.close();
      for (const door of [own.http, own.https, ...others.values()]) door.server.close();
    },
  };
}
