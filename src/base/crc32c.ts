/**
 * CRC-32C (Castagnoli), the checksum of iSCSI and ext4: better error detection for records of a
 * few KB than the CRC-32 of zip (Koopman, DSN 2002).
 */

/** The polynomial 0x1EDC6F41 with its bits reversed. */
const polynomial = 0x82f63b78;
/** The input length from which bytes are read as 32-bit words. That is done only on little-endian machines. */
const wordsFromBytes = new Uint8Array(Int32Array.of(1).buffer)[0] === 1 ? 192 : Infinity;
const tables = makeTables();
/** Maps the highest byte of an entry of the first table back to its index. Those bytes are all different. */
const byHighestByte = makeInverse();

/**
 * Returns the unsigned 32-bit checksum of `bytes`, continued from `previous` (the result for the bytes before them), so
 * that `crc32c(b, crc32c(a))` equals `crc32c(a ‖ b)`. `part` limits the checksum to a range, with `to` excluded; for
 * short ranges, creating a view would cost more than the checksum.
 */
export function crc32c(bytes: Uint8Array, previous = 0, part?: { from: number; to: number }): number {
  let crc = ~previous;
  let at = part === undefined ? 0 : part.from;
  const to = part === undefined ? bytes.length : part.to;
  if (to - at >= wordsFromBytes) {
    const aligned = at + (-(bytes.byteOffset + at) & 3);
    for (; at < aligned; at += 1) crc = (crc >>> 8) ^ tables[(crc ^ bytes[at]!) & 0xff]!;
    const words = new Int32Array(bytes.buffer, bytes.byteOffset + aligned, ((to - aligned) >> 4) * 4);
    crc = continued(crc, words);
    at += words.length * 4;
  }
  // Process eight bytes per step with eight tables ("slicing by 8", Kounavis and Berry 2005). With a single table, each
  // byte's lookup would have to wait for the previous lookup.
  for (const end = to - 7; at < end; at += 8) {
    crc ^= bytes[at]! | (bytes[at + 1]! << 8) | (bytes[at + 2]! << 16) | (bytes[at + 3]! << 24);
    crc =
      tables[0x700 | (crc & 0xff)]! ^
      tables[0x600 | ((crc >>> 8) & 0xff)]! ^
      tables[0x500 | ((crc >>> 16) & 0xff)]! ^
      tables[0x400 | (crc >>> 24)]! ^
      tables[0x300 | bytes[at + 4]!]! ^
      tables[0x200 | bytes[at + 5]!]! ^
      tables[0x100 | bytes[at + 6]!]! ^
      tables[bytes[at + 7]!]!;
  }
  for (; at < to; at += 1) crc = (crc >>> 8) ^ tables[(crc ^ bytes[at]!) & 0xff]!;
  return ~crc >>> 0;
}

/**
 * Finds the single byte whose change explains the difference between two checksums of `length` bytes, and returns its
 * offset and the changed bits; undefined if more than one byte has changed. `difference` is the XOR of the checksums.
 * Each possible single-byte change matches by chance with a probability of one in four billion, so for inputs of some
 * 100,000 bytes the result needs independent confirmation.
 */
export function locateCorruptByte(length: number, difference: number): { at: number; bits: number } | undefined {
  let state = difference | 0;
  for (let at = length - 1; at >= 0; at -= 1) {
    // Each step removes the effect of one later byte from the sum.
    const bits = byHighestByte[state >>> 24]!;
    if (tables[bits] === state) return bits === 0 ? undefined : { at, bits };
    state = ((state ^ tables[bits]!) << 8) | bits;
  }
  return undefined;
}

/**
 * Continues a checksum over a multiple of four words, sixteen bytes per step. It avoids destructuring the four words:
 * at startup a node reads its whole log with this function before V8 has optimized it, and destructuring would take
 * most of that time. The order in which the sixteen lookups are combined does not matter.
 */
function continued(previous: number, words: Int32Array): number {
  let crc = previous;
  for (let at = 0; at < words.length; at += 4) {
    const a = crc ^ words[at]!;
    const b = words[at + 1]!;
    const c = words[at + 2]!;
    const d = words[at + 3]!;
    crc =
      tables[0xf00 | (a & 0xff)]! ^
      tables[0xe00 | ((a >>> 8) & 0xff)]! ^
      tables[0xd00 | ((a >>> 16) & 0xff)]! ^
      tables[0xc00 | (a >>> 24)]! ^
      tables[0xb00 | (b & 0xff)]! ^
      tables[0xa00 | ((b >>> 8) & 0xff)]! ^
      tables[0x900 | ((b >>> 16) & 0xff)]! ^
      tables[0x800 | (b >>> 24)]! ^
      tables[0x700 | (c & 0xff)]! ^
      tables[0x600 | ((c >>> 8) & 0xff)]! ^
      tables[0x500 | ((c >>> 16) & 0xff)]! ^
      tables[0x400 | (c >>> 24)]! ^
      tables[0x300 | (d & 0xff)]! ^
      tables[0x200 | ((d >>> 8) & 0xff)]! ^
      tables[0x100 | ((d >>> 16) & 0xff)]! ^
      tables[d >>> 24]!;
  }
  return crc;
}

/** Builds sixteen consecutive tables of 256 entries. Table k holds the effect of a byte followed by k zero bytes. */
function makeTables(): Int32Array {
  const made = new Int32Array(16 * 256);
  for (let byte = 0; byte < 256; byte += 1) {
    let crc = byte;
    for (let bit = 0; bit < 8; bit += 1) crc = (crc >>> 1) ^ (polynomial & -(crc & 1));
    made[byte] = crc;
  }
  for (let k = 1; k < 16; k += 1) {
    for (let byte = 0; byte < 256; byte += 1) {
      const before = made[(k - 1) * 256 + byte]!;
      made[k * 256 + byte] = (before >>> 8) ^ made[before & 0xff]!;
    }
  }
  return made;
}

function makeInverse(): Uint8Array {
  const made = new Uint8Array(256);
  for (let byte = 0; byte < 256; byte += 1) made[tables[byte]! >>> 24] = byte;
  return made;
}
