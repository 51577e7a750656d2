/**
 * The identity by which a NetworkPolicy selects the Ingress proxies, which are no Pods. It is that of ingress-nginx's
 * controller, so that the policies written for it keep their meaning. Pure.
 */
import type { Namespace } from '#src/api/objects/namespace.ts';
import type { NetworkPolicyPeer } from '#src/api/objects/networking.ts';
import type { Node } from '#src/api/objects/node.ts';
import { labelSelectorMatcher } from '#src/api/selectors.ts';
import { cidrBaseAddress, parseCidr } from '#src/base/cidr.ts';
import { formatIpv4 } from '#src/base/ip-numbers.ts';
import { runsIngressProxy } from './announce.ts';

const NAMESPACE = 'ingress-nginx';
const CHART_LABELS = { 'app.kubernetes.io/name': NAMESPACE, 'app.kubernetes.io/instance': NAMESPACE };
const POD_LABELS = { ...CHART_LABELS, 'app.kubernetes.io/component': 'controller' };
/** Helm sets `name` on the namespaces that it creates. */
const NAMESPACE_LABELS = { ...CHART_LABELS, 'kubernetes.io/metadata.name': NAMESPACE, name: NAMESPACE };

export const ADMIT_INGRESS_PROXY_REMEDY = `allow ingress from \`namespaceSelector: { matchLabels: { kubernetes.io/metadata.name: ${NAMESPACE} } }\`, which stands for the proxies`;

/** Returns the source address that Pods see for a process of this node: the first of its Pod range. */
export function nodeSourceIpOf(node: Node | undefined): string | undefined {
  const range = parseCidr(node?.spec?.podCIDR ?? '');
  return range && formatIpv4(Number(cidrBaseAddress(range)) + 1);
}

export const ingressProxyIps = (nodes: readonly Node[]): string[] =>
  nodes.flatMap((node) => (runsIngressProxy(node) ? (nodeSourceIpOf(node) ?? []) : [])).toSorted();

/**
 * Whether a peer of an ingress rule selects the proxies. It must name them by a label. A peer that selects any Pod of any
 * namespace does not: the proxies share their address with the other processes of their machines and with forwarded
 * clients of node ports, and such a rule is meant to keep those out.
 */
export function selectsIngressProxy(
  { namespaceSelector, podSelector = {} }: NetworkPolicyPeer,
  namespaces: readonly Namespace[],
): boolean {
  if (namespaceSelector === undefined) return false;
  const spaces = labelSelectorMatcher(namespaceSelector);
  const pods = labelSelectorMatcher(podSelector);
  const added = namespaces.find(({ metadata }) => metadata.name === NAMESPACE)?.metadata.labels;
  const selectsUnlabelled = spaces.matches({}) && pods.matches({});
  return !selectsUnlabelled && spaces.matches({ ...NAMESPACE_LABELS, ...added }) && pods.matches(POD_LABELS);
}
