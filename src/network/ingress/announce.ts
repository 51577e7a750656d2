/**
 * Publishes where the cluster accepts outside traffic: each node writes its ports to its Node object, and Ingresses
 * show them in `status`. Pure.
 */
import { nodesForExternalTraffic } from '#src/api/node-problems.ts';
import { isConditionTrue } from '#src/api/object.ts';
import type { IngressLoadBalancerIngress } from '#src/api/objects/networking.ts';
import type { Node } from '#src/api/objects/node.ts';
import { NODES } from '#src/api/resources.ts';
import { isCidrWithin, parseCidr } from '#src/base/cidr.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { Log } from '#src/base/ports/log.ts';
import type { ProblemKind } from '#src/base/ports/problems.ts';
import { isIpv4, isIpv6 } from '#src/base/ip-numbers.ts';
import type { Client } from '#src/client/client.ts';
import type { Informer } from '#src/client/informer.ts';
import { createDebouncedApplier } from '#src/network/applier.ts';
import { isServerNode, nodeInternalIpOf } from '#src/network/node-facts.ts';
import type { IngressEntrance } from './route.ts';
import { publishedSiteAddresses } from '../site-address/claims.ts';
import { answersAtSiteAddress } from './class/site-entrance.ts';

export const INGRESS_PORTS_ANNOTATION = 'kontiki/ingress-ports';
/** The addresses of `ingress.addresses` at which a node serves Ingresses, separated by commas. */
export const INGRESS_ADDRESSES_ANNOTATION = 'kontiki/ingress-addresses';
/** The further ports that a node's proxy has failed to open at the node's own address, separated by commas. */
export const INGRESS_FAILED_PORTS_ANNOTATION = 'kontiki/ingress-failed-ports';
const USUAL = '80,443';

export const INGRESS_ADDRESS_CLOSED: ProblemKind = {
  part: 'ingress-proxy',
  effect: 'Ingresses or Gateways do not answer at that address.',
  remedy: 'Give the machine the address, free the port, or correct the setting ingress.addresses.',
  afterMs: 0,
};

/** Returns the addresses that a node has opened for visitors beside its own. */
export const listedIngressAddressesOf = ({ metadata }: Node): string[] =>
  (metadata.annotations?.[INGRESS_ADDRESSES_ANNOTATION] ?? '').split(',').filter((one) => isIpv4(one) || isIpv6(one));

/** Returns the name of the node whose own address this is, if its proxy has failed to open the port there. */
export function nodeThatLacksPort(nodes: readonly Node[], ip: string, port: number): string | undefined {
  const here = nodes.filter((node) => nodeInternalIpOf(node) === ip);
  const lacks = ({ metadata }: Node): boolean =>
    metadata.annotations?.[INGRESS_FAILED_PORTS_ANNOTATION]?.split(',').includes(String(port)) === true;
  // Of the nodes that share a machine, only one can have the port.
  return here.every(lacks) ? here[0]?.metadata.name : undefined;
}

/**
 * Returns the load balancer addresses for an Ingress's status. Nodes on one machine may share an address and differ in
 * their ports. With the `entrance` of a class, these are the addresses at which that class answers.
 */
export function ingressStatusAddresses(
  nodes: readonly Node[],
  entrance: IngressEntrance = {},
): IngressLoadBalancerIngress[] {
  const moving = siteAddressesFor(nodes, entrance);
  const ready = nodesForExternalTraffic(nodes.filter(({ status }) => isConditionTrue(status?.conditions, 'Ready')));
  const found = new Map<string, IngressLoadBalancerIngress>();
  for (const place of ready.flatMap((node) => ingressAddressesOfNode(node, entrance, moving.length > 0))) {
    const before = found.get(place.ip);
    // If several nodes share an address, list only the default ports, or else the lowest ones.
    if (before === undefined || (before.ports?.[0]?.port ?? 0) > (place.ports?.[0]?.port ?? 0))
      found.set(place.ip, place);
  }
  return [
    ...moving.map((ip) => statusEntryOf(ip, portsOf(entrance) ?? USUAL)),
    ...[...found.values()].toSorted((a, b) => ((a.ip ?? '') < (b.ip ?? '') ? -1 : 1)),
  ];
}

/** An entrance with every address at which a node accepts visitors. DNS may point to any of them, whatever a status shows. */
export const ALL_ADDRESSES_ENTRANCE: IngressEntrance = { addresses: ['0.0.0.0/0', '::/0'] };

type StatusEntry = IngressLoadBalancerIngress & { ip: string };

/** Returns the sites' address, if the cluster has one and the class answers there. */
export const siteAddressesFor = (nodes: readonly Node[], entrance: IngressEntrance): string[] =>
  publishedSiteAddresses(nodes).filter((ip) => answersAtSiteAddress(entrance, ip));

/** Returns what one node adds to the status while it is healthy. The sites' address replaces its own, as listed ones do. */
export function ingressAddressesOfNode(node: Node, entrance: IngressEntrance, hasSiteAddress: boolean): StatusEntry[] {
  const usual = node.metadata.annotations?.[INGRESS_PORTS_ANNOTATION];
  if (usual === undefined || !/^\d+,\d+$/.test(usual)) return [];
  const ports = portsOf(entrance) ?? usual;
  if (ports !== usual && !runsIngressProxy(node)) return [];
  const own = nodeInternalIpOf(node);
  const listed = listedIngressAddressesOf(node);
  const all = own === undefined ? listed : [...listed, own];
  const tied = entrance.addresses && all.filter((ip) => entrance.addresses?.some((range) => isIpInRange(ip, range)));
  return (tied ?? (listed.length > 0 || hasSiteAddress ? listed : all)).map((ip) => statusEntryOf(ip, ports));
}

const portsOf = ({ ports }: IngressEntrance): string | undefined => ports && `${ports.http},${ports.https}`;

/** The default ports are omitted from the status, because clients try them anyway. */
const statusEntryOf = (ip: string, ports: string): StatusEntry =>
  ports === USUAL ? { ip } : { ip, ports: ports.split(',').map((port) => ({ port: Number(port), protocol: 'TCP' })) };

export function isIpInRange(ip: string, range: string): boolean {
  const inner = parseCidr(`${ip}/${isIpv6(ip) ? 128 : 32}`);
  const outer = parseCidr(range);
  return inner !== undefined && outer !== undefined && isCidrWithin(inner, outer);
}

/** Whether a node runs a proxy when there are Ingresses. Agents only forward connections to those of the servers. */
export const runsIngressProxy = isServerNode;

const REPAIR_MS = 60_000;

export interface IngressPortsAnnotationWriter {
  /** Sets the annotation to `text`, and in the same write the annotations in `more`; undefined removes one. */
  say(text: string | undefined, more?: Readonly<Record<string, string | undefined>>): void;
  /** Re-checks the Node's annotation. Call this when the Node has changed. */
  reconcile(): void;
  stop(): void;
}

/**
 * Creates an announcer that writes the ports of this node's proxy to its own Node object, and removes them when the
 * proxy has stopped.
 */
export function createIngressPortsAnnotationWriter(options: {
  client: Client;
  clock: Clock;
  log: Log;
  nodes: Informer<Node>;
  nodeName: string;
  annotation: string;
  /** A description of what is announced, for the log. */
  what: string;
}): IngressPortsAnnotationWriter {
  const { client, clock, log, nodes, nodeName, annotation, what } = options;
  /**
   * Until `say` is first called, the annotations of the node's previous process are left in place, because its proxy may
   * still be serving.
   */
  let said: [name: string, value: string | undefined][] = [];
  const applier = createDebouncedApplier({
    clock,
    log,
    what,
    repairMs: REPAIR_MS,
    async apply() {
      const own = nodes.get(undefined, nodeName);
      if (own === undefined || said.every(([name, value]) => own.metadata.annotations?.[name] === value)) return;
      const body = {
        metadata: { annotations: Object.fromEntries(said.map(([name, value]) => [name, value ?? null])) },
      };
      await client.patch(NODES, nodeName, { type: 'merge', body });
    },
    problem: {
      part: 'ingress-status',
      effect: 'Ingresses do not list the address of this node correctly.',
      needsLeader: true,
    },
  });
  return {
    say(text, more) {
      said = Object.entries({ [annotation]: text, ...more });
      applier.changed();
    },
    reconcile: () => applier.changed(),
    stop: () => applier.stop(),
  };
}
