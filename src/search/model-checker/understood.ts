/**
 * The API fields that the model checker supports: its models act on them, or the field cannot change whether a Pod is
 * placed, starts or is ready. The verdict names every other field as not modelled, so a new API field is named until it
 * is listed here.
 */
import { findKindByName } from '#src/api/kinds.ts';
import { deepEqual, findCondition, type KubeObject } from '#src/api/object.ts';
import type { HorizontalPodAutoscaler } from '#src/api/objects/autoscaling-v2.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import type { Service } from '#src/api/objects/service.ts';
import { isSameObject, manifestsOfStory } from '#src/sim/story/steps.ts';
import { TOKEN_SECRET_TYPE } from '#src/api/pod-sources.ts';
import { listFieldValues } from '#src/sim/story/field-values.ts';
import type { ActorStory } from './story.ts';
import { bindsClaims } from './volumes.ts';

const setOf = (...lines: string[]): ReadonlySet<string> => new Set(lines.join(' ').split(' '));

const POD_FIELDS = setOf(
  'affinity nodeName nodeSelector overhead preemptionPolicy priority priorityClassName resources schedulerName',
  'schedulingGates tolerations topologySpreadConstraints hostNetwork containers readinessGates restartPolicy volumes',
  'automountServiceAccountToken serviceAccount serviceAccountName terminationGracePeriodSeconds',
  'dnsConfig dnsPolicy enableServiceLinks hostAliases hostname imagePullSecrets subdomain',
);
const CONTAINER_FIELDS = setOf(
  'name image imagePullPolicy command args workingDir env envFrom ports resources volumeMounts',
  'stdin stdinOnce tty terminationMessagePath terminationMessagePolicy',
);
const VOLUME_FIELDS = setOf('name configMap downwardAPI emptyDir persistentVolumeClaim projected secret');
const PROJECTION_FIELDS = setOf('configMap downwardAPI secret serviceAccountToken');
const VARIABLE_FIELDS = setOf('configMapKeyRef fieldRef resourceFieldRef secretKeyRef');
const SERVICE_FIELDS = setOf(
  'selector ports type clusterIP clusterIPs externalName ipFamilies ipFamilyPolicy publishNotReadyAddresses',
  'externalTrafficPolicy internalTrafficPolicy sessionAffinity sessionAffinityConfig',
);
const CLAIM_FIELDS = setOf('accessModes resources volumeMode');
const BOUND_CLAIM_FIELDS = setOf('accessModes resources volumeMode selector storageClassName volumeName');
/**
 * The fields of other kinds' specs. The production controllers act on all of a workload's, but a Job's Pod takes no time
 * and exits only with 0 or 1, so `activeDeadlineSeconds` and `podFailurePolicy` are missing.
 */
const SPEC_FIELDS: Readonly<Record<string, ReadonlySet<string>>> = {
  Deployment: setOf(
    'replicas selector template strategy minReadySeconds revisionHistoryLimit paused progressDeadlineSeconds',
  ),
  ReplicaSet: setOf('replicas selector template minReadySeconds'),
  StatefulSet: setOf(
    'replicas selector template updateStrategy minReadySeconds revisionHistoryLimit serviceName podManagementPolicy',
    'volumeClaimTemplates persistentVolumeClaimRetentionPolicy ordinals',
  ),
  DaemonSet: setOf('selector template updateStrategy minReadySeconds revisionHistoryLimit'),
  Job: setOf(
    'selector manualSelector template parallelism completions completionMode successPolicy suspend',
    'backoffLimit backoffLimitPerIndex maxFailedIndexes podReplacementPolicy ttlSecondsAfterFinished',
  ),
  CronJob: setOf(
    'schedule timeZone startingDeadlineSeconds concurrencyPolicy suspend jobTemplate',
    'successfulJobsHistoryLimit failedJobsHistoryLimit',
  ),
  PodDisruptionBudget: setOf('selector minAvailable maxUnavailable unhealthyPodEvictionPolicy'),
  HorizontalPodAutoscaler: setOf('scaleTargetRef minReplicas maxReplicas metrics behavior'),
  Node: setOf('taints unschedulable podCIDR podCIDRs providerID'),
  PersistentVolume: setOf(
    'capacity accessModes volumeMode storageClassName claimRef nodeAffinity persistentVolumeReclaimPolicy hostPath local',
  ),
};
const METRIC_FIELDS = setOf('type resource containerResource');

/** The kinds that a story may bring although they only are stored. The verdict names them. */
export const STORED_ONLY_KINDS = setOf(
  'Role RoleBinding ClusterRole ClusterRoleBinding Ingress IngressClass NetworkPolicy StorageClass',
  'ValidatingWebhookConfiguration MutatingWebhookConfiguration APIService FlowSchema PriorityLevelConfiguration',
  'CSIDriver Lease PodTemplate',
);

/** Returns the names of what a stored object has, and the search ignores. */
export function listUnmodelled(object: KubeObject, story: ActorStory): string[] {
  const { kind = '', apiVersion = '', spec } = object as KubeObject & { spec?: object };
  // A reconciler's verdict names the kinds on which nothing acts (reconciler/limits.ts).
  if (story.reconciler !== undefined && kind !== 'Pod') return [];
  if (STORED_ONLY_KINDS.has(kind)) return [`the effect of ${kind}`];
  if (findKindByName(apiVersion, kind) === undefined) return [];
  if (Object.hasOwn(SPEC_FIELDS, kind)) {
    const { metrics = [] } = (object as HorizontalPodAutoscaler).spec ?? {};
    return [
      ...othersOf(kind, spec, SPEC_FIELDS[kind]!),
      ...metrics.flatMap((one) => othersOf('metric', one, METRIC_FIELDS)),
    ];
  }
  if (kind === 'PersistentVolumeClaim' && bindsClaims(story)) return othersOf('claim', spec, BOUND_CLAIM_FIELDS);
  if ((object as { type?: string }).type === TOKEN_SECRET_TYPE) return ["the content of a token's Secret"];
  if (kind === 'Pod') return listOfPod(object as Pod);
  if (kind === 'PersistentVolumeClaim') return ['the binding of claims', ...othersOf('claim', spec, CLAIM_FIELDS)];
  if (kind !== 'Service') return [];
  const isBalanced = (object as Service).spec?.type === 'LoadBalancer';
  return [...othersOf('Service', spec, SERVICE_FIELDS), ...(isBalanced ? ["a load balancer's address"] : [])];
}

/** For each kind that exists from the start in the search, the fields by which other objects need one. */
const NEEDED_BY: Readonly<Record<string, readonly string[]>> = {
  Namespace: ['namespace'],
  ServiceAccount: ['serviceAccountName', 'serviceAccount'],
  PriorityClass: ['priorityClassName'],
  CustomResourceDefinition: ['kind'],
};

/** Returns those of such objects that a step creates after something has needed them. `step` counts from 1. */
export function listLateFixedObjects({ setup, steps }: ActorStory): { title: string; step: number }[] {
  return steps.flatMap((step, at) => {
    const earlier = manifestsOfStory({ setup, steps: steps.slice(0, at) });
    return (step.do === 'apply' ? step.objects : []).flatMap((object) => {
      const { kind = '', metadata, spec } = object as KubeObject & { spec?: { names?: { kind: string } } };
      const name = spec?.names?.kind ?? metadata?.name;
      if (!Object.hasOwn(NEEDED_BY, kind) || name === 'default' || earlier.some((one) => isSameObject(one, object)))
        return [];
      return listFieldValues(earlier, ...NEEDED_BY[kind]!).includes(name)
        ? { title: `${kind}/${metadata?.name}`, step: at + 1 }
        : [];
    });
  });
}

/** Returns the names of what follows from a story's steps in a cluster, and not in the search. */
export function listUnmodelledEffects(story: ActorStory): string[] {
  const pods = manifestsOfStory(story).filter(({ kind }) => kind === 'Pod');
  const editsPod =
    pods.some((one, at) =>
      pods.slice(0, at).some((earlier) => isSameObject(one, earlier) && !deepEqual(one, earlier)),
    ) ||
    story.steps.some(
      (step) =>
        step.do === 'patch' &&
        step.target.startsWith('Pod/') &&
        listFieldValues(JSON.parse(step.patch), 'image').length > 0,
    );
  const deletesNode = story.steps.some((step) => step.do === 'delete' && step.target.startsWith('Node/'));
  return [
    ...listLateFixedObjects(story).map(({ title, step }) => `the absence of ${title} before step ${step}`),
    ...(editsPod ? ['the restart of a container whose image changes'] : []),
    ...(deletesNode ? ['the removal of the Pods of a deleted Node'] : []),
  ];
}

function listOfPod({ spec, status }: Pod): string[] {
  const { containers = [], volumes = [], nodeName } = spec ?? {};
  const isPinned = nodeName !== undefined && findCondition(status?.conditions, 'PodScheduled') === undefined;
  return [
    ...othersOf('Pod', spec, POD_FIELDS),
    ...(isPinned ? ["the kubelet's admission of a Pod with nodeName"] : []),
    ...containers.flatMap((one) => othersOf('container', one, CONTAINER_FIELDS)),
    ...containers.flatMap(({ env = [] }) => env.flatMap((one) => othersOf('env', one.valueFrom, VARIABLE_FIELDS))),
    ...volumes.flatMap((one) => othersOf('volume', one, VOLUME_FIELDS)),
    ...volumes
      .flatMap((one) => one.projected?.sources ?? [])
      .flatMap((one) => othersOf('volume', one, PROJECTION_FIELDS)),
  ];
}

function othersOf(owner: string, fields: object | undefined, understood: ReadonlySet<string>): string[] {
  // The API's defaults include empty values, such as `securityContext: {}`.
  const isEmpty = (value: unknown): boolean => typeof value === 'object' && Object.keys(value ?? {}).length === 0;
  return Object.entries(fields ?? {}).flatMap(([name, value]) =>
    understood.has(name) || isEmpty(value) ? [] : `${owner}.${name}`,
  );
}
