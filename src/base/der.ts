/**
 * A parser for the subset of DER (X.690) that certificates and certificate requests use. Everything else is read as
 * bytes.
 */

export interface DerElement {
  readonly tag: number;
  readonly content: Uint8Array;
  /** The element's complete encoding, including its tag and length. */
  readonly whole: Uint8Array;
}

export const DER_SEQUENCE_TAG = 0x30;
export const DER_SET_TAG = 0x31;

/** Splits bytes into DER elements. @throws RangeError if they are not valid DER. */
export function parseDerElements(bytes: Uint8Array): DerElement[] {
  const elements: DerElement[] = [];
  for (let at = 0; at < bytes.length;) {
    const tag = bytes[at] ?? 0;
    const first = bytes[at + 1];
    if (first === undefined || (tag & 0x1f) === 0x1f) throw new RangeError(`no DER at byte ${at}`);
    const lengthBytes = first < 0x80 ? 0 : first & 0x7f;
    // Reject the indefinite length, which is BER, and lengths of four or more bytes, which can exceed 2 GB.
    if (first === 0x80 || lengthBytes > 3) throw new RangeError(`no length of DER at byte ${at + 1}`);
    let length = lengthBytes === 0 ? first : 0;
    for (let i = 0; i < lengthBytes; i += 1) length = length * 256 + (bytes[at + 2 + i] ?? 0);
    const start = at + 2 + lengthBytes;
    if (start + length > bytes.length) throw new RangeError(`the element at byte ${at} is cut off`);
    elements.push({ tag, content: bytes.subarray(start, start + length), whole: bytes.subarray(at, start + length) });
    at = start + length;
  }
  return elements;
}

export function decodeDerText(bytes: Uint8Array): string {
  return new TextDecoder().decode(bytes);
}

/** Compares an object identifier with its encoding in hex, which avoids parsing dotted numbers. */
export function matchesOidHex(bytes: Uint8Array, hex: string): boolean {
  return bytes.toHex() === hex;
}
