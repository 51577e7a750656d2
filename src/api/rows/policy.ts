/**
 * The kind table rows for the core group's limits, and for scheduling, node, flow control, certificates, RBAC,
 * admission and devices.
 */
import type { ApiKindDefinition } from '../kind.ts';
import * as access from '../tables/access.ts';
import * as admission from '../tables/admission.ts';
import * as policy from '../tables/policy.ts';
import { defaultTablePrinter, nameAndAgePrinter } from '../tables/printer.ts';
import { STATUS_SUBRESOURCE } from './subresources.ts';

const RBAC = { group: 'rbac.authorization.k8s.io', version: 'v1', allowCreateOnUpdate: true };
const ADMISSION = {
  group: 'admissionregistration.k8s.io',
  version: 'v1',
  namespaced: false,
  allowUnconditionalUpdate: false,
};
const FLOW = {
  group: 'flowcontrol.apiserver.k8s.io',
  version: 'v1',
  namespaced: false,
  subresources: [STATUS_SUBRESOURCE],
  generationFields: ['spec'],
  allowUnconditionalUpdate: false,
};
const DEVICES = { group: 'resource.k8s.io', version: 'v1' };

export const POLICY_KIND_DEFINITIONS: readonly ApiKindDefinition[] = [
  {
    group: '',
    version: 'v1',
    kind: 'LimitRange',
    resource: 'limitranges',
    namespaced: true,
    shortNames: ['limits'],
    allowCreateOnUpdate: true,
    ...defaultTablePrinter,
  },
  {
    group: '',
    version: 'v1',
    kind: 'ResourceQuota',
    resource: 'resourcequotas',
    namespaced: true,
    shortNames: ['quota'],
    subresources: [STATUS_SUBRESOURCE],
    ...policy.resourceQuotaPrinter,
  },
  {
    group: 'scheduling.k8s.io',
    version: 'v1',
    kind: 'PriorityClass',
    resource: 'priorityclasses',
    namespaced: false,
    shortNames: ['pc'],
    generationFields: ['value'],
    ...policy.priorityClassPrinter,
  },
  {
    group: 'scheduling.k8s.io',
    version: 'v1alpha2',
    kind: 'PodGroup',
    resource: 'podgroups',
    namespaced: true,
    subresources: [STATUS_SUBRESOURCE],
    generationFields: ['spec'],
    ...policy.podGroupPrinter,
  },
  {
    group: 'node.k8s.io',
    version: 'v1',
    kind: 'RuntimeClass',
    resource: 'runtimeclasses',
    namespaced: false,
    allowUnconditionalUpdate: false,
    ...policy.runtimeClassPrinter,
  },
  { ...FLOW, kind: 'FlowSchema', resource: 'flowschemas', ...policy.flowSchemaPrinter },
  {
    ...FLOW,
    kind: 'PriorityLevelConfiguration',
    resource: 'prioritylevelconfigurations',
    ...policy.priorityLevelPrinter,
  },
  {
    group: 'certificates.k8s.io',
    version: 'v1',
    kind: 'CertificateSigningRequest',
    resource: 'certificatesigningrequests',
    namespaced: false,
    shortNames: ['csr'],
    subresources: [{ name: 'approval', verbs: ['get', 'patch', 'update'] }, STATUS_SUBRESOURCE],
    selectableFields: ['spec.signerName'],
    ...access.signingRequestPrinter,
  },
  {
    ...RBAC,
    kind: 'ClusterRoleBinding',
    resource: 'clusterrolebindings',
    namespaced: false,
    ...access.roleBindingPrinter,
  },
  { ...RBAC, kind: 'ClusterRole', resource: 'clusterroles', namespaced: false, ...defaultTablePrinter },
  { ...RBAC, kind: 'RoleBinding', resource: 'rolebindings', namespaced: true, ...access.roleBindingPrinter },
  { ...RBAC, kind: 'Role', resource: 'roles', namespaced: true, ...defaultTablePrinter },
  {
    ...ADMISSION,
    kind: 'MutatingAdmissionPolicy',
    resource: 'mutatingadmissionpolicies',
    generationFields: ['spec'],
    ...admission.mutatingPolicyPrinter,
  },
  {
    ...ADMISSION,
    kind: 'MutatingAdmissionPolicyBinding',
    resource: 'mutatingadmissionpolicybindings',
    generationFields: ['spec'],
    ...admission.policyBindingPrinter,
  },
  {
    ...ADMISSION,
    kind: 'MutatingWebhookConfiguration',
    resource: 'mutatingwebhookconfigurations',
    generationFields: ['webhooks'],
    ...admission.webhookConfigurationPrinter,
  },
  {
    ...ADMISSION,
    kind: 'ValidatingAdmissionPolicy',
    resource: 'validatingadmissionpolicies',
    subresources: [STATUS_SUBRESOURCE],
    generationFields: ['spec'],
    ...admission.validatingPolicyPrinter,
  },
  {
    ...ADMISSION,
    kind: 'ValidatingAdmissionPolicyBinding',
    resource: 'validatingadmissionpolicybindings',
    generationFields: ['spec'],
    ...admission.policyBindingPrinter,
  },
  {
    ...ADMISSION,
    kind: 'ValidatingWebhookConfiguration',
    resource: 'validatingwebhookconfigurations',
    generationFields: ['webhooks'],
    ...admission.webhookConfigurationPrinter,
  },
  {
    ...DEVICES,
    kind: 'DeviceClass',
    resource: 'deviceclasses',
    namespaced: false,
    generationFields: ['spec'],
    ...nameAndAgePrinter,
  },
  {
    ...DEVICES,
    kind: 'ResourceClaim',
    resource: 'resourceclaims',
    namespaced: true,
    subresources: [STATUS_SUBRESOURCE],
    ...policy.resourceClaimPrinter,
  },
  {
    ...DEVICES,
    kind: 'ResourceClaimTemplate',
    resource: 'resourceclaimtemplates',
    namespaced: true,
    ...nameAndAgePrinter,
  },
  {
    ...DEVICES,
    kind: 'ResourceSlice',
    resource: 'resourceslices',
    namespaced: false,
    selectableFields: ['spec.nodeName', 'spec.driver'],
    generationFields: ['spec'],
    ...policy.resourceSlicePrinter,
  },
];
