/**
 * Fixed-width encodings for columns of numbers, in which reading one number does not depend on the length of the
 * previous one.
 *
 *   codes = width, a code of `width` bytes for each difference (zigzag, little-endian), varints of the differences that do not fit,
 *           whose codes have all bits set
 *   whole = the number of low bytes omitted because they are 0 in all values (0, 2 or 4), then the other bytes of each double
 */
import type { BlockByteWriter } from './bytes.ts';

/** The form byte for fixed-width integers. For decimal values, the number of decimals is added to it. */
export const FIXED_WIDTH_COLUMN_ENCODING = 16;
/** Precomputed powers of ten, because `**` costs as much as reading a short column. */
export const POWERS_OF_TEN: readonly number[] = Array.from({ length: 10 }, (_, exponent) => 10 ** exponent);
const WIDTHS = [1, 2, 3] as const;
/** A fixed-width column may be larger than a varint column by this factor, because it is read several times faster. */
const LARGER_MAX = 1.2;

/** The differences between consecutive integers, collected before their encoding is chosen. */
export class IntegerDeltas {
  codes = new Float64Array(256);
  count = 0;

  begin(count: number): void {
    if (this.codes.length < count) this.codes = new Float64Array(count * 2);
    this.count = 0;
  }

  add(difference: number): void {
    this.codes[this.count++] = difference >= 0 ? difference * 2 : difference * -2 - 1;
  }

  /** Returns the best code width, or undefined if varints are much smaller, as for numbers that seldom change. */
  width(): number | undefined {
    let varints = 0;
    let isRun = false;
    const longer = [0, 0, 0];
    for (let at = 0; at < this.count; at++) {
      const code = this.codes[at] ?? 0;
      if (code === 0) {
        if (!isRun) varints += 2;
        isRun = true;
        continue;
      }
      isRun = false;
      const length = lengthOf(code);
      varints += length;
      for (const width of WIDTHS) if (code >= limitOf(width)) longer[width - 1] = (longer[width - 1] ?? 0) + length;
    }
    let best: number | undefined;
    let least = varints * LARGER_MAX;
    for (const width of WIDTHS) {
      const size = this.count * width + (longer[width - 1] ?? 0);
      if (size > least) continue;
      best = width;
      least = size;
    }
    return best;
  }

  write(bytes: BlockByteWriter, width: number): void {
    const limit = limitOf(width);
    bytes.octet(width);
    for (let at = 0; at < this.count; at++) {
      const code = Math.min(this.codes[at] ?? 0, limit);
      for (let shift = 0; shift < width * 8; shift += 8) bytes.octet((code >>> shift) & 255);
    }
    for (let at = 0; at < this.count; at++) {
      const code = this.codes[at] ?? 0;
      if (code >= limit) bytes.varint(code);
    }
  }
}

/** Returns the code with all bits set. */
const limitOf = (width: number): number => 2 ** (8 * width) - 1;

function lengthOf(code: number): number {
  let length = 1;
  for (let rest = code; rest >= 128; rest /= 128) length++;
  return length;
}

/**
 * The offset of the next difference that did not fit into a code. It is module state, because returning an object for
 * each difference would cost more than reading it.
 */
let longAt = 0;

function nextDifference(data: Uint8Array): number {
  let code = 0;
  let factor = 1;
  for (;;) {
    const octet = data[longAt++] ?? 0;
    code += (octet & 127) * factor;
    if (octet < 128) return code % 2 === 0 ? code / 2 : (code + 1) / -2;
    factor *= 128;
  }
}

/** Decodes `count` values of the column at `at`, which starts with its form byte, into `target` from index `to`. */
export function readFixedWidthColumn(
  data: Uint8Array,
  at: number,
  count: number,
  target: Float64Array,
  to: number,
): void {
  const scale = POWERS_OF_TEN[(data[at] ?? 0) - FIXED_WIDTH_COLUMN_ENCODING] ?? 1;
  const width = data[at + 1] ?? 0;
  const end = to + count;
  const first = at + 2;
  longAt = first + count * width;
  let integer = 0;
  // There is a separate loop for each width, because testing the width inside the loop would cost as much as the rest.
  let position = first;
  if (width === 1)
    for (let next = to; next < end; next++) {
      const code = data[position++] ?? 0;
      integer += code === 0xff ? nextDifference(data) : (code >>> 1) ^ -(code & 1);
      target[next] = integer;
    }
  else if (width === 2)
    for (let next = to; next < end; next++) {
      const code = (data[position] ?? 0) | ((data[position + 1] ?? 0) << 8);
      position += 2;
      integer += code === 0xffff ? nextDifference(data) : (code >>> 1) ^ -(code & 1);
      target[next] = integer;
    }
  else
    for (let next = to; next < end; next++) {
      const code = (data[position] ?? 0) | ((data[position + 1] ?? 0) << 8) | ((data[position + 2] ?? 0) << 16);
      position += 3;
      integer += code === 0xffffff ? nextDifference(data) : (code >>> 1) ^ -(code & 1);
      target[next] = integer;
    }
  // Dividing by the scale restores exactly the value that was written. Multiplying by the inverse of the scale might
  // not.
  if (scale !== 1) for (let next = to; next < end; next++) target[next] = (target[next] ?? 0) / scale;
}

/** Reads a varint: 7 bits per byte, least significant first. */
export function readColumnVarint(data: Uint8Array, at: number): { value: number; end: number } {
  let value = 0;
  let factor = 1;
  let end = at;
  for (;;) {
    const octet = data[end++] ?? 0;
    value += (octet & 127) * factor;
    if (octet < 128) return { value, end };
    factor *= 128;
  }
}

export function writeRawDoubles(bytes: BlockByteWriter, values: Float64Array, from: number, to: number): void {
  const halves = new Uint32Array(values.slice(from, to).buffer);
  let low = 0;
  for (let at = 0; at < halves.length; at += 2) low |= halves[at] ?? 0;
  const left = low === 0 ? 4 : (low & 0xffff) === 0 ? 2 : 0;
  bytes.octet(left);
  const octets = new Uint8Array(halves.buffer);
  for (let at = 0; at < octets.length; at++) if (at % 8 >= left) bytes.octet(octets[at] ?? 0);
}

/** A scratch buffer for doubles, with a view of them as pairs of 32-bit integers. */
const doubles = new Float64Array(256);
const halves = new Uint32Array(doubles.buffer);

export function readRawDoubles(data: Uint8Array, at: number, count: number, target: Float64Array, to: number): void {
  const left = data[at] ?? 0;
  let position = at + 1;
  // A batch of doubles is assembled before the first is read, because reading a double right after writing its two
  // halves would stall the CPU.
  for (let done = 0; done < count; done += doubles.length) {
    const length = Math.min(doubles.length, count - done);
    for (let half = 0; half < length * 2; half += 2) {
      let low = 0;
      if (left === 0) {
        low = (data[position] ?? 0) | ((data[position + 1] ?? 0) << 8);
        position += 2;
      }
      if (left < 4) {
        low |= ((data[position] ?? 0) << 16) | ((data[position + 1] ?? 0) << 24);
        position += 2;
      }
      halves[half] = low;
      halves[half + 1] =
        (data[position] ?? 0) |
        ((data[position + 1] ?? 0) << 8) |
        ((data[position + 2] ?? 0) << 16) |
        ((data[position + 3] ?? 0) << 24);
      position += 4;
    }
    for (let next = 0; next < length; next++) target[to + done + next] = doubles[next] ?? 0;
  }
}
