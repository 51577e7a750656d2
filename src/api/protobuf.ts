/**
 * Decodes request bodies of `application/vnd.kubernetes.protobuf` by the type table; protobuf-encode.ts encodes the
 * responses. kubectl since 1.32 sends typed writes in this form and does not fall back to JSON.
 */
import { ApiError } from './api-error.ts';
import { decodeObject } from './decode.ts';
import { requireTypeSchema, type FieldSchema, type TypeSchema } from './facts/facts.ts';
import { typeNameOf } from './kinds.ts';
import { timeFromUnix, InvalidScalarError } from './scalars.ts';
import { errorMessageOf, KontikiError } from '#src/base/errors.ts';
import { ProtobufReader } from '#src/base/protobuf.ts';
import { parseStrictJson } from '#src/base/strict-json.ts';

export interface DecodedProtobuf {
  apiVersion: string;
  kind: string;
  /** The object as decodeObject would return it, with apiVersion and kind. */
  object: Record<string, unknown>;
}

/** The type that the URL implies for a body. */
export interface ExpectedBodyType {
  apiVersion: string;
  kind: string;
  /** Other versions of the group with the same meaning. */
  olderApiVersions?: readonly string[];
}

/** The maximum nesting depth of protobuf messages. */
export const PROTOBUF_DEPTH_MAX = 100;

const MAGIC = [0x6b, 0x38, 0x73, 0x00];

/** Returns true if the body starts with the magic `k8s\0`. */
export function isProtobufEnvelope(bytes: Uint8Array): boolean {
  return MAGIC.every((byte, index) => bytes[index] === byte);
}

/**
 * Decodes a protobuf request body. `fallback` is the type of a body whose envelope names no kind. @throws ApiError 400
 * for anything malformed or of an unknown type.
 */
export function decodeProtobuf(bytes: Uint8Array, fallback?: ExpectedBodyType): DecodedProtobuf {
  try {
    return decodeEnvelope(bytes, fallback);
  } catch (error) {
    if (error instanceof ApiError) throw error;
    if (error instanceof InvalidScalarError || error instanceof KontikiError) {
      throw new ApiError(400, 'BadRequest', `the protobuf body cannot be decoded: ${errorMessageOf(error)}`, {
        cause: error,
      });
    }
    throw error;
  }
}

/** Decodes the envelope runtime.Unknown: 1 typeMeta {1 apiVersion, 2 kind}, 2 raw, 3 contentEncoding, 4 contentType. */
function decodeEnvelope(bytes: Uint8Array, fallback?: ExpectedBodyType): DecodedProtobuf {
  if (!isProtobufEnvelope(bytes)) throw new InvalidScalarError('it does not start with the magic number "k8s\\0"');
  let apiVersion = '';
  let kind = '';
  let raw = new Uint8Array(0);
  let encoding = '';
  let contentType = '';
  const envelope = new ProtobufReader(bytes.subarray(MAGIC.length));
  while (envelope.next()) {
    if (envelope.field === 1) {
      const meta = new ProtobufReader(envelope.bytes());
      while (meta.next()) {
        if (meta.field === 1) apiVersion = meta.text();
        else if (meta.field === 2) kind = meta.text();
        else meta.skip();
      }
    } else if (envelope.field === 2) raw = envelope.bytes();
    else if (envelope.field === 3) encoding = envelope.text();
    else if (envelope.field === 4) contentType = envelope.text();
    else envelope.skip();
  }
  if (encoding !== '')
    throw new InvalidScalarError(`the content encoding ${JSON.stringify(encoding)} is not known; send it plain`);
  const isOlder = kind === fallback?.kind && fallback.olderApiVersions?.includes(apiVersion) === true;
  if (fallback !== undefined && (kind === '' || isOlder)) ({ apiVersion, kind } = fallback);
  const typeName = typeNameOf(apiVersion, kind);
  if (typeName === undefined) {
    const text = `no kind ${JSON.stringify(kind)} is registered for version ${JSON.stringify(apiVersion)}`;
    throw new ApiError(400, 'BadRequest', text);
  }
  const decoded =
    contentType === 'application/json'
      ? (parseStrictJson(raw).value as object)
      : message(requireTypeSchema(typeName), raw, 0);
  // The JSON decoder decides on order, omitted fields and canonical values, so that JSON and protobuf give the same object.
  const { object } = decodeObject({ ...decoded, apiVersion, kind }, typeName, { fieldValidation: 'Ignore' });
  return { apiVersion, kind, object };
}

type Message = Record<string, unknown>;

function emptyMessage(): Message {
  return { __proto__: null } as unknown as Message;
}

function message(type: TypeSchema, bytes: Uint8Array, depth: number): Message {
  if (depth > PROTOBUF_DEPTH_MAX)
    throw new InvalidScalarError(`messages are nested deeper than ${PROTOBUF_DEPTH_MAX} levels`);
  const result = emptyMessage();
  const wire = new ProtobufReader(bytes);
  while (wire.next()) {
    const field = type.byNumber.get(wire.field);
    if (field === undefined) wire.skip();
    else readField(field, wire, result, depth);
  }
  return result;
}

function readField(field: FieldSchema, wire: ProtobufReader, into: Message, depth: number): void {
  if (field.inline) {
    Object.assign(into, message(requireTypeSchema(field.type), wire.bytes(), depth + 1));
  } else if (field.shape === 'single') {
    // Leave the field absent if it decodes to nothing, as an empty Time does.
    const value = single(field.type, wire, depth);
    if (value !== undefined) into[field.name] = value;
  } else if (field.shape === 'list') {
    const list = (into[field.name] ??= []) as unknown[];
    if (wire.wireType === 2 && isNumeric(field.type)) {
      const packed = new ProtobufReader(wire.bytes());
      while (packed.more()) list.push(element(packed, field.type));
    } else list.push(single(field.type, wire, depth));
  } else {
    const map = (into[field.name] ??= emptyMessage()) as Message;
    const entry = new ProtobufReader(wire.bytes());
    let key = '';
    let value: unknown;
    while (entry.next()) {
      if (entry.field === 1) key = entry.text();
      else if (entry.field === 2) value = field.shape === 'map' ? single(field.type, entry, depth) : stringList(entry);
      else entry.skip();
    }
    map[key] = value ?? null;
  }
}

/**
 * Decodes a list of strings that is the value of a map. Protobuf wraps such a list in its own message (ExtraValue,
 * Verbs and so on), with the strings in field 1.
 */
function stringList(wire: ProtobufReader): string[] {
  const list: string[] = [];
  const items = new ProtobufReader(wire.bytes());
  while (items.next()) {
    if (items.field === 1) list.push(items.text());
    else items.skip();
  }
  return list;
}

function isNumeric(type: string): boolean {
  return type === 'int32' || type === 'int64' || type === 'boolean' || type === 'double';
}

function element(packed: ProtobufReader, type: string): unknown {
  if (type === 'double') return finite(packed.packed('double') as number);
  const value = packed.packed('integer');
  return type === 'boolean' ? value !== 0 : value;
}

/** Rejects NaN and infinities, which JSON cannot represent. */
function finite(value: number): number {
  if (!Number.isFinite(value)) throw new InvalidScalarError(`${value} is no finite number`);
  return value;
}

function single(type: string, wire: ProtobufReader, depth: number): unknown {
  switch (type) {
    case 'string':
      return wire.text();
    case 'boolean':
      return wire.integer() !== 0;
    case 'int32':
    case 'int64':
      return wire.integer();
    case 'double':
      return finite(wire.double());
    case 'bytes':
      return wire.bytes().toBase64();
    case 'Time':
    case 'MicroTime':
      return time(wire.bytes(), type);
    case 'Quantity':
      return firstString(wire.bytes()) || '0';
    case 'IntOrString':
      return intOrString(wire.bytes());
    case 'Duration':
      return duration(wire.bytes());
    case 'RawExtension':
    case 'FieldsV1':
      return rawJson(wire.bytes());
    default:
      return message(requireTypeSchema(type), wire.bytes(), depth + 1);
  }
}

/** Decodes a Timestamp {1 seconds, 2 nanos}. An empty message is the zero time, which JSON omits. */
function time(bytes: Uint8Array, type: 'Time' | 'MicroTime'): string | undefined {
  if (bytes.length === 0) return undefined;
  let seconds = 0;
  let nanos = 0;
  const wire = new ProtobufReader(bytes);
  while (wire.next()) {
    if (wire.field === 1) seconds = wire.number();
    else if (wire.field === 2) nanos = wire.number();
    else wire.skip();
  }
  if (nanos < 0 || nanos > 999_999_999) throw new InvalidScalarError(`a time has ${nanos} nanoseconds`);
  return timeFromUnix(seconds, Math.floor(nanos / 1000), type === 'Time' ? 0 : 6);
}

/** Decodes an IntOrString {1 type (0 int, 1 string), 2 intVal, 3 strVal}. */
function intOrString(bytes: Uint8Array): number | string {
  let isString = false;
  let number = 0;
  let text = '';
  const wire = new ProtobufReader(bytes);
  while (wire.next()) {
    if (wire.field === 1) isString = wire.number() === 1;
    else if (wire.field === 2) number = wire.number();
    else if (wire.field === 3) text = wire.text();
    else wire.skip();
  }
  return isString ? text : number;
}

/** Decodes a Duration {1 nanoseconds} into a Go duration string in seconds. */
function duration(bytes: Uint8Array): string {
  const wire = new ProtobufReader(bytes);
  let nanos = 0;
  while (wire.next()) {
    if (wire.field === 1) nanos = Number(wire.integer());
    else wire.skip();
  }
  return `${nanos / 1e9}s`;
}

/** RawExtension {1 raw}, FieldsV1 {1 raw}: JSON inside protobuf. */
function rawJson(bytes: Uint8Array): unknown {
  const wire = new ProtobufReader(bytes);
  let raw = new Uint8Array(0);
  while (wire.next()) {
    if (wire.field === 1) raw = wire.bytes();
    else wire.skip();
  }
  return raw.length === 0 ? undefined : parseStrictJson(raw).value;
}

function firstString(bytes: Uint8Array): string {
  const wire = new ProtobufReader(bytes);
  let text = '';
  while (wire.next()) {
    if (wire.field === 1) text = wire.text();
    else wire.skip();
  }
  return text;
}
