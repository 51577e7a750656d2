/** Emits the series of workloads, HorizontalPodAutoscalers and PodDisruptionBudgets. */
import type { CronJob, Job } from '#src/api/objects/jobs.ts';
import { nextCronTime } from '#src/api/cron-times.ts';
import { parseCron } from '#src/api/cron.ts';
import type { HorizontalPodAutoscaler, MetricValueStatus } from '#src/api/objects/autoscaling-v2.ts';
import type { DaemonSet, Deployment, ReplicaSet, StatefulSet } from '#src/api/objects/workloads.ts';
import type { PodDisruptionBudget } from '#src/api/objects/policy.ts';
import type { ObjectMeta } from '#src/api/object.ts';
import { resolvePercent } from '#src/api/int-or-string.ts';
import {
  CONDITION_STATES,
  flagToSampleValue,
  quantityToSampleValue,
  emitStateSetMetrics,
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
  const podsOf = (amount: number | string | undefined, rounding: 'up' | 'down'): number | undefined =>
    amount === undefined ? undefined : resolvePercent(amount, spec?.replicas ?? 1, rounding);
  const labels = emitAll(emit, 'deployment', metadata, {
    spec_replicas: spec?.replicas ?? 1,
    spec_strategy_rollingupdate_max_surge: podsOf(spec?.strategy?.rollingUpdate?.maxSurge, 'up'),
    spec_strategy_rollingupdate_max_unavailable: podsOf(spec?.strategy?.rollingUpdate?.maxUnavailable, 'down'),
    spec_paused: flagToSampleValue(spec?.paused),
    status_observed_generation: status?.observedGeneration,
    status_replicas: status?.replicas ?? 0,
    status_replicas_ready: status?.readyReplicas ?? 0,
    status_replicas_available: status?.availableReplicas ?? 0,
    status_replicas_unavailable: status?.unavailableReplicas ?? 0,
    status_replicas_updated: status?.updatedReplicas ?? 0,
  });
  emitConditionMetrics(emit, 'kube_deployment_status_condition', labels, status?.conditions, { hasReason: true });
}

export function emitReplicaSetMetrics(set: ReplicaSet, emit: EmitKubeStateSample): void {
  const { metadata, spec, status } = set;
  const labels = emitAll(emit, 'replicaset', metadata, {
    spec_replicas: spec?.replicas ?? 1,
    status_replicas: status?.replicas ?? 0,
    status_fully_labeled_replicas: status?.fullyLabeledReplicas ?? 0,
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
    info: 1,
    spec_active_deadline_seconds: spec?.activeDeadlineSeconds,
    spec_parallelism: spec?.parallelism,
    spec_completions: spec?.completions,
    status_active: status?.active ?? 0,
    status_succeeded: status?.succeeded ?? 0,
    status_start_time: timestampToSeconds(status?.startTime),
    status_completion_time: timestampToSeconds(status?.completionTime),
  };
  for (const [name, value] of Object.entries(values)) emit(`kube_job_${name}`, labels, value);
  const { reason = '' } = status?.conditions?.find(({ type }) => type === 'Failed') ?? {};
  emit('kube_job_status_failed', { ...labels, reason }, status?.failed ?? 0);
  emitOwnerMetrics(emit, 'kube_job_owner', labels, job);
  for (const [type, name] of [
    ['Complete', 'complete'],
    ['Failed', 'failed'],
  ] as const) {
    const value = status?.conditions?.find((one) => one.type === type)?.status.toLowerCase();
    if (value !== undefined)
      emitStateSetMetrics(emit, `kube_job_${name}`, labels, { label: 'condition', states: CONDITION_STATES, value });
  }
}

export function emitCronJobMetrics(cronJob: CronJob, emit: EmitKubeStateSample): void {
  const { metadata, spec, status } = cronJob;
  const labels = emitAll(emit, 'cronjob', metadata, {
    next_schedule_time: nextScheduleSeconds(cronJob),
    spec_failed_job_history_limit: spec?.failedJobsHistoryLimit,
    spec_starting_deadline_seconds: spec?.startingDeadlineSeconds,
    spec_successful_job_history_limit: spec?.successfulJobsHistoryLimit,
    spec_suspend: flagToSampleValue(spec?.suspend),
    status_active: status?.active?.length ?? 0,
    status_last_schedule_time: timestampToSeconds(status?.lastScheduleTime),
    status_last_successful_time: timestampToSeconds(status?.lastSuccessfulTime),
  });
  const { schedule = '', concurrencyPolicy = '', timeZone = 'local' } = spec ?? {};
  emit('kube_cronjob_info', { ...labels, schedule, concurrency_policy: concurrencyPolicy, timezone: timeZone }, 1);
}

/** The first scheduled time after the last run. It lies in the past if a run was missed, which is what alerts look for. */
function nextScheduleSeconds({ metadata, spec, status }: CronJob): number | undefined {
  if (spec === undefined || spec.suspend === true) return undefined;
  const lastMs = Date.parse(status?.lastScheduleTime ?? metadata.creationTimestamp ?? '');
  try {
    const nextMs = Number.isNaN(lastMs) ? undefined : nextCronTime(parseCron(spec.schedule), lastMs, spec.timeZone);
    return nextMs === undefined ? undefined : Math.floor(nextMs / 1000);
  } catch {
    return undefined; // The CronJob controller reports an invalid schedule or time zone.
  }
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
  const { apiVersion = '', kind = '', name = '' } = spec?.scaleTargetRef ?? {};
  const target = { scaletargetref_api_version: apiVersion, scaletargetref_kind: kind, scaletargetref_name: name };
  emit('kube_horizontalpodautoscaler_info', { ...labels, ...target }, 1);
  for (const [family, metrics] of [
    ['kube_horizontalpodautoscaler_spec_target_metric', spec?.metrics],
    ['kube_horizontalpodautoscaler_status_target_metric', status?.currentMetrics],
  ] as const)
    for (const { resource, containerResource, pods, object, external } of metrics ?? []) {
      const source: AutoscalerMetric = resource ?? containerResource ?? pods ?? object ?? external ?? {};
      const { value, averageValue, averageUtilization } = source.target ?? source.current ?? {};
      const own = {
        ...labels,
        metric_name: source.metric?.name ?? source.name ?? '',
        container: source.container ?? '',
      };
      emit(family, { ...own, metric_target_type: 'value' }, quantityToSampleValue(value));
      emit(family, { ...own, metric_target_type: 'average' }, quantityToSampleValue(averageValue));
      emit(family, { ...own, metric_target_type: 'utilization' }, averageUtilization);
    }
}

/** What the five types of an autoscaler's metrics have in common, in its spec (`target`) and its status (`current`). */
interface AutoscalerMetric {
  name?: string;
  container?: string;
  metric?: { name: string };
  target?: MetricValueStatus;
  current?: MetricValueStatus;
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
