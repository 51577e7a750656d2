/** Decodes only the increases of counter columns, and adds them to the increases of other counters. */
import { FIXED_WIDTH_COLUMN_ENCODING, POWERS_OF_TEN } from './codes.ts';

/**
 * The first and the last value of the most recently read column. Returning an object for each column would cost as much
 * as reading it.
 */
export const columnEndValues = new Float64Array(2);

/**
 * Adds the increases of a column that only rises to `sums`, starting at index `to`. The first value has no increase. A
 * `sign` of -1 subtracts them again.
 */
export function addCounterIncreases(
  data: Uint8Array,
  at: number,
  count: number,
  sums: Float64Array,
  to: number,
  sign: number,
): void {
  const form = data[at] ?? 0;
  if (form >= FIXED_WIDTH_COLUMN_ENCODING) addCodes(data, at, count, sums, to, sign);
  else addVarints(data, at, count, sums, to, sign);
}

/** The offset of the next varint. */
let position = 0;

function varint(data: Uint8Array): number {
  const first = data[position++] ?? 0;
  if (first < 128) return first;
  const second = data[position++] ?? 0;
  if (second < 128) return (first & 127) | (second << 7);
  let code = (first & 127) + (second & 127) * 128;
  let factor = 128 * 128;
  for (;;) {
    const octet = data[position++] ?? 0;
    code += (octet & 127) * factor;
    if (octet < 128) return code;
    factor *= 128;
  }
}

/** Returns twice the number that a zigzag code represents. */
const doubled = (code: number): number => (code % 2 === 0 ? code : -1 - code);

function addVarints(data: Uint8Array, at: number, count: number, sums: Float64Array, to: number, sign: number): void {
  const scale = POWERS_OF_TEN[data[at] ?? 0] ?? 1;
  // For rising numbers, the zigzag codes are twice the differences.
  const unit = (0.5 / scale) * sign;
  const end = to + count;
  position = at + 1;
  let next = to + 1;
  let total = varint(data);
  if (total === 0) next += varint(data);
  else total = doubled(total);
  columnEndValues[0] = total / 2 / scale;
  while (next < end) {
    const code = varint(data);
    if (code === 0) {
      next += varint(data) + 1;
      continue;
    }
    total += code;
    sums[next] = (sums[next] ?? 0) + code * unit;
    next++;
  }
  columnEndValues[1] = total / 2 / scale;
}

function addCodes(data: Uint8Array, at: number, count: number, sums: Float64Array, to: number, sign: number): void {
  const scale = POWERS_OF_TEN[(data[at] ?? 0) - FIXED_WIDTH_COLUMN_ENCODING] ?? 1;
  const unit = (0.5 / scale) * sign;
  const width = data[at + 1] ?? 0;
  const end = to + count;
  let place = at + 2;
  position = place + count * width;
  const limit = 2 ** (8 * width) - 1;
  let first = 0;
  for (let octet = width - 1; octet >= 0; octet--) first = (first << 8) | (data[place + octet] ?? 0);
  first = doubled(first === limit ? varint(data) : first);
  place += width;
  columnEndValues[0] = first / 2 / scale;
  // 32-bit integers are summed faster than other numbers.
  let total = 0;
  let long = first;
  if (width === 1)
    for (let next = to + 1; next < end; next++) {
      let code = data[place++] ?? 0;
      if (code === 0xff) long += code = varint(data);
      else total += code;
      sums[next] = (sums[next] ?? 0) + code * unit;
    }
  else if (width === 2)
    for (let next = to + 1; next < end; next++) {
      let code = (data[place] ?? 0) | ((data[place + 1] ?? 0) << 8);
      place += 2;
      if (code === 0xffff) long += code = varint(data);
      else total += code;
      sums[next] = (sums[next] ?? 0) + code * unit;
    }
  else
    for (let next = to + 1; next < end; next++) {
      let code = (data[place] ?? 0) | ((data[place + 1] ?? 0) << 8) | ((data[place + 2] ?? 0) << 16);
      place += 3;
      if (code === 0xffffff) code = varint(data);
      long += code;
      sums[next] = (sums[next] ?? 0) + code * unit;
    }
  columnEndValues[1] = (total + long) / 2 / scale;
}
