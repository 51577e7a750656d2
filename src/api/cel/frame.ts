/** The state of one evaluation (variables, budget), and the scope of names at compile time. */
import { CelCostExceeded, CelFailure } from './failure.ts';
import type { CelCallContext, CelLibrary } from './library.ts';
import type { CelValue } from './values.ts';

/** The state of one CEL evaluation: its variables, the loop variables of comprehensions, and the cost so far. */
export class CelEvaluationFrame implements CelCallContext {
  cost = 0;
  readonly slots: CelValue[] = [];
  readonly #bindings: Readonly<Record<string, CelValue>>;
  readonly #limit: number;

  constructor(bindings: Readonly<Record<string, CelValue>>, limit: number) {
    this.#bindings = bindings;
    this.#limit = limit;
  }

  charge(units: number): void {
    this.cost += units;
    if (this.cost > this.#limit) throw new CelCostExceeded(this.#limit);
  }

  binding(name: string): CelValue {
    const value = Object.hasOwn(this.#bindings, name) ? this.#bindings[name] : undefined;
    if (value === undefined) throw new CelFailure(`no such attribute(s): ${name}`);
    return value;
  }
}

export type CelEvaluator = (frame: CelEvaluationFrame) => CelValue;

/** The names that are visible at a position in the expression. */
export interface CelScope {
  readonly library: CelLibrary;
  readonly isVariable: (name: string) => boolean;
  readonly isStruct: (typeName: string) => boolean;
  /** The variables of macros, each with its index in the frame's `slots`. */
  readonly locals: ReadonlyMap<string, number>;
}

export function withCelLocalVariables(
  scope: CelScope,
  ...names: readonly string[]
): { scope: CelScope; slots: number[] } {
  const locals = new Map(scope.locals);
  const first = scope.locals.size === 0 ? 0 : Math.max(...scope.locals.values()) + 1;
  const slots = names.map((name, i) => {
    locals.set(name, first + i);
    return first + i;
  });
  return { scope: { ...scope, locals }, slots };
}
