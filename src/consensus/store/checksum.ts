/**
 * The checksum of a value in memory, which detects bit flips in RAM. It is valid for bytes that start at a word
 * boundary, as all values do (version.ts), on little-endian processors. It is never stored or sent: bytes that leave
 * the process have a CRC-32C or a SHA-256. Every value is checksummed when it is applied and whenever it is saved, so
 * the function reads four bytes at a time, in four independent lanes. That is several times faster than a CRC in
 * JavaScript.
 */

/** The multipliers are odd, so each step is a bijection and a difference in one word cannot vanish within its lane. */
const FACTOR_0 = 0x9e3779b1 | 0;
const FACTOR_1 = 0x85ebca77 | 0;
const FACTOR_2 = 0xc2b2ae3d | 0;
const FACTOR_3 = 0x27d4eb2f;

/** For values shorter than this, creating a 32-bit view costs more than it saves. */
const WORDS_FROM_BYTES = 32;

/**
 * Computes a value's checksum. It always changes if one bit flips, and nearly always if more do. It is a signed 32-bit
 * integer, which V8 stores inline. `shared` is an existing 32-bit view of the whole buffer that holds the bytes.
 */
export function inMemoryValueChecksum(bytes: Uint8Array, shared?: Int32Array): number {
  // Avoid destructuring such as `[a, b] = [c, d]`, which is slow until V8 has optimized the function; startup calls
  // this for every value.
  let lane0 = bytes.length;
  let lane1 = 1;
  let lane2 = 2;
  let lane3 = 3;
  let at = 0;
  if (bytes.length >= WORDS_FROM_BYTES) {
    const aligned = -bytes.byteOffset & 3;
    for (; at < aligned; at += 1) lane0 = Math.imul(lane0 ^ bytes[at]!, FACTOR_0);
    const length = ((bytes.length - aligned) >> 4) * 4;
    const words = shared ?? new Int32Array(bytes.buffer, bytes.byteOffset + aligned, length);
    const first = shared === undefined ? 0 : (bytes.byteOffset + aligned) >> 2;
    for (let word = first, end = first + length; word < end; word += 4) {
      lane0 = Math.imul(lane0 ^ words[word]!, FACTOR_0);
      lane1 = Math.imul(lane1 ^ words[word + 1]!, FACTOR_1);
      lane2 = Math.imul(lane2 ^ words[word + 2]!, FACTOR_2);
      lane3 = Math.imul(lane3 ^ words[word + 3]!, FACTOR_3);
      // Rotate each lane. Multiplication moves differences only to higher bits, so later multiplications would
      // otherwise push them out.
      lane0 = (lane0 << 15) | (lane0 >>> 17);
      lane1 = (lane1 << 15) | (lane1 >>> 17);
      lane2 = (lane2 << 15) | (lane2 >>> 17);
      lane3 = (lane3 << 15) | (lane3 >>> 17);
    }
    at += length * 4;
  }
  for (; at < bytes.length; at += 1) lane0 = Math.imul(lane0 ^ bytes[at]!, FACTOR_0);
  return lane0 ^ lane1 ^ lane2 ^ lane3;
}
