/**
 * Emits the series of Nodes, Namespaces, ResourceQuotas, ConfigMaps, Secrets, PersistentVolumes, PersistentVolumeClaims
 * and StorageClasses.
 */
import type { KubeObject, ObjectMeta } from '#src/api/object.ts';
import type { Namespace } from '#src/api/objects/namespace.ts';
import type { Node } from '#src/api/objects/node.ts';
import type { ResourceQuota } from '#src/api/objects/policy.ts';
import type { PersistentVolume, PersistentVolumeClaim, StorageClass } from '#src/api/objects/storage.ts';
import {
  quantityToSampleValue,
  flagToSampleValue,
  timestampToSeconds,
  emitConditionMetrics,
  emitOwnerMetrics,
  emitResourceQuantityMetrics,
  emitStateSetMetrics,
  emitResourceVersionMetric,
  type EmitKubeStateSample,
} from './samples.ts';

const ROLE = 'node-role.kubernetes.io/';
/** Free-space alerts ignore a PersistentVolumeClaim that has this label set to `true`. */
const EXCLUDED = 'excluded-from-alerts';

export function emitNodeMetrics({ metadata, spec, status }: Node, emit: EmitKubeStateSample): void {
  const labels = { node: metadata.name ?? '' };
  const {
    kernelVersion = '',
    osImage = '',
    containerRuntimeVersion = '',
    kubeletVersion = '',
  } = status?.nodeInfo ?? {};
  emit(
    'kube_node_info',
    {
      ...labels,
      kernel_version: kernelVersion,
      os_image: osImage,
      container_runtime_version: containerRuntimeVersion,
      kubelet_version: kubeletVersion,
      internal_ip: status?.addresses?.find(({ type }) => type === 'InternalIP')?.address ?? '',
      pod_cidr: spec?.podCIDR ?? '',
      provider_id: spec?.providerID ?? '',
      system_uuid: status?.nodeInfo?.systemUUID ?? '',
    },
    1,
  );
  emit('kube_node_created', labels, timestampToSeconds(metadata.creationTimestamp));
  for (const { type, address } of status?.addresses ?? [])
    emit('kube_node_status_addresses', { ...labels, type, address }, 1);
  emit('kube_node_spec_unschedulable', labels, flagToSampleValue(spec?.unschedulable));
  for (const { key, value = '', effect } of spec?.taints ?? [])
    emit('kube_node_spec_taint', { ...labels, key, value, effect }, 1);
  for (const name of Object.keys(metadata.labels ?? {}))
    if (name.startsWith(ROLE)) emit('kube_node_role', { ...labels, role: name.slice(ROLE.length) }, 1);
  emitConditionMetrics(emit, 'kube_node_status_condition', labels, status?.conditions);
  emitResourceQuantityMetrics(emit, 'kube_node_status_capacity', labels, status?.capacity);
  emitResourceQuantityMetrics(emit, 'kube_node_status_allocatable', labels, status?.allocatable);
}

export function emitNamespaceMetrics({ metadata, status }: Namespace, emit: EmitKubeStateSample): void {
  const labels = { namespace: metadata.name ?? '' };
  emit('kube_namespace_created', labels, timestampToSeconds(metadata.creationTimestamp));
  emitStateSetMetrics(emit, 'kube_namespace_status_phase', labels, {
    label: 'phase',
    states: ['Active', 'Terminating'],
    value: status?.phase,
  });
}

export function emitVolumeClaimMetrics(
  { metadata, spec, status }: PersistentVolumeClaim,
  emit: EmitKubeStateSample,
): void {
  const labels = { namespace: metadata.namespace ?? '', persistentvolumeclaim: metadata.name ?? '' };
  const { storageClassName = '', volumeName = '', volumeMode = '', resources } = spec ?? {};
  emit(
    'kube_persistentvolumeclaim_info',
    { ...labels, storageclass: storageClassName, volumename: volumeName, volumemode: volumeMode },
    1,
  );
  emit('kube_persistentvolumeclaim_created', labels, timestampToSeconds(metadata.creationTimestamp));
  emitConditionMetrics(emit, 'kube_persistentvolumeclaim_status_condition', labels, status?.conditions);
  const excluded = metadata.labels?.[EXCLUDED];
  if (excluded !== undefined)
    emit('kube_persistentvolumeclaim_labels', { ...labels, label_excluded_from_alerts: excluded }, 1);
  for (const mode of spec?.accessModes ?? [])
    emit('kube_persistentvolumeclaim_access_mode', { ...labels, access_mode: mode }, 1);
  const requested = quantityToSampleValue(resources?.requests?.['storage']);
  emit('kube_persistentvolumeclaim_resource_requests_storage_bytes', labels, requested);
  emitStateSetMetrics(emit, 'kube_persistentvolumeclaim_status_phase', labels, {
    label: 'phase',
    states: ['Lost', 'Bound', 'Pending'],
    value: status?.phase,
  });
}

export function emitPersistentVolumeMetrics(
  { metadata, spec, status }: PersistentVolume,
  emit: EmitKubeStateSample,
): void {
  const labels = { persistentvolume: metadata.name ?? '' };
  emit(
    'kube_persistentvolume_info',
    {
      ...labels,
      storageclass: spec?.storageClassName ?? '',
      reclaim_policy: spec?.persistentVolumeReclaimPolicy ?? '',
      csi_driver: spec?.csi?.driver ?? '',
      csi_volume_handle: spec?.csi?.volumeHandle ?? '',
      local_path: spec?.local?.path ?? '',
      host_path: spec?.hostPath?.path ?? '',
    },
    1,
  );
  emit('kube_persistentvolume_created', labels, timestampToSeconds(metadata.creationTimestamp));
  emit('kube_persistentvolume_capacity_bytes', labels, quantityToSampleValue(spec?.capacity?.['storage']));
  if (spec?.claimRef !== undefined)
    emit(
      'kube_persistentvolume_claim_ref',
      { ...labels, claim_namespace: spec.claimRef.namespace ?? '', name: spec.claimRef.name ?? '' },
      1,
    );
  emitStateSetMetrics(emit, 'kube_persistentvolume_status_phase', labels, {
    label: 'phase',
    states: ['Pending', 'Available', 'Bound', 'Released', 'Failed'],
    value: status?.phase,
  });
}

export function emitResourceQuotaMetrics({ metadata, status }: ResourceQuota, emit: EmitKubeStateSample): void {
  const labels = { namespace: metadata.namespace ?? '', resourcequota: metadata.name ?? '' };
  emit('kube_resourcequota_created', labels, timestampToSeconds(metadata.creationTimestamp));
  for (const type of ['hard', 'used'] as const)
    for (const [resource, amount] of Object.entries(status?.[type] ?? {}))
      emit('kube_resourcequota', { ...labels, resource, type }, quantityToSampleValue(amount));
}

export function emitStorageClassMetrics(object: StorageClass, emit: EmitKubeStateSample): void {
  const { metadata, provisioner, reclaimPolicy = '', volumeBindingMode = '' } = object;
  const labels = { storageclass: metadata.name ?? '' };
  const settings = { provisioner, reclaim_policy: reclaimPolicy, volume_binding_mode: volumeBindingMode };
  emit('kube_storageclass_info', { ...labels, ...settings }, 1);
  emit('kube_storageclass_created', labels, timestampToSeconds(metadata.creationTimestamp));
}

/** A ConfigMap or Secret without its content. The telemetry process receives only the metadata and a Secret's type. */
type Named = KubeObject & { metadata: ObjectMeta; type?: string };

export function emitConfigMapMetrics({ metadata }: Named, emit: EmitKubeStateSample): void {
  const labels = { namespace: metadata.namespace ?? '', configmap: metadata.name ?? '' };
  emit('kube_configmap_info', labels, 1);
  emit('kube_configmap_created', labels, timestampToSeconds(metadata.creationTimestamp));
  emitResourceVersionMetric(emit, 'kube_configmap', labels, metadata);
}

export function emitSecretMetrics(object: Named, emit: EmitKubeStateSample): void {
  const { metadata, type = 'Opaque' } = object;
  const labels = { namespace: metadata.namespace ?? '', secret: metadata.name ?? '' };
  emit('kube_secret_info', labels, 1);
  emit('kube_secret_type', { ...labels, type }, 1);
  emit('kube_secret_created', labels, timestampToSeconds(metadata.creationTimestamp));
  emitResourceVersionMetric(emit, 'kube_secret', labels, metadata);
  emitOwnerMetrics(emit, 'kube_secret_owner', labels, object);
}
