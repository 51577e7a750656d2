/**
 * Defaults of the built-in kinds that have no defaults file of their own, such as LimitRanges and admission policy
 * bindings. Source: Kubernetes 1.36 pkg/apis/<group>/<version>/defaults.go.
 */
import type { ClusterRoleBinding, RoleBinding } from '../objects/access.ts';
import type {
  MatchResources,
  MutatingAdmissionPolicy,
  MutatingWebhookConfiguration,
  ValidatingAdmissionPolicy,
  ValidatingAdmissionPolicyBinding,
  ValidatingWebhookConfiguration,
} from '../objects/admission.ts';
import type { FlowSchema, PriorityLevelConfiguration } from '../objects/flowcontrol.ts';
import type { IngressClass, NetworkPolicy } from '../objects/networking.ts';
import type { LimitRange, LimitRangeItem, PriorityClass } from '../objects/policy.ts';
import type { CSIDriver, PersistentVolume, StorageClass } from '../objects/storage.ts';

const RBAC_GROUP = 'rbac.authorization.k8s.io';

export function applyRoleBindingDefaults(binding: RoleBinding | ClusterRoleBinding): void {
  if (binding.roleRef !== undefined) binding.roleRef.apiGroup ||= RBAC_GROUP;
  for (const subject of binding.subjects ?? []) {
    if ((subject.kind === 'User' || subject.kind === 'Group') && !subject.apiGroup) subject.apiGroup = RBAC_GROUP;
  }
}

export function applyNetworkPolicyDefaults(policy: NetworkPolicy): void {
  const spec = policy.spec;
  if (spec === undefined) return;
  if ((spec.policyTypes?.length ?? 0) === 0) {
    spec.policyTypes = (spec.egress?.length ?? 0) > 0 ? ['Ingress', 'Egress'] : ['Ingress'];
  }
  for (const rule of [...(spec.ingress ?? []), ...(spec.egress ?? [])]) {
    for (const port of rule.ports ?? []) port.protocol ??= 'TCP';
  }
}

export function applyIngressClassDefaults(ingressClass: IngressClass): void {
  const parameters = ingressClass.spec?.parameters;
  if (parameters !== undefined) parameters.scope ??= 'Cluster';
}

export function applyStorageClassDefaults(storageClass: StorageClass): void {
  storageClass.reclaimPolicy ||= 'Delete';
  storageClass.volumeBindingMode ??= 'Immediate';
}

export function applyCsiDriverDefaults(driver: CSIDriver): void {
  const spec = driver.spec;
  if (spec === undefined) return;
  spec.attachRequired ??= true;
  spec.podInfoOnMount ??= false;
  spec.storageCapacity ??= false;
  spec.fsGroupPolicy ??= 'ReadWriteOnceWithFSType';
  if ((spec.volumeLifecycleModes?.length ?? 0) === 0) spec.volumeLifecycleModes = ['Persistent'];
  spec.requiresRepublish ??= false;
  spec.seLinuxMount ??= false;
}

export function applyPersistentVolumeDefaults(volume: PersistentVolume): void {
  volume.status ??= {};
  volume.status.phase ??= 'Pending';
  const spec = volume.spec;
  if (spec === undefined) return;
  spec.persistentVolumeReclaimPolicy ??= 'Retain';
  spec.volumeMode ??= 'Filesystem';
  if (spec.hostPath !== undefined) spec.hostPath.type ??= '';
}

export function applyPriorityClassDefaults(priorityClass: PriorityClass): void {
  priorityClass.preemptionPolicy ??= 'PreemptLowerPriority';
}

/**
 * Applies the defaults of a LimitRange, which exist only for container limits: the default limit is the maximum, and
 * the default request is the default limit or the minimum.
 */
export function applyLimitRangeDefaults(range: LimitRange): void {
  for (const item of range.spec?.limits ?? []) if (item.type === 'Container') defaultLimits(item);
}

function defaultLimits(item: LimitRangeItem): void {
  const limits = { ...item.max, ...item.default };
  const requests = { ...item.min, ...limits, ...item.defaultRequest };
  if (Object.keys(limits).length > 0) item.default = limits;
  if (Object.keys(requests).length > 0) item.defaultRequest = requests;
}

export function applyFlowSchemaDefaults(schema: FlowSchema): void {
  const spec = schema.spec;
  if (spec !== undefined && !spec.matchingPrecedence) spec.matchingPrecedence = 1000;
}

export function applyPriorityLevelDefaults(level: PriorityLevelConfiguration): void {
  const { limited, exempt } = level.spec ?? {};
  if (exempt !== undefined) {
    exempt.nominalConcurrencyShares ??= 0;
    exempt.lendablePercent ??= 0;
  }
  if (limited === undefined) return;
  limited.nominalConcurrencyShares ??= 30;
  limited.lendablePercent ??= 0;
  const queuing = limited.limitResponse?.queuing;
  if (queuing === undefined) return;
  queuing.handSize ||= 8;
  queuing.queues ||= 64;
  queuing.queueLengthLimit ||= 50;
}

export function applyWebhookDefaults(
  configuration: MutatingWebhookConfiguration | ValidatingWebhookConfiguration,
): void {
  for (const webhook of configuration.webhooks ?? []) {
    webhook.failurePolicy ??= 'Fail';
    webhook.matchPolicy ??= 'Equivalent';
    webhook.namespaceSelector ??= {};
    webhook.objectSelector ??= {};
    webhook.timeoutSeconds ??= 10;
    for (const rule of webhook.rules ?? []) rule.scope ??= '*';
    if (webhook.clientConfig?.service !== undefined) webhook.clientConfig.service.port ??= 443;
  }
}

export function applyMutatingWebhookDefaults(configuration: MutatingWebhookConfiguration): void {
  applyWebhookDefaults(configuration);
  for (const webhook of configuration.webhooks ?? []) webhook.reinvocationPolicy ??= 'Never';
}

function defaultMatch(match: MatchResources | undefined): void {
  if (match === undefined) return;
  match.matchPolicy ??= 'Equivalent';
  match.namespaceSelector ??= {};
  match.objectSelector ??= {};
  for (const rule of [...(match.resourceRules ?? []), ...(match.excludeResourceRules ?? [])]) rule.scope ??= '*';
}

export function applyAdmissionPolicyDefaults(policy: ValidatingAdmissionPolicy | MutatingAdmissionPolicy): void {
  if (policy.spec === undefined) return;
  policy.spec.failurePolicy ??= 'Fail';
  defaultMatch(policy.spec.matchConstraints);
}

/** Applies the defaults of an admission policy binding. Validating and mutating bindings have the same defaults. */
export function applyPolicyBindingDefaults(binding: ValidatingAdmissionPolicyBinding): void {
  defaultMatch(binding.spec?.matchResources);
}
