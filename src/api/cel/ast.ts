/** The syntax tree of a CEL expression. The parser has already expanded macros into comprehensions. */
import type { CelValue } from './values.ts';

/** `at` is an index into the source in UTF-16 units. */
interface Base {
  readonly at: number;
}

export type CelComprehensionKind =
  | 'all'
  | 'exists'
  | 'existsOne'
  | 'map'
  | 'filter'
  | 'transformList'
  | 'transformMap'
  | 'transformMapEntry';

export type CelExpr = Base &
  (
    | { readonly op: 'const'; readonly value: CelValue }
    | { readonly op: 'ident'; readonly name: string }
    | { readonly op: 'select'; readonly operand: CelExpr; readonly field: string; readonly optional: boolean }
    /** The presence test `has(operand.field)`. */
    | { readonly op: 'has'; readonly operand: CelExpr; readonly field: string; readonly optional: boolean }
    | { readonly op: 'index'; readonly operand: CelExpr; readonly index: CelExpr; readonly optional: boolean }
    | {
        readonly op: 'call';
        readonly name: string;
        readonly target: CelExpr | undefined;
        readonly args: readonly CelExpr[];
      }
    | { readonly op: 'and' | 'or'; readonly terms: readonly CelExpr[] }
    | { readonly op: 'conditional'; readonly test: CelExpr; readonly then: CelExpr; readonly otherwise: CelExpr }
    | { readonly op: 'list'; readonly items: readonly { readonly value: CelExpr; readonly optional: boolean }[] }
    | {
        readonly op: 'map';
        readonly entries: readonly { readonly key: CelExpr; readonly value: CelExpr; readonly optional: boolean }[];
      }
    | {
        readonly op: 'struct';
        readonly typeName: string;
        readonly fields: readonly { readonly name: string; readonly value: CelExpr; readonly optional: boolean }[];
      }
    | {
        readonly op: 'comprehension';
        readonly kind: CelComprehensionKind;
        readonly range: CelExpr;
        /** The loop variables: either one, or two (the index or key, then the value). */
        readonly names: readonly [string] | readonly [string, string];
        readonly filter: CelExpr | undefined;
        readonly step: CelExpr;
      }
    /** The `cel.bind` macro. */
    | { readonly op: 'bind'; readonly name: string; readonly value: CelExpr; readonly body: CelExpr }
    /** The `optMap` and `optFlatMap` macros. */
    | {
        readonly op: 'optMap';
        readonly operand: CelExpr;
        readonly name: string;
        readonly body: CelExpr;
        readonly flat: boolean;
      }
  );

export function celExprChildren(expr: CelExpr): CelExpr[] {
  switch (expr.op) {
    case 'const':
    case 'ident':
      return [];
    case 'select':
    case 'has':
      return [expr.operand];
    case 'index':
      return [expr.operand, expr.index];
    case 'call':
      return expr.target === undefined ? [...expr.args] : [expr.target, ...expr.args];
    case 'and':
    case 'or':
      return [...expr.terms];
    case 'conditional':
      return [expr.test, expr.then, expr.otherwise];
    case 'list':
      return expr.items.map((item) => item.value);
    case 'map':
      return expr.entries.flatMap((entry) => [entry.key, entry.value]);
    case 'struct':
      return expr.fields.map((field) => field.value);
    case 'comprehension':
      return [expr.range, expr.step, ...(expr.filter === undefined ? [] : [expr.filter])];
    case 'bind':
      return [expr.value, expr.body];
    case 'optMap':
      return [expr.operand, expr.body];
  }
}
