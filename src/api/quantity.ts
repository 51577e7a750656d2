/** Parses and formats Kubernetes quantities (`100m`, `1.5Gi`, `1e3`). A quantity is held exactly, as a bigint of billionths. */
import { KontikiError } from '#src/base/errors.ts';

export type QuantityFormat = 'DecimalSI' | 'BinarySI' | 'DecimalExponent';

export interface Quantity {
  /** The value in billionths of a unit; a finer one is rounded up, away from zero. */
  readonly nano: bigint;
  /** The format in which the quantity was written, which formatting preserves. */
  readonly format: QuantityFormat;
}

/** The pattern that the error message for an invalid quantity quotes. */
export const QUANTITY_PATTERN = '^([+-]?[0-9.]+)([eEinumkKMGTP]*[-+]?[0-9]*)$';

const NANO = 1_000_000_000n;
const QUANTITY = /^([+-]?)(?:(\d+)(?:\.(\d*))?|\.(\d+))(n|u|m|k|M|G|T|P|E|Ki|Mi|Gi|Ti|Pi|Ei|[eE][+-]?\d{1,9})?$/;
/** The largest value of a quantity. Larger ones are capped, as in Kubernetes. */
const NANO_MAX = (2n ** 63n - 1n) * NANO;
/** Beyond this exponent the value is zero or the cap, and computing it would only cost time. */
const EXPONENT_MAX = 40;
const DIGITS_MAX = 100;

const DECIMAL_EXPONENTS: Record<string, number> = { n: -9, u: -6, m: -3, '': 0, k: 3, M: 6, G: 9, T: 12, P: 15, E: 18 };
const BINARY_SHIFTS: Record<string, number> = { Ki: 10, Mi: 20, Gi: 30, Ti: 40, Pi: 50, Ei: 60 };

/** Parses a quantity. Throws KontikiError QUANTITY_SYNTAX. */
export function parseQuantity(value: string | number): Quantity {
  const text = String(value);
  const match = QUANTITY.exec(text);
  if (match === null || text.length > DIGITS_MAX) {
    const shown = JSON.stringify(text.slice(0, DIGITS_MAX));
    throw new KontikiError(
      'QUANTITY_SYNTAX',
      `the quantity ${shown} must match the regular expression '${QUANTITY_PATTERN}'`,
      'never',
    );
  }
  const [, sign, whole = '', fraction = '', bareFraction, suffix = ''] = match;
  const decimals = bareFraction ?? fraction;
  const digits = BigInt(`${whole}${decimals}` || '0');
  const shift = BINARY_SHIFTS[suffix];
  const exponent = shift === undefined ? exponentOf(suffix) : 0;
  const scaled = shift === undefined ? digits : digits << BigInt(shift);
  const magnitude = scaleToNano(scaled, exponent - decimals.length);
  const capped = magnitude > NANO_MAX ? NANO_MAX : magnitude;
  const format = shift !== undefined ? 'BinarySI' : /^[eE][+-]?\d/.test(suffix) ? 'DecimalExponent' : 'DecimalSI';
  return { nano: sign === '-' ? -capped : capped, format };
}

function exponentOf(suffix: string): number {
  return DECIMAL_EXPONENTS[suffix] ?? Number(suffix.slice(1));
}

/** digits * 10^exponent in billionths, rounded up. */
function scaleToNano(digits: bigint, exponent: number): bigint {
  if (digits === 0n) return 0n;
  const power = exponent + 9;
  if (power >= 0) return power > EXPONENT_MAX ? NANO_MAX + 1n : digits * 10n ** BigInt(power);
  if (-power > DIGITS_MAX + EXPONENT_MAX) return 1n;
  return divideUp(digits, 10n ** BigInt(-power));
}

function divideUp(dividend: bigint, divisor: bigint): bigint {
  return (dividend + divisor - 1n) / divisor;
}

export function isQuantity(text: string): boolean {
  return text.length <= DIGITS_MAX && QUANTITY.test(text);
}

/**
 * The maximum number of digits for which Kubernetes computes a quantity with an int64. A separate limit applies to
 * binary suffixes.
 */
const INT64_DIGITS = 18;
const INT64_BINARY_DIGITS = 14;

/**
 * Returns true if Kubernetes stores this quantity exactly as it is written. Its parser has a fast path that treats some
 * texts as canonical, such as `1.125` and `1.500G`, although its formatter would write `1125m` and `1500M`.
 */
export function isQuantityStoredVerbatim(text: string): boolean {
  const [, , padded = '', fraction = '', , suffix = ''] = QUANTITY.exec(text) ?? [];
  const whole = padded.replace(/^0+/, '');
  if (whole === '') return false;
  const shift = BINARY_SHIFTS[suffix];
  if (shift !== undefined)
    return fraction === '' && whole.length + (shift / 10) * 3 <= INT64_BINARY_DIGITS && Number(whole) % 8 !== 0;
  const digits = whole + fraction;
  const scale = exponentOf(suffix) - fraction.length;
  const isExact = scale >= -9 && digits.length + Math.max(0, scale) <= INT64_DIGITS;
  return isExact && scale % 3 === 0 && !digits.endsWith('000');
}

/** Compares two quantities. The result is negative, zero or positive. */
export function compareQuantity(a: Quantity, b: Quantity): number {
  return a.nano < b.nano ? -1 : a.nano > b.nano ? 1 : 0;
}

/** Adds two quantities. The sum has the format of `a`, or of `b` if `a` is zero. */
export function addQuantity(a: Quantity, b: Quantity): Quantity {
  return { nano: a.nano + b.nano, format: a.nano === 0n ? b.format : a.format };
}

export function subtractQuantity(a: Quantity, b: Quantity): Quantity {
  return { nano: a.nano - b.nano, format: a.nano === 0n ? b.format : a.format };
}

/**
 * The canonical text has the largest suffix that leaves no fraction. A BinarySI value below 1024, or with a fraction, is
 * written in decimal form, as in Kubernetes (`0.5Gi` is `512Mi`, `1.5` stays `1500m`).
 */
export function formatQuantity(quantity: Quantity): string {
  const { nano, format } = quantity;
  if (nano === 0n) return '0';
  const sign = nano < 0n ? '-' : '';
  const magnitude = nano < 0n ? -nano : nano;
  if (format === 'BinarySI' && magnitude % NANO === 0n && magnitude >= 1024n * NANO) {
    return sign + formatBinary(magnitude / NANO);
  }
  let mantissa = magnitude;
  let exponent = -9;
  while (exponent < 18 && mantissa % 1000n === 0n) {
    mantissa /= 1000n;
    exponent += 3;
  }
  if (format === 'DecimalExponent') return `${sign}${mantissa}${exponent === 0 ? '' : `e${exponent}`}`;
  const suffix = Object.keys(DECIMAL_EXPONENTS).find((key) => DECIMAL_EXPONENTS[key] === exponent) ?? '';
  return `${sign}${mantissa}${suffix}`;
}

function formatBinary(units: bigint): string {
  let mantissa = units;
  let suffix = '';
  for (const next of Object.keys(BINARY_SHIFTS)) {
    if (mantissa % 1024n !== 0n) break;
    mantissa /= 1024n;
    suffix = next;
  }
  return `${mantissa}${suffix}`;
}

/** Returns a quantity in whole units, rounded up (such as bytes of memory). Exact up to 2^53. */
export function quantityWholeValue(quantity: Quantity): number {
  return Number(roundUp(quantity.nano, NANO));
}

/** Returns a quantity in thousandths, rounded up (such as millicores). Exact up to 2^53. */
export function quantityMilliValue(quantity: Quantity): number {
  return Number(roundUp(quantity.nano, 1_000_000n));
}

function roundUp(nano: bigint, unit: bigint): bigint {
  return nano < 0n ? -divideUp(-nano, unit) : divideUp(nano, unit);
}

/** Formats bytes in the largest binary unit that leaves no remainder. */
export function formatBinaryQuantity(bytes: number): string {
  let value = Math.floor(bytes / 1024);
  let unit = 0;
  while (value > 0 && value % 1024 === 0 && unit < 3) [value, unit] = [value / 1024, unit + 1];
  return `${value}${['Ki', 'Mi', 'Gi', 'Ti'][unit]}`;
}
