/**
 * Generators of random values of a given shape. The pools of names are small, so that the steps of a sequence often
 * touch the same fields.
 */
import type { Fields } from '../requests/case.ts';

/** Returns a random integer from 0 up to, but not including, `limit`. */
export type Dice = (limit: number) => number;
export type Shape = (dice: Dice) => unknown;

export const pick = <T>(dice: Dice, items: readonly T[]): T => items[dice(items.length)] as T;
export const oneOf =
  (...values: unknown[]): Shape =>
  (dice) =>
    pick(dice, values);

/** An object with the `always` fields, and about half of the `maybe` fields. */
export const record =
  (always: Record<string, Shape>, maybe: Record<string, Shape> = {}): Shape =>
  (dice) => {
    const chosen = [...Object.entries(always), ...Object.entries(maybe).filter(() => dice(2) === 0)];
    return Object.fromEntries(chosen.map(([name, shape]) => [name, shape(dice)]));
  };

export const mapOf = (value: Shape): Shape => record({}, { a: value, b: value, c: value });

/** A list of up to three items that are unique by `keys`, or by their whole value. */
export const listOf =
  (item: Shape, keys: readonly string[] = [], least = 0): Shape =>
  (dice) => {
    const items = Array.from({ length: least + dice(4 - least) }, () => item(dice));
    const keyOf = (one: unknown) => JSON.stringify(keys.length === 0 ? one : keys.map((key) => (one as Fields)[key]));
    return [...new Map(items.map((one) => [keyOf(one), one])).values()];
  };

export const word = oneOf('x', 'y', 'z');
export const count = oneOf(1, 2, 3);
export const flag = oneOf(true, false);
