/**
 * Packs series for their way between nodes:
 *
 *   u32 length of the head, head as JSON, padding to 8 bytes, then for each series its times, unless those of the one before, and values;
 *   where samples were left out, also the counts behind the times and the losses behind the values
 *
 * Numbers are little-endian doubles, as in the memory of every machine that this program runs on.
 */
import { atOnce } from '#src/base/slices.ts';
import { type Labels, Room, type Selection, type Series } from '../series/series.ts';

interface Head {
  /** For each series its labels, the number of its samples, and what is there, as a sum of the bits below. */
  series: [Labels, number, number][];
  missing: string[];
}

/** The series has the same times as the one before. */
const SAME_TIMES = 1;
const HAS_COUNTS = 2;
const HAS_LOSSES = 4;

const NUMBER_BYTES = 8;
const padded = (length: number): number => Math.ceil(length / NUMBER_BYTES) * NUMBER_BYTES;

/** JSON is sent as bytes, which the nodes between pass on as they are; any other value would be read and written there. */
export const packJson = (value: unknown): Uint8Array => new TextEncoder().encode(JSON.stringify(value ?? null));
export const unpackJson = (bytes: unknown): unknown => JSON.parse(new TextDecoder().decode(bytes as Uint8Array));

export const packSeries = (series: readonly Series[], missing: string[] = []): Uint8Array =>
  atOnce(packing(series, missing));

/** Packs series with a pause after each, since stored values are decoded here. */
export function* packing(series: readonly Series[], missing: string[] = []): Generator<void, Uint8Array> {
  const head: Head = { series: [], missing };
  const parts: Float64Array[] = [];
  let before: Series | undefined;
  for (const one of series) {
    const { labels, times, values, counts } = one;
    const isSame = before !== undefined && isEqual(before.times, times) && isEqual(before.counts, counts);
    const losses = counts !== undefined && one.rises !== true ? one.lossesIn?.(values, new Room()) : undefined;
    const bits = (isSame ? SAME_TIMES : 0) + (counts ? HAS_COUNTS : 0) + (losses ? HAS_LOSSES : 0);
    head.series.push([labels, times.length, bits]);
    if (!isSame) parts.push(times, ...(counts ? [counts] : []));
    parts.push(values, ...(losses ? [losses] : []));
    before = one;
    yield;
  }
  const text = new TextEncoder().encode(JSON.stringify(head));
  const begin = padded(4 + text.length);
  const bytes = new Uint8Array(parts.reduce((sum, part) => sum + part.byteLength, begin));
  new DataView(bytes.buffer).setUint32(0, text.length, true);
  bytes.set(text, 4);
  let at = begin;
  for (const part of parts) {
    bytes.set(new Uint8Array(part.buffer, part.byteOffset, part.byteLength), at);
    at += part.byteLength;
  }
  return bytes;
}

/** Packs several answers: their number and their lengths as u32, padding to 8 bytes, then each with its padding. */
export function packEach(each: readonly (Uint8Array | undefined)[]): Uint8Array {
  const begin = padded(4 + 4 * each.length);
  const bytes = new Uint8Array(each.reduce((sum, one) => sum + padded(one?.length ?? 0), begin));
  const head = new DataView(bytes.buffer);
  head.setUint32(0, each.length, true);
  let at = begin;
  for (const [i, one] of each.entries()) {
    head.setUint32(4 + 4 * i, one?.length ?? 0, true);
    if (one !== undefined) bytes.set(one, at);
    at += padded(one?.length ?? 0);
  }
  return bytes;
}

/** An answer is undefined when it was too much, or there is none. @throws RangeError when the bytes are no answers. */
export function unpackEach(bytes: Uint8Array): (Uint8Array | undefined)[] {
  const head = new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength);
  const count = head.getUint32(0, true);
  let at = padded(4 + 4 * count);
  return Array.from({ length: count }, (_, i) => {
    const length = head.getUint32(4 + 4 * i, true);
    const one = length === 0 ? undefined : bytes.subarray(at, at + length);
    at += padded(length);
    return one;
  });
}

function isEqual(a: Float64Array | undefined, b: Float64Array | undefined): boolean {
  if (a === b) return true;
  if (a?.length !== b?.length || a === undefined || b === undefined) return false;
  for (let at = 0; at < a.length; at += 1) if (a[at] !== b[at]) return false;
  return true;
}

/** Reads packed series. @throws RangeError or SyntaxError when the bytes are no packed series. */
export function unpackSeries(packed: Uint8Array): Selection {
  // Numbers begin at multiples of their size.
  const bytes = packed.byteOffset % NUMBER_BYTES === 0 ? packed : packed.slice();
  const length = new DataView(bytes.buffer, bytes.byteOffset).getUint32(0, true);
  const head = JSON.parse(new TextDecoder().decode(bytes.subarray(4, 4 + length))) as Head;
  let at = bytes.byteOffset + padded(4 + length);
  const take = (count: number): Float64Array => {
    const part = new Float64Array(bytes.buffer, at, count);
    at += part.byteLength;
    return part;
  };
  let times = new Float64Array(0);
  let counts: Float64Array | undefined;
  const series = head.series.map(([labels, count, bits]): Series => {
    if ((bits & SAME_TIMES) === 0) {
      times = take(count) as typeof times;
      counts = bits & HAS_COUNTS ? take(count) : undefined;
    }
    const values = take(count);
    if (counts === undefined) return { labels, times, values };
    if ((bits & HAS_LOSSES) === 0) return { labels, times, values, counts, rises: true };
    const losses = take(count);
    return { labels, times, values, counts, lossesIn: () => losses };
  });
  return { series, missing: head.missing };
}
