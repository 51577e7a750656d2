/** The scheduler's view of a Pod: values derived from its fields, computed once. */
import { deviceClaimsOf } from '#src/api/device-claims.ts';
import { hostPortsOf } from '#src/api/host-ports.ts';
import { controllerOf } from '#src/api/object.ts';
import type { Container } from '#src/api/objects/container.ts';
import type { PodAffinityTerm } from '#src/api/objects/placement.ts';
import type { Pod, PodSpec } from '#src/api/objects/pod.ts';
import { podRequests, type ResourceAmounts } from '#src/api/pod-requests.ts';
import { volumeClaimNamesOf } from '#src/api/volume-binding.ts';
import { type AffinityTerm, compileAffinityTerm, type LabelValues, type SelectablePod } from './selection.ts';

export interface WeightedAffinityTerm {
  readonly term: AffinityTerm;
  /** The weight of the term; negative for anti-affinity. */
  readonly weight: number;
}

export interface PodInfo extends SelectablePod {
  readonly pod: Pod;
  /** The Pod's `namespace/name`. */
  readonly key: string;
  readonly uid: string;
  readonly namespace: string;
  readonly labels: LabelValues;
  /** The uid of the Pod's controller. */
  readonly ownerUid: string | undefined;
  readonly priority: number;
  readonly requests: ResourceAmounts;
  /** The resource requests that are greater than zero. */
  readonly wants: readonly (readonly [name: string, amount: number])[];
  /** The requests as used for scoring, with defaults for containers that have none. */
  readonly scored: { readonly cpu: number; readonly memory: number };
  /** The Pod's host ports, in the form `TCP/0.0.0.0/80`. */
  readonly hostPorts: readonly string[];
  /** `namespace/name` of the Pod's PersistentVolumeClaims. */
  readonly claims: readonly string[];
  /**
   * The ResourceClaims that the Pod's containers use. `claim` is `namespace/name`, or undefined until the claim is
   * created from its template.
   */
  readonly devices: readonly { readonly name: string; readonly claim: string | undefined }[];
  readonly affinityTerms: readonly AffinityTerm[];
  readonly antiAffinityTerms: readonly AffinityTerm[];
  readonly preferred: readonly WeightedAffinityTerm[];
}

const NONE: readonly never[] = [];

export function buildPodInfo(pod: Pod): PodInfo {
  const { metadata, spec } = pod;
  const namespace = metadata.namespace ?? '';
  const requests = podRequests(pod);
  const scored = scoredRequests(spec, requests);
  const hostPorts = hostPortsOf(pod);
  const terms = (list: PodAffinityTerm[] | undefined): readonly AffinityTerm[] =>
    list === undefined || list.length === 0 ? NONE : list.map((term) => compileAffinityTerm(term, namespace));
  const { podAffinity, podAntiAffinity } = spec?.affinity ?? {};
  const weighted = (sign: 1 | -1, from: typeof podAffinity): WeightedAffinityTerm[] =>
    (from?.preferredDuringSchedulingIgnoredDuringExecution ?? []).map(({ weight, podAffinityTerm }) => ({
      term: compileAffinityTerm(podAffinityTerm, namespace),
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
    claims: (spec?.volumes ?? NONE).length === 0 ? NONE : volumeClaimNamesOf(pod).map((name) => `${namespace}/${name}`),
    devices: (spec?.resourceClaims ?? NONE).length === 0 ? NONE : deviceClaimsOf(pod),
    affinityTerms: terms(podAffinity?.requiredDuringSchedulingIgnoredDuringExecution),
    antiAffinityTerms: terms(podAntiAffinity?.requiredDuringSchedulingIgnoredDuringExecution),
    preferred: wishes ? NONE : [...weighted(1, podAffinity), ...weighted(-1, podAntiAffinity)],
  };
}

/**
 * Caches the equivalence key of the last Pod, which is requested repeatedly. Storing it with each of 100,000 Pods would
 * take too much memory.
 */
const newest: { of: PodInfo | undefined; kind: string } = { of: undefined, kind: '' };

/**
 * Returns an equivalence key, which is equal for Pods with the same demands on a single node: resources, ports, labels
 * and taints.
 */
export function podEquivalenceKey(pod: PodInfo): string {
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

// Re-exported for the other modules of the scheduler.
export {
  addResourceAmounts,
  nodeAllocatable,
  podRequests,
  subtractResourceAmounts,
  type ResourceAmounts,
} from '#src/api/pod-requests.ts';

/**
 * The default requests used in scoring for a container that has none, so that such Pods are spread too, as in
 * Kubernetes.
 */
const DEFAULT_CPU_MILLIS = 100;
const DEFAULT_MEMORY_BYTES = 200 * 1024 * 1024;

/**
 * Returns the requests used for scoring. They equal `podRequests` (src/api/pod-requests.ts), except that default values
 * are used for a container without requests.
 */
function scoredRequests(spec: PodSpec | undefined, requests: ResourceAmounts): { cpu: number; memory: number } {
  const without = (name: string) =>
    (spec?.containers ?? []).filter((container: Container) => container.resources?.requests?.[name] === undefined);
  return {
    cpu: (requests['cpu'] ?? 0) + without('cpu').length * DEFAULT_CPU_MILLIS,
    memory: (requests['memory'] ?? 0) + without('memory').length * DEFAULT_MEMORY_BYTES,
  };
}
