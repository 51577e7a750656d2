/** Encodes any object of the type table as `application/vnd.kubernetes.protobuf`. */
import { ProtobufWriter } from '#src/base/protobuf.ts';
import { requireTypeSchema, type FieldSchema } from './facts/facts.ts';
import { typeNameOf } from './kinds.ts';

/**
 * The API group without protobuf support. Its types have unions, which are one value in JSON and several fields in
 * protobuf, and the type table does not describe them.
 */
const WITHOUT_PROTOBUF = 'apiextensions.k8s.io/';
/**
 * The magic prefix `k8s\0`. It is followed by runtime.Unknown {1 typeMeta {1 apiVersion, 2 kind}, 2 raw}, which wraps
 * the object.
 */
const MAGIC = Uint8Array.of(0x6b, 0x38, 0x73, 0);
const LIST_META = 'io.k8s.apimachinery.pkg.apis.meta.v1.ListMeta';
const NANOSECONDS: Record<string, number> = { ns: 1, us: 1e3, µs: 1e3, ms: 1e6, s: 1e9, m: 60e9, h: 3600e9 };

/** Encodes an object inside `k8s\0` and runtime.Unknown; undefined if the kind has no protobuf form. */
export function encodeProtobufObject(object: Record<string, unknown>): Uint8Array | undefined {
  const { apiVersion, kind } = object;
  if (typeof apiVersion !== 'string' || typeof kind !== 'string') return undefined;
  const typeName = protobufTypeOf(apiVersion, kind);
  if (typeName === undefined) return undefined;
  return enveloped({ apiVersion, kind }, (writer) => struct(writer, typeName, object));
}

const enveloped = (
  { apiVersion, kind }: { apiVersion: string; kind: string },
  write: (writer: ProtobufWriter) => void,
): Uint8Array =>
  new ProtobufWriter()
    .raw(MAGIC)
    .message(1, (meta) => meta.text(1, apiVersion).text(2, kind))
    .message(2, write)
    .done();

/** Encodes a list item by item: every list of Kubernetes is {1 metadata, 2 items}. */
export function encodeProtobufList(
  kind: { apiVersion: string; listKind: string; typeName: string },
  metadata: object,
): { add(item: object): void; end(): Uint8Array } {
  const list = new ProtobufWriter();
  list.message(1, () => struct(list, LIST_META, metadata as Record<string, unknown>));
  return {
    add: (item) => void list.message(2, () => struct(list, kind.typeName, item as Record<string, unknown>)),
    end: () => enveloped({ apiVersion: kind.apiVersion, kind: kind.listKind }, (writer) => writer.raw(list.done())),
  };
}

export function protobufTypeOf(apiVersion: string, kind: string): string | undefined {
  return apiVersion.startsWith(WITHOUT_PROTOBUF) ? undefined : typeNameOf(apiVersion, kind);
}

/** A WatchEvent of meta/v1 {1 type, 2 object {1 raw}}, after its length in four bytes, big-endian. */
export function encodeProtobufWatchEvent(type: string, object: Uint8Array): Uint8Array {
  const event = new ProtobufWriter(object.length + 64)
    .raw(new Uint8Array(4))
    .text(1, type)
    .message(2, (inner) => inner.bytes(1, object))
    .done();
  new DataView(event.buffer).setUint32(0, event.length - 4);
  return event;
}

function struct(writer: ProtobufWriter, typeName: string, object: Record<string, unknown>): void {
  for (const one of requireTypeSchema(typeName).declared) if (one.number > 0) field(writer, one, object);
}

function field(writer: ProtobufWriter, facts: FieldSchema, object: Record<string, unknown>): void {
  const { number, type } = facts;
  if (facts.inline) {
    writer.message(number, () => struct(writer, type, object));
    return;
  }
  const value = Object.hasOwn(object, facts.name) ? object[facts.name] : undefined;
  if (value === undefined || value === null) return;
  if (facts.shape === 'single') single(writer, type, number, value);
  else if (facts.shape === 'list') for (const item of value as unknown[]) single(writer, type, number, item);
  // The keys are sorted, as Go writes maps.
  else
    for (const key of Object.keys(value).sort()) {
      const member = (value as Record<string, unknown>)[key];
      writer.message(number, () => {
        writer.text(1, key);
        if (facts.shape === 'map') single(writer, type, 2, member);
        else
          writer.message(2, () => {
            for (const item of member as unknown[]) single(writer, type, 1, item);
          });
      });
    }
}

function single(writer: ProtobufWriter, type: string, number: number, value: unknown): void {
  switch (type) {
    case 'string':
      writer.text(number, value as string);
      return;
    case 'bytes':
      writer.bytes(number, Uint8Array.fromBase64(value as string));
      return;
    case 'boolean':
      writer.varint(number, value === true ? 1 : 0);
      return;
    case 'int32':
    case 'int64':
      writer.varint(number, value as number);
      return;
    case 'double':
      writer.double(number, value as number);
      return;
    default:
      writer.message(number, () => message(writer, type, value));
  }
}

function message(writer: ProtobufWriter, type: string, value: unknown): void {
  switch (type) {
    case 'Time':
    case 'MicroTime': {
      const { seconds, nanos } = unixTime(value as string);
      writer.varint(1, seconds).varint(2, nanos);
      return;
    }
    case 'Quantity':
      writer.text(1, String(value));
      return;
    case 'IntOrString': {
      const isString = typeof value === 'string';
      writer
        .varint(1, isString ? 1 : 0)
        .varint(2, isString ? 0 : (value as number))
        .text(3, isString ? value : '');
      return;
    }
    case 'Duration':
      writer.varint(1, nanosecondsOf(value as string));
      return;
    case 'RawExtension':
    case 'FieldsV1':
      writer.text(1, JSON.stringify(value));
      return;
    default:
      struct(writer, type, value as Record<string, unknown>);
  }
}

/** Parses an RFC 3339 time with up to nine decimals. */
function unixTime(text: string): { seconds: number; nanos: number } {
  const fraction = /\.(\d{1,9})/.exec(text)?.[1] ?? '';
  const whole = fraction === '' ? text : text.replace(`.${fraction}`, '');
  return { seconds: Math.floor(Date.parse(whole) / 1000), nanos: Number(fraction.padEnd(9, '0')) };
}

/** Parses a Go duration such as `1m30s` or `1.5s` into nanoseconds. */
function nanosecondsOf(text: string): number {
  let nanos = 0;
  for (const [, count = '0', unit = 's'] of text.matchAll(/([\d.]+)(ns|us|µs|ms|s|m|h)/g)) {
    nanos += Number(count) * (NANOSECONDS[unit] ?? 0);
  }
  return Math.round(text.startsWith('-') ? -nanos : nanos);
}
