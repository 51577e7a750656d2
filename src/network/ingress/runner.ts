/**
 * Keeps this node's ingress proxy running while there is traffic to serve. If the proxy dies, it is restarted with the
 * complete routing table.
 */
import { KontikiError } from '#src/base/errors.ts';
import { PendingCalls } from '#src/base/pending-calls.ts';
import { clipCompanionText } from '#src/base/problem-relay.ts';
import { superviseChild } from '#src/base/supervised-child.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { Log } from '#src/base/ports/log.ts';
import type { HelperProcesses, HelperProcessOptions } from '#src/base/ports/companions.ts';
import type { ExpiringProblemKind, ProblemKind } from '#src/base/ports/problems.ts';
import { INGRESS_PROXY_FOLDER, SOCKET_HANDOVER_FILE } from '#src/base/ports/socket-handover.ts';
import { INGRESS_ADDRESS_CLOSED } from './announce.ts';
import type { RoutingTableChangeTracker } from './pending-changes.ts';
import {
  INGRESS_PROXY_DRAIN_MS_MAX,
  type IngressProxyQuery,
  type IngressAgents,
  ACCESS_LOG_BYTES_MAX,
  INGRESS_PROXY_MESSAGE_FIELDS,
  type IngressProxySettings,
  type LoginSigningKey,
  type MessageFromIngressProxy,
} from './messages.ts';

const PORT_CLOSED: ProblemKind = {
  part: 'ingress-proxy',
  effect: 'The Gateway listener or IngressClass with that port does not answer on this node.',
  remedy: 'Free the port.',
  afterMs: 0,
};

const UPLOADS_UNBUFFERED: ExpiringProblemKind = {
  part: 'ingress-proxy',
  effect: 'Large uploads are not buffered, so a slow one occupies its Pod.',
  remedy: "Free space on the disk of the node's data directory.",
  afterMs: 0,
  expiresMs: 300_000,
};

const COMMAND = 'ingress';
const LOG = 'ingress-access';
/** The time after which a proxy that hangs during shutdown is killed. Normally it exits by itself before that. */
const KILL_MS = INGRESS_PROXY_DRAIN_MS_MAX + 10_000;
export const INGRESS_PROXY_NEEDS: HelperProcessOptions = {
  folder: INGRESS_PROXY_FOLDER,
  isSmall: true,
  endMsMax: KILL_MS,
  confinement: {
    user: 'ingress',
    hasLowPorts: true,
    log: { name: LOG, bytesMax: ACCESS_LOG_BYTES_MAX },
    // A proxy that has outlived its node watches who takes the data directory next (host/waiting-proxy.ts).
    reads: ['lock'],
  },
};
const RETRY_MS = 200;
const RETRY_MS_MAX = 30_000;

/**
 * By default there is one worker for every this many cores. A single worker can serve a few thousand small pages a
 * second.
 */
const CORES_PER_WORKER = 4;
const USUAL_WORKERS_MAX = 4;

/** The default number of workers, used if the settings specify none. */
export const defaultProxyWorkerCount = (cores: number): number =>
  Math.min(Math.max(Math.floor(cores / CORES_PER_WORKER), 1), USUAL_WORKERS_MAX);

export interface IngressProxySupervisor {
  /**
   * Call this when the routing table in `ledger` may have changed. The proxy runs while `isNeeded` is true, and exits
   * when there is no traffic to serve.
   */
  use(isNeeded: boolean): void;
  /** Tells the proxy about the agents, if they have changed. */
  setAgents(agents: IngressAgents): void;
  setLoginKey(this: void, key: LoginSigningKey): void;
  /** Tells the proxy the Pod ranges of silent nodes, if they have changed. */
  setSilentRanges(ranges: readonly string[]): void;
  /** Stops the proxy. With `isRestart`, the proxy keeps its ports open for the proxy of the node's next process. */
  stop(isRestart?: boolean): void;
  /** The metrics in Prometheus' text format; '' if no proxy runs. */
  metricsText(): string;
  /** Asks the proxy, and returns its reply unchecked; undefined if no proxy runs. @throws INGRESS_NO_REPLY. */
  query(query: IngressProxyQuery, timeoutMs: number): Promise<unknown>;
}

export function createIngressProxySupervisor(options: {
  ledger: RoutingTableChangeTracker;
  companions: HelperProcesses;
  clock: Clock;
  log: Log;
  host: string;
  settings?: IngressProxySettings | undefined;
  /**
   * Called with the ports for Ingresses and the listed addresses at which they are open, and with undefined when the proxy
   * has been stopped.
   */
  onPorts: (ports: string | undefined, addresses: readonly string[]) => void;
  /** Called for the first table with listeners and at each change, with the reason for each listener port that is not open. */
  onListeners?: (problems: Readonly<Record<string, string>>) => void;
  onCertificates: (problems: Readonly<Record<string, string>>) => void;
}): IngressProxySupervisor {
  const { companions, clock, log, host, settings, ledger } = options;
  /**
   * True while the proxy has not yet applied the last change. Further changes accumulate in `ledger` and are sent as
   * one.
   */
  let isBusy = false;
  let metrics = '';
  let ports: string | undefined;
  let addresses: readonly string[] = [];
  let agents: IngressAgents = { addresses: [] };
  let loginKey: LoginSigningKey | undefined;
  let silentRanges: readonly string[] = [];

  const queries = new PendingCalls({
    clock,
    errorOf: ({ timeoutMs }) =>
      new KontikiError('INGRESS_NO_REPLY', `the proxy did not reply within ${timeoutMs} ms`, 'later'),
  });

  function take(message: MessageFromIngressProxy): void {
    if (message.type === 'metrics') metrics = message.text;
    else if (message.type === 'reply') queries.resolve(message.id, message.reply);
    else if (message.type === 'used') {
      isBusy = false;
      send();
    } else if (message.type === 'certificates') options.onCertificates(message.problems);
    else if (message.type === 'log') log[message.level](clipCompanionText(message.message));
    else if (message.type === 'unbuffered')
      log.warn('failed to buffer an upload', { error: clipCompanionText(message.why) }, UPLOADS_UNBUFFERED);
    else if (message.type === 'addresses') {
      log.problems.ended(INGRESS_ADDRESS_CLOSED);
      for (const [address, why] of Object.entries(message.problems)) {
        log.warn('failed to listen on an address in ingress.addresses; retrying', { address, error: why });
        log.problems.failed(INGRESS_ADDRESS_CLOSED, why, `address ${address}`);
      }
      // Ingresses show these addresses, so the proxy may name only those of the settings.
      addresses = message.open.filter((address) => settings?.addresses?.includes(address));
      if (ports !== undefined) options.onPorts(ports, addresses);
    } else if (message.type === 'listeners') {
      log.problems.ended(PORT_CLOSED);
      for (const [port, why] of Object.entries(message.problems)) {
        log.warn('failed to listen on a port of a Gateway or an IngressClass; retrying', { host, port, error: why });
        log.problems.failed(PORT_CLOSED, why, `port ${port}`);
      }
      options.onListeners?.(message.problems);
    } else {
      log.info('the Ingress proxy is listening', { host, http: message.http, https: message.https });
      ports = `${message.http},${message.https}`;
      options.onPorts(ports, addresses);
    }
  }

  /** Returns the message with the next change, if there is one and the proxy is ready for it. */
  function changes(isWhole: boolean): object[] {
    const change = isWhole || !isBusy ? ledger.take(isWhole) : undefined;
    if (change === undefined) return [];
    isBusy = true;
    return [{ type: 'change', change }];
  }

  const proxy = superviseChild({
    companions,
    clock,
    log,
    command: COMMAND,
    what: 'the Ingress proxy',
    needs: INGRESS_PROXY_NEEDS,
    accepts: INGRESS_PROXY_MESSAGE_FIELDS,
    retryMs: RETRY_MS,
    retryMsMax: RETRY_MS_MAX,
    first: () => [
      {
        type: 'listen',
        host,
        logFile: companions.logFile(LOG),
        isTableNext: true,
        handoverPath: `${companions.folder(INGRESS_PROXY_FOLDER)}/${SOCKET_HANDOVER_FILE}`,
        spool: { folder: companions.folder(INGRESS_PROXY_FOLDER) },
        ...settings,
      },
      ...(agents.addresses.length === 0 ? [] : [{ type: 'agents', ...agents }]),
      ...(silentRanges.length === 0 ? [] : [{ type: 'silent', ranges: silentRanges }]),
      ...(loginKey === undefined ? [] : [{ type: 'loginKey', key: loginKey }]),
      ...changes(true),
    ],
    message: (message) => take(message as MessageFromIngressProxy),
    problem: {
      part: 'ingress-proxy',
      effect: 'Ingresses and Gateways do not answer on this node.',
    },
  });

  function send(): void {
    if (proxy.state === 'running') for (const change of changes(false)) proxy.send(change);
  }

  function stop(isRestart = false): void {
    // The ports of a proxy that died are still announced while it waits for its next start.
    if (proxy.state !== 'stopped') options.onPorts(undefined, []);
    ports = undefined;
    if (!isRestart) proxy.send({ type: 'end' });
    proxy.stop();
    log.problems.ended(PORT_CLOSED);
    log.problems.ended(INGRESS_ADDRESS_CLOSED);
    metrics = '';
  }

  return {
    use(isNeeded) {
      if (!isNeeded) stop();
      else if (proxy.state === 'running') send();
      else proxy.start();
    },
    setAgents(next) {
      if (JSON.stringify(next) === JSON.stringify(agents) || next.addresses.length + agents.addresses.length === 0)
        return;
      agents = next;
      if (proxy.state === 'running') proxy.send({ type: 'agents', ...agents });
    },
    setLoginKey(key) {
      loginKey = key;
      if (proxy.state === 'running') proxy.send({ type: 'loginKey', key });
    },
    setSilentRanges(ranges) {
      if (ranges.join() === silentRanges.join()) return;
      silentRanges = ranges;
      if (proxy.state === 'running') proxy.send({ type: 'silent', ranges });
    },
    stop,
    metricsText: () => metrics,
    async query(query, timeoutMs) {
      if (proxy.state !== 'running') return undefined;
      return await queries.call((id) => proxy.send({ type: 'query', id, query }), { method: query.of, timeoutMs });
    },
  };
}
