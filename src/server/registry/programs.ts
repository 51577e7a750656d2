/** Keeps the compiled expressions of webhooks and policies, with the names that they may use and the types that they return. */
import { compile, type CelType, type Compiled } from '#src/api/cel/cel.ts';

/**
 * Characters of source text whose compiled form is kept (one expression may have 100,000); others are compiled again at each
 * use.
 */
export const PROGRAMS_CHARACTERS_MAX = 2_000_000;

/** Names that every expression may use; `params` and `variables` exist only in policies. */
const VARIABLES: Record<string, CelType> = Object.fromEntries(
  ['object', 'oldObject', 'request', 'params', 'namespaceObject', 'authorizer', 'variables'].map((name) => [
    name,
    'dyn',
  ]),
);

/** `Object`, `patches` and `part` are results of mutating policies, whose expressions may build objects and patches. */
export type ResultType = 'bool' | 'string' | 'dyn' | 'Object' | 'patches' | 'part';

const RESULTS: Record<ResultType, CelType> = {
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

/** The registry has one of these for all its writes. */
export class Programs {
  readonly #compiled = new Map<string, Compiled>();
  #characters = 0;

  compiled(expression: string, result: ResultType): Compiled {
    const key = `${result} ${expression}`;
    const known = this.#compiled.get(key);
    if (known !== undefined) return known;
    const isMutating = result === 'Object' || result === 'patches' || result === 'part';
    const made = compile(expression, {
      variables: VARIABLES,
      result: RESULTS[result],
      ...(isMutating ? { isStruct: isMutatingStruct } : {}),
    });
    this.#compiled.set(key, made);
    this.#characters += key.length;
    for (const oldest of this.#compiled.keys()) {
      if (this.#characters <= PROGRAMS_CHARACTERS_MAX) break;
      this.#compiled.delete(oldest);
      this.#characters -= oldest.length;
    }
    return made;
  }
}
