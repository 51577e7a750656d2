/**
 * GET /ui/api/network and GET /ui/api/reach: Services with their endpoints, the ways into the cluster, and who may talk to whom.
 * Read next: ways.ts.
 */
import type { Namespace } from '#src/api/objects/namespace.ts';
import type { Ingress, NetworkPolicy, NetworkPolicyPeer, NetworkPolicyPort } from '#src/api/objects/networking.ts';
import type { EndpointSlice, Service, ServicePort } from '#src/api/objects/service.ts';
import { ENDPOINT_SLICES, INGRESSES, NAMESPACES, NETWORK_POLICIES, SERVICES, PODS } from '#src/api/resources.ts';
import type { Identity } from '#src/client/client.ts';
import { GROUP, type AnyRoute, type Gateway } from '#src/network/ingress/gateway/objects.ts';
import type { Registry } from '#src/server/registry/registry.ts';
import { cutTo, listsFor, ownLists } from '../lists.ts';
import type { Objects } from '../overview.ts';
import { workloadFinder, type Workload } from '../workloads.ts';
import type { NetworkNow, Reach, ServiceNow, Party, Talk } from './answer.ts';
import { waysOf } from './ways.ts';
import { ApiError } from '#src/api/api-error.ts';
import { findKind } from '#src/api/kinds.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import { isActive, isReady, hasEnded } from '#src/api/pod-state.ts';
import { explainFlow, type FlowFacts } from '#src/network/explain-flow.ts';
import { isAnsweredByNodes } from '#src/api/well-known.ts';
import { formatLabels, labelMapMatcher, formatLabelSelector, labelSelectorMatcher } from '#src/api/selectors.ts';
import { SERVICE_NAME_LABEL } from '#src/api/well-known.ts';
import { directionsOf, type Direction } from '#src/network/policy-rules.ts';

const gatewayKind = (resource: string) => ({ group: GROUP, version: 'v1', resource });

export interface Network {
  /** `withTalks`: who may talk to whom, which takes longest. */
  now(identity: Identity, of: { namespace: string; withTalks: boolean }): Promise<NetworkNow>;
  /** @throws ApiError 400, 403. */
  reach(identity: Identity, question: ReachQuestion): Promise<Reach>;
}

/** A route may name a Gateway of another namespace. Who may not list all gets those of this one. */
async function gatewaysFor(registry: Registry, identity: Identity, namespace: string): Promise<Gateway[]> {
  const everywhere = listsFor(registry, identity, '');
  const gateways = await everywhere.read<Gateway>(gatewayKind('gateways'));
  if (everywhere.hidden.length === 0 || namespace === '') return gateways;
  return await listsFor(registry, identity, namespace).read<Gateway>(gatewayKind('gateways'));
}

export function createNetwork({ registry, objects }: { registry: Registry; objects: Objects }): Network {
  return {
    async now(identity, { namespace, withTalks }) {
      const { seen, hidden } = await objects.look(identity, namespace);
      const own = listsFor(registry, identity, namespace);
      const [services, slices, ingresses, policies, namespaces, gateways, ...routes] = await Promise.all([
        own.read<Service>(SERVICES),
        own.read<EndpointSlice>(ENDPOINT_SLICES),
        own.read<Ingress>(INGRESSES),
        own.read<NetworkPolicy>(NETWORK_POLICIES),
        own.read<Namespace>(NAMESPACES),
        gatewaysFor(registry, identity, namespace),
        ...['httproutes', 'grpcroutes', 'tlsroutes'].map((name) => own.read<AnyRoute>(gatewayKind(name))),
      ]);
      const workloadOf = workloadFinder(seen.replicaSets);
      const lists = {
        services: servicesNow({ services, slices, pods: hidden.includes('pods') ? undefined : seen.pods }),
        ways: waysOf({ ingresses, gateways, routes: routes.flat() }),
        talks:
          !withTalks || own.hidden.includes(NETWORK_POLICIES.resource)
            ? []
            : talksOf({ policies, pods: seen.pods, namespaces, workloadOf }, namespace),
      };
      const isInPart = hidden.includes('pods');
      return { ...cutTo(lists), hidden: [...own.hidden, ...(isInPart ? ['pods'] : [])] };
    },
    async reach(identity, question) {
      const ends = askedEnds(question);
      requireSight(registry, identity, ends);
      const { pods, nodes, replicaSets } = await objects.all();
      const all = ownLists(registry);
      const [services, slices, policies, namespaces] = await Promise.all([
        all.read<Service>(SERVICES),
        all.read<EndpointSlice>(ENDPOINT_SLICES),
        all.read<NetworkPolicy>(NETWORK_POLICIES),
        all.read<Namespace>(NAMESPACES),
      ]);
      const facts = { pods, nodes, replicaSets, services, slices, policies, namespaces };
      return reachOf(facts, { ...ends, port: question.port });
    },
  };
}

/** GET /ui/api/reach: may A reach B at a port, and which rule decides? With the functions of `kontiki net why`. */

/** The answer names Pods, endpoints and policies of both sides, so the user must be able to see them. */
const NEEDED = [PODS, SERVICES, NETWORK_POLICIES];

interface End {
  namespace: string;
  name: string;
}

interface ReachQuestion {
  /** NAMESPACE/NAME of a Pod or a workload. */
  from: string;
  /** NAMESPACE/NAME of a Service, a Pod or a workload. */
  to: string;
  /** A number or a name; '' stands for the only port. */
  port: string;
}

/** @throws ApiError 400 for an invalid question, 403 if the user may not see one of the sides. */
function askedEnds(question: ReachQuestion): { from: End; to: End } {
  return { from: endOf('from', question.from), to: endOf('to', question.to) };
}

function endOf(field: string, text: string): End {
  const [namespace = '', name = '', ...more] = text.split('/');
  if (namespace === '' || name === '' || more.length > 0)
    throw new ApiError(400, 'BadRequest', `${field}: '${text}' must be NAMESPACE/NAME, such as shop/web`);
  return { namespace, name };
}

function requireSight(registry: Registry, identity: Identity, { from, to }: { from: End; to: End }): void {
  const verbs = registry.verbsFor(identity);
  for (const namespace of new Set([from.namespace, to.namespace]))
    for (const resource of NEEDED) {
      const kind = findKind(resource);
      if (kind !== undefined) verbs.require(kind, 'list', { namespace });
    }
}

export function reachOf(
  facts: FlowFacts & { replicaSets: Parameters<typeof workloadFinder>[0] },
  { from, to, port }: { from: End; to: End; port: string },
): Reach {
  const workloadOf = workloadFinder(facts.replicaSets);
  const sender = podFor(facts.pods, from, workloadOf);
  const isService = facts.services.some(
    ({ metadata }) => metadata.namespace === to.namespace && metadata.name === to.name,
  );
  const receiver = isService ? to : podFor(facts.pods, to, workloadOf);
  const verdict = explainFlow(facts, { from: sender, to: receiver, port: port === '' ? undefined : port });
  return { ...verdict, from: `${sender.namespace}/${sender.name}` };
}

/** Takes a Pod of a workload, a ready one if there is one: policies select by labels, which its Pods share. */
function podFor(pods: readonly Pod[], end: End, workloadOf: (pod: Pod) => Workload): End {
  const here = pods.filter(({ metadata }) => metadata.namespace === end.namespace);
  if (here.some(({ metadata }) => metadata.name === end.name)) return end;
  const own = here.filter((pod) => isActive(pod) && workloadOf(pod).name === end.name);
  const chosen = own.find(isReady) ?? own[0];
  return chosen === undefined ? end : { namespace: end.namespace, name: chosen.metadata.name ?? '' };
}

/** The endpoints of one Service that the page lists. */
const ENDPOINTS_MAX = 20;

/** Services with their endpoints, and the reason if nobody answers. Pure. */
export function servicesNow(of: {
  services: readonly Service[];
  slices: readonly EndpointSlice[];
  /** Undefined: the user may not see all that the Services may select. */
  pods: readonly Pod[] | undefined;
}): ServiceNow[] {
  const slicesOf = Map.groupBy(
    of.slices,
    ({ metadata }) => `${metadata.namespace}/${metadata.labels?.[SERVICE_NAME_LABEL]}`,
  );
  const podsOf = of.pods && Map.groupBy(of.pods, ({ metadata }) => metadata.namespace);
  return of.services.map((service) => {
    const { namespace = '', name = '' } = service.metadata;
    const slices = slicesOf.get(`${namespace}/${name}`) ?? [];
    const endpoints = endpointsOf(service, slices);
    const ready = endpoints.filter((one) => one.isReady).length;
    const isAtNodes = isAnsweredByNodes(service, slices);
    const trouble =
      ready > 0 || isAtNodes
        ? undefined
        : troubleOf(service, endpoints.length, podsOf && (podsOf.get(namespace) ?? []));
    return {
      namespace,
      name,
      type: service.spec?.type ?? 'ClusterIP',
      address: addressOf(service),
      ports: (service.spec?.ports ?? []).map(portOf),
      outside: outsideOf(service),
      endpoints: endpoints.toSorted((a, b) => Number(a.isReady) - Number(b.isReady)).slice(0, ENDPOINTS_MAX),
      count: { ready, all: endpoints.length },
      ...(isAtNodes ? { isAtNodes } : {}),
      ...(trouble === undefined ? {} : { trouble }),
    };
  });
}

function addressOf({ spec }: Service): string {
  if (spec?.type === 'ExternalName') return spec.externalName ?? '';
  return spec?.clusterIP === 'None' ? 'headless' : (spec?.clusterIP ?? '');
}

function portOf({ port, name, protocol = 'TCP', targetPort, nodePort }: ServicePort): ServiceNow['ports'][number] {
  return {
    port,
    protocol,
    target: String(targetPort ?? port),
    ...(name === undefined || name === '' ? {} : { name }),
    ...(nodePort === undefined || nodePort === 0 ? {} : { nodePort }),
  };
}

function outsideOf({ spec, status }: Service): string[] {
  const balanced = (status?.loadBalancer?.ingress ?? []).map(({ ip, hostname }) => hostname ?? ip ?? '');
  return [...balanced, ...(spec?.externalIPs ?? [])].filter((address) => address !== '');
}

/** Of a Service with two families each Pod is in slices of both, and is counted once. */
function endpointsOf({ spec }: Service, slices: readonly EndpointSlice[]): ServiceNow['endpoints'] {
  const family = spec?.ipFamilies?.[0] ?? slices[0]?.addressType;
  const found = new Map<string, ServiceNow['endpoints'][number]>();
  for (const { addressType, endpoints = [] } of slices) {
    if (addressType !== family) continue;
    for (const { addresses, conditions, nodeName, targetRef } of endpoints)
      for (const address of addresses)
        found.set(address, {
          address,
          isReady: conditions?.ready !== false,
          ...(targetRef?.kind === 'Pod' && targetRef.name !== undefined ? { pod: targetRef.name } : {}),
          ...(nodeName === undefined ? {} : { node: nodeName }),
        });
  }
  return [...found.values()];
}

function troubleOf({ spec }: Service, known: number, pods: readonly Pod[] | undefined): string | undefined {
  if (spec?.type === 'ExternalName') return undefined;
  const { selector = {} } = spec ?? {};
  if (Object.keys(selector).length === 0)
    return known === 0 ? 'It has no selector and no EndpointSlices.' : 'None of its endpoints is ready.';
  if (pods === undefined) return known === 0 ? 'It has no endpoints.' : 'None of its endpoints is ready.';
  const matcher = labelMapMatcher(selector);
  const selected = pods.filter(({ metadata }) => matcher.matches(metadata.labels));
  if (selected.length === 0) return `No Pod matches its selector: ${formatLabels(selector)}.`;
  const isAnyReady = selected.some(isReady);
  return isAnyReady ? 'Its Pods have no port with the name in targetPort.' : 'None of its Pods is ready.';
}

/** The workloads of one side that the page names. */
const WORKLOADS_MAX = 8;

interface TalkFacts {
  policies: readonly NetworkPolicy[];
  /** Those that the user may see. */
  pods: readonly Pod[];
  namespaces: readonly Namespace[];
  workloadOf: (pod: Pod) => Workload;
}

const EVERYBODY: Party = { text: 'everybody', workloads: [], more: 0 };
const ANYWHERE: Party = { text: 'anywhere', workloads: [], more: 0 };
const NOBODY: Party = { text: 'nobody', workloads: [], more: 0 };
const NOWHERE: Party = { text: 'nowhere', workloads: [], more: 0 };

/** Pods of one workload with the same labels, which selectors cannot tell apart: thousands of Pods are a few of these. */
interface Alike {
  /** The same object for all Pods of a workload. */
  workload: Workload;
  namespace: string | undefined;
  labels: Pod['metadata']['labels'];
  pods: number;
}

interface Known {
  alike: readonly Alike[];
  namespaces: readonly Namespace[];
}

/**
 * Who may talk to whom, by NetworkPolicy: each rule in words, with the workloads that it means now. Pure.
 * A connection needs both sides: the sender's egress and the receiver's ingress; network.ts joins them for one question.
 */
export function talksOf({ policies, pods, namespaces, workloadOf }: TalkFacts, namespace: string): Talk[] {
  const known = { alike: alikeOf(pods, workloadOf), namespaces };
  const limited = new Set<Alike>();
  const talks = policies.flatMap((policy) => {
    const matcher = labelSelectorMatcher(policy.spec?.podSelector ?? {});
    const own = known.alike.filter((one) => one.namespace === policy.metadata.namespace && matcher.matches(one.labels));
    if (directionsOf(policy).has('ingress')) for (const one of own) limited.add(one);
    return talksOfPolicy(policy, own, known);
  });
  const open = known.alike.filter((one) => (namespace === '' || one.namespace === namespace) && !limited.has(one));
  if (open.length > 0)
    talks.push({ direction: 'ingress', from: EVERYBODY, to: partyOf('Pods without a policy', open), ports: [] });
  return talks;
}

/** Pods in the network of their node are no subject of policies. */
function alikeOf(pods: readonly Pod[], workloadOf: TalkFacts['workloadOf']): Alike[] {
  const found = new Map<string, Alike>();
  const workloads = new Map<string, Workload>();
  for (const pod of pods) {
    if (pod.spec?.hostNetwork === true || hasEnded(pod)) continue;
    const { namespace, labels } = pod.metadata;
    const own = workloadOf(pod);
    const name = `${own.kind}/${namespace}/${own.name}`;
    const workload = workloads.get(name) ?? own;
    workloads.set(name, workload);
    const key = `${name}/${JSON.stringify(labels)}`;
    const before = found.get(key);
    if (before === undefined) found.set(key, { workload, namespace, labels, pods: 1 });
    else before.pods += 1;
  }
  return [...found.values()];
}

function talksOfPolicy(policy: NetworkPolicy, subjects: readonly Alike[], known: Known): Talk[] {
  const { namespace = '', name = '' } = policy.metadata;
  const own = partyOf(podsText(policy.spec?.podSelector), subjects);
  return [...directionsOf(policy)].flatMap((direction): Talk[] => {
    const talk = (other: Party, ports: readonly NetworkPolicyPort[] = []): Talk => ({
      direction,
      ...(direction === 'ingress' ? { from: other, to: own } : { from: own, to: other }),
      ports: ports.map(portText),
      policy: { namespace, name },
    });
    const rules = rulesOf(policy, direction);
    if (rules.length === 0) return [talk(direction === 'ingress' ? NOBODY : NOWHERE)];
    return rules.flatMap(({ peers, ports }) =>
      peers.length === 0
        ? [talk(direction === 'ingress' ? EVERYBODY : ANYWHERE, ports)]
        : peers.map((peer) => talk(peerOf(peer, namespace, known), ports)),
    );
  });
}

function rulesOf(
  { spec }: NetworkPolicy,
  direction: Direction,
): { peers: readonly NetworkPolicyPeer[]; ports: readonly NetworkPolicyPort[] }[] {
  return direction === 'ingress'
    ? (spec?.ingress ?? []).map(({ from = [], ports = [] }) => ({ peers: from, ports }))
    : (spec?.egress ?? []).map(({ to = [], ports = [] }) => ({ peers: to, ports }));
}

function peerOf({ ipBlock, podSelector, namespaceSelector }: NetworkPolicyPeer, own: string, known: Known): Party {
  if (ipBlock !== undefined) {
    const except = ipBlock.except?.length ? `, except ${ipBlock.except.join(', ')}` : '';
    return { text: `addresses in ${ipBlock.cidr}${except}`, workloads: [], more: 0 };
  }
  const spaces = namespaceSelector && labelSelectorMatcher(namespaceSelector);
  const names = new Set(
    spaces
      ? known.namespaces.filter(({ metadata }) => spaces.matches(metadata.labels)).map(({ metadata }) => metadata.name)
      : [own],
  );
  const matcher = labelSelectorMatcher(podSelector ?? {});
  const peers = known.alike.filter((one) => names.has(one.namespace) && matcher.matches(one.labels));
  const labels = namespaceSelector && formatLabelSelector(namespaceSelector);
  const where = namespaceSelector === undefined ? '' : labels ? ` in namespaces with ${labels}` : ' in all namespaces';
  return partyOf(podsText(podSelector) + where, peers);
}

function podsText(selector: NetworkPolicyPeer['podSelector']): string {
  const labels = formatLabelSelector(selector ?? {});
  return labels === '' ? 'all Pods' : `Pods with ${labels}`;
}

function partyOf(text: string, alike: readonly Alike[]): Party {
  const counts = new Map<Workload, number>();
  for (const { workload, pods } of alike) counts.set(workload, (counts.get(workload) ?? 0) + pods);
  const shown = [...counts].slice(0, WORKLOADS_MAX);
  const workloads = shown.map(([{ kind, namespace, name }, pods]) => ({ kind, namespace, name, pods }));
  return { text, workloads, more: counts.size - workloads.length };
}

function portText({ protocol = 'TCP', port, endPort }: NetworkPolicyPort): string {
  const to = endPort === undefined ? '' : `–${endPort}`;
  return port === undefined ? `every ${protocol} port` : `${port}${to}${protocol === 'TCP' ? '' : ` ${protocol}`}`;
}
