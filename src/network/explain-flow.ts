/**
 * Explains what decides whether one flow from a Pod to a Service or Pod is allowed: the Service's port, its endpoints,
 * the route, and the NetworkPolicies of both sides. Pure, and built on the same functions that generate the rules.
 */
import { isConditionTrue } from '#src/api/object.ts';
import type { Namespace } from '#src/api/objects/namespace.ts';
import type { NetworkPolicy } from '#src/api/objects/networking.ts';
import type { Node } from '#src/api/objects/node.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import type { EndpointHints, EndpointSlice, Service, ServicePort } from '#src/api/objects/service.ts';
import { isPodTerminal } from '#src/api/pod-state.ts';
import { isDnsServedByNodes, SERVICE_NAME_LABEL } from '#src/api/well-known.ts';
import { isCidrWithin, parseCidr } from '#src/base/cidr.ts';
import type { DataplanePolicyRule } from '#src/base/ports/dataplane.ts';
import { runsIngressProxy } from './ingress/announce.ts';
import { ADMIT_INGRESS_PROXY_REMEDY, ingressProxyIps, nodeSourceIpOf } from './ingress/proxy-identity.ts';
import { hostAddressOfNode } from './node-facts.ts';
import { podNetworkPathsFrom, TUNNEL_REASON_MESSAGE } from './pod-paths.ts';
import {
  computePodNetworkPolicies,
  type NetworkPolicyDirection,
  networkPolicyDirectionsOf,
  networkPolicyKeyOf,
  networkPolicySelectsPod,
  podsWithIps,
} from './policy-rules.ts';

export interface NetworkFlowInputs {
  pods: readonly Pod[];
  nodes: readonly Node[];
  services: readonly Service[];
  slices: readonly EndpointSlice[];
  policies: readonly NetworkPolicy[];
  namespaces: readonly Namespace[];
}

export interface NetworkFlowObjectRef {
  namespace: string;
  name: string;
}

export interface NetworkFlow {
  from: NetworkFlowObjectRef;
  to: NetworkFlowObjectRef;
  /** The port's number or name. If absent, the only port is used. */
  port?: string | undefined;
}

export interface NetworkFlowVerdict {
  passes: boolean;
  /** The steps from the sender to the receiver, one sentence each. */
  steps: string[];
  /** A short reason for the verdict. */
  decides: string;
}

interface Receiver {
  ip: string;
  port: number;
  protocol: string;
  pod: Pod | undefined;
  node: string | undefined;
}

/** An endpoint of a Service. */
interface Endpoint extends Receiver {
  isReady: boolean;
  /** True if the endpoint is terminating but still serving, so that it can be used as a fallback. */
  isEnding: boolean;
  hints: EndpointHints | undefined;
}

/** Explains whether a flow passes. If an object does not exist, the verdict says so. */
export function explainNetworkFlow(facts: NetworkFlowInputs, { from, to, port }: NetworkFlow): NetworkFlowVerdict {
  const sender = find(facts.pods, from);
  if (!sender) return refused([], `there is no Pod ${from.namespace}/${from.name}`);
  const service = find(facts.services, to);
  if (service) return toService(facts, sender, service, port);
  const pod = find(facts.pods, to);
  if (!pod) return refused([], `there is no Service and no Pod ${to.namespace}/${to.name}`);
  const number = Number(port) || portNamed(pod, port);
  if (!number) return refused([], `Pod ${to.name} has no port ${port ?? '(say one: NAME:PORT)'}`);
  const receiver = { ip: pod.status?.podIP ?? '', port: number, protocol: 'TCP', pod, node: pod.spec?.nodeName };
  return toReceiver(facts, sender, receiver);
}

export type NetworkPolicyFacts = Pick<NetworkFlowInputs, 'pods' | 'nodes' | 'policies' | 'namespaces'>;

/** Says which NetworkPolicies keep the Ingress proxies of which nodes from one of the endpoints; undefined if none does. */
export function explainBlockedIngressProxies(
  facts: NetworkPolicyFacts,
  endpoints: readonly { host: string; port: number }[],
): { cause: string; remedy: string } | undefined {
  if (facts.policies.length === 0) return undefined;
  const proxies = facts.nodes.filter(runsIngressProxy);
  for (const { host, port } of endpoints) {
    const pod = facts.pods.find(
      ({ status = {} }) =>
        !isPodTerminal({ status }) && (status.podIP === host || status.podIPs?.some(({ ip }) => ip === host)),
    );
    if (pod === undefined) continue;
    const machine = hostAddressOfNode(facts.nodes.find(({ metadata }) => metadata.name === pod.spec?.nodeName));
    const blocked = proxies.flatMap((node) => {
      const ip = nodeSourceIpOf(node);
      // A Pod is never kept from its own machine.
      if (ip === undefined || hostAddressOfNode(node) === machine) return [];
      const flow = { ip, port, protocol: 'TCP', pod, node: undefined };
      const verdict = judge({ ...facts, pods: [pod] }, 'ingress', pod, flow);
      return verdict.passes ? [] : [{ name: node.metadata.name, text: verdict.text, flow }];
    });
    if (blocked[0] === undefined) continue;
    const policies = facts.policies.map(withoutIngressPorts);
    const isOnlyPortMissing = judge({ ...facts, policies, pods: [pod] }, 'ingress', pod, blocked[0].flow).passes;
    return {
      cause: `the proxy of ${blocked.map(({ name }) => name).join(', ')} cannot reach port ${port}: ${blocked[0].text}`,
      remedy: isOnlyPortMissing
        ? `allow TCP port ${port} for the proxies, which are admitted only on other ports; a policy's \`ports\` are those of the Pod, not of the Service`
        : ADMIT_INGRESS_PROXY_REMEDY,
    };
  }
  return undefined;
}

function withoutIngressPorts(policy: NetworkPolicy): NetworkPolicy {
  const { spec } = policy;
  if (spec?.ingress === undefined) return policy;
  return { ...policy, spec: { ...spec, ingress: spec.ingress.map(({ from = [] }) => ({ from })) } };
}

const find = <T extends Pod | Service>(all: readonly T[], { namespace, name }: NetworkFlowObjectRef): T | undefined =>
  all.find(({ metadata }) => metadata.namespace === namespace && metadata.name === name);

const refused = (steps: string[], decides: string): NetworkFlowVerdict => ({ passes: false, steps, decides });

function portNamed(pod: Pod, name: string | undefined): number | undefined {
  const ports = (pod.spec?.containers ?? []).flatMap((container) => container.ports ?? []);
  return (name === undefined && ports.length === 1 ? ports[0] : ports.find((port) => port.name === name))
    ?.containerPort;
}

function toService(
  facts: NetworkFlowInputs,
  sender: Pod,
  service: Service,
  asked: string | undefined,
): NetworkFlowVerdict {
  const { spec, metadata } = service;
  const title = `Service ${metadata.namespace}/${metadata.name}`;
  if (spec?.type === 'ExternalName')
    return {
      passes: true,
      steps: [],
      decides: `${title} is another name for ${spec.externalName}, outside of the cluster`,
    };
  const ports = spec?.ports ?? [];
  const port = asked === undefined && ports.length === 1 ? ports[0] : ports.find((one) => isAsked(one, asked));
  if (!port) {
    const known = ports.map((one) => [one.name, one.port].filter(Boolean).join(' ')).join(', ');
    return refused([], `${title} has no port ${asked ?? '(say one: NAME:PORT)'}; it has ${known}`);
  }
  const isHeadless = spec?.clusterIP === 'None';
  const at = isHeadless ? 'its name leads to the Pods themselves' : `${spec?.clusterIP}:${port.port}`;
  const slices = slicesOf(facts, service);
  if (isDnsServedByNodes(service, slices))
    return { passes: true, steps: [`${title}: ${at}`], decides: `node ${sender.spec?.nodeName} answers there itself` };
  const receivers = receiversOf(facts, slices, port);
  const ready = receivers.filter(({ isReady }) => isReady);
  const serving = (all: readonly Endpoint[]): readonly Endpoint[] => {
    const best = all.filter(({ isReady }) => isReady);
    return best.length > 0 || isHeadless ? best : all.filter(({ isEnding }) => isEnding);
  };
  const isLocal = spec?.internalTrafficPolicy === 'Local';
  const own = facts.nodes.find(({ metadata }) => metadata.name === sender.spec?.nodeName);
  const reached = serving(receivers.filter(({ node }) => !isLocal || node === sender.spec?.nodeName));
  const near = isHeadless ? reached : nearEndpoints(reached, own);
  const steps = [`${title}: ${at}, ${ready.length} of ${receivers.length} endpoints ready`];
  if (serving(receivers).length === 0)
    return refused(steps, `${title} has no ready endpoint${whyNone(facts, service, receivers.length)}`);
  if (near.length === 0)
    return refused(steps, `${title} has internalTrafficPolicy Local, and no endpoint on ${sender.spec?.nodeName}`);
  const verdicts = near.map((receiver) => toReceiver(facts, sender, receiver));
  const failing = verdicts.filter(({ passes }) => !passes);
  const all = [...steps, ...verdicts.flatMap((verdict) => verdict.steps)];
  const [first] = failing;
  if (!first) return { passes: true, steps: all, decides: verdicts[0]?.decides ?? '' };
  const share = failing.length === verdicts.length ? '' : `; ${failing.length} of ${verdicts.length} connections fail`;
  return refused(all, `${first.decides}${share}`);
}

const isAsked = ({ port, name }: ServicePort, asked: string | undefined): boolean =>
  asked !== undefined && (String(port) === asked || name === asked);

function whyNone({ pods }: NetworkFlowInputs, { spec, metadata }: Service, found: number): string {
  if (found > 0) return ': none of its Pods is ready';
  const selector = Object.entries(spec?.selector ?? {});
  if (selector.length === 0) return ': it has no selector, and no EndpointSlices';
  const mine = pods.filter(
    (pod) =>
      pod.metadata.namespace === metadata.namespace &&
      selector.every(([key, value]) => pod.metadata.labels?.[key] === value),
  );
  const text = selector.map(([key, value]) => `${key}=${value}`).join(',');
  return mine.length === 0 ? `: no Pod has the labels ${text}` : ': its Pods have no such port, or no address yet';
}

/**
 * Returns the slices of the IP family that clients try first. In a dual-stack Service each Pod is in slices of both
 * families.
 */
function slicesOf({ slices }: NetworkFlowInputs, { metadata, spec }: Service): EndpointSlice[] {
  const family = spec?.ipFamilies?.[0] ?? 'IPv4';
  return slices.filter(
    (slice) =>
      slice.addressType === family &&
      slice.metadata.namespace === metadata.namespace &&
      slice.metadata.labels?.[SERVICE_NAME_LABEL] === metadata.name,
  );
}

function receiversOf(facts: NetworkFlowInputs, slices: readonly EndpointSlice[], port: ServicePort): Endpoint[] {
  const protocol = port.protocol ?? 'TCP';
  return slices.flatMap((slice) => {
    const number = slice.ports?.find(
      (one) => (one.name ?? '') === (port.name ?? '') && one.protocol === protocol,
    )?.port;
    if (number === undefined) return [];
    return (slice.endpoints ?? []).flatMap(({ addresses, conditions, nodeName, targetRef, hints }) =>
      addresses.map((ip) => {
        const pod = facts.pods.find(({ metadata }) => metadata.uid !== undefined && metadata.uid === targetRef?.uid);
        return {
          ip,
          port: number,
          protocol,
          pod,
          node: nodeName,
          isReady: conditions?.ready !== false,
          isEnding: conditions?.terminating === true && conditions.serving !== false,
          hints,
        };
      }),
    );
  });
}

function toReceiver(facts: NetworkFlowInputs, sender: Pod, receiver: Receiver): NetworkFlowVerdict {
  const { pod, ip, port } = receiver;
  const title = pod ? `Pod ${pod.metadata.namespace}/${pod.metadata.name}` : 'endpoint';
  if (ip === '') return refused([], `${title} has no address yet`);
  const where = routeOf(facts, sender.spec?.nodeName, receiver.node);
  const at = `${title} ${ip}:${port}`;
  if (where.fails) return refused([`${at}: ${where.text}`], where.text);
  // Policies identify Pods by their first address.
  const known = pod?.spec?.hostNetwork ? ip : (pod?.status?.podIP ?? ip);
  const out = judge(facts, 'egress', sender, { ...receiver, ip: known });
  const into =
    out.passes && pod ? judge(facts, 'ingress', pod, { ...receiver, ip: sourceOf(facts, sender) }) : undefined;
  const isItself = pod?.metadata.uid !== undefined && pod.metadata.uid === sender.metadata.uid;
  const isOwnMachine = sender.spec?.hostNetwork === true && where.isHere === true;
  const decisive = isItself
    ? { passes: true, text: 'a Pod is never kept from itself' }
    : isOwnMachine
      ? { passes: true, text: 'a Pod is never kept from its own machine' }
      : into && (!into.passes || !out.isRuled)
        ? into
        : out;
  const steps = [`${at}: ${where.text}; ${decisive.text}`];
  return { passes: decisive.passes, steps, decides: decisive.text };
}

/**
 * Returns the source address that the receiver sees. For a host-network Pod, this is the node's address in the Pod
 * network.
 */
function sourceOf({ nodes }: NetworkFlowInputs, { spec, status }: Pod): string {
  const node = spec?.hostNetwork ? nodes.find(({ metadata }) => metadata.name === spec.nodeName) : undefined;
  return nodeSourceIpOf(node) ?? status?.podIP ?? '';
}

function routeOf(
  { nodes }: NetworkFlowInputs,
  from: string | undefined,
  to: string | undefined,
): { text: string; fails?: true; isHere?: true } {
  if (to === undefined) return { text: 'outside of the Pods of this cluster' };
  if (from === to) return { text: `on the same node, ${to}`, isHere: true };
  // A user who may not list Nodes gets no verdict on the way between them.
  if (nodes.length === 0) return { text: `on node ${to}` };
  const [here, there] = [from, to].map((name) => nodes.find(({ metadata }) => metadata.name === name));
  if (!there) return { text: `node ${to} has left the cluster`, fails: true };
  if (!isConditionTrue(there.status?.conditions, 'Ready')) return { text: `node ${to} is not ready`, fails: true };
  const via = hostAddressOfNode(there);
  if (via === hostAddressOfNode(here)) return { text: `on the same machine, node ${to}`, isHere: true };
  const { isTunnelled, triesOtherWay } = podNetworkPathsFrom(hostAddressOfNode(here) ?? '', nodes)(via ?? '');
  // Two nodes switch to a fallback route only while both find that the normal route does not work.
  if (triesOtherWay)
    return { text: `the self-test's packets do not pass between nodes ${from} and ${to}`, fails: true };
  const how = isTunnelled ? `, through the tunnel, since ${TUNNEL_REASON_MESSAGE}` : '';
  return { text: `route ${there.spec?.podCIDR} via ${via}, node ${to}${how}` };
}

interface Judgement {
  passes: boolean;
  text: string;
  /** True if a policy applies to this direction. */
  isRuled: boolean;
}

/** Evaluates the policies of `subject` against the other side, whose address is `other.ip`. */
function judge(facts: NetworkPolicyFacts, direction: NetworkPolicyDirection, subject: Pod, other: Receiver): Judgement {
  const connected = podsWithIps(facts.pods);
  const own = connected.filter(({ pod }) => pod.metadata.uid === subject.metadata.uid);
  const [policy] = computePodNetworkPolicies(
    { ...facts, pods: connected, ingressProxyIps: ingressProxyIps(facts.nodes) },
    own,
  );
  const rules = policy?.[direction];
  const side = `${direction} of ${subject.metadata.name}`;
  if (rules === undefined) return { passes: true, text: `no NetworkPolicy limits the ${side}`, isRuled: false };
  const open = rules.find((rule) => letsThrough(rule, other));
  if (open) return { passes: true, text: `NetworkPolicy ${open.policy} lets it through (${side})`, isRuled: true };
  const closing = facts.policies.filter(
    (one) => networkPolicyDirectionsOf(one).has(direction) && networkPolicySelectsPod(one, subject),
  );
  const names = closing.map(networkPolicyKeyOf).join(', ');
  return { passes: false, text: `NetworkPolicy ${names} has no rule for it (${side})`, isRuled: true };
}

function letsThrough({ peers, ports }: DataplanePolicyRule, { ip, port, protocol }: Receiver): boolean {
  const address = parseCidr(`${ip}/${ip.includes(':') ? 128 : 32}`);
  const isIn = (cidr: string): boolean => {
    const range = parseCidr(cidr);
    return address !== undefined && range !== undefined && isCidrWithin(address, range);
  };
  const isPeer =
    peers === undefined ||
    peers.ips.includes(ip) ||
    peers.blocks.some(({ cidr, except }) => isIn(cidr) && !except.some(isIn));
  const isPort =
    ports === undefined ||
    ports.some(
      (one) =>
        one.protocol === protocol && (one.from === undefined || (port >= one.from && port <= (one.to ?? one.from))),
    );
  return isPeer && isPort;
}

const ZONE_LABEL = 'topology.kubernetes.io/zone';

/**
 * The endpoints that a node prefers, computed for explanations; service-rules.ts builds the actual rules. Topology
 * hints apply only if every endpoint has them and at least one matches, as in kubernetes/pkg/proxy/topology.go, 1.36.
 */
function nearEndpoints<T extends { hints?: EndpointHints | undefined }>(
  endpoints: readonly T[],
  node: Node | undefined,
): readonly T[] {
  const own = { forNodes: node?.metadata.name, forZones: node?.metadata.labels?.[ZONE_LABEL] };
  for (const kind of ['forNodes', 'forZones'] as const) {
    if (!endpoints.every(({ hints }) => (hints?.[kind] ?? []).length > 0)) continue;
    const found = endpoints.filter(({ hints }) => hints?.[kind]?.some(({ name }) => name === own[kind]));
    if (found.length > 0) return found;
  }
  return endpoints;
}
