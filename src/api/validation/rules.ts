/** Assigns the validation rules to kinds. For a kind without rules only the metadata is checked. */
import type { ApiKind } from '../kind.ts';
import type { KubeObject } from '../object.ts';
import type { Ingress } from '../objects/networking.ts';
import type { Pod } from '../objects/pod.ts';
import type { EndpointSlice } from '../objects/service.ts';
import * as access from './access.ts';
import * as admission from './admission.ts';
import * as autoscaling from './autoscaling.ts';
import * as batch from './batch.ts';
import type { ValidationCauses } from './causes.ts';
import * as core from './core.ts';
import * as devices from './devices.ts';
import * as flowcontrol from './flowcontrol.ts';
import * as networking from './networking.ts';
import { validatePod, validatePodUpdate } from './pod.ts';
import * as policy from './policy.ts';
import * as services from './service.ts';
import * as storage from './storage.ts';
import * as workloads from './workloads.ts';
import { validateDeployment, validateReplicaSet, validateSelectorUpdate } from './apps.ts';

/** `always` checks new and changed objects, `create` only new ones; `update` compares an object with its old state. */
export interface KindValidators {
  readonly always?: (causes: ValidationCauses, object: never) => void;
  readonly create?: (causes: ValidationCauses, object: never) => void;
  readonly update?: (causes: ValidationCauses, updated: never, current: never) => void;
  /** The validators for subresource writes. For other subresources only the metadata is checked. */
  readonly status?: (causes: ValidationCauses, updated: never, current: never) => void;
  readonly approval?: (causes: ValidationCauses, updated: never, current: never) => void;
}

const RBAC = 'rbac.authorization.k8s.io/v1';
const NETWORKING = 'networking.k8s.io/v1';
const STORAGE = 'storage.k8s.io/v1';
const ADMISSION = 'admissionregistration.k8s.io/v1';
const DEVICES = 'resource.k8s.io/v1';
const FLOW = 'flowcontrol.apiserver.k8s.io/v1';

export const KIND_VALIDATORS: Record<string, KindValidators> = {
  'v1 Pod': {
    always: validatePod,
    create: (causes: ValidationCauses, { spec }: Pod) => {
      if ((spec?.ephemeralContainers ?? []).length > 0)
        causes.forbidden('spec.ephemeralContainers', 'cannot be set on create');
    },
    update: validatePodUpdate,
  },
  'v1 Service': {
    always: services.validateService,
    update: services.validateServiceUpdate,
    status: services.validateServiceStatus,
  },
  'v1 Endpoints': { always: services.validateEndpoints },
  'v1 ConfigMap': { always: core.validateConfigMap, update: core.validateConfigMapUpdate },
  'v1 Secret': { always: core.validateSecret, update: core.validateSecretUpdate },
  'v1 Node': { always: core.validateNode, update: core.validateNodeUpdate },
  'v1 Event': { always: core.validateEvent },
  'apps/v1 Deployment': { always: validateDeployment, update: validateSelectorUpdate },
  'apps/v1 ReplicaSet': { always: validateReplicaSet, update: validateSelectorUpdate },
  'discovery.k8s.io/v1 EndpointSlice': {
    always: services.validateEndpointSlice,
    update: (causes: ValidationCauses, updated: EndpointSlice, current: EndpointSlice) => {
      causes.unchanged('addressType', updated.addressType, current.addressType, '');
    },
  },
  'coordination.k8s.io/v1 Lease': { always: core.validateLease },
  'v1 PodTemplate': { always: workloads.validatePodTemplateObject },
  'v1 ReplicationController': { always: workloads.validateReplicationController },
  'v1 PersistentVolumeClaim': { always: storage.validateVolumeClaim, update: storage.validateClaimUpdate },
  'v1 PersistentVolume': { always: storage.validatePersistentVolume, update: storage.validateVolumeUpdate },
  'v1 LimitRange': { always: policy.validateLimitRange },
  'v1 ResourceQuota': { always: policy.validateQuota, update: policy.validateQuotaUpdate },
  'apps/v1 StatefulSet': { always: workloads.validateStatefulSet, update: workloads.validateStatefulSetUpdate },
  'apps/v1 DaemonSet': { always: workloads.validateDaemonSet, update: validateSelectorUpdate },
  'apps/v1 ControllerRevision': {
    always: workloads.validateControllerRevision,
    update: workloads.validateControllerRevisionUpdate,
  },
  'batch/v1 Job': {
    always: batch.validateJob,
    create: batch.validatePrefixedJobLabels,
    update: batch.validateJobUpdate,
  },
  'batch/v1 CronJob': { always: batch.validateCronJob },
  'autoscaling/v1 HorizontalPodAutoscaler': { always: autoscaling.validateAutoscalerV1 },
  'autoscaling/v2 HorizontalPodAutoscaler': { always: autoscaling.validateAutoscaler },
  'policy/v1 PodDisruptionBudget': { always: policy.validateDisruptionBudget },
  [`${NETWORKING} Ingress`]: {
    always: networking.validateIngress,
    create: (causes: ValidationCauses, ingress: Ingress) => networking.validateIngressClassAnnotation(causes, ingress),
  },
  [`${NETWORKING} IngressClass`]: {
    always: networking.validateIngressClass,
    update: networking.validateIngressClassUpdate,
  },
  [`${NETWORKING} NetworkPolicy`]: { always: networking.validateNetworkPolicy },
  [`${NETWORKING} IPAddress`]: { always: networking.validateIpAddress, update: networking.validateIpAddressUpdate },
  [`${NETWORKING} ServiceCIDR`]: {
    always: networking.validateServiceCidr,
    update: networking.validateServiceCidrUpdate,
  },
  [`${RBAC} Role`]: { always: access.validateRole },
  [`${RBAC} ClusterRole`]: { always: access.validateClusterRole },
  [`${RBAC} RoleBinding`]: { always: access.validateRoleBinding, update: access.validateRoleBindingUpdate },
  [`${RBAC} ClusterRoleBinding`]: {
    always: access.validateClusterRoleBinding,
    update: access.validateRoleBindingUpdate,
  },
  'certificates.k8s.io/v1 CertificateSigningRequest': {
    always: access.validateSigningRequest,
    status: access.validateSigningRequestStatus,
    approval: access.validateCsrApprovalUnchanged,
  },
  [`${STORAGE} StorageClass`]: { always: storage.validateStorageClass, update: storage.validateStorageClassUpdate },
  [`${STORAGE} CSIDriver`]: { always: storage.validateCsiDriver, update: storage.validateCsiDriverUpdate },
  [`${STORAGE} CSINode`]: { always: storage.validateCsiNode },
  [`${STORAGE} CSIStorageCapacity`]: {
    always: storage.validateStorageCapacity,
    update: storage.validateStorageCapacityUpdate,
  },
  [`${STORAGE} VolumeAttachment`]: {
    always: storage.validateVolumeAttachment,
    create: storage.validateAttacher,
    update: storage.validateVolumeAttachmentUpdate,
  },
  [`${STORAGE} VolumeAttributesClass`]: {
    always: storage.validateAttributesClass,
    update: storage.validateAttributesClassUpdate,
  },
  'scheduling.k8s.io/v1 PriorityClass': {
    always: policy.validatePriorityClass,
    update: policy.validatePriorityClassUpdate,
  },
  'scheduling.k8s.io/v1alpha2 PodGroup': { always: policy.validatePodGroup, update: policy.validatePodGroupUpdate },
  'node.k8s.io/v1 RuntimeClass': { always: policy.validateRuntimeClass, update: policy.validateRuntimeClassUpdate },
  [`${FLOW} FlowSchema`]: { always: flowcontrol.validateFlowSchema },
  [`${FLOW} PriorityLevelConfiguration`]: { always: flowcontrol.validatePriorityLevel },
  [`${ADMISSION} MutatingWebhookConfiguration`]: { always: admission.validateWebhooks },
  [`${ADMISSION} ValidatingWebhookConfiguration`]: { always: admission.validateWebhooks },
  [`${ADMISSION} ValidatingAdmissionPolicy`]: { always: admission.validateAdmissionPolicy },
  [`${ADMISSION} ValidatingAdmissionPolicyBinding`]: { always: admission.validatePolicyBinding },
  [`${ADMISSION} MutatingAdmissionPolicy`]: { always: admission.validateMutatingPolicy },
  [`${ADMISSION} MutatingAdmissionPolicyBinding`]: { always: admission.validateMutatingPolicyBinding },
  [`${DEVICES} DeviceClass`]: { always: devices.validateDeviceClass },
  [`${DEVICES} ResourceClaim`]: {
    always: devices.validateResourceClaim,
    update: devices.validateResourceClaimUpdate,
    status: devices.validateResourceClaimStatus,
  },
  [`${DEVICES} ResourceClaimTemplate`]: {
    always: devices.validateResourceClaimTemplate,
    update: devices.validateResourceClaimTemplateUpdate,
  },
  [`${DEVICES} ResourceSlice`]: {
    always: devices.validateResourceSlice,
    update: devices.validateResourceSliceUpdate,
  },
};

/** `KindValidators` typed to accept any object, since the lookup by kind guarantees the right type. */
interface RulesOfKind {
  readonly always?: (causes: ValidationCauses, object: KubeObject) => void;
  readonly create?: (causes: ValidationCauses, object: KubeObject) => void;
  readonly update?: (causes: ValidationCauses, updated: KubeObject, current: KubeObject) => void;
  readonly status?: (causes: ValidationCauses, updated: KubeObject, current: KubeObject) => void;
  readonly approval?: (causes: ValidationCauses, updated: KubeObject, current: KubeObject) => void;
}

export function validatorsOfKind({ apiVersion, kind }: ApiKind): RulesOfKind {
  return (KIND_VALIDATORS[`${apiVersion} ${kind}`] ?? {}) as RulesOfKind;
}
