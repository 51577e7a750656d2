/**
 * Writes and reads the protobuf wire format by field number, without a schema. The callers know what the fields mean.
 * Source: protobuf.dev/programming-guides/encoding.
 */
import { KontikiError } from './errors.ts';

const VARINT = 0;
const FIXED64 = 1;
const BYTES = 2;
const FIXED32 = 5;

const BYTES_FIRST = 1024;
/** The longest ASCII string whose length prefix fits in one byte. */
const SHORT_MAX = 127;
const encoder = new TextEncoder();

/** Writes one message, with its fields in the order of the calls. */
export class ProtobufWriter {
  #bytes: Uint8Array<ArrayBuffer>;
  #length = 0;

  constructor(bytesFirst = BYTES_FIRST) {
    this.#bytes = new Uint8Array(bytesFirst);
  }

  /** Writes an integer, an enum, or a boolean as 0 or 1. A negative number takes ten bytes, in two's complement. */
  varint(field: number, value: number | bigint): this {
    this.#varint(field * 8 + VARINT);
    this.#varint(value);
    return this;
  }

  fixed64(field: number, value: bigint): this {
    this.#varint(field * 8 + FIXED64);
    this.#view(8).setBigUint64(0, value, true);
    return this;
  }

  double(field: number, value: number): this {
    this.#varint(field * 8 + FIXED64);
    this.#view(8).setFloat64(0, value, true);
    return this;
  }

  bytes(field: number, value: Uint8Array): this {
    this.#varint(field * 8 + BYTES);
    this.#varint(value.length);
    return this.raw(value);
  }

  text(field: number, value: string): this {
    const { length } = value;
    if (length <= SHORT_MAX) {
      // Most strings are short and ASCII, and copying them directly is faster than using TextEncoder.
      this.#varint(field * 8 + BYTES);
      this.#reserve(length + 1);
      let at = this.#length;
      this.#bytes[at++] = length;
      let index = 0;
      for (; index < length; index += 1) {
        const code = value.charCodeAt(index);
        if (code > 0x7f) break;
        this.#bytes[at++] = code;
      }
      if (index === length) {
        this.#length = at;
        return this;
      }
      const bytes = encoder.encode(value);
      this.#varint(bytes.length);
      return this.raw(bytes);
    }
    return this.bytes(field, encoder.encode(value));
  }

  /** Writes a nested message. `write` writes the nested fields with this same writer. */
  message(field: number, write: (inner: this) => void): this {
    this.#varint(field * 8 + BYTES);
    // The length is known only afterwards. One byte is reserved for it, which suits most messages; a longer message is
    // shifted to make space.
    const at = this.#length;
    this.#reserve(1);
    this.#length += 1;
    write(this);
    const end = this.#length;
    const length = end - at - 1;
    if (length <= SHORT_MAX) this.#bytes[at] = length;
    else {
      let more = 0;
      for (let rest = length; rest > SHORT_MAX; rest = Math.floor(rest / 128)) more += 1;
      this.#reserve(more);
      this.#bytes.copyWithin(at + 1 + more, at + 1, end);
      this.#length = at;
      this.#varint(length);
      this.#length = end + more;
    }
    return this;
  }

  /** Appends bytes unchanged: already encoded fields, or bytes that are not part of the message. */
  raw(bytes: Uint8Array): this {
    this.#reserve(bytes.length);
    this.#bytes.set(bytes, this.#length);
    this.#length += bytes.length;
    return this;
  }

  done(): Uint8Array<ArrayBuffer> {
    return this.#bytes.slice(0, this.#length);
  }

  #varint(value: number | bigint): void {
    this.#reserve(10);
    if (typeof value === 'bigint' || value < 0 || !Number.isSafeInteger(value)) {
      let rest = BigInt.asUintN(64, BigInt(value));
      for (; rest > 0x7fn; rest >>= 7n) this.#bytes[this.#length++] = Number(rest & 0x7fn) | 0x80;
      this.#bytes[this.#length++] = Number(rest);
      return;
    }
    let rest = value;
    for (; rest > 0x7fffffff; rest = Math.floor(rest / 128)) this.#bytes[this.#length++] = (rest % 128) | 0x80;
    for (; rest > 0x7f; rest >>>= 7) this.#bytes[this.#length++] = (rest & 0x7f) | 0x80;
    this.#bytes[this.#length++] = rest;
  }

  #view(count: number): DataView {
    this.#reserve(count);
    this.#length += count;
    return new DataView(this.#bytes.buffer, this.#length - count, count);
  }

  #reserve(count: number): void {
    if (this.#length + count <= this.#bytes.length) return;
    const larger = new Uint8Array(Math.max(this.#bytes.length * 2, this.#length + count));
    larger.set(this.#bytes.subarray(0, this.#length));
    this.#bytes = larger;
  }
}

const problem = (message: string): KontikiError => new KontikiError('PROTOBUF', message, 'never');

/**
 * Reads the fields of one message in order: call `next`, then the method for the field's type or `skip`. Every length
 * is checked against the remaining bytes. @throws KontikiError PROTOBUF.
 */
export class ProtobufReader {
  field = 0;
  wireType = 0;
  /** The message as a Buffer, which decodes short strings faster than TextDecoder does. */
  readonly #bytes: Buffer<ArrayBuffer>;
  #at = 0;

  constructor(bytes: Uint8Array) {
    const { buffer, byteOffset, length } = bytes;
    // Nested messages are frequent and already arrive as a Buffer, so they are not wrapped again.
    const isBuffer = bytes instanceof Buffer;
    this.#bytes = isBuffer ? (bytes as Buffer<ArrayBuffer>) : Buffer.from(buffer as ArrayBuffer, byteOffset, length);
  }

  more(): boolean {
    return this.#at < this.#bytes.length;
  }

  /** Reads the next tag; false at the end of the message. */
  next(): boolean {
    if (!this.more()) return false;
    const tag = this.#varint();
    this.field = Math.floor(tag / 8);
    this.wireType = tag % 8;
    if (this.field < 1 || this.field > 0x1fffffff) throw problem(`field number ${this.field} at byte ${this.#at}`);
    return true;
  }

  bytes(): Buffer<ArrayBuffer> {
    const length = this.#length();
    return this.#bytes.subarray(this.#at - length, this.#at);
  }

  /** Reads a string. Invalid UTF-8 bytes become U+FFFD. */
  text(): string {
    const length = this.#length();
    return this.#bytes.toString('utf8', this.#at - length, this.#at);
  }

  /** Advances past a length-delimited value and returns its length. */
  #length(): number {
    this.#expect(BYTES);
    const length = this.#varint();
    const left = this.#bytes.length - this.#at;
    if (length > left) throw problem(`field ${this.field} claims ${length} bytes, ${left} are left`);
    this.#at += length;
    return length;
  }

  /** Reads a signed integer. Values beyond 2^53 are returned as a bigint. */
  integer(): number | bigint {
    this.#expect(VARINT);
    return this.#integer();
  }

  /** Reads an integer that must fit in a JavaScript number. @throws KontikiError PROTOBUF, also for values beyond 2^53. */
  number(): number {
    const value = this.integer();
    if (typeof value === 'bigint') throw problem(`the number ${value} is out of range`);
    return value;
  }

  double(): number {
    this.#expect(FIXED64);
    return this.#view(8).getFloat64(0, true);
  }

  /** Reads one element of a packed repeated field, which has no tag. */
  packed(type: 'integer' | 'double'): number | bigint {
    return type === 'double' ? this.#view(8).getFloat64(0, true) : this.#integer();
  }

  /** Reads any numeric field as its raw unsigned bits. */
  bits(): bigint {
    if (this.wireType === FIXED64) return this.#view(8).getBigUint64(0, true);
    if (this.wireType === FIXED32) return BigInt(this.#view(4).getUint32(0, true));
    return BigInt.asUintN(64, BigInt(this.integer()));
  }

  skip(): void {
    if (this.wireType === VARINT) this.#varint();
    else if (this.wireType === FIXED64) this.#view(8);
    else if (this.wireType === BYTES) this.bytes();
    else if (this.wireType === FIXED32) this.#view(4);
    else throw problem(`field ${this.field} has the unsupported wire type ${this.wireType}`);
  }

  #view(count: number): DataView {
    if (this.#at + count > this.#bytes.length) throw problem(`field ${this.field} is cut off`);
    this.#at += count;
    return new DataView(this.#bytes.buffer, this.#bytes.byteOffset + this.#at - count, count);
  }

  #expect(wireType: number): void {
    if (this.wireType !== wireType)
      throw problem(`field ${this.field} has wire type ${this.wireType}, expected ${wireType}`);
  }

  /** Reads a varint. The result is exact up to 2^53. */
  #varint(): number {
    let value = 0;
    let factor = 1;
    for (let count = 0; count < 10; count += 1) {
      const byte = this.#bytes[this.#at];
      if (byte === undefined) throw problem('the body ends within a number');
      this.#at += 1;
      value += (byte & 0x7f) * factor;
      if (byte < 0x80) return value;
      factor *= 128;
    }
    throw problem('a number is longer than ten bytes');
  }

  #integer(): number | bigint {
    const from = this.#at;
    const value = this.#varint();
    if (Number.isSafeInteger(value)) return value;
    let exact = 0n;
    for (let at = this.#at - 1; at >= from; at -= 1) exact = (exact << 7n) | BigInt(this.#bytes[at]! & 0x7f);
    const signed = BigInt.asIntN(64, exact);
    const number = Number(signed);
    return Number.isSafeInteger(number) ? number : signed;
  }
}

export interface ProtobufField {
  number: number;
  /** The raw bits of a numeric field; 0 for other fields. */
  value: bigint;
  /** The content of a string, bytes or message field; empty for other fields. */
  bytes: Buffer;
}

const NOTHING = Buffer.alloc(0);

/** Iterates over all fields of a short message. @throws KontikiError PROTOBUF. */
export function* protobufFields(message: Uint8Array): Generator<ProtobufField> {
  const reader = new ProtobufReader(message);
  while (reader.next()) {
    const isNumber = reader.wireType !== BYTES;
    yield { number: reader.field, value: isNumber ? reader.bits() : 0n, bytes: isNumber ? NOTHING : reader.bytes() };
  }
}
