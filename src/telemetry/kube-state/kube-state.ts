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
import { describeKubeStateFamilies } from './families.ts';
import { KUBE_STATE_PRIORITY_LEVELS, kubeStateMetricPriority } from './rank.ts';
import { emitIngressMetrics, emitNetworkPolicyMetrics, emitServiceMetrics } from './services.ts';
import {
  CONDITION_STATES,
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
    if (value !== undefined)
      emitStateSetMetrics(emit, name, labels, { label: 'condition', states: CONDITION_STATES, value });
  }
  const scheduled = status?.conditions?.find(({ type }) => type === 'PodScheduled');
  emit('kube_pod_status_unschedulable', labels, scheduled?.reason === 'Unschedulable' ? 1 : undefined);
  if (status?.reason !== undefined) emit('kube_pod_status_reason', { ...labels, reason: status.reason }, 1);
  // Only the Pod's own class gets a series: Pods are what reaches the limit of series first.
  if (status?.qosClass !== undefined) emit('kube_pod_status_qos_class', { ...labels, qos_class: status.qosClass }, 1);
  const ends = (status?.containerStatuses ?? []).flatMap(
    ({ state }) => timestampToSeconds(state?.terminated?.finishedAt) ?? [],
  );
  emit('kube_pod_completion_time', labels, ends.length === 0 ? undefined : Math.max(...ends));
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
  emit(`${prefix}_status_last_terminated_timestamp`, labels, timestampToSeconds(lastState?.terminated?.finishedAt));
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
    describeKubeStateFamilies(metadata);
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
