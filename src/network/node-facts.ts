/** Facts about the network of a machine, which other machines read in annotations of its Node objects. Pure. */
import { isWithin, parseCidr, widestRanges } from '#src/api/cidr.ts';
import { isConditionTrue } from '#src/api/object.ts';
import type { Node } from '#src/api/objects/node.ts';
import { API_ADDRESS_ANNOTATION, ZONE_LABEL } from '#src/api/well-known.ts';
import type { DataplaneCapabilities } from '#src/base/ports/dataplane.ts';
import type { HostNode } from './service-rules.ts';

/** '' where Pods have no network of their own, and no policy counts. */
export const SUBNETS = 'kontiki/subnets';
const PUBLIC_KEY = 'kontiki/wireguard-public-key';
const ANSWERS_SELF_TEST = 'kontiki/answers-self-test';
const NEEDS_POD_SOURCE = 'kontiki/needs-pod-source';
const MACHINE = 'kontiki/machine-address';
/** A condition of unreachable nodes, set long before they count as not ready. */
export const UNANSWERED = 'KontikiUnanswered';

/** Returns true if other nodes may rely on this node now. */
export const isAnswering = ({ status }: Node): boolean =>
  isConditionTrue(status?.conditions, 'Ready') && !isConditionTrue(status?.conditions, UNANSWERED);
const WIREGUARD_PORT = 'kontiki/wireguard-port';

export function networkAnnotations({
  subnets,
  publicKey,
  wireguardPort,
  answersSelfTest: answers,
  needsPodSource,
}: DataplaneCapabilities): Record<string, string> {
  return {
    ...(answers && { [ANSWERS_SELF_TEST]: 'true' }),
    // It stays when the firewall goes, so that clients keep one source address while firewalld restarts.
    ...(needsPodSource && { [NEEDS_POD_SOURCE]: 'true' }),
    ...(subnets === undefined ? {} : { [SUBNETS]: subnets.join() }),
    ...(publicKey === undefined ? {} : { [PUBLIC_KEY]: publicKey }),
    ...(wireguardPort === undefined ? {} : { [WIREGUARD_PORT]: String(wireguardPort) }),
  };
}

/** Which machine a node is on, and where Pods find its API; agents have none. */
export const addressAnnotations = (
  machine: string,
  api: { ip: string; port: number } | undefined,
): Record<string, string> => ({
  [MACHINE]: machine,
  // The name may have been that of a server before.
  [API_ADDRESS_ANNOTATION]: api === undefined ? '' : `${api.ip}:${api.port}`,
});

/** Where the machine of a node is reached by others: nodes that share one have it in common. */
export function machineOf(node: Node | undefined): string | undefined {
  return node?.metadata.annotations?.[MACHINE] ?? addressOf(node);
}

/** The address of the node itself. */
export function addressOf(node: Node | undefined): string | undefined {
  return node?.status?.addresses?.find(({ type }) => type === 'InternalIP')?.address;
}

/** Undefined for a node of an earlier release. */
export function apiOf({ metadata }: Node): { ip: string; port: number } | undefined {
  const [, ip, port] =
    /^(\d+\.\d+\.\d+\.\d+):(\d{1,5})$/.exec(metadata.annotations?.[API_ADDRESS_ANNOTATION] ?? '') ?? [];
  return ip === undefined ? undefined : { ip, port: Number(port) };
}

/** False for a node of an earlier release, and for one without routes. */
export const answersSelfTest = ({ metadata }: Node): boolean => metadata.annotations?.[ANSWERS_SELF_TEST] === 'true';

/** The IPv4 Pod ranges of other machines whose firewall forwards only what comes from the range of Pods. */
export function rangesNeedingPodSource(nodes: readonly Node[], ownName: string): string[] {
  const own = machineOf(nodes.find(({ metadata }) => metadata.name === ownName));
  const ranges = nodes
    .filter((node) => node.metadata.annotations?.[NEEDS_POD_SOURCE] === 'true' && machineOf(node) !== own)
    .flatMap(({ spec }) => spec?.podCIDR ?? []);
  return widestRanges(ranges).toSorted();
}

/** The public key of a node. A text that is no key is left out: `wg` would refuse those of all machines. */
export function publicKeyOf({ metadata }: Node): string | undefined {
  const key = metadata.annotations?.[PUBLIC_KEY] ?? '';
  return /^[A-Za-z0-9+/]{43}=$/.test(key) ? key : undefined;
}

/** Undefined: the usual one, as of a node of an earlier release. */
export function wireguardPortOf({ metadata }: Node): number | undefined {
  const port = Number(metadata.annotations?.[WIREGUARD_PORT]);
  return Number.isInteger(port) && port > 0 && port < 65_536 ? port : undefined;
}

const subnetsOf = ({ metadata }: Node): string[] | undefined => metadata.annotations?.[SUBNETS]?.split(',');

/** Whether the address is a node's own: each subnet is written with the machine's address in it. */
export function isOwnAddress(ip: string, node: Node): boolean {
  const isReached = node.status?.addresses?.some(({ address }) => address === ip) === true;
  return isReached || subnetsOf(node)?.some((subnet) => subnet.split('/')[0] === ip) === true;
}

/**
 * The nodes in whose subnet the address is. An address in no subnet is routed to the nodes: then every node that can hold addresses
 * may announce it.
 */
export function ableToAnnounce(ip: string, nodes: readonly Node[]): readonly Node[] {
  const address = parseCidr(`${ip}/32`);
  const near = nodes.filter((node) =>
    subnetsOf(node)?.some((text) => {
      const subnet = parseCidr(text);
      return subnet !== undefined && address !== undefined && isWithin(address, subnet);
    }),
  );
  return near.length > 0 ? near : nodes.filter((node) => subnetsOf(node)?.join() !== '');
}

/** The nodes on the machine of the given node, in the order of their names. */
export function hostNodesOf(all: readonly Node[], nodeName: string): HostNode[] {
  const own = machineOf(all.find(({ metadata }) => metadata.name === nodeName));
  return all
    .filter((node) => node.metadata.name === nodeName || (own !== undefined && machineOf(node) === own))
    .flatMap((node) => {
      const { metadata, spec } = node;
      const ip = addressOf(node);
      const zone = metadata.labels?.[ZONE_LABEL];
      const secondPodCidr = spec?.podCIDRs?.[1];
      const more = {
        ...(ip === undefined ? {} : { ip }),
        ...(zone === undefined ? {} : { zone }),
        ...(secondPodCidr === undefined ? {} : { secondPodCidr }),
      };
      return spec?.podCIDR ? [{ name: metadata.name ?? '', podCidr: spec.podCIDR, ...more }] : [];
    })
    .toSorted((a, b) => (a.name < b.name ? -1 : 1));
}
