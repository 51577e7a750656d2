/**
 * A small protobuf codec for gRPC messages and calls in a short notation: `name=number` or `name:type=number`, where
 * the default type is string. `name*` is a repeated field, and `name{}` is a map from string to the type. Types are
 * int32, int64, uint32, uint64, bool, bytes (decoding only) and other messages. A full protobuf library would take 80
 * ms to build the same definitions, in every process that talks to plug-ins.
 */
import type { MethodDefinition } from '@grpc/grpc-js';
import { ProtobufReader, ProtobufWriter } from '#src/base/protobuf.ts';

/** The field list of each message, keyed by message name. */
export type ProtoMessageSchemas = Readonly<Record<string, string>>;
/** The request and response type of each method, keyed by method name. `stream` marks a server-streaming method. */
export type GrpcMethodSchemas = Readonly<Record<string, readonly [string, string, 'stream'?]>>;
export type GrpcServiceDefinition = Readonly<Record<string, MethodDefinition<object, object>>>;

type Value = string | number | boolean | object | null;
type Fields = Record<string, Value | undefined>;

interface Field {
  name: string;
  number: number;
  mark: '*' | '{}' | undefined;
  type: string;
}

const BYTES_FIRST = 256;
const KEY = 1;
const VALUE = 2;
/** The protobuf wire type of length-delimited fields. */
const BYTES = 2;

const fieldsOf = (text: string): Field[] =>
  text
    .split(' ')
    .filter((field) => field !== '')
    .map((field) => {
      const [, name = '', mark, type = 'string', number] = /^(\w+)(\*|\{\})?(?::(\w+))?=(\d+)$/.exec(field) ?? [];
      return { name, number: Number(number), mark: mark as Field['mark'], type };
    });

/**
 * Builds the service definitions of a package, keyed by their full names. A message type is prepared on its first use.
 */
export function buildGrpcServices(
  name: string,
  messages: ProtoMessageSchemas,
  services: Readonly<Record<string, GrpcMethodSchemas>>,
): Record<string, GrpcServiceDefinition> {
  const known = new Map<string, Field[]>();

  function fields(message: string): Field[] {
    const found = known.get(message) ?? fieldsOf(messages[message]!);
    known.set(message, found);
    return found;
  }

  function write(writer: ProtobufWriter, message: string, content: Fields): void {
    for (const { name: field, number, mark, type } of fields(message)) {
      const value = content[field];
      if (value === undefined || value === null) continue;
      if (mark === '*') for (const one of value as Value[]) writeValue(writer, number, type, one);
      else if (mark === '{}')
        for (const [key, one] of Object.entries(value as Fields))
          writer.message(number, (entry) => writeValue(entry.text(KEY, key), VALUE, type, one!));
      else writeValue(writer, number, type, value);
    }
  }

  function writeValue(writer: ProtobufWriter, number: number, type: string, value: Value): void {
    if (type === 'string') writer.text(number, `${value as string}`);
    else if (type in messages) writer.message(number, (inner) => write(inner, type, value as Fields));
    else writer.varint(number, Math.trunc(Number(value)));
  }

  /**
   * Decodes a message. A missing field gets its default: an empty string, list or map, 0, false, or null for a message.
   */
  function read(reader: ProtobufReader, message: string): Fields {
    const content: Fields = {};
    const known = fields(message);
    for (const { name: field, mark, type } of known)
      content[field] = mark === '*' ? [] : mark === '{}' ? {} : usualOf(type);
    while (reader.next()) {
      const field = known.find(({ number }) => number === reader.field);
      if (field === undefined) reader.skip();
      else if (field.mark === '*' && isPacked(reader, field)) readPacked(reader, content[field.name] as Value[]);
      else if (field.mark === '*') (content[field.name] as Value[]).push(readValue(reader, field.type));
      else if (field.mark === '{}') readEntry(reader.bytes(), field.type, content[field.name] as Fields);
      else content[field.name] = readValue(reader, field.type);
    }
    return content;
  }

  /** Whether a repeated numeric field is packed, which means that its numbers follow each other without tags. */
  const isPacked = ({ wireType }: ProtobufReader, { type }: Field): boolean =>
    wireType === BYTES && type !== 'string' && !(type in messages);
  function readPacked(reader: ProtobufReader, into: Value[]): void {
    const list = new ProtobufReader(reader.bytes());
    while (list.more()) into.push(Number(list.packed('integer')));
  }

  function readEntry(bytes: Uint8Array, type: string, into: Fields): void {
    const entry = new ProtobufReader(bytes);
    let key = '';
    let value = usualOf(type);
    while (entry.next()) {
      if (entry.field === KEY) key = entry.text();
      else if (entry.field === VALUE) value = readValue(entry, type);
      else entry.skip();
    }
    // The plug-in chooses the keys, so `__proto__` must be stored like any other key.
    Object.defineProperty(into, key, { value, enumerable: true, configurable: true, writable: true });
  }

  function readValue(reader: ProtobufReader, type: string): Value {
    if (type === 'string') return reader.text();
    if (type === 'bytes') return reader.bytes();
    if (type in messages) return read(new ProtobufReader(reader.bytes()), type);
    // Precision may be lost here: an engine reports "no limit" as the largest possible number.
    const number = Number(type.startsWith('u') ? reader.bits() : reader.integer());
    return type === 'bool' ? number !== 0 : number;
  }

  const usualOf = (type: string): Value =>
    type === 'string' ? '' : type === 'bool' ? false : type === 'bytes' || type in messages ? null : 0;

  const formOf = (message: string) => ({
    serialize: (content: object): Buffer => {
      const writer = new ProtobufWriter(BYTES_FIRST);
      write(writer, message, content as Fields);
      return Buffer.from(writer.done().buffer);
    },
    deserialize: (bytes: Buffer): object => read(new ProtobufReader(bytes), message),
  });

  const callOf = (service: string, call: string, [request, answer, stream]: GrpcMethodSchemas[string]) => {
    const asked = formOf(request);
    const answered = formOf(answer);
    return {
      path: `/${name}.${service}/${call}`,
      requestStream: false,
      responseStream: stream !== undefined,
      requestSerialize: asked.serialize,
      requestDeserialize: asked.deserialize,
      responseSerialize: answered.serialize,
      responseDeserialize: answered.deserialize,
    };
  };

  return Object.fromEntries(
    Object.entries(services).map(([service, calls]) => [
      `${name}.${service}`,
      Object.fromEntries(Object.entries(calls).map(([call, about]) => [call, callOf(service, call, about)])),
    ]),
  );
}
