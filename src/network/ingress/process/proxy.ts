/**
 * The ingress proxy, which handles traffic from outside the cluster. It is a helper process that the node restarts if
 * it dies. While the node itself restarts, as in an upgrade, the proxy keeps serving its last routing table, and then
 * hands its listening sockets to the new node's proxy.
 * Owns: its ports, and the additional workers that share them. Its only information about the cluster is the routing
 * table that it was given.
 * Imports: base, Node. Never: the API, the node's ports.
 * Read next: ../announce.ts (the node's messages), serving.ts (what a worker does), workers.ts (several workers).
 */
import type { Server } from 'node:net';
import { errorMessageOf } from '#src/base/errors.ts';
import { handoverSocketName, type SocketHandover, type SocketHandoverOffer } from '#src/base/ports/socket-handover.ts';
import type {
  IngressProxyQuery,
  IngressAgents,
  IngressProxySettings,
  LoginSigningKey,
  MessageFromIngressProxy,
  MessageToIngressProxy,
} from '#src/network/ingress/messages.ts';
import { diffToRoutingTable, type RoutingTableChange } from '#src/network/ingress/parts.ts';
import type { ProxyWorkerPool } from './workers.ts';
import { createProxyPortSet } from './listeners.ts';
import type { IngressPorts, InheritedSockets } from './listen.ts';
import { type LocalhostRelay, relayFromLocalhost } from './localhost-relay.ts';
import { coarseClock } from './pod-link.ts';
import { createClientRateLimiter } from './rate-limits.ts';
import { createProxyServer } from './serving.ts';
import { visitThroughProxy } from './visit-requests.ts';

type Listen = Extract<MessageToIngressProxy, { type: 'listen' }>;

const METRICS_EVERY_TICKS = 5;
/**
 * A proxy whose node has exited receives no more changes, so it exits after this many seconds. `kontiki upgrade` waits
 * equally long for a node.
 */
const ALONE_TICKS_MAX = 120;

export interface IngressProxy {
  take(message: MessageToIngressProxy): Promise<void>;
  /** Called when the node has exited without stopping this proxy, and will probably be restarted. */
  nodeExited(): void;
  /** Enforces the deadlines as if `ms` had passed, and returns the number of open connections. For tests. */
  skipTime(ms: number): number;
  /** Opens the given ports, for tests. Port 0 means any free port. */
  listenOn(
    ports: IngressPorts,
    host: string,
    settings?: IngressProxySettings & { logFile?: string },
  ): Promise<IngressPorts>;
}

export function createIngressProxy(
  send: (message: MessageFromIngressProxy) => void,
  ended: () => void,
  handover?: SocketHandover<Server>,
): IngressProxy {
  const rates = createClientRateLimiter(() => performance.now());
  let workerPool: ProxyWorkerPool | undefined;
  let relay: LocalhostRelay | undefined;
  let offer: SocketHandoverOffer | undefined;
  const inherited: InheritedSockets = new Map();
  let agents: IngressAgents = { addresses: [] };
  let loginKey: LoginSigningKey | undefined;
  let silentRanges: readonly string[] = [];
  let ticks = 0;
  let aloneSinceTick: number | undefined;
  let hasEnded = false;
  const serving = createProxyServer({
    send,
    rates,
    ended,
    createPortSet: (options, clients) =>
      createProxyPortSet({
        ...options,
        inherited,
        onProblems: (problems) => send({ type: 'listeners', problems }),
        onAddresses: (states) => send({ type: 'addresses', ...states }),
        onOpened: (port) => workerPool?.open(port),
        onClosed(port) {
          workerPool?.close(port);
          clients.finish(port);
        },
      }),
    onTick() {
      ticks += 1;
      relay?.check();
      if (aloneSinceTick !== undefined && (ticks - aloneSinceTick > ALONE_TICKS_MAX || offer?.isOpen() !== true)) end();
      if (ticks % METRICS_EVERY_TICKS !== 0 || !(serving.notes.hasNews() || workerPool?.hasNews() === true)) return;
      const own = serving.notes.text(serving.clients.size);
      send({ type: 'metrics', text: workerPool?.summedWith(own, (line) => serving.notes.isCurrent(line)) ?? own });
    },
  });
  const { portSet } = serving;

  async function use(change: RoutingTableChange): Promise<void> {
    const others = workerPool?.use(change);
    await serving.use(change);
    // The node sends the next routing table change only after all workers have applied this change; until then it
    // merges further changes into one.
    await others;
  }

  async function reply(query: IngressProxyQuery): Promise<unknown> {
    if (query.of === 'site-ports') return portSet.portsAtSiteAddress();
    if (query.of === 'visit') return await visitThroughProxy(query.order, { ...serving, ports: portSet.ports });
    if (query.of === 'log')
      return await serving.notes.searchLog(query).catch((error: unknown) => ({ error: errorMessageOf(error) }));
    const { namespace } = query;
    const others = (await workerPool?.recentAnswers(namespace)) ?? [];
    return [...serving.notes.recentAnswers(namespace), ...others];
  }

  function end(isHandedOver = false): void {
    if (hasEnded) return;
    hasEnded = true;
    offer?.close();
    relay?.close();
    workerPool?.end(isHandedOver);
    serving.end(isHandedOver);
  }

  /** Logs a failed handover. It only makes the proxy refuse clients briefly, so it is not treated as fatal. */
  const warn = (error: unknown): undefined => {
    send({
      type: 'log',
      level: 'warn',
      message: `failed to keep the Ingress ports open for a restart: ${errorMessageOf(error)}`,
    });
  };

  async function listen({ host, workers = 1, isTableNext: _, handoverPath, ...settings }: Listen): Promise<void> {
    serving.heed(settings, true);
    if (handoverPath !== undefined)
      for (const [name, descriptor] of (await handover?.take(handoverPath).catch(warn)) ?? [])
        inherited.set(name, descriptor);
    const found = await portSet.open(host, settings.addresses ?? []);
    if (found === undefined) throw new Error(`no port for traffic from outside is free at ${host}`);
    if (workers > 1) {
      const { createProxyWorkerPool } = await import('./workers.ts');
      workerPool = createProxyWorkerPool({
        count: workers - 1,
        settings,
        ports: found,
        rates,
        send,
        held: serving.held,
      });
      workerPool.setAgents(agents);
      if (loginKey !== undefined) workerPool.setLoginKey(loginKey);
      workerPool.setSilentRanges(silentRanges);
      for (const port of portSet.all()) workerPool.open(port);
    }
    if (settings.localhost !== undefined) relay = await relayFromLocalhost(settings.localhost, { host, ports: found });
    const sockets = () => new Map(portSet.all().map((port) => [handoverSocketName(port.host, port.port), port.server]));
    if (handoverPath !== undefined && !hasEnded)
      offer = await handover?.offer(handoverPath, { sockets, taken: () => end(true) }).catch(warn);
    send({ type: 'listening', ...found });
  }

  /** A `listen` message that is deferred until the first routing table arrives. */
  let waiting: Listen | undefined;
  /**
   * The last pending message. Messages are handled in order, because the workers must exist when a routing table
   * arrives.
   */
  let last: Promise<void> = Promise.resolve();

  return {
    async take(message) {
      if (message.type === 'end') return hasEnded ? serving.stopDraining() : end();
      if (message.type === 'query') return send({ type: 'reply', id: message.id, reply: await reply(message.query) });
      if (message.type === 'agents') {
        agents = message;
        serving.agents.use(agents);
        return workerPool?.setAgents(agents);
      }
      if (message.type === 'loginKey') {
        loginKey = message.key;
        serving.handler.loginSigner.use(loginKey);
        return workerPool?.setLoginKey(loginKey);
      }
      if (message.type === 'silent') {
        silentRanges = message.ranges;
        serving.handler.setSilentRanges(silentRanges);
        return workerPool?.setSilentRanges(silentRanges);
      }
      const done = last.then(async () => {
        if (message.type === 'listen') {
          if (message.isTableNext === true) waiting = message;
          else await listen(message);
          return;
        }
        await use(message.type === 'table' ? diffToRoutingTable(message.table, serving.held) : message.change);
        const first = waiting;
        waiting = undefined;
        if (first !== undefined) await listen(first);
        if (message.type === 'change') send({ type: 'used' });
      });
      last = done.catch(() => undefined); // The error is ignored here, because the caller receives it from `done`.
      await done;
    },
    nodeExited() {
      if (offer?.isOpen() !== true) return end();
      aloneSinceTick = ticks;
      // The localhost relay is closed, because the other nodes of a local cluster share its ports and have an
      // up-to-date routing table.
      relay?.close();
    },
    skipTime(ms) {
      serving.checkDeadlines(coarseClock.nowMs + ms);
      serving.notes.flush();
      return serving.clients.size;
    },
    async listenOn(wanted, host, settings = {}) {
      serving.heed(settings, true);
      return (await portSet.open(host, settings.addresses ?? [], wanted)) ?? wanted;
    },
  };
}
