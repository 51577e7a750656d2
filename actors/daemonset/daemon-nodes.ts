/**
 * A DaemonSet's view of the nodes: which should run a Pod, which do, and which Pods to create or delete on each, apart
 * from any rollout. After podsShouldBeOnNode of kubernetes/pkg/controller/daemon, 1.36.
 */
import { resolvePercent } from '#src/api/int-or-string.ts';
import { matchesNodeSelection, toleratesAllTaints } from '#src/api/node-fit.ts';
import type { Node } from '#src/api/objects/node.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import type { DaemonSet } from '#src/api/objects/workloads.ts';
import { isPodAvailable, isPodBeingDeleted, isPodReady, isPodTerminal } from '#src/api/pod-state.ts';
import { REVISION_HASH_LABEL } from '#src/api/well-known.ts';
import { backoffMs } from '#src/base/backoff.ts';
import { earlierDaemonPodExitCount, targetNodeNameOf, daemonPodTolerations, type DaemonPodTarget } from './pod.ts';

/** The back-off after the second consecutive Pod termination on a node. It doubles from there. */
const BACKOFF_MS = 1_000;
const BACKOFF_MS_MAX = 900_000;
/** The Pod age at which the replacement back-off of its node is reset. */
const BACKOFF_FORGOTTEN_MS = 2 * BACKOFF_MS_MAX;

export interface DaemonSetNode {
  readonly name: string;
  /** True if the node should run a Pod of the DaemonSet. */
  readonly isWanted: boolean;
  /** True if an existing Pod may keep running on the node. */
  readonly mayStay: boolean;
  /** The DaemonSet's Pods on the node, oldest first, including terminating ones. */
  readonly pods: readonly Pod[];
}

export interface DaemonSetPlanContext {
  readonly daemonSet: DaemonSet;
  /** The hash of the current template. */
  readonly hash: string;
  readonly nowMs: number;
}

export interface DaemonPodChanges {
  readonly remove: readonly Pod[];
  readonly create: readonly DaemonPodTarget[];
  /** The time until a terminated Pod may be replaced. */
  readonly waitMs?: number | undefined;
}

/**
 * Groups the Pods by node. `stranded` holds the Pods that wait for a deleted node, since no other controller would
 * delete them.
 */
export function groupDaemonPodsByNode(
  { spec }: DaemonSet,
  nodes: readonly Node[],
  pods: readonly Pod[],
): { spots: DaemonSetNode[]; stranded: Pod[] } {
  // Ignore terminated Pods that are being deleted: they belong to the garbage collector or wait for a finalizer.
  const present = pods.filter((pod) => pod.metadata.deletionTimestamp === undefined || !isPodTerminal(pod));
  const byNode = Map.groupBy(present, targetNodeNameOf);
  const template = spec?.template.spec;
  const probe: Pod = {
    metadata: {},
    spec: { ...template, containers: [], tolerations: template === undefined ? [] : daemonPodTolerations(template) },
  };
  const spots = nodes.map((node): DaemonSetNode => {
    const name = node.metadata.name ?? '';
    const isNamed = (template?.nodeName ?? '') === '' || template?.nodeName === name;
    const isSelected = isNamed && matchesNodeSelection(probe, node);
    const taints = node.spec?.taints ?? [];
    const expelling = taints.filter(({ effect }) => effect === 'NoExecute');
    const repelling = taints.filter(({ effect }) => effect === 'NoSchedule');
    const mayStay = isSelected && toleratesAllTaints(probe.spec?.tolerations, expelling);
    return {
      name,
      mayStay,
      isWanted: mayStay && toleratesAllTaints(probe.spec?.tolerations, repelling),
      pods: (byNode.get(name) ?? []).toSorted(byAge),
    };
  });
  const names = new Set<string | undefined>([undefined, ...spots.map(({ name }) => name)]);
  const stranded = present.filter(
    (pod) => (pod.spec?.nodeName ?? '') === '' && !isPodBeingDeleted(pod) && !names.has(targetNodeNameOf(pod)),
  );
  return { spots: spots.toSorted((a, b) => (a.name < b.name ? -1 : 1)), stranded };
}

/**
 * Computes the DaemonSet Pods to create and delete on one node. An eligible node gets one Pod, or two during a rollout
 * with maxSurge; a node that may not run the Pod gets none.
 */
export function planDaemonPodsOnNode(work: DaemonSetPlanContext, spot: DaemonSetNode): DaemonPodChanges {
  const { pods, isWanted, mayStay, name } = spot;
  const present = pods.filter((pod) => !isPodBeingDeleted(pod));
  if (!mayStay) return { remove: present, create: [] };
  const running = present.filter((pod) => !isPodTerminal(pod));
  const ended = present.filter(isPodTerminal);
  const waits = ended.map((pod) => remainingBackoffMs(work, pod));
  const isWaiting = waits.some((ms) => ms > 0);
  const due = ended.filter((_, at) => waits[at] === 0);
  const surplus = usesMaxSurge(work.daemonSet) ? surplusOfSurge(work, running) : running.slice(1);
  const changes = {
    remove: [...due, ...surplus],
    waitMs: isWaiting ? Math.min(...waits.filter((ms) => ms > 0)) : undefined,
  };
  const isMissing =
    running.length === 0 || (due.some(hasCurrentRevision(work)) && !running.some(hasCurrentRevision(work)));
  // Without maxSurge, the old Pod must be gone before the new one is created.
  const hasRoom = usesMaxSurge(work.daemonSet) || pods.length === due.length;
  if (!isWanted || !isMissing || isWaiting || !hasRoom) return { ...changes, create: [] };
  const earlierEnds = due.length === 0 ? 0 : 1 + Math.max(...due.map((pod) => countedEnds(work, pod)));
  return { ...changes, create: [{ node: name, earlierEnds }] };
}

/**
 * Returns a node's surplus Pods during a maxSurge rollout. The oldest Pod of each revision is retained, but the old
 * revision's Pod only while it is available and the new revision's Pod is not.
 */
function surplusOfSurge(work: DaemonSetPlanContext, running: readonly Pod[]): Pod[] {
  const isNew = hasCurrentRevision(work);
  const [newest, ...moreNew] = running.filter(isNew);
  const [old, ...moreOld] = running.filter((pod) => !isNew(pod));
  const surplus = [...moreNew, ...moreOld];
  if (newest !== undefined && old !== undefined && (!isPodReady(old) || isDaemonPodAvailable(work, newest)))
    surplus.push(old);
  return surplus;
}

export function usesMaxSurge({ spec }: DaemonSet): boolean {
  const { type, rollingUpdate } = spec?.updateStrategy ?? {};
  return type !== 'OnDelete' && (resolvePercent(rollingUpdate?.maxSurge ?? 0, 1, 'up') ?? 0) > 0;
}

export function hasCurrentRevision({ hash }: Pick<DaemonSetPlanContext, 'hash'>): (pod: Pod) => boolean {
  return ({ metadata }) => metadata.labels?.[REVISION_HASH_LABEL] === hash;
}

export function isDaemonPodAvailable({ daemonSet, nowMs }: DaemonSetPlanContext, pod: Pod): boolean {
  return isPodAvailable(pod, daemonSet.spec?.minReadySeconds, nowMs);
}

/**
 * Returns the remaining back-off before a terminated Pod is replaced. It is measured from the Pod's creation, so a Pod
 * that ran for long enough is replaced at once.
 */
function remainingBackoffMs(work: DaemonSetPlanContext, pod: Pod): number {
  const ends = countedEnds(work, pod);
  if (ends === 0) return 0;
  const wholeMs = backoffMs({ firstMs: BACKOFF_MS, maxMs: BACKOFF_MS_MAX }, ends);
  return Math.max(0, wholeMs - ageMs(work, pod));
}

/** Returns the number of consecutive Pod terminations on the node. A new template resets the count. */
function countedEnds(work: DaemonSetPlanContext, pod: Pod): number {
  return hasCurrentRevision(work)(pod) && ageMs(work, pod) < BACKOFF_FORGOTTEN_MS ? earlierDaemonPodExitCount(pod) : 0;
}

function ageMs({ nowMs }: DaemonSetPlanContext, { metadata }: Pod): number {
  return nowMs - (Date.parse(metadata.creationTimestamp ?? '') || 0);
}

function byAge(a: Pod, b: Pod): number {
  const key = ({ spec, metadata }: Pod): string =>
    `${(spec?.nodeName ?? '') === '' ? 1 : 0} ${metadata.creationTimestamp ?? ''} ${metadata.name ?? ''}`;
  return key(a) < key(b) ? -1 : 1;
}
