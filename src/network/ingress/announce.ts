/** Where the cluster takes outside traffic: each node writes its ports on its Node object, and Ingresses show them in `status`. Pure. */
import { isConditionTrue } from '#src/api/object.ts';
import type { IngressLoadBalancerIngress } from '#src/api/objects/networking.ts';
import type { Node } from '#src/api/objects/node.ts';
import { NODES } from '#src/api/resources.ts';
import type { Client } from '#src/client/client.ts';
import type { Informer } from '#src/client/informer.ts';
import { createApplier } from '#src/network/node-facts.ts';
import type { Clock, Log } from '#src/base/ports/clock.ts';
import { keepCompanion } from '#src/base/loop.ts';
import type { Companions } from '#src/base/ports/companions.ts';
import type { Ledger, Change } from './parts.ts';
import type { Table } from './route.ts';
import type { ProblemKind } from '#src/base/ports/problems.ts';
import { forTraffic } from '#src/api/node-problems.ts';

const PORT_CLOSED: ProblemKind = {
  part: 'ingress-proxy',
  effect: 'That listener of a Gateway does not answer on this node.',
  remedy: 'Free the port.',
  afterMs: 0,
};

export const PORTS_ANNOTATION = 'kontiki/ingress-ports';
const USUAL = '80,443';

/** Nodes on one machine may share an address and differ in their ports. */
export function addressesOf(nodes: readonly Node[]): IngressLoadBalancerIngress[] {
  const found = new Map<string, IngressLoadBalancerIngress>();
  for (const { metadata, status } of forTraffic(
    nodes.filter(({ status }) => isConditionTrue(status?.conditions, 'Ready')),
  )) {
    const ports = metadata.annotations?.[PORTS_ANNOTATION];
    const ip = status?.addresses?.find(({ type }) => type === 'InternalIP')?.address;
    if (ports === undefined || !/^\d+,\d+$/.test(ports) || ip === undefined) continue;
    // The usual ports are left out: clients try them anyway.
    const told =
      ports === USUAL ? {} : { ports: ports.split(',').map((port) => ({ port: Number(port), protocol: 'TCP' })) };
    const before = found.get(ip);
    // If several nodes share an address, the usual ports, or else the lowest ones, are enough.
    if (before === undefined || (before.ports?.[0]?.port ?? 0) > (told.ports?.[0]?.port ?? 0))
      found.set(ip, { ip, ...told });
  }
  return [...found.values()].toSorted((a, b) => ((a.ip ?? '') < (b.ip ?? '') ? -1 : 1));
}

const REPAIR_MS = 60_000;

export interface Announcer {
  /** `text` is the value of the annotation; undefined removes it. */
  say(text: string | undefined): void;
  /** Call this when the Node has changed. */
  look(): void;
  stop(): void;
}

/** Writes on this node's own Node object at which ports its proxy takes traffic, and removes it when the proxy has stopped. */
export function createAnnouncer(options: {
  client: Client;
  clock: Clock;
  log: Log;
  nodes: Informer<Node>;
  nodeName: string;
  annotation: string;
  /** What is announced, for the log. */
  what: string;
}): Announcer {
  const { client, clock, log, nodes, nodeName, annotation, what } = options;
  let said: string | undefined;
  const applier = createApplier({
    ...{ clock, log, what, repairMs: REPAIR_MS },
    async apply() {
      const own = nodes.get(undefined, nodeName);
      if (own === undefined || own.metadata.annotations?.[annotation] === said) return;
      const body = { metadata: { annotations: { [annotation]: said ?? null } } };
      await client.patch(NODES, nodeName, { type: 'merge', body });
    },
    problem: {
      part: 'ingress-status',
      effect: 'Ingresses do not list the address of this node correctly.',
      needsLeader: true,
    },
  });
  return {
    say(text) {
      said = text;
      applier.changed();
    },
    look: () => applier.changed(),
    stop: () => applier.stop(),
  };
}

// The messages between a node and its proxy, over the socket between them.

/**
 * The time that requests, event streams and WebSockets have to finish when the proxy ends, as in ingress-nginx. The ports are closed at
 * once, so that the next proxy can take new clients meanwhile.
 */
export const END_MS_MAX = 240_000;

/** The settings of a node for its proxy. */
export interface ProxySettings {
  /** The address ranges of load balancers whose PROXY header is trusted to name the client's address. */
  proxyProtocolFrom?: readonly string[];
  /** The address ranges of balancers and CDNs whose fields `X-Forwarded-*` are trusted. */
  forwardedFrom?: readonly string[];
  /** The number of processes, with one thread each, that take clients at the same ports. */
  workers?: number;
}

/** The settings of a node for traffic from outside. */
export interface IngressSettings extends ProxySettings {
  /** `NAMESPACE/NAME` of the Secret whose certificate is shown where no other one fits. */
  defaultCertificate?: string;
  /** The value of `Strict-Transport-Security` for hosts with a certificate; '' sends none. */
  strictTransport?: string;
}

/** As ingress-nginx sends it. */
export const STRICT_TRANSPORT_DEFAULT = 'max-age=31536000; includeSubDomains';

export type ToProxy =
  /** The proxy is to listen at this address. This message comes first. */
  | ({
      type: 'listen';
      host: string;
      logFile?: string;
      /** The table follows, and the ports open when it is there: until then all sites would answer 404. */
      isTableNext?: boolean;
    } & ProxySettings)
  /** What differs from the table so far, which is empty at first. It is answered by `used`; requests that are under way finish as they began. */
  | { type: 'change'; change: Change }
  /** A whole table in the place of the one so far. */
  | { type: 'table'; table: Table }
  /** The proxy is to take no new clients, and to end when all requests are answered. */
  | { type: 'end' };

export type FromProxy =
  /** The ports at which Ingresses are served. */
  | { type: 'listening'; http: number; https: number }
  /** All workers have the table that was sent last. */
  | { type: 'used' }
  /** The reason for each listener port that is not open, by port. The proxy keeps trying, and sends this message at each change. */
  | { type: 'listeners'; problems: Record<string, string> }
  | { type: 'log'; level: 'info' | 'warn' | 'error'; message: string }
  /** The problem of each certificate that has one, by Secret; for the last table. */
  | { type: 'certificates'; problems: Record<string, string> }
  /** Metrics in Prometheus' text format, sent every few seconds while there is traffic. */
  | { type: 'metrics'; text: string };

// Keeps the proxy of this node running while there is traffic for it. One that dies is started again with the whole table.

const COMMAND = 'ingress';
const LOG = 'ingress-access';
/** The proxy ends by itself in time; this is for one that hangs. */
const KILL_MS = END_MS_MAX + 10_000;
const RETRY_MS = 200;
const RETRY_MS_MAX = 30_000;

/** From this number of cores on there is a worker for each of them. A single worker is enough for some thousand small pages a second. */
const CORES_PER_WORKER = 4;
const USUAL_WORKERS_MAX = 4;

/** The number of workers where the settings name none. */
export const usualWorkers = (cores: number): number =>
  Math.min(Math.max(Math.floor(cores / CORES_PER_WORKER), 1), USUAL_WORKERS_MAX);

export interface Runner {
  /** Call this when the ledger may have news. The proxy runs while it is needed, and ends when there is no traffic to serve. */
  use(isNeeded: boolean): void;
  stop(): void;
  /** The metrics in Prometheus' text format; '' if no proxy runs. */
  metricsText(): string;
}

export function createRunner(options: {
  ledger: Ledger;
  companions: Companions;
  clock: Clock;
  log: Log;
  host: string;
  settings?: ProxySettings | undefined;
  /** Called with the ports for Ingresses, and with undefined when the proxy has been stopped. */
  onPorts: (ports: string | undefined) => void;
  /** Called for the first table with listeners and at each change, with the reason for each listener port that is not open. */
  onListeners?: (problems: Readonly<Record<string, string>>) => void;
  onCertificates: (problems: Readonly<Record<string, string>>) => void;
}): Runner {
  const { companions, clock, log, host, settings, ledger } = options;
  /** The proxy has not taken the last change yet. What changes meanwhile waits in the ledger, as one change. */
  let isBusy = false;
  let metrics = '';

  function take(message: FromProxy): void {
    if (message.type === 'metrics') metrics = message.text;
    else if (message.type === 'used') {
      isBusy = false;
      send();
    } else if (message.type === 'certificates') options.onCertificates(message.problems);
    else if (message.type === 'log') log[message.level](message.message);
    else if (message.type === 'listeners') {
      log.problems.ended(PORT_CLOSED);
      for (const [port, why] of Object.entries(message.problems)) {
        log.warn('a port of a Gateway is not open; it is tried again', { host, port, why });
        log.problems.failed(PORT_CLOSED, why, `port ${port}`);
      }
      options.onListeners?.(message.problems);
    } else {
      log.info('traffic from outside is taken', { host, http: message.http, https: message.https });
      options.onPorts(`${message.http},${message.https}`);
    }
  }

  /** The next change, if there is one and the proxy can take it. */
  function changes(isWhole: boolean): object[] {
    const change = isWhole || !isBusy ? ledger.take(isWhole) : undefined;
    if (change === undefined) return [];
    isBusy = true;
    return [{ type: 'change', change }];
  }

  const proxy = keepCompanion({
    ...{ companions, clock, log, command: COMMAND, what: 'the proxy for Ingresses' },
    ...{ needs: { isSmall: true, endMsMax: KILL_MS }, retryMs: RETRY_MS, retryMsMax: RETRY_MS_MAX },
    first: () => [
      { type: 'listen', host, logFile: companions.logFile(LOG), isTableNext: true, ...settings },
      ...changes(true),
    ],
    message: (message) => take(message as FromProxy),
    problem: {
      part: 'ingress-proxy',
      effect: 'Ingresses and Gateways do not answer on this node.',
    },
  });

  function send(): void {
    if (proxy.state === 'running') for (const change of changes(false)) proxy.send(change);
  }

  function stop(): void {
    // The ports of a proxy that died are still announced while it waits for its next start.
    if (proxy.state !== 'stopped') options.onPorts(undefined);
    proxy.stop();
    log.problems.ended(PORT_CLOSED);
    metrics = '';
  }

  return {
    use(isNeeded) {
      if (!isNeeded) stop();
      else if (proxy.state === 'running') send();
      else proxy.start();
    },
    stop,
    metricsText: () => metrics,
  };
}
