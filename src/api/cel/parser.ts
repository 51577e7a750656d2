/** Turns tokens into the syntax tree and expands macros. Nesting and length are bounded; the grammar is langdef of cel-spec. */
import { type CelExpr, celExprChildren } from './ast.ts';
import { CelSyntaxProblem, tokenizeCel, type CelToken } from './lexer.ts';
import { expandCelMacro } from './macros.ts';
import { CEL_INT_MAX, CEL_INT_MIN, CEL_UINT_MAX, CelUint } from './values.ts';

/** The maximum length of an expression in UTF-16 units (cel-go counts code points). */
export const CEL_EXPRESSION_LENGTH_MAX = 100_000;
export const CEL_TOKENS_MAX = 50_000;
/** The maximum nesting depth. Each operator of a chain also counts as a level. */
export const CEL_PARSE_DEPTH_MAX = 250;

const RESERVED: ReadonlySet<string> = new Set(
  'as break const continue else for function if import let loop package namespace return var void while'.split(' '),
);
const LITERALS = new Map<string, true | false | null>([
  ['true', true],
  ['false', false],
  ['null', null],
]);
const RELATIONS: ReadonlySet<string> = new Set(['<', '<=', '>', '>=', '==', '!=', 'in']);

/**
 * The maximum depth of the syntax tree, over which evaluation recurses. It is larger than the nesting limit, since
 * chains nest without brackets.
 */
const TREE_DEPTH_MAX = 400;

/** Parses a CEL expression into a syntax tree. @throws `CelSyntaxProblem`. */
export function parseCelExpression(source: string): CelExpr {
  if (source.length > CEL_EXPRESSION_LENGTH_MAX) {
    const text = `expression code point size exceeds limit: size: ${source.length}, limit ${CEL_EXPRESSION_LENGTH_MAX}`;
    throw new CelSyntaxProblem(text, 0);
  }
  const expr = new Parser(tokenizeCel(source, CEL_TOKENS_MAX)).whole();
  checkDepth(expr);
  return expr;
}

/**
 * Checks the depth of the syntax tree. It must not recurse, since its purpose is to find trees that are too deep for
 * recursion.
 */
function checkDepth(root: CelExpr): void {
  let level: CelExpr[] = [root];
  for (let depth = 0; level.length > 0; depth++) {
    if (depth > TREE_DEPTH_MAX) throw new CelSyntaxProblem(`max recursion depth exceeded: ${TREE_DEPTH_MAX}`, 0);
    level = level.flatMap(celExprChildren);
  }
}

class Parser {
  readonly #tokens: readonly CelToken[];
  #next = 0;
  #depth = 0;

  constructor(tokens: readonly CelToken[]) {
    this.#tokens = tokens;
  }

  whole(): CelExpr {
    const expr = this.#expression();
    if (this.#peek().type !== 'end') throw this.#unexpected('expecting <EOF>');
    return expr;
  }

  #peek(): CelToken {
    return this.#tokens[this.#next] as CelToken;
  }

  #take(): CelToken {
    return this.#tokens[this.#next++] as CelToken;
  }

  #is(text: string): boolean {
    const token = this.#peek();
    if (token.type === 'punctuation') return token.text === text;
    return token.type === 'ident' && text === 'in' && token.text === 'in';
  }

  #accept(text: string): CelToken | undefined {
    return this.#is(text) ? this.#take() : undefined;
  }

  #expect(text: string): CelToken {
    return this.#accept(text) ?? this.#fail(`expecting '${text}'`);
  }

  #fail(hint: string): never {
    throw this.#unexpected(hint);
  }

  #unexpected(hint: string): CelSyntaxProblem {
    const token = this.#peek();
    const shown = 'text' in token ? token.text : 'string literal';
    return new CelSyntaxProblem(`mismatched input '${shown}' ${hint}`, token.at);
  }

  #deeper(levels = 1): void {
    this.#depth += levels;
    if (this.#depth > CEL_PARSE_DEPTH_MAX) {
      throw new CelSyntaxProblem(`max recursion depth exceeded: ${CEL_PARSE_DEPTH_MAX}`, this.#peek().at);
    }
  }

  #expression(): CelExpr {
    this.#deeper();
    const test = this.#logical('or');
    const mark = this.#accept('?');
    if (mark === undefined) {
      this.#depth--;
      return test;
    }
    const then = this.#logical('or');
    this.#expect(':');
    const otherwise = this.#expression();
    this.#depth--;
    return { op: 'conditional', test, then, otherwise, at: mark.at };
  }

  /** A chain of && or || is a single node. */
  #logical(op: 'or' | 'and'): CelExpr {
    const symbol = op === 'or' ? '||' : '&&';
    const operand = (): CelExpr => (op === 'or' ? this.#logical('and') : this.#relation());
    const first = operand();
    const at = this.#peek().at;
    if (!this.#is(symbol)) return first;
    const terms = [first];
    while (this.#accept(symbol) !== undefined) terms.push(operand());
    return { op, terms, at };
  }

  /** A chain of left-associative operators; each operator adds a level to the tree. */
  #chain(operand: () => CelExpr, isOperator: () => boolean): CelExpr {
    let left = operand();
    const depth = this.#depth;
    while (isOperator()) {
      this.#deeper();
      const operator = this.#take();
      const name = (operator as { text: string }).text;
      left = { op: 'call', name: `_${name}_`, target: undefined, args: [left, operand()], at: operator.at };
    }
    this.#depth = depth;
    return left;
  }

  #relation(): CelExpr {
    const isRelation = (): boolean => {
      const token = this.#peek();
      if (token.type !== 'punctuation' && token.type !== 'ident') return false;
      return RELATIONS.has(token.text);
    };
    return this.#chain(() => this.#addition(), isRelation);
  }

  #addition(): CelExpr {
    return this.#chain(
      () => this.#multiplication(),
      () => this.#is('+') || this.#is('-'),
    );
  }

  #multiplication(): CelExpr {
    return this.#chain(
      () => this.#unary(),
      () => this.#is('*') || this.#is('/') || this.#is('%'),
    );
  }

  #unary(): CelExpr {
    for (const symbol of ['!', '-'] as const) {
      const first = this.#accept(symbol);
      if (first === undefined) continue;
      const literal = symbol === '-' ? this.#negativeLiteral(first.at) : undefined;
      if (literal !== undefined) return this.#members(literal);
      let count = 1;
      while (this.#accept(symbol) !== undefined) count++;
      const operand = this.#member();
      // An even number of unary operators cancels out. The grammar is `"!" {"!"}`.
      if (count % 2 === 0) return operand;
      return { op: 'call', name: `${symbol}_`, target: undefined, args: [operand], at: first.at };
    }
    return this.#member();
  }

  /** Parses the sign as part of the literal, because -9223372036854775808 has no positive counterpart. */
  #negativeLiteral(at: number): CelExpr | undefined {
    const token = this.#peek();
    if (token.type !== 'int' && token.type !== 'double') return undefined;
    this.#take();
    return this.#number({ ...token, text: `-${token.text}`, at });
  }

  #member(): CelExpr {
    return this.#members(this.#primary());
  }

  #members(start: CelExpr): CelExpr {
    let operand = start;
    const depth = this.#depth;
    for (;;) {
      const dot = this.#accept('.');
      if (dot !== undefined) {
        this.#deeper();
        operand = this.#afterDot(operand, dot.at);
        continue;
      }
      const bracket = this.#accept('[');
      if (bracket === undefined) break;
      this.#deeper();
      const optional = this.#accept('?') !== undefined;
      const index = this.#expression();
      this.#expect(']');
      operand = { op: 'index', operand, index, optional, at: bracket.at };
    }
    this.#depth = depth;
    return operand;
  }

  #afterDot(operand: CelExpr, at: number): CelExpr {
    const optional = this.#accept('?') !== undefined;
    const token = this.#peek();
    if (token.type !== 'ident' && token.type !== 'quoted') return this.#fail('expecting IDENTIFIER');
    if (token.type === 'ident' && (token.text === 'in' || LITERALS.has(token.text))) {
      return this.#fail('expecting IDENTIFIER');
    }
    this.#take();
    if (token.type === 'quoted' || optional || !this.#is('(')) {
      if (token.type === 'ident' && !optional && this.#is('{')) {
        const name = celQualifiedNameOf(operand);
        if (name !== undefined) return this.#struct(`${name}.${token.text}`, at);
      }
      return { op: 'select', operand, field: token.text, optional, at };
    }
    this.#take();
    const args = this.#arguments(')');
    return (
      expandCelMacro({ name: token.text, target: operand, args, at: token.at }) ?? {
        op: 'call',
        name: token.text,
        target: operand,
        args,
        at: token.at,
      }
    );
  }

  #arguments(close: string): CelExpr[] {
    const args: CelExpr[] = [];
    if (this.#accept(close) !== undefined) return args;
    for (;;) {
      args.push(this.#expression());
      if (this.#accept(close) !== undefined) return args;
      this.#expect(',');
    }
  }

  #primary(): CelExpr {
    const token = this.#peek();
    switch (token.type) {
      case 'int':
      case 'uint':
      case 'double':
        this.#take();
        return this.#number(token);
      case 'string':
      case 'bytes':
        this.#take();
        return { op: 'const', value: token.value, at: token.at };
      case 'ident':
        return this.#identifier('');
    }
    if (this.#accept('(') !== undefined) {
      const inner = this.#expression();
      this.#expect(')');
      return inner;
    }
    if (this.#accept('[') !== undefined) return this.#list(token.at);
    if (this.#accept('{') !== undefined) return this.#map(token.at);
    if (this.#accept('.') !== undefined) {
      if (this.#peek().type !== 'ident') return this.#fail('expecting IDENTIFIER');
      return this.#identifier('.');
    }
    return this.#fail("expecting {'[', '{', '(', '.', '-', '!', literal, IDENTIFIER}");
  }

  #identifier(root: string): CelExpr {
    const { text: name, at } = this.#take() as { text: string; at: number };
    if (root === '' && LITERALS.has(name)) return { op: 'const', value: LITERALS.get(name) ?? null, at };
    if (RESERVED.has(name)) throw new CelSyntaxProblem(`reserved identifier: ${name}`, at);
    if (name === 'in') throw new CelSyntaxProblem("mismatched input 'in'", at);
    if (this.#is('{')) return this.#struct(name, at);
    if (this.#accept('(') === undefined) return { op: 'ident', name, at };
    const args = this.#arguments(')');
    return expandCelMacro({ name, target: undefined, args, at }) ?? { op: 'call', name, target: undefined, args, at };
  }

  #list(at: number): CelExpr {
    const items: { value: CelExpr; optional: boolean }[] = [];
    while (this.#accept(']') === undefined) {
      const optional = this.#accept('?') !== undefined;
      items.push({ value: this.#expression(), optional });
      if (this.#accept(',') === undefined && !this.#is(']')) this.#fail("expecting {',', ']'}");
    }
    return { op: 'list', items, at };
  }

  #map(at: number): CelExpr {
    const entries: { key: CelExpr; value: CelExpr; optional: boolean }[] = [];
    while (this.#accept('}') === undefined) {
      const optional = this.#accept('?') !== undefined;
      const key = this.#expression();
      this.#expect(':');
      entries.push({ key, value: this.#expression(), optional });
      if (this.#accept(',') === undefined && !this.#is('}')) this.#fail("expecting {',', '}'}");
    }
    return { op: 'map', entries, at };
  }

  #struct(typeName: string, at: number): CelExpr {
    this.#expect('{');
    const fields: { name: string; value: CelExpr; optional: boolean }[] = [];
    while (this.#accept('}') === undefined) {
      const optional = this.#accept('?') !== undefined;
      const token = this.#peek();
      if (token.type !== 'ident' && token.type !== 'quoted') return this.#fail('expecting IDENTIFIER');
      this.#take();
      this.#expect(':');
      fields.push({ name: token.text, value: this.#expression(), optional });
      if (this.#accept(',') === undefined && !this.#is('}')) this.#fail("expecting {',', '}'}");
    }
    return { op: 'struct', typeName, fields, at };
  }

  #number(token: { type: string; text: string; at: number }): CelExpr {
    const { text, at } = token;
    if (token.type === 'double') {
      const value = Number(text);
      if (!Number.isFinite(value)) throw new CelSyntaxProblem('invalid double literal', at);
      return { op: 'const', value, at };
    }
    const negative = text.startsWith('-');
    const digits = text.replace(/^-/, '').replace(/[uU]$/, '');
    const magnitude = BigInt(/^0x/i.test(digits) ? digits : digits.replace(/^0+(?=\d)/, ''));
    const value = negative ? -magnitude : magnitude;
    if (token.type === 'uint') {
      if (value > CEL_UINT_MAX) throw new CelSyntaxProblem('invalid uint literal', at);
      return { op: 'const', value: new CelUint(value), at };
    }
    if (value > CEL_INT_MAX || value < CEL_INT_MIN) throw new CelSyntaxProblem('invalid int literal', at);
    return { op: 'const', value, at };
  }
}

/** The text `a.b.c` of an expression that consists of names only. */
export function celQualifiedNameOf(expr: CelExpr): string | undefined {
  if (expr.op === 'ident') return expr.name;
  if (expr.op !== 'select' || expr.optional) return undefined;
  const operand = celQualifiedNameOf(expr.operand);
  return operand === undefined ? undefined : `${operand}.${expr.field}`;
}
