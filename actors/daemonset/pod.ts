/** Builds the Pod that a DaemonSet runs on a node. After kubernetes/pkg/controller/daemon/util, 1.36. */
import type { Toleration } from '#src/api/objects/placement.ts';
import type { Pod, PodSpec } from '#src/api/objects/pod.ts';
import type { DaemonSet } from '#src/api/objects/workloads.ts';
import { podFromTemplate } from '#src/api/pod-template.ts';
import { REVISION_HASH_LABEL } from '#src/api/well-known.ts';

/**
 * The Pod annotation that counts the terminated predecessors of the same revision on the same node, so that a new
 * leader can continue the replacement back-off.
 */
export const DAEMON_POD_EXITS_ANNOTATION = 'kontiki/earlier-ends';
const TEMPLATE_GENERATION = 'pod-template-generation';
const TEMPLATE_GENERATION_COUNT = 'deprecated.daemonset.template.generation';
const NODE_NAME = 'metadata.name';

/** A daemon tolerates the taints that indicate problems on its node. */
const TOLERATED: readonly [name: string, effect: string][] = [
  ['not-ready', 'NoExecute'],
  ['unreachable', 'NoExecute'],
  ['disk-pressure', 'NoSchedule'],
  ['memory-pressure', 'NoSchedule'],
  ['pid-pressure', 'NoSchedule'],
  ['unschedulable', 'NoSchedule'],
];
/** Additional tolerations for hostNetwork Pods, since such a Pod may be the one that sets up the Pod network. */
const TOLERATED_ON_HOST_NETWORK: typeof TOLERATED = [['network-unavailable', 'NoSchedule']];

export interface DaemonPodTarget {
  readonly node: string;
  readonly earlierEnds: number;
}

export function buildDaemonPod(daemonSet: DaemonSet, hash: string, { node, earlierEnds }: DaemonPodTarget): Pod {
  const pod = podFromTemplate({ ...daemonSet, apiVersion: 'apps/v1', kind: 'DaemonSet' }, daemonSet.spec?.template);
  const generation = daemonSet.metadata.annotations?.[TEMPLATE_GENERATION_COUNT];
  pod.metadata.labels = {
    ...pod.metadata.labels,
    [REVISION_HASH_LABEL]: hash,
    ...(generation === undefined ? {} : { [TEMPLATE_GENERATION]: generation }),
  };
  if (earlierEnds > 0)
    pod.metadata.annotations = { ...pod.metadata.annotations, [DAEMON_POD_EXITS_ANNOTATION]: String(earlierEnds) };
  if (pod.spec === undefined) return pod;
  pod.spec.tolerations = daemonPodTolerations(pod.spec);
  // This term replaces the template's node affinity terms, which the node is known to satisfy.
  const term = { matchFields: [{ key: NODE_NAME, operator: 'In', values: [node] }] };
  pod.spec.affinity = {
    ...pod.spec.affinity,
    nodeAffinity: {
      ...pod.spec.affinity?.nodeAffinity,
      requiredDuringSchedulingIgnoredDuringExecution: { nodeSelectorTerms: [term] },
    },
  };
  return pod;
}

export function daemonPodTolerations({ tolerations = [], hostNetwork }: PodSpec): Toleration[] {
  const own = [...TOLERATED, ...(hostNetwork === true ? TOLERATED_ON_HOST_NETWORK : [])].map(([name, effect]) => ({
    key: `node.kubernetes.io/${name}`,
    operator: 'Exists',
    effect,
  }));
  // The DaemonSet Pod tolerates the node-problem taints forever, even if its template sets a time limit for them.
  const others = tolerations.filter(
    ({ key, operator, effect }) =>
      !own.some((one) => one.key === key && one.operator === operator && one.effect === effect),
  );
  return [...others, ...own];
}

/** The node on which the Pod runs or is meant to run; undefined for a Pod that may run on any node. */
export function targetNodeNameOf({ spec }: Pod): string | undefined {
  if ((spec?.nodeName ?? '') !== '') return spec?.nodeName;
  const terms = spec?.affinity?.nodeAffinity?.requiredDuringSchedulingIgnoredDuringExecution?.nodeSelectorTerms ?? [];
  for (const { matchFields = [] } of terms) {
    const field = matchFields.find(({ key, operator }) => key === NODE_NAME && operator === 'In');
    if (field?.values?.length === 1) return field.values[0];
  }
  return undefined;
}

export function earlierDaemonPodExitCount({ metadata }: Pod): number {
  const count = Number(metadata.annotations?.[DAEMON_POD_EXITS_ANNOTATION] ?? 0);
  return Number.isSafeInteger(count) && count > 0 ? count : 0;
}
