/**
 * Go's strings are bytes, and those of charts need not be UTF-8. Here a byte that is not valid UTF-8 is kept as the lone surrogate
 * U+DC00 + byte (as in PEP 383), so that no byte of a binary file is lost.
 */
import { GoStruct } from '#src/base/go-template/values.ts';

const ESCAPED = 0xdc00;
const decoder = new TextDecoder('utf-8', { fatal: true, ignoreBOM: true });
const encoder = new TextEncoder();

export function decodeGoString(bytes: Uint8Array): string {
  try {
    return decoder.decode(bytes);
  } catch {
    // The bytes are not valid UTF-8.
    return Array.from(bytes, (byte) => String.fromCharCode(byte < 0x80 ? byte : ESCAPED + byte)).join('');
  }
}

export function encodeGoString(text: string): Uint8Array {
  if (text.isWellFormed()) return encoder.encode(text);
  return Uint8Array.from(
    Array.from(text).flatMap((one) =>
      one.isWellFormed() ? Array.from(encoder.encode(one)) : one.charCodeAt(0) - ESCAPED,
    ),
  );
}

/** A `[]byte` of Go. It prints as a list of numbers, and as text only through `toString` or `%s`. */
export class GoByteSlice extends GoStruct {
  readonly string: string;

  constructor(bytes: Uint8Array) {
    super({}, `[${bytes.join(' ')}]`, Array.from(bytes, BigInt));
    this.string = decodeGoString(bytes);
  }
}
