/**
 * An agent forwards Ingress traffic, unread, to a server's proxy, which has the certificates, and names each client in
 * a PROXY header. The agent announces this on its Node object, and Ingresses list its address alongside those of the servers.
 * Read next: src/network/ingress/agents.ts.
 */
import type { Node } from '#src/api/objects/node.ts';
import { errorMessageOf } from '#src/base/errors.ts';
import { writeFileAtomic } from '#src/base/ports/atomic-file.ts';
import type { Clock, Timer } from '#src/base/ports/clock.ts';
import type { Crypto } from '#src/base/ports/crypto.ts';
import type { Disk } from '#src/base/ports/disk.ts';
import type { Random } from '#src/base/ports/random.ts';
import type { Log } from '#src/base/ports/log.ts';
import type { RestartSafeRelay, RestartSafeRelayListener } from '#src/base/ports/relay.ts';
import type { Informer } from '#src/client/informer.ts';
import {
  INGRESS_ADDRESS_CLOSED,
  INGRESS_ADDRESSES_ANNOTATION,
  INGRESS_PORTS_ANNOTATION,
} from '#src/network/ingress/announce.ts';
import { INGRESS_KEY_HASH_ANNOTATION, readsAgentHeaders, takesAgentTraffic } from '#src/network/ingress/agents.ts';
import { nodeInternalIpOf } from '#src/network/node-facts.ts';

/** The HTTP and HTTPS ports, in the order in which the annotation lists them. */
const PORTS = [80, 443] as const;
/** How long a starting agent keeps Ingress clients waiting while it lists the Nodes. */
const LIST_MS_MAX = 10_000;
const KEY_FILE = 'ingress-key';
const KEY_BYTES = 32;

export interface AgentIngressForwarder {
  start(): Promise<void>;
  /** Keeps the ports and their connections served until the agent has restarted. Call it before `stop`. */
  leaveOpen(): Promise<void>;
  stop(): void;
  /** Returns the annotations for the agent's Node object. */
  annotations(): Record<string, string>;
}

/**
 * Returns HOST:PORT of the ingress proxies on other nodes, first those that read the client's address. `which` is the index
 * of the port in the annotation.
 */
export function ingressProxyAddresses(nodes: readonly Node[], own: string, which: number): string[] {
  return nodes
    .filter((node) => takesAgentTraffic(node) && node.metadata.name !== own)
    .toSorted((a, b) => Number(readsAgentHeaders(b)) - Number(readsAgentHeaders(a)))
    .flatMap((node) => {
      const port = node.metadata.annotations?.[INGRESS_PORTS_ANNOTATION]?.split(',')[which];
      return port ? [`${nodeInternalIpOf(node) ?? ''}:${port}`] : [];
    });
}

export function createAgentIngressForwarder(options: {
  relay: RestartSafeRelay | undefined;
  clock: Clock;
  disk: Disk;
  random: Random;
  crypto: Crypto;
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
  let keyHash = '';
  return {
    async start() {
      nodes.start();
      if (relay === undefined) return;
      const key = await loadKey(options);
      keyHash = Buffer.from(options.crypto.sha256(Buffer.from(key))).toString('hex');
      const targetsKnown = new Promise<void>((resolve) => {
        listTimer = clock.after(LIST_MS_MAX, resolve);
        void nodes.synced().then(resolve);
      });
      const ports = PORTS.map((port, which) => ({
        port,
        targets: () => ingressProxyAddresses(nodes.list(), nodeName, which),
        header() {
          const own = nodes.get(undefined, nodeName);
          const targets = ingressProxyAddresses(nodes.list().filter(readsAgentHeaders), nodeName, which);
          return { key, from: own && nodeInternalIpOf(own), targets };
        },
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
      [INGRESS_KEY_HASH_ANNOTATION]: keyHash,
    }),
  };
}

/** The key is kept on the disk, so that the proxies know it from the first connection after a restart. */
async function loadKey({ disk, random, log }: { disk: Disk; random: Random; log: Log }): Promise<string> {
  const fresh = Buffer.from(random.bytes(KEY_BYTES)).toString('hex');
  try {
    const stored = (await disk.exists(KEY_FILE)) ? await readKey(disk) : '';
    if (stored.length === fresh.length && /^[\da-f]+$/.test(stored)) return stored;
    await writeFileAtomic(disk, KEY_FILE, fresh);
  } catch (error) {
    // An agent must start on a full disk. The new key works as soon as the Node shows its hash.
    log.warn(`failed to save ${KEY_FILE}; using a new key until the next start`, { error: errorMessageOf(error) });
  }
  return fresh;
}

async function readKey(disk: Disk): Promise<string> {
  const file = await disk.open(KEY_FILE);
  try {
    return Buffer.from(await file.read(0, await file.size())).toString();
  } finally {
    await file.close();
  }
}
