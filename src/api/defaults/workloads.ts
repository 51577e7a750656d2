/** Defaults of workloads. Source: Kubernetes 1.36 pkg/apis/{core,apps,batch,autoscaling}/<version>/defaults.go. */
import type { HorizontalPodAutoscaler as AutoscalerV1 } from '../objects/autoscaling-v1.ts';
import type { HorizontalPodAutoscaler, HPAScalingRules } from '../objects/autoscaling-v2.ts';
import type { PersistentVolumeClaim } from '../objects/storage.ts';
import type { CronJob, Job } from '../objects/jobs.ts';
import type { DaemonSet, PodTemplate, ReplicationController, StatefulSet } from '../objects/workloads.ts';
import { applyPodSpecDefaults } from '../pod-defaults.ts';

/**
 * The backoffLimit that Kubernetes sets for a Job with backoffLimitPerIndex, which means no limit for the Job as a
 * whole.
 */
const BACKOFF_LIMIT_NONE = 2_147_483_647;
const METRICS_ANNOTATION = 'autoscaling.alpha.kubernetes.io/metrics';

function defaultTemplate(template: PodTemplate['template']): void {
  if (template?.spec !== undefined) applyPodSpecDefaults(template.spec, 'template');
}

export function applyPodTemplateDefaults(object: PodTemplate): void {
  defaultTemplate(object.template);
}

export function applyReplicationControllerDefaults(object: ReplicationController): void {
  const spec = object.spec;
  if (spec === undefined) return;
  const labels = spec.template?.metadata?.labels;
  if (labels !== undefined) {
    if (Object.keys(spec.selector ?? {}).length === 0) spec.selector = { ...labels };
    if (Object.keys(object.metadata?.labels ?? {}).length === 0) {
      object.metadata = { ...object.metadata, labels: { ...labels } };
    }
  }
  spec.replicas ??= 1;
  defaultTemplate(spec.template);
}

export function applyStatefulSetDefaults(object: StatefulSet): void {
  const spec = object.spec;
  if (spec === undefined) return;
  spec.podManagementPolicy ??= 'OrderedReady';
  spec.updateStrategy ??= {};
  // As in Kubernetes, `rollingUpdate` and its partition are defaulted only if the strategy has no type. A strategy with
  // only a type, as in most charts, gets no partition, which affects the template from which a lost Pod is recreated
  // during a rollout.
  if (spec.updateStrategy.type === undefined) spec.updateStrategy.rollingUpdate ??= {};
  spec.updateStrategy.type ??= 'RollingUpdate';
  if (spec.updateStrategy.type === 'RollingUpdate' && spec.updateStrategy.rollingUpdate !== undefined)
    spec.updateStrategy.rollingUpdate.partition ??= 0;
  spec.persistentVolumeClaimRetentionPolicy ??= {};
  spec.persistentVolumeClaimRetentionPolicy.whenDeleted ??= 'Retain';
  spec.persistentVolumeClaimRetentionPolicy.whenScaled ??= 'Retain';
  spec.replicas ??= 1;
  spec.revisionHistoryLimit ??= 10;
  defaultTemplate(spec.template);
  for (const claim of spec.volumeClaimTemplates ?? []) {
    claim.apiVersion ??= 'v1';
    claim.kind ??= 'PersistentVolumeClaim';
    applyVolumeClaimDefaults(claim);
  }
}

export function applyVolumeClaimDefaults(claim: PersistentVolumeClaim): void {
  claim.status ??= {};
  claim.status.phase ??= 'Pending';
  if (claim.spec !== undefined) claim.spec.volumeMode ??= 'Filesystem';
}

export function applyDaemonSetDefaults(object: DaemonSet): void {
  const spec = object.spec;
  if (spec === undefined) return;
  spec.updateStrategy ??= {};
  spec.updateStrategy.type ??= 'RollingUpdate';
  if (spec.updateStrategy.type === 'RollingUpdate') {
    spec.updateStrategy.rollingUpdate ??= {};
    spec.updateStrategy.rollingUpdate.maxUnavailable ??= 1;
    spec.updateStrategy.rollingUpdate.maxSurge ??= 0;
  }
  spec.revisionHistoryLimit ??= 10;
  defaultTemplate(spec.template);
}

const defaultedLabels = new WeakSet<object>();

/** Returns true if the Job has no labels, or only those that `applyJobDefaults` has just copied from its template. */
export function jobHasNoOwnLabels({ metadata: { labels = {} } }: Job): boolean {
  return Object.keys(labels).length === 0 || defaultedLabels.has(labels);
}

export function applyJobDefaults(object: Job): void {
  const spec = object.spec;
  if (spec === undefined) return;
  if (spec.completions === undefined && spec.parallelism === undefined) spec.completions = 1;
  spec.parallelism ??= 1;
  spec.backoffLimit ??= spec.backoffLimitPerIndex === undefined ? 6 : BACKOFF_LIMIT_NONE;
  const labels = spec.template?.metadata?.labels;
  if (labels !== undefined && Object.keys(object.metadata?.labels ?? {}).length === 0) {
    const copy = { ...labels };
    defaultedLabels.add(copy);
    object.metadata = { ...object.metadata, labels: copy };
  }
  spec.completionMode ??= 'NonIndexed';
  spec.suspend ??= false;
  spec.manualSelector ??= false;
  spec.podReplacementPolicy ??= spec.podFailurePolicy === undefined ? 'TerminatingOrFailed' : 'Failed';
  for (const rule of spec.podFailurePolicy?.rules ?? []) {
    for (const condition of rule.onPodConditions ?? []) condition.status ||= 'True';
  }
  defaultTemplate(spec.template);
}

export function applyCronJobDefaults(object: CronJob): void {
  const spec = object.spec;
  if (spec === undefined) return;
  spec.concurrencyPolicy ??= 'Allow';
  spec.suspend ??= false;
  spec.successfulJobsHistoryLimit ??= 3;
  spec.failedJobsHistoryLimit ??= 1;
  defaultTemplate(spec.jobTemplate?.spec?.template);
}

export function applyAutoscalerV1Defaults(object: AutoscalerV1): void {
  const spec = object.spec;
  if (spec === undefined) return;
  spec.minReplicas ??= 1;
  // Apply the default metric of autoscaling/v2. A v1 object gets it only if its annotations hold no other metrics.
  if (object.metadata?.annotations?.[METRICS_ANNOTATION] === undefined) spec.targetCPUUtilizationPercentage ??= 80;
}

export function applyAutoscalerV2Defaults(object: HorizontalPodAutoscaler): void {
  const spec = object.spec;
  if (spec === undefined) return;
  spec.minReplicas ??= 1;
  if ((spec.metrics?.length ?? 0) === 0) {
    const target = { type: 'Utilization', averageUtilization: 80 };
    spec.metrics = [{ type: 'Resource', resource: { name: 'cpu', target } }];
  }
  if (spec.behavior === undefined) return;
  const doubling = { type: 'Percent', value: 100, periodSeconds: 15 };
  spec.behavior.scaleUp = scalingRules(spec.behavior.scaleUp, {
    stabilizationWindowSeconds: 0,
    selectPolicy: 'Max',
    policies: [{ type: 'Pods', value: 4, periodSeconds: 15 }, doubling],
  });
  spec.behavior.scaleDown = scalingRules(spec.behavior.scaleDown, { selectPolicy: 'Max', policies: [{ ...doubling }] });
}

function scalingRules(given: HPAScalingRules | undefined, otherwise: HPAScalingRules): HPAScalingRules {
  if (given === undefined) return otherwise;
  given.selectPolicy ??= 'Max';
  given.policies ??= otherwise.policies ?? [];
  if (otherwise.stabilizationWindowSeconds !== undefined) {
    given.stabilizationWindowSeconds ??= otherwise.stabilizationWindowSeconds;
  }
  return given;
}
