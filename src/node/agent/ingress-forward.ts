/**
 * An agent forwards Ingress traffic, unread, to the proxy of a server, which has the certificates. Its Node object says so,
 * and Ingresses list the agent's address beside those of the servers.
 */
import { isConditionTrue } from '#src/api/object.ts';
import type { Node } from '#src/api/objects/node.ts';
import { messageOf } from '#src/base/fault.ts';
import type { Log } from '#src/base/ports/log.ts';
import type { Relay, RelayListener } from '#src/base/ports/relay.ts';
import type { Informer } from '#src/client/informer.ts';
import { PORTS_ANNOTATION } from '#src/network/ingress/announce.ts';
import { addressOf } from '#src/network/node-facts.ts';

/** The ports of plain connections and of TLS, in the order of the annotation. */
const PORTS = [80, 443] as const;

export interface IngressDoor {
  start(): Promise<void>;
  stop(): void;
  /** For the Node object. */
  annotations(): Record<string, string>;
}

/** HOST:PORT of the proxies of other nodes; `which` counts in the annotation. */
export function proxiesIn(nodes: readonly Node[], own: string, which: number): string[] {
  return nodes.flatMap((node) => {
    const port = (node.metadata.annotations?.[PORTS_ANNOTATION] ?? '').split(',')[which];
    const isServer = node.metadata.labels?.['node-role.kubernetes.io/control-plane'] !== undefined;
    const isReady = isConditionTrue(node.status?.conditions, 'Ready') && node.metadata.name !== own;
    return port && isServer && isReady ? [`${addressOf(node) ?? ''}:${port}`] : [];
  });
}

export function createIngressDoor(options: {
  relay: Relay | undefined;
  nodes: Informer<Node>;
  nodeName: string;
  host: string;
  log: Log;
}): IngressDoor {
  const { relay, nodes, nodeName, host, log } = options;
  const doors: RelayListener[] = [];
  const stop = (): void => {
    for (const door of doors.splice(0)) door.close();
  };
  return {
    async start() {
      nodes.start();
      if (relay === undefined) return;
      try {
        for (const [which, port] of PORTS.entries())
          doors.push(await relay.listen({ host, port }, () => proxiesIn(nodes.list(), nodeName, which)));
      } catch (error) {
        stop();
        log.info('this agent does not serve Ingress traffic', { why: messageOf(error) });
      }
    },
    stop() {
      stop();
      nodes.stop();
    },
    annotations: () => ({ [PORTS_ANNOTATION]: doors.length === PORTS.length ? PORTS.join() : '' }),
  };
}
