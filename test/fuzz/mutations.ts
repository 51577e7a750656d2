/**
 * Changes an input at random. Most changes of bytes break the lengths of protobuf or the syntax of JSON, so these two also
 * have changes that keep them intact. Repeating a part many times finds work that grows faster than its input.
 */
import { isKontikiError } from '#src/base/errors.ts';
import { isRecord } from '#src/base/is-record.ts';
import { ProtobufReader, ProtobufWriter } from '#src/base/protobuf.ts';
import type { Prng } from '#src/sim/random.ts';

/** Returns a changed copy. A repeated part adds at most `room` bytes. */
export type Mutation = (input: Buffer, prng: Prng, room: number) => Buffer;

export const pick = <T>(prng: Prng, choices: readonly T[]): T => choices[prng.below(choices.length)] as T;

const TRAPS = ['__proto__', 'constructor', 'toString', '', '\0', '\ud800', '1e999', '-1', '9'.repeat(30), 'é'];
const PIECES = [
  ...[...TRAPS, ...'\r\n\t "\'\\{}[]:;,=#$%/.'.split(''), '\r\n', '\r\n\r\n'].map((text) => Buffer.from(text)),
  ...['00', '7f', '80', 'ff', 'ffff', 'c00c', '7fffffff', 'ffffffff', 'ff'.repeat(10)].map((hex) =>
    Buffer.from(hex, 'hex'),
  ),
];

/** Usually a few times, and sometimes as often as fits. */
function repeatsOf(bytes: number, prng: Prng, room: number): number {
  const most = Math.floor(room / Math.max(1, bytes));
  return 1 + Math.min(most, prng.chance(0.7) ? prng.below(4) : prng.below(most + 1));
}

export const mutateBytes: Mutation = (input, prng, room) => {
  const from = prng.below(input.length + 1);
  const part = input.subarray(from, from + 1 + prng.below(pick(prng, [1, 4, 16, 64])));
  const replace = (bytes: number, by: Uint8Array): Buffer =>
    Buffer.concat([input.subarray(0, from), by, input.subarray(from + bytes)]);
  const piece = pick(prng, PIECES);
  const repeat = (bytes: Buffer): Buffer =>
    bytes.length === 0 ? bytes : Buffer.alloc(bytes.length * repeatsOf(bytes.length, prng, room), bytes);
  return pick(prng, [
    () => replace(1, Buffer.of((input[from] ?? 0) ^ (1 << prng.below(8)))),
    () => replace(1, Buffer.of((input[from] ?? 0) + pick(prng, [-1, 1]))),
    () => replace(part.length, prng.bytes(part.length)),
    () => replace(piece.length, piece),
    () => replace(0, repeat(piece)),
    () => replace(part.length, repeat(part)),
    () => replace(part.length, Buffer.alloc(0)),
    () => input.subarray(0, from),
  ])();
};

export const mutateProtobuf: Mutation = (input, prng, room) => {
  const fields = splitMessage(input);
  if (fields === undefined || fields.length === 0) return mutateBytes(input, prng, room);
  const at = prng.below(fields.length);
  const { encoded, number, content } = fields[at]!;
  const withContent = (bytes: Uint8Array): Buffer => Buffer.from(new ProtobufWriter().bytes(number, bytes).done());
  const changed =
    content !== undefined && prng.chance(0.8)
      ? [withContent(mutateProtobuf(content, prng, room))]
      : pick(prng, [
          () => [],
          () => [withContent(pick(prng, PIECES))],
          () => Array.from({ length: repeatsOf(encoded.length, prng, room) }, () => encoded),
          // Copies that differ, such as attributes with different keys.
          () => Array.from({ length: repeatsOf(encoded.length + 8, prng, room) }, (_, n) => numbered(encoded, n)),
          () => [mutateBytes(encoded, prng, room)],
        ])();
  return Buffer.concat(fields.flatMap((field, index) => (index === at ? changed : [field.encoded])));
};

/** Appends a number to the first text in a message. */
function numbered(message: Buffer, n: number): Buffer {
  const [first] = splitMessage(message) ?? [];
  if (first?.content === undefined) return Buffer.concat([message, Buffer.from(String(n))]);
  const field = new ProtobufWriter(64).bytes(first.number, numbered(first.content, n)).done();
  return Buffer.concat([field, message.subarray(first.encoded.length)]);
}

const FIXED64 = 1;
const LENGTH_DELIMITED = 2;

interface EncodedField {
  encoded: Buffer;
  number: number;
  /** Of a field with a length. */
  content: Buffer | undefined;
}

function splitMessage(message: Buffer): EncodedField[] | undefined {
  const fields: EncodedField[] = [];
  const reader = new ProtobufReader(message);
  try {
    while (reader.next()) {
      const { field: number, wireType } = reader;
      const writer = new ProtobufWriter(16);
      const content = wireType === LENGTH_DELIMITED ? reader.bytes() : undefined;
      if (content !== undefined) writer.bytes(number, content);
      else if (wireType === FIXED64) writer.fixed64(number, reader.bits());
      else writer.varint(number, reader.bits());
      fields.push({ encoded: Buffer.from(writer.done()), number, content });
    }
  } catch (error) {
    if (!isKontikiError(error, 'PROTOBUF')) throw error;
    return undefined;
  }
  return fields;
}

const JSON_VALUES: unknown[] = [
  null,
  true,
  0,
  -1,
  1.5,
  1e300,
  [],
  {},
  [null],
  [[]],
  { toString: 1, length: 1e9 },
  ...TRAPS,
];

export const mutateJson: Mutation = (input, prng, room) => {
  let value: unknown;
  try {
    value = JSON.parse(input.toString());
  } catch {
    return mutateBytes(input, prng, room); // An earlier change has broken it.
  }
  return Buffer.from(JSON.stringify(mutateValue(value, prng, room)));
};

function mutateValue(value: unknown, prng: Prng, room: number): unknown {
  if (prng.chance(0.04)) return pick(prng, JSON_VALUES);
  if (Array.isArray(value) && value.length > 0) {
    const at = prng.below(value.length);
    if (prng.chance(0.8)) return value.with(at, mutateValue(value[at], prng, room));
    const text = JSON.stringify(value[at]);
    const copyOf = (n: number): unknown => JSON.parse(text.replace(/^\{"key":"/, `$&${n}`));
    return [
      ...(value as unknown[]),
      ...Array.from({ length: repeatsOf(text.length + 6, prng, room) }, (_, n) => copyOf(n)),
    ];
  }
  if (isRecord(value) && Object.keys(value).length > 0) {
    const key = pick(prng, Object.keys(value));
    return { ...value, [key]: prng.chance(0.05) ? undefined : mutateValue(value[key], prng, room) };
  }
  return typeof value === 'string' && prng.chance(0.5)
    ? mutateBytes(Buffer.from(value), prng, room).toString()
    : pick(prng, JSON_VALUES);
}
