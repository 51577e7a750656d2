/** The table of CEL functions. Each overload has a signature, which the checker and the interpreter use. */
import { CelFailure, noSuchOverload } from './failure.ts';
import { type CelType, outerKind, parseType, parseTypes } from './types.ts';
import { type CelValue, kindOf } from './values.ts';

/** The part of the running evaluation that a function may use. */
export interface CallContext {
  /** Charges cost in addition to the one unit for each call. Throws when the budget is spent. */
  charge(units: number): void;
}

export interface Overload {
  readonly member: boolean;
  /** The parameter types. For a method, the receiver comes first. */
  readonly params: readonly CelType[];
  readonly result: CelType;
  /** The `outerKind` of each parameter. */
  readonly kinds: readonly string[];
  readonly call: (args: readonly CelValue[], context: CallContext) => CelValue;
}

export type Library = ReadonlyMap<string, readonly Overload[]>;

/**
 * Overloads by signature: `string.contains(string): bool` for methods, `size(list<A>): int` or `math::abs(int): int` for
 * functions.
 */
export type Definitions = Record<string, Overload['call']>;

const SIGNATURE = /^(?:([^(]+)\.)?([^.(]+)\((.*)\): (.+)$/;

export function defineLibrary(...parts: readonly Definitions[]): Library {
  const library = new Map<string, Overload[]>();
  for (const part of parts) {
    for (const [signature, call] of Object.entries(part)) {
      const match = SIGNATURE.exec(signature);
      if (match === null) throw new Error(`${signature} is no signature`);
      const [, receiver, written = '', list = '', result = ''] = match;
      const name = written.replace('::', '.');
      const params = parseTypes(receiver === undefined ? list : list === '' ? receiver : `${receiver}, ${list}`);
      const overload = { member: receiver !== undefined, params, result: parseType(result), call };
      const overloads = library.get(name) ?? [];
      overloads.push({ ...overload, kinds: params.map(outerKind) });
      library.set(name, overloads);
    }
  }
  return library;
}

export function findOverload(
  overloads: readonly Overload[],
  member: boolean,
  args: readonly CelValue[],
): Overload | undefined {
  const kinds = args.map(kindOf);
  return overloads.find(
    (overload) =>
      overload.member === member &&
      overload.kinds.length === kinds.length &&
      overload.kinds.every((kind, i) => kind === 'dyn' || kind === kinds[i]),
  );
}

export function callFunction(
  name: string,
  overloads: readonly Overload[],
  member: boolean,
  args: readonly CelValue[],
  context: CallContext,
): CelValue {
  const overload = findOverload(overloads, member, args);
  if (overload === undefined) throw noSuchOverload(name);
  return overload.call(args, context);
}

/** Narrows an argument to an int, which overload dispatch has already checked. */
export function int(value: CelValue | undefined): bigint {
  if (typeof value !== 'bigint') throw new CelFailure('no such overload: an int is wanted');
  return value;
}

/** Converts an int argument to an index or count. Very large values are clamped, since they have the same effect. */
export function count(value: CelValue | undefined): number {
  const given = int(value);
  return given > 2n ** 31n ? 2 ** 31 : given < -(2n ** 31n) ? -(2 ** 31) : Number(given);
}
