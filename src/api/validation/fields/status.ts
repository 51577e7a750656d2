/**
 * Validation rules for status fields. They matter because controllers and proxies act on what other clients write
 * there.
 */
import { dns1123SubdomainErrors, ipAddressErrors, qualifiedNameErrors, dns1035LabelErrors } from '../../names.ts';
import type { ResourceClaim } from '../../objects/devices.ts';
import type { Job } from '../../objects/jobs.ts';
import type { Namespace } from '../../objects/namespace.ts';
import type { Pod } from '../../objects/pod.ts';
import type { ValidationCauses } from '../causes.ts';
import { validateCsiDriverName } from '../storage.ts';
import { isExtendedResource, isFractionalQuantity } from '../vocabulary.ts';
import {
  mustBeAtLeast,
  checkIpAddress,
  checkMapKeys,
  checkNonNegativeQuantity,
  mustBeOneOf,
  checkQualifiedName,
  FIELD_REQUIRED,
  checkDnsSubdomain,
  makeStringFieldCheck,
  mustHaveUniqueItems,
  checkMapValues,
  type FieldRuleTable,
  type StructValidator,
  CHECK_EVEN_IF_EMPTY,
  checkEnumValue,
  checkDnsLabel,
  mustSatisfy,
} from './checks.ts';
import { checkOnePerIpFamily } from './network.ts';

const count = [mustBeAtLeast(0)];
const hostname = makeStringFieldCheck((name) =>
  ipAddressErrors(name).length === 0 ? ['must be a DNS name, not an IP address'] : dns1123SubdomainErrors(name),
);
const RESIZE_STATES = [
  'ControllerResizeInProgress',
  'ControllerResizeInfeasible',
  'NodeResizeInProgress',
  'NodeResizeInfeasible',
  'NodeResizePending',
];

/** Creates a check that none of the counts in `parts` exceeds the count `all`. */
const within =
  (all: string, ...parts: string[]): StructValidator =>
  (causes, field, status: Record<string, number | undefined>) => {
    for (const part of parts)
      if ((status[part] ?? 0) > (status[all] ?? 0))
        causes.invalid(`${field}.${part}`, status[part], `cannot be greater than status.${all}`);
  };

const AUTOSCALER = { fields: { 'currentReplicas desiredReplicas': count } };
const indexes = mustSatisfy(
  (list: string) => /^(?:\d+(?:-\d+)?(?:,\d+(?:-\d+)?)*)?$/.test(list),
  'must be a list of indexes, such as 1,3-5',
);

const REPLICAS = 'replicas readyReplicas availableReplicas observedGeneration';
const AVAILABLE = within('readyReplicas', 'availableReplicas');
const REPLICA_SET = {
  fields: { [`${REPLICAS} fullyLabeledReplicas`]: count },
  whole: [within('replicas', 'readyReplicas', 'availableReplicas', 'fullyLabeledReplicas'), AVAILABLE],
};

export const STATUS_FIELD_RULES: FieldRuleTable = {
  'core.v1.Pod': { whole: [podStatus] },
  'core.v1.PodStatus': {
    fields: {
      'podIP hostIP': [checkIpAddress],
      'podIPs hostIPs': [checkOnePerIpFamily],
      nominatedNodeName: [checkDnsSubdomain],
      observedGeneration: count,
    },
    whole: [firstHostIp],
  },
  'core.v1.PodIP': { fields: { ip: [CHECK_EVEN_IF_EMPTY, checkIpAddress] } },
  'core.v1.HostIP': { fields: { ip: [CHECK_EVEN_IF_EMPTY, checkIpAddress] } },
  'core.v1.PodCondition': { fields: { type: [CHECK_EVEN_IF_EMPTY, checkQualifiedName], observedGeneration: count } },
  'core.v1.PodExtendedResourceClaimStatus': {
    fields: { requestMappings: [FIELD_REQUIRED], resourceClaimName: [FIELD_REQUIRED, checkDnsSubdomain] },
  },
  'core.v1.ContainerExtendedResourceRequest': {
    fields: { 'containerName requestName': [CHECK_EVEN_IF_EMPTY, checkDnsLabel] },
  },
  'core.v1.Namespace': { whole: [namespacePhase] },
  'core.v1.NodeStatus': {
    fields: {
      'capacity allocatable': [checkMapValues(checkNonNegativeQuantity), wholeDevices],
      addresses: [mustHaveUniqueItems('type', 'address')],
    },
  },
  'core.v1.LoadBalancerIngress': { fields: { hostname: [hostname] }, whole: [modeNeedsAddress] },
  'networking.v1.IngressLoadBalancerIngress': { fields: { ip: [checkIpAddress], hostname: [hostname] } },
  'core.v1.PersistentVolumeClaimStatus': {
    fields: {
      'capacity allocatedResources': [checkMapValues(checkNonNegativeQuantity)],
      allocatedResources: [checkMapKeys(checkQualifiedName)],
      allocatedResourceStatuses: [checkMapKeys(checkQualifiedName), checkMapValues(mustBeOneOf(...RESIZE_STATES))],
    },
  },
  'core.v1.ResourceQuotaStatus': {
    fields: { 'hard used': [checkMapKeys(checkQualifiedName), checkMapValues(checkNonNegativeQuantity)] },
  },
  'core.v1.ReplicationControllerStatus': REPLICA_SET,
  'apps.v1.ReplicaSetStatus': { ...REPLICA_SET, fields: { ...REPLICA_SET.fields, terminatingReplicas: count } },
  'apps.v1.DeploymentStatus': {
    fields: { [`${REPLICAS} updatedReplicas unavailableReplicas terminatingReplicas collisionCount`]: count },
    whole: [within('replicas', 'readyReplicas', 'availableReplicas', 'updatedReplicas'), AVAILABLE],
  },
  'apps.v1.StatefulSetStatus': {
    fields: { [`${REPLICAS} currentReplicas updatedReplicas collisionCount`]: count },
    whole: [within('replicas', 'readyReplicas', 'availableReplicas', 'currentReplicas', 'updatedReplicas'), AVAILABLE],
  },
  'apps.v1.DaemonSetStatus': {
    fields: {
      'currentNumberScheduled numberMisscheduled desiredNumberScheduled numberReady updatedNumberScheduled numberAvailable numberUnavailable observedGeneration collisionCount':
        count,
    },
  },
  'batch.v1.Job': { whole: [jobStatus] },
  'batch.v1.JobStatus': {
    fields: { 'active succeeded failed ready terminating': count, 'completedIndexes failedIndexes': [indexes] },
    whole: [readyAreActive],
  },
  'policy.v1.PodDisruptionBudgetStatus': {
    fields: { 'disruptionsAllowed currentHealthy desiredHealthy expectedPods': count, conditions: [conditions] },
  },
  'autoscaling.v1.HorizontalPodAutoscalerStatus': AUTOSCALER,
  'autoscaling.v2.HorizontalPodAutoscalerStatus': AUTOSCALER,
  'storage.v1.VolumeError': { fields: { errorCode: count } },
  'flowcontrol.v1.FlowSchemaCondition': { fields: { type: [FIELD_REQUIRED] } },
  'flowcontrol.v1.PriorityLevelConfigurationCondition': { fields: { type: [FIELD_REQUIRED] } },
  'apiregistration.v1.APIServiceCondition': { fields: { status: [CHECK_EVEN_IF_EMPTY, checkEnumValue] } },
  'admissionregistration.v1.ValidatingAdmissionPolicyStatus': { fields: { conditions: [conditions] } },
  'admissionregistration.v1.ExpressionWarning': { fields: { 'fieldRef warning': [FIELD_REQUIRED] } },
  'apiextensions.v1.CustomResourceDefinitionStatus': { fields: { acceptedNames: [acceptedNames] } },
  'resource.v1.ResourceClaimStatus': { whole: [allocatedDevices] },
  'resource.v1.AllocatedDeviceStatus': {
    fields: {
      driver: [CHECK_EVEN_IF_EMPTY, validateCsiDriverName],
      pool: [FIELD_REQUIRED, makeStringFieldCheck((name) => name.split('/').flatMap(dns1123SubdomainErrors))],
      device: [CHECK_EVEN_IF_EMPTY, checkDnsLabel],
      shareID: [
        mustSatisfy(
          (id: string) => /^[\da-f]{8}(?:-[\da-f]{4}){3}-[\da-f]{12}$/.test(id),
          'must be a UUID in lower case',
        ),
      ],
      conditions: [conditions],
    },
  },
};

function podStatus(causes: ValidationCauses, _root: string, { spec, status }: Pod): void {
  for (const [index, { allocatedResourcesStatus }] of (status?.ephemeralContainerStatuses ?? []).entries())
    if (allocatedResourcesStatus !== undefined)
      causes.forbidden(
        `status.ephemeralContainerStatuses[${index}].allocatedResourcesStatus`,
        'an ephemeral container has no resources',
      );
  for (const [index, { name }] of (status?.resourceClaimStatuses ?? []).entries())
    if (spec?.resourceClaims?.some((claim) => claim.name === name) !== true)
      causes.invalid(
        `status.resourceClaimStatuses[${index}].name`,
        name,
        'must match the name of an entry in `spec.resourceClaims`',
      );
}

function readyAreActive(
  causes: ValidationCauses,
  field: string,
  { ready = 0, active = 0 }: NonNullable<Job['status']>,
): void {
  if (ready > Math.max(active, 0)) causes.invalid(`${field}.ready`, ready, 'cannot be greater than status.active');
}

function firstHostIp(
  causes: ValidationCauses,
  field: string,
  { hostIP = '', hostIPs }: NonNullable<Pod['status']>,
): void {
  const first = hostIPs?.[0]?.ip ?? hostIP;
  if (first !== hostIP) causes.invalid(`${field}.hostIPs[0].ip`, first, 'must be equal to `hostIP`');
}

function namespacePhase(causes: ValidationCauses, _root: string, { metadata, status }: Namespace): void {
  const phase = metadata.deletionTimestamp === undefined ? 'Active' : 'Terminating';
  if (status?.phase !== undefined && status.phase !== phase)
    causes.invalid('status.phase', status.phase, `must be ${phase}: it follows from deletionTimestamp`);
}

/** Validates a definition's acceptedNames, which discovery serves. */
function acceptedNames(causes: ValidationCauses, field: string, names: Record<string, string | string[]>): void {
  for (const [sort, given] of Object.entries(names))
    for (const [index, name] of (given === '' ? [] : [given].flat()).entries())
      causes.invalidEach(
        `${field}.${sort}${Array.isArray(given) ? `[${index}]` : ''}`,
        name,
        dns1035LabelErrors(/kind$/i.test(sort) ? name.toLowerCase() : name),
      );
}

function allocatedDevices(
  causes: ValidationCauses,
  field: string,
  { allocation, devices = [] }: NonNullable<ResourceClaim['status']>,
): void {
  const results = allocation?.devices?.results ?? [];
  for (const [index, { driver, pool, device }] of devices.entries())
    if (!results.some((one) => one.driver === driver && one.pool === pool && one.device === device))
      causes.invalid(
        `${field}.devices[${index}]`,
        `${driver}/${pool}/${device}`,
        'must be an allocated device in the claim',
      );
}

function wholeDevices(causes: ValidationCauses, field: string, amounts: Record<string, string>): void {
  for (const [name, amount] of Object.entries(amounts))
    if (isExtendedResource(name) && isFractionalQuantity(amount))
      causes.invalid(`${field}[${name}]`, amount, 'must be an integer');
}

function modeNeedsAddress(causes: ValidationCauses, field: string, ingress: { ip?: string; ipMode?: string }): void {
  if (ingress.ipMode !== undefined && !ingress.ip)
    causes.forbidden(`${field}.ipMode`, 'may not be specified when `ip` is not set');
}

function conditions(causes: ValidationCauses, field: string, all: Record<string, string | undefined>[]): void {
  for (const [
    index,
    { type = '', status = '', reason = '', lastTransitionTime, observedGeneration },
  ] of all.entries()) {
    const path = `${field}[${index}]`;
    causes.invalidEach(`${path}.type`, type, qualifiedNameErrors(type));
    causes.oneOf(`${path}.status`, status, ['False', 'True', 'Unknown']);
    if (!lastTransitionTime) causes.required(`${path}.lastTransitionTime`);
    causes.nonNegative(`${path}.observedGeneration`, Number(observedGeneration ?? 0));
    if (reason === '') causes.required(`${path}.reason`);
    else if (!/^[A-Za-z](?:[\w,:]*\w)?$/.test(reason))
      causes.invalid(`${path}.reason`, reason, 'must be one word, such as InsufficientPods');
  }
}

/**
 * Validates a Job's status. Another controller may write it (`spec.managedBy`), and CronJobs and queues rely on these
 * rules (KEP-4368).
 */
function jobStatus(causes: ValidationCauses, _root: string, { spec, status = {} }: Job): void {
  const has = (type: string): boolean =>
    status.conditions?.some((one) => one.type === type && one.status === 'True') === true;
  for (const [end, before] of [
    ['Complete', 'SuccessCriteriaMet'],
    ['Failed', 'FailureTarget'],
  ] as const)
    if (has(end) && !has(before))
      causes.invalid('status.conditions', end, `cannot set ${end}=True condition without the ${before}=true condition`);
  // A suspended Job with zero completions is complete without ever having started.
  const needsStart = (has('Complete') || has('Failed')) && !(spec?.suspend === true && spec.completions === 0);
  if (needsStart && status.startTime === undefined)
    causes.required('status.startTime', 'startTime is required for finished job');
  if (status.completionTime !== undefined && !has('Complete'))
    causes.invalid(
      'status.completionTime',
      status.completionTime,
      'cannot set completionTime when there is no Complete=True condition',
    );
  if (status.completionTime === undefined && has('Complete'))
    causes.required('status.completionTime', 'completionTime is required for Complete jobs');
  if (status.completedIndexes && spec?.completionMode !== 'Indexed')
    causes.invalid(
      'status.completedIndexes',
      status.completedIndexes,
      'cannot set non-empty completedIndexes when non-indexed completion mode',
    );
}
