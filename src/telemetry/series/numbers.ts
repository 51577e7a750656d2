/**
 * Lossless compression for columns of numbers. Most metrics are integers or have a few decimals, and are stored as
 * integer differences. All others are stored as the bytes that changed from one value to the next (the XOR of the
 * Gorilla paper). Using whole bytes instead of bits costs little space and is several times faster to read.
 * Columns that change constantly use fixed-width codes instead (codes.ts), which are faster because the reader need not
 * determine each length.
 *
 *   column = form, then numbers
 *   form 0…9: value × 10^form is an integer. Zigzag varints of the differences; 0 is followed by its repeat count.
 *   form 15: one byte per value, with the count of trailing zero bytes (high half) and of the bytes that follow (low half); 0 as above.
 *   form 16…25: value × 10^(form - 16) is an integer, with fixed-width codes; form 26: the raw values
 */
import type { BlockByteWriter } from './bytes.ts';
import {
  FIXED_WIDTH_COLUMN_ENCODING,
  IntegerDeltas,
  POWERS_OF_TEN,
  readColumnVarint,
  readFixedWidthColumn,
  readRawDoubles,
  writeRawDoubles,
} from './codes.ts';

const DECIMALS_MAX = 9;
const FORM_XOR = 15;
const FORM_WHOLE = 26;
/** The shortest run of equal values for which calling `fill` pays off. */
const FILLED_MIN = 32;
/**
 * The column length up to which choosing the best encoding costs more than it saves. Journal columns are typically this
 * short.
 */
const BRIEF_MAX = 4;
/** The largest integer whose differences are still exact after being doubled for the zigzag sign. */
const INTEGER_MAX = 2 ** 51;

const double = new Float64Array(1);
const halvesOf = new Uint32Array(double.buffer);
const octets = new Uint8Array(double.buffer);

export function writeNumberColumn(bytes: BlockByteWriter, values: Float64Array, from: number, to: number): void {
  if (to - from <= BRIEF_MAX) return writeChangedBytes(bytes, values, from, to);
  const decimals = decimalsOf(values, from, to);
  if (decimals === undefined) return writeChangedBytes(bytes, values, from, to);
  const scale = 10 ** decimals;
  differences.begin(to - from);
  let last = 0;
  for (let at = from; at < to; at++) {
    const integer = Math.round((values[at] ?? 0) * scale);
    differences.add(integer - last);
    last = integer;
  }
  const width = differences.width();
  if (width !== undefined) {
    bytes.octet(FIXED_WIDTH_COLUMN_ENCODING + decimals);
    return differences.write(bytes, width);
  }
  bytes.octet(decimals);
  let zeros = 0;
  for (let at = 0; at < differences.count; at++) {
    const code = differences.codes[at] ?? 0;
    if (code === 0) {
      zeros++;
      continue;
    }
    if (zeros > 0) writeZeros(bytes, zeros);
    zeros = 0;
    bytes.varint(code);
  }
  if (zeros > 0) writeZeros(bytes, zeros);
}

const differences = new IntegerDeltas();

function writeZeros(bytes: BlockByteWriter, count: number): void {
  bytes.octet(0);
  bytes.varint(count - 1);
}

/**
 * Returns the largest number of decimals among the values, or undefined if one has more than DECIMALS_MAX or is not
 * finite.
 */
function decimalsOf(values: Float64Array, from: number, to: number): number | undefined {
  let decimals = 0;
  let scale = 1;
  let largest = 0;
  for (let at = from; at < to; at++) {
    const value = values[at] ?? 0;
    // Dividing the two exact numbers gives the double nearest to the decimal fraction, so an equal result means that
    // the value can be restored exactly.
    while (Math.round(value * scale) / scale !== value) {
      if (++decimals > DECIMALS_MAX) return undefined;
      scale = 10 ** decimals;
    }
    largest = Math.max(largest, Math.abs(value));
  }
  return largest * scale < INTEGER_MAX ? decimals : undefined;
}

function writeChangedBytes(bytes: BlockByteWriter, values: Float64Array, from: number, to: number): void {
  if (to - from > BRIEF_MAX && changesMostly(values, from, to)) {
    bytes.octet(FORM_WHOLE);
    return writeRawDoubles(bytes, values, from, to);
  }
  bytes.octet(FORM_XOR);
  // The journal calls this for each series, but too rarely for V8 to optimize it, so patterns such as `[a, b] = c`
  // would be slow.
  let low = 0;
  let high = 0;
  let zeros = 0;
  for (let at = from; at < to; at++) {
    double[0] = values[at] ?? 0;
    const nextLow = halvesOf[0] ?? 0;
    const nextHigh = halvesOf[1] ?? 0;
    if (nextLow === low && nextHigh === high) {
      zeros++;
      continue;
    }
    halvesOf[0] = nextLow ^ low;
    halvesOf[1] = nextHigh ^ high;
    low = nextLow;
    high = nextHigh;
    let first = halvesOf[0] === 0 ? 4 : 0;
    while (octets[first] === 0) first++;
    if (zeros > 0) writeZeros(bytes, zeros);
    zeros = 0;
    let end = 8;
    while (octets[end - 1] === 0) end--;
    bytes.octet((first << 4) | (end - first));
    for (let index = first; index < end; index++) bytes.octet(octets[index] ?? 0);
  }
  if (zeros > 0) writeZeros(bytes, zeros);
}

function changesMostly(values: Float64Array, from: number, to: number): boolean {
  let changes = 0;
  for (let at = from + 1; at < to; at++) if (values[at] !== values[at - 1]) changes++;
  return changes * 4 >= (to - from) * 3;
}

/**
 * Whether a column's form byte means integers or decimals, so that all values are finite and none is a staleness
 * marker.
 */
export function isDecimalColumnEncoding(form: number): boolean {
  return (
    form <= DECIMALS_MAX || (form >= FIXED_WIDTH_COLUMN_ENCODING && form <= FIXED_WIDTH_COLUMN_ENCODING + DECIMALS_MAX)
  );
}

/** Reads `count` values from `at` on into `target`, from index `to` on. */
export function readNumberColumn(data: Uint8Array, at: number, count: number, target: Float64Array, to: number): void {
  const form = data[at] ?? 0;
  if (form === FORM_XOR) return readChangedBytes(data, at + 1, count, target, to);
  if (form === FORM_WHOLE) return readRawDoubles(data, at + 1, count, target, to);
  if (form >= FIXED_WIDTH_COLUMN_ENCODING) return readFixedWidthColumn(data, at, count, target, to);
  const scale = POWERS_OF_TEN[form] ?? 1;
  let position = at + 1;
  let integer = 0;
  let value = 0;
  const end = to + count;
  let next = to;
  while (next < end) {
    const first = data[position++] ?? 0;
    if (first === 0) {
      let count = data[position++] ?? 0;
      if (count >= 128) {
        const run = readColumnVarint(data, position - 1);
        position = run.end;
        count = run.value;
      }
      // The repeat count is capped, so that a damaged count cannot cause an endless loop.
      const stop = Math.min(end, next + count + 1);
      if (stop - next > FILLED_MIN) target.fill(value, next, stop);
      else for (let at = next; at < stop; at++) target[at] = value;
      next = stop;
      continue;
    }
    // Nearly all differences take one or two bytes. These are decoded with 32-bit integers, which is several times
    // faster.
    if (first < 128) integer += (first >>> 1) ^ -(first & 1);
    else {
      const second = data[position] ?? 0;
      if (second < 128) {
        position++;
        const code = (first & 127) | (second << 7);
        integer += (code >>> 1) ^ -(code & 1);
      } else {
        const long = readColumnVarint(data, position - 1);
        position = long.end;
        integer += long.value % 2 === 0 ? long.value / 2 : (long.value + 1) / -2;
      }
    }
    value = scale === 1 ? integer : integer / scale;
    target[next++] = value;
  }
}

function readChangedBytes(data: Uint8Array, at: number, count: number, target: Float64Array, to: number): void {
  let position = at;
  let low = 0;
  let high = 0;
  const end = to + count;
  let next = to;
  while (next < end) {
    const code = data[position++] ?? 0;
    if (code === 0) {
      const run = readColumnVarint(data, position);
      position = run.end;
      halvesOf[0] = low;
      halvesOf[1] = high;
      const stop = Math.min(end, next + run.value + 1);
      const value = double[0] ?? 0;
      while (next < stop) target[next++] = value;
      continue;
    }
    const first = code >> 4;
    const stop = first + (code & 15);
    let index = first;
    for (; index < stop && index < 4; index++) low ^= (data[position++] ?? 0) << (index * 8);
    for (; index < stop; index++) high ^= (data[position++] ?? 0) << (index * 8 - 32);
    halvesOf[0] = low;
    halvesOf[1] = high;
    target[next++] = double[0] ?? 0;
  }
}
