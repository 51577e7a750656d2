/**
 * The proxy's listening ports: two for Ingresses, plus those of the Gateway listeners in the routing table, which are
 * opened and closed without interrupting connections. All are open at the node's address, and those for visitors also at
 * the addresses of the setting `ingress.addresses` and at the sites' address.
 */
import { closeSync } from 'node:fs';
import type { SiteAddressPorts } from '#src/base/ports/dataplane.ts';
import { handoverSocketName } from '#src/base/ports/socket-handover.ts';
import type { IngressAddressStates } from '#src/network/ingress/messages.ts';
import { isPooledGatewayPort, type RoutingListener } from '#src/network/ingress/route.ts';
import { isAddressInRanges } from './access/address-ranges.ts';
import { createUdpListeners } from './datagrams.ts';
import { ProxyPort, type ProxyPortOptions } from './listener.ts';
import {
  type IngressPorts,
  type InheritedSockets,
  listenAtAbsentAddress,
  listenOnIngressPorts,
  listenOnPort,
  type OpenProxyPort,
} from './listen.ts';
import { answersAtSiteAddress, siteAddressPortName } from '#src/network/ingress/class/site-entrance.ts';

export interface ProxyPortSet {
  /**
   * Opens the ports for Ingresses; the result is undefined if none is free at `host`. `wanted` is for tests; port 0 there
   * means any free port.
   */
  open(host: string, addresses: readonly string[], wanted?: IngressPorts): Promise<IngressPorts | undefined>;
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
    /** Called when the state of a listed address has changed. */
    onAddresses: (states: IngressAddressStates) => void;
    /** Called when a port of a listener has been opened. */
    onOpened: (proxyPort: OpenProxyPort) => void;
    /** Called when a port accepts no more clients; the requests of connected clients may finish. */
    onClosed: (port: number) => void;
    /**
     * Sockets inherited from the previous proxy. The map is filled before `open`, which closes the sockets that the
     * routing table does not need.
     */
    inherited: InheritedSockets;
  },
): ProxyPortSet & { portsAtSiteAddress(): SiteAddressPorts & { lacking: readonly string[] } } {
  const own = {
    http: new ProxyPort({ ...options, isSecure: false }),
    https: new ProxyPort({ ...options, isSecure: true }),
  };
  const { inherited } = options;
  /** The other open ports, by `handoverSocketName`. */
  const others = new Map<string, ProxyPort>();
  /** The UDP listeners, by address. */
  const datagrams = new Map<string, ReturnType<typeof createUdpListeners>>();
  let addresses: readonly string[] = [];
  let addressStates: IngressAddressStates = { open: [], problems: {} };
  let ports: IngressPorts = { http: 0, https: 0 };
  let host: string | undefined;
  let wanted: readonly RoutingListener[] = [];
  /** The port problems that were last reported; undefined until the first report. */
  let problems: Record<string, string> | undefined;
  /** The last pending change of the ports. Changes are chained so that they run one at a time. */
  let last: Promise<void> = Promise.resolve();
  let isClosed = false;
  /** The ports that listeners need at the sites' address, and that the last attempt failed to open. */
  let lacking: string[] = [];

  async function settle(): Promise<void> {
    if (host === undefined || isClosed) return;
    const { byPort, conflicts } = tcpPortsFor(wanted, ports);
    for (const [name, proxyPort] of others) {
      const { port } = proxyPort;
      if (byPort.get(port) === proxyPort.isSecure) continue;
      others.delete(name);
      proxyPort.server.close();
      options.onClosed(port);
    }
    const forGateways = [...byPort].filter(([port]) => port !== ports.http && port !== ports.https);
    const found = { ...conflicts, ...(await openAt(host, forGateways, wanted)) };
    await settleAddresses(byPort);
    for (const proxyPort of [own.https, ...others.values()]) proxyPort.refresh();
    const isNews = JSON.stringify(found) !== JSON.stringify(problems ?? (wanted.length === 0 ? {} : undefined));
    if (isNews) options.onProblems((problems = found));
  }

  async function settleAddresses(byPort: ReadonlyMap<number, boolean>): Promise<void> {
    const pooled = new Set(wanted.filter(isPooledGatewayPort).map(({ port }) => port));
    const forVisitors = [...byPort].filter(([port]) => !pooled.has(port));
    const listeners = wanted.filter(({ port }) => !pooled.has(port));
    const states: IngressAddressStates = { open: [], problems: {} };
    for (const address of [...addresses, options.siteAddress() ?? []].flat()) {
      const failed = address === host ? {} : await openAt(address, forVisitors, listeners);
      if (!(ports.http in failed || ports.https in failed)) states.open.push(address);
      const [first] = Object.entries(failed);
      if (first !== undefined) states.problems[address] = `port ${first[0]}: ${first[1]}`;
    }
    if (JSON.stringify(states) !== JSON.stringify(addressStates)) options.onAddresses((addressStates = states));
  }

  /** Opens the TCP ports and UDP listeners that are not open at an address yet. Returns why some failed, by port. */
  async function openAt(
    address: string,
    tcpPorts: readonly (readonly [port: number, isSecure: boolean])[],
    listeners: readonly RoutingListener[],
  ): Promise<Record<string, string>> {
    const isOfSites = address === options.siteAddress();
    const udp = datagrams.get(address) ?? createUdpListeners(options.podFor, isOfSites);
    datagrams.set(address, udp);
    const here = listeners.filter(
      ({ entrance }) =>
        !entrance ||
        (isOfSites ? answersAtSiteAddress(entrance, address) : isAddressInRanges(entrance.addresses, address)),
    );
    const failed = await udp.follow(here, address);
    for (const [port, isSecure] of tcpPorts) {
      const name = handoverSocketName(address, port);
      if (others.has(name)) continue;
      const proxyPort = new ProxyPort({ ...options, isSecure });
      const problem = await (isOfSites ? listenAtAbsentAddress : listenOnPort)(
        proxyPort.server,
        address,
        port,
        inherited,
      );
      if (problem !== undefined) failed[port] = problem;
      else {
        others.set(name, proxyPort);
        options.onOpened(proxyPort);
      }
    }
    if (isOfSites) {
      // TCP and UDP may share a number, of which only one has failed.
      const isOpen = ({ port, protocol }: RoutingListener): boolean =>
        protocol === 'udp' ? udp.openPorts().includes(port) : others.has(handoverSocketName(address, port));
      lacking = [...new Set(here.filter((one) => one.port in failed && !isOpen(one)).map(siteAddressPortName))];
    }
    return failed;
  }

  function change(step: () => Promise<void>): Promise<void> {
    last = last.then(step, step);
    return last;
  }

  return {
    get ports() {
      return ports;
    },
    async open(at, listed, exact) {
      if (exact === undefined) {
        const found = await listenOnIngressPorts({ http: own.http.server, https: own.https.server }, at, inherited);
        if (found === undefined) return undefined;
      } else for (const name of ['http', 'https'] as const) await listenOnPort(own[name].server, at, exact[name]);
      ports = { http: own.http.port, https: own.https.port };
      host = at;
      addresses = listed;
      await change(settle);
      for (const descriptor of inherited.values()) closeSync(descriptor);
      inherited.clear();
      return ports;
    },
    async follow(listeners) {
      wanted = listeners;
      await change(settle);
    },
    portsAtSiteAddress: () => ({
      tcp: [...others.values()].flatMap((one) => (one.host === options.siteAddress() ? one.port : [])),
      udp: datagrams.get(options.siteAddress() ?? '')?.openPorts() ?? [],
      lacking,
    }),
    all: () => [own.http, own.https, ...others.values()],
    isForIngresses: (port) => port === ports.http || port === ports.https,
    check(nowMs) {
      for (const proxyPort of [own.https, ...others.values()]) proxyPort.check(nowMs);
      for (const udp of datagrams.values()) udp.check();
      if (Object.keys({ ...problems, ...addressStates.problems }).length > 0) void change(settle);
    },
    close() {
      isClosed = true;
      for (const udp of datagrams.values()) udp.close();
      for (const proxyPort of [own.http, own.https, ...others.values()]) proxyPort.server.close();
    },
  };
}

/** Returns whether each wanted TCP port speaks TLS, and the ports on which a listener wants another protocol than those before it. */
function tcpPortsFor(
  listeners: readonly RoutingListener[],
  ports: IngressPorts,
): { byPort: Map<number, boolean>; conflicts: Record<string, string> } {
  const conflicts: Record<string, string> = {};
  const spoken = new Map([
    [ports.http, 'HTTP'],
    [ports.https, 'TLS'],
  ]);
  for (const { port, protocol } of listeners) {
    if (protocol === 'udp') continue;
    const speaks = protocol === 'http' ? 'HTTP' : protocol === 'tcp' ? 'TCP' : 'TLS';
    const first = spoken.get(port) ?? speaks;
    spoken.set(port, first);
    if (first !== speaks) conflicts[port] = `it speaks ${first} for others already`;
  }
  return { byPort: new Map([...spoken].map(([port, speaks]) => [port, speaks === 'TLS'])), conflicts };
}
