/**
 * Groups the Pods of an application into workloads, by their top-level owner. Every Pod belongs to a workload. Pure.
 */
import { controllersOfPod, isSparedFromFaults } from '#src/api/fault-target-pods.ts';
import { controllerOf, type KubeObject } from '#src/api/object.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import type { Service } from '#src/api/objects/service.ts';
import type { Deployment } from '#src/api/objects/workloads.ts';
import { isPodActive } from '#src/api/pod-state.ts';
import { labelSelectorMatcher } from '#src/api/selectors.ts';
import { NO_FAULTS_LABEL, qualifiedKindOf } from '#src/base/fault-targets.ts';
import { isClientPod } from '#src/lab/application/client-pod.ts';

export interface ApplicationWorkload {
  /** As a fault's target has it: `deployment`, `pod`, or `cluster.postgresql.cnpg.io`. */
  kind: string;
  name: string;
  namespace: string;
  replicas: number;
  hasOwnNetwork: boolean;
  /** Why it gets no fault. */
  leftOut?: string | undefined;
  /** The rest is for its fixes. It has an object if its kind is built in. */
  object?: Deployment | undefined;
  pods?: readonly Pod[];
  hasBudget?: boolean;
  autoscaler?: string | undefined;
  /** The ports of its Pods to which Services lead. */
  servedPorts?: (number | string)[];
}

interface InstalledObjects {
  /** With their `apiVersion` and `kind`. */
  owners: readonly Deployment[];
  pods: readonly Pod[];
  services: readonly Service[];
  budgets: readonly (KubeObject & { spec?: { selector?: Parameters<typeof labelSelectorMatcher>[0] } })[];
  autoscalers: readonly (KubeObject & { spec?: { scaleTargetRef?: { kind: string; name: string } } })[];
}

export const targetOfWorkload = ({ kind, name }: ApplicationWorkload): string => `${kind}/${name}`;
export const labelOfWorkload = (workload: ApplicationWorkload): string =>
  targetOfWorkload(workload) + (workload.namespace === 'default' ? '' : ` in ${workload.namespace}`);

const targetKindOf = (owner: { apiVersion?: string; kind?: string }): string =>
  qualifiedKindOf({ apiVersion: '', kind: '', ...owner }).replace(/\.(apps|batch)$/, '');

/** A Deployment or StatefulSet counts as the top also if an operator owns it, since it is what rolls out. */
export function groupIntoWorkloads(objects: InstalledObjects): ApplicationWorkload[] {
  const groups = new Map<
    string,
    Pick<ApplicationWorkload, 'kind' | 'name' | 'namespace' | 'object'> & { pods: Pod[] }
  >();
  const groupOf = (kind: string, name = '', namespace = '') =>
    groups.getOrInsertComputed(`${namespace} ${kind}/${name}`, () => ({ kind, name, namespace, pods: [] }));
  // These come first, and also without Pods: one that cannot create any must keep the run from starting.
  for (const object of objects.owners) {
    const isPart = object.kind === 'ReplicaSet' && controllerOf(object) !== undefined;
    if (!isPart && object.spec?.replicas !== 0)
      groupOf(targetKindOf(object), object.metadata.name, object.metadata.namespace).object = object;
  }
  const replicaSets = objects.owners.filter(({ kind }) => kind === 'ReplicaSet');
  for (const pod of objects.pods.filter((one) => isPodActive(one) && !isClientPod(one.metadata.name))) {
    const top = controllersOfPod(pod, replicaSets).at(-1);
    groupOf(top ? targetKindOf(top) : 'pod', (top ?? pod.metadata).name, pod.metadata.namespace).pods.push(pod);
  }
  return [...groups.values()].map((group) => {
    const { name, namespace, object, pods } = group;
    const { metadata, spec } = object?.spec?.template ?? pods[0]!;
    const labels = metadata?.labels ?? {};
    const near = <T extends KubeObject>(all: readonly T[]): T[] =>
      all.filter((one) => one.metadata?.namespace === namespace);
    const selects = ({ spec: { selector } = {} }: Service): boolean =>
      selector !== undefined && labelSelectorMatcher({ matchLabels: selector }).matches(labels);
    return {
      ...group,
      replicas: object?.spec?.replicas ?? pods.length,
      hasOwnNetwork: spec?.hostNetwork !== true,
      leftOut: whyLeftOut(group, { metadata, spec } as Pod),
      hasBudget: near(objects.budgets).some((one) => labelSelectorMatcher(one.spec?.selector).matches(labels)),
      autoscaler: near(objects.autoscalers).find(
        ({ spec: { scaleTargetRef: to } = {} }) => to?.name === name && to.kind === object?.kind,
      )?.metadata?.name,
      servedPorts: near(objects.services)
        .filter(selects)
        .flatMap((one) => one.spec?.ports ?? [])
        .flatMap(({ port, targetPort = port, protocol = 'TCP' }) => (protocol === 'TCP' ? targetPort : [])),
    };
  });
}

function whyLeftOut({ kind, namespace, object }: Pick<ApplicationWorkload, 'kind' | 'namespace' | 'object'>, pod: Pod) {
  if (namespace === 'kube-system') return 'it belongs to the cluster';
  if (isSparedFromFaults(pod)) return `it has the label ${NO_FAULTS_LABEL}`;
  if (kind === 'job' || (kind === 'pod' && pod.spec?.restartPolicy !== 'Always')) return 'it runs to an end';
  const counts = object?.status as { desiredNumberScheduled?: number; observedGeneration?: number } | undefined;
  return counts?.observedGeneration !== undefined && counts.desiredNumberScheduled === 0
    ? 'it fits no node'
    : undefined;
}
