/** Emits the series of workloads, HorizontalPodAutoscalers and PodDisruptionBudgets. */
import type { CronJob, Job } from '#src/api/objects/jobs.ts';
import type { HorizontalPodAutoscaler } from '#src/api/objects/autoscaling-v2.ts';
import type { DaemonSet, Deployment, ReplicaSet, StatefulSet } from '#src/api/objects/workloads.ts';
import type { PodDisruptionBudget } from '#src/api/objects/policy.ts';
import type { ObjectMeta } from '#src/api/object.ts';
import {
  flagToSampleValue,
  timestampToSeconds,
  emitConditionMetrics,
  emitOwnerMetrics,
  type EmitKubeStateSample,
} from './samples.ts';

type Values = Record<string, number | undefined>;

/** Adds `kube_KIND_FIELD{namespace, KIND}` for each value, and the creation time and generation, which all kinds have. */
function emitAll(
  emit: EmitKubeStateSample,
  kind: string,
  metadata: ObjectMeta,
  values: Values,
): Record<string, string> {
  const labels = { namespace: metadata.namespace ?? '', [kind]: metadata.name ?? '' };
  emit(`kube_${kind}_created`, labels, timestampToSeconds(metadata.creationTimestamp));
  emit(`kube_${kind}_metadata_generation`, labels, metadata.generation);
  for (const [name, value] of Object.entries(values)) emit(`kube_${kind}_${name}`, labels, value);
  return labels;
}

export function emitDeploymentMetrics({ metadata, spec, status }: Deployment, emit: EmitKubeStateSample): void {
  const labels = emitAll(emit, 'deployment', metadata, {
    spec_replicas: spec?.replicas ?? 1,
    spec_paused: flagToSampleValue(spec?.paused),
    status_observed_generation: status?.observedGeneration,
    status_replicas: status?.replicas ?? 0,
    status_replicas_ready: status?.readyReplicas ?? 0,
    status_replicas_available: status?.availableReplicas ?? 0,
    status_replicas_unavailable: status?.unavailableReplicas ?? 0,
    status_replicas_updated: status?.updatedReplicas ?? 0,
  });
  emitConditionMetrics(emit, 'kube_deployment_status_condition', labels, status?.conditions);
}

export function emitReplicaSetMetrics(set: ReplicaSet, emit: EmitKubeStateSample): void {
  const { metadata, spec, status } = set;
  const labels = emitAll(emit, 'replicaset', metadata, {
    spec_replicas: spec?.replicas ?? 1,
    status_replicas: status?.replicas ?? 0,
    status_ready_replicas: status?.readyReplicas ?? 0,
    status_observed_generation: status?.observedGeneration,
  });
  emitOwnerMetrics(emit, 'kube_replicaset_owner', labels, set);
}

export function emitStatefulSetMetrics({ metadata, spec, status }: StatefulSet, emit: EmitKubeStateSample): void {
  const labels = emitAll(emit, 'statefulset', metadata, {
    replicas: spec?.replicas ?? 1,
    status_observed_generation: status?.observedGeneration,
    status_replicas: status?.replicas ?? 0,
    status_replicas_ready: status?.readyReplicas ?? 0,
    status_replicas_available: status?.availableReplicas ?? 0,
    status_replicas_current: status?.currentReplicas ?? 0,
    status_replicas_updated: status?.updatedReplicas ?? 0,
  });
  for (const [name, revision] of Object.entries({ current: status?.currentRevision, update: status?.updateRevision }))
    if (revision !== undefined) emit(`kube_statefulset_status_${name}_revision`, { ...labels, revision }, 1);
}

export function emitDaemonSetMetrics({ metadata, status }: DaemonSet, emit: EmitKubeStateSample): void {
  emitAll(emit, 'daemonset', metadata, {
    status_observed_generation: status?.observedGeneration,
    status_current_number_scheduled: status?.currentNumberScheduled ?? 0,
    status_desired_number_scheduled: status?.desiredNumberScheduled ?? 0,
    status_number_misscheduled: status?.numberMisscheduled ?? 0,
    status_number_ready: status?.numberReady ?? 0,
    status_number_available: status?.numberAvailable ?? 0,
    status_number_unavailable: status?.numberUnavailable ?? 0,
    status_updated_number_scheduled: status?.updatedNumberScheduled ?? 0,
  });
}

export function emitJobMetrics(job: Job, emit: EmitKubeStateSample): void {
  const { metadata, spec, status } = job;
  const labels = { namespace: metadata.namespace ?? '', job_name: metadata.name ?? '' };
  const values: Values = {
    created: timestampToSeconds(metadata.creationTimestamp),
    spec_parallelism: spec?.parallelism,
    spec_completions: spec?.completions,
    status_active: status?.active ?? 0,
    status_succeeded: status?.succeeded ?? 0,
    status_failed: status?.failed ?? 0,
    status_start_time: timestampToSeconds(status?.startTime),
    status_completion_time: timestampToSeconds(status?.completionTime),
  };
  for (const [name, value] of Object.entries(values)) emit(`kube_job_${name}`, labels, value);
  emitOwnerMetrics(emit, 'kube_job_owner', labels, job);
  for (const [type, name] of [
    ['Complete', 'complete'],
    ['Failed', 'failed'],
  ] as const) {
    const condition = status?.conditions?.find((one) => one.type === type)?.status.toLowerCase();
    if (condition !== undefined) emit(`kube_job_${name}`, { ...labels, condition }, 1);
  }
}

export function emitCronJobMetrics({ metadata, spec, status }: CronJob, emit: EmitKubeStateSample): void {
  const labels = emitAll(emit, 'cronjob', metadata, {
    spec_suspend: flagToSampleValue(spec?.suspend),
    status_active: status?.active?.length ?? 0,
    status_last_schedule_time: timestampToSeconds(status?.lastScheduleTime),
    status_last_successful_time: timestampToSeconds(status?.lastSuccessfulTime),
  });
  const { schedule = '', concurrencyPolicy = '' } = spec ?? {};
  emit('kube_cronjob_info', { ...labels, schedule, concurrency_policy: concurrencyPolicy }, 1);
}

export function emitAutoscalerMetrics(
  { metadata, spec, status }: HorizontalPodAutoscaler,
  emit: EmitKubeStateSample,
): void {
  const labels = emitAll(emit, 'horizontalpodautoscaler', metadata, {
    spec_min_replicas: spec?.minReplicas ?? 1,
    spec_max_replicas: spec?.maxReplicas,
    status_current_replicas: status?.currentReplicas ?? 0,
    status_desired_replicas: status?.desiredReplicas ?? 0,
  });
  emitConditionMetrics(emit, 'kube_horizontalpodautoscaler_status_condition', labels, status?.conditions);
}

export function emitDisruptionBudgetMetrics(
  { metadata, status }: PodDisruptionBudget,
  emit: EmitKubeStateSample,
): void {
  emitAll(emit, 'poddisruptionbudget', metadata, {
    status_observed_generation: status?.observedGeneration,
    status_current_healthy: status?.currentHealthy ?? 0,
    status_desired_healthy: status?.desiredHealthy ?? 0,
    status_expected_pods: status?.expectedPods ?? 0,
    status_pod_disruptions_allowed: status?.disruptionsAllowed ?? 0,
  });
}
