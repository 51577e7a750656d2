/**
 * Validation rules for status fields. They matter because controllers and proxies act on what other clients write
 * there.
 */
import { dns1035LabelErrors, dns1123SubdomainErrors, qualifiedNameErrors } from '../../names.ts';
import type { Job } from '../../objects/jobs.ts';
import type { Pod } from '../../objects/pod.ts';
import type { ValidationCauses } from '../causes.ts';
import { isExtendedResource, isFractionalQuantity } from '../vocabulary.ts';
import {
  CHECK_EVEN_IF_EMPTY,
  checkDnsLabel,
  checkDnsSubdomain,
  checkEnumValue,
  checkIpAddress,
  checkMapKeys,
  checkMapValues,
  checkNonNegativeQuantity,
  checkQualifiedName,
  FIELD_REQUIRED,
  type FieldCheck,
  type FieldRules,
  type FieldRuleTable,
  makeStringFieldCheck,
  mustBeAtLeast,
  mustBeOneOf,
  mustHaveUniqueItems,
  mustSatisfy,
  type TypeRules,
} from './checks.ts';
import { checkOnePerIpFamily } from './network.ts';
import { checkDriverName } from './volumes.ts';

const count = [mustBeAtLeast(0)];
const RESIZE_STATES = [
  'ControllerResizeInProgress',
  'ControllerResizeInfeasible',
  'NodeResizeInProgress',
  'NodeResizeInfeasible',
  'NodeResizePending',
];

/** Creates a check that none of the counts in `parts` exceeds the count `all`. */
const within =
  (all: string, ...parts: string[]): FieldCheck =>
  (causes, field, status: Record<string, number | undefined>) => {
    for (const part of parts)
      if ((status[part] ?? 0) > (status[all] ?? 0))
        causes.invalid(`${field}.${part}`, status[part], `cannot be greater than status.${all}`);
  };

const AUTOSCALER: TypeRules = { external: { 'currentReplicas desiredReplicas': count } };
const indexes = mustSatisfy(
  (list: string) => /^(?:\d+(?:-\d+)?(?:,\d+(?:-\d+)?)*)?$/.test(list),
  'must be a list of indexes, such as 1,3-5',
);

const REPLICAS = 'replicas readyReplicas availableReplicas observedGeneration';
const AVAILABLE = within('readyReplicas', 'availableReplicas');

const REPLICA_SET: FieldRules = {
  [`${REPLICAS} fullyLabeledReplicas`]: count,
  whole: [within('replicas', 'readyReplicas', 'availableReplicas', 'fullyLabeledReplicas'), AVAILABLE],
};

export const STATUS_FIELD_RULES: FieldRuleTable = {
  'core.v1.ReplicationControllerStatus': { external: REPLICA_SET },
  'apps.v1.ReplicaSetStatus': { external: { ...REPLICA_SET, terminatingReplicas: count } },
  'core.v1.PodStatus': {
    external: {
      'podIP hostIP': [checkIpAddress],
      'podIPs hostIPs': [checkOnePerIpFamily],
      nominatedNodeName: [checkDnsSubdomain],
      observedGeneration: count,
      whole: [firstHostIp],
    },
  },
  'core.v1.PodIP': { external: { ip: [CHECK_EVEN_IF_EMPTY, checkIpAddress] } },
  'core.v1.HostIP': { external: { ip: [CHECK_EVEN_IF_EMPTY, checkIpAddress] } },
  'core.v1.PodCondition': { external: { type: [CHECK_EVEN_IF_EMPTY, checkQualifiedName], observedGeneration: count } },
  'core.v1.PodExtendedResourceClaimStatus': {
    external: { requestMappings: [FIELD_REQUIRED], resourceClaimName: [FIELD_REQUIRED, checkDnsSubdomain] },
  },
  'core.v1.ContainerExtendedResourceRequest': {
    external: { 'containerName requestName': [CHECK_EVEN_IF_EMPTY, checkDnsLabel] },
  },
  'core.v1.NodeStatus': {
    external: {
      'capacity allocatable': [checkMapValues(checkNonNegativeQuantity), wholeDevices],
      addresses: [mustHaveUniqueItems('type', 'address')],
    },
  },
  'core.v1.PersistentVolumeClaimStatus': {
    external: {
      'capacity allocatedResources': [checkMapValues(checkNonNegativeQuantity)],
      allocatedResources: [checkMapKeys(checkQualifiedName)],
      allocatedResourceStatuses: [checkMapKeys(checkQualifiedName), checkMapValues(mustBeOneOf(...RESIZE_STATES))],
    },
  },
  'core.v1.ResourceQuotaStatus': {
    external: { 'hard used': [checkMapKeys(checkQualifiedName), checkMapValues(checkNonNegativeQuantity)] },
  },
  'apps.v1.DeploymentStatus': {
    external: {
      [`${REPLICAS} updatedReplicas unavailableReplicas terminatingReplicas collisionCount`]: count,
      whole: [within('replicas', 'readyReplicas', 'availableReplicas', 'updatedReplicas'), AVAILABLE],
    },
  },
  'apps.v1.StatefulSetStatus': {
    external: {
      [`${REPLICAS} currentReplicas updatedReplicas collisionCount`]: count,
      whole: [
        within('replicas', 'readyReplicas', 'availableReplicas', 'currentReplicas', 'updatedReplicas'),
        AVAILABLE,
      ],
    },
  },
  'apps.v1.DaemonSetStatus': {
    external: {
      'currentNumberScheduled numberMisscheduled desiredNumberScheduled numberReady updatedNumberScheduled numberAvailable numberUnavailable observedGeneration collisionCount':
        count,
    },
  },
  'batch.v1.JobStatus': {
    external: {
      'active succeeded failed ready terminating': count,
      'completedIndexes failedIndexes': [indexes],
      whole: [readyAreActive],
    },
  },
  'policy.v1.PodDisruptionBudgetStatus': {
    external: { 'disruptionsAllowed currentHealthy desiredHealthy expectedPods': count, conditions: [checkConditions] },
  },
  'autoscaling.v1.HorizontalPodAutoscalerStatus': AUTOSCALER,
  'autoscaling.v2.HorizontalPodAutoscalerStatus': AUTOSCALER,
  'storage.v1.VolumeError': { external: { errorCode: count } },
  'flowcontrol.v1.FlowSchemaCondition': { external: { type: [FIELD_REQUIRED] } },
  'flowcontrol.v1.PriorityLevelConfigurationCondition': { external: { type: [FIELD_REQUIRED] } },
  'apiregistration.v1.APIServiceCondition': { external: { status: [CHECK_EVEN_IF_EMPTY, checkEnumValue] } },
  'admissionregistration.v1.ValidatingAdmissionPolicyStatus': { external: { conditions: [checkConditions] } },
  'admissionregistration.v1.ExpressionWarning': { external: { 'fieldRef warning': [FIELD_REQUIRED] } },
  'apiextensions.v1.CustomResourceDefinitionStatus': { external: { acceptedNames: [acceptedNames] } },
  'resource.v1.AllocatedDeviceStatus': {
    external: {
      driver: [CHECK_EVEN_IF_EMPTY, checkDriverName],
      pool: [FIELD_REQUIRED, makeStringFieldCheck((name) => name.split('/').flatMap(dns1123SubdomainErrors))],
      device: [CHECK_EVEN_IF_EMPTY, checkDnsLabel],
      shareID: [
        mustSatisfy(
          (id: string) => /^[\da-f]{8}(?:-[\da-f]{4}){3}-[\da-f]{12}$/.test(id),
          'must be a UUID in lower case',
        ),
      ],
      conditions: [checkConditions],
    },
  },
};

export function checkPodStatus(causes: ValidationCauses, _root: string, { spec, status }: Pod): void {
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

/**
 * Validates a Job's status. Another controller may write it (`spec.managedBy`), and CronJobs and queues rely on these
 * rules (KEP-4368).
 */
export function checkJobStatus(causes: ValidationCauses, _root: string, { spec, status = {} }: Job): void {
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

function readyAreActive(
  causes: ValidationCauses,
  field: string,
  { ready, active = 0 }: NonNullable<Job['status']>,
): void {
  if (ready !== undefined && ready > active)
    causes.invalid(`${field}.ready`, ready, 'cannot be greater than status.active');
}

function firstHostIp(
  causes: ValidationCauses,
  field: string,
  { hostIP = '', hostIPs }: NonNullable<Pod['status']>,
): void {
  const first = hostIPs?.[0]?.ip ?? hostIP;
  if (first !== hostIP) causes.invalid(`${field}.hostIPs[0].ip`, first, 'must be equal to `hostIP`');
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

function wholeDevices(causes: ValidationCauses, field: string, amounts: Record<string, string>): void {
  for (const [name, amount] of Object.entries(amounts))
    if (isExtendedResource(name) && isFractionalQuantity(amount))
      causes.invalid(`${field}[${name}]`, amount, 'must be an integer');
}

export function checkConditions(
  causes: ValidationCauses,
  field: string,
  all: Record<string, string | undefined>[],
): void {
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
