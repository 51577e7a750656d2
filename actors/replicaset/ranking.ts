/** Ranks Pods for deletion. Pure. After controller_utils.go (ActivePodsWithRanks), 1.36. */
import type { ContainerStatus, Pod } from '#src/api/objects/pod.ts';
import { isPodReady, podReadySinceMs } from '#src/api/pod-state.ts';

/** The annotation that orders deletion: Pods with a lower cost are deleted first. */
const DELETION_COST = 'controller.kubernetes.io/pod-deletion-cost';
const PHASES: Record<string, number> = { Pending: 0, Unknown: 1, Running: 2 };
const NS_PER_MS = 1_000_000;

/**
 * Sorts Pods so that those to delete first come first. `related` are the Pods counted to find crowded nodes; by default
 * `pods`.
 */
export function rankPodsForDeletion(pods: readonly Pod[], nowMs: number, related: readonly Pod[] = pods): Pod[] {
  const onNode = new Map<string, number>();
  for (const { spec } of related) {
    const node = spec?.nodeName;
    if (node !== undefined) onNode.set(node, (onNode.get(node) ?? 0) + 1);
  }
  const ranks = new Map(pods.map((pod) => [pod, rankOf(pod, onNode)]));
  return pods.toSorted((a, b) => compare(ranks.get(a)!, ranks.get(b)!, nowMs));
}

interface Rank {
  readonly uid: string;
  /** The leading sort keys, lower first: unscheduled, phase, not ready, deletion cost, crowded node. */
  readonly before: readonly number[];
  /** The time since which the Pod is ready; undefined while it is not. */
  readonly readyMs: number | undefined;
  /** The restart counts of the Pod's containers, then of its sidecars. Pods with more restarts are deleted first. */
  readonly restarts: readonly number[];
  readonly createdMs: number;
}

function rankOf(pod: Pod, onNode: ReadonlyMap<string, number>): Rank {
  const { metadata, spec, status } = pod;
  const node = spec?.nodeName ?? '';
  const isItReady = isPodReady(pod);
  const sidecars = new Set((spec?.initContainers ?? []).filter((c) => c.restartPolicy === 'Always').map((c) => c.name));
  const ofSidecars = (status?.initContainerStatuses ?? []).filter(({ name }) => sidecars.has(name));
  return {
    uid: metadata.uid ?? '',
    before: [
      node === '' ? 0 : 1,
      PHASES[status?.phase ?? 'Pending'] ?? 1,
      isItReady ? 1 : 0,
      deletionCost(pod),
      -(onNode.get(node) ?? 0),
    ],
    readyMs: isItReady ? podReadySinceMs(pod) : undefined,
    restarts: [mostRestarts(status?.containerStatuses), mostRestarts(ofSidecars)],
    createdMs: Date.parse(metadata.creationTimestamp ?? '') || 0,
  };
}

function compare(a: Rank, b: Rank, nowMs: number): number {
  return (
    firstDifference(a.before, b.before) ||
    compareAges(a.readyMs, b.readyMs, nowMs, a.uid < b.uid) ||
    firstDifference(b.restarts, a.restarts) ||
    compareAges(a.createdMs, b.createdMs, nowMs, a.uid < b.uid) ||
    (a.uid < b.uid ? -1 : 1)
  );
}

function firstDifference(a: readonly number[], b: readonly number[]): number {
  const at = a.findIndex((value, index) => value !== b[index]);
  return at < 0 ? 0 : (a[at] ?? 0) - (b[at] ?? 0);
}

/**
 * Orders younger Pods first, and Pods without a time before all others. Ages are compared by powers of two, with the
 * uid as tie-breaker, so that among Pods of similar age the youngest is not always chosen (LogarithmicScaleDown).
 */
function compareAges(a: number | undefined, b: number | undefined, nowMs: number, isFirstByUid: boolean): number {
  if (a === b || a === undefined || b === undefined) return 0;
  if (a === 0 || b === 0) return a - b;
  return magnitude(nowMs - a) - magnitude(nowMs - b) || (isFirstByUid ? -1 : 1);
}

function magnitude(ageMs: number): number {
  return ageMs <= 0 ? -1 : Math.floor(Math.log2(ageMs * NS_PER_MS));
}

function mostRestarts(statuses: readonly ContainerStatus[] | undefined): number {
  return (statuses ?? []).reduce((most, { restartCount }) => Math.max(most, restartCount), 0);
}

function deletionCost({ metadata }: Pod): number {
  const cost = Number(metadata.annotations?.[DELETION_COST] ?? 0);
  return Number.isInteger(cost) ? cost : 0;
}
