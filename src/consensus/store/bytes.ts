/**
 * A growable byte writer and a bounds-checked reader, for the formats of log entries and snapshots. Numbers are little
 * endian or LEB128.
 */
import { assert } from '#src/base/errors.ts';

const encoder = new TextEncoder();
const decoder = new TextDecoder('utf-8', { fatal: false, ignoreBOM: true });
const EMPTY = new Uint8Array(0);
const WRITER_BYTES_INITIAL = 512;
/** Below this string length, a loop over the characters is faster than the platform's text codec. */
const SHORT_STRING_LENGTH = 96;

export class ByteWriter {
  #bytes: Uint8Array;
  #length = 0;

  /** Takes an initial capacity, or a buffer to start in. When that is full, the writer allocates its own memory. */
  constructor(capacity: number | Uint8Array = WRITER_BYTES_INITIAL) {
    this.#bytes = typeof capacity === 'number' ? new Uint8Array(capacity) : capacity;
  }

  get length(): number {
    return this.#length;
  }

  /** Returns a view of the written bytes, which is valid until the next write. */
  view(): Uint8Array {
    return this.#bytes.subarray(0, this.#length);
  }

  /** Returns a copy of the written bytes and resets the writer. */
  take(): Uint8Array {
    const taken = this.#bytes.slice(0, this.#length);
    this.#length = 0;
    return taken;
  }

  /** Drops the first `length` bytes and moves the rest to the front. */
  drop(length: number): void {
    assert(length <= this.#length, 'dropping % of % bytes', length, this.#length);
    this.#bytes.copyWithin(0, length, this.#length);
    this.#length -= length;
  }

  /** Overwrites the four bytes at this offset with a u32. */
  patchU32(at: number, value: number): void {
    assert(at + 4 <= this.#length, 'patching % of % bytes', at, this.#length);
    this.#bytes[at] = value & 0xff;
    this.#bytes[at + 1] = (value >>> 8) & 0xff;
    this.#bytes[at + 2] = (value >>> 16) & 0xff;
    this.#bytes[at + 3] = (value >>> 24) & 0xff;
  }

  reserve(more: number): void {
    const needed = this.#length + more;
    if (needed <= this.#bytes.length) return;
    const grown = new Uint8Array(Math.max(needed, this.#bytes.length * 2));
    grown.set(this.#bytes.subarray(0, this.#length));
    this.#bytes = grown;
  }

  byte(value: number): void {
    this.reserve(1);
    this.#bytes[this.#length++] = value;
  }

  /** Writes an integer in [0, 2^53) as a varint. */
  varint(value: number): void {
    assert(Number.isSafeInteger(value) && value >= 0, '% is not a whole number in [0, 2^53)', value);
    this.reserve(8);
    let rest = value;
    while (rest >= 0x80) {
      this.#bytes[this.#length++] = (rest % 0x80) | 0x80;
      rest = rest < 0x80000000 ? rest >>> 7 : Math.floor(rest / 0x80);
    }
    this.#bytes[this.#length++] = rest;
  }

  /** Writes an integer in (-2^53, 2^53) as a sign byte followed by the magnitude. */
  signed(value: number): void {
    this.byte(value < 0 ? 1 : 0);
    this.varint(Math.abs(value));
  }

  u32(value: number): void {
    this.reserve(4);
    this.#bytes[this.#length++] = value & 0xff;
    this.#bytes[this.#length++] = (value >>> 8) & 0xff;
    this.#bytes[this.#length++] = (value >>> 16) & 0xff;
    this.#bytes[this.#length++] = (value >>> 24) & 0xff;
  }

  string(text: string): void {
    if (text.length <= SHORT_STRING_LENGTH && this.#ascii(text)) return;
    const encoded = encoder.encode(text);
    this.bytes(encoded);
  }

  bytes(value: Uint8Array): void {
    this.varint(value.length);
    this.raw(value);
  }

  raw(value: Uint8Array): void {
    this.reserve(value.length);
    this.#bytes.set(value, this.#length);
    this.#length += value.length;
  }

  /**
   * Writes the text if it is ASCII, and returns whether it did. Its length must be below 128, so the length prefix
   * takes one byte and nothing has to be moved.
   */
  #ascii(text: string): boolean {
    this.reserve(text.length + 1);
    const start = this.#length + 1;
    for (let at = 0; at < text.length; at++) {
      const code = text.charCodeAt(at);
      if (code >= 0x80) return false;
      this.#bytes[start + at] = code;
    }
    this.#bytes[this.#length] = text.length;
    this.#length = start + text.length;
    return true;
  }
}

/** The size of an arena's buffer. Large pieces get their own allocation. */
const ARENA_BYTES = 64 * 1024;
const PIECE_BYTES_MAX = ARENA_BYTES / 8;

/**
 * An allocator for many small, short-lived pieces with similar lifetimes. V8 accounts for off-heap memory per buffer:
 * above a threshold, each new buffer triggers heap marking, which takes milliseconds.
 */
export class ByteArena {
  #memory = EMPTY;

  /** Returns space for one piece. Before the next call, `keep` must report how much of it was used. */
  room(length: number): Uint8Array {
    if (length > PIECE_BYTES_MAX) return new Uint8Array(length);
    if (this.#memory.length < length) this.#memory = new Uint8Array(ARENA_BYTES);
    return this.#memory;
  }

  keep(piece: Uint8Array): void {
    if (piece.buffer === this.#memory.buffer) this.#memory = this.#memory.subarray(piece.length);
  }
}

/**
 * Reads the output of a ByteWriter. Reading past the end is an assertion failure. Byte ranges are returned as views,
 * not copies.
 */
export class ByteReader {
  readonly #bytes: Uint8Array;
  #at: number;
  readonly #end: number;

  constructor(bytes: Uint8Array, from = 0, to = bytes.length) {
    assert(to <= bytes.length, 'reading to % of % bytes', to, bytes.length);
    this.#bytes = bytes;
    this.#at = from;
    this.#end = to;
  }

  get remaining(): number {
    return this.#end - this.#at;
  }

  byte(): number {
    assert(this.#at < this.#end, 'read past the end at byte %', this.#at);
    return this.#bytes[this.#at++]!;
  }

  varint(): number {
    let value = 0;
    let scale = 1;
    for (;;) {
      const byte = this.byte();
      value += (byte & 0x7f) * scale;
      if (byte < 0x80) break;
      scale *= 0x80;
      assert(scale < 2 ** 53, 'number longer than 53 bits at byte %', this.#at);
    }
    assert(value <= Number.MAX_SAFE_INTEGER, 'number past 2^53 at byte %', this.#at);
    return value;
  }

  signed(): number {
    const negative = this.byte() === 1;
    const magnitude = this.varint();
    return negative ? -magnitude : magnitude;
  }

  u32(): number {
    return (this.byte() | (this.byte() << 8) | (this.byte() << 16) | (this.byte() << 24)) >>> 0;
  }

  string(): string {
    const length = this.varint();
    const from = this.#at;
    if (length <= SHORT_STRING_LENGTH) {
      assert(from + length <= this.#end, 'string of % bytes runs past the end at byte %', length, from);
      const end = from + length;
      let at = from;
      while (at < end && this.#bytes[at]! < 0x80) at++;
      if (at === end) {
        this.#at = end;
        // Create the string in one call. A string built character by character is a rope, which must be flattened when
        // it is used as a key.
        return String.fromCharCode.apply(null, this.#bytes.subarray(from, end) as unknown as number[]);
      }
    }
    return decoder.decode(this.raw(length));
  }

  bytes(): Uint8Array {
    return this.raw(this.varint());
  }

  /** Returns a view of the remaining bytes. */
  rest(): Uint8Array {
    return this.#bytes.subarray(this.#at, this.#end);
  }

  /** Skips bytes that are not needed. */
  skip(length: number): void {
    assert(this.#at + length <= this.#end, '% bytes run past the end at byte %', length, this.#at);
    this.#at += length;
  }

  raw(length: number): Uint8Array {
    if (length === 0) return EMPTY;
    const from = this.#at;
    assert(from + length <= this.#end, '% bytes run past the end at byte %', length, from);
    this.#at = from + length;
    return this.#bytes.subarray(from, from + length);
  }
}
