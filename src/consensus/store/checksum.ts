/**
 * The checksum of a value in memory, to notice that memory has lost a bit. It holds for bytes that begin at a whole word, as all values do
 * (version.ts), on processors that have the lowest byte first. It is never written: bytes that leave the process have a CRC-32C or a SHA-256.
 * Every value is summed when it is applied and whenever it is saved, so the sum takes four bytes at a time, in four lanes that do not wait
 * for each other. That is several times as fast as a CRC in JavaScript.
 */

/** The factors are odd: each step is one to one, and a difference in one word cannot vanish in its lane. */
const FACTOR_0 = 0x9e3779b1 | 0;
const FACTOR_1 = 0x85ebca77 | 0;
const FACTOR_2 = 0xc2b2ae3d | 0;
const FACTOR_3 = 0x27d4eb2f;

/** For shorter values the view of the words costs more than it saves. */
const WORDS_FROM_BYTES = 32;

/**
 * The sum always differs when one bit does, and nearly always when more do. It is a signed 32-bit number, which V8 keeps in place of a
 * pointer. `shared`: all words of the buffer that holds the bytes, when there is such a view already.
 */
export function checksum(bytes: Uint8Array, shared?: Int32Array): number {
  // A pattern such as `[a, b] = [c, d]` is slow until V8 has compiled the function, and a start calls this for each value.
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
      // A product moves differences to higher bits only. The top bits are brought down again, or the next products would push them out.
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
