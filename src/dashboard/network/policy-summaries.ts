/**
 * Summarizes the traffic that NetworkPolicies allow: a description of each rule, with the workloads that it currently
 * selects. Pure.
 * A connection must be allowed by both the sender's egress and the receiver's ingress rules; reach.ts combines them for
 * a single connection.
 */
import type { Namespace } from '#src/api/objects/namespace.ts';
import type { NetworkPolicy, NetworkPolicyPeer, NetworkPolicyPort } from '#src/api/objects/networking.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import { isPodTerminal } from '#src/api/pod-state.ts';
import { formatLabelSelector, labelSelectorMatcher } from '#src/api/selectors.ts';
import { type NetworkPolicyDirection, networkPolicyDirectionsOf } from '#src/network/policy-rules.ts';
import type { WorkloadRef } from '../workloads.ts';
import type { AllowedTraffic, TrafficPeer } from './answer.ts';

/** The maximum number of workloads that the page lists for one side of a rule. */
const WORKLOADS_MAX = 8;

interface TalkFacts {
  policies: readonly NetworkPolicy[];
  /** The Pods that the user may see. */
  pods: readonly Pod[];
  namespaces: readonly Namespace[];
  workloadOf: (pod: Pod) => WorkloadRef;
}

const EVERYBODY: TrafficPeer = { text: 'everybody', workloads: [], more: 0 };
const ANYWHERE: TrafficPeer = { text: 'anywhere', workloads: [], more: 0 };
const NOBODY: TrafficPeer = { text: 'nobody', workloads: [], more: 0 };
const NOWHERE: TrafficPeer = { text: 'nowhere', workloads: [], more: 0 };

/**
 * A group of Pods of one workload with the same labels, which selectors cannot tell apart. Thousands of Pods reduce to
 * a few groups.
 */
interface PodGroup {
  /** The workload; all of its Pods share this one object, so it can be compared by identity. */
  workload: WorkloadRef;
  namespace: string | undefined;
  labels: Pod['metadata']['labels'];
  pods: number;
}

interface Known {
  alike: readonly PodGroup[];
  namespaces: readonly Namespace[];
}

/** Describes each NetworkPolicy rule, with the workloads that it currently selects. Pure. */
export function summarizeAllowedTraffic(
  { policies, pods, namespaces, workloadOf }: TalkFacts,
  namespace: string,
): AllowedTraffic[] {
  const known = { alike: groupPods(pods, workloadOf), namespaces };
  const limited = new Set<PodGroup>();
  const talks = policies.flatMap((policy) => {
    const matcher = labelSelectorMatcher(policy.spec?.podSelector ?? {});
    const own = known.alike.filter((one) => one.namespace === policy.metadata.namespace && matcher.matches(one.labels));
    if (networkPolicyDirectionsOf(policy).has('ingress')) for (const one of own) limited.add(one);
    return talksOfPolicy(policy, own, known);
  });
  const open = known.alike.filter((one) => (namespace === '' || one.namespace === namespace) && !limited.has(one));
  if (open.length > 0)
    talks.push({ direction: 'ingress', from: EVERYBODY, to: partyOf('Pods without a policy', open), ports: [] });
  return talks;
}

/**
 * Groups Pods by workload and labels. Pods that use the host network are skipped, because policies do not apply to
 * them.
 */
function groupPods(pods: readonly Pod[], workloadOf: TalkFacts['workloadOf']): PodGroup[] {
  const found = new Map<string, PodGroup>();
  const workloads = new Map<string, WorkloadRef>();
  for (const pod of pods) {
    if (pod.spec?.hostNetwork === true || isPodTerminal(pod)) continue;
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

function talksOfPolicy(policy: NetworkPolicy, subjects: readonly PodGroup[], known: Known): AllowedTraffic[] {
  const { namespace = '', name = '' } = policy.metadata;
  const own = partyOf(podsText(policy.spec?.podSelector), subjects);
  return [...networkPolicyDirectionsOf(policy)].flatMap((direction): AllowedTraffic[] => {
    const talk = (other: TrafficPeer, ports: readonly NetworkPolicyPort[] = []): AllowedTraffic => ({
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
  direction: NetworkPolicyDirection,
): { peers: readonly NetworkPolicyPeer[]; ports: readonly NetworkPolicyPort[] }[] {
  return direction === 'ingress'
    ? (spec?.ingress ?? []).map(({ from = [], ports = [] }) => ({ peers: from, ports }))
    : (spec?.egress ?? []).map(({ to = [], ports = [] }) => ({ peers: to, ports }));
}

function peerOf(
  { ipBlock, podSelector, namespaceSelector }: NetworkPolicyPeer,
  own: string,
  known: Known,
): TrafficPeer {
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

function partyOf(text: string, alike: readonly PodGroup[]): TrafficPeer {
  const counts = new Map<WorkloadRef, number>();
  for (const { workload, pods } of alike) counts.set(workload, (counts.get(workload) ?? 0) + pods);
  const shown = [...counts].slice(0, WORKLOADS_MAX);
  const workloads = shown.map(([{ kind, namespace, name }, pods]) => ({ kind, namespace, name, pods }));
  return { text, workloads, more: counts.size - workloads.length };
}

function portText({ protocol = 'TCP', port, endPort }: NetworkPolicyPort): string {
  const to = endPort === undefined ? '' : `–${endPort}`;
  return port === undefined ? `every ${protocol} port` : `${port}${to}${protocol === 'TCP' ? '' : ` ${protocol}`}`;
}
