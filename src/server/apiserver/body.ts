/** Reads request bodies: decodes JSON, YAML or protobuf into objects of a known type. */
import { ApiError } from '#src/api/api-error.ts';
import { decodeObject, decodeObjectOfKind, type DecodeResult, type FieldValidation } from '#src/api/decode.ts';
import type { CustomResourceType } from '#src/api/kinds.ts';
import type { KubeObject } from '#src/api/object.ts';
import { decodeProtobuf } from '#src/api/protobuf.ts';
import { REDACTED_SECRET_TEXT } from '#src/api/validation/causes.ts';
import { isRecord } from '#src/base/is-record.ts';
import { isKontikiError } from '#src/base/errors.ts';
import type { HttpRequest } from '#src/base/ports/http.ts';
import { type ParsedJson, parseStrictJson } from '#src/base/strict-json.ts';
import type { PatchType } from '#src/client/client.ts';
import { badRequest } from '#src/server/registry/refusals.ts';
import { readYamlBody } from './yaml-body.ts';
import { YamlParseError } from '#src/base/kubernetes-yaml.ts';

/** The limit of Kubernetes for request bodies. */
export const API_BODY_BYTES_MAX = 3 * 1024 * 1024;
export const API_BODY_TIMEOUT_MS = 30_000;

const JSON_TYPE = 'application/json';
const YAML_TYPE = 'application/yaml';
const OPEN_BRACE = 0x7b;
const PROTOBUF_TYPE = 'application/vnd.kubernetes.protobuf';
const DELETE_OPTIONS_TYPE = 'io.k8s.apimachinery.pkg.apis.meta.v1.DeleteOptions';

const PATCH_TYPES: Record<string, PatchType> = {
  'application/json-patch+json': 'json',
  'application/merge-patch+json': 'merge',
  'application/strategic-merge-patch+json': 'strategic',
  'application/apply-patch+yaml': 'apply',
};

export interface ExpectedRequestBodyType {
  apiVersion: string;
  kind: string;
  typeName: string;
  /** Other API versions of the group that are accepted as equivalent. */
  olderApiVersions?: readonly string[];
  /** Set for a custom resource, which has no protobuf form. */
  custom?: CustomResourceType;
}

export function mediaTypeOf(request: HttpRequest): string {
  return (request.headers['content-type'] ?? '').split(';')[0]?.trim().toLowerCase() ?? '';
}

async function readBody(request: HttpRequest): Promise<Uint8Array> {
  const encoding = request.headers['content-encoding'] ?? 'identity';
  // Compressed request bodies are rejected, because a small one could expand enormously. Kubernetes clients send bodies
  // uncompressed.
  if (encoding.toLowerCase() !== 'identity') {
    const message = `the body of the request has the encoding ${JSON.stringify(encoding.slice(0, 64))} - accepted encodings include: identity`;
    throw new ApiError(415, 'UnsupportedMediaType', message, { details: {} });
  }
  const length = Number(request.headers['content-length'] ?? 0);
  if (length > API_BODY_BYTES_MAX) throw tooLarge();
  try {
    return await request.body({ bytesMax: API_BODY_BYTES_MAX, timeoutMs: API_BODY_TIMEOUT_MS });
  } catch (error) {
    throw isKontikiError(error, 'HTTP_BODY_TOO_LARGE') ? tooLarge() : error;
  }
}

function tooLarge(): ApiError {
  return new ApiError(413, 'RequestEntityTooLarge', `Request entity too large: limit is ${API_BODY_BYTES_MAX}`, {
    details: {},
  });
}

export function unsupportedMediaType(accepted: string[]): ApiError {
  const message = `the body of the request was in an unknown format - accepted media types include: ${accepted.join(', ')}`;
  return new ApiError(415, 'UnsupportedMediaType', message, { details: {} });
}

export function parseJsonBody(
  bytes: Uint8Array | string,
  refuse: (problem: string) => ApiError = badRequest,
): ParsedJson {
  try {
    return parseStrictJson(bytes);
  } catch (error) {
    if (isKontikiError(error)) throw refuse(error.message);
    throw error;
  }
}

/** The maximum number of body bytes quoted in an error. */
const SHOWN_BYTES_MAX = 30;

/** Builds the error for a body without a readable kind. It names the expected kind and quotes the start of the body. */
function unrecognized(bytes: Uint8Array, kind: string): (problem: string) => ApiError {
  const start = Buffer.from(bytes.subarray(0, SHOWN_BYTES_MAX));
  const quoted = kind === 'Secret' ? REDACTED_SECRET_TEXT : start.toString(bytes[0] === 0x7b ? 'utf8' : 'hex');
  const shown = bytes.length === 0 ? '<empty>' : quoted;
  const more = bytes.length > SHOWN_BYTES_MAX ? ' ...' : '';
  return (problem) =>
    badRequest(
      `the object provided is unrecognized (must be of type ${kind}): couldn't get version/kind; json parse error: ${problem} (${shown}${more})`,
    );
}

/**
 * Parses a YAML body. Most clients send JSON, which is a subset of YAML; only other bodies need the YAML parser.
 * @throws ApiError 400.
 */
export function parseYamlBody(bytes: Uint8Array): ParsedJson {
  if (bytes[0] === OPEN_BRACE) {
    try {
      return parseStrictJson(bytes);
    } catch (error) {
      // A YAML flow mapping starts like a JSON object, so the YAML parser is tried next.
      if (!isKontikiError(error)) throw error;
    }
  }
  try {
    return readYamlBody(bytes);
  } catch (error) {
    if (error instanceof YamlParseError) throw badRequest(`error converting YAML to JSON: ${error.message}`);
    throw error;
  }
}

/**
 * Reads and decodes an object from the request body. @throws ApiError 400 for a body that cannot be read or has another
 * kind, 413, 415.
 */
export async function readObjectBody(
  request: HttpRequest,
  expected: ExpectedRequestBodyType,
  fieldValidation: FieldValidation,
): Promise<{ object: KubeObject; warnings: string[]; bodyBytes: number }> {
  const type = mediaTypeOf(request);
  if (type !== '' && type !== JSON_TYPE && type !== YAML_TYPE && type !== PROTOBUF_TYPE) {
    throw unsupportedMediaType([JSON_TYPE, YAML_TYPE, PROTOBUF_TYPE]);
  }
  if (type === PROTOBUF_TYPE && expected.custom !== undefined) throw unsupportedMediaType([JSON_TYPE, YAML_TYPE]);
  const bytes = await readBody(request);
  if (type === PROTOBUF_TYPE) {
    const { object } = decodeProtobuf(bytes, expected);
    requireKind(object, expected);
    return { object, warnings: [], bodyBytes: bytes.length };
  }
  const refuse = unrecognized(bytes, expected.kind);
  const parsed = type === YAML_TYPE ? parseYamlBody(bytes) : parseJsonBody(bytes, refuse);
  requireRecord(parsed.value, (given) =>
    refuse(
      `json: cannot unmarshal ${given} into Go value of type struct { APIVersion string "json:\\"apiVersion,omitempty\\""; Kind string "json:\\"kind,omitempty\\"" }`,
    ),
  );
  requireKind(parsed.value as KubeObject, expected);
  const decoded: DecodeResult = decodeObjectOfKind(withKind(parsed.value as KubeObject, expected), expected, {
    fieldValidation,
    duplicates: parsed.duplicates,
    isBody: true,
  });
  return { object: decoded.object, warnings: decoded.warnings, bodyBytes: bytes.length };
}

/** Fills in the type of a custom resource from the URL; for other kinds the decoder does so. */
function withKind(object: KubeObject, expected: ExpectedRequestBodyType): KubeObject {
  if (expected.custom === undefined) return object;
  return { ...object, apiVersion: expected.apiVersion, kind: expected.kind };
}

function requireRecord(value: unknown, refuse: (given: string) => ApiError): void {
  if (isRecord(value)) return;
  throw refuse(
    Array.isArray(value) ? 'array' : typeof value === 'boolean' ? 'bool' : value === null ? 'null' : typeof value,
  );
}

const notAMap = (given: string): ApiError =>
  badRequest(`json: cannot unmarshal ${given} into Go value of type map[string]interface {}`);

/** The Go name of the type that Kubernetes decodes into: `core.Pod`, `apps.Deployment`. */
function internalType({ apiVersion, kind }: ExpectedRequestBodyType): string {
  const [group = ''] = apiVersion.includes('/') ? apiVersion.split(/[./]/) : ['core'];
  return `${group}.${kind}`;
}

function requireKind(object: KubeObject, expected: ExpectedRequestBodyType): void {
  // The URL gives the type when the body has none.
  const apiVersion = object.apiVersion ?? expected.apiVersion;
  const kind = object.kind ?? expected.kind;
  if (kind !== expected.kind) {
    const version = versionOf(String(apiVersion));
    throw badRequest(
      `${String(kind)} in version "${version}" cannot be handled as a ${expected.kind}: converting (${version}.${String(kind)}) to (${internalType(expected)}): unknown conversion`,
    );
  }
  if (expected.olderApiVersions?.includes(apiVersion)) object.apiVersion = expected.apiVersion;
  else if (apiVersion !== expected.apiVersion) {
    throw badRequest(
      `the API version in the data (${String(apiVersion)}) does not match the expected API version (${expected.apiVersion})`,
    );
  }
}

function versionOf(apiVersion: string): string {
  return apiVersion.split('/').at(-1) ?? apiVersion;
}

export async function readPatchBody(
  request: HttpRequest,
  allowed: readonly PatchType[],
): Promise<{ type: PatchType; body: unknown; duplicates: string[]; bodyBytes: number }> {
  const type = PATCH_TYPES[mediaTypeOf(request)];
  if (type === undefined || !allowed.includes(type)) {
    const accepted = Object.entries(PATCH_TYPES).filter(([, known]) => allowed.includes(known));
    throw unsupportedMediaType(accepted.map(([name]) => name));
  }
  const bytes = await readBody(request);
  const isStrategic = type === 'strategic';
  const undecodable = (problem: string): ApiError =>
    badRequest(isStrategic ? problem : `error decoding patch: ${problem}`);
  const parsed = type === 'apply' ? parseYamlBody(bytes) : parseJsonBody(bytes, undecodable);
  if (type === 'json') {
    if (!Array.isArray(parsed.value))
      throw undecodable('json: cannot unmarshal object into Go value of type []handlers.jsonPatchOp');
  } else {
    requireRecord(parsed.value, (given) =>
      undecodable(`json: cannot unmarshal ${given} into Go value of type map[string]interface {}`),
    );
  }
  return { type, body: parsed.value, duplicates: parsed.duplicates, bodyBytes: bytes.length };
}

/** Reads the DeleteOptions from the body; undefined if the body is empty. */
export async function readDeleteBody(request: HttpRequest): Promise<Record<string, unknown> | undefined> {
  const bytes = await readBody(request);
  if (bytes.length === 0) return undefined;
  const type = mediaTypeOf(request);
  if (type === PROTOBUF_TYPE) {
    return decodeProtobuf(bytes, { apiVersion: 'v1', kind: 'DeleteOptions' }).object;
  }
  if (type !== '' && type !== JSON_TYPE) throw unsupportedMediaType([JSON_TYPE, PROTOBUF_TYPE]);
  const { value } = parseJsonBody(bytes);
  requireRecord(value, notAMap);
  const { kind } = value as KubeObject;
  if (kind !== undefined && kind !== 'DeleteOptions')
    throw badRequest(`the body of a delete must be DeleteOptions, not ${JSON.stringify(kind)}`);
  return decodeObject(value, DELETE_OPTIONS_TYPE, { fieldValidation: 'Ignore' }).object;
}
