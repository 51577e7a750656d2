/** The table of CEL functions. Each overload has a signature, which the checker and the interpreter use. */
import { CelFailure, noSuchOverload } from './failure.ts';
import { type CelType, outerCelKind, parseCelType, parseCelTypeList } from './types.ts';
import { celKindOf, type CelValue } from './values.ts';

/** The part of the running evaluation that a function may use. */
export interface CelCallContext {
  /** Charges cost in addition to the one unit for each call. Throws when the budget is spent. */
  charge(units: number): void;
}

export interface CelOverload {
  readonly member: boolean;
  /** The parameter types. For a method, the receiver comes first. */
  readonly params: readonly CelType[];
  readonly result: CelType;
  /** The `outerCelKind` of each parameter. */
  readonly kinds: readonly string[];
  readonly call: (args: readonly CelValue[], context: CelCallContext) => CelValue;
}

export type CelLibrary = ReadonlyMap<string, readonly CelOverload[]>;

/**
 * Overloads by signature: `string.contains(string): bool` for methods, `size(list<A>): int` or `math::abs(int): int` for
 * functions.
 */
export type CelFunctionDefinitions = Record<string, CelOverload['call']>;

const SIGNATURE = /^(?:([^(]+)\.)?([^.(]+)\((.*)\): (.+)$/;

export function defineCelLibrary(...parts: readonly CelFunctionDefinitions[]): CelLibrary {
  const library = new Map<string, CelOverload[]>();
  for (const part of parts) {
    for (const [signature, call] of Object.entries(part)) {
      const match = SIGNATURE.exec(signature);
      if (match === null) throw new Error(`${signature} is no signature`);
      const [, receiver, written = '', list = '', result = ''] = match;
      const name = written.replace('::', '.');
      const params = parseCelTypeList(receiver === undefined ? list : list === '' ? receiver : `${receiver}, ${list}`);
      const overload = { member: receiver !== undefined, params, result: parseCelType(result), call };
      const overloads = library.get(name) ?? [];
      overloads.push({ ...overload, kinds: params.map(outerCelKind) });
      library.set(name, overloads);
    }
  }
  return library;
}

export function findCelOverload(
  overloads: readonly CelOverload[],
  member: boolean,
  args: readonly CelValue[],
): CelOverload | undefined {
  const kinds = args.map(celKindOf);
  return overloads.find(
    (overload) =>
      overload.member === member &&
      overload.kinds.length === kinds.length &&
      overload.kinds.every((kind, i) => kind === 'dyn' || kind === kinds[i]),
  );
}

export function callCelFunction(
  name: string,
  overloads: readonly CelOverload[],
  member: boolean,
  args: readonly CelValue[],
  context: CelCallContext,
): CelValue {
  const overload = findCelOverload(overloads, member, args);
  if (overload === undefined) throw noSuchOverload(name);
  return overload.call(args, context);
}

/** Narrows an argument to an int, which overload dispatch has already checked. */
export function celIntArgument(value: CelValue | undefined): bigint {
  if (typeof value !== 'bigint') throw new CelFailure('no such overload: an int is wanted');
  return value;
}

/** Converts an int argument to an index or count. Very large values are clamped, since they have the same effect. */
export function celCountArgument(value: CelValue | undefined): number {
  const given = celIntArgument(value);
  return given > 2n ** 31n ? 2 ** 31 : given < -(2n ** 31n) ? -(2 ** 31) : Number(given);
}
