/** Counts the calls of a user's replacements, because a run that never calls them has examined only the built-in code. Pure. */
import { isRecord } from '#src/base/is-record.ts';
import type { CheckCount } from './check.ts';

/** How often each part of one module was called, by its name in the module. */
export type ModuleCalls = Record<string, number>;

export const isModuleUncalled = (calls: ModuleCalls): boolean =>
  Object.keys(calls).length > 0 && Object.values(calls).every((count) => count === 0);

/** A call examines nothing, so the parts that were called are not claimed as checks. */
export const listUncalledParts = (calls: ModuleCalls): CheckCount[] =>
  Object.keys(calls)
    .filter((name) => calls[name] === 0)
    .map((name) => ({ name, unit: 'call', applied: 0, whyNot: 'never called' }));

export function addModuleCalls(sum: ModuleCalls, calls: ModuleCalls): ModuleCalls {
  for (const [name, count] of Object.entries(calls)) sum[name] = (sum[name] ?? 0) + count;
  return sum;
}

/** Returns Raft rules that count their calls in `calls`. */
export const withCountedRules = <T>(rules: T, calls: ModuleCalls): T =>
  withCountedMembers(rules, { names: Object.keys(rules ?? {}), calls });

/** Returns a scheduling policy that counts its calls in `calls`. An invalid one stays as invalid as it is. */
export function withCountedPolicy(policy: unknown, calls: ModuleCalls): unknown {
  if (!isPlainObject(policy)) return policy;
  const counted = withCountedMembers(policy, { names: ['choose', 'gpu'], calls });
  for (const [list, method] of Object.entries({ filters: 'refuse', scores: 'score' })) {
    const members = policy[list];
    if (Array.isArray(members))
      counted[list] = members.map((one: unknown, at) =>
        withCountedMembers(one, { names: [method], calls, prefix: `${list}[${at}].` }),
      );
  }
  // Switching built-in rules off acts without any call.
  if (Array.isArray(policy['without']) && policy['without'].length > 0) calls['without'] = 1;
  return counted;
}

/** A copy of a class's instance would lack its methods, so such an object is not counted. */
const isPlainObject = (value: unknown): value is Record<string, unknown> =>
  isRecord(value) && Object.getPrototypeOf(value) === Object.prototype;

function withCountedMembers<T>(
  object: T,
  { names, calls, prefix = '' }: { names: readonly string[]; calls: ModuleCalls; prefix?: string },
): T {
  if (!isPlainObject(object)) return object;
  const counted: Record<string, unknown> = { ...object };
  for (const name of names) {
    const own = object[name];
    if (typeof own !== 'function') continue;
    const part = prefix + name;
    calls[part] ??= 0;
    counted[name] = (...given: unknown[]): unknown => {
      calls[part]! += 1;
      return own.apply(object, given);
    };
  }
  return counted as T;
}
