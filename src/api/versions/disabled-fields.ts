/**
 * The fields of features that are off by default in the Kubernetes that we serve. As there, a client may send them, and
 * they are never stored. Alpha fields that earlier releases have stored are not in this table, and stay as they are.
 */
import { FieldSearch } from './field-search.ts';

export interface DisabledField {
  readonly gate: string;
  /**
   * Set if the field protects something, to what the user can do instead. Such a field is rejected, because the Pod
   * would otherwise run with less protection than its author asked for.
   */
  readonly instead?: string;
}

const ofGate = (gate: string, ...fields: string[]): Record<string, DisabledField> =>
  Object.fromEntries(fields.map((field) => [field, { gate }]));

export const DISABLED_FIELDS: Readonly<Record<string, DisabledField>> = {
  'core.v1.VolumeMount.bindMountOptions': {
    gate: 'VolumeBindMountOptions',
    instead: 'remove it if the container may mount the volume without these options',
  },
  'core.v1.EmptyDirVolumeSource.mode': {
    gate: 'EmptyDirVolumeMode',
    instead: 'remove it, and set the mode in an init container',
  },
  ...ofGate(
    'AtomicWriteVolumeUserFields',
    'core.v1.ClusterTrustBundleProjection.user',
    'core.v1.ConfigMapVolumeSource.defaultUser',
    'core.v1.DownwardAPIVolumeFile.user',
    'core.v1.DownwardAPIVolumeSource.defaultUser',
    'core.v1.KeyToPath.user',
    'core.v1.PodCertificateProjection.user',
    'core.v1.ProjectedVolumeSource.defaultUser',
    'core.v1.SecretVolumeSource.defaultUser',
    'core.v1.ServiceAccountTokenProjection.user',
  ),
  ...ofGate('APIServerWebhookAuthenticationToken', 'authentication.v1.TokenRequestSpec.attestations'),
  ...ofGate(
    'CSIVolumeHealth',
    'core.v1.PersistentVolumeClaimStatus.healthStatus',
    'core.v1.PodStatus.volumeHealth',
    'storage.v1.CSINode.status',
  ),
  ...ofGate(
    'DRADerivedAttributes',
    'resource.v1.DeviceSubRequest.derivedAttributes',
    'resource.v1.ExactDeviceRequest.derivedAttributes',
  ),
  ...ofGate('DRADeviceCompatibilityGroups', 'resource.v1.DeviceCounterConsumption.compatibilityGroups'),
  ...ofGate(
    'DRANodeAllocatableResources',
    'core.v1.NodeAllocatableResourceClaimStatus.mapping',
    'core.v1.NodeAllocatableResourceClaimStatus.overhead',
    'resource.v1.Device.nodeAllocatableResources',
  ),
  ...ofGate(
    'DRAOptionalNodeOperations',
    'resource.v1.DeviceRequestAllocationResult.skipNodeOperations',
    'resource.v1.ResourceSliceSpec.skipNodeOperations',
  ),
  ...ofGate('DRAPartitionableDevicesType', 'resource.v1.ResourceSliceSpec.partitionTypeAttribute'),
  ...ofGate('EvictionRequestAPI', 'core.v1.PodSpec.evictionResponders'),
  ...ofGate('GRPCContainerProbeTLS', 'core.v1.GRPCAction.mode'),
  ...ofGate('H2CContainerProbe', 'core.v1.HTTPGetAction.protocol'),
  ...ofGate('InPlacePodVerticalScalingSchedulerPreemption', 'core.v1.NodeSpec.podPreemptionPolicy'),
  ...ofGate('WorkloadWithJob', 'batch.v1.JobSpec.scheduling'),
};

export const DISABLED_FIELD_SEARCH = new FieldSearch(DISABLED_FIELDS);
