/** The number functions of charts. Source: Masterminds/sprig 3. */
import type { TemplateFunction, TemplateFunctions } from '#src/base/go-template/go.ts';
import {
  bounded,
  fail,
  int,
  int64,
  ofType,
  string,
  stringified,
  toFloat,
  toInt,
  typed,
  unsupported,
  variadic,
} from './arguments.ts';

const divisor = (value: bigint): bigint => (value === 0n ? fail('integer divide by zero') : value);

function until(from: number, to: number, step: number): bigint[] {
  if (step === 0 || (to - from) / step <= 0) return [];
  return Array.from({ length: bounded(Math.ceil((to - from) / step)) }, (_, at) => BigInt(from + at * step));
}

/**
 * A decimal number with the value `digits / 10^places`. Sprig does float arithmetic in decimal, so `addf 0.1 0.2` is
 * 0.3.
 */
interface Decimal {
  digits: bigint;
  places: number;
}
const DIVISION_PLACES = 16;
const ten = (power: number): bigint => 10n ** BigInt(power);

function decimalOf(value: number): Decimal {
  const [, whole, fraction = ''] = /^(-?\d+)(?:\.(\d+))?$/.exec(String(value)) ?? [];
  return whole === undefined
    ? unsupported(`the number ${value}`)
    : { digits: BigInt(whole + fraction), places: fraction.length };
}

const sum = (a: Decimal, b: Decimal, sign = 1n): Decimal => ({
  digits: a.digits * ten(b.places) + sign * b.digits * ten(a.places),
  places: a.places + b.places,
});

/** Rounds half away from zero. */
function quotient(a: Decimal, b: Decimal): Decimal {
  const twice = (2n * a.digits * ten(b.places + DIVISION_PLACES)) / divisor(b.digits * ten(a.places));
  return { digits: (twice + (twice < 0n ? -1n : 1n)) / 2n, places: DIVISION_PLACES };
}

const decimals = (join: (a: Decimal, b: Decimal) => Decimal): TemplateFunction =>
  variadic(1, toFloat, (values) => {
    const { digits, places } = values.map(decimalOf).reduce((a, b) => join(a, b));
    return Number(`${digits}e-${places}`);
  });

export const NUMBERS: TemplateFunctions = {
  int: typed([toInt], (value) => value),
  int64: typed([toInt], (value) => value),
  float64: typed([toFloat], (value) => value),
  atoi: typed([string], (text) =>
    /^[+-]?\d{19}/.test(text) ? unsupported(`the number '${text}'`) : /^[+-]?\d+$/.test(text) ? BigInt(text) : 0n,
  ),
  toDecimal: typed([stringified], (text) =>
    /^[0-7]{1,20}$/.test(text) ? BigInt(`0o${text}`) : unsupported(`the number '${text}'`),
  ),
  add1: typed([toInt], (value) => int64(value + 1n)),
  add: variadic(0, toInt, (values) => int64(values.reduce((a, b) => a + b, 0n))),
  sub: typed([toInt, toInt], (a, b) => int64(a - b)),
  mul: variadic(1, toInt, (values) => int64(values.reduce((a, b) => a * b))),
  div: typed([toInt, toInt], (a, b) => int64(a / divisor(b))),
  mod: typed([toInt, toInt], (a, b) => a % divisor(b)),
  max: variadic(1, toInt, (values) => values.reduce((a, b) => (a > b ? a : b))),
  min: variadic(1, toInt, (values) => values.reduce((a, b) => (a < b ? a : b))),
  addf: decimals(sum),
  subf: decimals((a, b) => sum(a, b, -1n)),
  mulf: decimals((a, b) => ({ digits: a.digits * b.digits, places: a.places + b.places })),
  divf: decimals(quotient),
  maxf: variadic(1, toFloat, (values) => Math.max(...values)),
  minf: variadic(1, toFloat, (values) => Math.min(...values)),
  floor: typed([toFloat], Math.floor),
  ceil: typed([toFloat], Math.ceil),
  round: typed([toFloat, int], (value, places) => {
    if (places < 0 || places > 15) unsupported(`${places} decimal places`);
    const scaled = value * 10 ** places;
    return (scaled % 1 >= 0.5 ? Math.ceil(scaled) : Math.floor(scaled)) / 10 ** places;
  }),
  until: typed([int], (to) => ofType('[]int', until(0, to, to < 0 ? -1 : 1))),
  untilStep: typed([int, int, int], (from, to, step) => ofType('[]int', until(from, to, step))),
  seq: variadic(1, int, (numbers) => {
    const from = numbers.length === 1 ? 1 : (numbers[0] ?? 0);
    const to = numbers.at(-1) ?? 0;
    const direction = from <= to ? 1 : -1;
    return numbers.length > 3
      ? ''
      : until(from, to + direction, numbers.length === 3 ? (numbers[1] ?? 1) : direction).join(' ');
  }),
};
