/**
 * Manages the additional workers of a proxy: processes that listen on the same ports, so that the OS gives each new
 * connection to an idle worker. They receive every change of the routing table, query this process about the limits
 * that apply to all of them together, and report their metrics.
 * Read next: worker.ts (the other side).
 */
import { type ChildProcess, fork } from 'node:child_process';
import type { Server } from 'node:net';
import { onChildProcessExit } from '#src/base/child-process.ts';
import { PendingCalls } from '#src/base/pending-calls.ts';
import type {
  IngressAgents,
  IngressProxySettings,
  LoginSigningKey,
  MessageFromIngressProxy,
} from '#src/network/ingress/messages.ts';
import { fullRoutingTableChange, type KeyedRoutingTable, type RoutingTableChange } from '#src/network/ingress/parts.ts';
import type { RouteAnswers } from '#src/network/ingress/recent-answers.ts';
import type { ClientRateLimits } from '#src/network/ingress/route.ts';
import type { IngressPorts, OpenProxyPort } from './listen.ts';
import { sumMetricTexts } from './metric-sums.ts';
import type { ClientRateLimiter } from './rate-limits.ts';

/** The time after which a worker that died is started again. */
const RESTART_MS = 1000;
/** The longest time to wait for busy workers to apply a change. After that, the next change is sent anyway. */
const USE_MS_MAX = 10_000;
/** The maximum number of characters kept of a worker's error output. */
const STDERR_CHARS_MAX = 300;

export type ToProxyWorker =
  /** The first message that a worker receives. */
  | { type: 'help'; settings: IngressProxySettings & { logFile?: string }; ports: IngressPorts }
  | { type: 'change'; change: RoutingTableChange }
  /** Opens a port. Its listening server is passed along with the message. */
  | { type: 'open'; port: number; isSecure: boolean }
  | { type: 'close'; port: number }
  | ({ type: 'agents' } & IngressAgents)
  | { type: 'loginKey'; key: LoginSigningKey }
  | { type: 'silent'; ranges: readonly string[] }
  /** Another proxy has taken over the ports, and the worker is about to be stopped. */
  | { type: 'handedOver' }
  | { type: 'recentAnswers'; id: number; namespace: string }
  | { type: 'may'; id: number; may: boolean };

export type FromProxyWorker =
  | Extract<MessageFromIngressProxy, { type: 'log' | 'unbuffered' | 'metrics' }>
  /** The worker has applied the last change, so ports that depend on it may be opened. */
  | { type: 'used' }
  | { type: 'ask'; id: number; what: 'mayPass' | 'enter'; limits: ClientRateLimits; client: string }
  | { type: 'recentAnswers'; id: number; answers: RouteAnswers[] }
  | { type: 'leave'; client: string };

export interface ProxyWorkerPool {
  /**
   * Sends a change to all workers, and resolves when they have applied it. Call this before the change is applied to
   * `held`.
   */
  use(change: RoutingTableChange): Promise<void>;
  open(proxyPort: OpenProxyPort): void;
  close(port: number): void;
  setAgents(agents: IngressAgents): void;
  setLoginKey(key: LoginSigningKey): void;
  setSilentRanges(ranges: readonly string[]): void;
  hasNews(): boolean;
  /** Collects the recent answers of all workers. A worker that exits meanwhile has none. */
  recentAnswers(namespace: string): Promise<RouteAnswers[]>;
  /**
   * Adds the workers' metrics to the metrics text `own`. For workers that have exited, only lines that pass `isCurrent`
   * are kept.
   */
  summedWith(own: string, isCurrent: (line: string) => boolean): string;
  /** Makes the workers stop accepting clients and exit when their requests have finished. */
  end(isHandedOver: boolean): void;
}

interface ProxyWorker {
  child: ChildProcess;
  /** The ports that have been passed to the worker. */
  openPorts: Set<OpenProxyPort>;
  /** The number of changes that were sent to the worker and that it has not yet applied. */
  changesDue: number;
  metrics: string;
  /** The client of each request that is in progress in this worker and counts toward a concurrency limit. */
  entered: string[];
  queries: PendingCalls<RouteAnswers[]>;
}

function sendTo({ child }: ProxyWorker, message: ToProxyWorker, server?: Server): void {
  // A send error is ignored: if the worker no longer listens, its `close` event reports that.
  if (child.connected) child.send(message, server, () => undefined);
}

type Asked = Extract<FromProxyWorker, { type: 'ask' }>;

async function answer(
  worker: ProxyWorker,
  { id, what, limits, client }: Asked,
  rates: ClientRateLimiter,
): Promise<void> {
  const may = await rates[what](limits, client);
  if (what === 'enter' && may) worker.entered.push(client);
  sendTo(worker, { type: 'may', id, may });
}

function leave({ entered }: ProxyWorker, client: string, rates: ClientRateLimiter): void {
  const at = entered.indexOf(client);
  if (at < 0) return;
  entered.splice(at, 1);
  rates.leave(client);
}

export function createProxyWorkerPool(options: {
  count: number;
  settings: IngressProxySettings & { logFile?: string };
  ports: IngressPorts;
  rates: ClientRateLimiter;
  send: (message: MessageFromIngressProxy) => void;
  /** The first worker's copy of the routing table. */
  held: KeyedRoutingTable;
}): ProxyWorkerPool {
  const { settings, ports, rates, send, held } = options;
  const workers = new Set<ProxyWorker>();
  /** The open ports, each with its number, which a closed server no longer tells. */
  const openPorts = new Map<OpenProxyPort, number>();
  /** The last change, which may not be in `held` yet; undefined while there is no table. */
  let last: RoutingTableChange | undefined = held.routes.size + held.listeners.size > 0 ? {} : undefined;
  let waiting: (() => void)[] = [];
  /** The metrics of workers that have died, retained because counters must never decrease. */
  let past = '';
  let agents: IngressAgents = { addresses: [] };
  let loginKey: LoginSigningKey | undefined;
  let silentRanges: readonly string[] = [];
  let isNew = false;
  let isOver = false;

  function sendOpenPorts(worker: ProxyWorker): void {
    if (last === undefined || worker.changesDue > 0) return;
    for (const proxyPort of openPorts.keys()) {
      if (worker.openPorts.has(proxyPort)) continue;
      worker.openPorts.add(proxyPort);
      sendTo(worker, { type: 'open', port: proxyPort.port, isSecure: proxyPort.isSecure }, proxyPort.server);
    }
  }

  function give(worker: ProxyWorker, change: RoutingTableChange): void {
    worker.changesDue += 1;
    sendTo(worker, { type: 'change', change });
  }

  /** Wakes the waiting callers once every worker has applied all changes. */
  function wakeWaitersIfApplied(): void {
    if ([...workers].some(({ changesDue }) => changesDue > 0)) return;
    for (const goOn of waiting) goOn();
    waiting = [];
  }

  function take(worker: ProxyWorker, message: FromProxyWorker): void {
    if (message.type === 'ask') void answer(worker, message, rates);
    else if (message.type === 'leave') leave(worker, message.client, rates);
    else if (message.type === 'log' || message.type === 'unbuffered') send(message);
    else if (message.type === 'recentAnswers') worker.queries.resolve(message.id, message.answers);
    else if (message.type === 'metrics') {
      worker.metrics = message.text;
      isNew = true;
    } else {
      worker.changesDue -= 1;
      sendOpenPorts(worker);
      wakeWaitersIfApplied();
    }
  }

  function start(): void {
    if (isOver) return;
    // If the workers inherited this process's stderr, they would keep it open after this process died, and the node
    // would wait for them.
    const child = fork(process.argv[1] ?? '', ['ingress'], { stdio: ['ignore', 'ignore', 'pipe', 'ipc'] });
    const worker: ProxyWorker = {
      child,
      openPorts: new Set(),
      changesDue: 0,
      metrics: '',
      entered: [],
      queries: new PendingCalls(),
    };
    workers.add(worker);
    sendTo(worker, { type: 'help', settings, ports });
    sendTo(worker, { type: 'agents', ...agents });
    if (loginKey !== undefined) sendTo(worker, { type: 'loginKey', key: loginKey });
    sendTo(worker, { type: 'silent', ranges: silentRanges });
    if (last !== undefined) for (const change of [fullRoutingTableChange(held), last]) give(worker, change);
    child.on('message', (message) => take(worker, message as FromProxyWorker));
    onChildProcessExit(child, STDERR_CHARS_MAX, ({ message, status }) => over(worker, message || status));
  }

  function over(worker: ProxyWorker, why: string): void {
    workers.delete(worker);
    worker.queries.rejectAll(new Error(why));
    wakeWaitersIfApplied();
    for (const client of worker.entered) rates.leave(client);
    past = sumMetricTexts([past, worker.metrics], { withGauges: false });
    if (isOver) return;
    send({ type: 'log', level: 'warn', message: `restarting an Ingress proxy worker that exited: ${why}` });
    setTimeout(start, RESTART_MS);
  }
  for (let i = 0; i < options.count; i += 1) start();

  return {
    async use(change) {
      last = change;
      for (const worker of workers) give(worker, change);
      await new Promise<void>((resolve) => {
        const late = setTimeout(resolve, USE_MS_MAX);
        waiting.push(() => {
          clearTimeout(late);
          resolve();
        });
        wakeWaitersIfApplied();
      });
    },
    open(proxyPort) {
      openPorts.set(proxyPort, proxyPort.port);
      for (const worker of workers) sendOpenPorts(worker);
    },
    close(port) {
      for (const [proxyPort, number] of openPorts) {
        if (number !== port) continue;
        openPorts.delete(proxyPort);
        for (const worker of workers) if (worker.openPorts.delete(proxyPort)) sendTo(worker, { type: 'close', port });
      }
    },
    setAgents(next) {
      agents = next;
      for (const worker of workers) sendTo(worker, { type: 'agents', ...agents });
    },
    setLoginKey(key) {
      loginKey = key;
      for (const worker of workers) sendTo(worker, { type: 'loginKey', key });
    },
    setSilentRanges(ranges) {
      silentRanges = ranges;
      for (const worker of workers) sendTo(worker, { type: 'silent', ranges });
    },
    hasNews: () => isNew,
    async recentAnswers(namespace) {
      const calls = [...workers].map((worker) =>
        worker.queries.call((id) => sendTo(worker, { type: 'recentAnswers', id, namespace })).catch(() => []),
      );
      return (await Promise.all(calls)).flat();
    },
    summedWith(own, isCurrent) {
      isNew = false;
      past = past.split('\n').filter(isCurrent).join('\n');
      return sumMetricTexts([own, past, ...[...workers].map(({ metrics }) => metrics)]);
    },
    end(isHandedOver) {
      isOver = true;
      if (isHandedOver) for (const worker of workers) sendTo(worker, { type: 'handedOver' });
      for (const { child } of workers) if (child.connected) child.disconnect();
    },
  };
}
