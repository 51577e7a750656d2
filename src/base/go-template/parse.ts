/**
 * Parses Go templates: text with actions such as `{{ if .Labels.pod }}`. As in Go, undefined variables and functions
 * are parse errors.
 * Source: text/template/parse of Go 1.25.
 */
import type { TemplateFunctions } from './go.ts';
import { unquoteGoString } from './quoted.ts';
import { GoTemplateError, type TemplateValue } from './values.ts';

export type GoTemplateNode =
  | { type: 'text'; text: string }
  | { type: 'value'; value: GoTemplatePipeline }
  | {
      type: 'branch';
      kind: 'if' | 'with' | 'range';
      value: GoTemplatePipeline;
      then: GoTemplateNode[];
      otherwise: GoTemplateNode[];
    }
  | { type: 'template'; name: string; value: GoTemplatePipeline | undefined }
  | { type: 'break' | 'continue' };

export interface ParsedGoTemplate {
  nodes: GoTemplateNode[];
  /** The named templates, keyed by name. */
  defined: ReadonlyMap<string, GoTemplateNode[]>;
  functions: TemplateFunctions;
}

const DEPTH_MAX = 20;

/**
 * Parses a template. `variables` are those that are defined outside of all blocks. @throws `GoTemplateError` for a
 * syntax error.
 */
export function parseGoTemplate(
  text: string,
  functions: TemplateFunctions,
  variables: readonly string[] = [],
): ParsedGoTemplate {
  const reader = new Reader(partsOf(text), functions);
  return { nodes: reader.whole(variables), defined: reader.defined, functions };
}

/**
 * Returns true if a template definition has only white space and comments. In Go such a definition does not replace an
 * earlier definition.
 */
export const isBlankGoTemplate = (nodes: readonly GoTemplateNode[]): boolean =>
  nodes.every((node) => node.type === 'text' && node.text.trim() === '');

interface Part {
  isAction: boolean;
  text: string;
}

/** Matches an action with its trim markers. Braces inside quotes do not end it. */
const ACTION = /\{\{(-(?=\s))?((?:"(?:[^"\\\n]|\\.)*"|`[^`]*`|\/\*[^]*?\*\/|(?!\}\})[^])*?)(\s-)?\}\}/g;
const BEGIN_BLANKS = /^[ \t\r\n]+/;
const END_BLANKS = /[ \t\r\n]+$/;

/** Divides a text into plain parts and actions. `{{-` and `-}}` remove the adjacent whitespace. */
function partsOf(text: string): Part[] {
  const parts: Part[] = [];
  let at = 0;
  let trims = false;
  const plain = (end: number, trimsEnd: boolean): void => {
    let own = text.slice(at, end);
    if (own.includes('{{')) throw new GoTemplateError("an action has no end: '{{' without '}}'");
    if (trims) own = own.replace(BEGIN_BLANKS, '');
    if (trimsEnd) own = own.replace(END_BLANKS, '');
    if (own !== '') parts.push({ isAction: false, text: own });
  };
  for (const found of text.matchAll(ACTION)) {
    plain(found.index, found[1] !== undefined);
    const action = (found[2] ?? '').trim();
    if (!action.startsWith('/*')) parts.push({ isAction: true, text: action });
    trims = found[3] !== undefined;
    at = found.index + found[0].length;
  }
  plain(text.length, false);
  return parts;
}

interface Place {
  depth: number;
  /** The variables in scope. Each block has its own set. */
  known: Set<string>;
  isInRange: boolean;
}

class Reader {
  readonly defined = new Map<string, GoTemplateNode[]>();
  readonly #parts: readonly Part[];
  readonly #functions: TemplateFunctions;
  #at = 0;

  constructor(parts: readonly Part[], functions: TemplateFunctions) {
    this.#parts = parts;
    this.#functions = functions;
  }

  #read(text: string, known: Set<string>, isRange = false): GoTemplatePipeline {
    const isFunction = (name: string): boolean =>
      Object.hasOwn(this.#functions, name) || name === 'and' || name === 'or';
    return readPipeline(text, { known, isFunction, isRange });
  }

  whole(variables: readonly string[]): GoTemplateNode[] {
    const { nodes, end } = this.#until({ depth: 0, known: new Set(['$', ...variables]), isInRange: false });
    if (end !== '') throw new GoTemplateError(`'{{ ${end} }}' has no beginning`);
    return nodes;
  }

  /** Reads up to the `end` or `else` of the block. */
  #until(place: Place): { nodes: GoTemplateNode[]; end: string } {
    if (place.depth > DEPTH_MAX) throw new GoTemplateError(`more than ${DEPTH_MAX} blocks inside each other`);
    const nodes: GoTemplateNode[] = [];
    for (let part = this.#parts[this.#at]; part !== undefined; part = this.#parts[this.#at]) {
      this.#at += 1;
      if (!part.isAction) {
        nodes.push({ type: 'text', text: part.text });
        continue;
      }
      const [, word = '', rest = ''] =
        /^(?:(if|with|range|else|end|define|template|block|break|continue)\b)?\s*([^]*)$/.exec(part.text) ?? [];
      if (word === 'end' || word === 'else') return { nodes, end: part.text };
      const node = this.#node(word, word === '' ? part.text : rest, place);
      if (node !== undefined) nodes.push(node);
    }
    return { nodes, end: '' };
  }

  #node(word: string, rest: string, place: Place): GoTemplateNode | undefined {
    if (word === 'if' || word === 'with' || word === 'range') return this.#branch(word, rest, place);
    if (word === 'break' || word === 'continue') {
      if (!place.isInRange) throw new GoTemplateError(`'{{ ${word} }}' stands outside of range`);
      return { type: word };
    }
    if (word === '') return { type: 'value', value: this.#read(rest, place.known) };
    const [, quoted = '', data = ''] = /^("(?:[^"\\]|\\.)*"|`[^`]*`)\s*([^]*)$/.exec(rest) ?? [];
    const name = quoted.slice(1, -1);
    if (quoted === '') throw new GoTemplateError(`'{{ ${word} ${rest} }}' needs a name in quotes`);
    if (word !== 'template') this.#define(word, name);
    if (word === 'define') return undefined;
    return { type: 'template', name, value: data === '' ? undefined : this.#read(data, place.known) };
  }

  #define(word: string, name: string): void {
    const { nodes, end } = this.#until({ depth: 1, known: new Set(['$']), isInRange: false });
    if (end !== 'end') throw new GoTemplateError(`'{{ ${word} "${name}" }}' has no end`);
    if (!isBlankGoTemplate(nodes) || !this.defined.has(name)) this.defined.set(name, nodes);
  }

  #branch(kind: 'if' | 'with' | 'range', condition: string, outer: Place): GoTemplateNode {
    const known = new Set(outer.known);
    const value = this.#read(condition, known, kind === 'range');
    const place = { depth: outer.depth + 1, known, isInRange: outer.isInRange || kind === 'range' };
    const { nodes: then, end } = this.#until({ ...place, known: new Set(known) });
    const branch = { type: 'branch', kind, value, then } as const;
    if (end === '') throw new GoTemplateError(`'{{ ${kind} ${condition} }}' has no end`);
    if (end === 'end') return { ...branch, otherwise: [] };
    const [, other, next = ''] = /^else\s+(if|with)\b\s*([^]*)$/.exec(end) ?? [];
    if (other !== undefined) return { ...branch, otherwise: [this.#branch(other as 'if', next, place)] };
    const { nodes: otherwise, end: last } = this.#until({ ...place, known: new Set(known) });
    if (last !== 'end') throw new GoTemplateError(`'{{ else }}' has no end`);
    return { ...branch, otherwise };
  }
}

export type GoTemplateOperand = (
  | { type: 'constant'; value: TemplateValue }
  | { type: 'dot' }
  | { type: 'variable'; name: string }
  | { type: 'call'; name: string }
  | { type: 'pipeline'; pipeline: GoTemplatePipeline }
) & { /** The chain of fields that are read from the operand. */ fields: readonly string[] };

export interface GoTemplatePipeline {
  /** The variables that the pipeline assigns. If a `range` has two, the second variable receives the item. */
  sets: readonly string[];
  /** True for `:=`, which declares the variables. False for `=`, which assigns to variables of an outer block. */
  declares: boolean;
  commands: readonly (readonly GoTemplateOperand[])[];
}

interface Reading {
  known: Set<string>;
  isFunction: (name: string) => boolean;
  isRange: boolean;
}

const PIPELINE_DEPTH_MAX = 20;
const TOKEN =
  /\s*(?:("(?:[^"\\\n]|\\.)*"|`[^`]*`)|('(?:[^'\\]|\\.)+')|([+-]?(?:0[xX][\da-fA-F_]+|\d[\d_]*(?:\.\d*)?(?:[eE][+-]?\d+)?|\.\d+))|(\$\w*)|(:=|=)|([A-Za-z_]\w*)|(\.[A-Za-z_]\w*)|([|(),.]))/y;

interface Token {
  kind: 'text' | 'letter' | 'number' | 'variable' | 'set' | 'word' | 'field' | 'mark';
  text: string;
  /** True if white space precedes the token. */
  isApart: boolean;
}
const KINDS = ['text', 'letter', 'number', 'variable', 'set', 'word', 'field', 'mark'] as const;

/**
 * Parses a pipeline such as `$free := query "up" | first | value`, in which each command gets the previous result as
 * its last argument. Variables that it declares are added to `known`. @throws `GoTemplateError`.
 */
function readPipeline(text: string, reading: Reading): GoTemplatePipeline {
  const reader = new PipelineReader(tokensOf(text), text, reading);
  const pipeline = reader.pipeline(0);
  if (!reader.isDone) throw new GoTemplateError(`a parenthesis is wrong in '{{ ${text} }}'`);
  return pipeline;
}

function tokensOf(text: string): Token[] {
  const tokens: Token[] = [];
  const whole = text.trimEnd();
  TOKEN.lastIndex = 0;
  while (TOKEN.lastIndex < whole.length) {
    const from = TOKEN.lastIndex;
    const found = TOKEN.exec(whole);
    if (found === null) throw new GoTemplateError(`'${whole.slice(from).trim()}' cannot be read in '{{ ${whole} }}'`);
    const at = found.slice(1).findIndex((part) => part !== undefined);
    tokens.push({ kind: KINDS[at] ?? 'mark', text: found[at + 1] ?? '', isApart: /^\s/.test(found[0]) || from === 0 });
  }
  return tokens;
}

class PipelineReader {
  readonly #tokens: readonly Token[];
  readonly #text: string;
  readonly #reading: Reading;
  #at = 0;

  constructor(tokens: readonly Token[], text: string, reading: Reading) {
    this.#tokens = tokens;
    this.#text = text;
    this.#reading = reading;
  }

  get isDone(): boolean {
    return this.#at === this.#tokens.length;
  }

  #next(mark: string, offset = 0): boolean {
    return this.#tokens[this.#at + offset]?.text === mark && this.#tokens[this.#at + offset]?.kind !== 'text';
  }

  pipeline(depth: number): GoTemplatePipeline {
    if (depth > PIPELINE_DEPTH_MAX)
      throw new GoTemplateError(`more than ${PIPELINE_DEPTH_MAX} parentheses inside each other`);
    const { sets, declares } = this.#sets();
    const commands: GoTemplateOperand[][] = [];
    do commands.push(this.#command(depth, commands.length > 0));
    while (this.#next('|') && (this.#at += 1) > 0);
    for (const name of sets) this.#reading.known.add(name);
    return { sets, declares, commands };
  }

  #sets(): Pick<GoTemplatePipeline, 'sets' | 'declares'> {
    const names: string[] = [];
    let at = this.#at;
    while (this.#tokens[at]?.kind === 'variable') {
      names.push(this.#tokens[at]?.text ?? '');
      at += 1;
      if (this.#reading.isRange && this.#tokens[at]?.text === ',') at += 1;
      else break;
    }
    const set = this.#tokens[at];
    if (names.length === 0 || set?.kind !== 'set') return { sets: [], declares: true };
    this.#at = at + 1;
    const declares = set.text === ':=';
    if (!declares) for (const name of names) this.#check(name);
    return { sets: names, declares };
  }

  #check(name: string): void {
    if (!this.#reading.known.has(name)) throw new GoTemplateError(`there is no variable ${name}`);
  }

  #command(depth: number, isLater: boolean): GoTemplateOperand[] {
    const operands: GoTemplateOperand[] = [];
    while (!this.isDone && !this.#next('|') && !this.#next(')')) operands.push(this.#operand(depth));
    const [first] = operands;
    if (first === undefined) throw new GoTemplateError(`a command is missing in '{{ ${this.#text} }}'`);
    const isCall = first.type === 'call' || first.fields.length > 0;
    if (!isCall && (isLater || operands.length > 1))
      throw new GoTemplateError(`a value is no function in '{{ ${this.#text} }}'`);
    return operands;
  }

  #operand(depth: number): GoTemplateOperand {
    const token = this.#tokens[this.#at]!;
    this.#at += 1;
    const { kind, text } = token;
    if (kind === 'text') return { type: 'constant', value: textOf(text), fields: this.#fields() };
    if (kind === 'letter')
      return { type: 'constant', value: BigInt(textOf(`"${text.slice(1, -1)}"`).codePointAt(0) ?? 0), fields: [] };
    if (kind === 'number') return { type: 'constant', value: numberOf(text), fields: [] };
    if (kind === 'variable') {
      this.#check(text);
      return { type: 'variable', name: text, fields: this.#fields() };
    }
    if (text === '(') {
      const pipeline = this.pipeline(depth + 1);
      if (!this.#next(')')) throw new GoTemplateError(`a parenthesis is wrong in '{{ ${this.#text} }}'`);
      this.#at += 1;
      return { type: 'pipeline', pipeline, fields: this.#fields() };
    }
    if (text === '.') return { type: 'dot', fields: [] };
    if (kind === 'field') return { type: 'dot', fields: [text.slice(1), ...this.#fields()] };
    if (kind === 'word') return this.#word(text);
    throw new GoTemplateError(`'${text}' is wrong in '{{ ${this.#text} }}'`);
  }

  #word(text: string): GoTemplateOperand {
    if (text === 'true' || text === 'false') return { type: 'constant', value: text === 'true', fields: [] };
    if (text === 'nil') return { type: 'constant', value: undefined, fields: [] };
    if (!this.#reading.isFunction(text)) throw new GoTemplateError(`there is no function '${text}'`);
    return { type: 'call', name: text, fields: [] };
  }

  /** Reads the fields that follow without white space. After white space, a dot begins the next operand. */
  #fields(): string[] {
    const fields: string[] = [];
    for (
      let token = this.#tokens[this.#at];
      token?.kind === 'field' && !token.isApart;
      token = this.#tokens[this.#at]
    ) {
      fields.push(token.text.slice(1));
      this.#at += 1;
    }
    return fields;
  }
}

function textOf(literal: string): string {
  const found = unquoteGoString(literal);
  if (found === undefined) throw new GoTemplateError(`${literal} is no text`);
  return found;
}

const numberOf = (text: string): TemplateValue => {
  const plain = text.replaceAll('_', '');
  const [, sign, digits] = /^([+-]?)(\d+|0[xX][\da-fA-F]+)$/.exec(plain) ?? [];
  if (digits === undefined) return Number(plain);
  // A leading zero means octal.
  return BigInt(/^0[0-7]+$/.test(digits) ? `0o${digits}` : digits) * (sign === '-' ? -1n : 1n);
};
