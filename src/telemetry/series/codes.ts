/**
 * Columns of numbers in which each has the same number of bytes, so that reading one does not depend on the one before.
 *
 *   codes = width, a code of `width` bytes for each difference (zigzag, the lowest byte first), varints of the differences that do not fit:
 *           their codes have all bits set
 *   whole = the number of low bytes that are left out since they are 0 in all values (0, 2 or 4), the other bytes of each double
 */
import type { Bytes } from './bytes.ts';

/** The form of integers with codes; that of others with decimals is higher by their number. */
export const FORM_CODES = 16;
/** The powers of ten, since `**` costs as much as to read a short column. */
export const POWERS: readonly number[] = Array.from({ length: 10 }, (_, exponent) => 10 ** exponent);
const WIDTHS = [1, 2, 3] as const;
/** A column of codes may be larger than one of varints by this factor, for it is read several times faster. */
const LARGER_MAX = 1.2;

/** The differences from one integer to the next, before it is known how they are written. */
export class Differences {
  codes = new Float64Array(256);
  count = 0;

  begin(count: number): void {
    if (this.codes.length < count) this.codes = new Float64Array(count * 2);
    this.count = 0;
  }

  add(difference: number): void {
    this.codes[this.count++] = difference >= 0 ? difference * 2 : difference * -2 - 1;
  }

  /** The best width; undefined when varints are much smaller, as those of numbers that seldom change. */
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

  write(bytes: Bytes, width: number): void {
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

/** The code with all bits set. */
const limitOf = (width: number): number => 2 ** (8 * width) - 1;

function lengthOf(code: number): number {
  let length = 1;
  for (let rest = code; rest >= 128; rest /= 128) length++;
  return length;
}

/** The place of the next difference that has no code. It is no part of a result, since an object for each costs more than to read it. */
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

/** Reads `count` values of the column at `at`, with its form, into `target` from index `to` on. */
export function readCodes(data: Uint8Array, at: number, count: number, target: Float64Array, to: number): void {
  const scale = POWERS[(data[at] ?? 0) - FORM_CODES] ?? 1;
  const width = data[at + 1] ?? 0;
  const end = to + count;
  const first = at + 2;
  longAt = first + count * width;
  let integer = 0;
  // A loop for each width: a test of the width inside would cost as much as the rest.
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
  // The nearest double of the fraction is the value that was written: a product with the inverse could be another.
  if (scale !== 1) for (let next = to; next < end; next++) target[next] = (target[next] ?? 0) / scale;
}

/** Reads an integer of 7 bits a byte, the lowest first. */
export function readLong(data: Uint8Array, at: number): { value: number; end: number } {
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

export function writeWhole(bytes: Bytes, values: Float64Array, from: number, to: number): void {
  const halves = new Uint32Array(values.slice(from, to).buffer);
  let low = 0;
  for (let at = 0; at < halves.length; at += 2) low |= halves[at] ?? 0;
  const left = low === 0 ? 4 : (low & 0xffff) === 0 ? 2 : 0;
  bytes.octet(left);
  const octets = new Uint8Array(halves.buffer);
  for (let at = 0; at < octets.length; at++) if (at % 8 >= left) bytes.octet(octets[at] ?? 0);
}

/** Room for a few doubles, and for the same as pairs of integers. */
const doubles = new Float64Array(256);
const halves = new Uint32Array(doubles.buffer);

export function readWhole(data: Uint8Array, at: number, count: number, target: Float64Array, to: number): void {
  const left = data[at] ?? 0;
  let position = at + 1;
  // Many doubles are put together before the first is read: a number that is read right after its parts were written would have to wait.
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
