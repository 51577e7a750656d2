/** Decides from a story's manifests and steps whether it can matter which of several fitting nodes a Pod gets. */
import { hostPortsOf } from '#src/api/host-ports.ts';
import type { KubeObject } from '#src/api/object.ts';
import type { Node } from '#src/api/objects/node.ts';
import type { Pod, PodSpec } from '#src/api/objects/pod.ts';
import type { PersistentVolume } from '#src/api/objects/storage.ts';
import { nodeAllocatable, podRequests } from '#src/api/pod-requests.ts';
import { listFieldValues } from '#src/sim/story/field-values.ts';
import { manifestsOfStory } from '#src/sim/story/steps.ts';
import { PLATFORM_LABELS } from './nodes.ts';
import type { ActorStory } from './story.ts';

interface Workload {
  spec?: {
    replicas?: number;
    parallelism?: number;
    maxReplicas?: number;
    template?: { spec?: PodSpec };
    jobTemplate?: Workload;
  };
}

/** A workload can have its old Pods, its new ones and terminating ones at once. */
const PODS_PER_REPLICA = 3;
const PLACEMENT_FIELDS =
  'affinity nodeAffinity nodeSelector nodeName hostPort hostNetwork topologySpreadConstraints resources'.split(' ');

/** Returns true if the Pod tells one node from another, by the node's labels or by the other Pods on it. */
export function hasPlacementRules(pod: Pod): boolean {
  const { affinity = {}, topologySpreadConstraints = [], nodeSelector = {}, hostNetwork } = pod.spec ?? {};
  return (
    Object.keys(affinity).length > 0 ||
    topologySpreadConstraints.length > 0 ||
    Object.keys(nodeSelector).some((label) => !Object.hasOwn(PLATFORM_LABELS, label)) ||
    hostNetwork === true ||
    hostPortsOf(pod).length > 0
  );
}

/**
 * One Pod with rules makes the place of every Pod matter, also of those that were placed before it existed. So this is
 * decided for the whole story. The sum of the requests is an estimate; scheduler.ts notices if it was too low.
 */
export function canPlacementMatter(story: ActorStory, node: Node): boolean {
  try {
    return hasRulesOrLargeRequests(story, node);
  } catch {
    // The manifests are not validated yet. The API refuses a malformed one, with a better message, when it is applied.
    return true;
  }
}

/** Returns a Pod that tells when its node is read. Other objects stay as they are. */
export function withWatchedNodeName(object: KubeObject, choice: { isRead: boolean }): KubeObject {
  const { kind, spec } = object as Pod;
  if (kind !== 'Pod' || spec?.nodeName === undefined) return object;
  const watched = {
    ...spec,
    get nodeName() {
      choice.isRead = true;
      return spec.nodeName;
    },
  };
  return Object.freeze({ ...object, spec: Object.freeze(watched) });
}

function hasRulesOrLargeRequests(story: ActorStory, node: Node): boolean {
  if (
    story.steps.some(
      (step) => step.do === 'patch' && listFieldValues(JSON.parse(step.patch), ...PLACEMENT_FIELDS).length > 0,
    )
  )
    return true;
  const scaled = Math.max(
    0,
    ...story.steps.map((step) => (step.do === 'scale' ? step.replicas : 0)),
    ...manifestsOfStory(story).map((one) => (one as Workload).spec?.maxReplicas ?? 0),
  );
  const room = nodeAllocatable(node);
  for (const manifest of manifestsOfStory(story)) {
    if ((manifest as PersistentVolume).spec?.nodeAffinity !== undefined) return true;
    const pod = podOfManifest(manifest);
    if (pod === undefined) continue;
    if (hasPlacementRules(pod) || pod.spec?.nodeName !== undefined) return true;
    const { replicas, parallelism } = specOf(manifest) ?? {};
    const count = PODS_PER_REPLICA * Math.max(scaled, replicas ?? parallelism ?? 1);
    for (const [name, amount] of Object.entries(podRequests(pod))) {
      room[name] = (room[name] ?? 0) - count * amount;
      if (room[name] < 0) return true;
    }
  }
  return false;
}

const specOf = (manifest: KubeObject): Workload['spec'] =>
  ((manifest as Workload).spec?.jobTemplate ?? (manifest as Workload)).spec;

function podOfManifest(manifest: KubeObject): Pod | undefined {
  const isWorkload = /^(?:apps|batch)\//.test(manifest.apiVersion ?? '');
  const spec = isWorkload ? specOf(manifest)?.template?.spec : undefined;
  const given = manifest.kind === 'Pod' ? (manifest as Pod).spec : spec;
  if (given === undefined) return undefined;
  // The API makes a limit the request of a container that has none.
  const containers = given.containers.map(({ resources, ...rest }) => ({
    ...rest,
    resources: { requests: { ...resources?.limits, ...resources?.requests } },
  }));
  return { metadata: {}, spec: { ...given, containers } } as Pod;
}
