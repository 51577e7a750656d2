/** A Pod as placement sees it: what its fields come to, computed once. */
import { deviceClaimsOf } from '#src/api/device-claims.ts';
import { hostPortsOf } from '#src/api/host-ports.ts';
import { controllerOf } from '#src/api/object.ts';
import type { Container } from '#src/api/objects/container.ts';
import type { PodAffinityTerm } from '#src/api/objects/placement.ts';
import type { Pod, PodSpec } from '#src/api/objects/pod.ts';
import { type Amounts, podRequests } from '#src/api/pod-requests.ts';
import { claimsOf } from '#src/api/volume-binding.ts';
import { type AffinityTerm, affinityTerm, type Labels, type Selectable } from './selection.ts';

export interface WeightedTerm {
  readonly term: AffinityTerm;
  /** The weight of the term; below 0 it keeps Pods apart. */
  readonly weight: number;
}

export interface PodInfo extends Selectable {
  readonly pod: Pod;
  /** `namespace/name`. */
  readonly key: string;
  readonly uid: string;
  readonly namespace: string;
  readonly labels: Labels;
  /** The uid of the Pod's controller. */
  readonly ownerUid: string | undefined;
  readonly priority: number;
  readonly requests: Amounts;
  /** The requests that are more than nothing. */
  readonly wants: readonly (readonly [name: string, amount: number])[];
  /** Requests as the scores count them. */
  readonly scored: { readonly cpu: number; readonly memory: number };
  /** `TCP/0.0.0.0/80`. */
  readonly hostPorts: readonly string[];
  /** `namespace/name` of its claims. */
  readonly claims: readonly string[];
  /**
   * The claims of devices (resource.k8s.io) that its containers use. `claim` is `namespace/name`, once made from its template.
   */
  readonly devices: readonly { readonly name: string; readonly claim: string | undefined }[];
  readonly near: readonly AffinityTerm[];
  readonly apart: readonly AffinityTerm[];
  readonly preferred: readonly WeightedTerm[];
}

const NONE: readonly never[] = [];

export function podInfo(pod: Pod): PodInfo {
  const { metadata, spec } = pod;
  const namespace = metadata.namespace ?? '';
  const requests = podRequests(pod);
  const scored = scoredRequests(spec, requests);
  const hostPorts = hostPortsOf(pod);
  const terms = (list: PodAffinityTerm[] | undefined): readonly AffinityTerm[] =>
    list === undefined || list.length === 0 ? NONE : list.map((term) => affinityTerm(term, namespace));
  const { podAffinity, podAntiAffinity } = spec?.affinity ?? {};
  const weighted = (sign: 1 | -1, from: typeof podAffinity): WeightedTerm[] =>
    (from?.preferredDuringSchedulingIgnoredDuringExecution ?? []).map(({ weight, podAffinityTerm }) => ({
      term: affinityTerm(podAffinityTerm, namespace),
      weight: sign * weight,
    }));
  const wishes = podAffinity === undefined && podAntiAffinity === undefined;
  return {
    pod,
    key: `${namespace}/${metadata.name ?? ''}`,
    uid: metadata.uid ?? '',
    namespace,
    labels: metadata.labels ?? {},
    isEnding: metadata.deletionTimestamp !== undefined,
    ownerUid: controllerOf(pod)?.uid,
    priority: spec?.priority ?? 0,
    requests,
    wants: Object.entries(requests).filter(([, amount]) => amount > 0),
    scored,
    hostPorts,
    claims: (spec?.volumes ?? NONE).length === 0 ? NONE : claimsOf(pod).map((name) => `${namespace}/${name}`),
    devices: (spec?.resourceClaims ?? NONE).length === 0 ? NONE : deviceClaimsOf(pod),
    near: terms(podAffinity?.requiredDuringSchedulingIgnoredDuringExecution),
    apart: terms(podAntiAffinity?.requiredDuringSchedulingIgnoredDuringExecution),
    preferred: wishes ? NONE : [...weighted(1, podAffinity), ...weighted(-1, podAntiAffinity)],
  };
}

/**
 * The kind of the last Pod asked about, which is asked for repeatedly. Keeping it with each of 100,000 Pods would take memory.
 */
const newest: { of: PodInfo | undefined; kind: string } = { of: undefined, kind: '' };

/** A key that is equal for Pods with the same demands on a node itself: resources, ports, labels, taints. */
export function kindOf(pod: PodInfo): string {
  if (newest.of !== pod) {
    newest.kind = kindTextOf(pod);
    newest.of = pod;
  }
  return newest.kind;
}

function kindTextOf({ pod: { spec }, requests, scored, hostPorts }: PodInfo): string {
  const { priority, nodeName, nodeSelector, affinity, tolerations } = spec ?? {};
  return JSON.stringify([
    priority,
    requests,
    scored,
    hostPorts,
    nodeName,
    nodeSelector,
    affinity?.nodeAffinity,
    tolerations,
  ]);
}

// The parts of the scheduler import them from here.
export { add, allocatable, podRequests, subtract, type Amounts } from '#src/api/pod-requests.ts';

/** A container without requests is taken to need something, so that such Pods spread too (Kubernetes). */
const DEFAULT_CPU_MILLIS = 100;
const DEFAULT_MEMORY_BYTES = 200 * 1024 * 1024;

/**
 * The resources that a Pod is assumed to need when nodes are scored. Its requests are in src/api/pod-requests.ts.
 * The requests for the scores: as podRequests, but a container without requests counts with a default.
 */
function scoredRequests(spec: PodSpec | undefined, requests: Amounts): { cpu: number; memory: number } {
  const without = (name: string) =>
    (spec?.containers ?? []).filter((container: Container) => container.resources?.requests?.[name] === undefined);
  return {
    cpu: (requests['cpu'] ?? 0) + without('cpu').length * DEFAULT_CPU_MILLIS,
    memory: (requests['memory'] ?? 0) + without('memory').length * DEFAULT_MEMORY_BYTES,
  };
}
