/**
 * An agent forwards Ingress traffic, unread, to a server's proxy, which has the certificates. The agent announces this
 * on its Node object, and Ingresses list its address alongside those of the servers.
 */
import { isConditionTrue } from '#src/api/object.ts';
import type { Node } from '#src/api/objects/node.ts';
import { errorMessageOf } from '#src/base/fault.ts';
import type { Clock, Timer } from '#src/base/ports/clock.ts';
import type { Log } from '#src/base/ports/log.ts';
import type { RestartSafeRelay, RestartSafeRelayListener } from '#src/base/ports/relay.ts';
import type { Informer } from '#src/client/informer.ts';
import {
  INGRESS_ADDRESS_CLOSED,
  INGRESS_ADDRESSES_ANNOTATION,
  INGRESS_PORTS_ANNOTATION,
  runsIngressProxy,
} from '#src/network/ingress/announce.ts';
import { nodeInternalIpOf } from '#src/network/node-facts.ts';

/** The HTTP and HTTPS ports, in the order in which the annotation lists them. */
const PORTS = [80, 443] as const;
/** How long a starting agent keeps Ingress clients waiting while it lists the Nodes. */
const LIST_MS_MAX = 10_000;

export interface AgentIngressForwarder {
  start(): Promise<void>;
  /** Keeps the ports and their connections served until the agent has restarted. Call it before `stop`. */
  leaveOpen(): Promise<void>;
  stop(): void;
  /** Returns the annotations for the agent's Node object. */
  annotations(): Record<string, string>;
}

/** Returns HOST:PORT of the ingress proxies on other nodes. `which` is the index of the port in the annotation. */
export function ingressProxyAddresses(nodes: readonly Node[], own: string, which: number): string[] {
  return nodes.flatMap((node) => {
    const port = (node.metadata.annotations?.[INGRESS_PORTS_ANNOTATION] ?? '').split(',')[which];
    const isReady = isConditionTrue(node.status?.conditions, 'Ready') && node.metadata.name !== own;
    return port && runsIngressProxy(node) && isReady ? [`${nodeInternalIpOf(node) ?? ''}:${port}`] : [];
  });
}

export function createAgentIngressForwarder(options: {
  relay: RestartSafeRelay | undefined;
  clock: Clock;
  nodes: Informer<Node>;
  nodeName: string;
  host: string;
  /** The setting `ingress.addresses`. */
  addresses?: readonly string[] | undefined;
  log: Log;
}): AgentIngressForwarder {
  const { relay, clock, nodes, nodeName, host, addresses = [], log } = options;
  let listener: RestartSafeRelayListener | undefined;
  /** The listed addresses at which the ports are open. */
  let opened: readonly string[] = [];
  let listTimer: Timer | undefined;
  return {
    async start() {
      nodes.start();
      if (relay === undefined) return;
      const targetsKnown = new Promise<void>((resolve) => {
        listTimer = clock.after(LIST_MS_MAX, resolve);
        void nodes.synced().then(resolve);
      });
      const ports = PORTS.map((port, which) => ({
        port,
        targets: () => ingressProxyAddresses(nodes.list(), nodeName, which),
      }));
      const more = addresses.flatMap((one) => (one === host ? [] : ports.map((port) => ({ ...port, host: one }))));
      if (addresses.length > 0)
        try {
          listener = await relay.listen({ host, ports: [...ports, ...more], targetsKnown });
          opened = addresses;
          return;
        } catch (error) {
          const remedy = `${INGRESS_ADDRESS_CLOSED.remedy} Then restart the agent.`;
          log.problems.failed({ ...INGRESS_ADDRESS_CLOSED, remedy }, errorMessageOf(error), addresses.join(', '));
        }
      try {
        listener = await relay.listen({ host, ports, targetsKnown });
      } catch (error) {
        log.info('failed to listen on ports 80 and 443; this agent serves no Ingress traffic', {
          error: errorMessageOf(error),
        });
      }
    },
    leaveOpen: async () => await listener?.leaveToStandIn(),
    stop() {
      listTimer?.cancel();
      listener?.close();
      listener = undefined;
      nodes.stop();
    },
    annotations: () => ({
      [INGRESS_PORTS_ANNOTATION]: listener === undefined ? '' : PORTS.join(),
      [INGRESS_ADDRESSES_ANNOTATION]: opened.join(),
    }),
  };
}
