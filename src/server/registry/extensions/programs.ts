/**
 * Caches the compiled CEL expressions of webhooks and policies, with the variables that they may use and the types that
 * they return.
 */
import { compileCel, estimateCompiledCelBytes, type CelType, type CelCompileResult } from '#src/api/cel/cel.ts';
import { BoundedCache, MIB } from '#src/base/bounded-cache.ts';

/**
 * The size of the cache of compiled expressions; any others are compiled again on each use. One expression may have
 * 100,000 characters.
 */
export const CEL_PROGRAMS_BYTES_MAX = 64 * MIB;

/** The variables that every expression may use; `params` and `variables` exist only in policies. */
const VARIABLES: Record<string, CelType> = Object.fromEntries(
  ['object', 'oldObject', 'request', 'params', 'namespaceObject', 'authorizer', 'variables'].map((name) => [
    name,
    'dyn',
  ]),
);

/**
 * The result type that an expression must have. Mutating policies, whose expressions may build objects and patches, use
 * `Object` for an apply configuration, `patches` for a JSON patch and `part` for a variable.
 */
export type AdmissionCelResultType = 'bool' | 'string' | 'dyn' | 'Object' | 'patches' | 'part';

const RESULTS: Record<AdmissionCelResultType, CelType> = {
  bool: 'bool',
  string: 'string',
  dyn: 'dyn',
  Object: { named: 'Object' },
  patches: { list: { named: 'JSONPatch' } },
  part: 'dyn',
};

function isMutatingStruct(name: string): boolean {
  return name === 'JSONPatch' || name === 'Object' || name.startsWith('Object.');
}

/** The cache of compiled expressions. The registry has one for all its writes. */
export class CelProgramCache {
  readonly #compiled = new BoundedCache<string, CelCompileResult>({
    bytesMax: CEL_PROGRAMS_BYTES_MAX,
    entriesMax: 8192,
  });

  compiled(expression: string, result: AdmissionCelResultType): CelCompileResult {
    const key = `${result} ${expression}`;
    const known = this.#compiled.get(key);
    if (known !== undefined) return known;
    const isMutating = result === 'Object' || result === 'patches' || result === 'part';
    const made = compileCel(expression, {
      variables: VARIABLES,
      result: RESULTS[result],
      ...(isMutating ? { isStruct: isMutatingStruct } : {}),
    });
    this.#compiled.set(key, made, estimateCompiledCelBytes(expression));
    return made;
  }
}
