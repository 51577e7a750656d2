/** Rules of the fields of resource.k8s.io. */
import { isQualifiedName } from '../../names.ts';
import type { ObjectMeta } from '../../object.ts';
import type { Causes } from '../causes.ts';
import { validateAnnotations, validateLabels } from '../metadata.ts';
import { isExtendedResource } from '../vocabulary.ts';
import {
  each,
  EVEN_EMPTY,
  jsonObject,
  known,
  label,
  labelValue,
  must,
  qualified,
  REQUIRED,
  text,
  unique,
  type RuleTable,
} from './checks.ts';

type Fields = Record<string, unknown>;

const extendedResource = text((name) =>
  isExtendedResource(name) ? isQualifiedName(name) : ['must be a valid extended resource name'],
);
const trueOrUnset = must((value: boolean) => value, 'must be either unset or set to true');

export const DEVICE_RULES: RuleTable = {
  'resource.v1.DeviceClassSpec': { fields: { extendedResourceName: [extendedResource] } },
  'resource.v1.OpaqueDeviceConfiguration': { fields: { parameters: [jsonObject] } },
  'resource.v1.DeviceClaimConfiguration': { fields: { requests: [unique()] } },
  'resource.v1.DeviceConstraint': { fields: { requests: [unique()] } },
  'resource.v1.DeviceToleration': { fields: { key: [qualified], effect: [known] } },
  'resource.v1.DeviceTaint': {
    fields: { key: [EVEN_EMPTY, qualified], value: [labelValue], effect: [REQUIRED, known] },
  },
  'resource.v1.ResourceClaimTemplateSpec': { fields: { metadata: [templateMetadata] } },
  'core.v1.PersistentVolumeClaimTemplate': { fields: { metadata: [templateMetadata] } },
  'resource.v1.ResourceSliceSpec': {
    fields: {
      nodeName: [must((name: string) => name !== '', 'must be either unset or set to a non-empty string')],
      perDeviceNodeSelection: [trueOrUnset],
      sharedCounters: [unique('name')],
    },
    whole: [nodesOfDevices],
  },
  'resource.v1.Device': {
    fields: { 'bindingConditions bindingFailureConditions': [each(qualified)] },
    whole: [bothConditions],
  },
  'resource.v1.CounterSet': { fields: { name: [REQUIRED, label], counters: [REQUIRED] } },
  'resource.v1.DeviceCounterConsumption': { fields: { counterSet: [REQUIRED, label], counters: [REQUIRED] } },
};

/** The object that is made from a template gets only its labels and annotations. */
function templateMetadata(causes: Causes, field: string, { labels, annotations, ...others }: ObjectMeta): void {
  validateLabels(causes, `${field}.labels`, labels);
  validateAnnotations(causes, `${field}.annotations`, annotations);
  for (const [name, value] of Object.entries<unknown>(others))
    if (value !== null && value !== undefined) causes.forbidden(`${field}.${name}`, 'cannot be set');
}

function nodesOfDevices(
  causes: Causes,
  field: string,
  spec: { perDeviceNodeSelection?: boolean; devices?: Fields[] },
): void {
  if (spec.perDeviceNodeSelection === true) return;
  for (const [index, device] of (spec.devices ?? []).entries())
    if ((device['nodeName'] ?? device['nodeSelector'] ?? device['allNodes']) !== undefined)
      causes.invalidTogether(
        `${field}.devices[${index}]`,
        '`nodeName`, `nodeSelector` and `allNodes` can only be set if `perDeviceNodeSelection` is true',
      );
}

function bothConditions(causes: Causes, field: string, device: Fields): void {
  if ((device['bindingConditions'] === undefined) !== (device['bindingFailureConditions'] === undefined))
    causes.invalidTogether(field, 'bindingConditions and bindingFailureConditions must be set together');
}
