/**
 * Validation rules for resource.k8s.io/v1. Source: Kubernetes 1.36 pkg/apis/resource/validation. The registry checks
 * the CEL selectors.
 */
import { deepEqual } from '../object.ts';
import { dns1123LabelErrors, dns1123SubdomainErrors } from '../names.ts';
import type {
  Device,
  DeviceClaim,
  DeviceClass,
  DeviceClassConfiguration,
  DeviceRequest,
  DeviceSubRequest,
  DeviceToleration,
  ExactDeviceRequest,
  ResourceClaim,
  ResourceClaimTemplate,
  ResourceSlice,
} from '../objects/devices.ts';
import type { ValidationCauses } from './causes.ts';
import { validateCsiDriverName } from './storage.ts';

const REQUESTS_MAX = 32;
const SELECTORS_MAX = 32;
const CONSTRAINTS_MAX = 32;
const CONFIGS_MAX = 32;
const SUBREQUESTS_MAX = 8;
const TOLERATIONS_MAX = 16;
const RESERVATIONS_MAX = 256;
const DEVICES_MAX = 128;
const ATTRIBUTES_MAX = 32;
const MODES = ['All', 'ExactCount'];
const ONE_REQUEST = 'exactly one of `exactly` or `firstAvailable` is required';
const ONE_PLACE = 'exactly one of `nodeName`, `nodeSelector`, `allNodes`, `perDeviceNodeSelection` is required';

export function validateDeviceClass(causes: ValidationCauses, { spec }: DeviceClass): void {
  validateSelectors(causes, 'spec.selectors', spec.selectors);
  validateConfigs(causes, 'spec.config', spec.config);
}

export function validateResourceClaim(causes: ValidationCauses, { spec }: ResourceClaim): void {
  validateDeviceClaim(causes, 'spec.devices', spec.devices ?? {});
}

export function validateResourceClaimUpdate(
  causes: ValidationCauses,
  updated: ResourceClaim,
  current: ResourceClaim,
): void {
  causes.unchanged('spec', updated.spec, current.spec);
}

export function validateResourceClaimStatus(
  causes: ValidationCauses,
  updated: ResourceClaim,
  current: ResourceClaim,
): void {
  const { allocation, reservedFor = [] } = updated.status ?? {};
  const before = current.status?.allocation;
  if (allocation !== undefined && before !== undefined && !deepEqual(allocation, before))
    causes.immutable('status.allocation', allocation);
  const names = namesOf(current.spec.devices ?? {});
  for (const [index, { request }] of (allocation?.devices?.results ?? []).entries())
    if (!names.has(request))
      causes.invalid(
        `status.allocation.devices.results[${index}].request`,
        request,
        'must be the name of a request in the claim',
      );
  if (reservedFor.length > 0 && allocation === undefined)
    causes.forbidden('status.reservedFor', 'may not be specified when `allocated` is not set');
  causes.atMostItems('status.reservedFor', reservedFor, RESERVATIONS_MAX);
  const uids = new Set<string>();
  for (const [index, { resource, name, uid }] of reservedFor.entries()) {
    const field = `status.reservedFor[${index}]`;
    if (!resource) causes.required(`${field}.resource`);
    if (!name) causes.required(`${field}.name`);
    if (!uid) causes.required(`${field}.uid`);
    else if (uids.has(uid)) causes.duplicate(`${field}.uid`, uid);
    uids.add(uid);
  }
}

export function validateResourceClaimTemplate(causes: ValidationCauses, { spec }: ResourceClaimTemplate): void {
  validateDeviceClaim(causes, 'spec.spec.devices', spec.spec?.devices ?? {});
}

export function validateResourceClaimTemplateUpdate(
  causes: ValidationCauses,
  updated: ResourceClaimTemplate,
  current: ResourceClaimTemplate,
): void {
  causes.unchanged('spec', updated.spec, current.spec);
}

export function validateResourceSlice(causes: ValidationCauses, { spec }: ResourceSlice): void {
  const { driver, pool, devices = [] } = spec;
  validateCsiDriverName(causes, 'spec.driver', driver ?? '');
  if (!pool?.name) causes.required('spec.pool.name');
  else
    for (const part of pool.name.split('/'))
      causes.invalidEach('spec.pool.name', pool.name, dns1123SubdomainErrors(part));
  if (!((pool?.resourceSliceCount ?? 0) > 0))
    causes.invalid('spec.pool.resourceSliceCount', pool?.resourceSliceCount ?? 0, 'must be greater than zero');
  causes.nonNegative('spec.pool.generation', pool?.generation);
  const places = [spec.nodeName, spec.nodeSelector, spec.allNodes, spec.perDeviceNodeSelection].filter(Boolean).length;
  if (places === 0) causes.required('spec', ONE_PLACE);
  else if (places > 1) causes.invalid('spec', null, `${ONE_PLACE}, but multiple fields are set`);
  causes.atMostItems('spec.devices', devices, DEVICES_MAX);
  const names = new Set<string>();
  for (const [index, device] of devices.entries()) {
    const field = `spec.devices[${index}]`;
    validateDevice(causes, field, device);
    causes.unique(`${field}.name`, device.name, names);
  }
}

export function validateResourceSliceUpdate(
  causes: ValidationCauses,
  updated: ResourceSlice,
  current: ResourceSlice,
): void {
  const after = updated.spec;
  const before = current.spec;
  causes.unchanged('spec.driver', after.driver, before.driver);
  causes.unchanged('spec.pool.name', after.pool?.name, before.pool?.name);
  causes.unchanged('spec.nodeName', after.nodeName, before.nodeName, '');
}

function validateDevice(causes: ValidationCauses, field: string, { name, attributes = {}, taints = [] }: Device): void {
  validateLabel(causes, `${field}.name`, name);
  const entries = Object.entries(attributes);
  causes.atMostItems(`${field}.attributes`, entries, ATTRIBUTES_MAX);
  for (const [key, attribute] of entries) {
    const values = Object.values(attribute).filter((value) => value !== undefined).length;
    if (values === 0) causes.required(`${field}.attributes[${key}]`, 'exactly one value must be specified');
    if (values > 1) causes.invalid(`${field}.attributes[${key}]`, attribute, 'exactly one value must be specified');
  }
  for (const [index, { key, effect }] of taints.entries()) {
    if (!key) causes.invalid(`${field}.taints[${index}].key`, '', 'must not be empty');
    if (!effect) causes.required(`${field}.taints[${index}].effect`);
  }
}

function validateDeviceClaim(causes: ValidationCauses, field: string, claim: DeviceClaim): void {
  const { requests = [], constraints = [], config = [] } = claim;
  causes.atMostItems(`${field}.requests`, requests, REQUESTS_MAX);
  const taken = new Set<string>();
  for (const [index, request] of requests.entries()) {
    const at = `${field}.requests[${index}]`;
    validateLabel(causes, `${at}.name`, request.name);
    causes.unique(`${at}.name`, request.name, taken);
    validateRequest(causes, at, request);
  }
  const names = namesOf(claim);
  const validateNames = (at: string, given: readonly string[] = []): void => {
    for (const [index, name] of given.entries())
      if (!names.has(name))
        causes.invalid(`${at}.requests[${index}]`, name, 'must be the name of a request in the claim');
  };
  causes.atMostItems(`${field}.constraints`, constraints, CONSTRAINTS_MAX);
  for (const [index, { requests: given, matchAttribute, distinctAttribute }] of constraints.entries()) {
    const at = `${field}.constraints[${index}]`;
    validateNames(at, given);
    if (matchAttribute === undefined && distinctAttribute === undefined)
      causes.required(at, 'exactly one of `matchAttribute` or `distinctAttribute` is required');
    for (const [name, attribute] of Object.entries({ matchAttribute, distinctAttribute }))
      if (attribute === '' && !matchAttribute) causes.required(`${at}.${name}`, 'name required');
      else if (attribute && !attribute.includes('/'))
        causes.invalid(`${at}.${name}`, attribute, 'must include a domain');
  }
  validateConfigs(causes, `${field}.config`, config);
  for (const [index, { requests: given }] of config.entries()) validateNames(`${field}.config[${index}]`, given);
}

function validateRequest(
  causes: ValidationCauses,
  field: string,
  { exactly, firstAvailable = [] }: DeviceRequest,
): void {
  if (exactly === undefined && firstAvailable.length === 0) causes.required(field, ONE_REQUEST);
  if (exactly !== undefined && firstAvailable.length > 0)
    causes.invalid(field, null, `${ONE_REQUEST}, but multiple fields are set`);
  if (exactly !== undefined) validateWish(causes, `${field}.exactly`, exactly);
  causes.atMostItems(`${field}.firstAvailable`, firstAvailable, SUBREQUESTS_MAX);
  const names = new Set<string>();
  for (const [index, wish] of firstAvailable.entries()) {
    const at = `${field}.firstAvailable[${index}]`;
    validateLabel(causes, `${at}.name`, wish.name);
    causes.unique(`${at}.name`, wish.name, names);
    validateWish(causes, at, wish);
  }
}

function validateWish(causes: ValidationCauses, field: string, wish: ExactDeviceRequest | DeviceSubRequest): void {
  const { deviceClassName, allocationMode = '', count } = wish;
  causes.requiredAndValid(`${field}.deviceClassName`, deviceClassName, dns1123SubdomainErrors);
  validateSelectors(causes, `${field}.selectors`, wish.selectors);
  if (!MODES.includes(allocationMode)) causes.notSupported(`${field}.allocationMode`, allocationMode, MODES);
  if (allocationMode === 'All' && count !== undefined && count !== 0)
    causes.invalid(`${field}.count`, count, "must not be specified when allocationMode is 'All'");
  if (allocationMode === 'ExactCount' && !((count ?? 0) > 0))
    causes.invalid(`${field}.count`, count ?? 0, 'must be greater than zero');
  validateTolerations(causes, `${field}.tolerations`, wish.tolerations);
}

function validateTolerations(
  causes: ValidationCauses,
  field: string,
  tolerations: readonly DeviceToleration[] = [],
): void {
  causes.atMostItems(field, tolerations, TOLERATIONS_MAX);
  for (const [index, { operator, value }] of tolerations.entries()) {
    const at = `${field}[${index}]`;
    causes.oneOf(`${at}.operator`, operator, ['Equal', 'Exists']);
    if (operator === 'Exists' && value) causes.invalid(`${at}.value`, value, 'must be empty for operator `Exists`');
  }
}

function validateSelectors(
  causes: ValidationCauses,
  field: string,
  selectors: DeviceClass['spec']['selectors'] = [],
): void {
  causes.atMostItems(field, selectors, SELECTORS_MAX);
  for (const [index, { cel }] of selectors.entries()) {
    if (cel === undefined) causes.required(`${field}[${index}].cel`);
    else if (!cel.expression) causes.invalid(`${field}[${index}].cel.expression`, '', 'must not be empty');
  }
}

function validateConfigs(
  causes: ValidationCauses,
  field: string,
  configs: readonly DeviceClassConfiguration[] = [],
): void {
  causes.atMostItems(field, configs, CONFIGS_MAX);
  for (const [index, { opaque }] of configs.entries()) {
    const at = `${field}[${index}].opaque`;
    if (opaque === undefined) {
      causes.required(at);
      continue;
    }
    validateCsiDriverName(causes, `${at}.driver`, opaque.driver ?? '');
    if (opaque.parameters === undefined) causes.required(`${at}.parameters`);
  }
}

/** Returns the names of a claim's requests, such as `gpu`, and of their alternatives, such as `gpu/large`. */
function namesOf({ requests = [] }: DeviceClaim): Set<string> {
  return new Set(
    requests.flatMap(({ name, firstAvailable = [] }) => [name, ...firstAvailable.map((one) => `${name}/${one.name}`)]),
  );
}

function validateLabel(causes: ValidationCauses, field: string, name: string | undefined): void {
  causes.invalidEach(field, name ?? '', dns1123LabelErrors(name ?? ''));
}
