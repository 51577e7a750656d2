/**
 * Handles integers beyond 2^53, which a number would round. JSON can contain them (another client's int64), so they are
 * parsed as bigint, while smaller ones stay numbers. `typeof` distinguishes the two, comparisons work between them, and
 * arithmetic needs `Number(…)`.
 */

const INT64_MIN = -(2n ** 63n);
const INT64_MAX = 2n ** 63n - 1n;

/** The smallest number of digits with which an integer can exceed 2^53. */
const LONG_DIGITS = 16;
const ZERO = 0x30;
const NINE = 0x39;

// Without this method JSON.stringify rejects bigint. It is installed globally, because every component serializes
// objects.
Object.defineProperty(BigInt.prototype, 'toJSON', {
  value(this: bigint): unknown {
    return (JSON as unknown as { rawJSON(text: string): unknown }).rawJSON(this.toString());
  },
  configurable: true,
  writable: true,
});

/** Parses an integer exactly if it fits int64, and otherwise as the nearest double, as Go does. */
export function parseExactInteger(digits: string): number | bigint {
  const value = Number(digits);
  if (Number.isSafeInteger(value)) return value === 0 ? 0 : value;
  // Skip BigInt for numbers that are too long for int64; it would only cost time.
  if (digits.length > 20) return value;
  const exact = BigInt(digits);
  return exact >= INT64_MIN && exact <= INT64_MAX ? exact : value;
}

export function isInt64(value: unknown): value is number | bigint {
  return typeof value === 'bigint' ? value >= INT64_MIN && value <= INT64_MAX : Number.isSafeInteger(value);
}

const decoder = new TextDecoder();

/**
 * Parses JSON that this program wrote, with exact integers. It costs one JSON.parse and a check of every sixteenth
 * byte. `without` is a byte range to skip: a whole member with its comma.
 */
export function parseExactJson(bytes: Uint8Array, without?: { from: number; to: number }): unknown {
  const text =
    without === undefined
      ? decoder.decode(bytes)
      : decoder.decode(bytes.subarray(0, without.from)) + decoder.decode(bytes.subarray(without.to));
  return hasLongInteger(bytes) ? JSON.parse(text, exactMember) : JSON.parse(text);
}

function exactMember(_key: string, value: unknown, context?: { source?: string }): unknown {
  const source = context?.source;
  const isLong = typeof value === 'number' && !Number.isSafeInteger(value) && source !== undefined;
  return isLong && /^-?\d+$/.test(source) ? parseExactInteger(source) : value;
}

/** Returns true if the text has a long run of digits, even inside a string. */
function hasLongInteger(bytes: Uint8Array): boolean {
  const { length } = bytes;
  for (let at = LONG_DIGITS - 1; at < length; at += LONG_DIGITS) {
    const code = bytes[at] as number;
    if (code >= ZERO && code <= NINE && digitsAround(bytes, at) >= LONG_DIGITS) return true;
  }
  return false;
}

function digitsAround(bytes: Uint8Array, at: number): number {
  const isDigit = (place: number): boolean => {
    const code = bytes[place] ?? 0;
    return code >= ZERO && code <= NINE;
  };
  let from = at;
  let to = at + 1;
  while (isDigit(from - 1)) from -= 1;
  while (isDigit(to)) to += 1;
  return to - from;
}
