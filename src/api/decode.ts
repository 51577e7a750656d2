/**
 * Decodes parsed JSON into an object of a known type. Unknown and duplicate fields are rejected, reported or ignored.
 * Wrong types are rejected with the messages of Go's decoder, which users know from Kubernetes. Nulls and empty values
 * are dropped, and zero values added, according to the Go JSON tags. Members follow the order of the type, so that
 * equal objects serialize to equal bytes.
 */
import { isRecord } from '#src/base/is-record.ts';
import { ApiError } from './api-error.ts';
import { findTypeSchema, requireTypeSchema, type FieldSchema, type TypeSchema } from './facts/facts.ts';
import { goConversionErrorMessage } from './patch/go-text.ts';
import {
  canonicalBase64,
  canonicalQuantity,
  canonicalTime,
  InvalidScalarError,
  isGoDuration,
  isIntegerOfWidth,
} from './scalars.ts';

export type FieldValidation = 'Strict' | 'Warn' | 'Ignore';

export interface DecodeOptions {
  fieldValidation: FieldValidation;
  /** Duplicate keys that parseStrictJson found. */
  duplicates?: readonly string[];
  /**
   * If true, the fields are kept exactly as they were sent, without dropping empty fields or adding zero values,
   * because a field manager owns exactly what its apply configuration names.
   */
  asGiven?: boolean;
  /**
   * Creates the error when the rejected object is not the request body itself, such as the result of a patch. The
   * default is a 400, as for a body.
   */
  refuse?: (problem: string) => ApiError;
  /** True if the value is the whole body of a request, so that no part of it was stored by an earlier release. */
  isBody?: boolean;
  /**
   * Selects the wording of type errors: that of Go's JSON decoder (the default), or of its converter for decoded
   * values.
   */
  words?: 'decoder' | 'converter';
  /**
   * The stored object from which the value was derived. A scalar that the stored object already has at the same path is
   * accepted, even if it would be rejected in a new object.
   */
  stored?: unknown;
}

export interface DecodeResult {
  /** Plain data of the type, without unknown fields, and without the empty ones that the JSON tags omit. */
  object: Record<string, unknown>;
  /** Texts for `Warning: 299 - "…"` headers; only with Warn. */
  warnings: string[];
}

const SCHEMA = 'io.k8s.apiextensions-apiserver.pkg.apis.apiextensions.v1.JSONSchemaProps';

/** The maximum number of field problems in one error, or of warnings in one response. */
export const STRICT_DECODING_ERRORS_MAX = 100;

/**
 * Decodes parsed JSON as the named type.
 * @throws ApiError 400 BadRequest for wrong types, and with Strict for unknown and duplicate fields.
 */
export function decodeObject(value: unknown, typeName: string, options: DecodeOptions): DecodeResult {
  const decoder = new Decoder(options);
  const refuse = options.refuse ?? ((problem: string) => cannotBeHandled(value, typeName, problem));
  let object: Record<string, unknown>;
  try {
    object = decoder.struct(requireTypeSchema(typeName), value);
  } catch (error) {
    if (error instanceof InvalidScalarError) throw refuse(error.message);
    throw error;
  }
  if (options.fieldValidation === 'Ignore') return { object, warnings: [] };
  const duplicates = (options.duplicates ?? []).map((path) => `duplicate field "${path}"`);
  const problems = [...duplicates, ...decoder.unknown].slice(0, STRICT_DECODING_ERRORS_MAX);
  if (options.fieldValidation === 'Warn') return { object, warnings: problems };
  if (problems.length > 0) throw refuse(`strict decoding error: ${problems.join(', ')}`);
  return { object, warnings: [] };
}

/** Like `decodeObject`, but for either a built-in type or a custom resource. */
export function decodeObjectOfKind(
  value: unknown,
  of: { typeName: string; custom?: { decode(value: unknown, options: DecodeOptions): DecodeResult } },
  options: DecodeOptions,
): DecodeResult {
  return of.custom === undefined ? decodeObject(value, of.typeName, options) : of.custom.decode(value, options);
}

/** Builds the error `Deployment in version "v1" cannot be handled as a Deployment: …`. */
function cannotBeHandled(value: unknown, typeName: string, problem: string): ApiError {
  const given = typeof value === 'object' && value !== null ? (value as { kind?: unknown; apiVersion?: unknown }) : {};
  const wanted = shortName(typeName);
  if (typeof given.kind !== 'string' || typeof given.apiVersion !== 'string') {
    return new ApiError(
      400,
      'BadRequest',
      `the object provided is unrecognized (must be of type ${wanted}): ${problem}`,
    );
  }
  const version = given.apiVersion.slice(given.apiVersion.indexOf('/') + 1);
  const text = `${given.kind} in version "${version}" cannot be handled as a ${wanted}: ${problem}`;
  return new ApiError(400, 'BadRequest', text);
}

function shortName(typeName: string): string {
  return typeName.slice(typeName.lastIndexOf('.') + 1);
}

class Decoder {
  readonly unknown: string[] = [];
  readonly #asGiven: boolean;
  readonly #isConverter: boolean;
  readonly #isBody: boolean;
  readonly #stored: unknown;
  /**
   * The path from the root to the current value: field names, list indexes, and map keys (each wrapped in an array).
   */
  readonly #path: (string | number | [mapKey: string])[] = [];
  /** The struct whose field is being decoded, for the message. */
  #struct = '';

  constructor({ asGiven = false, words, isBody = false, stored }: DecodeOptions) {
    this.#stored = stored;
    this.#asGiven = asGiven;
    this.#isConverter = words === 'converter';
    this.#isBody = isBody;
  }

  struct(type: TypeSchema, value: unknown): Record<string, unknown> {
    if (!isRecord(value)) throw this.#wrongType(value, goType(type.name));
    // V8 makes an object without a prototype a hash table, which is slow to read, copy and serialize. Only maps need
    // that, since their keys are the client's.
    const result: Record<string, unknown> = {};
    const outer = this.#struct;
    this.#struct = shortName(type.name);
    for (const field of type.fields) {
      const given = value[field.name];
      if (given === undefined || given === null) {
        const zero = zeroOf(field);
        if (zero !== undefined && !this.#asGiven) result[field.name] = zero;
        continue;
      }
      this.#path.push(field.name);
      const decoded = type.name === SCHEMA ? this.#keyword(field, given) : this.#field(field, given);
      if (this.#asGiven || !isOmittedWhenEmpty(field, decoded)) result[field.name] = decoded;
      this.#path.pop();
    }
    for (const key of Object.keys(value)) if (!type.byName.has(key)) this.#noteUnknown(key);
    this.#struct = outer;
    return result;
  }

  /**
   * Decodes a JSON schema keyword. Some keywords have two forms, such as a schema or a boolean. Go has custom decoders
   * for these keywords, which silently drop unknown keywords below them.
   */
  #keyword(field: FieldSchema, value: unknown): unknown {
    const { name } = field;
    if (name !== 'items' && name !== 'additionalProperties' && name !== 'additionalItems')
      return this.#field(field, value);
    // Accept a list of schemas here; validation rejects it later.
    if (name === 'items' ? Array.isArray(value) : typeof value === 'boolean') return value;
    const unknown = this.unknown.length;
    const depth = this.#path.length;
    try {
      return this.struct(requireTypeSchema(SCHEMA), value);
    } catch (error) {
      // Earlier releases stored any value here, and such a CustomResourceDefinition must remain patchable. Validation
      // rejects such a value if it is new.
      if (this.#isBody || name === 'items' || !(error instanceof InvalidScalarError)) throw error;
      return value;
    } finally {
      this.unknown.length = unknown;
      this.#path.length = depth;
    }
  }

  #field(field: FieldSchema, value: unknown): unknown {
    if (field.shape === 'single') return this.#single(field.type, value);
    if (field.shape === 'list') return this.#list(field.type, value);
    if (!isRecord(value))
      throw this.#wrongType(value, `map[string]${field.shape === 'map' ? '' : '[]'}${goType(field.type)}`);
    const result = { __proto__: null } as unknown as Record<string, unknown>;
    for (const key of Object.keys(value).sort()) {
      this.#path.push([key]);
      const member = value[key];
      result[key] = field.shape === 'map' ? this.#item(field.type, member) : this.#list(field.type, member ?? []);
      this.#path.pop();
    }
    return result;
  }

  #list(type: string, value: unknown): unknown[] {
    if (!Array.isArray(value)) throw this.#wrongType(value, `[]${goType(type)}`);
    return value.map((item: unknown, index) => {
      this.#path.push(index);
      const decoded = this.#item(type, item);
      this.#path.pop();
      return decoded;
    });
  }

  /** A null in a list or map means the zero value. */
  #item(type: string, value: unknown): unknown {
    if (value !== null && value !== undefined) return this.#single(type, value);
    if (findTypeSchema(type) !== undefined) return this.#single(type, {});
    if (type === 'string' || type === 'bytes') return '';
    if (type === 'boolean') return false;
    if (type === 'Quantity') return '0';
    return type === 'RawExtension' ? null : 0;
  }

  #single(type: string, value: unknown): unknown {
    if (this.#stored === undefined || typeof value === 'object') return this.#typed(type, value);
    try {
      return this.#typed(type, value);
    } catch (error) {
      let stored: unknown = this.#stored;
      for (const step of this.#path.flat()) stored = (stored as Record<string, unknown> | null | undefined)?.[step];
      if (stored !== value) throw error;
      return value;
    }
  }

  #typed(type: string, value: unknown): unknown {
    switch (type) {
      case 'string':
        if (typeof value !== 'string') throw this.#wrongType(value, 'string');
        return value;
      case 'boolean':
        if (typeof value !== 'boolean') throw this.#wrongType(value, 'bool');
        return value;
      case 'int32':
      case 'int64':
        return this.#integer(value, type === 'int32' ? 32 : 64);
      case 'double':
        if (!isNumeric(value)) throw this.#wrongType(value, 'float64');
        return Number(value);
      case 'bytes':
        if (typeof value !== 'string') throw this.#wrongType(value, '[]uint8');
        return canonicalBase64(value);
      case 'Time':
      case 'MicroTime':
        if (typeof value !== 'string')
          throw new InvalidScalarError(`json: cannot unmarshal ${jsonType(value)} into Go value of type string`);
        return canonicalTime(value, type === 'Time' ? 0 : 6);
      case 'Quantity':
        if (typeof value !== 'string' && !isNumeric(value)) throw this.#wrongType(value, 'string');
        return canonicalQuantity(value);
      case 'IntOrString':
        if (typeof value === 'string') return value;
        if (typeof value === 'number' && isIntegerOfWidth(value, 32)) return value;
        throw new InvalidScalarError(`json: cannot unmarshal ${jsonType(value)} into Go value of type int32`);
      case 'Duration':
        if (typeof value !== 'string' || !isGoDuration(value))
          throw new InvalidScalarError(`time: invalid duration ${JSON.stringify(value)}`);
        return value;
      case 'RawExtension':
      case 'FieldsV1':
        return value;
      default:
        return this.struct(requireTypeSchema(type), value);
    }
  }

  #integer(value: unknown, bits: 32 | 64): number | bigint {
    if (isNumeric(value) && isIntegerOfWidth(value, bits)) return value;
    if (this.#isConverter) throw new InvalidScalarError(goConversionErrorMessage(value, `int${bits}`));
    const given = isNumeric(value) ? `number ${value}` : jsonType(value);
    throw this.#wrongTypeNamed(given, `int${bits}`);
  }

  #wrongType(value: unknown, wanted: string): InvalidScalarError {
    if (this.#isConverter) return new InvalidScalarError(goConversionErrorMessage(value, wanted));
    return this.#wrongTypeNamed(jsonType(value), wanted);
  }

  #wrongTypeNamed(given: string, wanted: string): InvalidScalarError {
    if (this.#path.length === 0)
      return new InvalidScalarError(`json: cannot unmarshal ${given} into Go value of type ${wanted}`);
    const fields = this.#path.filter((step) => typeof step === 'string').join('.');
    return new InvalidScalarError(
      `json: cannot unmarshal ${given} into Go struct field ${this.#struct}.${fields} of type ${wanted}`,
    );
  }

  #noteUnknown(key: string): void {
    if (this.unknown.length >= STRICT_DECODING_ERRORS_MAX) return;
    let path = '';
    for (const step of [...this.#path, key]) {
      if (typeof step === 'number') path += `[${step}]`;
      else path += (path === '' ? '' : '.') + (typeof step === 'string' ? step : step[0]);
    }
    this.unknown.push(`unknown field "${path}"`);
  }
}

/** Returns true if Go would omit the field: it has `omitempty` and is empty. A struct is never empty in that sense. */
export function isOmittedWhenEmpty(field: FieldSchema, value: unknown): boolean {
  if (!field.omitEmpty || field.pointer) return false;
  if (value === '' || value === false || value === 0) return field.type !== 'IntOrString';
  // An empty managedFields list is kept, because it requests the removal of managedFields.
  if (Array.isArray(value)) return value.length === 0 && field.name !== 'managedFields';
  return field.shape !== 'single' && Object.keys(value as object).length === 0;
}

/**
 * Returns the value that Go writes for an absent non-pointer field without `omitempty`, so that readers can rely on the
 * TypeScript interfaces in objects/. Lists and maps are empty where Go writes null, which matches what protobuf can
 * express. Structs stay absent, since some of them are pointers.
 */
function zeroOf(field: FieldSchema): unknown {
  if (!field.required || field.omitEmpty || field.pointer) return undefined;
  if (field.shape === 'list') return [];
  if (field.shape !== 'single') return { __proto__: null };
  if (field.type === 'string') return '';
  if (field.type === 'boolean') return false;
  return field.type === 'int32' || field.type === 'int64' || field.type === 'IntOrString' ? 0 : undefined;
}

function isNumeric(value: unknown): value is number | bigint {
  return typeof value === 'number' || typeof value === 'bigint';
}

function jsonType(value: unknown): string {
  if (Array.isArray(value)) return 'array';
  if (typeof value === 'bigint') return 'number';
  if (typeof value === 'boolean') return 'bool';
  return typeof value;
}

/** The type as Go prints it: `int32`, `v1.Container`. */
function goType(type: string): string {
  const go: Record<string, string> = {
    boolean: 'bool',
    bytes: '[]uint8',
    double: 'float64',
    Quantity: 'resource.Quantity',
    RawExtension: 'runtime.RawExtension',
    Time: 'v1.Time',
    MicroTime: 'v1.MicroTime',
    IntOrString: 'intstr.IntOrString',
  };
  return go[type] ?? type.split('.').slice(-2).join('.');
}
