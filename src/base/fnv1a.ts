/**
 * FNV-1a, a fast hash that does not resist attackers. Its results are stored (the names of ReplicaSets, the hashes of replicas) and
 * compared between releases, so they must never change; test/base/fnv1a.test.ts pins them.
 * The 32-bit functions return signed numbers, which V8 keeps without allocation; `>>> 0` gives the usual value.
 */

/** The hash of empty input, which FNV calls the offset basis. */
export const FNV_OFFSET_BASIS = 0x811c9dc5 | 0;

/** Adds one value of up to 32 bits to a hash. */
export function fnvStep(hash: number, value: number): number {
  return Math.imul(hash ^ value, 0x01000193);
}

/** Hashes the UTF-16 code units of a string, so the result matches other FNV-1a implementations only for ASCII. */
export function fnvText(text: string, start = FNV_OFFSET_BASIS): number {
  let hash = start;
  for (let at = 0; at < text.length; at += 1) hash = fnvStep(hash, text.charCodeAt(at));
  return hash;
}

export function fnvBytes(bytes: Uint8Array, start = FNV_OFFSET_BASIS): number {
  let hash = start;
  for (let at = 0; at < bytes.length; at += 1) hash = fnvStep(hash, bytes[at]!);
  return hash;
}

/** Computes the unsigned 64-bit FNV-1a hash of the bytes. */
export function fnvBytes64(bytes: Uint8Array): bigint {
  let hash = 0xcbf29ce484222325n;
  for (const byte of bytes) hash = BigInt.asUintN(64, (hash ^ BigInt(byte)) * 0x100000001b3n);
  return hash;
}
