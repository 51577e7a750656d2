/** The parts that all requests of OpenTelemetry's exporters have in common: attributes and their values, in protobuf and in JSON. */
import { protobufFields } from '#src/base/protobuf.ts';

const DEPTH_MAX = 20;

export type OtlpAttributes = Record<string, unknown>;

/** Returns the contents of every occurrence of one field in a protobuf message. */
export const protobufFieldContents = (message: Uint8Array, field: number): Buffer[] =>
  [...protobufFields(message)].filter(({ number }) => number === field).map(({ bytes }) => bytes);

/** Decodes protobuf key-value pairs into attributes. */
export function decodeOtlpAttributes(pairs: readonly Uint8Array[]): OtlpAttributes {
  return Object.fromEntries(
    pairs.map((pair) => {
      const [key] = protobufFieldContents(pair, 1);
      const [value] = protobufFieldContents(pair, 2);
      return [key?.toString('utf8') ?? '', value === undefined ? null : decodeOtlpValue(value)];
    }),
  );
}

function checkDepth(depth: number): void {
  if (depth > DEPTH_MAX) throw new Error(`an attribute is nested deeper than ${DEPTH_MAX}`);
}

export function decodeOtlpValue(any: Uint8Array, depth = 0): unknown {
  checkDepth(depth);
  const [field] = protobufFields(any);
  if (field === undefined) return null;
  const { number, value, bytes } = field;
  if (number === 1) return bytes.toString('utf8');
  if (number === 2) return value === 1n;
  if (number === 3) return Number(BigInt.asIntN(64, value));
  if (number === 4) return new Float64Array(new BigUint64Array([value]).buffer)[0];
  if (number === 5) return protobufFieldContents(bytes, 1).map((one) => decodeOtlpValue(one, depth + 1));
  if (number === 6)
    return Object.fromEntries(
      protobufFieldContents(bytes, 1).map((pair) => [
        protobufFieldContents(pair, 1)[0]?.toString('utf8') ?? '',
        decodeOtlpValue(protobufFieldContents(pair, 2)[0] ?? Buffer.alloc(0), depth + 1),
      ]),
    );
  return bytes.toString('base64');
}

export interface OtlpJsonKeyValue {
  key?: string;
  value?: OtlpJsonValue;
}

export interface OtlpJsonValue {
  stringValue?: string;
  boolValue?: boolean;
  intValue?: string | number;
  doubleValue?: number;
  arrayValue?: { values?: OtlpJsonValue[] };
  kvlistValue?: { values?: OtlpJsonKeyValue[] };
  bytesValue?: string;
}

export const parseOtlpJsonAttributes = (pairs: readonly OtlpJsonKeyValue[] = [], depth = 0): OtlpAttributes =>
  Object.fromEntries(pairs.map(({ key = '', value }) => [key, parseOtlpJsonValue(value, depth)]));

export function parseOtlpJsonValue(value: OtlpJsonValue | null | undefined, depth = 0): unknown {
  checkDepth(depth);
  if (value === undefined || value === null) return null;
  if (value.arrayValue !== undefined)
    return (value.arrayValue.values ?? []).map((one) => parseOtlpJsonValue(one, depth + 1));
  if (value.kvlistValue !== undefined) return parseOtlpJsonAttributes(value.kvlistValue.values, depth + 1);
  if (value.intValue !== undefined) return Number(value.intValue);
  return value.stringValue ?? value.boolValue ?? value.doubleValue ?? value.bytesValue ?? null;
}

/**
 * Converts nanoseconds, which JSON carries as a string, to microseconds. The value is cut to the protocol's 64 bits,
 * because a larger one would not be a valid date.
 */
export const otlpNanosToMicros = (nanos: string | number | bigint = 0): number =>
  Number(BigInt.asUintN(64, BigInt(nanos)) / 1000n);

/** Returns the service name from OTLP resource attributes. */
export const otlpServiceName = (attributes: OtlpAttributes): string => {
  const name = attributes['service.name'];
  return typeof name === 'string' ? name : 'unknown';
};
