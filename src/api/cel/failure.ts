/** The exception for failed evaluations, for use in this folder only: cel.ts turns it into a value. */

export class CelFailure extends Error {
  override readonly name = 'CelFailure';
  /** The index into the expression in UTF-16 units, set by the node that failed first. */
  at: number | undefined;
  /** The kind of failure. A `budget` failure ends the evaluation at once; `&&` and `||` may ignore other failures. */
  readonly kind: 'evaluation' | 'budget';

  constructor(message: string, kind: CelFailure['kind'] = 'evaluation') {
    super(message);
    this.kind = kind;
  }
}

export class CelCostExceeded extends CelFailure {
  constructor(limit: number) {
    super(`operation cancelled: actual cost limit exceeded (${limit})`, 'budget');
  }
}

export function noSuchOverload(name: string): CelFailure {
  return new CelFailure(`no such overload: ${name}`);
}
