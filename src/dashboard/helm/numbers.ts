/** The number functions of charts. Source: Masterminds/sprig 3. */
import type { TemplateFunction, TemplateFunctions } from '#src/base/go-template/go.ts';
import {
  castToFloat64,
  castToInt64,
  checkTemplateItemCount,
  throwTemplateError,
  failUnsupportedHelmFeature,
  intArg,
  stringArg,
  stringifyArg,
  typedTemplateFunction,
  variadicTemplateFunction,
  withGoType,
  wrapToInt64,
} from './arguments.ts';

const divisor = (value: bigint): bigint => (value === 0n ? throwTemplateError('integer divide by zero') : value);

function until(from: number, to: number, step: number): bigint[] {
  if (step === 0 || (to - from) / step <= 0) return [];
  return Array.from({ length: checkTemplateItemCount(Math.ceil((to - from) / step)) }, (_, at) =>
    BigInt(from + at * step),
  );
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
    ? failUnsupportedHelmFeature(`the number ${value}`)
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
  variadicTemplateFunction(1, castToFloat64, (values) => {
    const { digits, places } = values.map(decimalOf).reduce((a, b) => join(a, b));
    return Number(`${digits}e-${places}`);
  });

export const SPRIG_NUMBER_FUNCTIONS: TemplateFunctions = {
  int: typedTemplateFunction([castToInt64], (value) => value),
  int64: typedTemplateFunction([castToInt64], (value) => value),
  float64: typedTemplateFunction([castToFloat64], (value) => value),
  atoi: typedTemplateFunction([stringArg], (text) =>
    /^[+-]?\d{19}/.test(text)
      ? failUnsupportedHelmFeature(`the number '${text}'`)
      : /^[+-]?\d+$/.test(text)
        ? BigInt(text)
        : 0n,
  ),
  toDecimal: typedTemplateFunction([stringifyArg], (text) =>
    /^[0-7]{1,20}$/.test(text) ? BigInt(`0o${text}`) : failUnsupportedHelmFeature(`the number '${text}'`),
  ),
  add1: typedTemplateFunction([castToInt64], (value) => wrapToInt64(value + 1n)),
  add: variadicTemplateFunction(0, castToInt64, (values) => wrapToInt64(values.reduce((a, b) => a + b, 0n))),
  sub: typedTemplateFunction([castToInt64, castToInt64], (a, b) => wrapToInt64(a - b)),
  mul: variadicTemplateFunction(1, castToInt64, (values) => wrapToInt64(values.reduce((a, b) => a * b))),
  div: typedTemplateFunction([castToInt64, castToInt64], (a, b) => wrapToInt64(a / divisor(b))),
  mod: typedTemplateFunction([castToInt64, castToInt64], (a, b) => a % divisor(b)),
  max: variadicTemplateFunction(1, castToInt64, (values) => values.reduce((a, b) => (a > b ? a : b))),
  min: variadicTemplateFunction(1, castToInt64, (values) => values.reduce((a, b) => (a < b ? a : b))),
  addf: decimals(sum),
  subf: decimals((a, b) => sum(a, b, -1n)),
  mulf: decimals((a, b) => ({ digits: a.digits * b.digits, places: a.places + b.places })),
  divf: decimals(quotient),
  maxf: variadicTemplateFunction(1, castToFloat64, (values) => Math.max(...values)),
  minf: variadicTemplateFunction(1, castToFloat64, (values) => Math.min(...values)),
  floor: typedTemplateFunction([castToFloat64], Math.floor),
  ceil: typedTemplateFunction([castToFloat64], Math.ceil),
  round: typedTemplateFunction([castToFloat64, intArg], (value, places) => {
    if (places < 0 || places > 15) failUnsupportedHelmFeature(`${places} decimal places`);
    const scaled = value * 10 ** places;
    return (scaled % 1 >= 0.5 ? Math.ceil(scaled) : Math.floor(scaled)) / 10 ** places;
  }),
  until: typedTemplateFunction([intArg], (to) => withGoType('[]int', until(0, to, to < 0 ? -1 : 1))),
  untilStep: typedTemplateFunction([intArg, intArg, intArg], (from, to, step) =>
    withGoType('[]int', until(from, to, step)),
  ),
  seq: variadicTemplateFunction(1, intArg, (numbers) => {
    const from = numbers.length === 1 ? 1 : (numbers[0] ?? 0);
    const to = numbers.at(-1) ?? 0;
    const direction = from <= to ? 1 : -1;
    return numbers.length > 3
      ? ''
      : until(from, to + direction, numbers.length === 3 ? (numbers[1] ?? 1) : direction).join(' ');
  }),
};
