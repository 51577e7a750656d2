/** Validation rules for the fields of resource.k8s.io. */
import { qualifiedNameErrors } from '../../names.ts';
import type { ObjectMeta } from '../../object.ts';
import type { ValidationCauses } from '../causes.ts';
import { validateAnnotations, validateLabels } from '../metadata.ts';
import { isExtendedResource } from '../vocabulary.ts';
import {
  mustHaveAtMostBytes,
  checkEachItem,
  checkNotEmpty,
  CHECK_EVEN_IF_EMPTY,
  checkJsonObject,
  checkEnumValue,
  checkDnsLabel,
  checkLabelValue,
  mustSatisfy,
  checkQualifiedName,
  FIELD_REQUIRED,
  checkDnsSubdomain,
  makeStringFieldCheck,
  mustHaveUniqueItems,
  mustBeUniqueBy,
  type FieldRuleTable,
} from './checks.ts';

type Fields = Record<string, unknown>;

const extendedResource = makeStringFieldCheck((name) =>
  isExtendedResource(name) ? qualifiedNameErrors(name) : ['must be a valid extended resource name'],
);
const trueOrUnset = mustSatisfy((value: boolean) => value, 'must be either unset or set to true');

export const DEVICE_FIELD_RULES: FieldRuleTable = {
  'resource.v1.DeviceClassSpec': { fields: { extendedResourceName: [extendedResource] } },
  'resource.v1.OpaqueDeviceConfiguration': { fields: { parameters: [checkJsonObject] } },
  'resource.v1.DeviceClaimConfiguration': { fields: { requests: [mustHaveUniqueItems()] } },
  'resource.v1.DeviceConstraint': { fields: { requests: [mustHaveUniqueItems()], matchAttribute: [attributeName] } },
  'resource.v1.ResourcePool': { fields: { name: [mustHaveAtMostBytes(253)] } },
  'resource.v1.DeviceToleration': { fields: { key: [checkQualifiedName], effect: [checkEnumValue] } },
  'resource.v1.DeviceTaint': {
    fields: {
      key: [CHECK_EVEN_IF_EMPTY, checkQualifiedName],
      value: [checkLabelValue],
      effect: [FIELD_REQUIRED, checkEnumValue],
    },
  },
  'resource.v1.ResourceClaimTemplateSpec': { fields: { metadata: [templateMetadata] } },
  'core.v1.PersistentVolumeClaimTemplate': { fields: { metadata: [templateMetadata] } },
  'resource.v1.ResourceSliceSpec': {
    fields: {
      nodeName: [
        mustSatisfy((name: string) => name !== '', 'must be either unset or set to a non-empty string'),
        checkDnsSubdomain,
      ],
      nodeSelector: [oneTerm],
      'allNodes perDeviceNodeSelection': [trueOrUnset],
      sharedCounters: [mustBeUniqueBy('name')],
    },
    whole: [nodesOfDevices],
  },
  'resource.v1.Device': {
    fields: { 'bindingConditions bindingFailureConditions': [checkEachItem(checkQualifiedName)] },
    whole: [bothConditions],
  },
  'resource.v1.CounterSet': { fields: { name: [FIELD_REQUIRED, checkDnsLabel], counters: [FIELD_REQUIRED] } },
  'resource.v1.DeviceCounterConsumption': {
    fields: { counterSet: [CHECK_EVEN_IF_EMPTY, checkNotEmpty, checkDnsLabel], counters: [FIELD_REQUIRED] },
  },
};

/** Validates the name part of an attribute `domain/name`. The kind's rules report a missing domain. */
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

/**
 * Validates a template's metadata, which may have only labels and annotations, since the generated object gets nothing
 * else.
 */
function templateMetadata(
  causes: ValidationCauses,
  field: string,
  { labels, annotations, ...others }: ObjectMeta,
): void {
  validateLabels(causes, `${field}.labels`, labels);
  validateAnnotations(causes, `${field}.annotations`, annotations);
  for (const [name, value] of Object.entries<unknown>(others))
    if (value !== null && value !== undefined) causes.forbidden(`${field}.${name}`, 'cannot be set');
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
