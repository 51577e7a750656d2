/** Validation rules for ConfigMaps and Secrets. Source: Kubernetes 1.36 pkg/apis/core/validation. */
import { errorMessageOf } from '#src/base/errors.ts';
import { parseStrictJson } from '#src/base/strict-json.ts';
import { configMapKeyErrors } from '../../names.ts';
import { deepEqual } from '../../object.ts';
import type { ConfigMap, Secret } from '../../objects/namespace.ts';
import { SERVICE_ACCOUNT_NAME_ANNOTATION, SERVICE_ACCOUNT_TOKEN_TYPE } from '../../well-known.ts';
import { REDACTED_SECRET_TEXT, type ValidationCauses } from '../causes.ts';
import { utf8Length } from '../metadata.ts';
import { type ChangeCheck, checkMapKeys, type FieldRuleTable, makeStringFieldCheck, mustNotChange } from './checks.ts';

/** The maximum total size of the values in a ConfigMap or a Secret. */
const CONFIG_DATA_BYTES_MAX = 1_048_576;

/** The keys that each Secret type requires. It is a Map, since the type is user input and may be `__proto__`. */
const REQUIRED_KEYS: ReadonlyMap<string, readonly string[]> = new Map([
  ['kubernetes.io/dockercfg', ['.dockercfg']],
  ['kubernetes.io/dockerconfigjson', ['.dockerconfigjson']],
  ['kubernetes.io/ssh-auth', ['ssh-privatekey']],
  ['kubernetes.io/tls', ['tls.crt', 'tls.key']],
]);

const fileNames = checkMapKeys(makeStringFieldCheck(configMapKeyErrors));

export const CONFIG_DATA_FIELD_RULES: FieldRuleTable = {
  'core.v1.ConfigMap': {
    always: { 'data binaryData': [fileNames], whole: [configMapContent] },
    update: [frozenIfImmutable('data', 'binaryData')],
  },
  'core.v1.Secret': {
    always: { data: [fileNames, secretSize], whole: [contentOfSecretType] },
    update: [mustNotChange('type'), frozenIfImmutable('data')],
  },
};

/** Checks that `immutable: true` is not unset, and that the data of an immutable object is unchanged. */
function frozenIfImmutable(...fields: string[]): ChangeCheck {
  return (causes, updated: Record<string, unknown>, current: Record<string, unknown>) => {
    if (current['immutable'] !== true) return;
    for (const field of ['immutable', ...fields])
      if (!deepEqual(updated[field], current[field]))
        causes.forbidden(field, 'field is immutable when `immutable` is set');
  };
}

function totalBytes(data: Record<string, string> | undefined, bytesOf: (value: string) => number): number {
  let bytes = 0;
  for (const key in data) bytes += bytesOf(data[key]!);
  return bytes;
}

function configMapContent(causes: ValidationCauses, field: string, { data = {}, binaryData }: ConfigMap): void {
  for (const key in binaryData)
    if (Object.hasOwn(data, key)) causes.invalid(`data[${key}]`, key, 'duplicate of key present in binaryData');
  const room = CONFIG_DATA_BYTES_MAX - totalBytes(binaryData, base64Bytes);
  // A UTF-16 code unit takes at most three bytes, so most texts need no exact count.
  if (totalBytes(data, (text) => 3 * text.length) > room && totalBytes(data, utf8Length) > room)
    causes.tooLong(field, CONFIG_DATA_BYTES_MAX);
}

function secretSize(causes: ValidationCauses, field: string, data: Record<string, string>): void {
  if (totalBytes(data, base64Bytes) > CONFIG_DATA_BYTES_MAX) causes.tooLong(field, CONFIG_DATA_BYTES_MAX);
}

function contentOfSecretType(
  causes: ValidationCauses,
  _root: string,
  { type = '', data = {}, metadata }: Secret,
): void {
  for (const key of REQUIRED_KEYS.get(type) ?? []) {
    const value = data[key];
    if (value === undefined || (value === '' && key === 'ssh-privatekey')) causes.required(`data[${key}]`);
    else if (key.startsWith('.dockerc')) validateJsonObject(causes, `data[${key}]`, value);
  }
  if (type === 'kubernetes.io/basic-auth' && (data['username'] ?? data['password']) === undefined) {
    causes.required('data[username]');
    causes.required('data[password]');
  }
  if (type === SERVICE_ACCOUNT_TOKEN_TYPE && !metadata?.annotations?.[SERVICE_ACCOUNT_NAME_ANNOTATION])
    causes.required(`metadata.annotations[${SERVICE_ACCOUNT_NAME_ANNOTATION}]`);
}

function base64Bytes(text: string): number {
  let length = text.length;
  while (length > 0 && text.charCodeAt(length - 1) === 0x3d) length -= 1;
  return Math.floor((length * 3) / 4);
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
