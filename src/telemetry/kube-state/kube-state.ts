/**
 * Exposes the state of the cluster's objects as series, with the metric names of kube-state-metrics. Only the leader's
 * node stores them, because its cache is complete. An object is read once per change, and its series are stored at each
 * interval. Pure.
 * Read next: ../cluster/follow.ts (where the objects come from).
 */
import type { KubeObject } from '#src/api/object.ts';
import type { MetricMetadata } from '../scrape/exposition.ts';
import { STALE_MARKER, type SeriesLabels, type MetricSample } from '../series/series.ts';
import * as cluster from './cluster.ts';
import { KUBE_STATE_PRIORITY_LEVELS, kubeStateMetricPriority } from './rank.ts';
import { emitIngressMetrics, emitNetworkPolicyMetrics, emitServiceMetrics } from './services.ts';
import {
  type EmitKubeStateSample,
  flagToSampleValue,
  timestampToSeconds,
  emitOwnerMetrics,
  emitResourceQuantityMetrics,
  emitStateSetMetrics,
} from './samples.ts';
import * as workloads from './workloads.ts';
import type { ContainerStatus, Pod } from '#src/api/objects/pod.ts';

const PHASES = ['Pending', 'Succeeded', 'Failed', 'Running', 'Unknown'];
const ANSWERS = ['true', 'false', 'unknown'];

/** Emits the series of a Pod and its containers. */
function emitPod(pod: Pod, emit: EmitKubeStateSample): void {
  const { metadata, spec, status } = pod;
  const labels = { namespace: metadata.namespace ?? '', pod: metadata.name ?? '', uid: metadata.uid ?? '' };
  const node = spec?.nodeName ?? '';
  const owner = metadata.ownerReferences?.find(({ controller }) => controller);
  emit(
    'kube_pod_info',
    {
      ...labels,
      node,
      host_ip: status?.hostIP ?? '',
      pod_ip: status?.podIP ?? '',
      created_by_kind: owner?.kind ?? '',
      created_by_name: owner?.name ?? '',
      host_network: String(spec?.hostNetwork === true),
      priority_class: spec?.priorityClassName ?? '',
    },
    1,
  );
  emitOwnerMetrics(emit, 'kube_pod_owner', labels, pod);
  emit('kube_pod_created', labels, timestampToSeconds(metadata.creationTimestamp));
  emit('kube_pod_start_time', labels, timestampToSeconds(status?.startTime));
  emit('kube_pod_deletion_timestamp', labels, timestampToSeconds(metadata.deletionTimestamp));
  emitStateSetMetrics(emit, 'kube_pod_status_phase', labels, { label: 'phase', states: PHASES, value: status?.phase });
  for (const [type, name] of [
    ['Ready', 'kube_pod_status_ready'],
    ['PodScheduled', 'kube_pod_status_scheduled'],
  ] as const) {
    const value = status?.conditions?.find((one) => one.type === type)?.status.toLowerCase();
    if (value !== undefined) emitStateSetMetrics(emit, name, labels, { label: 'condition', states: ANSWERS, value });
  }
  const scheduled = status?.conditions?.find(({ type }) => type === 'PodScheduled');
  emit('kube_pod_status_unschedulable', labels, scheduled?.reason === 'Unschedulable' ? 1 : undefined);
  if (status?.reason !== undefined) emit('kube_pod_status_reason', { ...labels, reason: status.reason }, 1);
  for (const volume of spec?.volumes ?? []) {
    const claim = volume.persistentVolumeClaim?.claimName;
    if (claim !== undefined)
      emit(
        'kube_pod_spec_volumes_persistentvolumeclaims_info',
        { ...labels, volume: volume.name, persistentvolumeclaim: claim },
        1,
      );
  }
  for (const [prefix, containers, statuses] of [
    ['kube_pod_container', spec?.containers, status?.containerStatuses],
    ['kube_pod_init_container', spec?.initContainers, status?.initContainerStatuses],
  ] as const) {
    for (const { name, resources } of containers ?? []) {
      const own = { ...labels, container: name, node };
      emitResourceQuantityMetrics(emit, `${prefix}_resource_requests`, own, resources?.requests);
      emitResourceQuantityMetrics(emit, `${prefix}_resource_limits`, own, resources?.limits);
    }
    for (const one of statuses ?? []) emitContainer(emit, prefix, { ...labels, container: one.name }, one);
  }
}

function emitContainer(
  emit: EmitKubeStateSample,
  prefix: string,
  labels: Record<string, string>,
  { state, lastState, ready, restartCount, image, imageID, containerID = '' }: ContainerStatus,
): void {
  emit(`${prefix}_info`, { ...labels, image, image_id: imageID, container_id: containerID }, 1);
  emit(`${prefix}_status_ready`, labels, flagToSampleValue(ready));
  emit(`${prefix}_status_restarts_total`, labels, restartCount);
  emit(`${prefix}_status_running`, labels, flagToSampleValue(state?.running !== undefined));
  emit(`${prefix}_status_waiting`, labels, flagToSampleValue(state?.waiting !== undefined));
  emit(`${prefix}_status_terminated`, labels, flagToSampleValue(state?.terminated !== undefined));
  emit(
    `${prefix}_state_started`,
    labels,
    timestampToSeconds(state?.running?.startedAt ?? state?.terminated?.startedAt),
  );
  const reasons = {
    waiting_reason: state?.waiting?.reason,
    terminated_reason: state?.terminated?.reason,
    last_terminated_reason: lastState?.terminated?.reason,
  };
  for (const [name, reason] of Object.entries(reasons))
    if (reason !== undefined && reason !== '') emit(`${prefix}_status_${name}`, { ...labels, reason }, 1);
  emit(`${prefix}_status_last_terminated_exitcode`, labels, lastState?.terminated?.exitCode);
}

/** The functions that emit an object's series, keyed by resource name. */
const EMITTERS: Readonly<Record<string, (object: never, emit: EmitKubeStateSample) => void>> = {
  pods: emitPod,
  nodes: cluster.emitNodeMetrics,
  namespaces: cluster.emitNamespaceMetrics,
  deployments: workloads.emitDeploymentMetrics,
  replicasets: workloads.emitReplicaSetMetrics,
  statefulsets: workloads.emitStatefulSetMetrics,
  daemonsets: workloads.emitDaemonSetMetrics,
  jobs: workloads.emitJobMetrics,
  cronjobs: workloads.emitCronJobMetrics,
  horizontalpodautoscalers: workloads.emitAutoscalerMetrics,
  poddisruptionbudgets: workloads.emitDisruptionBudgetMetrics,
  persistentvolumeclaims: cluster.emitVolumeClaimMetrics,
  persistentvolumes: cluster.emitPersistentVolumeMetrics,
  storageclasses: cluster.emitStorageClassMetrics,
  resourcequotas: cluster.emitResourceQuotaMetrics,
  configmaps: cluster.emitConfigMapMetrics,
  secrets: cluster.emitSecretMetrics,
  services: emitServiceMetrics,
  ingresses: emitIngressMetrics,
  networkpolicies: emitNetworkPolicyMetrics,
};

export interface KubeStateObjectChange {
  resource: string;
  /** The object's name as NAMESPACE/NAME. */
  key: string;
  /** The object, or undefined when it was deleted. */
  object?: KubeObject;
}

/**
 * The maximum number of kube-state series. It leaves space in the store for other series, and keeps the process within
 * its heap.
 */
export const KUBE_STATE_SERIES_MAX = 80_000;

interface Kept extends MetricSample {
  /** Whether the series was ever stored. A series that was never stored needs no staleness marker. */
  isStored: boolean;
}

export class KubeStateMetrics {
  readonly #common: SeriesLabels;
  readonly #seriesMax: number;
  /** The series of each object, grouped by priority rank. An object has either all of its series or none. */
  readonly #ranks = Array.from({ length: KUBE_STATE_PRIORITY_LEVELS }, () => new Map<string, Map<string, Kept>>());
  #series = 0;
  /** Objects that did not fit, with the number of their series. */
  readonly #omitted = new Map<string, number>();
  #omittedSeries = 0;
  #ended: MetricSample[] = [];

  /**
   * `metadata` is called for all possible metrics at once, so that queries for their types need not wait for the first
   * object.
   */
  constructor(
    common: SeriesLabels,
    metadata: (name: string, about: Partial<MetricMetadata>) => void = () => undefined,
    seriesMax = KUBE_STATE_SERIES_MAX,
  ) {
    this.#common = common;
    this.#seriesMax = seriesMax;
    explainAll(metadata);
  }

  take({ resource, key, object }: KubeStateObjectChange): void {
    const name = `${resource}/${key}`;
    const before = this.#remove(name);
    const now = new Map<string, Kept>();
    if (object !== undefined) {
      const emitted: Parameters<EmitKubeStateSample>[] = [];
      EMITTERS[resource]?.(object as never, (metric, own, value) => {
        if (value !== undefined && !Number.isNaN(value)) emitted.push([metric, own, value]);
      });
      const rank = kubeStateMetricPriority(resource, object);
      if (this.#makeRoom(emitted.length, rank)) {
        for (const [metric, own, value = 0] of emitted) {
          // The store recognizes a series by its labels object, so the old sample is used again.
          const text = `${metric}${JSON.stringify(own)}`;
          const sample = before?.get(text) ?? { labels: this.#labelsOf(metric, own), value, isStored: false };
          sample.value = value;
          now.set(text, sample);
        }
        this.#ranks[rank]?.set(name, now);
        this.#series += now.size;
      } else this.#omit(name, emitted.length);
    }
    for (const [text, sample] of before ?? []) if (!now.has(text)) this.#end(sample);
  }

  /** Describes the objects whose series were omitted because of the limit. Returns undefined if there are none. */
  omitted(): string | undefined {
    if (this.#omitted.size === 0) return undefined;
    const counts = new Map<string, number>();
    for (const name of this.#omitted.keys()) {
      const resource = name.slice(0, name.indexOf('/'));
      counts.set(resource, (counts.get(resource) ?? 0) + 1);
    }
    const list = [...counts].map(([resource, count]) => `${count} ${resource}`).join(', ');
    return `the limit of ${this.#seriesMax} series of objects is reached; left out: ${list}`;
  }

  /**
   * True if all objects that were omitted because of the series limit would fit now. Their series return once the node
   * resends the objects.
   */
  get hasRoomAgain(): boolean {
    return this.#omitted.size > 0 && this.#series + this.#omittedSeries <= this.#seriesMax;
  }

  /**
   * Discards all objects without marking their series stale. Either another node stores them from now on, or this node
   * receives them all again.
   */
  clear(): void {
    for (const objects of this.#ranks) objects.clear();
    this.#omitted.clear();
    this.#series = 0;
    this.#omittedSeries = 0;
    this.#ended = [];
  }

  /**
   * Yields the samples to store now: staleness markers for series that ended since the last call, then the current
   * state, most important first.
   */
  *samples(): Generator<MetricSample> {
    yield* this.#ended;
    this.#ended = [];
    for (const objects of this.#ranks)
      for (const samples of objects.values())
        for (const sample of samples.values()) {
          sample.isStored = true;
          yield sample;
        }
  }

  /** Removes an object and returns the series that it had. */
  #remove(name: string): Map<string, Kept> | undefined {
    this.#omittedSeries -= this.#omitted.get(name) ?? 0;
    this.#omitted.delete(name);
    const objects = this.#ranks.find((one) => one.has(name));
    const samples = objects?.get(name);
    objects?.delete(name);
    this.#series -= samples?.size ?? 0;
    return samples;
  }

  /** Omits less important objects until `count` more series fit. Returns false if that is not possible. */
  #makeRoom(count: number, rank: number): boolean {
    const fits = (): boolean => this.#series + count <= this.#seriesMax;
    for (let lower = KUBE_STATE_PRIORITY_LEVELS - 1; lower > rank && !fits(); lower -= 1)
      for (const [name, samples] of this.#ranks[lower] ?? []) {
        this.#remove(name);
        this.#omit(name, samples.size);
        for (const sample of samples.values()) this.#end(sample);
        if (fits()) break;
      }
    return fits();
  }

  #omit(name: string, count: number): void {
    this.#omitted.set(name, count);
    this.#omittedSeries += count;
  }

  #end({ labels, isStored }: Kept): void {
    if (isStored) this.#ended.push({ labels, value: STALE_MARKER });
  }

  #labelsOf(metric: string, own: SeriesLabels): SeriesLabels {
    // Plain loops, because this runs for some 25 series of each new Pod, and `Object.fromEntries` is slow.
    const labels: Record<string, string> = {};
    for (const name in this.#common)
      if (!(name in own) && this.#common[name] !== '') labels[name] = this.#common[name]!;
    for (const name in own) if (own[name] !== '') labels[name] = own[name]!;
    labels['__name__'] = metric;
    return labels;
  }
}

/** Fields that most kinds have. */
const ALL = 'created metadata_generation';
const OF_CONTAINERS = `info resource_limits resource_requests state_started status_last_terminated_exitcode
    status_last_terminated_reason status_ready status_restarts_total status_running status_terminated status_terminated_reason
    status_waiting status_waiting_reason`;

/** For each kind as spelled in metric names: its display name and its metric suffixes. */
const KINDS: Readonly<Record<string, readonly [called: string, fields: string]>> = {
  configmap: ['ConfigMap', 'created info metadata_resource_version'],
  cronjob: ['CronJob', `${ALL} info spec_suspend status_active status_last_schedule_time status_last_successful_time`],
  daemonset: [
    'DaemonSet',
    `${ALL} status_current_number_scheduled status_desired_number_scheduled status_number_available
    status_number_misscheduled status_number_ready status_number_unavailable status_observed_generation
    status_updated_number_scheduled`,
  ],
  deployment: [
    'Deployment',
    `${ALL} spec_paused spec_replicas status_condition status_observed_generation status_replicas
    status_replicas_available status_replicas_ready status_replicas_unavailable status_replicas_updated`,
  ],
  horizontalpodautoscaler: [
    'HorizontalPodAutoscaler',
    `${ALL} spec_max_replicas spec_min_replicas status_condition status_current_replicas status_desired_replicas`,
  ],
  ingress: ['Ingress', 'created info metadata_resource_version path tls'],
  job: [
    'Job',
    `complete created failed owner spec_completions spec_parallelism status_active status_completion_time status_failed
    status_start_time status_succeeded`,
  ],
  namespace: ['Namespace', 'created status_phase'],
  networkpolicy: ['NetworkPolicy', 'created spec_egress_rules spec_ingress_rules'],
  node: ['Node', 'created info role spec_taint spec_unschedulable status_allocatable status_capacity status_condition'],
  persistentvolume: ['volume', 'capacity_bytes claim_ref info status_phase'],
  persistentvolumeclaim: ['claim', 'access_mode info labels resource_requests_storage_bytes status_phase'],
  pod: [
    'Pod',
    `created deletion_timestamp info owner spec_volumes_persistentvolumeclaims_info start_time status_phase status_ready
    status_reason status_scheduled status_unschedulable`,
  ],
  pod_container: ['container', OF_CONTAINERS],
  pod_init_container: ['init container', OF_CONTAINERS],
  poddisruptionbudget: [
    'PodDisruptionBudget',
    `${ALL} status_current_healthy status_desired_healthy status_expected_pods status_observed_generation
    status_pod_disruptions_allowed`,
  ],
  replicaset: [
    'ReplicaSet',
    `${ALL} owner spec_replicas status_observed_generation status_ready_replicas status_replicas`,
  ],
  // The empty first suffix yields the metric that is named after the kind alone.
  resourcequota: ['ResourceQuota', ' created'],
  secret: ['Secret', 'created info metadata_resource_version owner type'],
  service: ['Service', 'created deletion_timestamp info spec_external_ip spec_type status_load_balancer_ingress'],
  statefulset: [
    'StatefulSet',
    `${ALL} replicas status_current_revision status_observed_generation status_replicas status_replicas_available
    status_replicas_current status_replicas_ready status_replicas_updated status_update_revision`,
  ],
  storageclass: ['StorageClass', 'created info'],
};

/** The help text for each metric suffix. `%` is replaced by the kind. */
const FIELDS: Readonly<Record<string, string>> = {
  '': 'Limits and use of each resource of a %',
  access_mode: 'The ways in which a % may be mounted',
  capacity_bytes: 'Size of a %',
  claim_ref: 'The claim that has a %',
  complete: 'Whether a % has succeeded',
  created: 'Time when a % was created, in seconds since 1970',
  deletion_timestamp: 'Time at which a % is to be gone, in seconds since 1970',
  failed: 'Whether a % has failed',
  info: 'Facts about a %, as labels',
  labels: 'Labels of a % that alerts need',
  metadata_generation: 'Number of the wanted state of a %, which counts its changes',
  metadata_resource_version: 'Version of a %, which grows with each change',
  owner: 'The object to which a % belongs',
  path: 'The paths of a % and what is behind them',
  replicas: 'Pods that a % shall have',
  resource_limits: 'The most that a % may use of a resource',
  resource_requests: 'The amount of a resource that is reserved for a %',
  resource_requests_storage_bytes: 'Size that a % asks for',
  role: 'The roles of a %',
  spec_completions: 'Pods of a % that have to succeed',
  spec_egress_rules: 'Rules of a % for what Pods send',
  spec_external_ip: 'External addresses of a %',
  spec_ingress_rules: 'Rules of a % for what Pods receive',
  spec_max_replicas: 'The most Pods that a % wants',
  spec_min_replicas: 'The fewest Pods that a % wants',
  spec_parallelism: 'Pods of a % that may run at the same time',
  spec_paused: 'Whether the rollout of a % is paused',
  spec_replicas: 'Pods that a % shall have',
  spec_suspend: 'Whether a % is suspended',
  spec_taint: 'The taints of a %',
  spec_type: 'The type of a %',
  spec_unschedulable: 'Whether a % takes no new Pods',
  spec_volumes_persistentvolumeclaims_info: 'The claims that a % uses',
  start_time: 'Time when a % was taken by its node, in seconds since 1970',
  state_started: 'Time when a % was started, in seconds since 1970',
  status_active: 'Running Pods or Jobs of a %',
  status_allocatable: 'The amount of each resource that Pods on a % may use',
  status_capacity: 'The amount of each resource of a %',
  status_completion_time: 'Time when a % was complete, in seconds since 1970',
  status_condition: 'The conditions of a %',
  status_current_healthy: 'Healthy Pods of a %',
  status_current_number_scheduled: 'Nodes that run a Pod of a % and shall',
  status_current_replicas: 'Pods that the workload of a % has',
  status_current_revision: 'The revision that Pods of a % have had',
  status_desired_healthy: 'Healthy Pods that a % needs at least',
  status_desired_number_scheduled: 'Nodes that shall run a Pod of a %',
  status_desired_replicas: 'Pods that a % wants its workload to have',
  status_expected_pods: 'Pods that a % counts',
  status_failed: 'Failed Pods of a %',
  status_last_schedule_time: 'Time when a % created its last Job, in seconds since 1970',
  status_last_successful_time: 'Time when a Job of a % has succeeded last, in seconds since 1970',
  status_last_terminated_exitcode: 'The exit code with which a % ended before it was started again',
  status_last_terminated_reason: 'The reason why a % ended before it was started again',
  status_load_balancer_ingress: 'Addresses at which a % is reached from outside',
  status_number_available: 'Nodes that run an available Pod of a %',
  status_number_misscheduled: 'Nodes that run a Pod of a % and shall not',
  status_number_ready: 'Nodes that run a ready Pod of a %',
  status_number_unavailable: 'Nodes that shall run a Pod of a % and have none available',
  status_observed_generation: 'The wanted state of a % that its controller has seen last',
  status_phase: 'The phase of a %',
  status_pod_disruptions_allowed: 'Pods that a % allows to evict now',
  status_ready: 'Whether a % is ready',
  status_ready_replicas: 'Ready Pods of a %',
  status_reason: 'The reason why a % is in its phase',
  status_replicas: 'Pods of a %',
  status_replicas_available: 'Available Pods of a %',
  status_replicas_current: 'Pods of a % in the revision before the newest',
  status_replicas_ready: 'Ready Pods of a %',
  status_replicas_unavailable: 'Pods that a % lacks or that are not available',
  status_replicas_updated: 'Pods of a % in the newest revision',
  status_restarts_total: 'Times that a % was started again',
  status_running: 'Whether a % runs',
  status_scheduled: 'Whether a node was chosen for a %',
  status_start_time: 'Time when a % was started, in seconds since 1970',
  status_succeeded: 'Pods of a % that have succeeded',
  status_terminated: 'Whether a % has ended',
  status_terminated_reason: 'The reason why a % has ended',
  status_unschedulable: 'Whether no node fits a %',
  status_update_revision: 'The newest revision of a %',
  status_updated_number_scheduled: 'Nodes that run the newest Pod of a %',
  status_waiting: 'Whether a % waits to be started',
  status_waiting_reason: 'The reason why a % waits to be started',
  tls: 'The hosts of a % with a certificate, and its Secret',
  type: 'The type of a %',
};

/** Reports the type and help text of every metric that kube-state can emit. */
function explainAll(emit: (name: string, about: Partial<MetricMetadata>) => void): void {
  for (const [kind, [called, fields]] of Object.entries(KINDS))
    for (const field of fields.split(/\s+/)) {
      const name = field === '' ? `kube_${kind}` : `kube_${kind}_${field}`;
      // In OpenMetrics, kube-state-metrics uses special types for info and state metrics. In the text format and in
      // Prometheus' functions they are gauges.
      const type = name.endsWith('_total') ? 'counter' : 'gauge';
      emit(name, { type, help: FIELDS[field]!.replace('%', called) });
    }
}
