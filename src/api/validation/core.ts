/**
 * Validation rules for ConfigMaps, Secrets, Nodes, Leases and Events. Source: Kubernetes 1.36
 * pkg/apis/{core,coordination}/validation.
 */
import { errorMessageOf } from '#src/base/fault.ts';
import { parseStrictJson } from '#src/base/strict-json.ts';
import { deepEqual } from '../object.ts';
import { configMapKeyErrors, labelValueErrors, qualifiedNameErrors } from '../names.ts';
import type { Event } from '../objects/event.ts';
import type { ConfigMap, Lease, Secret } from '../objects/namespace.ts';
import type { Node } from '../objects/node.ts';
import { REDACTED_SECRET_TEXT, type ValidationCauses } from './causes.ts';
import { utf8Length } from './metadata.ts';
import { SERVICE_ACCOUNT_NAME_ANNOTATION, SERVICE_ACCOUNT_TOKEN_TYPE } from '../well-known.ts';

/** The maximum total size of the values in a ConfigMap or a Secret. */
export const CONFIG_DATA_BYTES_MAX = 1_048_576;

export function validateConfigMap(causes: ValidationCauses, configMap: ConfigMap): void {
  let bytes = 0;
  for (const [key, value] of Object.entries(configMap.data ?? {})) {
    causes.invalidEach(`data[${key}]`, key, configMapKeyErrors(key));
    if (configMap.binaryData !== undefined && Object.hasOwn(configMap.binaryData, key)) {
      causes.invalid(`data[${key}]`, key, 'duplicate of key present in binaryData');
    }
    bytes += utf8Length(value);
  }
  for (const [key, value] of Object.entries(configMap.binaryData ?? {})) {
    causes.invalidEach(`binaryData[${key}]`, key, configMapKeyErrors(key));
    bytes += base64Bytes(value);
  }
  if (bytes > CONFIG_DATA_BYTES_MAX) causes.tooLong('', CONFIG_DATA_BYTES_MAX);
}

export function validateConfigMapUpdate(causes: ValidationCauses, updated: ConfigMap, current: ConfigMap): void {
  validateImmutable(causes, updated, current, ['data', 'binaryData']);
}

/** Checks that `immutable: true` is not unset, and that the data of an immutable object is unchanged. */
function validateImmutable<T extends { immutable?: boolean }>(
  causes: ValidationCauses,
  updated: T,
  current: T,
  fields: readonly (keyof T & string)[],
): void {
  if (current.immutable !== true) return;
  const text = 'field is immutable when `immutable` is set';
  if (updated.immutable !== true) causes.forbidden('immutable', text);
  for (const field of fields) if (!deepEqual(updated[field], current[field])) causes.forbidden(field, text);
}

function base64Bytes(text: string): number {
  let length = text.length;
  while (length > 0 && text.charCodeAt(length - 1) === 0x3d) length -= 1;
  return Math.floor((length * 3) / 4);
}

/** The keys that each Secret type requires. It is a Map, since the type is user input and may be `__proto__`. */
const REQUIRED_KEYS: ReadonlyMap<string, readonly string[]> = new Map([
  ['kubernetes.io/dockercfg', ['.dockercfg']],
  ['kubernetes.io/dockerconfigjson', ['.dockerconfigjson']],
  ['kubernetes.io/ssh-auth', ['ssh-privatekey']],
  ['kubernetes.io/tls', ['tls.crt', 'tls.key']],
]);

export function validateSecret(causes: ValidationCauses, secret: Secret): void {
  let bytes = 0;
  for (const [key, value] of Object.entries(secret.data ?? {})) {
    causes.invalidEach(`data[${key}]`, key, configMapKeyErrors(key));
    bytes += base64Bytes(value);
  }
  if (bytes > CONFIG_DATA_BYTES_MAX) causes.tooLong('data', CONFIG_DATA_BYTES_MAX);
  const type = secret.type ?? '';
  for (const key of REQUIRED_KEYS.get(type) ?? []) {
    const value = secret.data?.[key];
    if (value === undefined || (value === '' && key === 'ssh-privatekey')) causes.required(`data[${key}]`);
    else if (key.startsWith('.dockerc')) validateJsonObject(causes, `data[${key}]`, value);
  }
  if (
    type === 'kubernetes.io/basic-auth' &&
    secret.data?.['username'] === undefined &&
    secret.data?.['password'] === undefined
  ) {
    causes.required('data[username]');
    causes.required('data[password]');
  }
  const account = SERVICE_ACCOUNT_NAME_ANNOTATION;
  if (type === SERVICE_ACCOUNT_TOKEN_TYPE && !secret.metadata?.annotations?.[account]) {
    causes.required(`metadata.annotations[${account}]`);
  }
}

/** Checks that a Secret value is a JSON object. The message reveals nothing of the content. */
function validateJsonObject(causes: ValidationCauses, field: string, base64: string): void {
  let problem: string | undefined;
  try {
    const { value } = parseStrictJson(Uint8Array.fromBase64(base64));
    const type = Array.isArray(value) ? 'array' : typeof value === 'boolean' ? 'bool' : typeof value;
    if (type !== 'object') problem = `json: cannot unmarshal ${type} into Go value of type map[string]interface {}`;
  } catch (error) {
    problem = errorMessageOf(error);
  }
  if (problem !== undefined) causes.invalid(field, REDACTED_SECRET_TEXT, problem);
}

export function validateSecretUpdate(causes: ValidationCauses, updated: Secret, current: Secret): void {
  causes.unchanged('type', updated.type, current.type);
  validateImmutable(causes, updated, current, ['data']);
}

export function validateNode(causes: ValidationCauses, node: Node): void {
  const seen = new Set<string>();
  for (const [index, taint] of (node.spec?.taints ?? []).entries()) {
    const field = `spec.taints[${index}]`;
    causes.invalidEach(`${field}.key`, taint.key ?? '', qualifiedNameErrors(taint.key ?? ''));
    causes.invalidEach(`${field}.value`, taint.value ?? '', labelValueErrors(taint.value ?? ''));
    if (!taint.effect) causes.required(`${field}.effect`);
    else causes.oneOf(`${field}.effect`, taint.effect, ['NoSchedule', 'PreferNoSchedule', 'NoExecute']);
    const identity = `${taint.key}:${taint.effect}`;
    causes.unique(field, identity, seen, { key: taint.key, effect: taint.effect });
  }
}

export function validateNodeUpdate(causes: ValidationCauses, updated: Node, current: Node): void {
  const before = current.spec?.podCIDR || current.spec?.podCIDRs?.[0];
  // Only the Node's first Pod CIDR is immutable. The CIDR of the second IP family depends on a node setting and may
  // change, since a Pod's primary address does not depend on it.
  if (before !== undefined && updated.spec?.podCIDRs?.[0] !== before) {
    causes.forbidden('spec.podCIDRs', 'node updates may not change podCIDR except from "" to valid');
  }
  const provider = current.spec?.providerID;
  if (provider && updated.spec?.providerID !== provider) {
    causes.forbidden('spec.providerID', 'node updates may not change providerID except from "" to valid');
  }
}

export function validateLease(causes: ValidationCauses, lease: Lease): void {
  const seconds = lease.spec?.leaseDurationSeconds;
  if (seconds !== undefined && seconds <= 0)
    causes.invalid('spec.leaseDurationSeconds', seconds, 'must be greater than 0');
  causes.nonNegative('spec.leaseTransitions', lease.spec?.leaseTransitions);
}

export function validateEvent(causes: ValidationCauses, event: Event): void {
  const about = event.involvedObject?.namespace ?? '';
  // An Event about a cluster-scoped object must be in `default` or `kube-system`.
  const expected = about === '' ? ['default', 'kube-system'] : [about];
  if (!expected.includes(event.metadata?.namespace ?? '')) {
    causes.invalid('involvedObject.namespace', about, 'does not match event.namespace');
  }
}
