/**
 * The checks for the downward API, a Pod's references to its own fields. Variables and files may reference different
 * fields. Source: Kubernetes 1.36 pkg/apis/core/validation/validation.go.
 */
import { qualifiedNameErrors } from '../../names.ts';
import type { DownwardAPIVolumeFile, ObjectFieldSelector, ResourceFieldSelector } from '../../objects/volume.ts';
import type { ValidationCauses } from '../causes.ts';
import type { FieldCheck } from './checks.ts';

/** The Pod fields that environment variables may reference. */
const DOWNWARD_ENV_FIELDS = [
  ...['metadata.name', 'metadata.namespace', 'metadata.uid', 'spec.nodeName', 'spec.serviceAccountName'],
  ...['status.hostIP', 'status.hostIPs', 'status.podIP', 'status.podIPs'],
];
/** The Pod fields that downward API volume files may reference. */
const DOWNWARD_FILE_FIELDS = [
  ...['metadata.annotations', 'metadata.labels', 'metadata.name', 'metadata.namespace', 'metadata.uid'],
];
/** All field paths that the API recognises, whether or not they can be used. */
const KNOWN = new Set([
  ...DOWNWARD_ENV_FIELDS,
  ...DOWNWARD_FILE_FIELDS,
  'spec.restartPolicy',
  'spec.schedulerName',
  'status.phase',
]);
/** Maps legacy field paths from old manifests to their current names. */
const OLD_NAMES: Readonly<Record<string, string>> = { 'spec.host': 'spec.nodeName' };
const WITH_KEYS = ['metadata.annotations', 'metadata.labels'];

const AMOUNTS = ['cpu', 'ephemeral-storage', 'memory'];
const RESOURCES = ['limits', 'requests'].flatMap((kind) => AMOUNTS.map((name) => `${kind}.${name}`));
const HUGE_PAGES = /^(?:limits|requests)\.hugepages-./;
const BYTE_UNITS = [
  '1',
  ...['k', 'M', 'G', 'T', 'P', 'E', 'Ki', 'Mi', 'Gi', 'Ti', 'Pi', 'Ei'].map((unit) => `1${unit}`),
];

export const checkEnvFieldRef: FieldCheck = (causes, field, selector) =>
  validateFieldRef(causes, field, selector, DOWNWARD_ENV_FIELDS);

export const checkEnvResourceRef: FieldCheck = (causes, field, selector) =>
  validateResourceFieldRef(causes, field, selector, false);

export function checkDownwardFileSource(
  causes: ValidationCauses,
  field: string,
  { fieldRef, resourceFieldRef }: DownwardAPIVolumeFile,
): void {
  if (fieldRef !== undefined) {
    validateFieldRef(causes, `${field}.fieldRef`, fieldRef, DOWNWARD_FILE_FIELDS);
    if (resourceFieldRef !== undefined)
      causes.invalid(field, 'resource', 'fieldRef and resourceFieldRef can not be specified simultaneously');
  } else if (resourceFieldRef === undefined) causes.required(field, 'one of fieldRef and resourceFieldRef is required');
  else validateResourceFieldRef(causes, `${field}.resourceFieldRef`, resourceFieldRef, true);
}

function validateFieldRef(
  causes: ValidationCauses,
  field: string,
  { apiVersion = 'v1', fieldPath }: ObjectFieldSelector,
  usable: readonly string[],
): void {
  if (!fieldPath) {
    causes.required(`${field}.fieldPath`);
    return;
  }
  const wrong = (why: string): void =>
    causes.invalid(`${field}.fieldPath`, fieldPath, `error converting fieldPath: ${why}`);
  const [, path = fieldPath, key] = /^(.+?)\['(.+)'\]$/.exec(fieldPath) ?? [];
  if (apiVersion !== 'v1') wrong(`unsupported pod version: ${apiVersion}`);
  else if (key !== undefined) {
    if (!WITH_KEYS.includes(path)) wrong(`field label does not support subscript: ${fieldPath}`);
    else causes.invalidEach(field, key, qualifiedNameErrors(path === 'metadata.annotations' ? key.toLowerCase() : key));
  } else {
    const name = OLD_NAMES[path] ?? path;
    if (!KNOWN.has(name)) wrong(`field label not supported: ${fieldPath}`);
    else if (!usable.includes(name)) causes.notSupported(`${field}.fieldPath`, name, usable);
  }
}

/** Validates a resourceFieldRef. With `isFile` it must name a container, since a volume belongs to none. */
function validateResourceFieldRef(
  causes: ValidationCauses,
  field: string,
  { containerName, resource, divisor }: ResourceFieldSelector,
  isFile: boolean,
): void {
  if (isFile && !containerName) causes.required(`${field}.containerName`);
  else if (!resource) causes.required(`${field}.resource`);
  else if (!RESOURCES.includes(resource) && !HUGE_PAGES.test(resource))
    causes.notSupported(`${field}.resource`, resource, RESOURCES);
  if (
    !resource ||
    !(RESOURCES.includes(resource) || HUGE_PAGES.test(resource)) ||
    divisor === undefined ||
    divisor === '0'
  )
    return;
  const name = resource.replace(/^\w+\./, '').replace(/^hugepages-.*/, 'hugepages');
  const units = name === 'cpu' ? ['1m', '1'] : BYTE_UNITS;
  if (units.includes(divisor)) return;
  const list = name === 'cpu' ? '1m and 1' : units.join(', ');
  causes.invalid(
    `${field}.divisor`,
    resource,
    `only divisor's values ${list} are supported with the ${name === 'ephemeral-storage' ? 'local ephemeral storage' : name} resource`,
  );
}
