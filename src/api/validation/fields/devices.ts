/**
 * Validation rules for resource.k8s.io/v1. Source: Kubernetes 1.36 pkg/apis/resource/validation. The registry checks
 * the CEL selectors.
 */
import { dns1123SubdomainErrors, qualifiedNameErrors } from '../../names.ts';
import type {
  DeviceClaim,
  DeviceRequest,
  DeviceTaintSelector,
  DeviceToleration,
  ExactDeviceRequest,
  ResourceClaim,
  ResourceSlice,
} from '../../objects/devices.ts';
import type { ValidationCauses } from '../causes.ts';
import { isExtendedResource } from '../vocabulary.ts';
import {
  CHECK_EMPTY_STRING,
  CHECK_EVEN_IF_EMPTY,
  type CheckContext,
  checkDnsLabel,
  checkDnsSubdomain,
  checkEachItem,
  checkEnumValue,
  checkJsonObject,
  checkLabelValue,
  checkNonNegative,
  checkNotEmpty,
  checkQualifiedName,
  EXTERNAL_ONLY,
  FIELD_REQUIRED,
  type FieldRules,
  type FieldRuleTable,
  invalidIf,
  makeStringFieldCheck,
  mustBeOneOf,
  mustBePositive,
  mustBePresent,
  mustBeUniqueBy,
  mustHaveAtMostBytes,
  mustHaveAtMostItems,
  mustHaveUniqueItems,
  mustNotChange,
  mustSatisfy,
} from './checks.ts';
import { checkClaimTemplateMetadata, checkDriverName } from './volumes.ts';

type Fields = Record<string, unknown>;

const extendedResource = makeStringFieldCheck((name) =>
  isExtendedResource(name) ? qualifiedNameErrors(name) : ['must be a valid extended resource name'],
);
const trueOrUnset = mustSatisfy((value: boolean) => value, 'must be either unset or set to true');

const ONE_REQUEST = 'exactly one of `exactly` or `firstAvailable` is required';
const ONE_NODE_SELECTION =
  'exactly one of `nodeName`, `nodeSelector`, `allNodes`, `perDeviceNodeSelection` is required';

const UNKNOWN_REQUEST = 'must be the name of a request in the claim';
const NAME = [CHECK_EVEN_IF_EMPTY, checkDnsLabel];
const NOT_EMPTY = [CHECK_EVEN_IF_EMPTY, mustSatisfy(Boolean, 'must not be empty')];
const DEVICE_REQUEST: FieldRules = {
  deviceClassName: [FIELD_REQUIRED, checkDnsSubdomain],
  selectors: [mustHaveAtMostItems(32)],
  allocationMode: [CHECK_EVEN_IF_EMPTY, mustBeOneOf('All', 'ExactCount')],
  count: [CHECK_EVEN_IF_EMPTY, countOfMode],
  tolerations: [mustHaveAtMostItems(16)],
};

export const DEVICE_FIELD_RULES: FieldRuleTable = {
  'resource.v1.DeviceClassSpec': {
    always: { 'selectors config': [mustHaveAtMostItems(32)] },
    external: { extendedResourceName: [extendedResource] },
  },
  'resource.v1.DeviceSelector': { always: { cel: [FIELD_REQUIRED] } },
  'resource.v1.CELDeviceSelector': { always: { expression: NOT_EMPTY } },
  'resource.v1.DeviceClassConfiguration': { always: { opaque: [FIELD_REQUIRED] } },
  'resource.v1.DeviceClaimConfiguration': {
    always: { opaque: [FIELD_REQUIRED] },
    external: { requests: [mustHaveUniqueItems()] },
  },
  'resource.v1.OpaqueDeviceConfiguration': {
    always: { driver: [CHECK_EVEN_IF_EMPTY, checkDriverName], parameters: [mustBePresent()] },
    external: { parameters: [checkJsonObject] },
  },
  'resource.v1.ResourceClaim': { update: [mustNotChange('spec')] },
  'resource.v1.ResourceClaimTemplate': { update: [mustNotChange('spec')] },
  'resource.v1.ResourceClaimTemplateSpec': { external: { metadata: [checkClaimTemplateMetadata] } },
  'resource.v1.DeviceClaim': {
    always: {
      requests: [mustHaveAtMostItems(32), mustBeUniqueBy('name')],
      whole: [requestsExist],
      'constraints config': [mustHaveAtMostItems(32)],
    },
  },
  'resource.v1.DeviceRequest': {
    always: {
      name: NAME,
      firstAvailable: [mustHaveAtMostItems(8), mustBeUniqueBy('name')],
      whole: [exactlyOrFirstAvailable],
    },
  },
  'resource.v1.ExactDeviceRequest': { always: DEVICE_REQUEST },
  'resource.v1.DeviceSubRequest': { always: { name: NAME, ...DEVICE_REQUEST } },
  'resource.v1.DeviceConstraint': {
    always: { whole: [constrainedAttribute] },
    external: { requests: [mustHaveUniqueItems()], matchAttribute: [attributeName] },
  },
  'resource.v1.DeviceToleration': {
    always: {
      operator: [CHECK_EMPTY_STRING, mustBeOneOf('Equal', 'Exists')],
      value: [
        invalidIf(({ operator }: DeviceToleration) => operator === 'Exists', 'must be empty for operator `Exists`'),
      ],
    },
    external: { key: [checkQualifiedName], effect: [checkEnumValue] },
  },
  'resource.v1.ResourceClaimStatus': {
    status: { allocation: [allocationOfStoredClaim], reservedFor: [mustHaveAtMostItems(256), reservations] },
    external: { whole: [allocatedDevices] },
  },
  'resource.v1.ResourceClaimConsumerReference': { status: { 'resource name uid': [FIELD_REQUIRED] } },
  'resource.v1.AllocationResult': { always: { nodeSelector: [EXTERNAL_ONLY] } },
  'resource.v1.ResourceSlice': {
    update: [mustNotChange('spec.driver spec.pool.name'), mustNotChange('spec.nodeName', '')],
  },
  'resource.v1.ResourceSliceSpec': {
    always: {
      driver: [CHECK_EVEN_IF_EMPTY, checkDriverName],
      nodeSelector: [EXTERNAL_ONLY],
      whole: [oneNodeSelection],
      devices: [mustHaveAtMostItems(128), mustBeUniqueBy('name')],
    },
    external: {
      nodeName: [
        mustSatisfy((name: string) => name !== '', 'must be either unset or set to a non-empty string'),
        checkDnsSubdomain,
      ],
      nodeSelector: [oneTerm],
      'allNodes perDeviceNodeSelection': [trueOrUnset],
      sharedCounters: [mustBeUniqueBy('name')],
      whole: [nodesOfDevices],
    },
  },
  'resource.v1.ResourcePool': {
    always: {
      name: [FIELD_REQUIRED, makeStringFieldCheck((name) => name.split('/').flatMap(dns1123SubdomainErrors))],
      generation: [checkNonNegative],
      resourceSliceCount: [CHECK_EVEN_IF_EMPTY, mustBePositive()],
    },
    external: { name: [mustHaveAtMostBytes(253)] },
  },
  'resource.v1.Device': {
    always: { name: NAME, attributes: [mustHaveAtMostItems(32)], nodeSelector: [EXTERNAL_ONLY] },
    external: {
      'bindingConditions bindingFailureConditions': [checkEachItem(checkQualifiedName)],
      whole: [bothConditions],
    },
  },
  'resource.v1.DeviceAttribute': { always: { whole: [oneValue] } },
  'resource.v1.DeviceTaint': {
    always: { key: NOT_EMPTY, effect: [FIELD_REQUIRED] },
    external: { key: [checkQualifiedName], value: [checkLabelValue], effect: [checkEnumValue] },
  },
  'resource.v1.DeviceTaintRule': { always: { spec: [CHECK_EVEN_IF_EMPTY] } },
  'resource.v1.DeviceTaintRuleSpec': { always: { taint: [CHECK_EVEN_IF_EMPTY] } },
  'resource.v1.DeviceTaintSelector': {
    always: {
      driver: [CHECK_EMPTY_STRING, checkDriverName],
      device: [CHECK_EMPTY_STRING, checkDnsLabel],
      all: [trueOrUnset],
      whole: [allOrSomeDevices],
    },
  },
  'resource.v1.CounterSet': { external: { name: [FIELD_REQUIRED, checkDnsLabel], counters: [FIELD_REQUIRED] } },
  'resource.v1.DeviceCounterConsumption': {
    external: { counterSet: [CHECK_EVEN_IF_EMPTY, checkNotEmpty, checkDnsLabel], counters: [FIELD_REQUIRED] },
  },
};

function allOrSomeDevices(causes: ValidationCauses, field: string, selector: DeviceTaintSelector): void {
  const { all, driver, pool, device } = selector;
  if (all === true && (driver ?? pool ?? device) !== undefined)
    causes.invalid(`${field}.all`, all, 'must not be combined with `driver`, `pool` or `device`');
}

function countOfMode(causes: ValidationCauses, field: string, count: number, { parent }: CheckContext): void {
  const { allocationMode } = parent as ExactDeviceRequest;
  if (allocationMode === 'All' && count !== 0)
    causes.invalid(field, count, "must not be specified when allocationMode is 'All'");
  if (allocationMode === 'ExactCount' && count <= 0) causes.invalid(field, count, 'must be greater than zero');
}

function requireOne(causes: ValidationCauses, field: string, choices: unknown[], detail: string): void {
  const given = choices.filter(Boolean).length;
  if (given === 0) causes.required(field, detail);
  if (given > 1) causes.invalid(field, null, `${detail}, but multiple fields are set`);
}

function exactlyOrFirstAvailable(causes: ValidationCauses, field: string, request: DeviceRequest): void {
  requireOne(causes, field, [request.exactly, request.firstAvailable?.length], ONE_REQUEST);
}

function oneNodeSelection(causes: ValidationCauses, field: string, spec: ResourceSlice['spec']): void {
  requireOne(
    causes,
    field,
    [spec.nodeName, spec.nodeSelector, spec.allNodes, spec.perDeviceNodeSelection],
    ONE_NODE_SELECTION,
  );
}

function oneValue(causes: ValidationCauses, field: string, attribute: object): void {
  const values = Object.values(attribute).filter((value) => value !== undefined).length;
  if (values === 0) causes.required(field, 'exactly one value must be specified');
  if (values > 1) causes.invalid(field, attribute, 'exactly one value must be specified');
}

function requestsExist(causes: ValidationCauses, field: string, claim: DeviceClaim): void {
  const names = requestNamesOf(claim);
  for (const list of ['constraints', 'config'] as const)
    for (const [index, { requests = [] }] of (claim[list] ?? []).entries())
      for (const [at, name] of requests.entries())
        if (!names.has(name)) causes.invalid(`${field}.${list}[${index}].requests[${at}]`, name, UNKNOWN_REQUEST);
}

function constrainedAttribute(causes: ValidationCauses, field: string, constraint: Record<string, string>): void {
  const { matchAttribute, distinctAttribute } = constraint;
  if (matchAttribute === undefined && distinctAttribute === undefined)
    causes.required(field, 'exactly one of `matchAttribute` or `distinctAttribute` is required');
  for (const [name, attribute] of Object.entries({ matchAttribute, distinctAttribute }))
    if (attribute === '' && !matchAttribute) causes.required(`${field}.${name}`, 'name required');
    else if (attribute && !attribute.includes('/'))
      causes.invalid(`${field}.${name}`, attribute, 'must include a domain');
}

/** Checks that an allocation answers the claim's requests, and does not replace another allocation. */
function allocationOfStoredClaim(
  causes: ValidationCauses,
  field: string,
  allocation: { devices?: { results?: { request: string }[] } },
  { current }: CheckContext,
): void {
  const { spec, status } = current as ResourceClaim;
  if (status?.allocation !== undefined) causes.unchanged(field, allocation, status.allocation);
  const names = requestNamesOf(spec.devices ?? {});
  for (const [index, { request }] of (allocation.devices?.results ?? []).entries())
    if (!names.has(request)) causes.invalid(`${field}.devices.results[${index}].request`, request, UNKNOWN_REQUEST);
}

function reservations(
  causes: ValidationCauses,
  field: string,
  consumers: { uid?: string }[],
  { object }: CheckContext,
): void {
  if (consumers.length > 0 && (object as ResourceClaim).status?.allocation === undefined)
    causes.forbidden(field, 'may not be specified when `allocated` is not set');
  const uids = new Set<string>();
  for (const [index, { uid }] of consumers.entries()) if (uid) causes.unique(`${field}[${index}].uid`, uid, uids);
}

/** Validates the name part of an attribute `domain/name`. constrainedAttribute reports a missing domain. */
function attributeName(causes: ValidationCauses, field: string, attribute: string): void {
  const name = attribute.slice(attribute.indexOf('/') + 1);
  causes.atMostBytes(field, name, 32);
  if (attribute !== '' && !/^[A-Za-z_]\w*$/.test(name))
    causes.invalid(field, attribute, 'the name must be a C identifier');
}

function oneTerm(
  causes: ValidationCauses,
  field: string,
  { nodeSelectorTerms = [] }: { nodeSelectorTerms?: unknown[] },
): void {
  if (nodeSelectorTerms.length !== 1)
    causes.invalid(`${field}.nodeSelectorTerms`, nodeSelectorTerms, 'must have exactly one node selector term');
}

function nodesOfDevices(
  causes: ValidationCauses,
  field: string,
  spec: { perDeviceNodeSelection?: boolean; devices?: Fields[] },
): void {
  const places = '`nodeName`, `nodeSelector` and `allNodes`';
  for (const [index, device] of (spec.devices ?? []).entries()) {
    const at = `${field}.devices[${index}]`;
    const given = ['nodeName', 'nodeSelector', 'allNodes'].filter((name) => device[name] !== undefined).length;
    if (spec.perDeviceNodeSelection !== true) {
      if (given > 0) causes.invalidTogether(at, `${places} can only be set if \`perDeviceNodeSelection\` is true`);
    } else if (given === 0) causes.required(at, `exactly one of ${places} is required`);
    else if (given > 1) causes.invalidTogether(at, `exactly one of ${places} is required`);
  }
}

function bothConditions(causes: ValidationCauses, field: string, device: Fields): void {
  const pair = ['bindingConditions', 'bindingFailureConditions'];
  const missing = pair.filter((name) => device[name] === undefined);
  if (missing.length === 1)
    causes.invalid(`${field}.${missing[0]}`, null, `${pair.join(' and ')} must be set together`);
}

/** Returns the names of a claim's requests, such as `gpu`, and of their alternatives, such as `gpu/large`. */
function requestNamesOf({ requests = [] }: DeviceClaim): Set<string> {
  return new Set(
    requests.flatMap(({ name, firstAvailable = [] }) => [name, ...firstAvailable.map((one) => `${name}/${one.name}`)]),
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
