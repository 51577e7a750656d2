/**
 * The fields of features that are off by default in the Kubernetes that we serve. As there, a client may send them, and
 * they are never stored. Alpha fields that earlier releases have stored are not in this table, and stay as they are.
 * A feature whose default is not confirmed counts as off; docs/LIMITS.md names those.
 */
import { FieldSearch } from './field-search.ts';

export interface DisabledField {
  /** The feature gate, or the proposal if the name of its gate is not known. */
  readonly gate: string;
  /**
   * Set if the field protects something, to what the user can do instead. Such a field is rejected, because the Pod
   * would otherwise run with less protection than its author asked for.
   */
  readonly instead?: string;
  /** A value that asks for what happens anyway, and so is dropped even if the field protects something. */
  readonly harmless?: string;
}

const ofGate = (gate: string, ...fields: string[]): Record<string, DisabledField> =>
  Object.fromEntries(fields.map((field) => [field, { gate }]));

const CGROUP_NAMESPACE: DisabledField = {
  gate: 'CgroupNamespacesSupport',
  instead: 'remove it if the container engine may choose the cgroup namespace',
};
/** Without these fields, the scheduler would hand out more of a shared counter than there is. */
const SHARED_CAPACITY: DisabledField = {
  gate: 'DRASharedConsumableCapacity',
  instead: 'remove it, and let each device consume a fixed value',
};

export const DISABLED_FIELDS: Readonly<Record<string, DisabledField>> = {
  'core.v1.VolumeMount.bindMountOptions': {
    gate: 'VolumeBindMountOptions',
    instead: 'remove it if the container may mount the volume without these options',
  },
  'core.v1.EmptyDirVolumeSource.mode': {
    gate: 'EmptyDirVolumeMode',
    instead: 'remove it, and set the mode in an init container',
  },
  'core.v1.PodSpec.podNetwork': {
    gate: 'NetworkIsolatedPods',
    instead: 'remove it, and isolate the Pod with a NetworkPolicy',
    harmless: 'Default',
  },
  'core.v1.SeccompProfile.oci': {
    gate: 'SecurityProfileOCI',
    instead: 'put the profile on the nodes, and use the type Localhost',
  },
  'core.v1.SecurityContext.cgroupOptions': {
    gate: 'CgroupOptions',
    instead: 'remove it if the container engine may choose how cgroups are mounted',
  },
  'core.v1.Container.hostCgroupNamespace': CGROUP_NAMESPACE,
  'core.v1.EphemeralContainer.hostCgroupNamespace': CGROUP_NAMESPACE,
  'resource.v1.Counter.consumptionPolicy': SHARED_CAPACITY,
  'resource.v1.CounterRequirement.valueFrom': SHARED_CAPACITY,
  ...ofGate(CGROUP_NAMESPACE.gate, 'core.v1.NodeRuntimeHandlerFeatures.cgroupNamespaces'),
  ...ofGate(SHARED_CAPACITY.gate, 'resource.v1.DeviceRequestAllocationResult.consumedCounters'),
  ...ofGate('APIServerWebhookAuthenticationToken', 'authentication.v1.TokenRequestSpec.attestations'),
  ...ofGate(
    'ConditionalAuthorization',
    'authorization.v1.SelfSubjectAccessReviewSpec.authorizationOptions',
    'authorization.v1.SubjectAccessReviewSpec.authorizationOptions',
    'authorization.v1.SubjectAccessReviewStatus.conditionalDecision',
  ),
  ...ofGate('CSIControllerGetNodeInfo', 'storage.v1.CSINodeSpec.driverRegistrations'),
  ...ofGate(
    'CSIVolumeHealth',
    'core.v1.PersistentVolumeClaimStatus.healthStatus',
    'core.v1.PodStatus.volumeHealth',
    'core.v1.PodStatus.volumeStatuses',
    'storage.v1.CSINode.status',
  ),
  ...ofGate(
    'DRADerivedAttributes',
    'resource.v1.DeviceSubRequest.derivedAttributes',
    'resource.v1.ExactDeviceRequest.derivedAttributes',
  ),
  ...ofGate('DRADeviceCompatibilityGroups', 'resource.v1.DeviceCounterConsumption.compatibilityGroups'),
  ...ofGate('DRAExtendedResourceCapacity', 'resource.v1.DeviceClassSpec.extendedResourceRequest'),
  ...ofGate(
    'DRANodeAllocatableResources',
    'core.v1.NodeAllocatableResourceClaimStatus.mapping',
    'core.v1.NodeAllocatableResourceClaimStatus.overhead',
    'core.v1.PodStatus.extraNodeAllocatableResources',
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
  ...ofGate('PodFailurePolicyName', 'batch.v1.PodFailurePolicyRule.name'),
  ...ofGate('WorkloadWithDeployment', 'apps.v1.DeploymentSpec.scheduling'),
  ...ofGate('WorkloadWithJob', 'batch.v1.JobSpec.scheduling'),
};

export const DISABLED_FIELD_SEARCH = new FieldSearch(DISABLED_FIELDS);

/** For requests that are answered and never stored. Changes the request in place. */
export function deleteDisabledFields(typeName: string, request: object): void {
  for (const { parent, name } of DISABLED_FIELD_SEARCH.find(typeName, request)) delete parent[name];
}
